"""The next step of a rollout, from its stored state and the substrate's view of its replicas. Pure.

This is the only rolling logic in the product. One replica is replaced at a time:

    start-first:  create, start, wait until ready, drain the old copy, stop it, commit
    stop-first:   create, drain the old copy, stop it, start, wait until ready, commit

The choice depends on what the substrate shows, so a step that was interrupted needs no replay: if it took effect, the
next one follows. A rollout that halts or is held first returns its replica to one copy.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum, auto

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest, Kind, Outcome
from fleetwarden.domain.availability.allowance import CRASHES_TOLERATED, allowance_s
from fleetwarden.domain.availability.outages import OUTAGE_MIN
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, show_replica
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import SNAPSHOT_VERBS, Halt, JobProgress, Rollout, Stage, Step, Verb
from fleetwarden.domain.rollouts.backup import WITHOUT_BACKUP, Backup, next_of_backup
from fleetwarden.domain.rollouts.jobs import Job, next_of_job, open_job
from fleetwarden.domain.rollouts.members import Others
from fleetwarden.domain.rollouts.report import leftover_job_note, stale_job_note
from fleetwarden.domain.rollouts.retries import paced, rejection_to_retry
from fleetwarden.domain.rollouts.revisions import releases_edit
from fleetwarden.domain.rollouts.snapshots import Data, after_halt, before_jobs, is_one_way, restarted, with_writes
from fleetwarden.domain.rollouts.versions import (
    ABORTED,
    BACKUP_FAILED,
    DATA_STAYS,
    NOT_UP,
    ROLLOUTS,
    SHARED_OUTAGE,
    SUPERSEDED,
)
from fleetwarden.domain.specs.rollout import RolloutBlock

__all__ = [
    "STEP_LATENESS_S",
    "Copy",
    "Life",
    "Replica",
    "Situation",
    "View",
    "aborted",
    "begun",
    "fenced",
    "halted",
    "is_rolling",
    "leaves_gap",
    "next_step",
    "noted",
    "outcome_of",
    "settled",
    "suspects",
]

STEP_LATENESS_S = 2.0  # after its deadline, or the death of its plane
KILL_WAIT: Micros = 30 * SECOND  # after SIGKILL, only an uninterruptible system call keeps a process
RECOVERY: Micros = 60 * SECOND  # for new replicas, once an outage that they shared is over
OTHER_TOOL_S = 10.0  # `compose up` may remove the copy that it has stopped, so the other one is kept until then
RETRIES_MAX = 2  # the release itself may be what causes the outage
RETRY_AFTER: Micros = 300 * SECOND
UNWATCHED: Micros = 30 * SECOND  # between two views of a rollout, as in an outage of the plane
UNANSWERED_MAX = 3
NOTES_MAX, NAMED_MAX = 10, 6
TARGET_CHANGED = "target_changed"
RECOVERING = "recovering"  # in `done_at`: when the wait for an old replica began
RETRYING = "retrying"  # likewise, for the stable replicas
PULLING = "pulling"  # likewise, for the image of a one-way rollout
PULL_PAUSE_S, PULL_STALLS_S = 15.0, 60.0


class Life(StrEnum):
    PENDING = auto()  # created, and its start is not complete
    STARTING = auto()
    READY = auto()
    UNHEALTHY = auto()
    ORPHANED = auto()  # its main process has exited, and its children await a signal of their own
    EXITED = auto()


class Copy(Record):
    """A process or container. `busy`: a hook or a stop is running. `checked`: it has a health check.

    `failing`: its latest probe failed, although it may still count as ready.
    """

    life: Life
    identity: str = ""  # changes with every restart
    detail: str = ""
    checked: bool = False
    failing: bool = False
    drains: bool = False
    busy: bool = False
    never_ready: bool = False  # it lives, and has not passed its health check since it started
    unreachable: bool = False  # by its health check, as while it is paused
    returned: bool = False  # the platform has started it again since this rollout stopped it, as in a reboot
    denied: bool = False  # its stop was denied after that step had ended, and has had no effect
    crashes: int = 0  # after which the platform has restarted the awaited copy
    ran_s: float = 0.0  # the longest known run of the awaited copy


class Replica(Record):
    """`new` is the copy that this rollout has started. `current` says that the newest copy has the wanted revision."""

    id: str
    old: Copy | None = None
    new: Copy | None = None
    current: bool = False
    creates: bool = False  # its new copy needs a CREATE
    leftover: bool = False  # an earlier action left it with two copies


class View(Record):
    """The replicas, and the substrate's terms in seconds. Failed replicas go first, unless they are `ordered`."""

    replicas: tuple[Replica, ...] = ()
    ordered: bool = False
    failure: Halt | None = None
    prepared: bool = True
    preparing: str = ""  # the progress of a PREPARE
    start_first: bool = False
    stop_grace_s: float = 0.0
    drain_s: float = 0.0
    ready_within_s: float = 0.0
    stable_s: float = 0.0  # how long a copy without a health check must run
    caveat: str = ""  # for the outcome
    risks: tuple[str, ...] = ()  # to the data, for a person to accept before the first replica
    backup: Backup | None = None  # until the first replica
    jobs: tuple[Job, ...] = ()  # likewise
    stale_jobs: bool = False  # of a release that no replica has
    data: Data | None = None  # if it stops every replica for a snapshot
    has_volume: bool = False  # see `ObservedService`
    needs_volume: bool = False


