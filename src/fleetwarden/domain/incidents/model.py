"""The records: a `Fault` for each failing service, and an `Incident` for each set of faults with one cause."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum, auto

from fleetwarden.domain.identifiers import Micros, show_id
from fleetwarden.domain.records import Record

__all__ = [
    "PREFIX",
    "Affected",
    "Entry",
    "Fault",
    "Incident",
    "IncidentKind",
    "NextStep",
    "Output",
    "Remedy",
]

PREFIX = "INC"


class IncidentKind(StrEnum):
    DOWN = auto()
    DEGRADED = auto()
    FAILED_RELEASE = auto()
    STORM = auto()
    UNOBSERVED = auto()


class Remedy(StrEnum):
    """The things that a person can do next."""

    APPROVE = auto()  # `ref` is the approval, or "" for all that the incident's services wait for
    ROLL_BACK = auto()
    CLEAR_QUARANTINE = auto()
    CLEAR_BREAKER = auto()
    PROPOSE = auto()  # an action of `kind`; `ref` is its replica, or "" for the whole service
    BREAK_GLASS = auto()  # the same, past a rate limit
    LIFT_FREEZE = auto()
    SETTLE = auto()  # `ref` is the action whose outcome is unknown
    RESOLVE_DRIFT = auto()
    INSPECT = (
        auto()
    )  # the plane cannot help: `label` says where to look. With a `ref`, that is worth another notification


class NextStep(Record):
    """`label` is an imperative such as "Approve the rollback to 1.1", and `command` does it in a terminal."""

    action: Remedy
    label: str
    command: str
    service: str = ""
    kind: str = ""
    ref: str = ""


class Output(Record):
    """The last lines of a failing replica, redacted."""

    service: str
    replica: str
    version: str = ""
    ended: str = ""
    lines: tuple[str, ...] = ()
    restarted: bool = False  # it fails by crashing, and its lines go on with a later run


class Fault(Record):
    """A service from its failure until it has stayed healthy, as the plane that reconciles it reports it.

    - `title`: one sentence with the service and its state.
    - `opens_at`: when it becomes an incident; later than `since` only for a routine start that is blocked.
    - `needs`: every service that it depends on, also indirectly. Its repair `waits_for` one of them, or "".
    - `managed`: the plane is responsible for it. Others never notify by themselves.
    - `notify_at`, `critical`: when it is worth a notification, if ever, and whether that is a page.
    - `progress`: what the plane is doing about it, or "".
    - `requested`: the approval among its steps that a person has requested, or "". It is no news to them.
    - `escalation`: after what the plane has handed it to people, at `escalated_at`.
    - `healthy_since`: set while it recovers, by the observation at `observed_at`.
    - `relapsed`: it has failed again after a recovery. `withdrawn`: it has ended because it was stopped or removed.
    - `declined`: a person has rejected the rollback of its release.
    - `overdue`: its outage has lasted so long that a notification has to name it now.
    """

    service: str
    group: str = ""
    since: Micros
    kind: IncidentKind
    title: str
    needs: tuple[str, ...] = ()
    managed: bool = True
    ready: int = 0
    total: int = 0
    version: str = ""
    cause: str = ""
    output: Output | None = None
    blocked_by: str = ""
    progress: str = ""
    steps: tuple[NextStep, ...] = ()
    requested: str = ""
    waits_for: str = ""
    observer: str = ""  # while it is unobserved: its substrate and host
    opens_at: Micros = 0
    notify_at: Micros | None = None
    critical: bool = False
    frozen: bool = False
    was_down: bool = False
    in_release: bool = False  # a release of its own has failed, or is being judged
    application: str = ""  # the id of that, if it is a release of several services
    failed_version: str | None = None  # of a failed release, "" if it has none
    release: int | None = None  # the action that rolled it out
    escalation: str = ""
    escalated_at: Micros | None = None
    healthy_since: Micros | None = None
    observed_at: Micros = 0
    unrelated_until: Micros = 0  # a release that had failed by then is not the cause of its current failure
    relapsed: bool = False
    withdrawn: bool = False
    declined: bool = False
    overdue: bool = False
    started_at: Micros = 0  # of its oldest ready replica


class Affected(Record):
    """A service of an incident, as it was last reported."""

    name: str
    group: str = ""
    ready: int = 0
    total: int = 0
    version: str = ""
    failing: bool = True
    withdrawn: bool = False  # stopped or removed, and not recovered


class Entry(Record):
    """A line of the timeline. `ref` is the id of the record behind it, or ""."""

    at: Micros
    text: str
    ref: str = ""


class Incident(Record):
    """One outage, from the first fault to the recovery of the last service.

    - `subject`: the service that is the root cause, or "" for a storm.
    - `services`: the first few hundred; `affected` counts all, and `failing` those that have not recovered.
    - `storms`: the scopes of the open circuit breakers that it covers.
    - `release`: the action that rolled out the failed release. `tried` is filled in when it is resolved.
    - `grew_at`: when a service last joined it.
    - `notified_at`, `notified_of`, `paged_at`: the last notification, the next step in it, and the last critical one.
    - `announced`: the services that were failing at one of its notifications.
    - `serving`: since when each has had a ready replica. `relapsed`: those that have lost it after a steady period,
      since the last notification.
    """

    seq: int = 0
    opened_at: Micros
    resolved_at: Micros | None = None
    kind: IncidentKind
    subject: str = ""
    title: str
    services: tuple[Affected, ...] = ()
    affected: int = 0
    failing: int = 0
    groups: tuple[str, ...] = ()
    storms: tuple[str, ...] = ()
    cause: str = ""
    output: Output | None = None
    blocked_by: str = ""
    progress: str = ""
    steps: tuple[NextStep, ...] = ()
    release: int | None = None
    entries: tuple[Entry, ...] = ()
    tried: tuple[Entry, ...] = ()
    grew_at: Micros = 0
    notified_at: Micros | None = None
    notified_of: str = ""
    notified_unobserved: bool = False  # that notification could not tell whether its services run
    paged_at: Micros | None = None
    merged_into: int | None = None
    announced: tuple[str, ...] | None = None
    serving: Mapping[str, Micros] = {}
    relapsed: tuple[str, ...] = ()

    @property
    def id(self) -> str:
        return show_id(PREFIX, self.seq)

    @property
    def is_mass_failure(self) -> bool:
        """Whether it has several services and no root cause among them."""
        return self.affected > 1 and not self.subject

    @property
    def key(self) -> str:
        """The deduplication key of its notifications. The time keeps it apart from those of other installations."""
        return f"fleetwarden-{self.id}-{self.opened_at}"
