"""Normalised monitoring events and alert state.

An event is evidence, never a command. Its severity, phase and class are stored with it so that they need not be derived
again. An alert groups the firing and resolved events that share a fingerprint.
"""

from collections.abc import Mapping
from datetime import datetime
from enum import StrEnum

import msgspec

from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, show_id
from fleetwarden.domain.records import Record
from fleetwarden.domain.wall_time import from_wall

FORMAT_LABEL = "fleetwarden_format"
RESOLVE_WITHIN: Micros = 180 * SECOND  # a scrape, a rule evaluation and a delivery, at a minute each
SILENT_MAX: Micros = 13 * 3600 * SECOND  # kube-prometheus repeats a firing alert every 12 hours
UNHEARD = "unheard"  # the status of a note that its sender has lost track of an alert, which is no recovery
DISMISSED = "dismissed"  # the status of a resolution by a person


class Severity(StrEnum):
    CRITICAL = "critical"
    ERROR = "error"
    WARNING = "warning"
    INFO = "info"


class Phase(StrEnum):
    """An event's effect on its alert. `note` neither fires nor resolves it (a test, pending, no data)."""

    FIRING = "firing"
    RESOLVED = "resolved"
    NOTE = "note"


class EventClass(StrEnum):
    """The kind of problem. `none` means that no service failure is indicated."""

    PRESSURE = "pressure"
    FLAPPING = "flapping"
    DOWN = "down"
    NONE = "none"


class FleetEvent(Record):
    """One alert from a notification, with secrets removed.

    - `status`: the sender's own value in lower case; `phase` is its meaning.
    - `severity`: info for a resolved event.
    - `subject`: the sender's name for the target; `service` is the matched service, or None.
    - `origin`: the configured source that delivered it, or "".
    - `starts_at`, `ends_at`: when the alert began (None if not given) and, if resolved, ended.
    - `repeating`: the start is just the message time, so it cannot distinguish a reminder from a new outage.
    - `truncated`: the number of alerts that the sender omitted from the notification.
    """

    source: str
    severity: Severity
    status: str
    phase: Phase
    subject: str
    fingerprint: str
    class_: EventClass = msgspec.field(default=EventClass.NONE, name="class")
    service: str | None = None
    labels: Mapping[str, str] = {}
    annotations: Mapping[str, str] = {}
    summary: str = ""
    origin: str = ""
    url: str = ""
    starts_at: Micros | None = None
    ends_at: Micros | None = None
    repeating: bool = False
    truncated: int = 0

    @property
    def alert(self) -> str:
        """The alert's identity: sender type and fingerprint, regardless of delivery route."""
        return f"{self.source}:{self.fingerprint}"

    @property
    def name(self) -> str:
        """Return the name of the alerting rule, or the subject if the sender has no rules."""
        return self.labels.get("alertname") or self.subject

    @property
    def runbook_url(self) -> str:
        """Return the link to the alert's runbook, or ""."""
        given = (self.annotations.get(name, "") for name in ("runbook_url", "runbook"))
        return next((url for url in given if url.startswith(("https://", "http://"))), "")

    @property
    def format(self) -> str:
        """The body's format. It differs from `source` for a generic body that names its sender."""
        return "generic" if self.labels.get(FORMAT_LABEL) == "generic" else self.source

    @property
    def resolved(self) -> bool:
        return self.phase is Phase.RESOLVED

    def as_resolved(self, status: str = "resolved") -> FleetEvent:
        """Return the event that resolves this firing one."""
        starts_at = None if self.repeating else self.starts_at
        ended = {"phase": Phase.RESOLVED, "status": status, "severity": Severity.INFO, "ends_at": None}
        return msgspec.structs.replace(self, **ended, starts_at=starts_at)

    def as_unheard(self) -> FleetEvent:
        """Return the note that takes the place of this resolution, because its sender has observed no recovery."""
        return msgspec.structs.replace(self, phase=Phase.NOTE, class_=EventClass.NONE, status=UNHEARD)


class StoredEvent(Record):
    """A stored event.

    - `at`, `seen_at`: when it was stored and last delivered; `repeats` counts redeliveries.
    - `repeat_of`: an earlier event of the same ongoing outage.
    - `flap`: its alert fired again after being resolved.
    - `late`: it arrived after a newer event for its alert and changed nothing.
    - `ended_at`, `ended_by`: when and by which event its outage was resolved.
    - `closes`: the event that this one resolved.
    """

    seq: int
    at: Micros
    event: FleetEvent
    seen_at: Micros
    repeats: int = 0
    repeat_of: int | None = None
    flap: bool = False
    late: bool = False
    closes: int | None = None
    ended_at: Micros | None = None
    ended_by: int | None = None
    remediation_status: str = ""
    remediation_log: tuple[Mapping[str, JsonValue], ...] = ()

    @property
    def id(self) -> str:
        return show_id("E", self.seq)

    @property
    def playbook(self) -> str:
        """Return the name of the playbook that has handled this event, or ""."""
        return str(self.remediation_log[0].get("answered_by", "")) if self.remediation_log else ""

    @property
    def logged_at(self) -> Micros:
        """Return the time of the last entry in the remediation log, or else when the event was stored."""
        if not self.remediation_log:
            return self.at
        return from_wall(round(datetime.fromisoformat(str(self.remediation_log[-1]["at"])).timestamp() * SECOND))

    @property
    def open(self) -> bool:
        """Whether this event reports a condition that is still firing."""
        return self.event.phase is Phase.FIRING and not self.late and self.ended_at is None


class AlertState(Record):
    """An alert's state according to its latest event, `event_seq`.

    `changed_at` is the sender's time of the change, capped at the storage time. `starts_at` identifies the outage, if
    the sender gives it. An `UNHEARD` note sets `seen_at` back, so that the alert stops counting as evidence at once.
    """

    alert: str
    service: str
    firing: bool
    class_: EventClass
    severity: Severity
    starts_at: Micros | None
    changed_at: Micros
    seen_at: Micros
    event_seq: int
    origin: str = ""  # the configured source that reported it

    def fires_at(self, now: Micros) -> bool:
        """Whether the alert fires, and was delivered recently enough to count as evidence."""
        return self.firing and now - self.seen_at < SILENT_MAX
