"""Builds an intent's lifecycle chain from its stored rows and checks that they agree.

Each record comes from its own row: the intent, the ledger's decision and the outbox record. A request carries the
revision and fence that it was decided for in its evidence, so the rows can be compared. A stored request
that lacks both is compared on everything else.
"""

from collections.abc import Iterator, Mapping

import msgspec

from fleetwarden.domain.actions import ActionDecision, ActionRequest, Kind, LeaseFence, OutboxRecord, Verdict
from fleetwarden.domain.contract.lifecycle import (
    ExecutionPhase,
    IntentOperation,
    ObservedOutcome,
    OutcomeEvidence,
    OutcomeStatus,
    RollbackEvidence,
    ScaleDecision,
    ScaleExecution,
    ScaleIntent,
    chain_problems,
)
from fleetwarden.domain.identifiers import plain, show_id
from fleetwarden.domain.lifecycles import IntentState, OutboxState
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.records import Record
from fleetwarden.ports.intents import IntentRow
from fleetwarden.ports.stores import Tx

_PHASES = {
    OutboxState.PREPARED: ExecutionPhase.PREPARED,
    OutboxState.ABANDONED: ExecutionPhase.PREPARED,  # checked like any other, then left out of the chain
    OutboxState.RUNNING: ExecutionPhase.STARTED,
    OutboxState.SUCCEEDED: ExecutionPhase.SUCCEEDED,
    OutboxState.FAILED: ExecutionPhase.FAILED,
    OutboxState.SIMULATED: ExecutionPhase.SIMULATED,
    OutboxState.RECOVERY_PENDING: ExecutionPhase.RECOVERY_PENDING,
}
_OUTCOMES = {
    IntentState.EXECUTED: OutcomeStatus.PENDING,
    IntentState.OBSERVED: OutcomeStatus.PENDING,
    IntentState.VERIFIED: OutcomeStatus.CONVERGED,
    IntentState.FAILED: OutcomeStatus.FAILED,
}
_EXECUTED = (IntentState.EXECUTED, IntentState.OBSERVED, IntentState.VERIFIED)
_FAILURES = frozenset({"not_called", "exception", "timed_out", "conflict"})


class Chain(Record):
    """An intent's contract records, None for stages not reached, and their inconsistencies."""

    intent: ScaleIntent
    decision: ScaleDecision | None
    execution: ScaleExecution | None
    outcome: ObservedOutcome | None
    problems: tuple[str, ...]


class _Revision(Record):
    revision: int
    fence: LeaseFence


def with_revision(request: ActionRequest, revision: int, fence: LeaseFence) -> ActionRequest:
    """Record in the request's evidence which revision it is decided for, and under which lease."""
    facts = request.evidence.facts
    scaling = {**facts.get("scaling", {}), "intent": plain(_Revision(revision=revision, fence=fence))}
    evidence = msgspec.structs.replace(request.evidence, facts={**facts, "scaling": scaling})
    return msgspec.structs.replace(request, evidence=evidence)


def chain_of(row: IntentRow, decision: ActionDecision | None, record: OutboxRecord | None) -> Chain:
    """Build and check the chain of an intent, its decision and its outbox record."""
    intent = row.intent
    try:
        decided = None if decision is None else _scale_decision(intent, decision)
        execution = None if record is None else _scale_execution(intent, record)
        outcome = _observed_outcome(row)
    except ValueError as error:
        return Chain(
            intent=intent, decision=None, execution=None, outcome=None, problems=(f"a record is invalid: {error}",)
        )
    problems = (*chain_problems(intent, decided, execution, outcome), *_row_problems(row, decision, record))
    if record is not None and record.state is OutboxState.ABANDONED:
        execution = None
    return Chain(intent=intent, decision=decided, execution=execution, outcome=outcome, problems=problems)


def report_inconsistency(tx: Tx, row: IntentRow, decision: ActionDecision | None, record: OutboxRecord | None) -> str:
    """If the chain is inconsistent, write a notice and return the reason, else "". The caller ends the intent."""
    problems = chain_of(row, decision, record).problems
    if not problems:
        return ""
    reason = f"its lifecycle chain is inconsistent: {'; '.join(problems)}"
    notice = Notice(
        kind=NoticeKind.INCONSISTENT_CHAIN,
        reason=NoticeCode.SCALING_INCONSISTENT.of(wanted=row.intent.desired_replicas, why=reason),
        actor="gate",
        subject=row.intent.service,
        severity="error",
        ref=row.id,
        facts={"incident": "inconsistent_chain", "intent": row.id, "problems": list(problems)},
    )
    tx.journal.notify(notice)
    return reason


