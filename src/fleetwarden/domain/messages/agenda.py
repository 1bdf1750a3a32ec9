"""What a quiet target has yet to hear of, and when its report is due. Pure.

A story that needs nobody is told once, when it has ended. Until then it is on the target's agenda, which is stored.
"""

from collections.abc import Mapping
from datetime import UTC, datetime, time, timedelta, tzinfo
from enum import StrEnum, auto

from msgspec.structs import replace

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.records import Record
from fleetwarden.domain.updates.model import UpdateState
from fleetwarden.domain.wall_time import to_wall

MINUTE: Micros = 60 * SECOND
DAY: Micros = 24 * 60 * MINUTE
OFFERED = (UpdateState.AVAILABLE, UpdateState.HELD)  # the states of an update that a report offers
REPEATED_REPAIRS = 3  # this many repairs of one service within a day are a warning
GATHER: Micros = MINUTE  # a report waits this long for a further update
REPORT_DELAY_MAX: Micros = 120 * MINUTE  # for updates that are still in progress
REMEMBERED_MAX = 500  # services, for each of the agenda's mappings


class Ending(StrEnum):
    """The event that a deferred notification waits for. Each comment says what `Waiting.ref` is."""

    VERDICT = auto()  # of an update's watch; the action
    OUTCOME = auto()  # of an incident that has not paged; the incident
    NEW_STEP = auto()  # of a told incident after a fix has failed; the incident
    STABILITY = auto()  # of a service after its repair; the action
    START = auto()  # of a service that was stopped by hand; the drift


_TIMEOUTS: Mapping[Ending, Micros] = {
    Ending.VERDICT: 120 * MINUTE,
    Ending.OUTCOME: 15 * MINUTE,
    Ending.NEW_STEP: MINUTE + MINUTE // 2,
    Ending.STABILITY: 5 * MINUTE,
    Ending.START: 60 * MINUTE,
}


class Waiting(Record):
    """A story of a service that began at `at`, and has not ended."""

    ending: Ending
    service: str
    ref: int
    at: Micros

    def is_overdue(self, now: Micros) -> bool:
        """Whether the story has waited for long enough, and is told as it stands."""
        return now - self.at >= _TIMEOUTS[self.ending]


class Topic(StrEnum):
    """The sections of a report, in the order of its title."""

    UPDATED = auto()
    AVAILABLE = auto()
    HELD = auto()
    REPAIRED = auto()
    ROUTINE = auto()  # such as autoscaling; it joins the next report, or gets one of its own after a day


class ReportLine(Record):
    """A line of the next report. `link` leads to the notes of its version."""

    topic: Topic
    service: str
    at: Micros
    reason: Reason
    link: str = ""
    image: str = ""  # that is available or held
    release: int = 0  # the number of the release that has updated the service


class Agenda(Record, omit_defaults=True):
    """The open stories of one target, and the lines of its next report."""

    waiting: tuple[Waiting, ...] = ()
    lines: tuple[ReportLine, ...] = ()
    offered: Mapping[str, str] = {}  # by service: the versions of the last update that a report has offered
    repairs: Mapping[str, tuple[Micros, ...]] = {}  # by service: the times of its latest repairs
    advised: Mapping[str, str] = {}  # by open incident: the command in its last message

    def waiting_for(self, story: Waiting) -> Agenda:
        """Return the agenda with this story, unless it has the story already. A burst of repairs is one story."""
        for other in self.waiting:
            same_repair = story.ending is Ending.STABILITY and other.service == story.service
            if other.ending is story.ending and (other.ref == story.ref or same_repair):
                return self
        return replace(self, waiting=(*self.waiting, story))

    def without(self, *stories: Waiting) -> Agenda:
        """Return the agenda without these stories."""
        return replace(self, waiting=tuple(each for each in self.waiting if each not in stories))

    def with_line(self, line: ReportLine) -> Agenda:
        """Return the agenda with this line. Except for updates, it replaces the service's earlier line on its topic."""
        for place, earlier in enumerate(self.lines):
            if line.topic is not Topic.UPDATED and (earlier.topic, earlier.service) == (line.topic, line.service):
                newer = replace(line, at=earlier.at)  # so that frequent news cannot postpone the report
                return replace(self, lines=(*self.lines[:place], newer, *self.lines[place + 1 :]))
        return replace(self, lines=(*self.lines, line))

    def with_offer(self, service: str, version: str) -> Agenda:
        """Return the agenda with the note that this version has been offered."""
        return replace(self, offered=_remembered(self.offered, service, version))

    def with_repair(self, service: str, at: Micros) -> Agenda:
        """Return the agenda with this repair, and without the service's repairs of more than a day before."""
        recent = [each for each in self.repairs.get(service, ()) if at - each < DAY][-REPEATED_REPAIRS:]
        return replace(self, repairs=_remembered(self.repairs, service, (*recent, at)))

    def with_advice(self, incident: str, command: str | None) -> Agenda:
        """Return the agenda with the command that was sent for an incident. None forgets the incident."""
        if command is None:
            return replace(self, advised={key: each for key, each in self.advised.items() if key != incident})
        return replace(self, advised=_remembered(self.advised, incident, command))


def _remembered[V](known: Mapping[str, V], key: str, value: V) -> dict[str, V]:
    """Return the mapping with this entry. A full mapping forgets another entry, which may repeat a message."""
    others = [each for each in known.items() if each[0] != key]
    return dict([*others[-REMEMBERED_MAX + 1 :], (key, value)])


def is_report_due(agenda: Agenda, now: Micros, *, report_at: str, zone: tzinfo, updating: bool) -> bool:
    """Whether to send the report: daily at the time `report_at`, or else once the current updates have their verdicts.

    `updating` says that an update is being rolled out.
    """
    if not agenda.lines:
        return False
    oldest = min(line.at for line in agenda.lines)
    if report_at:
        wall = to_wall(now)
        return wall >= _next_time(report_at, zone, after=wall - (now - oldest))
    news = [line.at for line in agenda.lines if line.topic is not Topic.ROUTINE]
    if not news:
        return now - oldest >= DAY
    if now - min(news) >= REPORT_DELAY_MAX:
        return True
    awaits_verdict = any(each.ending is Ending.VERDICT for each in agenda.waiting)
    return not (updating or awaits_verdict) and now - max(news) >= GATHER


def local_time(at: Micros, zone: tzinfo) -> datetime:
    """Return the time in this zone, in whole seconds."""
    return datetime.fromtimestamp(to_wall(at) // SECOND, UTC).astimezone(zone)


def _next_time(time_of_day: str, zone: tzinfo, *, after: Micros) -> Micros:
    """Return the first wall time later than `after` at which the zone's clocks show this time."""
    today = datetime.fromtimestamp(after // SECOND, zone).date()
    days = (today, today + timedelta(days=1))
    moments = (int(datetime.combine(day, time.fromisoformat(time_of_day), zone).timestamp()) * SECOND for day in days)
    return next(moment for moment in moments if moment > after)
