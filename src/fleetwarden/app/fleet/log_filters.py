"""Select lines of output by their text, their position, and the time that they begin with."""

import re
from collections import Counter
from collections.abc import Sequence
from datetime import datetime

from fleetwarden.domain.identifiers import Micros, instant
from fleetwarden.domain.secrets.redaction import without_colours
from fleetwarden.domain.wall_time import from_wall
from fleetwarden.ports.evidence import RawLog

_LEADING_TIME = re.compile(r"\[?(\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:[.,]\d+)?(?:Z| ?[+-]\d\d:?\d\d)?)", re.ASCII)


def candidates(lines: Sequence[str], start: int, text: str) -> list[int]:
    """Return the indexes from `start` on of the lines that may contain the text once they are masked, in any case."""
    wanted, places = text.casefold(), range(start, len(lines))
    if not wanted or "*" in wanted:  # a mask may supply the stars
        return list(places)
    return [place for place in places if wanted in without_colours(lines[place]).casefold()]


def first_since(lines: Sequence[str], since: Micros) -> int | None:
    """Return the index of the first line whose time is `since` or later, or None if no line begins with a time.

    This serves logs for which no platform records times. A time without a zone is in the host's local time.
    """
    times = {place: at for place, line in enumerate(lines) if (at := leading_time(line)) is not None}
    if lines and not times:
        return None
    return next((place for place, at in times.items() if at >= since), len(lines))


def positions_of(log: RawLog) -> Sequence[str]:
    """Return what identifies each line in a later read, or nothing. A platform's time serves, with a count for ties."""
    if log.positions or not any(log.times):
        return log.positions
    seen, positions = Counter[str](), []
    for time in log.times:
        positions.append(time and f"{time}+{seen[time]}")
        seen[time] += 1
    return positions


def first_after(log: RawLog, position: str) -> int | None:
    """Return the index of the line after the one at this position, or None if that line was not read."""
    positions = positions_of(log)
    if found := [place for place, each in enumerate(positions) if each == position]:
        return found[-1] + 1  # after a rotation, the newer file has the same offsets
    earlier = [place for place, time in enumerate(log.times) if time and time <= position]
    return earlier[-1] + 1 if earlier else None


def leading_time(line: str) -> Micros | None:
    """Return the ISO 8601 time that a line begins with, if any."""
    found = _LEADING_TIME.match(without_colours(line))
    try:
        return None if found is None else from_wall(instant(datetime.fromisoformat(found[1]).astimezone()))
    except ValueError, OverflowError:  # digits that make no date
        return None
