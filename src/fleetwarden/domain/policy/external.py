"""State of external actions, which the requester executes itself once authorised.

Policy evaluates them like any other action. The requester then claims the authorisation, once (commit 1), and reports
the result (commit 2). These functions are pure and fail closed.
"""

from enum import StrEnum

from fleetwarden.domain.actions import (
    ACTUATED_KINDS,
    KNOWN_KINDS,
    OBSERVING_KINDS,
    ActionApproval,
    ActionDecision,
    ActionRequest,
    OutboxRecord,
    Source,
    Verdict,
)
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.policy.validation import OWN_KIND
from fleetwarden.domain.records import Record

CADENCE = "outside"  # cadence of a claim's fence, which records the claimant and record number


class ExternalState(StrEnum):
    """State of an external action. From `running` on, it mirrors the outbox record."""

    WAITING = "waiting"  # pending approval
    AUTHORISED = "authorised"  # it may be claimed now
    HELD = "held"  # blocked by a freeze, the current policy or another action on the target
    RUNNING = "running"  # claimed, and no result yet
    RECOVERY_PENDING = "recovery_pending"  # claimed, and no result in time: outcome unknown
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    DENIED = "denied"
    REJECTED = "rejected"
    EXPIRED = "expired"  # not approved in time, or granted and not claimed in time
    SUPERSEDED = "superseded"  # another request took its place
    VOIDED = "voided"  # granted, but now forbidden
    LAPSED = "lapsed"  # allowed, and not claimed in time


POSTPONED = frozenset({"freeze", "storm", "pending"})  # the codes of stored denials whose cause postpones a request


class ExternalLimits(Record):
    """Time limits of an external action: `start_us` to claim it once allowed, `run_us` to complete it."""

    start_us: Micros = 300 * SECOND
    run_us: Micros = 3600 * SECOND


class Stage(Record):
    """An external action's state and reason. `until` is when that state expires."""

    state: ExternalState
    reason: str
    until: Micros | None = None


_OF_APPROVAL = {
    ApprovalState.REJECTED: ExternalState.REJECTED,
    ApprovalState.EXPIRED: ExternalState.EXPIRED,
    ApprovalState.SUPERSEDED: ExternalState.SUPERSEDED,
    ApprovalState.VOIDED: ExternalState.VOIDED,
    ApprovalState.CLOSED: ExternalState.VOIDED,  # closed without a record, so there is nothing to claim
}


def executed_externally(request: ActionRequest) -> bool:
    """Whether the requester executes this action instead of an actuator."""
    return request.source == Source.API and request.kind not in ACTUATED_KINDS


def kind_problem(kind: str) -> str | None:
    """Return why `kind` is not a valid external kind (reserved or malformed), or None."""
    if kind in ACTUATED_KINDS or (kind in KNOWN_KINDS and kind not in OBSERVING_KINDS):
        return f"{kind} is a built-in kind, which only fleetwarden executes"
    if not OWN_KIND.fullmatch(kind):
        return f"{kind[:80]!r} is not a valid kind: a letter, then at most 63 letters, digits or any of _ . : / -"
    return None


def stage_of(
    decision: ActionDecision,
    approval: ActionApproval | None,
    record: OutboxRecord | None,
    now: Micros,
    limits: ExternalLimits,
) -> Stage:
    """Derive the stage of this decision's action. `record` is its claim, if any."""
    if record is not None and record.state is not OutboxState.ABANDONED:
        detail = "" if record.outcome is None else record.outcome.detail
        until = record.horizon_at if record.state is OutboxState.RUNNING else None
        return Stage(state=ExternalState(record.state.value), reason=detail or f"claimed as {record.id}", until=until)
    if decision.verdict is Verdict.DENY:
        return Stage(state=ExternalState.DENIED, reason=decision.reason)
    if approval is not None:
        return _approval_stage(approval, now)
    if decision.verdict is Verdict.QUEUE_APPROVAL:
        return Stage(state=ExternalState.DENIED, reason="approval was required, but none was requested")
    until = decision.at + limits.start_us
    if now >= until:
        return Stage(
            state=ExternalState.LAPSED, reason=f"allowed, but not claimed by {rfc3339(until)}: propose it again"
        )
    return Stage(state=ExternalState.AUTHORISED, reason=decision.reason, until=until)


def _approval_stage(approval: ActionApproval, now: Micros) -> Stage:
    open_still = approval.status in (ApprovalState.PENDING, ApprovalState.GRANTED)
    if open_still and now >= approval.expires_at:
        message = f"{approval.id} expired at {rfc3339(approval.expires_at)}"
        return Stage(state=ExternalState.EXPIRED, reason=message)
    if approval.status is ApprovalState.PENDING:
        message = f"{approval.id} is pending: {approval.reason}"
        return Stage(state=ExternalState.WAITING, reason=message, until=approval.expires_at)
    if approval.status is ApprovalState.GRANTED:
        return Stage(state=ExternalState.AUTHORISED, reason=f"granted with {approval.id}", until=approval.expires_at)
    note = f" ({approval.note})" if approval.note else ""
    return Stage(state=_OF_APPROVAL[approval.status], reason=f"{approval.id} is {approval.status.value}{note}")
