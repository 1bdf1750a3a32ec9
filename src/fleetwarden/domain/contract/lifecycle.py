"""Lifecycle records of the scaling contract: intent, decision, execution and outcome.

A ScaleIntent is written once, with its decision; its state lives in the store's row. No record contains raw samples or
query text.
"""

from enum import StrEnum
from itertools import pairwise

from fleetwarden.domain.actions import LeaseFence, Verdict
from fleetwarden.domain.identifiers import Micros, digest
from fleetwarden.domain.records import Record

SCHEMA_VERSION = "1"
FAILURE_CODES = frozenset(
    {
        "refused",  # the substrate rejected or failed the call
        "not_called",  # the call never started
        "conflict",  # the substrate's object had changed
        "timed_out",
        "exception",
        "unknown",  # the outcome is not known
        "not_converged",  # executed but never verified
        "settled_failed",  # settled by observation or by an operator
    }
)
_TERMINAL_FAILURES = frozenset({"failed", "recovery_pending"})


class IntentOperation(StrEnum):
    """The cause of a count change: autoscaling, rollback of a failed change, or an operator override.

    An `override` takes a revision so that a stale writer cannot overwrite it. It is never executed as an intent,
    because the override itself is desired state.
    """

    SCALE = "scale"
    ROLLBACK = "rollback"
    OVERRIDE = "override"


class SignalSummaryRef(Record, gc=False):
    """A reference to signal values by digest and time window, without samples or query text.

    `digest` covers the canonical JSON of the summary (name, value, aggregation, unit, observed_at, source).
    """

    schema_version: str = SCHEMA_VERSION
    digest: str
    window_start: Micros
    window_end: Micros
    signals: int = 1  # number of signals summarised; 0 for an override


class ScaleIntent(Record, gc=False):
    """One revision of the count that a unit should have.  `revision` is `expected_revision` + 1; 0 = none before."""

    schema_version: str = SCHEMA_VERSION
    service: str
    unit: str
    controller_mode: str
    intent_id: str
    idempotency_key: str
    expected_revision: int
    revision: int
    operation: IntentOperation
    desired_replicas: int
    observed_replicas: int
    signal: SignalSummaryRef
    fence: LeaseFence
    decision_id: str  # "" only for an override, which is decided at execution
    created_at: Micros

    def __post_init__(self) -> None:
        if self.schema_version != SCHEMA_VERSION:
            raise ValueError(f"schema_version: {self.schema_version!r} is not known, this release reads '1'")
        if self.expected_revision < 0 or self.revision != self.expected_revision + 1:
            raise ValueError(f"revision: {self.revision} does not follow expected_revision {self.expected_revision}")
        if min(self.desired_replicas, self.observed_replicas) < 0:
            raise ValueError("desired_replicas, observed_replicas: counts are 0 or more")
        if (self.operation is IntentOperation.OVERRIDE) != (not self.decision_id):
            raise ValueError("decision_id: only an override has none")


def intent_id(service: str, controller_mode: str, expected_revision: int, operation: str, desired_replicas: int) -> str:
    """Derive an intent's id from its content and expected revision.

    Evidence, times and lease holders are excluded, so the same intent from a second controller is an idempotent retry.
    """
    return digest([service, controller_mode, expected_revision, operation, desired_replicas])


class ScaleDecision(Record):
    """The policy verdict on one revision. `observe_only` marks a delegated unit, for which nothing is executed."""

    schema_version: str = SCHEMA_VERSION
    intent_id: str
    revision: int
    verdict: Verdict
    decision_id: str
    fence: LeaseFence
    observe_only: bool = False


class ExecutionPhase(StrEnum):
    """Progress of a revision's side effect."""

    PREPARED = "prepared"
    SIMULATED = "simulated"
    STARTED = "started"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    RECOVERY_PENDING = "recovery_pending"


