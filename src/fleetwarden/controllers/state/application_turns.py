"""The only writer of the records of applications' releases.

This module opens a record, stores its course, and calls members back. A running rollout and the update planner ask for
their own turns.
"""

from fleetwarden.controllers.state.application_reports import reported
from fleetwarden.controllers.state.watch_finish import end_watch
from fleetwarden.controllers.state.watch_start import follow_up_again, step_of, watch_of_release
from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord, Source
from fleetwarden.domain.lifecycles import Course, Phase
from fleetwarden.domain.releases.application_release import ApplicationRelease, Reported, key_of
from fleetwarden.domain.releases.applications import Application, Member, application_of
from fleetwarden.domain.releases.history import AHEAD, FailureCause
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
    parts = (each.part for each in application.others(rollback.target).values() if each.part and each.part.runs)
    failed = (each for each in parts if each.phase is Phase.FAILED and not each.undecided)
    if decided := [each.watch_seq for each in failed if each.watch_seq and each.rollback]:
        for watch in tx.watches.these(decided).values():
            follow_up_again(tx, watch)


def take_turns(tx: Tx, key: str) -> None:
    """Store the course of the release with this id, and fail its part on each member that has to go back.

    That failure gives the member a rollback of its own, under its own policy. Call this whenever a member has moved.
    """
    if (application := reported(tx, key)) is None or application.record.course is Course.FORWARD:
        return
    if application.record != tx.applications.get(key):
        tx.applications.put(application.record)
    for name in application.reports:
        turn = next_turn(application, name, tx.now())
        if isinstance(turn, GoBack):
            watch = watch_of_release(tx, name, turn.part, Source.FOLLOW)
            verdict = WatchVerdict(status=WatchStatus.FAILED, reason=turn.reason, cause=FailureCause.TOGETHER)
            ended = end_watch(tx, watch, verdict, is_news=not turn.is_requested)
            tx.work.enqueue(step_of(ended, tx.now()))
