"""Choose the next step of a rollout, from its stored state and the substrate's view of its replicas. Pure.

This is the entry to the only rolling logic in the product. A rollout goes through these parts:

    preparation    the backup, the snapshot (`snapshot_steps`) and the jobs (`jobs`), before the first replica
    replacement    one replica at a time
    pauses         what holds the next replica back
    work           waits for the work in progress of the replica that is next
    relapses       replaced replicas that fail again

The choice depends on what the substrate shows, so a step that was interrupted needs no replay: if it took effect, the
next one follows. `settling` records the result of each step.
"""

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.failures import Halted, Note
from fleetwarden.domain.identifiers import show_replica
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.protection.record import names_of
from fleetwarden.domain.releases.revisions import releases_edit
from fleetwarden.domain.releases.versions import ABORTED, COMPARED, ROLLOUTS, TARGET_CHANGED
from fleetwarden.domain.rollout_state import JobProgress, Order, Replacement, Rollout, Stage, Step, Task, Verb
from fleetwarden.domain.rollout_waits import Wait, WaitReason
from fleetwarden.domain.rollouts import data_states, pauses, preparation, relapses, snapshot_steps, stops
from fleetwarden.domain.rollouts.decisions import (
    Decision,
    halted,
    step_by,
    timed,
    wait_by,
    with_stop_undone,
    without_replacement,
)
from fleetwarden.domain.rollouts.jobs import open_job
from fleetwarden.domain.rollouts.replacement import OTHER_TOOL_WAIT, next_of_replacement, old_is_leaving
from fleetwarden.domain.rollouts.reservations import has_begun
from fleetwarden.domain.rollouts.retention import expendable
from fleetwarden.domain.rollouts.retries import paced
from fleetwarden.domain.rollouts.views import Life, Replica, Situation, View, is_in, pending_replicas
from fleetwarden.domain.rollouts.work import Work, guarded, idle_first
from fleetwarden.domain.specs.rollout import SnapshotBlock

_NO_WORK = Work()
STEP_LATENESS_S = 2.0  # how long after its deadline, or the death of its plane, a step may still take effect


def is_rolling(request: ActionRequest) -> bool:
    """Whether the request replaces all replicas."""
    return request.kind in ROLLOUTS or (request.kind == Kind.RESTART and "replica" not in request.params)


def begun(request: ActionRequest, *, returns: bool = False) -> Rollout:
    """Return the first state of the request's rollout. See `Rollout` for the field `returns`."""
    kept = request.evidence.facts.get(COMPARED)
    return Rollout(
        notes=(Note.PLACES_KEPT.of(places=names_of(kept)),) if kept else (),
        kind=request.kind,
        release=request.kind == Kind.DEPLOY or releases_edit(request),
        data=DataState.IN_USE if request.kind == Kind.ROLLBACK else DataState.UNCHANGED,
        returns=returns,
    )


def aborted(rollout: Rollout, by: str) -> Rollout:
    """Halt the rollout on a person's command. `by` names that person, and their reason.

    The data state is updated in the same change, so that no other member sees the halt with an outdated data state.
    """
    return data_states.after_abort(halted(rollout, ABORTED, Halted.ABORTED_BY_PERSON.of(by=by)))


def leaves_gap(rollout: Rollout) -> bool:
    """Whether a replica is out of service until the rollout goes on: its old copy has left, and no new copy runs."""
    return bool(rollout.stopped) or (old_is_leaving(rollout) and not rollout.has_started_new_copy)


def next_step(rollout: Rollout, view: View, situation: Situation, work: Work = _NO_WORK) -> tuple[Rollout, Step | None]:
    """Return the rollout's new state and its next step. With neither a step nor a `wait`, it has finished."""
    if rollout.stopped or situation.application.stopped:  # nothing may keep the application from serving again
        situation = replace(situation, held="", unapproved="", outage="", unawaited_outage=situation.outage)
    viewed = data_states.as_viewed(_counted(rollout, view), view, situation)
    if view.data is not None:
        viewed = stops.as_viewed(viewed, view.data)
    decision = guarded(viewed, _decide(viewed, idle_first(view, work), situation), view, situation, work)
    decision = _with_reservation(decision, view, situation)
    decision = _with_retention(decision, view, situation)
    if decision.step is None and decision.wait is None:  # only the cleanup after its jobs may be left
        decision = _job_cleanup(decision.rollout, view, situation)
    decision = paced(decision, situation.now)
    return replace(data_states.after_progress(decision.rollout), wait=decision.wait), decision.step


def _with_reservation(decision: Decision, view: View, situation: Situation) -> Decision:
    """Reserve the companions when the application begins to stop, and delay their stop during a repair."""
    rollout = decision.rollout
    if situation.occupied and decision.step is not None and decision.step.verb is Verb.STOP_DATABASES:
        return wait_by(rollout, WaitReason.HELD, situation.occupied)
    if rollout.stage is Stage.STOP and not rollout.reserved:
        return replace(decision, rollout=replace(rollout, reserved=view.stopping))
    return decision


