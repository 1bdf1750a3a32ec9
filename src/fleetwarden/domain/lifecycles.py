"""State machines: one transition table per lifecycle.

Every stored state is an enum with a table, here or beside its record. Any transition missing from its table raises.
The tables should match the protocol model, plus the states it omits because they never call an actuator: prepared,
abandoned and simulated.
"""

from collections.abc import Mapping
from enum import StrEnum

from fleetwarden.domain.errors import IllegalMove


class OutboxState(StrEnum):
    """States of one action's side effect (its outbox record)."""

    PREPARED = "prepared"
    RUNNING = "running"
    RECOVERY_PENDING = "recovery_pending"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    SIMULATED = "simulated"
    ABANDONED = "abandoned"


class ApprovalState(StrEnum):
    """States of an approval request."""

    PENDING = "pending"
    GRANTED = "granted"
    REJECTED = "rejected"
    EXPIRED = "expired"
    SUPERSEDED = "superseded"
    CLOSED = "closed"
    VOIDED = "voided"


class IntentState(StrEnum):
    """States of one revision of a service's scale intent."""

    PROPOSED = "proposed"  # waiting for approval or a maintenance window
    INTENT_ACCEPTED = "intent_accepted"
    RECOVERY_PENDING = "recovery_pending"
    EXECUTED = "executed"
    OBSERVED = "observed"
    VERIFIED = "verified"
    SIMULATED = "simulated"
    FAILED = "failed"
    REJECTED = "rejected"
    SUPERSEDED = "superseded"


class WorkState(StrEnum):
    """States of a durable work item."""

    READY = "ready"
    LEASED = "leased"
    DONE = "done"
    DEAD = "dead"


class Phase(StrEnum):
    """Phases of a release."""

    ROLLING = "rolling"
    CANCELLED = "cancelled"  # it ended without changing a replica
    WATCHING = "watching"  # it awaits its verdict
    PASSED = "passed"
    UNVERIFIED = "unverified"
    FAILED = "failed"
    ROLLED_BACK = "rolled_back"
    KEPT = "kept"  # it failed, and has passed a whole watch since
    SUPERSEDED = "superseded"


class Course(StrEnum):
    """Which revisions the members of an application's release are to end on."""

    FORWARD = "forward"  # the new ones
    BACK = "back"  # the earlier ones: a member has gone back, so no other is kept unless a person wants it


class DataState(StrEnum):
    """The state of an application's data during a release or its rollback."""

    UNCHANGED = "unchanged"  # nothing of the release has run on the data
    COPIED = "copied"  # a snapshot has the data, and nothing of the release has run on it
    CHANGED = "changed"  # a job or the first replacement has begun, and no new replica has served
    RESUMED = "resumed"  # somebody has started an old replica, whose writes the snapshot lacks
    IN_USE = "in_use"  # a new replica may have served, so only an approved rollback restores the snapshot
    RESTORING = "restoring"  # the data may be half restored
    RESTORED = "restored"
    NOT_RESTORED = "not_restored"  # the snapshot is gone, and the restore has changed nothing
    ACCEPTED = "accepted"  # a person has ended a stalled restore, and the data counts as restored
    OVERRULED = "overruled"  # a person lets the stopped replicas start on the data of another revision


class Direction(StrEnum):
    """Which copy of a replica its replacement is to leave running."""

    FORWARD = "forward"  # the new copy
    REVERTING = "reverting"  # the old copy


class OldCopy(StrEnum):
    """How far the steps of a replacement may have taken the old copy out of service."""

    SERVING = "serving"
    DRAINED = "drained"
    STOPPED = "stopped"


class CompanionState(StrEnum):
    """How far the steps of a rollout may have taken its companions, such as its database server, out of service."""

    RUNNING = "running"
    STOPPED = "stopped"
    STARTING = "starting"  # until they take connections again


class FaultState(StrEnum):
    """States of a service's fault. A fault that has ended is deleted after a while, which resolves its incident."""

    FAILING = "failing"
    UNOBSERVED = "unobserved"  # nothing shows whether the service runs
    RECOVERING = "recovering"  # the service is healthy, and has yet to stay so
    WITHDRAWN = "withdrawn"  # the service was stopped or removed, so it need not serve


class Lifecycle[S: StrEnum]:
    """A named transition table. States without a row are terminal."""

    def __init__(self, name: str, moves: Mapping[S, frozenset[S]]) -> None:
        self.name = name
        self.moves = dict(moves)

    def advance(self, current: S, to: S) -> S:
        """Return `to` if the transition is allowed, else raise IllegalMove."""
        if to not in self.moves.get(current, frozenset()):
            raise IllegalMove(f"{self.name}: no transition from {current.value} to {to.value}")
        return to

    def reach(self, current: S, to: S) -> S:
        """Return the state `to` after checking the transition. Unlike `advance`, this allows no change."""
        return to if current is to else self.advance(current, to)

    def is_end(self, state: S) -> bool:
        """Whether `state` is terminal."""
        return not self.moves.get(state)


_O, _A, _W = OutboxState, ApprovalState, WorkState

