"""The only writer of the records of applications' releases.

This module opens a record, stores its course, and calls members back. A running rollout and the update planner ask for
their own turns.
"""

from fleetwarden.controllers.state import releases
from fleetwarden.controllers.state.application_reports import reported
from fleetwarden.controllers.state.rollback_queue import queue_next_attempt, queue_rollback
from fleetwarden.controllers.state.watch_finish import end_watch, notify_failure
from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord
from fleetwarden.domain.lifecycles import Course, Phase
from fleetwarden.domain.notices import NoticeCode
from fleetwarden.domain.releases.application_release import ApplicationRelease, Reported, key_of
from fleetwarden.domain.releases.applications import Application, Member, application_of
from fleetwarden.domain.releases.history import AHEAD
from fleetwarden.domain.releases.turns import GoBack, next_turn
from fleetwarden.domain.watches.watch import WatchStatus, WatchVerdict
from fleetwarden.ports.stores import Tx


def action_began(tx: Tx, action: OutboxRecord) -> None:
    """Open the record with its first deploy, or let failed members follow a restore. Part of commit 1."""
    request, plan = action.request, application_of(action.request)
    if request.dry_run:
        return
    if request.kind == Kind.DEPLOY:
        _open(tx, action, plan)
    elif request.kind == Kind.ROLLBACK and plan is not None and (application := reported(tx, plan.id)) is not None:
        _ask_again(tx, application, request)


def _open(tx: Tx, deploy: OutboxRecord, plan: Application | None) -> None:
    """Store the record, unless another member has, or the service has nobody to move with or to catch up with."""
    request = deploy.request
    ahead = tuple(request.evidence.facts.get(AHEAD, ()))
    if plan is None and not ahead:
        return
    plan = plan or Application(id=deploy.id, members=(Member(name=request.target),))
    if tx.applications.get(plan.id) is None:
        tx.applications.put(ApplicationRelease(application=plan, ahead=ahead))
        _forget_old_records(tx, plan)


def _forget_old_records(tx: Tx, plan: Application) -> None:
    """Delete the records of the releases that have dropped out of these members' histories."""
    releases = (each for history in tx.releases.these(plan.names).values() for each in history.releases)
    tx.applications.forget(plan.names[0], keep=set(map(key_of, releases)))


def _ask_again(tx: Tx, application: Reported, rollback: ActionRequest) -> None:
    """Let a person's restore overrule the answers that the other members' rollbacks have had, such as a rejection."""
    if not (rollback.is_manual and application.reports[rollback.target].is_restoring):
        return
    for name, report in application.others(rollback.target).items():
        part = report.part
        if part and part.runs and part.phase is Phase.FAILED and part.rollback and not part.undecided:
            queue_next_attempt(tx, name, part)


def take_turns(tx: Tx, key: str) -> None:
    """Store the course of the release with this id, and call back each member that has to go back.

    Call this whenever a member has moved.
    """
    if (application := reported(tx, key)) is None or application.record.course is Course.FORWARD:
        return
    if application.record != tx.applications.get(key):
        tx.applications.put(application.record)
    for name in application.reports:
        turn = next_turn(application, name, tx.now())
        if isinstance(turn, GoBack):
            _call_back(tx, name, turn)


def _call_back(tx: Tx, name: str, turn: GoBack) -> None:
    """Give the member a rollback of its own, under its own policy. Its watch ends without a verdict."""
    watch = tx.watches.running(name)
    if watch is not None and watch.seq == turn.part.watch_seq:
        end_watch(tx, watch, WatchVerdict(status=WatchStatus.REPLACED, reason=turn.reason))
    releases.called_back(tx, name, turn.part.number, turn.reason)
    queue_rollback(tx, name, turn.part)
    if not turn.is_requested:
        notify_failure(
            tx, name, "critical", NoticeCode.CALLED_BACK.of(service=name, version=turn.part.name, why=turn.reason)
        )