class Situation(Record):
    """`held` is why nothing may begin now, such as a freeze. `outage` names a dependency that is down.

    `unapproved` is why the next replica requires an approval that the rollout does not have.
    """

    now: Micros
    block: RolloutBlock = RolloutBlock()
    held: str = ""
    outage: str = ""
    unapproved: str = ""
    forbidden: bool = False  # known only once it has stopped every replica, since a halt suffices until then
    rollback_forbidden: bool = False  # by a rule
    others: Others = Others()  # of its application


def is_rolling(request: ActionRequest) -> bool:
    """Whether the request replaces all replicas."""
    return request.kind in ROLLOUTS or (request.kind == Kind.RESTART and "replica" not in request.params)


def begun(request: ActionRequest, *, returns: bool = False, spared: tuple[str, ...] = ()) -> Rollout:
    return Rollout(release=request.kind == Kind.DEPLOY or releases_edit(request), returns=returns, spared=spared)


def halted(rollout: Rollout, code: str, reason: str) -> Rollout:
    """The first cause stays."""
    return rollout if rollout.halt is not None else replace(rollout, halt=Halt(code=code, reason=reason[:1000]))


def aborted(rollout: Rollout, reason: str) -> Rollout:
    """A new copy that runs may have taken writes. The other members have to learn that together with the halt."""
    runs = bool(rollout.stopped) and Verb.START in rollout.done_at and not rollout.reverting
    return replace(halted(rollout, ABORTED, reason), resumed=rollout.resumed or runs)


def noted(rollout: Rollout, text: str) -> Rollout:
    """Add each new line of the text as a note."""
    lines = (line[:600] for line in text.split("\n") if line and not (rollout.halt and rollout.halt.reason == text))
    return replace(rollout, notes=tuple(dict.fromkeys((*rollout.notes, *lines)))[-NOTES_MAX:])


def leaves_gap(rollout: Rollout) -> bool:
    """Whether a replica serves nothing until the rollout goes on."""
    return bool(rollout.stopped) or (_old_is_leaving(rollout) and Verb.START not in rollout.done_at)


def next_step(kind: str, rollout: Rollout, view: View, situation: Situation) -> tuple[Rollout, Step | None]:
    """The rollout's new state and its next step. Without a step it is `waiting`, or else it has finished."""
    rollout, step = _advanced(kind, rollout, view, situation)
    if step is None and not rollout.waiting:
        step = _job_cleanup(kind, rollout, view, situation)
    return paced(rollout, step, situation.now)


def _job_cleanup(kind: str, rollout: Rollout, view: View, situation: Situation) -> Step | None:
    """It comes last, so that no replica waits for its retries."""
    if rollout.halt is None and rollout.replaced and (job := next(filter(None, rollout.untidy), "")):
        return Step(verb=Verb.END_JOB, job=job)
    return Step(verb=Verb.RESET_JOBS) if view.stale_jobs and _takes_jobs_back(kind, rollout, situation) else None


def _takes_jobs_back(kind: str, rollout: Rollout, situation: Situation) -> bool:
    """A member that has only waited leaves the job to the one that has run it."""
    if situation.block.reversible is True or rollout.tried_job_reset:
        return False
    if rollout.halt is None or (rollout.owns_data and not rollout.release):
        return kind == Kind.ROLLBACK
    ran = rollout.ran_job or JobProgress.FAILED in rollout.jobs.values()
    return rollout.halt.code != TARGET_CHANGED and (ran or bool(rollout.jobs and rollout.replacing))


def _advanced(kind: str, rollout: Rollout, view: View, situation: Situation) -> tuple[Rollout, Step | None]:
    rollout = replace(rollout, waiting="", until=None, needs_person=False, protected=False)
    rollout = replace(rollout, unapproved=False, unconfirmed=(), persists=kind == Kind.ROLLBACK or bool(rollout.jobs))
    if not rollout.total:
        restarts = tuple(
            each.id for each in view.replicas if kind == Kind.RESTART or (view.data and kind == Kind.ROLLBACK)
        )
        ready = tuple(each.id for each in view.replicas if _is(each.old, Life.READY))
        rollout = replace(rollout, restarts=restarts, ready_before=ready)
    if rollout.stopped or situation.others.stopped:  # nothing may keep it from serving again
        situation = replace(situation, held="", unapproved="", outage="")
    pending = [each for each in view.replicas if _is_pending(rollout, each)]
    rollout = replace(rollout, total=len(view.replicas), updated=len(view.replicas) - len(pending))
    rollout = rollout if view.data is None else _with_unproven_run(with_writes(rollout, view.data), view, situation.now)
    rollout = replace(rollout, one_way=is_one_way(rollout, situation.others))
    if view.failure is not None:
        rollout = halted(rollout, view.failure.code, view.failure.reason)
    if kind != Kind.ROLLBACK and rollout.halt is None:  # there is nothing better to return to
        rollout = _after_failures(rollout, view, situation)
    if rollout.replica:
        if (replica := next((each for each in view.replicas if each.id == rollout.replica), None)) is not None:
            return _continued(kind, rollout, replica, view, situation)
        rollout = _released(halted(rollout, TARGET_CHANGED, f"{show_replica(rollout.replica)} was removed"))
    if (job := open_job(rollout, view.jobs)) is not None:  # a halt waits for it too
        return _with_job(rollout, job, situation)
    if view.data is not None and rollout.halt is not None:
        return _after_halt(kind, rollout, view.data, view, situation)
    if rollout.halt is not None or (view.prepared and not pending):
        return rollout, None
    if waiting := _wait_between_replicas(kind, rollout, pending, view, situation):
        return waiting, None
    if not view.prepared:
        return rollout, Step(verb=Verb.PREPARE)
    return _next_replica(kind, rollout, pending, view, situation)


