"""Commit 1: the preflight checks and the fence, in one transaction.

Under the admission lock and the locked lease, it rechecks state, expiry, declaration, need, the last call's horizon,
policy, freezes, budgets and the grant against the latest observation. The record then becomes `running`, is abandoned
or waits. The side effect starts only after the commit. A refusal uses no budget and states its effect on the approval.

Most records are fenced in batches under the shared admission lock, since starting one changes nothing that another's
checks read. The others need the exclusive lock and a transaction of their own: grants and implied kinds use a budget
slot here, a count may take scarce capacity, and a pin changes the desired state. The lock is never upgraded.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum

import msgspec

from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.controllers.admission.dependencies import dependency_wait
from fleetwarden.controllers.admission.drift import drift_reason
from fleetwarden.controllers.admission.evaluation import evaluate_policy
from fleetwarden.controllers.admission.gate import charge, held_until, stale_reason
from fleetwarden.controllers.admission.intent_validation import (
    IntentLimits,
    ValidationResult,
    end_intent,
    validate_intent,
)
from fleetwarden.controllers.admission.read_ahead import ReadAhead
from fleetwarden.controllers.execution.batching import ROW_WAIT_S
from fleetwarden.controllers.observation.capture import keep
from fleetwarden.controllers.state.capacity import competes
from fleetwarden.controllers.state.intent_chain import report_inconsistency
from fleetwarden.controllers.state.intents import reject
from fleetwarden.controllers.state.overrides import may_pin, pin_override
from fleetwarden.controllers.state.watch_start import retry_follow_up
from fleetwarden.domain.actions import (
    ActionApproval,
    ActionRequest,
    LeaseFence,
    OutboxRecord,
    Verdict,
    stands_for_intent,
)
from fleetwarden.domain.fleet import Fleet, ObservedService, Service
from fleetwarden.domain.identifiers import JsonValue, Micros, show_id
from fleetwarden.domain.lifecycles import ApprovalState, IntentState, OutboxState
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.reconciliation.planner import facts, still_needed, undecidable
from fleetwarden.domain.records import Record
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.stores import Tx

__all__ = ["CallPlan", "Candidate", "Preflight", "PreflightResult", "commit_one", "end_approval", "needs_exclusive"]


class PreflightResult(StrEnum):
    RUNNING = "running"  # fenced: the call may begin now
    ENDED = "ended"  # abandoned; `reason` says why
    WAITS = "waits"  # still prepared; retried on a later pass
    GONE = "gone"  # no longer prepared: another executor has it
    EXCLUSIVE = "exclusive"  # still prepared; repeat in a new transaction under the exclusive lock


class CallPlan(Record):
    """The actuator's declared properties for a call. Times are in microseconds."""

    gap_us: Micros
    deadline_us: Micros
    lateness_us: Micros | None
    final_if_acknowledged: bool
    lease_us: Micros = 0  # minimum extension of the executor's lease
    refusal: str | None = None  # why the actuator can never execute it
    unready: str | None = None  # why its substrate is blocked now


class Preflight(Record):
    fate: PreflightResult
    reason: str = ""
    record: OutboxRecord | None = None


class Candidate(Record):
    """A prepared record and what was gathered for it just before commit 1, which was sent at `sent` (monotonic)."""

    record: OutboxRecord
    service: Service | None
    observed: ObservedService | None
    dependencies: Mapping[str, ObservedService]
    captured: Mapping[str, JsonValue] | None
    plan: CallPlan
    freeze_file: str
    sent: float


class _Batch(Record):
    """The inputs that the records of one transaction share."""

    fence: LeaseFence
    configuration: Configuration
    limits: IntentLimits
    exclusive: bool
    ahead: ReadAhead


def needs_exclusive(record: OutboxRecord, fleet: Fleet) -> bool:
    """Whether starting the record affects the checks of others. Implied kinds show only in the policy check."""
    return record.approval_seq is not None or may_pin(record.request) or competes(fleet, record.request)


