"""Intent transitions that follow from changes to an approval, outbox record or override.

Each runs in the same transaction as the change that causes it, so a crash cannot separate them.
"""

from collections.abc import Mapping
from typing import Final

import msgspec

from fleetwarden.domain.actions import ActionApproval, Kind, OutboxRecord, stands_for_intent
from fleetwarden.domain.blocks import Block, Cause, Disposition
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import ApprovalState, IntentState, OutboxState
from fleetwarden.domain.notices import NoticeCode, approval_ended_notice
from fleetwarden.ports.intents import IntentRow
from fleetwarden.ports.stores import Tx

_FOLLOWS: Final[Mapping[OutboxState, IntentState]] = {
    OutboxState.SUCCEEDED: IntentState.EXECUTED,
    OutboxState.FAILED: IntentState.FAILED,
    OutboxState.SIMULATED: IntentState.SIMULATED,
    OutboxState.RECOVERY_PENDING: IntentState.RECOVERY_PENDING,
}
_WAITING = (IntentState.PROPOSED, IntentState.INTENT_ACCEPTED)
DEADLINE_S = 600.0


def belongs_to_intent(approval: ActionApproval) -> bool:
    """Whether the approval belongs to an intent, in which case a grant creates no work item of its own."""
    return stands_for_intent(approval.request)


def under_way(tx: Tx, row: IntentRow) -> bool:
    """Whether the intent's side effect may have started, so that it cannot be superseded."""
    if row.state is IntentState.RECOVERY_PENDING:
        return True
    if row.action_seq is None:
        return False
    return tx.outbox.get(row.action_seq).state in (OutboxState.RUNNING, OutboxState.RECOVERY_PENDING)


def end_blocked(tx: Tx, row: IntentRow, block: Block) -> IntentState | None:
    """End an accepted intent with its authorisation and approval, unless the block can pass. Return its new state.

    An intent cannot wait for an approval that was not requested with it.
    """
    if block.info.disposition is Disposition.SUPERSEDE:
        return supersede(tx, row, block.reason).state
    return reject(tx, row, block.reason).state if block.final or block.cause is Cause.APPROVAL else None


def supersede(tx: Tx, row: IntentRow, why: str) -> IntentRow:
    """Supersede a proposed or accepted intent, ending its approval and authorisation.

    The caller must have checked `under_way`.
    """
    _drop_authorisation(tx, row, why)
    if row.approval_seq is not None:
        approval = tx.approvals.get(row.approval_seq)
        if approval.status in (ApprovalState.PENDING, ApprovalState.GRANTED):
            tx.approvals.move(approval.seq, came_from=approval.status, to=ApprovalState.SUPERSEDED, note=why)
    return tx.intents.move(row, IntentState.SUPERSEDED, note=why)


def reject(tx: Tx, row: IntentRow, why: str) -> IntentRow:
    """Reject a proposed or accepted intent and void any grant for it."""
    _drop_authorisation(tx, row, why)
    if row.approval_seq is not None:
        approval = tx.approvals.get(row.approval_seq)
        if approval.status is ApprovalState.GRANTED:
            tx.approvals.move(
                approval.seq, came_from=ApprovalState.GRANTED, to=ApprovalState.VOIDED, note=f"not executed: {why}"
            )
            tx.journal.notify(approval_ended_notice(approval, NoticeCode.APPROVAL_VOIDED, why, intent=row.id))
        elif approval.status is ApprovalState.PENDING:
            tx.approvals.move(approval.seq, came_from=ApprovalState.PENDING, to=ApprovalState.SUPERSEDED, note=why)
    return tx.intents.move(row, IntentState.REJECTED, note=why)


def approval_granted(tx: Tx, approval: ActionApproval) -> IntentRow | None:
    """Accept the proposed intent that this grant is for; None if there is none that still waits for it."""
    row = tx.intents.by_approval(approval.seq)
    if row is None or row.state is not IntentState.PROPOSED:
        return None
    latest = tx.intents.latest(row.intent.service)
    if latest is None or latest.seq != row.seq:
        return None
    return tx.intents.move(row, IntentState.INTENT_ACCEPTED, note=f"granted with {approval.id}")


def approval_ended(tx: Tx, approval: ActionApproval, why: str) -> None:
    """Reject the intent whose approval was rejected or has expired, unless it has moved on."""
    row = tx.intents.by_approval(approval.seq)
    if row is not None and row.state in _WAITING:
        tx.intents.move(row, IntentState.REJECTED, note=why)


def approval_withdrawn(tx: Tx, approval: ActionApproval, why: str) -> None:
    """Supersede the intent of a replaced approval, if it is still waiting."""
    row = tx.intents.by_approval(approval.seq)
    if row is not None and row.state in _WAITING:
        _drop_authorisation(tx, row, why)
        tx.intents.move(row, IntentState.SUPERSEDED, note=why)


def record_ended(tx: Tx, record: OutboxRecord, to: OutboxState, *, deadline_s: float = DEADLINE_S) -> IntentRow | None:
    """Apply a record's result to its intent, if it has one. An executed intent gets a verification deadline."""
    row = tx.intents.by_action(record.seq) if record.request.kind == Kind.SCALE else None
    if row is None:
        return None
    state = _FOLLOWS[to]
    if row.state is state:
        return row  # recovery_pending is written by whoever notices first
    convergence = row.convergence
    if state is IntentState.EXECUTED:
        convergence = msgspec.structs.replace(convergence, deadline=tx.now() + int(deadline_s * SECOND))
    return tx.intents.move(row, state, note=_describe(record, to), convergence=convergence)


def _describe(record: OutboxRecord, to: OutboxState) -> str:
    if to is OutboxState.RECOVERY_PENDING:
        return f"the outcome of {record.id} is unknown"
    return f"{record.id} {to.value}"


def _drop_authorisation(tx: Tx, row: IntentRow, why: str) -> None:
    if row.action_seq is not None and (record := tx.outbox.get(row.action_seq)).state is OutboxState.PREPARED:
        tx.outbox.abandon(record.seq, why)
