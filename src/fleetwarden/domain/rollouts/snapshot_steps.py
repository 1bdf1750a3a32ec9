"""Choose the steps that copy a service's data before a release, and that restore the data. Pure.

    deploy:    check, get ready, stop every replica, copy, [jobs, replicas]
    its halt:  stop every replica, restore, start the old replicas      (only while the data is CHANGED)
    rollback:  check, stop every replica, restore, [replicas]           (or copy, if it keeps the data)

The companions, such as the application's own databases, stop just before each copy or restore, and start just after it.

Every task can be run again. A restore first copies the data that it replaces. Once begun, a restore is completed
whatever else happens, so the plane starts nothing on half of the data. If somebody else does, the restore is repeated.
"""

from msgspec.structs import replace

from fleetwarden.domain.failures import Halted, Note
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import CompanionState, DataState
from fleetwarden.domain.protection.record import Protection, names_of
from fleetwarden.domain.reasons import Reason, untyped
from fleetwarden.domain.releases.turns import Proceed
from fleetwarden.domain.releases.versions import INCOMPLETE, SNAPSHOT, SNAPSHOT_FAILED
from fleetwarden.domain.rollout_state import Failed, Restore, Rollout, Stage, Step, Task, Verb
from fleetwarden.domain.rollout_waits import WaitReason, wait_for
from fleetwarden.domain.rollouts.decisions import Decision, halted, noted, step_by, wait_by, with_data
from fleetwarden.domain.rollouts.jobs import JobState
from fleetwarden.domain.rollouts.report import notes_on
from fleetwarden.domain.rollouts.snapshots import PUT_BACK, REPEATS, SOURCE, Data, Run, snapshot_id
from fleetwarden.domain.rollouts.stops import companions_may_run
from fleetwarden.domain.rollouts.views import Replica

RETRY_AFTER: Micros = 15 * SECOND
REPEATS_MAX = 3  # for a writer that is no container, since each repeat sets all the data aside again
CHECK_FACTOR = 6  # times the timeout, since a check makes the first pass of the copy while the service still runs
_UNDOING = (DataState.CHANGED, DataState.RESTORED, DataState.NOT_RESTORED, DataState.ACCEPTED)


def before_jobs(
    rollout: Rollout, data: Data, replicas: tuple[str, ...], first: Replica, application: Proceed, now: Micros
) -> Decision:
    """Check the data, stop the replicas, and then copy the data or restore it.

    The decision has neither a step nor a wait once all that is done. `replicas` has the ids of the replicas to stop,
    and `first` is the one to replace first.
    """
    task = data.task
    if data.refusal and rollout.data is not DataState.RESTORING:
        return _give_up(rollout, Halted.SNAPSHOT_REFUSED.of(obstacle=data.refusal))
    if data.obstacle and not rollout.stopped:
        return _give_up(rollout, Halted.SNAPSHOT_REFUSED.of(obstacle=data.obstacle))
    if data.runs and Task.CHECK not in rollout.tasks:
        rollout = replace(rollout, stage=Stage.CHECK)
        return _held(rollout, application) or _check_or_copy(rollout, Task.CHECK, data, now)
    if task in rollout.tasks:
        return _after_task(rollout, data, now)
    copies_beside_writer = task is Task.COPY and data.runs and data.writer
    if copies_beside_writer and data.runs[task].state is not JobState.ABSENT:  # the copy has begun
        return _give_up(rollout, Halted.WRITER_STARTED.of(writer=data.writer))
    if not rollout.stopped and (preparing := _get_ready(rollout, data, first, application)):
        return preparing
    if data.active or not rollout.stopped:
        rollout = replace(rollout, stage=Stage.STOP)
        return _held(rollout, application) or _stop(_with_stopped(rollout, data, replicas, now), data, now)
    if not data.runs:  # this member has no data of its own, and only had to stop
        return Decision(rollout=rollout)
    rollout = replace(rollout, stage=Stage.COPY)
    if held := _held(rollout, application):
        return held
    if companions_may_run(rollout, data):
        return _stop(rollout, data, now, Verb.STOP_DATABASES)
    if task is Task.COPY:
        return _check_or_copy(rollout, task, data, now)
    return _restore(rollout, data, application, now)


def _get_ready(rollout: Rollout, data: Data, first: Replica, application: Proceed) -> Decision | None:
    """Create the first new copy and start the helpers while the replicas still serve. Return None once that is done."""
    if data.task is not Task.COPY:
        return None
    rollout = replace(rollout, stage=Stage.READY)
    if held := _held(rollout, application):
        return held
    if rollout.release and first.new is None and not first.leftover:
        return Decision(rollout=rollout, step=Step(verb=Verb.CREATE, replica=first.id))
    return step_by(rollout, Verb.STAND_BY) if data.runs and Verb.STAND_BY not in rollout.begun_at else None