def _after_halt(
    kind: str, rollout: Rollout, data: Data, view: View, situation: Situation
) -> tuple[Rollout, Step | None]:
    """Leave no replica stopped, and start none on the data of another revision."""
    if found := after_halt(rollout, data, situation.others, situation.now):
        return found
    left = set(rollout.stopped) - set(rollout.replaced)
    unfit = (each for each in view.replicas if each.id in left and _is(each.old, Life.EXITED, Life.PENDING))
    if not rollout.one_way or (replica := next(unfit, None)) is None:
        return restarted(rollout, data, situation.others, situation.now)
    if waiting := situation.others.holds.get(Stage.REPLACE):
        return replace(rollout, stage=Stage.REPLACE, waiting=waiting), None
    rollout = replace(rollout, stage=Stage.REPLACE, replica=replica.id, start_first=False, replacing=True)
    return _Replacement(kind, rollout, replica, view, situation).next_step()


def _with_unproven_run(rollout: Rollout, view: View, now: Micros) -> Rollout:
    """Note that a new copy may have taken writes, although it was never seen ready.

    It has outlived the time for its start, as when only its health check is broken, it has run out of reach of that
    check, or it has exited unobserved.
    """
    if not rollout.stopped or rollout.reverting or rollout.has_served:
        return rollout
    limit_s, gap = max(view.ready_within_s, OUTAGE_MIN / SECOND), now - (rollout.watched_at or now)
    copies = [each.new for each in view.replicas if each.new is not None]
    ended = any(each.crashes or (not each.never_ready and each.ran_s > view.stable_s) for each in copies)
    outlived = any(each.ran_s > (view.stable_s if each.unreachable else limit_s) for each in copies)
    if outlived or (ended and gap > UNWATCHED):
        return replace(rollout, resumed=True)
    return rollout if rollout.watched_at and gap < UNWATCHED // 3 else replace(rollout, watched_at=now)


def _continued(
    kind: str, rollout: Rollout, replica: Replica, view: View, situation: Situation
) -> tuple[Rollout, Step | None]:
    if replica.old is not None and replica.old.denied:
        rollout = replace(rollout, stopped_old=False)
    returned = replica.old is not None and replica.old.returned and Verb.START not in rollout.done_at
    if returned and rollout.halt is None and (waiting := _wait_for_recovery(rollout, view, situation)):
        return waiting, None
    return _Replacement(kind, rollout, replica, view, situation).next_step()


def _next_replica(
    kind: str, rollout: Rollout, pending: list[Replica], view: View, situation: Situation
) -> tuple[Rollout, Step | None]:
    if situation.unapproved:
        return replace(rollout, waiting=situation.unapproved, needs_person=True, unapproved=True), None
    if not (rollout.replacing or rollout.replaced):
        if waiting := _wait_for_recovery(rollout, view, situation):
            return waiting, None
        rollout, step = _before_replicas(rollout, view, situation)
        if step is not None or rollout.waiting or rollout.halt is not None:
            return rollout, step
    replica = min(pending, key=lambda each: (not each.leftover, not view.ordered and _is(each.old, Life.READY)))
    start_first = view.start_first and _is(replica.old, Life.READY, Life.STARTING)
    passed = rollout.updated if rollout.replaced else 0  # replicas that an earlier rollout left skip no pause
    rollout = replace(rollout, replica=replica.id, start_first=start_first, promoted=max(rollout.promoted, passed))
    rollout = replace(rollout, replacing=True)
    return _Replacement(kind, rollout, replica, view, situation).next_step()


def _wait_for_recovery(rollout: Rollout, view: View, situation: Situation) -> Rollout | None:
    """A replica that has crashed since the release began has its allowance, as long as nothing was changed."""
    others = situation.others
    if not rollout.release or rollout.stopped or rollout.jobs or others.stopped or others.changed:
        return None
    starting = (each.id for each in view.replicas if each.old is not None and each.old.never_ready)
    name = next((each for each in starting if each in rollout.ready_before), "")
    since = rollout.done_at.get(RECOVERING, situation.now)
    limit_s = allowance_s(situation.block, has_volume=view.has_volume, needs_volume=False, release=False)
    if not name or situation.now - since >= limit_s * SECOND:
        return None
    waiting = f"waiting for {show_replica(name)}, which may be recovering its data"
    return replace(rollout, waiting=waiting, done_at={**rollout.done_at, RECOVERING: since})


def _before_replicas(rollout: Rollout, view: View, situation: Situation) -> tuple[Rollout, Step | None]:
    """The first stage that has something left to do. Without a step, a wait or a halt, the replicas are next."""
    others = situation.others
    if risks := tuple(each for each in view.risks if each not in rollout.confirmed and not rollout.stopped):
        waiting = "; and ".join(risks)
        return replace(rollout, waiting=waiting, needs_person=True, unapproved=True, unconfirmed=risks), None
    rollout = replace(rollout, jobs={**dict.fromkeys(others.jobs, JobProgress.DONE), **rollout.jobs})
    skipped = WITHOUT_BACKUP in rollout.confirmed or (
        rollout.stage > Stage.BACKUP and bool(rollout.jobs or rollout.stopped or others.changed or others.stopped)
    )
    backup = None if view.backup is None or skipped else next_of_backup(rollout, view.backup, situation.now)
    if backup is None and view.data is not None:
        if found := before_jobs(rollout, view.data, others, situation.now):
            return _with_stop(*found, view, situation.now)
        if not others.holds.get(Stage.JOBS):  # the usual time for a start begins
            rollout = replace(rollout, quiet_until=min(rollout.quiet_until, situation.now + OUTAGE_MIN))
    job = next((each for each in view.jobs if each.name not in rollout.jobs), None)
    stage = Stage.BACKUP if backup is not None else Stage.JOBS if job is not None else Stage.REPLACE
    rollout = replace(rollout, stage=stage)
    if isinstance(backup, Halt):
        return halted(rollout, backup.code, backup.reason), None
    if waiting := backup if isinstance(backup, str) else others.holds.get(stage, ""):
        return replace(rollout, waiting=waiting), None
    if isinstance(backup, Step) or job is None:
        return rollout, backup if isinstance(backup, Step) else None
    return _with_job(rollout, job, situation)


