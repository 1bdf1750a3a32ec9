"""Join, list and shorten the texts that people read."""

import re
from collections.abc import Sequence
from itertools import pairwise

from fleetwarden.domain.images import abbreviated

_NAMED_MAX = 5
_OPENING = re.compile(r"(?:an?|another|by|its?|make|no|nothing|once|only|replacing|that|the|these|this|to|waiting) ")
_ENDS_IN_COMMAND = re.compile(r"(?::|\brun|\bsee) (?:fleetwarden|docker|kubectl) [^;)]*$")


def sentence(text: str) -> str:
    """Return the text as one line that ends in a full stop."""
    line = " ".join(text.split())
    return line if not line or line[-1] in ".…?" else f"{line}."


def capitalised(clause: str) -> str:
    """Begin a clause with a capital, unless it begins with a name."""
    return f"{clause[0].upper()}{clause[1:]}" if _OPENING.match(clause) else clause


def prose(*clauses: str) -> str:
    """Join the distinct clauses as sentences, without adding a final full stop.

    Names keep their case, and a clause that ends in a command gets a semicolon instead of a full stop.
    """
    kept = list(dict.fromkeys(filter(None, clauses)))
    text = "".join(kept[:1])
    for before, clause in pairwise(kept):
        if _ENDS_IN_COMMAND.search(before):
            text += f"; {clause}"
        else:
            text = f"{sentence(text)} {capitalised(clause)}"
    return text


def clipped(text: str, characters_max: int) -> str:
    """Return the text as one line, truncated between words if it exceeds `characters_max`."""
    line = abbreviated(" ".join(text.replace("\0", "").split()))
    return line if len(line) <= characters_max else f"{line[:characters_max].rsplit(' ', 1)[0]} …"


def listed(names: Sequence[str], count: int = 0) -> str:
    """Format names as in `a, b and 8 more`. `count` is the total, if `names` is incomplete."""
    count = max(count, len(names))
    if count > _NAMED_MAX:
        return f"{', '.join(names[: _NAMED_MAX - 2])} and {count - len(names[: _NAMED_MAX - 2])} more"
    return " and ".join(filter(None, (", ".join(names[:-1]), *names[-1:])))
