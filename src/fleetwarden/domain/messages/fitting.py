"""Shortens a message to a target's limit."""

import re
from bisect import bisect_right
from collections.abc import Callable

_MARK = "…"
_LAST_LINK = re.compile(r" https?://\S+$", re.MULTILINE)
_STATE_MIN = 12  # characters that name the service, without which a next step is useless


def fit(text: str, limit: int, *, keep: str = "", size: Callable[[str], int] = len) -> str:
    """Cut `text` until its `size` is at most `limit`.

    `keep` is a part, such as a link, that stays whole unless it exceeds the limit by itself. The text after it is cut
    first, and then the text before it, whose last sentence, the next step, stays if there is room.
    """
    if size(text) <= limit:
        return text
    before, _, after = text.partition(keep) if keep and keep in text else (text, "", "")
    if before == text or size(keep) > limit:
        return _longest(lambda length: text[:length].rstrip() + _MARK, len(text), limit, size)
    if size(before + keep) <= limit:
        # The mark never touches the link, where it would be read as a part of it.
        shortened = _longest(lambda length: f"{before}{keep}{after[:length].rstrip()} {_MARK}", len(after), limit, size)
        return shortened or before + keep
    state, _, step = before.rpartition(". ")
    if state and size(f"{state[:_STATE_MIN]}{_MARK} {step}{keep}") <= limit:
        before, keep = state, step + keep
    return _longest(lambda length: f"{before[:length].rstrip()}{_MARK} {keep}", len(before), limit, size) or keep


def without_links(text: str, keep: str) -> str:
    """Drop the link that ends each line of a report, but for `keep`, to make room for more of its lines."""
    return _LAST_LINK.sub(lambda link: link[0] if link[0].strip() == keep else "", text)


def _longest(shortened: Callable[[int], str], length: int, limit: int, size: Callable[[str], int]) -> str:
    fitting = bisect_right(range(length), limit, key=lambda kept: size(shortened(kept)))
    return shortened(fitting - 1) if fitting else ""
