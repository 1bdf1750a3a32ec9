"""Commit 1: the preflight checks and the fence, in one transaction.

Under the admission lock and the locked lease, it rechecks state, expiry, declaration, need, the last call's horizon,
policy, freezes, budgets and the grant against the latest observation. The record then becomes `running`, is abandoned
or waits. The side effect starts only after the commit. A refusal uses no budget and states its effect on the approval.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

import msgspec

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
from fleetwarden.controllers.state.intent_chain import report_inconsistency
from fleetwarden.controllers.state.intents import reject
from fleetwarden.controllers.state.overrides import pin_override
from fleetwarden.controllers.state.watch_start import retry_follow_up
from fleetwarden.domain.actions import (
    ActionApproval,
    ActionRequest,
    LeaseFence,
    OutboxRecord,
    Verdict,
    stands_for_intent,
)
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import Micros, show_id
from fleetwarden.domain.lifecycles import ApprovalState, IntentState, OutboxState
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.reconciliation.planner import facts, still_needed, undecidable
from fleetwarden.domain.records import Record
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.stores import Tx

__all__ = ["CallPlan", "Preflight", "PreflightResult", "commit_one", "end_approval"]


_LIMITS = IntentLimits()
_NOTHING_BESIDE: Mapping[str, ObservedService] = {}


class PreflightResult(StrEnum):
    RUNNING = "running"  # fenced: the call may begin now
    ENDED = "ended"  # abandoned; `reason` says why
    WAITS = "waits"  # still prepared; retried on a later pass
    GONE = "gone"  # no longer prepared: another executor has it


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


def commit_one(
    tx: Tx,
    seq: int,
    *,
    fence: LeaseFence,
    service: Service | None,
    observed: ObservedService | None,
    plan: CallPlan,
    configuration: Configuration,
    freeze_file: str,
    limits: IntentLimits = _LIMITS,
    beside: Mapping[str, ObservedService] = _NOTHING_BESIDE,
) -> Preflight:
    """Recheck a prepared record and fence it. Raises Fenced if the lease is lost.

    `service`, `observed`, `plan` and `beside` (the observed dependencies) date from just before this transaction.
    `configuration` is read inside it, so every change made before commit 1 applies.
    """
    # Exclusive, because a grant takes its budget slot here and concurrent ones must see each other.
    tx.lock_admission(exclusive=True)
    if not _outlives_the_call(tx, fence, plan):
        # Not raised: the new token has to be committed, or a late heartbeat could revive the one that was given up.
        return Preflight(fate=PreflightResult.WAITS, reason=f"the {fence.cadence} lease had expired")
    record = tx.outbox.get(seq)
    if record.state is not OutboxState.PREPARED:
        return Preflight(fate=PreflightResult.GONE, reason=f"{record.id} is {record.state.value}", record=record)
    approval = None if record.approval_seq is None else tx.approvals.get(record.approval_seq)
    if tx.now() > record.expires_at:
        return _end(tx, record, approval, "the authorisation expired before the action started", void=False)
    if (reason := _declaration_changed(record.request, service, configuration)) is not None:
        return Preflight(fate=PreflightResult.WAITS, reason=reason, record=record)
    if (reason := _never(record, approval, service, plan)) is not None:
        return _void(tx, record, approval, reason)
    assert service is not None
    fleet = configuration.fleet.services
    reason = _not_now(tx, record, observed, plan) or dependency_wait(tx, record.request, service, fleet, beside)
    if reason is not None:
        return Preflight(fate=PreflightResult.WAITS, reason=reason, record=record)
    if stands_for_intent(record.request):
        return _intent_again(tx, record, service, observed, plan, configuration, freeze_file, fence, limits)
    if (
        not record.request.is_manual
        and observed is not None
        and (reason := drift_reason(tx, service, observed)) is not None
    ):
        return _end(tx, record, approval, reason, void=False)
    if (reason := still_needed(record.request, service, observed)) is not None:
        return _end(tx, record, approval, reason, void=True)
    request = record.request if observed is None else _with_evidence(record.request, observed)
    ruling = _policy_again(tx, record, request, approval, configuration, freeze_file)
    if not ruling.allows:
        return _end(tx, record, approval, f"refused by the preflight check: {ruling.reason}", void=ruling.permanent)
    started = _start(tx, record, request, plan, fence)
    _charge_implied(tx, record, ruling)
    pin_override(tx, request, service)
    if ruling.verdict is Verdict.ALLOW_NOTIFY:
        _notify(tx, started)
    return Preflight(fate=PreflightResult.RUNNING, record=started)


def _charge_implied(tx: Tx, record: OutboxRecord, ruling: Ruling) -> None:
    for request, basis in ruling.implied:
        charge(tx, request, basis, f"{record.id} ({record.request.kind}) has that effect")


def _outlives_the_call(tx: Tx, fence: LeaseFence, plan: CallPlan) -> bool:
    """Check the lease and extend it to cover the call. Return False if it had expired. Raises Fenced."""
    needed = 2 * plan.gap_us + plan.deadline_us  # one gap before the call, one for commit 2
    if tx.leases.check(fence) > tx.now() + needed:
        return True
    return tx.leases.acquire(fence.cadence, fence.shard, fence.holder, max(plan.lease_us, needed)) == fence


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
    tx: Tx,
    record: OutboxRecord,
    service: Service,
    observed: ObservedService | None,
    plan: CallPlan,
    configuration: Configuration,
    freeze_file: str,
    fence: LeaseFence,
    limits: IntentLimits,
) -> Preflight:
    """Revalidate the intent behind a native scale: it must still be the latest, accepted and applicable."""
    row = tx.intents.by_action(record.seq)
    if row is None:
        return _end(tx, record, None, "it has no matching scale intent", void=False)
    request = record.request if observed is None else _with_evidence(record.request, observed)
    found = validate_intent(
        tx,
        row,
        request,
        service=service,
        observed=observed,
        configuration=configuration,
        freeze_file=freeze_file,
        limits=limits,
    )
    if found.fate is ValidationResult.PROCEED:
        decision = tx.decisions.get(record.decision_seq)
        if reason := report_inconsistency(tx, row, decision, record):
            return _void(tx, record, None, reason)
        started = _start(tx, record, request, plan, fence)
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


def _not_now(tx: Tx, record: OutboxRecord, observed: ObservedService | None, plan: CallPlan) -> str | None:
    """Return the reason for a temporary block, or None."""
    if plan.unready is not None:
        return plan.unready
    if (reason := undecidable(record.request, observed)) is not None:
        return reason
    assert observed is not None
    request = _with_evidence(record.request, observed)
    return held_until(tx, request.target) or stale_reason(tx, request)


def _policy_again(
    tx: Tx,
    record: OutboxRecord,
    request: ActionRequest,
    approval: ActionApproval | None,
    configuration: Configuration,
    freeze_file: str,
) -> Ruling:
    waives = frozenset(approval.waives) if approval is not None else frozenset[str]()
    return evaluate_policy(tx, configuration, freeze_file, request, waives=waives, exclude_decision=record.decision_seq)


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
