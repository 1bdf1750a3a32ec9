"""Select lines of output by their text, and by the time that they begin with."""

import re
from collections.abc import Sequence
from datetime import datetime

from fleetwarden.domain.identifiers import Micros, instant
from fleetwarden.domain.redaction import without_colours
from fleetwarden.domain.wall_time import from_wall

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
    times = {place: at for place, line in enumerate(lines) if (at := _time_of(without_colours(line))) is not None}
    if lines and not times:
        return None
    return next((place for place, at in times.items() if at >= since), len(lines))


def _time_of(line: str) -> Micros | None:
    found = _LEADING_TIME.match(line)
    try:
        return None if found is None else from_wall(instant(datetime.fromisoformat(found[1]).astimezone()))
    except ValueError, OverflowError:  # digits that make no date
        return None
