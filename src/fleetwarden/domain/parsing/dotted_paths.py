"""Dotted paths into a JSON document, such as `queues.0.size`."""

import re
from collections.abc import Mapping

from fleetwarden.domain.identifiers import JsonValue


def value_at(value: JsonValue, path: str) -> JsonValue:
    r"""Follow keys and list indexes. `#` is the length of a list, `\.` a literal dot, and `.` the whole document.

    Raises KeyError with the step that is missing.
    """
    for step in (part.replace("\\.", ".") for part in re.split(r"(?<!\\)\.", path) if part):
        if isinstance(value, list) and step == "#":
            value = len(value)
        elif isinstance(value, list) and re.fullmatch("[0-9]{1,9}", step) and int(step) < len(value):
            value = value[int(step)]
        elif isinstance(value, Mapping) and step in value:
            value = value[step]
        else:
            raise KeyError(step)
    return value
