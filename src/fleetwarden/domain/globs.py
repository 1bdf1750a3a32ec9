"""Compiled, case-sensitive glob patterns for policy rules: `*`, `?` and `[...]`.

Matching is identical to `fnmatch.fnmatchcase`. A Glob also exposes whether it is exact, its number of literal
characters (specificity), and for indexing its literal prefix and longest literal run (`core`). No other module
interprets patterns.
"""

import re
import string
from collections import deque
from collections.abc import Collection, Iterable
from fnmatch import fnmatchcase, translate
from itertools import takewhile

type Token = tuple[bool, str]  # whether it is a literal character, and its text

_STAR = (False, "*")
_NAME_CHARACTERS = "x" + string.ascii_letters + string.digits + "-_.:@/+"
_SET_IN_NAME = re.compile(r"\[(?:[*?\[]|![^\]]+|(?:[0-9]-[0-9]|[a-z]-[a-z]|[A-Z]-[A-Z])+)\]")
_PATTERN_LIKE = re.compile(
    r"""\[(?!bot\])[^\]]+\] | \([^()]*\|[^()]*\) | \{[^{}]*,[^{}]*\}  # alternatives
    | \\[.dw/] | \.\+ | ^\^ | \$$ | (?<![^/:@-])\.\*                  # regular expressions, but not v1.*""",
    re.VERBOSE,
)


class Glob:
    """A compiled pattern. Immutable by convention.

    Names such as `renovate[bot]` contain brackets. Without `sets`, brackets are therefore text, except around ranges
    (`[0-9a-f]`), a negation (`[!g]`) or an escaped wildcard (`[*]`, `[?]`, `[[]`).
    """

    __slots__ = ("_match", "core", "exact", "literals", "pattern", "prefix", "tokens", "unclosed")

    def __init__(self, pattern: str, *, sets: bool = True) -> None:
        self.pattern = pattern
        tokens, self.unclosed = _tokens(pattern, sets=sets)
        self.tokens = tuple(tokens)
        wild = [at for at, (literal, _) in enumerate(tokens) if not literal]
        self.exact = not wild
        self.literals = len(tokens) - len(wild)
        self.prefix = "".join(text for _, text in tokens[: wild[0]]) if wild else pattern
        self.core = max("".join(text if literal else "\0" for literal, text in tokens).split("\0"), key=len)
        escaped = "".join("[[]" if text == "[" else text for _, text in tokens)
        self._match = None if self.exact else re.compile(translate(escaped)).match

    def matches(self, text: str) -> bool:
        if self._match is None:
            return text == self.pattern
        return self.core in text and self._match(text) is not None  # most patterns fail on their longest literal run

    def narrows(self, other: Glob) -> bool:
        """Whether this is the other pattern or a special case of it, as `web-eu-*` is of `web-*`."""
        return not other.literals or self == other or (self.literals >= other.literals and other.matches(self.pattern))

    def warning(self) -> str:
        """Return a warning if literal text was probably meant as a pattern, or "".

        This applies to a pattern without `sets`.
        """
        found = _PATTERN_LIKE.search(_SET_IN_NAME.sub("", self.pattern))
        return (
            f"{found[0]!r} matches only itself here; write a list of values, or a range such as [0-9]" if found else ""
        )

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Glob) and other.pattern == self.pattern

    def __hash__(self) -> int:
        return hash(self.pattern)

    def __repr__(self) -> str:
        return f"Glob({self.pattern!r})"


def escape_name(name: str) -> str:
    """Escape a name so that, as a pattern without `sets`, it matches only itself."""
    return re.sub(r"[*?]|\[(?!bot\])", r"[\g<0>]", name)


def _tokens(pattern: str, *, sets: bool) -> tuple[list[Token], bool]:
    """Split into (is literal, text) tokens the way fnmatch reads them; and whether a `[` is never closed."""
    tokens: list[Token] = []
    unclosed = False
    at, end = 0, len(pattern)
    while at < end:
        char = pattern[at]
        step = 1
        if char == "[" and (sets or _SET_IN_NAME.match(pattern, at)):
            close = at + 1
            if close < end and pattern[close] == "!":
                close += 1
            close = pattern.find("]", close + 1)  # a `]` that comes first belongs to the set
            if close < 0:
                unclosed = True
            else:
                step = close + 1 - at
        literal = char not in "*?" and step == 1
        tokens.append((literal, pattern[at : at + step]))
        at += step
    return tokens, unclosed


def examples(globs: Collection[Glob], states_max: int) -> list[str]:
    """Return one shortest name for each combination of these patterns that a name can match.

    The empty combination is included. This searches the product of the patterns' automata, and raises ValueError if
    that has more than `states_max` states.
    """
    patterns = [glob.tokens for glob in globs]

    def closed(places: Iterable[tuple[int, int]]) -> frozenset[tuple[int, int]]:
        """Add the places after each `*`, which may match nothing. A place is a pattern's number and a position."""
        found = set()
        for number, start in places:
            stars = takewhile(lambda token: token == _STAR, patterns[number][start:])
            found |= {(number, start + skipped) for skipped in range(1 + len(list(stars)))}
        return frozenset(found)

    queue = deque([("", closed((number, 0) for number in range(len(patterns))))])
    seen: set[frozenset[tuple[int, int]]] = set()
    by_matches: dict[frozenset[int], str] = {}
    while queue:
        name, places = queue.popleft()
        if name:
            by_matches.setdefault(frozenset(number for number, at in places if at == len(patterns[number])), name)
        awaited = [(number, at, patterns[number][at]) for number, at in places if at < len(patterns[number])]
        for char in _distinct_characters({token for _, _, token in awaited}):
            after = closed((number, at + (token != _STAR)) for number, at, token in awaited if _accepts(token, char))
            if after not in seen:
                seen.add(after)
                queue.append((name + char, after))
        if len(seen) > states_max:
            raise ValueError("the patterns overlap in too many ways")
    return list(by_matches.values())


def _accepts(token: Token, char: str) -> bool:
    is_literal, text = token
    return text == char if is_literal else fnmatchcase(char, text)


def _distinct_characters(tokens: Collection[Token]) -> list[str]:
    """Return one character for each class of characters that these tokens treat alike."""
    literals = sorted({text for is_literal, text in tokens if is_literal})
    wild = [token for token in tokens if not token[0]]
    others: dict[tuple[bool, ...], str] = {}
    for char in _NAME_CHARACTERS:
        if char not in literals:
            others.setdefault(tuple(_accepts(token, char) for token in wild), char)
    return [*others.values(), *literals]