def commit_one(
    tx: Tx,
    candidates: Sequence[Candidate],
    *,
    fence: LeaseFence,
    configuration: Configuration,
    limits: IntentLimits,
    exclusive: bool,
    too_late: Callable[[Candidate, Sequence[Candidate]], str | None],
) -> list[Preflight]:
    """Recheck prepared records and fence them. Raises Fenced if the lease is lost.

    The caller takes the admission lock, `exclusive` only for a single candidate, and then reads `configuration`, so
    every change made before commit 1 applies. `too_late` defers a candidate, given those already fenced here.
    """
    if not _outlives_the_calls(tx, fence, [candidate.plan for candidate in candidates]):
        # Not raised: the new token has to be committed, or a late heartbeat could revive the one that was given up.
        return [Preflight(fate=PreflightResult.WAITS, reason=f"the {fence.cadence} lease had expired")] * len(
            candidates
        )
    if len(candidates) > 1:
        tx.limit_lock_waits(ROW_WAIT_S)
    tx.outbox.lock([candidate.record.seq for candidate in candidates])
    ahead = ReadAhead(tx, [candidate.record.request for candidate in candidates])
    batch = _Batch(fence=fence, configuration=configuration, limits=limits, exclusive=exclusive, ahead=ahead)
    contexts = {text: PolicyContext(tx, text, ahead.targets) for text in {each.freeze_file for each in candidates}}
    results: list[Preflight] = []
    fenced: list[Candidate] = []
    for candidate in candidates:
        result = _check(tx, batch, candidate, contexts[candidate.freeze_file], too_late(candidate, fenced))
        results.append(result)
        if result.fate is PreflightResult.RUNNING:
            keep(tx, candidate.record.seq, candidate.captured)
            fenced.append(candidate)
        elif result.fate is PreflightResult.ENDED:  # its budget slot is free again
            for context in contexts.values():
                context.forget_uses()
    return results


def _check(tx: Tx, batch: _Batch, candidate: Candidate, context: PolicyContext, late: str | None) -> Preflight:
    service, observed, plan = candidate.service, candidate.observed, candidate.plan
    record = tx.outbox.get(candidate.record.seq)
    if record.state is not OutboxState.PREPARED:
        return Preflight(fate=PreflightResult.GONE, reason=f"{record.id} is {record.state.value}", record=record)
    if not batch.exclusive and needs_exclusive(record, batch.configuration.last_good_fleet):
        return Preflight(fate=PreflightResult.EXCLUSIVE, record=record)
    approval = None if record.approval_seq is None else tx.approvals.get(record.approval_seq)
    if tx.now() > record.expires_at:
        return _end(tx, record, approval, "the authorisation expired before the action started", void=False)
    if (reason := _declaration_changed(record.request, service, batch.configuration)) is not None:
        return Preflight(fate=PreflightResult.WAITS, reason=reason, record=record)
    if (reason := _never(record, approval, service, plan)) is not None:
        return _void(tx, record, approval, reason)
    assert service is not None
    request = record.request if observed is None else _with_evidence(record.request, observed)
    reason = (
        late
        or plan.unready
        or undecidable(record.request, observed)
        or held_until(tx, request.target, batch.ahead)
        or stale_reason(tx, request, batch.ahead)
        or dependency_wait(tx, record.request, service, batch.configuration.fleet.services, candidate.dependencies)
    )
    if reason is not None:
        return Preflight(fate=PreflightResult.WAITS, reason=reason, record=record)
    if stands_for_intent(request):
        return _intent_again(tx, batch, candidate, record, request, context)
    return _request_again(tx, batch, candidate, record, approval, request, context)


