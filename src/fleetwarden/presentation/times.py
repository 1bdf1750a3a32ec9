"""Format durations, and the API's UTC timestamps as local times.

`now` is the time of the response, so that a skewed client clock never makes an action look old.  Text that is not a
timestamp is shown unchanged.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

__all__ = ["ago", "instant_of", "localised", "parsed", "shown", "spelled"]


def spelled(seconds: float) -> str:
    """A span in its two largest units: `0.8 s`, `12 s`, `3 min 41 s`, `2 h 5 min`, `3 d 4 h`.  Negative counts as 0."""
    if seconds < 10:
        tenths = max(0, round(seconds * 10))
        return f"{tenths // 10} s" if tenths % 10 == 0 else f"{tenths / 10:.1f} s"
    whole = round(seconds)
    for size, name, below, smaller in ((86_400, "d", 3600, "h"), (3600, "h", 60, "min"), (60, "min", 1, "s")):
        if whole >= size:
            rest = whole % size // below
            return f"{whole // size} {name}" + (f" {rest} {smaller}" if rest else "")
    return f"{whole} s"


_STAMP = re.compile(
    r"(?P<date>\d{4}-\d{2}-\d{2})(?:T| )(?P<time>\d{2}:\d{2}:\d{2}(?:\.\d{1,6})?)(?:Z|\+00:00| UTC)", re.ASCII
)
_HEADER_S = 1.0  # the Date of an answer has whole seconds: what is younger than that has happened
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def parsed(text: object) -> datetime | None:
    """The aware moment that an API time names, or None if it is no time."""
    if not isinstance(text, str):
        return None
    try:
        when = datetime.fromisoformat(text)
    except ValueError:
        return None
    return when if when.tzinfo is not None else None


def instant_of(micros: int) -> datetime:
    """Microseconds since the epoch as an aware moment."""
    return _EPOCH + timedelta(microseconds=micros)


def shown(text: object, now: datetime | None, *, seconds: bool = True) -> str:
    """A time as one says it today: `14:20:07`, `tomorrow 14:02`, `yesterday 9:30`, else `2026-12-31 14:02`.

    `seconds` false leaves them out of a time of today.
    """
    when = parsed(text)
    return "" if text is None else str(text) if when is None else _told(when, now, seconds=seconds)


def _told(when: datetime, now: datetime | None, *, seconds: bool) -> str:
    local = when.astimezone()
    if now is None:
        return local.strftime("%Y-%m-%d %H:%M:%S")
    days = (local.date() - now.astimezone().date()).days
    if days == 0:
        return local.strftime("%H:%M:%S" if seconds else "%H:%M")
    name = {1: "tomorrow", -1: "yesterday"}.get(days)
    return local.strftime(f"{name} %H:%M" if name else "%Y-%m-%d %H:%M")


def ago(text: object, now: datetime | None) -> str:
    """How long ago, or how far ahead: `12 s ago`, `4 min ago`, `in 3 h`.  One unit is precise enough here."""
    when = parsed(text)
    if when is None or now is None:
        return shown(text, now)
    span = (now - when).total_seconds()
    if -_HEADER_S < span < 0:
        return "now"
    told = _coarse(abs(span))
    return f"{told} ago" if span >= 0 else f"in {told}"


def _coarse(seconds: float) -> str:
    """`4 min 12 s` is read as `4 min`."""
    return " ".join(spelled(seconds).split(" ")[:2])


def localised(text: str, now: datetime | None) -> str:
    """A sentence of the plane with every UTC time in it turned into a local one."""

    def local(found: re.Match[str]) -> str:
        when = parsed(f"{found['date']}T{found['time']}+00:00")
        return found[0] if when is None else _told(when, now, seconds=True)

    return _STAMP.sub(local, text)
