"""The steps that copy a service's data before a release, and restore it. Pure.

    deploy:    check, stop every replica, copy, [jobs, replicas]
    its halt:  stop every replica, restore, start the old ones      (until a new one may have served)
    rollback:  check, stop every replica, restore, [replicas]

Every task can be run again. A restore first copies the data that it replaces, and once begun it is completed whatever
else happens, so the plane starts nothing on half of it. If somebody else does, it is repeated.

No replica starts on data that belongs to another revision. Once a new replica may have served, or a rollback has begun
its restore, the rollout is one-way: a halt then replaces the stopped replicas too, instead of starting them.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum, auto

from msgspec.structs import replace

from fleetwarden.domain.identifiers import SECOND, Micros, digest
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Halt, Rollout, Stage, Step, Task, Verb
from fleetwarden.domain.rollouts.jobs import JobState
from fleetwarden.domain.rollouts.members import Others
from fleetwarden.domain.rollouts.versions import INCOMPLETE, SNAPSHOT, SNAPSHOT_FAILED, UNCOVERED_DATA, UNRESTORED
from fleetwarden.domain.sentences import prose

__all__ = [
    "FAILURE",
    "REPEATS",
    "SOURCE",
    "Data",
    "Failed",
    "Run",
    "Snapshot",
    "after_halt",
    "before_jobs",
    "data_state",
    "is_one_way",
    "left_removed",
    "restarted",
    "snapshot_id",
    "stall_accepted",
    "stall_report",
    "with_writes",
]

RETRY_AFTER: Micros = 15 * SECOND
REPEATS_MAX = 3  # for a writer that is no container, since each repeat sets all the data aside again
# In a rollout's evidence:
REPEATS = "restore_repeats"  # how often a writer has spoilt its restore
SOURCE = "restore_source"  # the snapshot that a restore takes
FAILURE = "restore_failure"  # the `cause` of its restore's last failure, and `how` that has failed
_Next = tuple[Rollout, Step | None]


class Snapshot(Record):
    """A stored copy, with the revision that ran on it. `replaced`: a restore has set this data aside."""

    id: str
    at: Micros
    version: str
    definition: str
    paths: tuple[str, ...]
    replaced: bool
    volume: str
    size_kb: int | None = None
    complete: bool = True
    unique_writes: bool = False  # it may hold writes that exist nowhere else, so only a person removes it


class Failed(StrEnum):
    """How a task has failed."""

    INTERRUPTED = auto()  # as by a reboot
    NO_SOURCE = auto()  # the snapshot to restore is gone, and the data is untouched
    UNTOUCHED = auto()  # a restore could not set the data aside, so it has not changed that
    DIFFERS = auto()  # something else has changed the data during a restore
    OTHERWISE = auto()


class Run(Record):
    """The latest run of a task."""

    state: JobState = JobState.ABSENT
    failure: str = ""
    how: Failed | None = None
    spoilt_by: str = ""  # a writer that has run during this restore, or since it failed


class Data(Record):
    """`runs` is empty for a member of an application that only has to stop."""

    key: str  # of the action
    runs: Mapping[Task, Run] = {}
    paths: tuple[str, ...] = ()
    uncovered: bool = False  # it may also keep data outside its application, as in a database server
    timeout_s: float = 0.0
    refusal: str = ""  # of the stop
    obstacle: str = ""
    active: bool = False  # a replica runs, or would after a reboot
    stopping: bool = False
    started: str = ""  # an old replica that has run since the last stop
    writer: str = ""  # a running container that can write to it
    tidy: bool = True  # no task has left anything behind
    unique_writes: bool = False  # of the copy that its restore sets aside; see `Snapshot`
    caveats: tuple[str, ...] = ()  # what its restore cannot bring back


def snapshot_id(key: str, task: Task) -> str:
    return digest([key, task])[-10:]


def with_writes(rollout: Rollout, data: Data) -> Rollout:
    """Note the writes since the copy that a restore would miss, or those of an old replica that somebody has started.

    The latter are not set aside unasked.
    """
    rollout = replace(rollout, uncovered=True) if data.uncovered and rollout.stopped_at else rollout
    copied = Task.COPY in rollout.tasks or not data.runs
    restored = rollout.restoring or Task.RESTORE in rollout.tasks
    known = rollout.resumed or restored or Verb.START_ALL in rollout.done_at
    if known or not (data.started and rollout.release and rollout.stopped and copied):
        return rollout
    note = f"{data.started} was started after the copy, so its data is not restored unasked"
    return replace(rollout, resumed=True, notes=(*rollout.notes, note))


def is_one_way(rollout: Rollout, others: Others) -> bool:
    """Its own data decides, if a deploy has restored it or a rollback could not."""
    untouched = Task.RESTORE in rollout.tasks and not rollout.owns_data
    ours = rollout.owns_data or others.one_way or (rollout.has_new_copy and others.served)
    return bool(rollout.stopped) and ours and not (untouched or rollout.overruled)


def data_state(rollout: Rollout) -> str:
    """Describe the data of a rollout that has stalled on it, and name the copy that has the right data."""
    if rollout.is_stuck_one_way:
        return "its data belongs to another version"
    source = rollout.evidence.get(SOURCE) or rollout.evidence.get(SNAPSHOT)
    untouched = not rollout.restoring or rollout.evidence.get(FAILURE, {}).get("how") == Failed.UNTOUCHED
    state = "its data is not restored" if untouched else "its data may be empty or half restored"
    return f"{state}, and the snapshot {source} has the data to restore" if source else state


def stall_report(rollout: Rollout) -> str:
    """The cause of a stalled restore, and the state of its data."""
    cause = rollout.waiting or rollout.refused or rollout.evidence.get(FAILURE, {}).get("cause", "")
    return prose(cause, data_state(rollout))


def stall_accepted(rollout: Rollout, why: str) -> Rollout:
    """A person has dealt with a restore that has stalled, or lets the stopped replicas start on the data as it is."""
    if rollout.is_stuck_one_way:
        notes = *rollout.notes, f"its stopped replicas were started on the data of another version by {why}"
        return replace(rollout, overruled=True, one_way=False, notes=notes, rejection=None, needs_person=False)
    done = replace(rollout, tasks=(*rollout.tasks, Task.RESTORE), restored=True)
    done = replace(done, notes=(*rollout.notes, f"its restore was ended by {why}"))
    if rollout.paths:  # its incident stays open, since nothing has compared the data with the copy
        state = data_state(rollout)
        evidence = {FAILURE: {"cause": rollout.waiting}, **rollout.evidence, UNRESTORED: state}
        done = replace(done, notes=(*done.notes, state), evidence=evidence)
    stage = rollout.stage if rollout.restoring else Stage.RESUME  # past the stop that keeps failing
    return replace(done, stage=stage, restoring=False, refused="", waiting="", needs_person=False)


def left_removed(rollout: Rollout) -> str:
    """The state and the remedy if an ended rollout has lost its stopped replicas, as to a prune. Else ""."""
    if not set(rollout.stopped) - set(rollout.replaced) or rollout.halt is None:
        return ""
    lost, copy = "it was removed or undeclared while it was stopped for a snapshot", rollout.evidence.get(SNAPSHOT)
    if rollout.restoring:
        return f"{lost}, and its data may be half restored. Restore it from its snapshot before you start it"
    if not rollout.release:
        state = "was restored" if Task.RESTORE in rollout.tasks or rollout.replacing else "may not be restored yet"
        return f"{lost}, and its data {state}. Its tag may still name the failed image, so check it before a start"
    if rollout.jobs or rollout.replacing or not rollout.paths:  # then another member has the data
        kept = f" (the snapshot {copy} has the earlier data)" * bool(copy)
        step = "Start the new version: docker compose pull && docker compose up -d"
        return f"{lost}, and its data may be migrated{kept}. {step}"
    step = "Start it, but not on the untried image: docker compose up -d --pull never"
    return f"{lost}, before its data was changed. {step}"


def before_jobs(rollout: Rollout, data: Data, others: Others, now: Micros) -> _Next | None:
    """None once the data is copied or, in a rollback, restored."""
    task = Task.COPY if rollout.release else Task.RESTORE
    if obstacle := (not rollout.restoring and data.refusal) or (not rollout.stopped and data.obstacle):
        return _halted(rollout, obstacle)
    if data.runs and Task.CHECK not in rollout.tasks:
        return _held(rollout, Stage.CHECK, others) or _run(replace(rollout, stage=Stage.CHECK), Task.CHECK, data, now)
    copying = task is Task.COPY and data.runs and data.runs[task].state is not JobState.ABSENT
    if task not in rollout.tasks and data.writer and copying:
        return _halted(rollout, f"{data.writer} was started during the copy")
    if task not in rollout.tasks and (data.active or not rollout.stopped):
        return _held(rollout, Stage.STOP, others) or _stop(replace(rollout, stage=Stage.STOP), data, now)
    if data.runs and task not in rollout.tasks:
        return _held(rollout, Stage.COPY, others) or _run(replace(rollout, stage=Stage.COPY), task, data, now)
    return _tidied(rollout, data)


def after_halt(rollout: Rollout, data: Data, others: Others, now: Micros) -> _Next | None:
    """The restore that undoes a deploy, or completes a rollback. None once a replica can start on the data."""
    touched = rollout.jobs or rollout.replacing or others.changed
    undoes = rollout.release and rollout.stopped and touched and not (rollout.has_served or others.served)
    due = (Task.COPY in rollout.tasks if rollout.release else bool(data.runs)) and Task.RESTORE not in rollout.tasks
    completes = rollout.one_way and due and not rollout.release
    if (undoes and rollout.stage < Stage.RESUME) or completes or rollout.restoring:
        if data.active:
            return _stop(rollout, data, now)
        if due or rollout.restoring:
            stage = Stage.UNDO if rollout.release else Stage.COPY
            held = None if rollout.restoring else _held(rollout, stage, others)
            return held or _run(replace(rollout, stage=stage), Task.RESTORE, data, now)
    return _tidied(rollout, data)


def restarted(rollout: Rollout, data: Data, others: Others, now: Micros) -> _Next:
    """Without a step or a wait, the replicas that it has not replaced run again."""
    if not rollout.stopped:
        return rollout, None
    if data.stopping:
        return _stop(rollout, data, now)
    resuming = replace(rollout, stage=Stage.RESUME, done_at={Verb.START_ALL: now, **rollout.done_at})
    return _held(rollout, Stage.RESUME, others) or (resuming, Step(verb=Verb.START_ALL))


def _tidied(rollout: Rollout, data: Data) -> _Next | None:
    return None if data.tidy or "" in rollout.untidy else (rollout, Step(verb=Verb.TIDY))


def _held(rollout: Rollout, stage: Stage, others: Others) -> _Next | None:
    return (replace(rollout, stage=stage, waiting=others.holds[stage]), None) if stage in others.holds else None


def _halted(rollout: Rollout, reason: str, code: str = SNAPSHOT_FAILED) -> _Next:
    halt = Halt(code=code, reason=f"nothing was replaced, since {reason}"[:1000])
    return replace(rollout, halt=rollout.halt or halt), Step(verb=Verb.TIDY)


def _stop(rollout: Rollout, data: Data, now: Micros) -> _Next:
    """Only the stop before a restore gets here after a failure. It stays stalled, so that people are notified once."""
    refusal = data.refusal or rollout.refused
    rollout = replace(rollout, refused=refusal[:300], needs_person=bool(refusal))
    if data.stopping and rollout.stopped:
        return replace(rollout, waiting="waiting for its replicas to exit"), None
    if refusal and now - rollout.done_at.get(Verb.STOP_ALL, 0) < RETRY_AFTER:
        return replace(rollout, waiting=f"the stop before its restore has failed, and is retried; {refusal}"), None
    return replace(rollout, done_at={**rollout.done_at, Verb.STOP_ALL: now}), Step(verb=Verb.STOP_ALL)


def _run(rollout: Rollout, task: Task, data: Data, now: Micros) -> _Next:
    if task is Task.RESTORE:
        return _restore(rollout, data, now)
    run = data.runs[task]
    if run.state is JobState.RUNNING and _age(rollout, now) > data.timeout_s * SECOND:
        return _halted(rollout, f"the {task} of its data has not ended after {data.timeout_s:g} s")
    if run.state is JobState.RUNNING:
        return replace(rollout, waiting=f"waiting for the {task} of its data", needs_person=False), None
    if data.writer and task is Task.COPY:
        return _halted(rollout, f"{data.writer} can write to its data")
    if run.state is JobState.ABSENT:
        return _begun(rollout, task, now)
    if run.failure:
        reason = f"its data cannot be {'copied' if rollout.release else 'restored'}; {run.failure}"
        return _halted(rollout, reason, INCOMPLETE if run.how is Failed.INTERRUPTED else SNAPSHOT_FAILED)
    rollout = replace(rollout, tasks=(*rollout.tasks, task), retries=0)
    if task is Task.COPY:
        made = snapshot_id(data.key, task)
        log = (*rollout.log, f"copied its data to the snapshot {made}")
        rollout = replace(rollout, log=log, evidence={**rollout.evidence, SNAPSHOT: made})
    return rollout, Step(verb=Verb.TIDY)


def _restore(rollout: Rollout, data: Data, now: Micros) -> _Next:
    """A restore that has failed stays stalled through its retries, so that people are notified once."""
    run, repeats = data.runs[Task.RESTORE], rollout.evidence.get(REPEATS, 0)
    if run.failure:
        rollout = replace(rollout, evidence={**rollout.evidence, FAILURE: {"cause": run.failure, "how": run.how}})
    failure = run.failure or rollout.refused
    retried = f"its restore has failed, and is retried; {failure or rollout.evidence.get(FAILURE, {}).get('cause')}"
    if run.state is JobState.RUNNING and rollout.retries and FAILURE in rollout.evidence:
        return _stalled(rollout, retried)
    if run.state is JobState.RUNNING:
        late = _age(rollout, now) > data.timeout_s * SECOND
        return replace(rollout, waiting="waiting for the restore of its data", needs_person=late), None
    if data.writer:
        return _stalled(rollout, f"{data.writer} can write to its data: stop that")
    if run.state is JobState.ENDED and not (run.failure or run.spoilt_by):
        return _restored(rollout, data), Step(verb=Verb.TIDY)
    if run.how is Failed.NO_SOURCE:
        reason = f"its data cannot be restored; {run.failure}"
        tasks, notes = (*rollout.tasks, Task.RESTORE), (*rollout.notes, reason)
        return _halted(replace(rollout, restoring=False, tasks=tasks, notes=notes), reason)
    if run.how is Failed.DIFFERS and not run.spoilt_by and repeats >= REPEATS_MAX:
        return _stalled(rollout, f"its restore is no longer repeated, since its data keeps changing; {failure}")
    if rollout.restoring and failure and _age(rollout, now) < RETRY_AFTER:
        return _stalled(rollout, retried)
    if run.spoilt_by or run.how is Failed.DIFFERS:
        note = f"{run.spoilt_by or 'another program'} ran during the restore, which was therefore repeated"
        notes = rollout.notes if note in rollout.notes else (*rollout.notes, note)
        rollout = replace(rollout, evidence={**rollout.evidence, REPEATS: repeats + 1}, notes=notes)
    if rollout.restoring and (failure or not run.spoilt_by):
        rollout = replace(rollout, retries=rollout.retries + 1, needs_person=True)
    return _begun(rollout, Task.RESTORE, now)


def _age(rollout: Rollout, now: Micros) -> Micros:
    """The time since the latest task began."""
    return now - rollout.done_at.get(Verb.RUN_TASK, now)


def _stalled(rollout: Rollout, cause: str) -> _Next:
    return replace(rollout, waiting=cause, needs_person=True), None


def _begun(rollout: Rollout, task: Task, now: Micros) -> _Next:
    done_at = {**rollout.done_at, Verb.RUN_TASK: now}
    begun = replace(rollout, refused="", done_at=done_at, restoring=task is Task.RESTORE)
    return begun, Step(verb=Verb.RUN_TASK, job=task)


def _restored(rollout: Rollout, data: Data) -> Rollout:
    aside = snapshot_id(data.key, Task.RESTORE)
    source = rollout.evidence.get(SOURCE)
    origin = f" from the snapshot {source}" if source else ""
    notes = [f"it restored its data{origin}, and set the newer files aside as the snapshot {aside}"]
    if data.unique_writes:
        notes.append(
            "the newer files may hold writes that exist nowhere else, and are kept until you remove that snapshot"
        )
    notes += [*data.caveats, *[UNCOVERED_DATA] * rollout.uncovered]
    done = replace(rollout, tasks=(*rollout.tasks, Task.RESTORE), restoring=False, restored=True, retries=0)
    evidence = {name: value for name, value in rollout.evidence.items() if name != FAILURE}
    return replace(done, notes=(*rollout.notes, *notes), evidence=evidence)