def outcome_status(row: IntentRow) -> OutcomeStatus | None:
    """Map the intent's state to the contract's outcome status. An overtaken intent stays `pending`."""
    return OutcomeStatus.PENDING if row.convergence.overtaken_by is not None else _OUTCOMES.get(row.state)


def _row_problems(row: IntentRow, decision: ActionDecision | None, record: OutboxRecord | None) -> Iterator[str]:
    """Compare the fields that the contract records do not carry."""
    intent = row.intent
    for name, stored in (("decision", decision), ("execution", record)):
        if stored is None:
            continue
        kind, target, replicas = stored.request.kind, stored.request.target, stored.request.params.get("replicas")
        if (kind, target, replicas) != (Kind.SCALE, intent.service, intent.desired_replicas):
            yield f"the {name} is {kind} {target} to {replicas}, the intent is to {intent.desired_replicas}"
    if decision is None and intent.operation is not IntentOperation.OVERRIDE:
        yield "the intent has no decision"
    if decision is not None and decision.verdict is Verdict.DENY:
        yield "the decision is a denial"
    if decision is not None and decision.verdict is Verdict.QUEUE_APPROVAL and row.approval_seq is None:
        yield "the decision requires approval, and the intent has none"
    if record is None:
        return
    if record.decision_seq != row.decision_seq:
        yield f"the execution cites decision {show_id('D', record.decision_seq)}, not the intent's"
    if record.approval_seq != row.approval_seq:
        yield "the execution and the intent cite different approvals"
    if row.state in _EXECUTED and record.state is not OutboxState.SUCCEEDED:
        yield f"the intent is {row.state.value}, and its execution is {record.state.value}"


def _revision(intent: ScaleIntent, request: ActionRequest) -> _Revision:
    """Read the revision and fence from a request. Raises ValueError if they are malformed."""
    scaling = request.evidence.facts.get("scaling")
    if isinstance(scaling, Mapping) and "intent" in scaling:
        return msgspec.convert(scaling["intent"], _Revision)
    return _Revision(revision=intent.revision, fence=intent.fence)


def _scale_decision(intent: ScaleIntent, decision: ActionDecision) -> ScaleDecision:
    stored = _revision(intent, decision.request)
    return ScaleDecision(
        intent_id=decision.request.key,
        revision=stored.revision,
        verdict=decision.verdict,
        decision_id=decision.id,
        fence=stored.fence,
    )


def _scale_execution(intent: ScaleIntent, record: OutboxRecord) -> ScaleExecution:
    """Convert the outbox record to the execution of the intent's lifecycle chain.

    Its fence is the one that the request was decided under: `record.fence` is the executor's own lease.
    """
    stored, phase = _revision(intent, record.request), _PHASES[record.state]
    rolls_back = intent.operation is IntentOperation.ROLLBACK
    return ScaleExecution(
        intent_id=record.key,
        revision=stored.revision,
        phase=phase,
        outbox_key=record.key,
        fence=stored.fence,
        operation=intent.operation,
        target_replicas=record.request.params.get("replicas") if rolls_back else None,
        completed_at=record.finished_at if phase in (ExecutionPhase.SUCCEEDED, ExecutionPhase.FAILED) else None,
        failure_code=_failure_code(record),
    )


def _failure_code(record: OutboxRecord) -> str:
    if record.state is OutboxState.RECOVERY_PENDING:
        return "unknown"
    if record.state is not OutboxState.FAILED:
        return ""
    return record.outcome.code if record.outcome is not None and record.outcome.code in _FAILURES else "refused"


def _observed_outcome(row: IntentRow) -> ObservedOutcome | None:
    if (status := outcome_status(row)) is None:
        return None
    intent, known = row.intent, row.convergence
    count, source = intent.desired_replicas, str(known.evidence.get("seen_by", ""))
    times = [at for at in (known.observed_at, known.verified_at) if at is not None]
    rolls_back = intent.operation is IntentOperation.ROLLBACK
    return ObservedOutcome(
        intent_id=intent.intent_id,
        revision=intent.revision,
        status=status,
        fence=intent.fence,
        evidence=tuple(OutcomeEvidence(observed_at=at, ready=count, total=count, source=source) for at in times),
        rollback=RollbackEvidence(from_replicas=intent.observed_replicas, to_replicas=count) if rolls_back else None,
    )
