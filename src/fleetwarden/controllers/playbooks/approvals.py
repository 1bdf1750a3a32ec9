"""Follow the approval of a remedy until its action exists or the approval has ended."""

from fleetwarden.controllers.playbooks.runs import POLL_S, PlaybookRun, StepOutcome, Wait
from fleetwarden.controllers.state.alerts import firing_with, why_not_resolved
from fleetwarden.controllers.state.playbook_effects import is_overtaken
from fleetwarden.domain.actions import ActionApproval, OutboxRecord
from fleetwarden.domain.events.model import UNHEARD, StoredEvent
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import OPEN_APPROVALS, ApprovalState
from fleetwarden.domain.playbooks.model import RESOLVED_FIRST, End
from fleetwarden.ports.stores import Tx

RENEWALS_MAX = 20
FIX_WAIT: Micros = 600 * SECOND  # for the alert to resolve, if a fix has made the rollback needless


def action_of_approval(tx: Tx, run: PlaybookRun, seq: int) -> OutboxRecord | StepOutcome | Wait | End:
    """Return the action that the approval has authorised, or else the result of the `act` step so far."""
    approval = _latest_renewal(tx, tx.approvals.get(seq))
    if (record := tx.outbox.by_approval(approval.seq)) is not None:
        return record
    state = f"{approval.id} is {approval.status.value}"
    if approval.status in OPEN_APPROVALS:
        return Wait(seconds=POLL_S, reason=f"approval {state}")
    if (end := end_without_alert(tx, run.event)) is not None:
        return end
    if approval.status is ApprovalState.REJECTED:
        return End(status="left_alone", reason=f"{approval.id} was {approval.note}")
    if is_overtaken(tx, approval.request) and tx.now() - (approval.ended_at or 0) < FIX_WAIT:
        return Wait(seconds=POLL_S, reason="a later release runs, and may resolve the alert")
    return StepOutcome(word="not_executed", ok=False, detail={"reason": f"{state}: {approval.note}"})


def end_without_alert(tx: Tx, event: StoredEvent) -> End | None:
    """Return the end of a run whose alert stopped firing before its remedy began, or None if the alert fires."""
    if firing_with(tx, event) is not None:
        return None
    doubt = why_not_resolved(tx, event)
    if not doubt:
        return RESOLVED_FIRST
    return End(status=UNHEARD if event.ended_at is None else "left_alone", reason=doubt)


def _latest_renewal(tx: Tx, approval: ActionApproval) -> ActionApproval:
    """Return the newest approval of the same request. A grant is requested again if policy has become stricter."""
    for _ in range(RENEWALS_MAX):
        successor = None if approval.superseded_by is None else tx.approvals.get(approval.superseded_by)
        if successor is None or not successor.request.key.startswith(approval.request.key):
            break
        approval = successor
    return approval