def _with_stop(rollout: Rollout, step: Step | None, view: View, now: Micros) -> tuple[Rollout, Step | None]:
    assert view.data is not None
    if step is not None and step.verb is Verb.STOP_ALL and not rollout.stopped:
        stopped, quiet_until = tuple(each.id for each in view.replicas), now + int(view.data.timeout_s * SECOND)
        rollout = replace(rollout, stopped=stopped, stopped_at=now, quiet_until=quiet_until)
        rollout = replace(rollout, paths=view.data.paths, uncovered=view.data.uncovered)
    return rollout, step


def _with_job(rollout: Rollout, job: Job, situation: Situation) -> tuple[Rollout, Step | None]:
    after, step = next_of_job(rollout, job, situation.now, situation.block.start_allowance_s)
    begins = step is not None and step.verb is not Verb.END_JOB
    if begins and (waiting := situation.held or situation.outage):
        return replace(rollout, waiting=waiting), None
    return after, step


def _is(copy: Copy | None, *lives: Life) -> bool:
    return copy is not None and copy.life in lives


def _is_pending(rollout: Rollout, replica: Replica) -> bool:
    if replica.id in rollout.replaced:
        return False
    due = replica.id == rollout.replica or replica.id in rollout.restarts or replica.leftover
    return due or not replica.current or _is(replica.old, Life.EXITED, Life.ORPHANED, Life.PENDING)


def _shared_outage(rollout: Rollout, view: View, situation: Situation) -> str:
    """A cause outside the release that would explain failures of new replicas, or "".

    Replicas are probed at different moments, so a stable one counts from its first failed probe.
    """
    if rollout.stopped:
        return ""
    stable = rollout.ready_before or [each.id for each in view.replicas if rollout.release and not each.current]
    untouched = set(stable) - {rollout.replica, *rollout.replaced}
    others = [each.old for each in view.replicas if each.id in untouched]
    down = set(Life) - {Life.READY} if rollout.release else {Life.UNHEALTHY}  # a restart is itself the repair of others
    failing = others and all(copy is not None and (copy.failing or copy.life in down) for copy in others)
    return situation.outage or ("the stable replicas fail their health checks too" if failing else "")


def _replaced_copies(rollout: Rollout, view: View) -> dict[str, Copy]:
    copies = {each.id: each.new or each.old for each in view.replicas if rollout.replaced.get(each.id)}
    return {name: copy for name, copy in copies.items() if copy is not None}


def _has_relapsed(rollout: Rollout, name: str, copy: Copy) -> bool:
    return copy.life is not Life.READY or copy.identity != rollout.replaced[name]


def suspects(rollout: Rollout, view: View) -> dict[str, Copy]:
    """By replica: the new copies that the next step may blame, unless a present outage explains their failure."""
    new = {each.id: each.new for each in view.replicas if each.new is not None}
    failed = {name: copy for name, copy in new.items() if copy.crashes or _is(copy, Life.UNHEALTHY, Life.EXITED)}
    replaced = _replaced_copies(rollout, view).items()
    return failed | {name: copy for name, copy in replaced if _has_relapsed(rollout, name, copy)}


def _after_failures(rollout: Rollout, view: View, situation: Situation) -> Rollout:
    """Halt if a replaced replica has crashed or lost its health, unless a shared outage explains it."""
    replaced = (each for each in view.replicas if rollout.replaced.get(each.id))
    if undone := next((each for each in replaced if rollout.release and not each.current), None):
        return halted(rollout, SUPERSEDED, f"another tool has given {show_replica(undone.id)} a different revision")
    copies = _replaced_copies(rollout, view)
    steady = all(each.life is Life.READY and each.identity in rollout.excused for each in copies.values())
    for name, copy in copies.items():
        if not _has_relapsed(rollout, name, copy):
            continue
        outage, ready = _shared_outage(rollout, view, situation), copy.life is Life.READY
        waiting = f"{show_replica(name)} {'was restarted' if ready else 'fails'}, but {outage}"
        if steady and not any(_is_pending(rollout, each) for each in view.replicas):
            if outage and situation.now < rollout.excused_at + RECOVERY:
                return replace(rollout, waiting=waiting)
            rollout = replace(rollout, replaced={**rollout.replaced, name: copy.identity})  # the watch judges the rest
            continue
        if outage:
            excused = tuple(each.identity for each in copies.values())
            return replace(rollout, excused_at=situation.now, excused=excused, waiting=waiting)
        if copy.life is Life.EXITED and copy.identity in rollout.excused:  # its repair may be in backoff
            return replace(rollout, excused_at=situation.now, waiting=f"{show_replica(name)} awaits its repair")
        if situation.now >= rollout.excused_at + RECOVERY:
            detail = copy.detail or (
                "it exited and was restarted" if copy.identity != rollout.replaced[name] else copy.life.value
            )
            return halted(rollout, NOT_UP, f"{show_replica(name)} failed after its replacement: {detail}")
        if not ready:
            return replace(rollout, waiting=f"{show_replica(name)} may recover from an outage")
        rollout = replace(rollout, replaced={**rollout.replaced, name: copy.identity})
    return rollout