def _request_again(
    tx: Tx,
    batch: _Batch,
    candidate: Candidate,
    record: OutboxRecord,
    approval: ActionApproval | None,
    request: ActionRequest,
    context: PolicyContext,
) -> Preflight:
    """Recheck drift, need and policy for a request without an intent."""
    service, observed = candidate.service, candidate.observed
    assert service is not None
    if not request.is_manual and observed is not None and (reason := drift_reason(tx, service, observed)) is not None:
        return _end(tx, record, approval, reason, void=False)
    if (reason := still_needed(record.request, service, observed)) is not None:
        return _end(tx, record, approval, reason, void=True)
    ruling = _policy_again(tx, record, request, approval, batch.configuration, candidate.freeze_file, context)
    if not ruling.allows:
        return _end(tx, record, approval, f"refused by the preflight check: {ruling.reason}", void=ruling.permanent)
    if ruling.implied and not batch.exclusive:
        return Preflight(fate=PreflightResult.EXCLUSIVE, record=record)
    started = _start(tx, record, request, candidate.plan, batch.fence)
    _charge_implied(tx, record, ruling)
    pin_override(tx, request, service)
    if ruling.verdict is Verdict.ALLOW_NOTIFY:
        _notify(tx, started)
    return Preflight(fate=PreflightResult.RUNNING, record=started)


def _charge_implied(tx: Tx, record: OutboxRecord, ruling: Ruling) -> None:
    for request, basis in ruling.implied:
        charge(tx, request, basis, f"{record.id} ({record.request.kind}) has that effect")


def _outlives_the_calls(tx: Tx, fence: LeaseFence, plans: Sequence[CallPlan]) -> bool:
    """Check the lease and extend it to cover the calls. Return False if it had expired. Raises Fenced."""
    needed = max(2 * plan.gap_us + plan.deadline_us for plan in plans)  # one gap before the call, one for commit 2
    tx.leases.lock_if_expiring(fence, tx.now() + needed)
    if tx.leases.check(fence) > tx.now() + needed:
        return True
    ttl_us = max(needed, *(plan.lease_us for plan in plans))
    return tx.leases.acquire(fence.cadence, fence.shard, fence.holder, ttl_us) == fence


def _start(tx: Tx, record: OutboxRecord, request: ActionRequest, plan: CallPlan, fence: LeaseFence) -> OutboxRecord:
    return tx.outbox.start(
        record.seq,
        fence=fence,
        horizon_at=tx.now() + plan.gap_us + plan.deadline_us + (plan.lateness_us or 0),
        final_if_acknowledged=plan.final_if_acknowledged,
        negatives_by_person=plan.lateness_us is None,
        request=request,
    )


def _intent_again(
    tx: Tx, batch: _Batch, candidate: Candidate, record: OutboxRecord, request: ActionRequest, context: PolicyContext
) -> Preflight:
    """Revalidate the intent behind a native scale: it must still be the latest, accepted and applicable."""
    row = tx.intents.by_action(record.seq)
    if row is None:
        return _end(tx, record, None, "it has no matching scale intent", void=False)
    found = validate_intent(
        tx,
        row,
        request,
        service=candidate.service,
        observed=candidate.observed,
        configuration=batch.configuration,
        freeze_file=candidate.freeze_file,
        limits=batch.limits,
        standing=context,
    )
    if found.fate is ValidationResult.PROCEED:
        decision = tx.decisions.get(record.decision_seq)
        if reason := report_inconsistency(tx, row, decision, record):
            return _void(tx, record, None, reason)
        started = _start(tx, record, request, candidate.plan, batch.fence)
        if decision.verdict is Verdict.ALLOW_NOTIFY:
            _notify(tx, started)
        return Preflight(fate=PreflightResult.RUNNING, record=started)
    if found.fate is ValidationResult.WAIT:
        return Preflight(fate=PreflightResult.WAITS, reason=found.reason, record=record)
    if found.fate is ValidationResult.GONE:
        return _end(tx, record, None, found.reason, void=False)
    end_intent(tx, row, found)
    return Preflight(fate=PreflightResult.ENDED, reason=found.reason, record=tx.outbox.get(record.seq))