OUTBOX: Lifecycle[OutboxState] = Lifecycle(
    "outbox record",
    {
        _O.PREPARED: frozenset({_O.RUNNING, _O.ABANDONED}),
        # Back to prepared only by its own executor, which knows that the call did not begin.
        _O.RUNNING: frozenset({_O.SUCCEEDED, _O.FAILED, _O.SIMULATED, _O.RECOVERY_PENDING, _O.PREPARED}),
        _O.RECOVERY_PENDING: frozenset({_O.SUCCEEDED, _O.FAILED}),
    },
)
APPROVAL: Lifecycle[ApprovalState] = Lifecycle(
    "approval",
    {
        _A.PENDING: frozenset({_A.GRANTED, _A.REJECTED, _A.EXPIRED, _A.SUPERSEDED}),
        _A.GRANTED: frozenset({_A.CLOSED, _A.VOIDED, _A.REJECTED, _A.EXPIRED, _A.SUPERSEDED}),
    },
)
WORK: Lifecycle[WorkState] = Lifecycle(
    "work item",
    {
        _W.READY: frozenset({_W.LEASED}),
        _W.LEASED: frozenset({_W.READY, _W.LEASED, _W.DONE, _W.DEAD}),  # leased → leased: taken over after expiry
    },
)
_I = IntentState
INTENT: Lifecycle[IntentState] = Lifecycle(
    "scale intent",
    {
        _I.PROPOSED: frozenset({_I.INTENT_ACCEPTED, _I.REJECTED, _I.SUPERSEDED}),
        _I.INTENT_ACCEPTED: frozenset(
            {_I.SIMULATED, _I.EXECUTED, _I.FAILED, _I.RECOVERY_PENDING, _I.REJECTED, _I.SUPERSEDED}
        ),
        _I.RECOVERY_PENDING: frozenset({_I.EXECUTED, _I.FAILED}),
        _I.EXECUTED: frozenset({_I.OBSERVED, _I.FAILED}),
        _I.OBSERVED: frozenset({_I.VERIFIED, _I.FAILED}),
    },
)
_P = Phase
RELEASE: Lifecycle[Phase] = Lifecycle(
    "release",
    {
        _P.ROLLING: frozenset({_P.WATCHING, _P.UNVERIFIED, _P.CANCELLED}),
        _P.WATCHING: frozenset({_P.PASSED, _P.UNVERIFIED, _P.FAILED, _P.SUPERSEDED}),
        _P.UNVERIFIED: frozenset({_P.WATCHING, _P.PASSED, _P.FAILED}),
        _P.PASSED: frozenset({_P.UNVERIFIED, _P.FAILED}),
        _P.KEPT: frozenset({_P.UNVERIFIED, _P.FAILED}),
        _P.FAILED: frozenset({_P.ROLLED_BACK, _P.KEPT, _P.SUPERSEDED}),
    },
)
COURSE: Lifecycle[Course] = Lifecycle("application", {Course.FORWARD: frozenset({Course.BACK})})
_F = FaultState
FAULT: Lifecycle[FaultState] = Lifecycle(
    "fault",
    {
        _F.FAILING: frozenset({_F.UNOBSERVED, _F.RECOVERING, _F.WITHDRAWN}),
        _F.UNOBSERVED: frozenset({_F.FAILING, _F.RECOVERING, _F.WITHDRAWN}),
        _F.RECOVERING: frozenset({_F.FAILING, _F.WITHDRAWN}),
        _F.WITHDRAWN: frozenset({_F.FAILING, _F.RECOVERING}),
    },
)
_D = DataState
DATA: Lifecycle[DataState] = Lifecycle(
    "data",
    {
        # A deploy starts here. It skips COPIED if its service has no snapshot of its own.
        _D.UNCHANGED: frozenset({_D.COPIED, _D.CHANGED, _D.RESUMED, _D.IN_USE}),
        _D.COPIED: frozenset({_D.CHANGED, _D.RESUMED, _D.IN_USE}),
        _D.CHANGED: frozenset({_D.RESUMED, _D.IN_USE, _D.RESTORING, _D.ACCEPTED}),
        _D.RESUMED: frozenset({_D.IN_USE}),
        # A rollback starts here. It skips RESTORING if its service has no data of its own.
        _D.IN_USE: frozenset({_D.RESTORING, _D.RESTORED, _D.ACCEPTED, _D.OVERRULED}),
        _D.RESTORING: frozenset({_D.RESTORED, _D.NOT_RESTORED, _D.ACCEPTED}),
        _D.RESTORED: frozenset({_D.RESTORING, _D.OVERRULED}),
        _D.ACCEPTED: frozenset({_D.OVERRULED}),
    },
)
DIRECTION: Lifecycle[Direction] = Lifecycle("replacement", {Direction.FORWARD: frozenset({Direction.REVERTING})})
OLD_COPY: Lifecycle[OldCopy] = Lifecycle(
    "old copy",
    {
        OldCopy.SERVING: frozenset({OldCopy.DRAINED, OldCopy.STOPPED}),
        # A step is assumed to have its effect once it is fenced. The state goes back if the step had none.
        OldCopy.DRAINED: frozenset({OldCopy.STOPPED, OldCopy.SERVING}),
        OldCopy.STOPPED: frozenset({OldCopy.DRAINED, OldCopy.SERVING}),
    },
)
COMPANIONS: Lifecycle[CompanionState] = Lifecycle(
    "companions",
    {
        CompanionState.RUNNING: frozenset({CompanionState.STOPPED}),
        CompanionState.STOPPED: frozenset({CompanionState.STARTING}),
        CompanionState.STARTING: frozenset({CompanionState.RUNNING, CompanionState.STOPPED}),
    },
)
LIVE_INTENTS = (_I.PROPOSED, _I.INTENT_ACCEPTED, _I.RECOVERY_PENDING)  # their action has not finished
OPEN_RECORDS = (_O.PREPARED, _O.RUNNING, _O.RECOVERY_PENDING)
OPEN_APPROVALS = (_A.PENDING, _A.GRANTED)