def _wait_for_retry(rollout: Rollout, view: View, situation: Situation, outage: str) -> Rollout | None:
    """Stable replicas never recover if the copy that was taken back has migrated their data, so that wait ends."""
    since = rollout.done_at.get(RETRYING, situation.now)
    has_data = allowance_s(situation.block, has_volume=view.has_volume, needs_volume=view.needs_volume, release=True)
    if has_data and not situation.outage and situation.now >= since + RETRY_AFTER:
        return None
    done_at = {**rollout.done_at, RETRYING: since}
    if situation.outage:  # its time begins once the dependency is back
        del done_at[RETRYING]
    return replace(rollout, waiting=f"a new replica could not be judged, because {outage}", done_at=done_at)


def _wait_between_replicas(
    kind: str, rollout: Rollout, pending: list[Replica], view: View, situation: Situation
) -> Rollout | None:
    if situation.held and rollout.jobs:
        waiting = f"{situation.held}, although its job has run: its old replicas may fail on the migrated data"
        return replace(rollout, waiting=waiting, needs_person=True)
    if situation.held or (rollout.paused_by and not (rollout.stopped or situation.others.stopped)):
        return replace(rollout, waiting=situation.held or f"paused by {rollout.paused_by}")
    if not view.prepared:
        return replace(rollout, waiting=view.preparing) if view.preparing else None
    if rollout.retries and (outage := _shared_outage(rollout, view, situation)):
        return _wait_for_retry(rollout, view, situation, outage)
    protects = any(_is(each.old, Life.READY) for each in pending)  # otherwise waiting only prolongs an outage
    serves = any(_is(each.new or each.old, Life.READY) for each in view.replicas if each.id in rollout.replaced)
    repaired = rollout.release and serves and any(each.id in rollout.ready_before for each in pending)
    protects = protects or repaired  # on the stable revision
    returns = kind == Kind.ROLLBACK or rollout.returns or rollout.stopped
    if rollout.waiting or not protects or returns or any(each.leftover for each in pending):
        return rollout if rollout.waiting else None
    if problem := next((state.problem for state in rollout.checks.values() if state.problem and not state.shared), ""):
        return replace(rollout, waiting=f"a check fails: {problem}")
    new = ((each.id, each.new or each.old) for each in view.replicas if rollout.release and each.id in rollout.replaced)
    if name := next((name for name, copy in new if copy is not None and copy.failing), ""):
        return replace(rollout, waiting=f"the latest probe of {show_replica(name)} has failed")
    block = situation.block
    counts = block.counts(rollout.total) if block.steps else [rollout.updated] if block.pause_s else []
    staged = rollout.release or not block.steps
    if not (staged and rollout.replaced and any(rollout.promoted < count <= rollout.updated for count in counts)):
        return None
    if situation.now < (until := rollout.replaced_at + int(block.pause_s * SECOND)):
        return replace(
            rollout, waiting=f"pausing with {rollout.updated} of {rollout.total} updated", until=until, paused=True
        )
    for signal, state in rollout.checks.items() if block.steps else ():
        if state.problem or state.passed_at <= rollout.replaced_at:
            reason = state.problem or f"{signal} has had no value within bounds since the last replica"
            return replace(rollout, waiting=f"the new replicas cannot be judged: {reason}", needs_person=True)
    return None


def _old_is_leaving(rollout: Rollout) -> bool:
    refused = rollout.halt is not None and rollout.halt.code == BACKUP_FAILED  # by the hook that drains it
    return (rollout.drained_old and not refused) or rollout.stopped_old


def _released(rollout: Rollout) -> Rollout:
    return replace(rollout, replica="", done_at={}, drained_old=False, stopped_old=False, reverting=False, blind=False)


