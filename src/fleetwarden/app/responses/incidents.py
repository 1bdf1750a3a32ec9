"""Response types for incidents."""

from typing import Literal, NotRequired, TypedDict

from fleetwarden.app.responses.fields import Time
from fleetwarden.domain.incidents.model import IncidentKind
from fleetwarden.domain.next_steps import Verb


class IncidentStep(TypedDict):
    """Something that a person can do. `ref` is the approval, replica or action concerned, or "".

    `verb` says what `command` does, and `record` is the id of the record that it shows, or "".
    """

    verb: Verb
    label: str
    command: str
    service: str
    kind: str
    ref: str
    record: str


class AffectedService(TypedDict):
    name: str
    group: str
    ready: int
    total: int
    version: str
    failing: bool
    withdrawn: bool


class LastOutput(TypedDict):
    """The last lines of a failing replica, and its platform's warning events."""

    service: str
    replica: str
    version: str
    ended: str
    lines: list[str]
    warnings: list[str]


class TimelineEntry(TypedDict):
    """`ref` is the id of the record behind it, or ""."""

    at: Time
    text: str
    ref: str


class Incident(TypedDict):
    """`service` is the root cause, or "" in a storm. `key` is the deduplication key of its notifications.

    While it is `recovering`, its services are healthy, but not yet for long enough.
    """

    id: str
    key: str
    state: Literal["open", "recovering", "resolved"]
    kind: IncidentKind
    service: str
    title: str
    opened_at: Time
    resolved_at: Time | None
    notified_at: Time | None
    merged_into: str | None
    impact: str
    affected: int
    failing: int
    cause: str
    blocked_by: str
    progress: str
    next_steps: list[IncidentStep]


class Outcome(TypedDict):
    """What has become of the failed release behind an incident. `service` is the member that has failed.

    `runs` has each member's present version, `rolling_out` the version that is replacing that one, and `later_writes`
    the id of its snapshot with the writes that a restore has set aside. `facts` has all this as short lines.
    """

    service: str
    version: str
    runs: dict[str, str]
    rolling_out: dict[str, str]
    later_writes: dict[str, str]
    deployed_by: str
    rolled_back_by: str
    approved_by: list[str]
    facts: dict[str, str]


class IncidentDetail(Incident):
    """`approvals` are those of the plane's own repairs that wait. `tried` has the actions of the timeline."""

    services: list[AffectedService]
    output: LastOutput | None
    approvals: list[str]
    outcome: NotRequired[Outcome | None]
    tried: list[TimelineEntry]
    timeline: list[TimelineEntry]
