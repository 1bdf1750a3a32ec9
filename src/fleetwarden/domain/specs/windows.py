"""Maintenance windows: the hours, days and time zone in which automatic tiers may act, and their parser.

A window is open while the local time of its zone is in [start, end).  An hour that daylight saving skips never opens,
and a repeated one opens twice.  Days and exceptions refer to the day on which it opens.  An ambiguous window, such as
one that ends where it starts, is rejected: neither always nor never is a safe guess.
"""

import re
import zoneinfo
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta, tzinfo

from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, instant, moment
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import close, quoted
from fleetwarden.domain.wall_time import to_wall

DAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
MINUTES_A_DAY = 1440
DAY_US: Micros = 86_400 * SECOND
_MINUTE_US: Micros = 60 * SECOND
_ONE_DAY = timedelta(days=1)


@dataclass(frozen=True, slots=True, kw_only=True)
class MaintenanceWindow:
    """[start, end) in minutes after local midnight.

    `start_minute` is 0 to 1439, `end_minute` 0 to 1440 (1440 = midnight at the end of the day) and never equal to the
    start.  An end at or before the start lies on the next day.  `days` are 0 (Monday) to 6.
    """

    start_minute: int
    end_minute: int
    zone_name: str = "UTC"
    zone: tzinfo = UTC
    days: frozenset[int] = frozenset(range(7))
    except_dates: frozenset[date] = frozenset()
    hours: str = field(init=False, compare=False)

    def __post_init__(self) -> None:
        assert 0 <= self.start_minute < MINUTES_A_DAY
        assert 0 <= self.end_minute <= MINUTES_A_DAY
        assert self.start_minute != self.end_minute
        assert self.days
        object.__setattr__(self, "hours", f"{_clock(self.start_minute)}-{_clock(self.end_minute)}")

    @property
    def every_day(self) -> bool:
        return len(self.days) == len(DAYS) and not self.except_dates

    def is_open(self, now: Micros) -> bool:
        """Whether the automatic tiers may act at the store time `now`."""
        return self._contains(to_wall(now))

    def is_within(self, other: MaintenanceWindow) -> bool:
        """Whether it is provably closed whenever the other is. Two zones may drift apart, so they must be the same."""
        if self.zone_name != other.zone_name:
            return False
        mine, theirs = self._minutes_by_day(), other._minutes_by_day()
        if other.except_dates:  # a date closes the window that opens on it, so compare each day's window alone
            return other.except_dates <= self.except_dates and all(mine[day] <= theirs.get(day, set()) for day in mine)
        return set().union(*mine.values()) <= set().union(*theirs.values())

    def _minutes_by_day(self) -> dict[int, set[int]]:
        """The minutes of the week in which the window is open, by the day on which it opens."""
        end = self.end_minute + MINUTES_A_DAY * (self.end_minute < self.start_minute)
        minutes, week = range(self.start_minute, end), len(DAYS) * MINUTES_A_DAY
        return {day: {(day * MINUTES_A_DAY + minute) % week for minute in minutes} for day in self.days}

    def _contains(self, now: Micros) -> bool:
        if self.zone is UTC and self.every_day:
            minute = now // _MINUTE_US % MINUTES_A_DAY
            if self.start_minute < self.end_minute:
                return self.start_minute <= minute < self.end_minute
            return minute >= self.start_minute or minute < self.end_minute
        local = moment(now).astimezone(self.zone)
        minute = local.hour * 60 + local.minute
        today = local.date()
        if self.start_minute < self.end_minute:
            return self.start_minute <= minute < self.end_minute and self._opens_on(today)
        if minute >= self.start_minute:
            return self._opens_on(today)
        return minute < self.end_minute and self._opens_on(today - _ONE_DAY)

    def opens_at(self, now: Micros) -> Micros:
        """Return the first time at or after `now` when the window is open.

        Costs about 10 us per day scanned: seven days, unless exceptions lie ahead.
        """
        wall = to_wall(now)
        return now + self._next_opening(wall) - wall

    def _next_opening(self, now: Micros) -> Micros:
        if self._contains(now):
            return now
        last = max(self.except_dates, default=date.min)
        # it must open within four weeks of the last exception
        days_ahead = max(0, (last - moment(now).date()).days) + 28
        for day in range(days_ahead):
            begin = now + day * DAY_US
            openings = [at for at in self._candidates(begin, begin + DAY_US) if self._contains(at)]
            if openings:
                return min(openings)
        raise AssertionError(f"the window {self.words()} never opens")

    def words(self) -> str:
        """Display form, such as `22:00-04:00 Europe/Berlin, mon tue, not on 2027-12-24`."""
        text = f"{self.hours} {self.zone_name}"
        if len(self.days) < len(DAYS):
            text += ", " + " ".join(DAYS[day] for day in sorted(self.days))
        if self.except_dates:
            text += ", not on " + " ".join(day.isoformat() for day in sorted(self.except_dates))
        return text

    def plain(self) -> JsonValue:
        """Return the window in policy file syntax."""
        if self.zone_name == "UTC" and self.every_day:
            return self.hours
        return {
            "hours": self.hours,
            "zone": self.zone_name,
            "days": [DAYS[day] for day in sorted(self.days)],
            "except": [day.isoformat() for day in sorted(self.except_dates)],
        }

    def _opens_on(self, day: date) -> bool:
        return day.weekday() in self.days and day not in self.except_dates

    def _candidates(self, begin: Micros, end: Micros) -> Iterator[Micros]:
        """Yield possible opening times in (begin, end]: local start times and UTC offset changes."""
        first, last = (moment(at).astimezone(self.zone).date() for at in (begin, end))
        start = time(self.start_minute // 60, self.start_minute % 60)
        day = first
        while day <= last:
            for fold in (0, 1):
                at = instant(datetime.combine(day, start, self.zone).replace(fold=fold))
                if begin < at <= end:
                    yield at
            day += _ONE_DAY
        jump = self._offset_change_at(begin, end)
        if jump is not None:
            yield jump

    def _offset_change_at(self, begin: Micros, end: Micros) -> Micros | None:
        """The second at which the zone's offset changes between `begin` and `end`, if it does."""
        before = self._offset(begin)
        if self._offset(end) == before:
            return None
        low, high = begin // SECOND, -(-end // SECOND)
        while high - low > 1:
            middle = (low + high) // 2
            if self._offset(middle * SECOND) == before:
                low = middle
            else:
                high = middle
        return high * SECOND

    def _offset(self, at: Micros) -> timedelta | None:
        return moment(at).astimezone(self.zone).utcoffset()


def _clock(minute: int) -> str:
    return f"{minute // 60:02d}:{minute % 60:02d}"


MAX_EXCEPTIONS = 366
_HOURS = re.compile(r"([0-9]{2}):([0-9]{2})-([0-9]{2}):([0-9]{2})")
_ZONE = re.compile(r"[A-Z][A-Za-z0-9_+-]*(?:/[A-Za-z0-9_+-]+){0,2}")
_DATE = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")
_NAME = "maintenance_window"


def read_window(node: Node, findings: Findings) -> MaintenanceWindow | None:
    """Parse a maintenance window, or add its problems to `findings` and return None."""
    before = len(findings.problems)
    if not node.mapping:
        hours = _hours(node, _NAME, findings)
        return None if hours is None else MaintenanceWindow(start_minute=hours[0], end_minute=hours[1])
    parts = findings.keys(node, ("hours", "zone", "days", "except"))
    if "hours" not in parts:
        findings.problem(node, f'{_NAME} has no hours, such as "22:00-04:00"')
    hours = _hours(parts["hours"], f"{_NAME}.hours", findings) if "hours" in parts else None
    zone_name, zone = _read_zone(parts["zone"], findings) if "zone" in parts else ("UTC", UTC)
    days = _read_days(parts["days"], findings) if "days" in parts else frozenset(range(len(DAYS)))
    except_dates = _read_except_dates(parts["except"], findings) if "except" in parts else frozenset[date]()
    if hours is None or len(findings.problems) > before:
        return None
    return MaintenanceWindow(
        start_minute=hours[0],
        end_minute=hours[1],
        zone_name=zone_name,
        zone=zone,
        days=days,
        except_dates=except_dates,
    )


def _hours(node: Node, name: str, findings: Findings) -> tuple[int, int] | None:
    """Start and end in minutes after midnight."""
    form = '"HH:MM-HH:MM", such as "22:00-04:00"'
    if not isinstance(node.value, str):
        findings.problem(node, f"{name}: {quoted(node)} is not of the form {form}; leave it out for always")
        return None
    match = _HOURS.fullmatch(node.value)
    if match is None:
        findings.problem(node, f"{name}: {quoted(node)} is not of the form {form}")
        return None
    hour, minute, end_hour, end_minute = map(int, match.groups())
    start, end = hour * 60 + minute, end_hour * 60 + end_minute
    if hour > 23 or minute > 59 or end_minute > 59 or end > MINUTES_A_DAY:
        findings.problem(node, f"{name}: {quoted(node)}: hours go from 00:00 to 23:59 (24:00 as an end is midnight)")
        return None
    if start == end:
        hint = "leave the window out (or write 00:00-24:00) for always, tier: forbidden for never"
        findings.problem(node, f"{name}: {quoted(node)} ends where it begins: {hint}")
        return None
    return start, end


def _read_zone(node: Node, findings: Findings) -> tuple[str, tzinfo]:
    name = node.value
    if name == "UTC":
        return "UTC", UTC
    if isinstance(name, str) and _ZONE.fullmatch(name) and name != "Factory":
        try:
            return name, zoneinfo.ZoneInfo(name)
        except zoneinfo.ZoneInfoNotFoundError, ValueError, OSError:
            pass  # reported below, with a suggestion
    hint = close(name[:64], zoneinfo.available_timezones()) if isinstance(name, str) else ""
    findings.problem(
        node, f"{_NAME}.zone: {quoted(node)} is not a valid time zone{hint or ' (IANA names look like Europe/Berlin)'}"
    )
    return "UTC", UTC


def _read_days(node: Node, findings: Findings) -> frozenset[int]:
    name = f"{_NAME}.days"
    if not node.is_list or not node.items():
        reason = "an empty list is never open" if node.is_list else f"{quoted(node)} is not a list"
        findings.problem(node, f"{name}: {reason}: write days such as [mon, tue]")
        return frozenset()
    days: set[int] = set()
    for item in node.items():
        if item.value not in DAYS:
            guess = str(item.value)[:3].lower()
            hint = f" (did you mean {guess}?)" if guess in DAYS else ""
            findings.problem(item, f"{name}: {quoted(item)} is not one of {', '.join(DAYS)}{hint}")
        elif (day := DAYS.index(item.value)) in days:
            findings.problem(item, f"{name}: {item.value} appears twice")
        else:
            days.add(day)
    return frozenset(days)


def _read_except_dates(node: Node, findings: Findings) -> frozenset[date]:
    name = f"{_NAME}.except"
    if not node.is_list:
        findings.problem(node, f'{name}: {quoted(node)} is not a list of dates such as ["2027-12-24"]')
        return frozenset()
    if len(node.items()) > MAX_EXCEPTIONS:
        findings.problem(node, f"{name}: {len(node.items())} dates, the limit is {MAX_EXCEPTIONS}")
        return frozenset()
    dates: set[date] = set()
    for item in node.items():
        day = _parse_date(item.value)
        if day is None:
            findings.problem(item, f'{name}: {quoted(item)} is not a date such as "2027-12-24"')
        else:
            dates.add(day)
    return frozenset(dates)


def _parse_date(value: object) -> date | None:
    if not isinstance(value, str) or not _DATE.fullmatch(value):
        return None
    try:
        return date.fromisoformat(value)
    except ValueError:
        return None
