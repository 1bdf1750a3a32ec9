"""Find known secrets in a line, however a program has escaped, encoded or shortened them.

Escaping schemes differ in how they write punctuation, but all keep ASCII letters and digits. So besides the exact text,
skeletons are compared: those characters in lower case, without escape sequences.
"""

import base64
import json
import re
from collections.abc import Iterable, Iterator
from urllib.parse import quote, quote_plus

FRAGMENT = 8  # characters of a skeleton; fewer would be found in harmless text
_MIXED_MIN, _PHRASE_MIN = 6, 12  # the same for a whole secret: with both letters and digits, and otherwise
_ESCAPE = re.compile(r"%(?:25)?[0-9A-Fa-f]{2}|\\++(?:u[0-9A-Fa-f]{4}|x[0-9A-Fa-f]{2}|[0-3][0-7]{2})?|&#?\w{2,6};")
_KEPT = re.compile(r"[A-Za-z0-9]")
_READABLE = re.compile(r"://[^/@]*+(?!@)|@[\w.-]+[:/]|(?<![A-Za-z])(?:[A-Z]?[a-z]{4,15}|[A-Z]{5,15})(?![A-Za-z])")


def exact_forms(secret: str) -> set[str]:
    """The secret, and its common escaped and encoded forms."""
    raw, in_json = secret.encode(errors="replace"), json.dumps(secret)[1:-1]
    escaped = {in_json, in_json.replace("/", "\\/"), repr(secret)[1:-1], repr(raw)[2:-1]}
    encoded = {base64.b64encode(raw).decode().rstrip("="), quote(raw), quote(raw, safe=""), quote_plus(raw)}
    return {secret, *escaped, *encoded}


class SecretSearch:
    def __init__(self, secrets: Iterable[str]) -> None:
        self._exact: set[str] = set()
        self._skeletons: set[str] = set()
        self._fragments: set[str] = set()
        for secret in secrets:
            self._add_secret(secret)

    def _add_secret(self, secret: str) -> None:
        raw = secret.encode(errors="replace")
        self._exact |= exact_forms(secret)
        for whole in map(_skeleton, (secret, _without_escapes(secret), raw.hex())):
            if len(whole) >= (_PHRASE_MIN if whole.isalpha() or whole.isdigit() else _MIXED_MIN):
                self._skeletons.add(whole)
        # Within a longer text, its base64 depends on its offset. Its words and hosts may also occur by themselves.
        encoded = (base64.b64encode(raw[offset:]).decode() for offset in range(3))
        for piece in map(_skeleton, (*_READABLE.split(secret), *encoded)):
            self._fragments.update(each for each in _fragments(piece) if not each.isdigit())

    def replace(self, line: str, mask: str) -> str:
        """The line with one mask for each run of overlapping matches."""
        pieces, done = [], 0
        for start, end in sorted(self._secret_spans(line)) if self._exact else ():
            if start >= done:
                pieces += [line[done:start], mask]
            done = max(done, end)
        return "".join(pieces) + line[done:]

    def _secret_spans(self, line: str) -> Iterator[tuple[int, int]]:
        unescaped = _without_escapes(line)
        exact = [span for span in _occurrences(self._exact, line) if not _is_part_of_word(unescaped, *span)]
        yield from exact
        skeleton = _skeleton(unescaped)
        found = [(at, at + FRAGMENT) for at, each in enumerate(_fragments(skeleton)) if each in self._fragments]
        found += _occurrences(self._skeletons, skeleton)
        places = [each.start() for each in _KEPT.finditer(unescaped)] if found else []
        covered = {place for span in exact for place in range(*span)}
        yield from (
            (places[start], places[end - 1] + 1) for start, end in found if not covered.issuperset(places[start:end])
        )


def _is_part_of_word(line: str, start: int, end: int) -> bool:
    """Whether a password that is a short word or number occurs within a longer one, as `postgres` in `postgresql`.

    One letter before it may be an option or an escape, as in `-ppostgres`.
    """
    found, before, after = line[start:end], line[max(0, start - 2) : start], line[end : end + 1]
    if len(found) >= _PHRASE_MIN:
        return False
    if found.isdigit():
        return before[-1:].isdigit() or after.isdigit()
    return found.isalpha() and found.islower() and (after.islower() or (len(before) == 2 and before.isalpha()))


def _without_escapes(text: str) -> str:
    return _ESCAPE.sub(lambda found: " " * len(found[0]), text)


def _skeleton(text: str) -> str:
    return "".join(_KEPT.findall(text)).lower()


def _fragments(skeleton: str) -> Iterator[str]:
    return (skeleton[start : start + FRAGMENT] for start in range(len(skeleton) - FRAGMENT + 1))


def _occurrences(needles: Iterable[str], text: str) -> Iterator[tuple[int, int]]:
    for needle in needles:
        start = text.find(needle)
        while start >= 0:
            yield start, start + len(needle)
            start = text.find(needle, start + len(needle))