def _with_retention(decision: Decision, view: View, situation: Situation) -> Decision:
    """Name the copies that a step may remove: any service's to make room for a new one, and its own old ones after."""
    rollout, step, data, block = decision.rollout, decision.step, view.data, situation.block.snapshot
    if step is None or data is None:
        return decision
    if (step.verb, step.job) == (Verb.RUN_TASK, Task.CHECK):
        copies = expendable(data.stored.values(), situation.needed, keep=1)
    elif step.verb is Verb.TIDY and rollout.release and Task.COPY in rollout.tasks:
        copies = expendable([data.stored.get(data.owner, ())], situation.needed, (block or SnapshotBlock()).keep)
    else:
        return decision
    return replace(decision, step=replace(step, expendable=copies))


def _counted(rollout: Rollout, view: View) -> Rollout:
    """Count the updated replicas. The first turn also notes which replicas were ready, and which are to restart."""
    is_first_turn = not rollout.total
    if is_first_turn:
        # A rollback that restores a snapshot stops every replica, even one that already runs the wanted revision.
        restores_data = view.data is not None and view.data.task is Task.RESTORE
        restarts = tuple(each.id for each in view.replicas) if restores_data or rollout.kind == Kind.RESTART else ()
        ready = tuple(each.id for each in view.replicas if is_in(each.old, Life.READY))
        rollout = replace(rollout, restarts=restarts, ready_before=ready)
    total = len(view.replicas)
    return replace(rollout, total=total, updated=total - len(pending_replicas(rollout, view)))


def _decide(rollout: Rollout, view: View, situation: Situation) -> Decision:
    """Choose the rollout's next step.

    Finish the replica or job in progress first. Then end a halted rollout, or else go on to the next replica.
    """
    if view.failure is not None:
        rollout = halted(rollout, view.failure.code, view.failure.reason)
    rollout, relapse = relapses.judged(rollout, view, situation)
    if rollout.replacement is not None:
        replica = next((each for each in view.replicas if each.id == rollout.replica), None)
        if replica is not None:
            return _continue_replica(rollout, replica, view, situation)
        removed = Halted.REPLICA_REMOVED.of(replica=show_replica(rollout.replica))
        rollout = without_replacement(halted(rollout, TARGET_CHANGED, removed))
    job = open_job(rollout, view.jobs)
    if job is not None:  # even a halted rollout waits for its job
        return preparation.continue_job(rollout, job, situation)
    if rollout.halt is not None:
        return _after_halt(rollout, view, situation)
    return _between_replicas(rollout, relapse, view, situation)


def _continue_replica(rollout: Rollout, replica: Replica, view: View, situation: Situation) -> Decision:
    """Go on with the replacement in progress, unless its old copy has come back and is recovering its data."""
    if replica.old is not None and replica.old.denied:  # the engine has refused to stop the old copy
        rollout = with_stop_undone(rollout)
    came_back = replica.old is not None and replica.old.returned and not rollout.has_started_new_copy
    if came_back and rollout.halt is None:
        waiting = pauses.for_recovering_copy(rollout, view, situation)
        if waiting is not None:
            return waiting
    return next_of_replacement(rollout, replica, view, situation)


def _between_replicas(rollout: Rollout, relapse: Wait | None, view: View, situation: Situation) -> Decision:
    """Finish, wait, or begin the next replica. `relapse` is the wait for a replaced replica that fails again."""
    pending = pending_replicas(rollout, view)
    if view.prepared and not pending:
        return _after_last_replica(rollout, relapse, view)
    if held := pauses.hold(rollout, situation):
        return Decision(rollout=rollout, wait=held)
    if not view.prepared:
        return wait_by(rollout, WaitReason.PULL, view.preparing) if view.preparing else step_by(rollout, Verb.PREPARE)
    if examining := preparation.examination(rollout, view):
        return examining
    if situation.occupied and not (has_begun(rollout) or situation.application.stopped):
        return wait_by(rollout, WaitReason.HELD, situation.occupied)
    if waiting := pauses.before_next_replica(rollout, relapse, view, situation):
        return waiting
    if situation.unapproved:
        return wait_by(rollout, WaitReason.APPROVAL, situation.unapproved)
    is_before_first_replica = not (rollout.replacing or rollout.replaced)
    if is_before_first_replica:
        decision = pauses.for_recovering_copy(rollout, view, situation) or preparation.decide(rollout, view, situation)
        if decision.step is not None or decision.wait is not None or decision.rollout.halt is not None:
            return decision
        rollout = decision.rollout
    return _begin_replica(rollout, _first_to_replace(pending, view), view, situation)


def _after_last_replica(rollout: Rollout, relapse: Wait | None, view: View) -> Decision:
    """Clean up after the copy, which was put off so as not to lengthen the downtime, and then finish."""
    tidying = None if view.data is None or not rollout.tasks else snapshot_steps.tidy(rollout, view.data)
    return tidying or preparation.examination(rollout, view) or Decision(rollout=rollout, wait=relapse)