def _after_task(rollout: Rollout, data: Data, now: Micros) -> Decision:
    """Bring the companions back after a snapshot task.

    A restore's locks have to be removed first, but a copy's cleanup can follow the replicas.
    """
    unlocking = tidy(rollout, data) if data.task is Task.RESTORE else None
    return unlocking or _start_databases(rollout, data) or _put_back(rollout, data, now) or Decision(rollout=rollout)


def after_halt(rollout: Rollout, data: Data, application: Proceed, now: Micros) -> Decision | None:
    """Restore the data after a halt, either to undo a deploy or to complete a rollback.

    Return the next step or wait, or None once replicas may start on the data.
    """
    if rollout.release:
        is_undoing = bool(rollout.stopped) and rollout.data in _UNDOING and rollout.stage < Stage.RESUME
        restore_is_due = is_undoing and rollout.data is DataState.CHANGED and Task.COPY in rollout.tasks
    else:
        is_undoing = False
        restore_is_due = rollout.awaits_restore(application.data) and bool(data.runs)
    is_restoring = rollout.data is DataState.RESTORING
    # No old replica may run until the undo or the restore is over.
    if data.active and (is_undoing or restore_is_due or is_restoring):
        return _stop(rollout, data, now)
    if not (restore_is_due or is_restoring):
        return tidy(rollout, data) or _start_databases(rollout, data)
    rollout = replace(rollout, stage=Stage.UNDO if rollout.release else Stage.COPY)
    held = _held(rollout, application)
    if restore_is_due and held is not None:  # a restore that has begun waits for no other member
        return held
    if companions_may_run(rollout, data):
        return _stop(rollout, data, now, Verb.STOP_DATABASES)
    return _restore(rollout, data, application, now)


def start_again(rollout: Rollout, data: Data, application: Proceed, now: Micros) -> Decision:
    """Start the replicas that a halted rollout has stopped for a snapshot. If none is stopped, finish the rollout."""
    if not rollout.stopped:
        return Decision(rollout=rollout)
    if data.stopping:
        return wait_by(rollout, WaitReason.STOP)
    rollout = replace(rollout, stage=Stage.RESUME)
    if held := _held(rollout, application):
        return held
    return step_by(replace(rollout, begun_at={Verb.START_ALL: now, **rollout.begun_at}), Verb.START_ALL)


def _held(rollout: Rollout, application: Proceed) -> Decision | None:
    """Wait if another member of the application has to go first in the rollout's stage."""
    return (
        Decision(rollout=rollout, wait=application.holds[rollout.stage]) if rollout.stage in application.holds else None
    )


def tidy(rollout: Rollout, data: Data) -> Decision | None:
    """Remove what the tasks have left behind. Return None if nothing is left, or if that cleanup has failed before."""
    cleanup_has_failed = "" in rollout.untidy  # "" stands for the tasks
    is_tidy = data.tidy and not rollout.locked
    return None if is_tidy or cleanup_has_failed else step_by(rollout, Verb.TIDY)


def _start_databases(rollout: Rollout, data: Data) -> Decision | None:
    """Start the databases that the rollout has stopped, and wait for them. Return None once they run."""
    if rollout.companions is CompanionState.RUNNING:
        return None
    if data.companion_start is JobState.RUNNING or data.stopping:
        return wait_by(rollout, WaitReason.DATABASE, "stop" if data.stopping else "start")
    return step_by(rollout, Verb.START_DATABASES)


def _put_back(rollout: Rollout, data: Data, now: Micros) -> Decision | None:
    """Take a restore back if a server does not start on its files. That is a restore of the data that was set aside."""
    if not data.rejected_by or rollout.data is not DataState.RESTORED:
        return None
    evidence = {name: value for name, value in rollout.evidence.items() if name != REPEATS}
    undoing = replace(rollout, tasks=(Task.CHECK,), notes=(), left=(), evidence=evidence | {PUT_BACK: data.rejected_by})
    return _stop(with_data(undoing, DataState.RESTORING), data, now, Verb.STOP_DATABASES)


def _give_up(rollout: Rollout, reason: Reason, code: str = SNAPSHOT_FAILED) -> Decision:
    """Halt the rollout before its first replica, and clean up after the tasks."""
    return step_by(halted(rollout, code, reason), Verb.TIDY)