class _Replacement:
    """Chooses the next step for the replica that is being replaced."""

    def __init__(self, kind: str, rollout: Rollout, replica: Replica, view: View, situation: Situation) -> None:
        self._rollout = replace(rollout, waiting="")
        self._allowance_s = allowance_s(
            situation.block, has_volume=view.has_volume, needs_volume=view.needs_volume, release=rollout.release
        )
        new = replica.new
        spared = bool(self._allowance_s) and new is not None and new.checked and new.crashes > 0
        if spared and situation.outage:  # it may have begun a migration, and crashes for want of its dependency
            self._rollout = replace(self._rollout, excused_at=situation.now)
        if new is not None and spared and situation.now < self._rollout.excused_at + 2 * RECOVERY:  # with its backoff
            new = replace(new, never_ready=new.life is not Life.READY)
        elif new is not None and new.crashes > (CRASHES_TOLERATED if spared else 0):
            new = replace(new, life=Life.UNHEALTHY, detail="crashed", never_ready=False, unreachable=False)
        self._replica, self._view, self._situation = replace(replica, new=new), view, situation
        # The old copy of such a release runs again only by an approved rollback.
        gated = situation.block.reversible is False or (situation.rollback_forbidden and bool(self._allowance_s))
        # So does one whose data a replica has served from, or a rollback has restored.
        self._irreversible = rollout.one_way or (gated and rollout.release and not rollout.start_first)
        others = (each for each in view.replicas if each is not replica and _is_pending(rollout, each))
        # A restart is done once its last replica is started. The watch judges that one.
        self._awaits = kind != Kind.RESTART or rollout.start_first or any(_is(each.old, Life.READY) for each in others)

    def next_step(self) -> tuple[Rollout, Step | None]:
        step = self._choose()
        if step is not None and step.verb is Verb.COMMIT and self._replica.id not in self._rollout.replaced:
            new = self._replica.new
            identity = new.identity if new is not None and self._is_ready() else ""
            self._rollout = replace(self._rollout, replaced={**self._rollout.replaced, self._replica.id: identity})
        return self._rollout, step

    def _choose(self) -> Step | None:
        old, new, done_at = self._replica.old, self._replica.new, self._rollout.done_at
        if self._replica.id in self._rollout.replaced:
            return Step(verb=Verb.COMMIT)
        if Verb.RESTORE in done_at or self._replica.leftover:
            return Step(verb=Verb.RESTORE)
        if new is None and Verb.START in done_at and self._is_recreated():
            reason = f"another tool has recreated {show_replica(self._replica.id)}"
            self._rollout = _released(halted(self._rollout, SUPERSEDED, reason))
            return None
        started = new is not None and new.life is not Life.PENDING
        if new is not None and started:
            self._rollout = replace(self._rollout, done_at={Verb.START: self._situation.now, **done_at})
            self._judge(new)
        leaving = _old_is_leaving(self._rollout) or (started and not self._rollout.start_first)
        halt = self._rollout.halt
        old_failed = not _is(old, Life.READY, Life.STARTING) and (halt is None or halt.code != TARGET_CHANGED)
        unproven = self._situation.others.unproven
        serves_alone = self._is_ready() and (leaving or old_failed) and not unproven
        halts = halt is not None and not serves_alone
        held = self._situation.held and not (leaving or serves_alone or self._rollout.protected)
        stays = self._rollout.one_way or (started and (self._irreversible or self._was_stopped_with_data()))
        if stays and _is(new, Life.EXITED) and self._was_stopped_with_data() and not self._has_lasted(OTHER_TOOL_S):
            return self._wait("the tool that has stopped it")
        if old is not None and ((halts and not stays) or (held and not (halts and stays)) or self._rollout.reverting):
            changed = self._rollout.jobs or (started and self._allowance_s and self._rollout.release)
            if halts and changed and not self._rollout.stopped:
                self._rollout = noted(self._rollout, DATA_STAYS)
            ending = (old, False) if leaving and not old.returned else None
            return self._first(None if new is None else (new, True), ending, then=Verb.RESTORE)
        if new is None and self._replica.creates:
            return self._create()
        owes_start = self._rollout.one_way and not (Verb.START in done_at or self._situation.forbidden)
        if not started and (owes_start or not halts or new is None):
            if new is not None and new.busy:
                return self._wait("its start hook")
            return self._first(None if self._rollout.start_first or old is None else (old, False), then=Verb.START)
        if (unproven or (self._awaits and not self._is_ready())) and not halts:
            doubt = f" ({new.detail})" if new and new.unreachable else ""
            return self._wait(f"{unproven or 'it'} to become ready{doubt}")
        return self._first(None if old is None else (old, False), then=Verb.COMMIT)

    def _create(self) -> Step | None:
        """A one-way rollout also gets here after a halt, and then waits for what another one would end on."""
        if not self._rollout.one_way or (self._view.prepared and not self._situation.forbidden):
            return Step(verb=Verb.CREATE)
        if self._situation.forbidden:
            self._rollout = replace(self._rollout, needs_person=True)
            return self._wait("the policy to allow it, since its old copy no longer fits its data")
        done_at = {PULLING: self._situation.now, **self._rollout.done_at}
        self._rollout = replace(self._rollout, done_at=done_at)
        self._rollout = replace(self._rollout, needs_person=self._elapsed(PULLING, PULL_STALLS_S))
        if not self._view.preparing and (Verb.PREPARE not in done_at or self._elapsed(Verb.PREPARE, PULL_PAUSE_S)):
            return Step(verb=Verb.PREPARE)
        return self._wait("its image" + (f" ({self._view.failure.reason})" if self._view.failure else ""))

    def _was_stopped_with_data(self) -> bool:
        """Whether a person has stopped a release that may have migrated, and has not gone back to the old copy."""
        rollout, old, new = self._rollout, self._replica.old, self._replica.new
        by_hand = rollout.halt is not None and rollout.halt.code == TARGET_CHANGED
        preferred = _is(old, Life.EXITED) or not (rollout.start_first or _is(new, Life.EXITED))
        return by_hand and rollout.release and bool(self._allowance_s) and preferred

    def _has_lasted(self, seconds: float) -> bool:
        """Whether this much time has passed since the first call for this replica."""
        self._rollout = replace(self._rollout, done_at={TARGET_CHANGED: self._situation.now, **self._rollout.done_at})
        return self._elapsed(TARGET_CHANGED, seconds)

    def _is_recreated(self) -> bool:
        """Whether a copy runs although the old one had ended, by a step or before the rollout."""
        ended = self._rollout.stopped_old or not self._rollout.start_first
        return ended and self._replica.creates and not _is(self._replica.old, Life.EXITED)

    def _is_ready(self) -> bool:
        new = self._replica.new
        return (
            _is(new, Life.READY) and new is not None and (new.checked or self._elapsed(Verb.START, self._view.stable_s))
        )

    def _judge(self, new: Copy) -> None:
        if not self._awaits or self._is_ready() or self._rollout.reverting:
            return
        within_s = self._view.ready_within_s
        if new.unreachable:  # no evidence, no verdict
            late, protected = self._elapsed(Verb.START, within_s), not self._elapsed(Verb.START, self._allowance_s)
            self._rollout = replace(self._rollout, blind=True, needs_person=late, protected=protected)
            return
        if self._rollout.blind:  # its time begins again
            done_at = {**self._rollout.done_at, Verb.START: self._situation.now}
            self._rollout = replace(self._rollout, blind=False, done_at=done_at)
        if new.never_ready and self._allowance_s:
            within_s = max(within_s, self._allowance_s)
            exceeded = self._elapsed(Verb.START, within_s)
            if not exceeded or (self._rollout.release and not self._rollout.start_first):  # an extra copy may go
                self._rollout = replace(self._rollout, protected=not exceeded, needs_person=exceeded)
                return
        if new.life in (Life.STARTING, Life.READY):
            if not self._elapsed(Verb.START, within_s + self._view.stable_s):
                return
            reason = f"not healthy after {within_s:g} s" + (f" ({new.detail})" if new.detail else "")
        else:
            reason = new.detail or new.life.value
        rollout, outage = self._rollout, _shared_outage(self._rollout, self._view, self._situation)
        passes = outage and (rollout.ready_before or self._situation.outage)  # else the release may be meant to end it
        retries = rollout.release and not self._irreversible and rollout.retries < RETRIES_MAX
        if passes and retries and self._replica.old is not None:
            self._rollout = replace(rollout, reverting=True, retries=rollout.retries + 1)
            return
        how = f"{reason} during its start" if reason.startswith(("crashed", "exited")) else f"did not come up: {reason}"
        reason = f"{show_replica(self._replica.id)} {how}" + (f", but {outage}" if outage else "")
        self._rollout = halted(self._rollout, SHARED_OUTAGE if outage else NOT_UP, reason)

    def _first(self, *copies: tuple[Copy, bool] | None, then: Verb) -> Step | None:
        """The next step that retires one of these copies, or else `then`."""
        for copy, new in filter(None, copies):
            if copy.life not in (Life.EXITED, Life.PENDING):
                return self._retire(copy, new=new)
            if copy.busy:
                return self._wait("the engine")
        return Step(verb=then)

    def _retire(self, copy: Copy, *, new: bool) -> Step | None:
        drain, stop, sweep, kill = (Step(verb=verb, new=new) for verb in (Verb.DRAIN, Verb.STOP, Verb.SWEEP, Verb.KILL))
        if copy.returned and not copy.busy:  # this run gets its own time to stop
            earlier = {name: at for name, at in self._rollout.done_at.items() if name not in (stop.name, kill.name)}
            self._rollout = replace(self._rollout, done_at=earlier)
        done_at, which = self._rollout.done_at, "its new copy" if new else "its old copy"
        if stop.name not in done_at:
            if drain.name not in done_at:
                return drain if copy.drains or self._situation.block.drain_s else stop
            declared = self._situation.block.drain_s
            drained = self._elapsed(drain.name, self._view.drain_s if declared is None else declared)
            return (
                stop if not copy.busy and (drained or copy.life is not Life.READY) else self._wait(f"{which} to drain")
            )
        if kill.name not in done_at and self._elapsed(stop.name, self._view.stop_grace_s):
            return kill
        if copy.life is Life.ORPHANED and sweep.name not in done_at:
            return sweep
        if kill.name in done_at and self._elapsed(kill.name, KILL_WAIT / SECOND):
            reason = f"{which} of {show_replica(self._replica.id)} has not ended after SIGKILL"
            self._rollout = _released(halted(self._rollout, "still_ending", reason))
            return None
        return self._wait(f"{which} to exit")

    def _elapsed(self, step: str, seconds: float) -> bool:
        return self._situation.now - self._rollout.done_at.get(step, self._situation.now) >= seconds * SECOND

    def _wait(self, what: str) -> Step | None:
        self._rollout = replace(
            self._rollout, waiting=f"replacing {show_replica(self._replica.id)}: waiting for {what}"
        )
        return None


