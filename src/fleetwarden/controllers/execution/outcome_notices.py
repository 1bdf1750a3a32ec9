"""Report how an action has ended."""

from msgspec.structs import replace

from fleetwarden.controllers.state import concerns
from fleetwarden.domain.actions import OutboxRecord, Outcome
from fleetwarden.domain.concerns import Concern, Found, Topic
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind, act_of
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.releases.versions import BACKUP_LATER, SIDE_EFFECT, SUPERSEDED, UNRESTORED, UNSAVED, failed_by
from fleetwarden.domain.rollouts.report import failure_cause, failure_report, success_report
from fleetwarden.domain.rollouts.stalls import left_removed
from fleetwarden.ports.stores import Tx


def notify_of_outcome(tx: Tx, record: OutboxRecord, to: OutboxState, outcome: Outcome, settled_by: str) -> None:
    """Write the notice of an action that moves to `to`. An unknown outcome is a concern until it is settled."""
    request = record.request
    actor, action = settled_by or request.asked_by, act_of(request)
    facts = {"action": record.id, "code": outcome.code, "state": to.value}
    if record.rollout is not None:
        concerns.close(tx, Topic.STALLED_ROLLOUT, request.target)
    severity, reason = _result(record, to, outcome)
    notice = Notice(
        kind=NoticeKind.ACTION,
        reason=reason,
        actor=actor,
        subject=request.target,
        severity=severity,
        ref=record.id,
        facts=facts,
    )
    if settled_by:
        tx.journal.notify(notice, topic="recovery")
    elif to is OutboxState.RECOVERY_PENDING:
        concerns.report(tx, _unknown_outcome_concern(notice))
    else:
        tx.journal.notify(notice)
    if harm := outcome.evidence.get(SIDE_EFFECT):
        side_effect = NoticeCode.ACTION_SIDE_EFFECT.of(action=action, harm=harm)
        tx.journal.notify(replace(notice, severity="error", reason=side_effect))
    if record.state is OutboxState.RECOVERY_PENDING and to is not OutboxState.RECOVERY_PENDING:
        settled = Found.OUTCOME_SETTLED.of(action=action, outcome=to.value)
        concerns.close(tx, Topic.UNKNOWN_OUTCOME, record.id, settled, actor=actor)


def _unknown_outcome_concern(notice: Notice) -> Concern:
    return Concern(
        topic=Topic.UNKNOWN_OUTCOME,
        name=notice.ref,
        subject=notice.subject,
        reason=notice.reason,
        severity=notice.severity,
        verb=Verb.SETTLE,
        ref=notice.ref,
        actor=notice.actor,
        facts=notice.facts,
    )


def _result(record: OutboxRecord, to: OutboxState, outcome: Outcome) -> tuple[str, Reason]:
    """Return the severity and the reason of an action's end."""
    request, rollout = record.request, record.rollout
    action = act_of(request)
    is_plain_restart = outcome.detail == f"restarted {request.params.get('replica')}"  # as the action's name says
    report = None if is_plain_restart else failure_report(rollout, outcome)
    if to is OutboxState.SUCCEEDED:
        in_part = UNRESTORED in outcome.evidence
        code = NoticeCode.ACTION_DONE_IN_PART if in_part else NoticeCode.ACTION_DONE
        severity = "error" if in_part else "warning" if UNSAVED in outcome.evidence else "info"
        precautions, notes = ((), ()) if rollout is None else success_report(rollout)
        return severity, code.of(action=action, detail="" if rollout else report, precautions=precautions, notes=notes)
    if to is OutboxState.RECOVERY_PENDING:
        return "critical", Found.OUTCOME_UNKNOWN.of(action=action, report=report)
    if to is OutboxState.SIMULATED:
        return "info", NoticeCode.ACTION_SIMULATED.of(action=action, report=report)
    if rollout is not None and (state := left_removed(rollout)):
        cause = failure_cause(rollout, outcome)
        return "critical", NoticeCode.ACTION_LEFT_REMOVED.of(service=request.target, state=state, cause=cause)
    if failed_by(outcome, SUPERSEDED):
        return "info", NoticeCode.ACTION_CANCELLED.of(action=action, report=report)
    if outcome.code == BACKUP_LATER:
        return "info", NoticeCode.ACTION_POSTPONED.of(action=action, report=report)
    return "error", NoticeCode.ACTION_FAILED.of(action=action, report=report)
