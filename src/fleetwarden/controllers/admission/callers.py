"""Admission limits for callers with their own rules, so that one in a loop fills neither the queue nor the ledger."""

from collections.abc import Sequence

import msgspec

from fleetwarden.domain.actions import ActionApproval, ActionDecision, ActionRequest, Kind, Verdict
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.policy.budgets import ACCOUNT
from fleetwarden.domain.policy.engine import PENDING, Ruling
from fleetwarden.ports.stores import Tx

DENIALS_MAX = 100  # recorded per caller within DENIALS_WINDOW
DENIALS_WINDOW: Micros = 3600 * SECOND
REPLACE_AFTER_S = 300  # each replacement notifies the approvers
_REPAIRS = frozenset({Kind.RESTART, Kind.START, Kind.ROLLBACK})


def account_of_approval(tx: Tx, approval: ActionApproval) -> str:
    """The caller whose own budget the approval was requested under, or "" for the shared one."""
    return str(tx.decisions.get(approval.decision_seq).numbers.get(ACCOUNT, "")) if approval.request.is_manual else ""


def yields_to(tx: Tx, pending: ActionApproval, request: ActionRequest) -> bool:
    """Whether a controller's repair or scale-up takes the place of a caller's pending approval that has no votes."""
    is_urgent = not request.is_manual and (request.kind in _REPAIRS or request.direction == "up")
    return is_urgent and not pending.votes and bool(account_of_approval(tx, pending))


def slot_denial(tx: Tx, request: ActionRequest, ruling: Ruling, pending: ActionApproval) -> Ruling | None:
    """Deny a caller's request that would supersede someone else's open approval, or its own recent one."""
    if account_of_approval(tx, pending) != ruling.numbers[ACCOUNT]:
        advice = f"it was requested by {pending.request.asked_by}, and must be approved or rejected first"
    elif tx.now() - pending.created_at < REPLACE_AFTER_S * SECOND:
        advice = f"it can be replaced {REPLACE_AFTER_S} s after it was requested"
    else:
        return None
    reason = f"{pending.id} is open for {request.kind} on {request.target}: {advice}"
    block = Block(cause=Cause.PENDING_LIMIT, reason=reason, service=request.target, kind=request.kind)
    return msgspec.structs.replace(
        ruling, verdict=Verdict.DENY, code=PENDING, reason=f"denied, {reason}", queued_by=(), block=block
    )


def recent_denials(tx: Tx, account: str) -> Sequence[ActionDecision]:
    return tx.decisions.denials_of(account, tx.now() - DENIALS_WINDOW, limit=DENIALS_MAX)


def same_denial(denials: Sequence[ActionDecision], request: ActionRequest, ruling: Ruling) -> ActionDecision | None:
    """The decision that already records this denial."""
    wanted = (request.digest(), ruling.reason, ruling.policy_digest)
    return next((each for each in denials if (each.request_digest, each.reason, each.policy_digest) == wanted), None)