def fenced(rollout: Rollout, step: Step, now: Micros) -> Rollout:
    """Once a RESTORE may have begun, the earlier steps say nothing about the copies."""
    done_at = {Verb.RESTORE.value: now} if step.verb is Verb.RESTORE else rollout.done_at
    if step.verb is Verb.BACK_UP:  # its timeout also counts if the step is never settled
        done_at = {**done_at, step.name: now}
    return replace(
        rollout,
        step=step,
        steps=rollout.steps + 1,
        done_at=done_at,
        drained_old=rollout.drained_old or step == Step(verb=Verb.DRAIN),
        stopped_old=rollout.stopped_old or step == Step(verb=Verb.STOP),
        reverting=rollout.reverting or step.new,
    )


def settled(rollout: Rollout, outcome: Outcome | None, now: Micros) -> Rollout:
    """The state after the step in flight. None means that its call did not begin."""
    step = rollout.step
    assert step is not None
    rollout = replace(rollout, step=None)
    if outcome is None or not (outcome.ok or outcome.unknown_outcome):
        rollout = _without_effect(rollout, step)
    if outcome is None:
        return rollout
    if outcome.unknown_outcome and rollout.unanswered + 1 < UNANSWERED_MAX:
        return replace(rollout, unanswered=rollout.unanswered + 1)
    rollout = replace(rollout, rejection=rejection_to_retry(rollout, step, outcome, now))
    if rollout.rejection is not None:
        return rollout
    rollout = replace(rollout, unanswered=0, evidence=_merged(rollout.evidence, outcome.evidence))
    return _concluded(rollout, step, outcome, now)