def _declaration_changed(request: ActionRequest, service: Service | None, configuration: Configuration) -> str | None:
    """Return a reason if the declaration changed since the observation or is unreadable, else None."""
    if configuration.fleet.error:
        return f"the registry cannot be read: {configuration.fleet.error}"
    if configuration.fleet.services.get(request.target) != service:
        return f"{request.target} was just changed in the registry"
    return None


def _never(
    record: OutboxRecord, approval: ActionApproval | None, service: Service | None, plan: CallPlan
) -> str | None:
    """Return the reason for a permanent refusal, or None."""
    if service is None:
        return f"{record.request.target} is no longer in the registry"
    if record.request.digest() != record.request_digest:
        return "the stored request does not match its digest"
    if approval is not None and approval.status is not ApprovalState.GRANTED:
        return f"approval {approval.id} is {approval.status.value}"
    return plan.refusal


def _policy_again(
    tx: Tx,
    record: OutboxRecord,
    request: ActionRequest,
    approval: ActionApproval | None,
    configuration: Configuration,
    freeze_file: str,
    context: PolicyContext,
) -> Ruling:
    waives = frozenset(approval.waives) if approval is not None else frozenset[str]()
    return evaluate_policy(
        tx, configuration, freeze_file, request, waives=waives, exclude_decision=record.decision_seq, standing=context
    )


def _notify(tx: Tx, record: OutboxRecord) -> None:
    """Write the `auto_notify` notice with the fence, so that only started actions are announced."""
    request = record.request
    verb = "would go ahead" if request.dry_run else "goes ahead"
    tx.journal.write(
        topic="notice",
        actor=request.asked_by,
        subject=request.target,
        summary=f"{request.kind} {request.target} {verb}: {request.reason}",
        detail={"decision": show_id("D", record.decision_seq), "action": record.id},
    )


def _void(tx: Tx, record: OutboxRecord, approval: ActionApproval | None, why: str) -> Preflight:
    if (row := tx.intents.by_action(record.seq)) is not None and row.state is IntentState.INTENT_ACCEPTED:
        reject(tx, row, why)
        return Preflight(fate=PreflightResult.ENDED, reason=why, record=tx.outbox.get(record.seq))
    return _end(tx, record, approval, why, void=True)


def _end(tx: Tx, record: OutboxRecord, approval: ActionApproval | None, why: str, *, void: bool) -> Preflight:
    ended = tx.outbox.abandon(record.seq, why)
    if not void:
        retry_follow_up(tx, ended)
    if void and approval is not None and approval.status is ApprovalState.GRANTED:
        end_approval(tx, approval, ApprovalState.VOIDED, f"not executed: {why}")
    return Preflight(fate=PreflightResult.ENDED, reason=why, record=ended)


def end_approval(tx: Tx, approval: ActionApproval, to: ApprovalState, note: str) -> None:
    """End a granted approval, with a journal entry if it is voided."""
    tx.approvals.move(approval.seq, came_from=approval.status, to=to, note=note)
    if to is ApprovalState.VOIDED:
        tx.journal.write(
            topic="notice",
            actor="gate",
            subject=approval.request.target,
            severity="warning",
            summary=f"approval {approval.id} ({approval.request.kind} {approval.request.target}) was {note}",
            detail={"approval": approval.id},
        )


def _with_evidence(request: ActionRequest, observed: ObservedService) -> ActionRequest:
    """Return the request with commit 1's observation as its evidence."""
    kept = {name: value for name, value in request.evidence.facts.items() if name == "scaling"}
    evidence = type(request.evidence)(
        observed_at=observed.observed_at, reason=request.evidence.reason, facts={**facts(observed), **kept}
    )
    return msgspec.structs.replace(request, evidence=evidence)