def _first_to_replace(pending: list[Replica], view: View) -> Replica:
    """Choose the next replica to replace. Replicas with two copies go first, those of an earlier action foremost.

    Among equals, a replica that is not ready goes first, unless the substrate prescribes the order.
    """
    leftovers = [each for each in pending if each.leftover]
    candidates = leftovers or [each for each in pending if each.new is not None] or pending
    failed = [each for each in candidates if not view.ordered and not is_in(each.old, Life.READY)]
    return (failed or candidates)[0]


def _begin_replica(rollout: Rollout, replica: Replica, view: View, situation: Situation) -> Decision:
    """Begin to replace the replica. Its new copy starts first if the substrate wants that, and the old copy works."""
    beside = view.start_first and is_in(replica.old, Life.READY, Life.STARTING)
    replacement = Replacement(replica=replica.id, order=Order.START_FIRST if beside else Order.STOP_FIRST)
    # The pauses up to the present count are over. Before the first replacement, that count has only replicas that an
    # earlier rollout has updated, and those skip no pause.
    passed = rollout.updated if rollout.replaced else 0
    rollout = replace(rollout, promoted=max(rollout.promoted, passed))
    return next_of_replacement(_replacing(rollout, replacement), replica, view, situation)


def _replacing(rollout: Rollout, replacement: Replacement) -> Rollout:
    """Record the replacement that begins. From here on, a rollback counts its application's restore as its own."""
    rollout = replace(rollout, replacement=replacement, replacing=True)
    return rollout if rollout.release else data_states.after_progress(rollout)


def _after_halt(rollout: Rollout, view: View, situation: Situation) -> Decision:
    """End a halted rollout so that no replica stays stopped, and none starts on the data of another revision.

    After a stop for a snapshot, restore the data if that is due. Then start the old replicas again, or replace them if
    they no longer fit the data.
    """
    data, application = view.data, situation.application
    if data is None:  # the rollout does not stop for a snapshot, so nothing is left to do
        return Decision(rollout=rollout)
    has_got_ready = not rollout.stopped_at and any(is_in(each.new, Life.PENDING) for each in view.replicas)
    if has_got_ready and (tidying := snapshot_steps.tidy(rollout, replace(data, tidy=False))):
        return tidying
    if restoring := snapshot_steps.after_halt(rollout, data, application, situation.now):
        return restoring
    left = (each for each in view.replicas if each.id in rollout.stopped and each.id not in rollout.replaced)
    replica = next((each for each in left if is_in(each.old, Life.EXITED, Life.PENDING)), None)
    if replica is None or not (rollout.is_one_way or rollout.awaits_restore(application.data)):
        return snapshot_steps.start_again(rollout, data, application, situation.now)
    rollout = replace(rollout, stage=Stage.REPLACE)
    if Stage.REPLACE in application.holds:
        return Decision(rollout=rollout, wait=application.holds[Stage.REPLACE])
    return next_of_replacement(_replacing(rollout, Replacement(replica=replica.id)), replica, view, situation)


def _job_cleanup(rollout: Rollout, view: View, situation: Situation) -> Decision:
    """Retry a job's failed cleanup, or reset the images of the jobs. If neither is due, finish the rollout.

    This comes last, so that no replica waits for the retries of a cleanup.
    """
    untidy_jobs = [name for name in rollout.untidy if name]  # "" stands for the snapshot tasks
    if untidy_jobs and rollout.replaced and rollout.halt is None:
        return step_by(rollout, Verb.END_JOB, untidy_jobs[0])
    if not (view.stale_jobs and _takes_jobs_back(rollout, situation)):
        return Decision(rollout=rollout)
    if rollout.halt is not None and rollout.halt.code == TARGET_CHANGED:  # `compose up` may be replacing the jobs too
        rollout, waited = timed(rollout, WaitReason.OTHER_TOOL, situation.now)
        if waited < OTHER_TOOL_WAIT:
            return wait_by(rollout, WaitReason.OTHER_TOOL, "its jobs")
    return step_by(rollout, Verb.RESET_JOBS)


def _takes_jobs_back(rollout: Rollout, situation: Situation) -> bool:
    """Whether this rollout has to reset the jobs to the image of the revision that serves.

    Otherwise `docker compose up` would run a job of the abandoned release. A rollback that goes through resets the
    jobs, and so does a deploy that has halted after a job.
    """
    if situation.block.reversible is True or rollout.tried_job_reset:
        return False
    goes_through = rollout.halt is None or rollout.has_begun_restore  # a halt does not stop a restore that has begun
    if goes_through:
        return rollout.kind == Kind.ROLLBACK
    # A member that has only waited for a job leaves the job to the member that has run it.
    ran_job_itself = rollout.ran_job or JobProgress.FAILED in rollout.jobs.values()
    return ran_job_itself or bool(rollout.jobs and rollout.replacing)
