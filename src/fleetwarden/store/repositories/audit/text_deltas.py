"""Delta encoding of a text against an earlier version.

A delta is a JSON list of parts. `[start, end]` copies these characters of the base, and a string is new text.
"""

import re
from collections import Counter
from itertools import accumulate

import msgspec

_Part = tuple[int, int] | str
_TOKEN = re.compile(r"[^\n,]*[\n,]|[^\n,]+")  # lines, and the items of a file that is one line of JSON


def applied(delta: str, base: str) -> str:
    """Rebuild a text from its delta and base. Raise msgspec.MsgspecError for an invalid delta."""
    parts = msgspec.json.decode(delta, type=list[_Part])
    return "".join(part if isinstance(part, str) else base[part[0] : part[1]] for part in parts)


def delta_of(text: str, base: str) -> str:
    """Encode in linear time: after a difference, continue at the next token that is unique in the base."""
    old = _TOKEN.findall(base)
    starts, counts = [0, *accumulate(map(len, old))], Counter(old)
    unique = {token: place for place, token in enumerate(old) if counts[token] == 1}
    parts: list[_Part] = []
    place = 0
    for token in _TOKEN.findall(text):
        place = unique.get(token, place)
        if place >= len(old) or old[place] != token:
            parts.append(token)
        elif parts and isinstance(last := parts[-1], tuple) and last[1] == starts[place]:
            parts[-1] = last[0], starts[place + 1]
        else:
            parts.append((starts[place], starts[place + 1]))
        place += 1
    return msgspec.json.encode(parts).decode()
