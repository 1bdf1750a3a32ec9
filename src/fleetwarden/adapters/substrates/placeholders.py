"""Placeholders in a substrate block, such as `{port}`. `KNOWN` lists those of a process.

The parser and the substrate share this grammar. Unknown placeholders are errors, so a typo never reaches a command
line. Only a word in braces is a placeholder; JSON and other braces pass through. `{{word}}` is a literal `{word}`, and
`${word}` is left to the shell.
"""

import re
from collections.abc import Mapping

KNOWN = ("port", "index", "version", "name")
_PATTERN = re.compile(r"\{\{(?P<literal>[A-Za-z_][A-Za-z0-9_]*)\}\}|(?<!\$)\{(?P<name>[A-Za-z_][A-Za-z0-9_]*)\}")


def placeholders(text: str) -> tuple[str, ...]:
    """Return the placeholder names in `text`, in order, with duplicates."""
    if "{" not in text:
        return ()
    return tuple(found["name"] for found in _PATTERN.finditer(text) if found["name"])


def expand(text: str, values: Mapping[str, str | int]) -> str:
    """Fill every placeholder in `text`. Raises KeyError for a placeholder that is not in `values`."""
    if "{" not in text:
        return text

    def fill(found: re.Match[str]) -> str:
        literal = found["literal"]
        return "{" + literal + "}" if literal else str(values[found["name"]])

    return _PATTERN.sub(fill, text)


def escape(text: str) -> str:
    """Return text that `expand` turns back into `text`."""
    return _PATTERN.sub(lambda found: "{" + found[0] + "}", text)
