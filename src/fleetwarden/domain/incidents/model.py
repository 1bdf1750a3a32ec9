"""The records: a `Fault` for each failing service, and an `Incident` for each set of faults with one cause."""

from collections.abc import Mapping
from enum import StrEnum, auto

from fleetwarden.domain import reasons
from fleetwarden.domain.identifiers import Micros, show_id
from fleetwarden.domain.lifecycles import FaultState
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.records import Record

PREFIX = "INC"


class IncidentKind(StrEnum):
    """The kinds of incidents. The values appear in the API and in webhooks."""

    DOWN = auto()
    DEGRADED = auto()
    FAILED_RELEASE = auto()
    STORM = auto()
    UNOBSERVED = auto()


class Handler(StrEnum):
    """Who has to act next on a fault."""

    PLANE = auto()  # a repair or a start is under way, or may follow without a person
    PERSON = auto()


class Reason(StrEnum):
    """Why a fault is notified at its `notify_at`. `urgency.py` has the rule for each reason."""

    OVERDUE_OUTAGE = auto()
    MISSING_REPLICA = auto()
    ROLLBACK_UNDECIDED = auto()
    FAILED_RELEASE = auto()
    MIGRATED_DATA = auto()
    ESCALATED = auto()
    FROZEN = auto()
    ROUTINE_START = auto()
    NEEDS_PERSON = auto()
    DEGRADED = auto()
    OUTAGE = auto()
    UNOBSERVED = auto()


class ReleaseState(StrEnum):
    """The part that a release of the service itself has in a fault."""

    NONE = auto()
    WATCHED = auto()  # a release awaits its verdict
    FAILED = auto()  # a failed release still runs, and a rollback or a deploy may replace it
    LEFT_RUNNING = auto()  # a failed release still runs, and nothing will replace it without a person's request
    ROLLBACK_REJECTED = auto()  # like LEFT_RUNNING, because a person has rejected the rollback


class NextStep(Record):
    """One thing for a person to do: a `label` such as "Approve the rollback to 1.1", and the `command` for it.

    `kind` is the kind of action that the step requests or approves. `ref` is the approval to grant, the replica to
    restart or the action to settle. A step that is no decision has a `ref` only if it is worth another notification.
    """

    verb: Verb
    label: str
    command: str
    service: str = ""
    kind: str = ""
    ref: str = ""
    record: str = ""  # the id of the record that its command shows


class Output(Record):
    """The last lines of a failing replica, redacted."""

    service: str
    replica: str
    version: str = ""
    ended: str = ""  # how the run has ended, if it has
    lines: tuple[str, ...] = ()
    restarted: bool = False  # the replica has crashed, and the lines may continue with its next run
    warnings: tuple[str, ...] = ()  # the platform's events about the replica, oldest first

    @property
    def shows_crash(self) -> bool:
        return bool(self.ended) or self.restarted


