"""Read Watchtower's cron schedule as a maintenance window."""

import re

from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.spellings import as_seconds

WINDOW_HOURS = 2  # from the time of a schedule
FREQUENT_S = 6 * 3600
_DAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
_NAMED = {"@hourly": "0 0 * * * *", "@daily": "0 0 0 * * *", "@midnight": "0 0 0 * * *", "@weekly": "0 0 0 * * 0"}
_AT_A_TIME = re.compile(r"\d+ ([0-5]?\d) ([01]?\d|2[0-3]) [*?] \* ([*?]|[0-6](?:-[0-6])?(?:,[0-6](?:-[0-6])?)*)")
_ALL_DAY = re.compile(r"\S+ \S+ \*(/[1-6])? [*?] \* [*?]")


def window(schedule: str) -> dict[str, JsonValue]:
    """Convert a schedule with one time of day to a window without a zone. Any other schedule gives {}."""
    numeric = re.sub("|".join(_DAYS), lambda day: str(_DAYS.index(day[0])), _with_six_fields(schedule))
    if (found := _AT_A_TIME.fullmatch(numeric)) is None:
        return {}
    minute, hour = int(found[1]), int(found[2])
    hours = f"{hour:02}:{minute:02}-{(hour + WINDOW_HOURS) % 24:02}:{minute:02}"
    if found[3] in "*?":
        return {"hours": hours}
    days = dict.fromkeys(day for part in found[3].split(",") for day in _DAYS[int(part[0]) : int(part[-1]) + 1])
    return {"hours": hours, "days": list(days)} if days else {}


def is_frequent(schedule: str) -> bool:
    """Whether it fires at least every six hours, and so does not restrict the time of updates."""
    fields = _with_six_fields(schedule)
    if fields.startswith("@every "):
        interval_s = as_seconds(fields.removeprefix("@every "))
        return interval_s is not None and interval_s <= FREQUENT_S
    return _ALL_DAY.fullmatch(fields) is not None


def _with_six_fields(schedule: str) -> str:
    """Normalise a cron schedule to six fields, seconds first.

    Five fields are those of crontab, without seconds, as the maintained fork of Watchtower reads them.
    """
    fields = schedule.lower().split()
    text = " ".join(["0", *fields] if len(fields) == 5 else fields)
    return _NAMED.get(text, text)
