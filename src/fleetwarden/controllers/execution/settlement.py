"""Completion of started actions, shared by commit 2 and recovery.

The outcome, ledger row, approval update, follow-up watch and notice are written in one transaction. An execution is
dated by its outcome, evidence or settlement, never by the start of the call.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.controllers.admission.drift import record_baseline
from fleetwarden.controllers.execution.outcome_notices import notify_of_outcome
from fleetwarden.controllers.observation.capture import CAPTURED
from fleetwarden.controllers.state import releases
from fleetwarden.controllers.state.authors import goals_reached
from fleetwarden.controllers.state.capacity import note_allocation
from fleetwarden.controllers.state.failure_streaks import escalate
from fleetwarden.controllers.state.intents import DEADLINE_S, record_ended
from fleetwarden.controllers.state.rollback_queue import retry_follow_up
from fleetwarden.controllers.state.versions import note_version
from fleetwarden.controllers.state.watch_start import begin_watch, fail_rollout, is_watched, on_trial
from fleetwarden.domain.actions import ExecutionState, Kind, OutboxRecord, Outcome
from fleetwarden.domain.errors import NotCalled
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind, act_of
from fleetwarden.domain.releases.revisions import releases_edit
from fleetwarden.domain.releases.versions import (
    ABORTED,
    CHECK_FAILED,
    FORBIDDEN,
    JOB_FAILED,
    MEMBER_FAILED,
    NOT_UP,
    ROLLOUTS,
    failed_by,
    not_up,
)
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts.decisions import noted, notes_from
from fleetwarden.domain.rollouts.outcomes import outcome_of
from fleetwarden.ports.stores import ExecutionDraft, Tx

_EXECUTION = {
    OutboxState.SUCCEEDED: ExecutionState.EXECUTED,
    OutboxState.FAILED: ExecutionState.FAILED,
    OutboxState.SIMULATED: ExecutionState.SIMULATED,
    OutboxState.RECOVERY_PENDING: ExecutionState.RECOVERY_PENDING,
}


def outbox_end(outcome: Outcome) -> OutboxState:
    """Return the state of an action that has this outcome."""
    if outcome.unknown_outcome:
        return OutboxState.RECOVERY_PENDING
    if outcome.ok:
        return OutboxState.SIMULATED if outcome.dry_run else OutboxState.SUCCEEDED
    return OutboxState.FAILED


def end_record(
    tx: Tx,
    record: OutboxRecord,
    to: OutboxState,
    outcome: Outcome,
    *,
    settled_by: str = "",
    note: str = "",
    watch_window_s: float,
    watch_scale_down: bool = False,
    sole_writer: bool = False,
    converge_s: float = DEADLINE_S,
) -> OutboxRecord:
    """Move a running or recovery_pending record to `to` and write everything that belongs to it."""
    ended = tx.outbox.finish(
        record.seq, came_from=record.state, to=to, outcome=outcome, settled_by=settled_by, note=note
    )
    request, outcome = record.request, ended.outcome or outcome  # the store has worded its notes
    tx.executions.append(
        ExecutionDraft(
            action_seq=record.seq,
            decision_seq=record.decision_seq,
            at=tx.now(),
            kind=request.kind,
            target=request.target,
            source=request.source,
            state=_EXECUTION[to],
            ok=outcome.ok,
            dry_run=outcome.dry_run or request.dry_run,
            code=outcome.code,
            detail=outcome.detail,
            output=outcome.output,
            started_at=record.started_at,
            finished_at=tx.now(),
            evidence=_outcome_evidence(tx, record, outcome, settled_by),
        )
    )
    if to is not OutboxState.RECOVERY_PENDING and record.approval_seq is not None:
        approval = tx.approvals.get(record.approval_seq)
        if approval.status is ApprovalState.GRANTED:
            done = f"{'settled as ' if settled_by else ''}{to.value}: {record.id}"
            tx.approvals.move(approval.seq, came_from=ApprovalState.GRANTED, to=ApprovalState.CLOSED, note=done)
    if to is not OutboxState.RECOVERY_PENDING:
        _judge(tx, record, to, outcome, watch_window_s, down_too=watch_scale_down)
    if not sole_writer:  # nothing can drift there, so no baseline is needed
        record_baseline(tx, record, to, outcome, settled_by=settled_by)
    note_version(tx, record, to, outcome)
    note_allocation(tx, record, to)
    if to is OutboxState.SUCCEEDED:
        goals_reached(tx, record)
    record_ended(tx, record, to, deadline_s=converge_s)
    notify_of_outcome(tx, record, to, outcome, settled_by)
    if to is OutboxState.FAILED and not (outcome.dry_run or request.dry_run):
        escalate(tx, record, outcome)
        retry_follow_up(tx, ended)
    return ended


def _judge(tx: Tx, record: OutboxRecord, to: OutboxState, outcome: Outcome, window_s: float, *, down_too: bool) -> None:
    """End the rollout of the action's release, and begin or fail its watch."""
    request = record.request
    failed = _fails_its_revision(record, to, outcome)
    done = to is OutboxState.SUCCEEDED and is_watched(request, down_too=down_too) and not _changed_nothing(record)
    watched = failed or done or on_trial(request, to, outcome)
    release = releases.action_ended(tx, record, outcome, watched=watched)
    if watched:
        (fail_rollout if failed else begin_watch)(tx, record, outcome, window_s, release)