def _with_stopped(rollout: Rollout, data: Data, replicas: tuple[str, ...], now: Micros) -> Rollout:
    """Record the replicas that the rollout is about to stop, and must leave running. Only the first stop counts."""
    if rollout.stopped:
        return rollout
    quiet_until = now + int(data.timeout_s * SECOND)
    return replace(rollout, stopped=replicas, stopped_at=now, quiet_until=quiet_until, paths=data.paths)


def _stop(rollout: Rollout, data: Data, now: Micros, verb: Verb = Verb.STOP_ALL) -> Decision:
    """Stop every replica or every database, or wait for a stop that is in progress.

    A failed stop normally halts the rollout. The stop before a restore cannot be given up, so it is retried here every
    `RETRY_AFTER`, and the rollout is stalled meanwhile.
    """
    refusal = (data.refusal or rollout.restore.refusal)[:300]
    rollout = replace(rollout, restore=replace(rollout.restore, refusal=refusal))
    stall = wait_for(WaitReason.STOP_FAILED, refusal) if refusal else None
    began = rollout.begun_at.get(verb)
    if data.stopping and began is not None:
        wait = wait_for(WaitReason.STOP) if verb is Verb.STOP_ALL else wait_for(WaitReason.DATABASE, "stop")
        return Decision(rollout=rollout, wait=stall or wait)
    if stall is not None and began is not None and now - began < RETRY_AFTER:
        return Decision(rollout=rollout, wait=stall)
    stopping = step_by(replace(rollout, begun_at={**rollout.begun_at, verb: now}), verb)
    return replace(stopping, wait=stall)


def _check_or_copy(rollout: Rollout, task: Task, data: Data, now: Micros) -> Decision:
    """Begin the check or the copy, wait for it, or record its result.

    Neither task changes the data, so any failure simply halts the rollout.
    """
    run = data.runs[task]
    limit_s = data.timeout_s * (CHECK_FACTOR if task is Task.CHECK else 1)
    if run.state is JobState.RUNNING and _age(rollout, now) > limit_s * SECOND:
        return _give_up(rollout, Halted.TASK_OVERDUE.of(task=task.value, limit_s=f"{limit_s:g}"))
    if run.state is JobState.RUNNING:
        return wait_by(rollout, WaitReason.TASK, task)
    if data.writer and task is Task.COPY:
        return _give_up(rollout, Halted.WRITER_IS_RUNNING.of(writer=data.writer))
    if run.state is JobState.ABSENT:
        return _begin(rollout, task, now)
    if run.failure:
        reason = (Halted.DATA_NOT_COPIED if data.task is Task.COPY else Halted.DATA_NOT_RESTORED).of(error=run.failure)
        return _give_up(rollout, reason, INCOMPLETE if run.how is Failed.INTERRUPTED else SNAPSHOT_FAILED)
    rollout = replace(rollout, tasks=(*rollout.tasks, task))
    if task is Task.CHECK:
        return step_by(rollout, Verb.TIDY)
    made = snapshot_id(data.key, task)
    log = (*rollout.log, f"copied its data to the snapshot {made}")
    return _after_task(replace(rollout, log=log, evidence={**rollout.evidence, SNAPSHOT: made}), data, now)


def _restore(rollout: Rollout, data: Data, application: Proceed, now: Micros) -> Decision:
    """Begin the restore, wait for it, or deal with its result."""
    run = data.runs[Task.RESTORE]
    if run.state is not JobState.ABSENT:  # a restore has begun, even if the stored state does not say so
        rollout = with_data(rollout, DataState.RESTORING)
    if run.failure:
        rollout = replace(rollout, restore=replace(rollout.restore, failure=run.failure, how=run.how))
    if run.state is JobState.RUNNING:
        return _await_restore(rollout, data, now)
    if data.writer:
        # A rollback may be given up until a member has touched the data.
        may_be_given_up = rollout.data is DataState.IN_USE and not rollout.awaits_restore(application.data)
        return wait_by(
            rollout, WaitReason.WRITER_BEFORE_ROLLBACK if may_be_given_up else WaitReason.WRITER, data.writer
        )
    if run.state is JobState.ENDED and not (run.failure or run.spoilt_by):
        return step_by(_taken_back(rollout) if PUT_BACK in rollout.evidence else _restored(rollout, data), Verb.TIDY)
    if run.how is Failed.NO_SOURCE:
        ended = with_data(replace(rollout, tasks=(*rollout.tasks, Task.RESTORE)), DataState.NOT_RESTORED)
        ended = noted(ended, Note.SNAPSHOT_GONE.of(error=run.failure))  # an earlier halt keeps its own reason
        return _give_up(ended, Halted.DATA_NOT_RESTORED.of(error=run.failure))
    rollout = replace(rollout, locked=tuple(sorted({*rollout.locked, *data.to_lock})))
    if rollout.data is DataState.RESTORING:
        return _restore_again(rollout, run, now)
    return _begin(with_data(rollout, DataState.RESTORING), Task.RESTORE, now)


