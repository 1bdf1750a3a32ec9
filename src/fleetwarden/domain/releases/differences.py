"""The difference between the settings of two revisions, with every value masked that may be a secret. Pure."""

import json
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.secrets.redaction import MASK, harmless_words, redact_output
from fleetwarden.domain.secrets.values import argument_variables, is_secret_name
from fleetwarden.domain.sentences import clipped

CHARACTERS_MAX = 300  # of a value
# By path: a value, or the words of a list such as a command.
RevisionSettings = Mapping[tuple[str, ...], str | tuple[str, ...]]


class Difference(NamedTuple):
    """A changed setting. `before` or `after` is None where that revision lacks the setting."""

    setting: str
    before: str | None
    after: str | None


def flattened(document: Mapping[str, JsonValue]) -> RevisionSettings:
    """Return each value of a nested document by its path. An entry of a list is identified by its `name`, if any."""
    return dict(_flatten_settings((), document))


def _flatten_settings(
    path: tuple[str, ...], node: JsonValue
) -> Iterator[tuple[tuple[str, ...], str | tuple[str, ...]]]:
    if isinstance(node, Mapping):
        for key, value in node.items():
            yield from _flatten_settings((*path, key), value)
    elif isinstance(node, str):
        yield path, node
    elif not isinstance(node, Sequence):
        yield from [] if node is None else [(path, json.dumps(node))]
    elif all(isinstance(each, str) for each in node):
        yield from [(path, tuple(node))] if node else []
    else:
        for place, entry in enumerate(node):
            name, value = _named(entry, place)
            yield from _flatten_settings((*path, name), value)


def _named(entry: JsonValue, place: int) -> tuple[str, JsonValue]:
    """Return the name and content of an entry of a list. The content of a variable is its value."""
    if not isinstance(entry, Mapping) or "name" not in entry:
        return str(place), entry
    rest = {key: value for key, value in entry.items() if key != "name"}
    return str(entry["name"]), rest.get("value", "") if rest.keys() <= {"value"} else rest


def differences(before: RevisionSettings, after: RevisionSettings) -> list[Difference]:
    """Return the settings that differ, by path. A secret of either revision is masked in the values of both."""
    variables = {**_variables("before", before), **_variables("after", after)}
    changed = sorted(path for path in before.keys() | after.keys() if before.get(path) != after.get(path))
    return [
        Difference(".".join(path), _masked_value(path, before, variables), _masked_value(path, after, variables))
        for path in changed
    ]


def _variables(origin: str, settings: RevisionSettings) -> dict[str, str]:
    """Return the values as variables, which `secret_values` judges by their names and shapes."""
    found: dict[str, str] = {}
    for number, (path, value) in enumerate(settings.items()):
        if isinstance(value, tuple):
            found |= {f"{origin} {number}/{name}": word for name, word in argument_variables(("", *value)).items()}
        elif _is_variable(path):
            found[f"{origin} {number}/{path[-1]}"] = value
    return found


def _is_variable(path: tuple[str, ...]) -> bool:
    return len(path) > 1 and path[-2] in ("env", "httpHeaders")


def _masked_value(path: tuple[str, ...], settings: RevisionSettings, variables: Mapping[str, str]) -> str | None:
    value = settings.get(path)
    if value is None:
        return None
    text = value if isinstance(value, str) else " ".join(value)
    if path[-1] == "image":
        return clipped(text, CHARACTERS_MAX)
    if text and is_secret_name(path[-1]):
        return MASK
    lines = reversed(list(redact_output(text.splitlines(), variables)))
    return clipped(" ".join(harmless_words(lines)), CHARACTERS_MAX)
