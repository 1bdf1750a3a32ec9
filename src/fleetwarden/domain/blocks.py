"""Blocks: why an action cannot go ahead now, what becomes of it, and the remedy.

Every check that holds an action back returns a `Block`. Whatever displays or notifies one takes its remedy from
`CAUSES`, and never from the text of its reason.
"""

from collections.abc import Mapping
from enum import Enum, StrEnum, auto

from fleetwarden.domain.identifiers import Micros, rfc3339
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.records import Record


class OnRequestOnly(str):
    """The words of an actuator's refusal that does not apply to an operator's request."""

    __slots__ = ()


class Cause(StrEnum):
    """The causes of a block. Their values appear in the API and in notifications."""

    FREEZE = auto()
    FREEZE_FILE = auto()
    RESTORED = auto()
    BREAKER = auto()
    FORBIDDEN = auto()
    RATE = auto()
    PENDING_LIMIT = auto()
    RATE_ZERO = auto()
    APPROVAL = auto()
    WINDOW = auto()
    LIMIT = auto()
    POLICY_ERROR = auto()
    MALFORMED = auto()
    OTHER_WRITER = auto()
    QUARANTINE = auto()
    UNVERIFIED = auto()
    CONTRACT = auto()
    BOUNDS = auto()
    BACKOFF = auto()
    REJECTED = auto()
    DEPENDENCY = auto()
    DEPENDANT = auto()
    ROLLBACK = auto()
    DRIFT = auto()
    INCURABLE = auto()
    ON_REQUEST = auto()
    UNKNOWN_OUTCOME = auto()
    NOT_READY = auto()
    UNSUPPORTED = auto()
    REGISTRY = auto()
    UNOBSERVED = auto()
    BUSY = auto()
    WORK = auto()
    WORK_OVERDUE = auto()
    STALE = auto()
    COOLDOWN = auto()
    COOLDOWN_UNKNOWN = auto()
    PINNED = auto()
    LOAD_CHANGED = auto()
    OUTDATED = auto()
    INVALID = auto()
    NOT_NEEDED = auto()


class Disposition(Enum):
    """The effect of a block on a request that has already been decided."""

    WAIT = auto()  # it is checked again later
    RETRY = auto()  # its authorisation is dropped; a grant is kept, and a controller may propose it again
    REJECT = auto()  # it ends, because waiting cannot help
    SUPERSEDE = auto()  # it ends, because it is not needed


class CauseInfo(Record):
    """A cause's disposition, the condition that ends it, and the step that brings that about or shows how.

    The condition is a template for `{service}`, `{kind}`, `{ref}` and `{until}`. A request that is made only once,
    such as a watch's rollback, is not decided while a cause `postpones` it. A repair that stays blocked is notified if
    the cause `needs_person`.
    """

    condition: str
    verb: Verb = Verb.EXPLAIN
    disposition: Disposition = Disposition.WAIT
    postpones: bool = False
    needs_person: bool = True


_REJECT = Disposition.REJECT