def _fails_its_revision(record: OutboxRecord, to: OutboxState, outcome: Outcome) -> bool:
    """Whether the action has ended in a way that gives its release a failed watch, and so a follow-up."""
    request, rollout = record.request, record.rollout
    if request.kind != Kind.DEPLOY and not releases_edit(request):
        return request.kind in ROLLOUTS and not_up(outcome)
    if failed_by(outcome, NOT_UP, CHECK_FAILED, ABORTED, JOB_FAILED):
        return True
    if outcome.code == "partial" and failed_by(outcome, FORBIDDEN, MEMBER_FAILED):
        return True
    if rollout is None or to is not OutboxState.FAILED:
        return False
    return (rollout.ran_job or rollout.runs_job) and rollout.leaves_migrated_data


def _changed_nothing(record: OutboxRecord) -> bool:
    """Whether it is a deploy that found every replica on its revision. No release is then to blame for a failure."""
    return record.request.kind == Kind.DEPLOY and record.rollout is not None and not record.rollout.replaced


def end_rollout(
    tx: Tx, record: OutboxRecord, rollout: Rollout, service: Service | None, watch_window_s: float, caveat: str = ""
) -> None:
    """Store the final state of a rollout that has no step in flight, and end its action."""
    outcome, rollout = outcome_of(record.request, rollout, caveat), noted(rollout, *notes_from(caveat))
    record = tx.outbox.roll(replace(record, rollout=replace(rollout, wait=None)))
    sole_writer = service is not None and service.capabilities.sole_writer
    end_record(tx, record, outbox_end(outcome), outcome, watch_window_s=watch_window_s, sole_writer=sole_writer)


def unfence(tx: Tx, record: OutboxRecord, reason: str) -> None:
    """Let a record whose call did not begin be fenced again. It keeps its grant, and counts as no use or failure."""
    tx.outbox.unfence(record.seq, f"not started: {reason}")
    releases.action_ended(tx, record, None)
    if not record.note:
        request = record.request
        notice = Notice(
            kind=NoticeKind.ACTION,
            reason=NoticeCode.ACTION_NOT_BEGUN.of(action=act_of(request), why=reason),
            actor=request.asked_by,
            subject=request.target,
            severity="warning",
            ref=record.id,
            facts={"action": record.id, "code": NotCalled.code, "state": OutboxState.PREPARED.value},
        )
        tx.journal.notify(notice)


def _outcome_evidence(tx: Tx, record: OutboxRecord, outcome: Outcome, settled_by: str) -> Mapping[str, JsonValue]:
    evidence: dict[str, JsonValue] = {"before": dict(record.request.evidence.facts), **outcome.evidence}
    captured = tx.captures.digest_of(record.seq) if record.request.kind in CAPTURED else None
    if captured is not None:
        evidence["captured"] = captured
    if settled_by:
        evidence["settled_by"] = settled_by
    return evidence