def _await_restore(rollout: Rollout, data: Data, now: Micros) -> Decision:
    """Wait for a running restore. After a failure, the stall lasts through the retries."""
    if rollout.restore.retries and rollout.restore.failure:
        return wait_by(rollout, WaitReason.RESTORE_FAILED, rollout.restore.failure)
    if _is_overdue(rollout, data, now):
        return wait_by(rollout, WaitReason.RESTORE_OVERDUE)
    return wait_by(rollout, WaitReason.TASK, Task.RESTORE)


def _restore_again(rollout: Rollout, run: Run, now: Micros) -> Decision:
    """Repeat a restore that has failed, that a writer has spoilt, or whose container is gone."""
    failure = run.failure or rollout.restore.refusal
    repeats = rollout.evidence.get(REPEATS, 0)
    has_unknown_writer = run.how is Failed.DIFFERS and not run.spoilt_by
    if has_unknown_writer and repeats >= REPEATS_MAX:
        return wait_by(rollout, WaitReason.RESTORE_GIVEN_UP, failure)
    if failure and _age(rollout, now) < RETRY_AFTER:
        return wait_by(rollout, WaitReason.RESTORE_FAILED, failure)
    if run.spoilt_by or run.how is Failed.DIFFERS:
        note = Note.RESTORE_REPEATED.of(writer=run.spoilt_by or "another program")
        rollout = noted(replace(rollout, evidence={**rollout.evidence, REPEATS: repeats + 1}), note)
    if not failure:
        return _begin(rollout, Task.RESTORE, now)
    retried = replace(rollout, restore=replace(rollout.restore, retries=rollout.restore.retries + 1))
    # A stalled rollout stays stalled during the retry. Any other stalls in its next turn, which also sends the notice.
    stall = wait_for(WaitReason.RESTORE_FAILED, failure) if rollout.restore_stalled else None
    return replace(_begin(retried, Task.RESTORE, now), wait=stall)


def _restored(rollout: Rollout, data: Data) -> Rollout:
    """Record a restore that has succeeded. Say where the newer files are, and name each place that it has left."""
    source, record = rollout.evidence.get(SOURCE), rollout.protection or Protection()
    left = tuple(dict.fromkeys((*(each.name for each in record.unprovable), *data.changed, *data.spared)))
    notes = []
    if data.set_aside != 0:
        aside = snapshot_id(data.key, Task.RESTORE)
        notes += [Note.DATA_RESTORED.of(source=source, aside=aside), Note.NEWER_FILES_KEPT.of()]
    elif not left:
        notes.append(Note.DATA_EQUALLED_SNAPSHOT.of(source=source) if source else Note.DATA_UNCHANGED.of())
    notes += notes_on(record.unprovable)
    if data.changed:
        notes.append(Note.PLACES_CHANGED.of(places=names_of(data.changed)))
    if data.spared:
        notes.append(Note.PLACES_SPARED.of(places=names_of(data.spared), source=source))
    done = replace(rollout, tasks=(*rollout.tasks, Task.RESTORE), restore=Restore(), left=left)
    return with_data(noted(done, *notes, *map(untyped, data.caveats)), DataState.RESTORED)


def _taken_back(rollout: Rollout) -> Rollout:
    """Record that the data is again as it was before the restore, and fail the rollback."""
    done = replace(rollout, tasks=(*rollout.tasks, Task.RESTORE), restore=Restore())
    reason = Halted.SERVER_REJECTED_DATA.of(server=rollout.evidence[PUT_BACK])
    return halted(with_data(done, DataState.NOT_RESTORED), SNAPSHOT_FAILED, reason)


def _begin(rollout: Rollout, task: Task, now: Micros) -> Decision:
    """Decide to start the task. Record when it began, and forget why an earlier attempt was refused."""
    begun_at = {**rollout.begun_at, Verb.RUN_TASK: now}
    restore = replace(rollout.restore, refusal="")
    return step_by(replace(rollout, begun_at=begun_at, restore=restore), Verb.RUN_TASK, task)


def _age(rollout: Rollout, now: Micros) -> Micros:
    """Return the time since the latest task began."""
    return now - rollout.begun_at.get(Verb.RUN_TASK, now)


def _is_overdue(rollout: Rollout, data: Data, now: Micros) -> bool:
    """Whether the latest task has run for longer than the snapshot's timeout."""
    return _age(rollout, now) > data.timeout_s * SECOND