def _concluded(rollout: Rollout, step: Step, outcome: Outcome, now: Micros) -> Rollout:
    if step.job or step.verb in (*SNAPSHOT_VERBS, Verb.RESET_JOBS):
        return _settled_aside(rollout, step, outcome)
    if not outcome.ok and rollout.halt is None and step.verb not in (Verb.COMMIT, Verb.RESTORE):
        return halted(rollout, outcome.code, outcome.detail)
    goes_on = not outcome.ok and step.verb in (Verb.START, Verb.COMMIT) and rollout.one_way
    left = "its start" if step.verb is Verb.START else "its old container"
    rollout = noted(rollout, f"{left} is left to a repair: " * goes_on + outcome.detail)
    if not (outcome.ok or goes_on):  # a repair tidies up what is left
        return _released(halted(rollout, outcome.code, f"{show_replica(rollout.replica)} could not be completed"))
    if step.verb is Verb.COMMIT:
        return _released(replace(rollout, replaced_at=now, approvers={}, skippers=()))
    if step.verb is Verb.RESTORE:
        return _released(rollout)
    return replace(rollout, done_at={**rollout.done_at, step.name: now})


def _settled_aside(rollout: Rollout, step: Step, outcome: Outcome) -> Rollout:
    """A step of a job or snapshot. What a task leaves harms nobody, and a repair follows a failed start."""
    if step.verb is Verb.START_ALL:
        note = outcome.detail or "its old replicas run again" * bool(set(rollout.stopped) - set(rollout.replaced))
        return noted(replace(rollout, stopped=()), note)
    if step.verb is Verb.RESET_JOBS:
        if not outcome.ok:
            return noted(replace(rollout, tried_job_reset=True), stale_job_note("its job"))
        return noted(replace(_without_leftovers(rollout, *rollout.untidy), tried_job_reset=True), outcome.detail)
    if step.verb is Verb.END_JOB and step.job in rollout.untidy:
        rollout = _without_leftovers(rollout, step.job) if outcome.ok else rollout
        return replace(rollout, untidy=tuple(each for each in rollout.untidy if each != step.job))
    if outcome.ok:
        return rollout
    if step.verb in (Verb.END_JOB, Verb.TIDY):
        return noted(replace(rollout, untidy=(*rollout.untidy, step.job)), step.job and leftover_job_note(step.job))
    rollout = replace(rollout, refused=outcome.detail[:300])
    return rollout if rollout.restoring else halted(rollout, outcome.code, outcome.detail)


def _without_leftovers(rollout: Rollout, *jobs: str) -> Rollout:
    return replace(rollout, notes=tuple(each for each in rollout.notes if each not in map(leftover_job_note, jobs)))


def _without_effect(rollout: Rollout, step: Step) -> Rollout:
    """Take back what `fenced` has assumed, unless an earlier attempt may have had the effect."""
    if rollout.unanswered or step.new or step.name in rollout.done_at:
        return rollout
    return replace(
        rollout,
        drained_old=rollout.drained_old and step.verb is not Verb.DRAIN,
        stopped_old=rollout.stopped_old and step.verb is not Verb.STOP,
    )


def _merged(known: Mapping[str, JsonValue], more: Mapping[str, JsonValue]) -> dict[str, JsonValue]:
    merged = dict(known)
    for name, value in more.items():
        before = merged.get(name)
        if isinstance(before, list):
            merged[name] = list(dict.fromkeys([*before, *value]))
        else:
            merged[name] = before | value if isinstance(before, dict) else value
    return merged


def outcome_of(request: ActionRequest, rollout: Rollout, caveat: str = "") -> Outcome:
    """The outcome of a finished rollout. `partial` means that it halted after replacing a replica."""
    names = list(rollout.replaced)
    unready = [name for name in names if rollout.halt is not None and not rollout.replaced[name]]
    groups = {"replaced": [name for name in names if name not in unready], "ended the old copy of": unready}
    notes = [f"{verb} {_listed(group)}" for verb, group in groups.items() if group]
    notes += filter(None, (*rollout.log, *rollout.notes, caveat))
    if (halt := rollout.halt) is not None:
        evidence = {**rollout.evidence, "failures": [halt.code]}
        detail = "; ".join([halt.reason, *notes])
        return Outcome(ok=False, code="partial" if names else halt.code, detail=detail, evidence=evidence)
    done = _result_of(request)
    if (already := rollout.total - len(names)) > 0 and request.kind in ROLLOUTS:
        done += f", {already} of {rollout.total} ran it already"
    return Outcome(ok=True, detail="; ".join([done, *notes]), evidence=rollout.evidence)


def _result_of(request: ActionRequest) -> str:
    """The beginning of the detail of its success."""
    version = f"version {request.params.get('version', 'unversioned')} of {request.target}"
    verbs: Mapping[str, str] = {Kind.DEPLOY: f"deployed {version}", Kind.ROLLBACK: f"rolled back to {version}"}
    return verbs.get(request.kind, f"restarted {request.target}")


def _listed(replicas: list[str]) -> str:
    more = f" and {len(replicas) - NAMED_MAX} more" if len(replicas) > NAMED_MAX else ""
    return ", ".join(map(show_replica, replicas[:NAMED_MAX])) + more
