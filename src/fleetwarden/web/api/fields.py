"""Constrained request fields: names, ids, and free text without control characters.

Line breaks and tabs are allowed; lone surrogates are not.  The patterns of ids and names are for documentation only, as
their parsers accept more and give better errors.  `KeptName`, for a service that may be gone, is enforced.
"""

from typing import Annotated, Any

from fastapi import Path
from pydantic import Field

NAME_PATTERN = "^[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$"


def id_pattern(*prefixes: str) -> str:
    """Return the regular expression for an id with an optional prefix."""
    return f"^({'|'.join(prefixes)})?[0-9]{{1,18}}$"


def short_id(prefix: str) -> Any:
    """Declare a path parameter for an id such as `D-12` or `12`."""
    pattern = id_pattern(f"{prefix}-", *(("action_approval:",) if prefix == "A" else ()))
    return Path(json_schema_extra={"pattern": pattern}, examples=[f"{prefix}-12"])


Name = Annotated[str, Path(json_schema_extra={"pattern": NAME_PATTERN})]
KeptName = Annotated[str, Path(pattern=NAME_PATTERN)]
ActionId = Annotated[str, short_id("X")]
JobId = Annotated[
    str,
    Field(
        min_length=1,
        max_length=64,
        examples=["action_approval:17"],
        json_schema_extra={"pattern": id_pattern("action_approval:", "A-")},
    ),
]

REASON_MAX = 2000
TEXT_PATTERN = "^[^\\u0000-\\u0008\\u000b\\u000c\\u000e-\\u001f\\u007f-\\u009f]*$"  # documentation only; enforced below
_ALLOWED_CONTROLS = frozenset("\t\n\r")

Reason = Annotated[str | None, Field(max_length=REASON_MAX, json_schema_extra={"pattern": TEXT_PATTERN})]
RequiredReason = Annotated[
    str,
    Field(
        min_length=1, max_length=REASON_MAX, json_schema_extra={"pattern": "\\S", "allOf": [{"pattern": TEXT_PATTERN}]}
    ),
]


def problem_of_text(text: str) -> str | None:
    """Return why the text is invalid, or None."""
    if text.isprintable():  # false for controls and surrogates, among others
        return None
    for character in text:
        code = ord(character)
        if 0xD800 <= code <= 0xDFFF:
            return "a string contains an unpaired surrogate"
        if (code < 0x20 or 0x7F <= code <= 0x9F) and character not in _ALLOWED_CONTROLS:
            return f"a string contains the control character U+{code:04X}"
    return None
