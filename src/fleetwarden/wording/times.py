"""Format durations, and the API's UTC timestamps as local times.

`now` is the time of the response, so that a skewed client clock never makes an action look old.  Text that is not a
timestamp is shown unchanged.
"""

import re
from datetime import UTC, datetime, timedelta


def spelled(seconds: float) -> str:
    """Format a duration in its two largest units: `0.8 s`, `3 min 41 s`, `3 d 4 h`. Negative counts as 0."""
    if seconds < 10:
        tenths = max(0, round(seconds * 10))
        return f"{tenths // 10} s" if tenths % 10 == 0 else f"{tenths / 10:.1f} s"
    whole = round(seconds)
    for size, name, below, smaller in ((86_400, "d", 3600, "h"), (3600, "h", 60, "min"), (60, "min", 1, "s")):
        if whole >= size:
            rest = whole % size // below
            return f"{whole // size} {name}" + (f" {rest} {smaller}" if rest else "")
    return f"{whole} s"


STAMP = re.compile(
    r"(?P<date>\d{4}-\d{2}-\d{2})(?:T| )(?P<time>\d{2}:\d{2}:\d{2}(?:\.\d{1,6})?)(?:Z|\+00:00| UTC)", re.ASCII
)
_HEADER_S = 1.0  # the Date header has whole seconds, so anything less than that ahead is already past
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def parsed(text: object) -> datetime | None:
    """Parse an API timestamp into an aware datetime, or return None."""
    if not isinstance(text, str):
        return None
    try:
        when = datetime.fromisoformat(text)
    except ValueError:
        return None
    return when if when.tzinfo is not None else None


def instant_of(micros: int) -> datetime:
    """Convert microseconds since the epoch to an aware datetime."""
    return _EPOCH + timedelta(microseconds=micros)


def shown(text: object, now: datetime | None, *, seconds: bool = True) -> str:
    """Format a time relative to today: `14:20:07`, `tomorrow 14:02`, `yesterday 9:30`, else `2026-12-31 14:02`.

    With `seconds` false, today's times omit the seconds.
    """
    when = parsed(text)
    return "" if text is None else str(text) if when is None else _format_local(when, now, seconds=seconds)


def zoned(text: str, now: datetime | None) -> str:
    """Format a time with its seconds and zone: `14:20:07 CET`, and with its date unless that is today."""
    if (when := parsed(text)) is None:
        return text
    local = when.astimezone()
    today = now is not None and local.date() == now.astimezone().date()
    return local.strftime("%H:%M:%S %Z" if today else "%Y-%m-%d %H:%M:%S %Z")


def _format_local(when: datetime, now: datetime | None, *, seconds: bool) -> str:
    local = when.astimezone()
    if now is None:
        return local.strftime("%Y-%m-%d %H:%M:%S")
    days = (local.date() - now.astimezone().date()).days
    if days == 0:
        return local.strftime("%H:%M:%S" if seconds else "%H:%M")
    name = {1: "tomorrow", -1: "yesterday"}.get(days)
    return local.strftime(f"{name} %H:%M" if name else "%Y-%m-%d %H:%M")


def ago(text: object, now: datetime | None) -> str:
    """Format a relative time in one unit: `12 s ago`, `4 min ago`, `in 3 h`."""
    when = parsed(text)
    if when is None or now is None:
        return shown(text, now)
    span = (now - when).total_seconds()
    if -_HEADER_S < span < 0:
        return "now"
    amount = _coarse(abs(span))
    return f"{amount} ago" if span >= 0 else f"in {amount}"


def since(text: object, now: datetime | None) -> str:
    """Format the age of a past event. `now` may lag behind it, since a server renews its Date header only at times."""
    when = parsed(text)
    return "now" if when is not None and now is not None and when > now else ago(text, now)


def _coarse(seconds: float) -> str:
    """Keep only the largest unit: `4 min 12 s` becomes `4 min`."""
    return " ".join(spelled(seconds).split(" ")[:2])


def localised(text: str, now: datetime | None) -> str:
    """Replace every UTC timestamp in a message with local time."""

    def local(found: re.Match[str]) -> str:
        when = parsed(f"{found['date']}T{found['time']}+00:00")
        return found[0] if when is None else _format_local(when, now, seconds=True)

    return STAMP.sub(local, text)