CAUSES: Mapping[Cause, CauseInfo] = {
    Cause.FREEZE: CauseInfo(condition="the freeze ends", verb=Verb.LIFT_FREEZE, postpones=True),
    Cause.FREEZE_FILE: CauseInfo(condition="{ref} no longer exists", verb=Verb.REMOVE_FREEZE_FILE, postpones=True),
    Cause.RESTORED: CauseInfo(condition="the restored database is released", verb=Verb.RELEASE_STORE, postpones=True),
    Cause.BREAKER: CauseInfo(
        condition="the storm ends, after 5 stable minutes or by hand",
        verb=Verb.CLEAR_BREAKER,
        postpones=True,
    ),
    Cause.FORBIDDEN: CauseInfo(
        condition="a rule in the policy gives {kind} on {service} another tier",
        verb=Verb.EXPLAIN_POLICY,
        disposition=_REJECT,
    ),
    Cause.RATE: CauseInfo(
        condition="the time is after {until}, the limit is raised, or an administrator passes it",
        verb=Verb.BREAK_GLASS,
    ),
    Cause.PENDING_LIMIT: CauseInfo(condition="a pending approval is approved or rejected", verb=Verb.LIST_APPROVALS),
    Cause.RATE_ZERO: CauseInfo(
        condition="the rate limit of {kind} on {service} is raised from 0", verb=Verb.EXPLAIN_POLICY
    ),
    Cause.APPROVAL: CauseInfo(condition="an approver grants it", verb=Verb.GRANT),
    Cause.WINDOW: CauseInfo(
        condition="the maintenance window opens at {until}, or an approver grants it", verb=Verb.GRANT
    ),
    Cause.LIMIT: CauseInfo(
        condition="it fits the blast radius and min_healthy, or an approver grants it", verb=Verb.GRANT
    ),
    Cause.POLICY_ERROR: CauseInfo(condition="the policy overrides can be read again", verb=Verb.STATUS),
    Cause.MALFORMED: CauseInfo(condition="the request is well-formed", disposition=_REJECT),
    Cause.OTHER_WRITER: CauseInfo(
        condition="this plane takes over the count",
        verb=Verb.HAND_OVER,
        disposition=_REJECT,
    ),
    Cause.QUARANTINE: CauseInfo(
        condition="another version is declared, or the quarantine is cleared",
        verb=Verb.CLEAR_QUARANTINE,
        disposition=_REJECT,
    ),
    Cause.UNVERIFIED: CauseInfo(
        condition="the version has passed its watch where the rule requires it",
        verb=Verb.EXPLAIN_POLICY,
        postpones=True,
    ),
    Cause.CONTRACT: CauseInfo(condition="the scaling contract of {service} has room for the count"),
    Cause.BOUNDS: CauseInfo(condition="the bounds or quota of {service} allow the count", disposition=_REJECT),
    Cause.BACKOFF: CauseInfo(
        condition="the time is after {until}, its declaration changes, or an operator requests it",
        verb=Verb.REQUEST,
    ),
    Cause.REJECTED: CauseInfo(
        condition="the time is after {until}, its declaration changes, or an operator requests it",
        verb=Verb.REQUEST,
    ),
    Cause.DEPENDENCY: CauseInfo(condition="its dependency {ref} is ready"),
    Cause.DEPENDANT: CauseInfo(condition="its dependant {ref} has stopped"),
    Cause.ROLLBACK: CauseInfo(condition="it is rolled back", verb=Verb.ROLL_BACK),
    Cause.DRIFT: CauseInfo(condition="the external change is adopted or reverted", verb=Verb.REASSERT),
    Cause.INCURABLE: CauseInfo(condition="the reported cause is removed", verb=Verb.LOGS),
    Cause.ON_REQUEST: CauseInfo(condition="an operator requests it", verb=Verb.REQUEST),
    Cause.UNKNOWN_OUTCOME: CauseInfo(condition="the outcome of {ref} is settled", verb=Verb.SETTLE),
    Cause.NOT_READY: CauseInfo(condition="the plane's dependencies are healthy", verb=Verb.DOCTOR),
    Cause.UNSUPPORTED: CauseInfo(condition="the substrate of {service} can execute {kind}", disposition=_REJECT),
    Cause.REGISTRY: CauseInfo(condition="the registry is valid", verb=Verb.VALIDATE),
    Cause.UNOBSERVED: CauseInfo(condition="{service} can be observed", verb=Verb.DOCTOR),
    Cause.BUSY: CauseInfo(condition="{ref} can no longer take effect", needs_person=False),
    Cause.WORK: CauseInfo(
        condition="the replicas that it would stop are idle", disposition=Disposition.RETRY, needs_person=False
    ),
    Cause.WORK_OVERDUE: CauseInfo(
        condition="the replicas that it would stop are idle, or an operator goes ahead",
        disposition=Disposition.RETRY,
        needs_person=False,  # its concern notifies
    ),
    Cause.STALE: CauseInfo(condition="{service} is observed again", needs_person=False),
    Cause.COOLDOWN: CauseInfo(condition="the time is after {until}", needs_person=False),
    Cause.COOLDOWN_UNKNOWN: CauseInfo(condition="the store's clock passes the time of the last scaling"),
    Cause.PINNED: CauseInfo(
        condition="no override or stop pins the count",
        verb=Verb.CLEAR_OVERRIDE,
        disposition=Disposition.SUPERSEDE,
    ),
    Cause.LOAD_CHANGED: CauseInfo(condition="the load requires that count again", needs_person=False),
    Cause.OUTDATED: CauseInfo(condition="it is proposed again", disposition=Disposition.RETRY, needs_person=False),
    Cause.INVALID: CauseInfo(condition="it is requested again", disposition=_REJECT),
    Cause.NOT_NEEDED: CauseInfo(condition="it is needed again", disposition=Disposition.SUPERSEDE, needs_person=False),
}


class Block(Record, gc=False):
    """Why an action of `kind` on `service` cannot go ahead.

    `reason` names only the obstacle, so that it fits a denial and a wait alike.
    `until` is when a timed block ends. `ref` names what blocks it: an approval, an action, another service or a file.
    For freezes, which have no ids, it is the command that lifts them.
    """

    cause: Cause
    reason: str
    service: str
    kind: str = ""
    until: Micros | None = None
    ref: str = ""

    @property
    def info(self) -> CauseInfo:
        return CAUSES[self.cause]

    @property
    def final(self) -> bool:
        """Whether it ends the request, with its approval and intent."""
        return self.info.disposition in (Disposition.REJECT, Disposition.SUPERSEDE)

    @property
    def verb(self) -> Verb:
        """The step that ends the block, or that shows how to."""
        is_unrequested = self.info.verb is Verb.GRANT and not self.ref  # there is no approval to grant yet
        return Verb.LIST_APPROVALS if is_unrequested else self.info.verb

    @property
    def subject(self) -> str:
        """The service that the step is about."""
        return self.ref if self.cause in (Cause.DEPENDENCY, Cause.DEPENDANT) else self.service

    @property
    def command(self) -> str:
        """The command of that step."""
        return command_of(self.verb, self.subject, kind=self.kind, ref=self.ref)

    @property
    def condition(self) -> str:
        """The condition that ends the block."""
        return self.info.condition.format(service=self.service, kind=self.kind, ref=self.ref, until=rfc3339(self.until))

    @property
    def remedy(self) -> str:
        """The condition that ends the block, with its command."""
        return f"{self.condition} ({self.command})"
