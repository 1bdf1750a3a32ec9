"""Strict parser for the `.env` file.

Shells, systemd and Compose also read it and disagree on edge cases, so only their common subset is accepted:
`NAME=value`, quotes around a whole value, and comments. A line that a shell would expand is rejected. Messages never
include values, which may be secrets.
"""

import re

import msgspec

from fleetwarden.domain.errors import Problem

UNREAD_ENV_FILE = "env_file: it was not read; it needs a readable file, and a fleet.yml in a configuration folder"
_ASSIGNMENT = re.compile(r"(?:export[ \t]+)?(?P<name>[A-Za-z_][A-Za-z0-9_]*)=(?P<rest>.*)")
_SINGLE = re.compile(r"'(?P<text>[^']*)'(?P<after>.*)")
_DOUBLE = re.compile(r'"(?P<text>(?:[^"\\]|\\.)*)"(?P<after>.*)')
_FILLED_IN = re.compile(r"\$[A-Za-z_{(]|`")
_COMMENT = re.compile(r"(?:^|[ \t])#.*")
_ESCAPES = {"n": "\n", "t": "\t", '"': '"', "\\": "\\", "$": "$", "`": "`"}


class Assignment(msgspec.Struct, frozen=True):
    """One `NAME=value`.  `line` counts from 1."""

    name: str
    value: str
    line: int


def parse_env(text: str, file: str) -> tuple[list[Assignment], list[Problem]]:
    """Return the valid assignments, and a problem for each invalid line or duplicate name."""
    assignments: list[Assignment] = []
    problems: list[Problem] = []
    first: dict[str, int] = {}
    for number, raw in enumerate(re.split("\r\n|\r|\n", text), 1):
        line = raw.strip()
        if not line or line.startswith("#"):
            continue
        written = _ASSIGNMENT.fullmatch(line)
        if written is None:
            problems.append(Problem(file, number, "is neither NAME=value (without spaces around '=') nor a comment"))
            continue
        name = written["name"]
        value, problem = _value(written["rest"])
        if problem:
            problems.append(Problem(file, number, f"{name}: {problem}"))
        elif name in first:
            problems.append(Problem(file, number, f"{name} appears twice, first in line {first[name]}"))
        else:
            assignments.append(Assignment(name, value, number))
        first.setdefault(name, number)
    return assignments, problems


def _value(rest: str) -> tuple[str, str]:
    """Parse the text after '=' and return (value, error)."""
    if rest[:1] in (" ", "\t"):
        return "", "a space after '=': write NAME=value"
    for quote, pattern in (("'", _SINGLE), ('"', _DOUBLE)):
        if rest.startswith(quote):
            quoted = pattern.fullmatch(rest)
            if quoted is None:
                return "", f"the closing {quote} is missing"
            if _COMMENT.sub("", quoted["after"]).strip():
                return "", f"text after the closing {quote}"
            return (quoted["text"], "") if quote == "'" else _unescape_quoted_value(quoted["text"])
    value = _COMMENT.sub("", rest).strip()
    if _FILLED_IN.search(value):
        return "", "variables and commands are not expanded: write the value, in '…' if it contains a '$' or '`'"
    return value, ""


def _unescape_quoted_value(text: str) -> tuple[str, str]:
    plain: list[str] = []
    place = 0
    while place < len(text):
        if text[place] == "\\":
            escape = text[place + 1]  # the pattern excludes a trailing backslash
            if escape not in _ESCAPES:
                return "", f'unknown \\{escape} in a "…" value: write \\\\ for one backslash'
            plain.append(_ESCAPES[escape])
            place += 2
        elif _FILLED_IN.match(text, place):
            return "", "variables and commands are not expanded: write the value, in '…' if it contains a '$' or '`'"
        else:
            plain.append(text[place])
            place += 1
    return "".join(plain), ""
