"""Strict readers for typed, range-checked values.

On error a reader records a problem under the field's name and returns None, so that parsing can continue. There is no
coercion: "3" is not a count, true is not 1, and 1.10 is a number that has already lost its trailing zero.
"""

import re
from collections.abc import Iterable
from difflib import get_close_matches

from fleetwarden.domain.parsing.nodes import Findings, Node

SHOWN_MAX = 60
_SPELLED_DURATION = re.compile(r"(\d{1,9}) ?(day|hour|hr|minute|min|second|sec)s?", re.IGNORECASE)
CONTROL = frozenset(map(chr, (*range(32), 127)))


def quoted(node: Node) -> str:
    """Format a value for an error message, truncated and with strings quoted."""
    if node.mapping or node.is_list or node.value is None:
        return node.shape
    shown = node.text if len(node.text) <= SHOWN_MAX else node.text[:SHOWN_MAX] + "…"
    return f'"{shown}"' if isinstance(node.value, str) else shown


def described(node: Node) -> str:
    """A value and its type for an error message: `"x" is text`, or `this is a list`."""
    if node.value is None:
        return "the value is missing"
    return f"{'this' if quoted(node) == node.shape else quoted(node)} is {_shape(node)}"


def close(name: str, known: Iterable[str]) -> str:
    """Return a hint such as ` (did you mean 'x'?)` for the closest known name, or ""."""
    found = get_close_matches(name, list(known), n=1)
    return f" (did you mean {found[0]!r}?)" if found else ""


def is_version_1(node: Node) -> bool:
    """Whether a file's `version:` is 1, quoted or not."""
    return node.value == "1" or (type(node.value) is int and node.value == 1)


def problem_of_whole(node: Node, low: int, high: int) -> str | None:
    """Return an error unless the value is an integer in [low, high]."""
    value = node.value
    wanted = f"a whole number from {low:,} to {high:,}"
    if type(value) is not int:
        return f"{described(node)}, expected {wanted}{_unquote(node)}"
    if not low <= value <= high:
        return f"{quoted(node)} is out of range, expected {wanted}"
    return None


def problem_of_number(node: Node, low: float, high: float, *, above: bool = False) -> str | None:
    """Return an error unless the value is a finite number in [low, high], or (low, high] if `above`."""
    value = node.value
    wanted = f"a number {'above' if above else 'from'} {low:,.12g} to {high:,.12g}"
    if type(value) not in (int, float):
        spelled = _SPELLED_DURATION.fullmatch(node.text)
        hint = f"; a duration is written {spelled[1]}{spelled[2][0].lower()}" if spelled else _unquote(node)
        return f"{described(node)}, expected {wanted}{hint}"
    if not low <= value <= high or (above and value == low):  # false for NaN, too
        return f"{quoted(node)} is out of range, expected {wanted}"
    return None


def whole(findings: Findings, field: str, node: Node, low: int, high: int) -> int | None:
    """Read a whole number in [low, high], or report a problem and return None."""
    if problem := problem_of_whole(node, low, high):
        findings.problem(node, f"{field}: {problem}")
        return None
    return int(node.value)


def number(findings: Findings, field: str, node: Node, low: float, high: float) -> float | None:
    """Read a finite number in [low, high], or report a problem and return None."""
    if problem := problem_of_number(node, low, high):
        findings.problem(node, f"{field}: {problem}")
        return None
    return float(node.value)


def text(
    findings: Findings, field: str, node: Node, *, longest: int = 4096, show: bool = True, lines: bool = False
) -> str | None:
    """Read text of 1 to `longest` characters without control characters, or report a problem.

    `show=False` keeps a secret out of the message; `lines` allows line breaks and tabs.
    """
    value = node.value
    if not isinstance(value, str):
        plain = type(value) in (int, float, bool)
        hint = f': quote it: "{node.text[:SHOWN_MAX] if show else "…"}"' if plain else ""
        if node.mapping and len(node.pairs()) == 1 and node.pairs()[0][1].value is None and show:
            hint = f': quote a placeholder: "{{{node.pairs()[0][0].text[:SHOWN_MAX]}}}"'
        findings.problem(
            node, f"{field}: {(quoted(node) + ' is ' if plain and show else '')}{node.shape}, expected text{hint}"
        )
    elif not value:
        findings.problem(node, f"{field}: empty text")
    elif len(value) > longest:
        findings.problem(node, f"{field}: {len(value):,} characters, the limit is {longest:,}")
    elif not (CONTROL - {"\n", "\t"} if lines else CONTROL).isdisjoint(value):
        findings.problem(node, f"{field}: control characters (a line break?) are not allowed")
    else:
        return value
    return None


def texts(findings: Findings, field: str, node: Node) -> tuple[str, ...] | None:
    """Read a non-empty list of strings, such as command arguments. Unquoted numbers are taken as written."""
    if not node.is_list:
        example = '["python", "server.py"]'
        findings.problem(node, f"{field}: {described(node)}, expected a list of words, such as {example}")
        return None
    if not node.items():
        findings.problem(node, f"{field}: an empty list")
        return None
    items = [_word_of_list(findings, f"{field}[{place}]", item) for place, item in enumerate(node.items())]
    found = tuple(item for item in items if item is not None)
    return found if len(found) == len(items) else None


def _word_of_list(findings: Findings, field: str, node: Node) -> str | None:
    if isinstance(node.value, str) and "\0" not in node.value:
        return node.value  # command arguments may be empty or multi-line
    return node.text if type(node.value) in (int, float, bool) else text(findings, field, node)


def word(findings: Findings, field: str, node: Node, known: Iterable[str]) -> str | None:
    """Read one of the `known` values."""
    known = tuple(known)
    if isinstance(node.value, str) and node.value in known:
        return node.value
    hint = close(node.value, known) if isinstance(node.value, str) else ""
    findings.problem(node, f"{field}: {quoted(node)} is not one of {', '.join(known)}{hint}")
    return None


def _shape(node: Node) -> str:
    if isinstance(node.value, str) and len(node.value) > SHOWN_MAX and node.value.strip("+-").isdigit():
        return f"a number of {len(node.value):,} digits"
    return node.shape


def _unquote(node: Node) -> str:
    plain = (
        isinstance(node.value, str) and node.value.isascii() and node.value.isdigit() and len(node.value) <= SHOWN_MAX
    )
    return " (write it without quotes)" if plain else ""