class ScaleExecution(Record):
    """One revision's side effect.

    `completed_at` is set only for succeeded and failed, not for simulated. `failure_code` comes from a fixed set and is
    set for failed and recovery_pending. `target_replicas` is the count that a rollback restores.
    """

    schema_version: str = SCHEMA_VERSION
    intent_id: str
    revision: int
    phase: ExecutionPhase
    outbox_key: str
    fence: LeaseFence
    operation: IntentOperation = IntentOperation.SCALE
    target_replicas: int | None = None
    completed_at: Micros | None = None
    failure_code: str = ""

    def __post_init__(self) -> None:
        ended = self.phase in (ExecutionPhase.SUCCEEDED, ExecutionPhase.FAILED)
        if ended != (self.completed_at is not None):
            raise ValueError(
                f"completed_at: {self.phase.value} {'needs the time of its end' if ended else 'has not completed'}"
            )
        failed = self.phase.value in _TERMINAL_FAILURES
        if failed != bool(self.failure_code):
            raise ValueError(f"failure_code: {self.phase.value} {'needs one' if failed else 'has none'}")
        if self.failure_code and self.failure_code not in FAILURE_CODES:
            raise ValueError(
                f"failure_code: {self.failure_code[:64]!r} is not one of {', '.join(sorted(FAILURE_CODES))}"
            )
        if (self.operation is IntentOperation.ROLLBACK) != (self.target_replicas is not None):
            raise ValueError("target_replicas: required for a rollback, and not allowed otherwise")


class OutcomeStatus(StrEnum):
    CONVERGED = "converged"
    PENDING = "pending"
    FAILED = "failed"


class OutcomeEvidence(Record):
    """One observation of a unit: its counts, observer and start time."""

    observed_at: Micros
    ready: int
    total: int
    source: str


class RollbackEvidence(Record):
    """A rollback's counts, and the observation that confirms it, if any."""

    from_replicas: int
    to_replicas: int
    seen: OutcomeEvidence | None = None


class ObservedOutcome(Record):
    """The observed result of an executed revision. `converged` needs two observations at distinct times."""

    schema_version: str = SCHEMA_VERSION
    intent_id: str
    revision: int
    status: OutcomeStatus
    fence: LeaseFence
    evidence: tuple[OutcomeEvidence, ...] = ()
    rollback: RollbackEvidence | None = None

    def __post_init__(self) -> None:
        times = [observation.observed_at for observation in self.evidence]
        if any(later <= earlier for earlier, later in pairwise(times)):
            raise ValueError("evidence: observations must be in strictly increasing time order")
        if self.status is OutcomeStatus.CONVERGED and len(times) < 2:
            raise ValueError("evidence: converged needs two observations that agree")


def chain_problems(
    intent: ScaleIntent,
    decision: ScaleDecision | None = None,
    execution: ScaleExecution | None = None,
    outcome: ObservedOutcome | None = None,
) -> tuple[str, ...]:
    """Check that the records share one intent, revision and fence, and return the mismatches.

    An inconsistent chain is rejected, never merged. Recovery may run under a newer lease, which is recorded in the
    outbox; the chain keeps the intent's original fence.
    """
    found = []
    for name, record in (("decision", decision), ("execution", execution), ("outcome", outcome)):
        if record is None:
            continue
        if record.intent_id != intent.intent_id:
            found.append(f"the {name} belongs to another intent")
        if record.revision != intent.revision:
            found.append(f"the {name} is of revision {record.revision}, the intent is revision {intent.revision}")
        if record.fence != intent.fence:
            found.append(f"the {name} carries another lease fence than the intent")
    if decision is not None and decision.decision_id != intent.decision_id:
        found.append("the decision is not the one that the intent names")
    if decision is not None and decision.observe_only and execution is not None:
        found.append("an observation-only decision can have no execution")
    if outcome is not None and execution is None:
        found.append("an outcome without an execution")
    if outcome is not None and intent.operation is IntentOperation.ROLLBACK and outcome.rollback is None:
        found.append("the outcome of a rollback keeps its rollback evidence")
    return tuple(found)