class Fault(Record):
    """The trouble of one service, from its failure until it has stayed healthy.

    The plane that reconciles the service stores the fault. Each group of fields is written by one function.
    """

    # The state and the facts, from `states.advance`.
    service: str
    state: FaultState
    kind: IncidentKind
    since: Micros
    opens_at: Micros = 0  # when it becomes part of an incident: later than `since` for a start or a lost observation
    ended_at: Micros = 0  # when it became RECOVERING or WITHDRAWN
    observed_at: Micros = 0  # of the observation that showed the recovery
    thawed_at: Micros = 0  # when a freeze that had blocked the repair was lifted
    group: str = ""
    needs: tuple[str, ...] = ()  # every service that this one depends on, also indirectly
    waits_for: str = ""  # the dependency that blocks the repair
    observer: str = ""  # the substrate and host that gave no observation; kept during the recovery from that
    managed: bool = True  # the plane is responsible for the service; other faults cause no notification
    ready: int = 0
    total: int = 0
    version: str = ""
    started_at: Micros = 0  # of the oldest ready replica
    was_down: bool = False  # at some time no replica was ready
    relapsed: bool = False  # the service has failed again after a recovery
    escalation: str = ""  # the code of the latest escalation
    escalated_at: Micros | None = None
    release_state: ReleaseState = ReleaseState.NONE
    application: str = ""  # the id of the release, if that covers several services
    failed_version: str | None = None  # of the release that caused the fault; "" if that release has no version
    release: int | None = None  # the action that rolled that release out
    halted: bool = False  # that release has not failed by itself, as when it only goes back with its application
    alert: str = ""  # the name of an alert that has not resolved since that release
    unrelated_until: Micros = 0  # a release that had failed by then did not cause the current failure
    fits_data_since: Micros = 0  # since when the earlier revision is healthy on data that the release may have changed
    has_served_on_data: bool = False  # that has lasted, so the data does not explain a later failure

    # The notification, from `urgency.urgency`.
    reason: Reason | None = None
    notify_at: Micros | None = None  # None: never
    critical: bool = False  # the notification is a page

    # The advice and the text, from `description.describe`. No decision reads the text.
    handler: Handler = Handler.PERSON
    only_starts: bool = False  # its replicas are starting, and nothing repairs them
    steps: tuple[NextStep, ...] = ()
    requested: str = ""  # the approval among the steps that a person has requested, and so knows of
    title: str = ""  # one sentence with the service and its state
    cause: reasons.Reason | None = None
    blocked_by: str = ""
    progress: str = ""  # what the plane is doing, or why it is doing nothing

    output: Output | None = None  # added by the recorder

    @property
    def has_ended(self) -> bool:
        """Whether the service has recovered, or need not serve any more."""
        return self.state in (FaultState.RECOVERING, FaultState.WITHDRAWN)

    @property
    def is_overdue(self) -> bool:
        """Whether the service has had no ready replica for longer than its delay, so that a page is due now."""
        return self.reason is Reason.OVERDUE_OUTAGE

    @property
    def has_failed_release(self) -> bool:
        """Whether a release of the service has failed by itself, and caused the fault."""
        return self.failed_version is not None and not self.halted

    @property
    def in_release(self) -> bool:
        """Whether a release of the service itself may explain the fault."""
        return self.release_state is not ReleaseState.NONE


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
    """A line of the timeline. `ref` is the id of the record behind it, or "". `cause` follows the `text`."""

    at: Micros
    text: str
    ref: str = ""
    cause: reasons.Reason | None = None


class Incident(Record):
    """One outage, from the first fault to the recovery of the last service.

    - `subject`: the service that is the root cause, or "" for a storm.
    - `services`: the first few hundred; `affected` counts all, and `failing` those that have not recovered.
    - `storms`: the scopes of the open circuit breakers that it covers.
    - `release`: the action that rolled out the failed release. `tried` is filled in when it is resolved.
    - `grew_at`: when a service last joined the incident.
    - `notified_at`, `paged_at`: the times of the last notification and of the last critical one.
    - `notified_of`: the key of the next step in the last notification.
    - `announced`: the services that were failing at the time of any notification.
    - `serving`: by service, since when it has had a ready replica.
    - `relapsed`: the services whose next outage is news: they served at the last notification, or steadily since.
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
    cause: reasons.Reason | None = None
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
    notified_unobserved: bool = False  # at the last notification, a service could not be observed
    paged_at: Micros | None = None
    merged_into: int | None = None
    announced: tuple[str, ...] | None = None
    serving: Mapping[str, Micros] = {}
    relapsed: tuple[str, ...] = ()

    @property
    def id(self) -> str:
        """The id that people see, made of PREFIX and the number."""
        return show_id(PREFIX, self.seq)

    @property
    def is_mass_failure(self) -> bool:
        """Whether the incident has several services and no root cause among them."""
        return self.affected > 1 and not self.subject

    @property
    def key(self) -> str:
        """The deduplication key of its notifications. The time is included, since ids repeat across installations."""
        return f"fleetwarden-{self.id}-{self.opened_at}"
