"""Revalidates an accepted intent, both before it is authorised and in commit 1.

The latest revision is read in the caller's transaction, with no gap before the fence. A temporary block defers the
intent, a permanent denial rejects it, and a newer desired state supersedes it. Validation never uses budget, requests
approval or records a decision.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum

from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.controllers.admission.evaluation import evaluate_policy
from fleetwarden.controllers.state.capacity import unit_refusal
from fleetwarden.controllers.state.intent_approvals import evidence_gone
from fleetwarden.controllers.state.intents import reject, supersede
from fleetwarden.domain.actions import ActionRequest, Verdict
from fleetwarden.domain.autoscaling.approval_validity import ApprovalValidity, closed
from fleetwarden.domain.autoscaling.cooldown import CooldownState, cooldown
from fleetwarden.domain.contract.capacity import Room
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros, seconds
from fleetwarden.domain.lifecycles import ApprovalState, IntentState
from fleetwarden.domain.reconciliation.planner import still_needed
from fleetwarden.domain.records import Record
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.intents import IntentRow
from fleetwarden.ports.stores import Tx

__all__ = ["IntentLimits", "Validation", "ValidationResult", "end_intent", "validate_intent"]


class IntentLimits(Record):
    """Intent time limits.

    `max_age_s` bounds an accepted intent's wait, `skew_s` how far ledger times may be in the future, and `patience` the
    age of an approval's evidence.
    """

    max_age_s: float = 300.0
    skew_s: float = 5.0
    patience: ApprovalValidity = ApprovalValidity()


class ValidationResult(StrEnum):
    PROCEED = "goes"
    WAIT = "waits"  # retried on a later pass
    REJECTED = "rejected"
    SUPERSEDED = "superseded"  # no longer needed
    GONE = "gone"  # its revision or state has changed


class Validation(Record):
    """A validation result. `until` is when a time-based block ends."""

    fate: ValidationResult
    reason: str = ""
    until: Micros | None = None


def validate_intent(
    tx: Tx,
    row: IntentRow,
    request: ActionRequest,
    *,
    service: Service | None,
    observed: ObservedService | None,
    configuration: Configuration,
    freeze_file: str,
    limits: IntentLimits,
    room: Callable[[], Room] | None = None,
    standing: PolicyContext | None = None,
) -> Validation:
    """Check whether the intent may be executed now.

    `request` is the decided request with evidence from `observed`, and `service` is the effective desired state. Pass
    `room` and `standing` to share reads within a transaction.
    """
    latest = tx.intents.latest(row.intent.service)
    if latest is None or (latest.seq, latest.intent.intent_id, latest.intent.revision) != (
        row.seq,
        row.intent.intent_id,
        row.intent.revision,
    ):
        return Validation(
            fate=ValidationResult.GONE, reason=f"{row.id} is not the latest revision of {row.intent.service}"
        )
    if latest.state is not IntentState.INTENT_ACCEPTED:
        return Validation(fate=ValidationResult.GONE, reason=f"{row.id} is {latest.state.value}")
    if request.params.get("replicas") != latest.intent.desired_replicas or request.target != latest.intent.service:
        return Validation(fate=ValidationResult.GONE, reason=f"the request does not match intent {row.id}")
    if configuration.fleet.error:
        return Validation(
            fate=ValidationResult.WAIT, reason=f"the registry cannot be read: {configuration.fleet.error}"
        )
    if service is None:
        return Validation(fate=ValidationResult.SUPERSEDED, reason=f"{row.intent.service} is no longer in the registry")
    if observed is None:
        return Validation(fate=ValidationResult.WAIT, reason=f"{service.name} cannot be observed now")
    if (reason := still_needed(request, service, observed) or closed(service)) is not None:
        return Validation(fate=ValidationResult.SUPERSEDED, reason=reason)
    if (old := _age(tx, latest, limits)) is not None:
        return old
    if (reason := evidence_gone(tx, latest, limits.patience)) is not None:
        return Validation(fate=ValidationResult.WAIT, reason=reason)
    return _limits(tx, latest, request, service, observed, configuration, freeze_file, limits, room, standing)


def end_intent(tx: Tx, row: IntentRow, found: Validation) -> None:
    """Apply a final validation result, ending the intent, its authorisation and its approval together."""
    if found.fate is ValidationResult.REJECTED:
        reject(tx, row, found.reason)
    elif found.fate is ValidationResult.SUPERSEDED:
        supersede(tx, row, found.reason)


def _age(tx: Tx, row: IntentRow, limits: IntentLimits) -> Validation | None:
    age = tx.now() - (row.accepted_at or row.moved_at)
    if age < int(limits.max_age_s * SECOND):
        return None
    reason = f"accepted {seconds(age):.0f} s ago and not executed: its samples are stale"
    return Validation(fate=ValidationResult.REJECTED, reason=reason)


def _limits(
    tx: Tx,
    row: IntentRow,
    request: ActionRequest,
    service: Service,
    observed: ObservedService,
    configuration: Configuration,
    freeze_file: str,
    limits: IntentLimits,
    room: Callable[[], Room] | None,
    standing: PolicyContext | None,
) -> Validation:
    """Check cooldown, contract and then policy, since the first two need no policy reads."""
    assert service.scaling is not None
    pause = service.scaling.cooldown_s(up=request.direction == "up")
    last = tx.cooldowns.last_scales([service.name]).get(service.name)
    found = cooldown(last, tx.now(), pause, skew_s=limits.skew_s)
    if found.state is not CooldownState.OVER:
        return Validation(fate=ValidationResult.WAIT, reason=found.reason, until=found.until)
    refused = unit_refusal(tx, configuration.fleet, request, current=observed.total, room=room)
    if refused is not None:
        result = ValidationResult.REJECTED if refused.lasting else ValidationResult.WAIT
        return Validation(fate=result, reason=refused.reason, until=refused.queues_until)
    approval = None if row.approval_seq is None else tx.approvals.get(row.approval_seq)
    if approval is not None and approval.status is not ApprovalState.GRANTED:
        return Validation(fate=ValidationResult.REJECTED, reason=f"approval {approval.id} is {approval.status.value}")
    waives = frozenset(approval.waives) if approval is not None else frozenset[str]()
    ruling = evaluate_policy(
        tx, configuration, freeze_file, request, waives=waives, exclude_decision=row.decision_seq, standing=standing
    )
    if ruling.allows:
        return Validation(fate=ValidationResult.PROCEED, reason=ruling.reason)
    needs_approval = ruling.verdict is Verdict.QUEUE_APPROVAL and "tier" in ruling.queued_by
    result = ValidationResult.REJECTED if ruling.permanent or needs_approval else ValidationResult.WAIT
    return Validation(fate=result, reason=f"refused by the preflight check: {ruling.reason}")
