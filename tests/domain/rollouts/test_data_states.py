"""The data state of a rollout: what moves it, and what a halt does in each state."""

import pytest
from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, Outcome
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases.turns import Proceed
from fleetwarden.domain.releases.versions import ABORTED
from fleetwarden.domain.rollout_state import Failed, JobProgress, Replacement, Rollout, Stage, Step, Task, Verb
from fleetwarden.domain.rollout_waits import WaitReason, wait_for
from fleetwarden.domain.rollouts.decisions import halted
from fleetwarden.domain.rollouts.jobs import JobState
from fleetwarden.domain.rollouts.settling import settled
from fleetwarden.domain.rollouts.snapshots import Data, Run
from fleetwarden.domain.rollouts.stalls import stall_accepted
from fleetwarden.domain.rollouts.steps import aborted, next_step
from fleetwarden.domain.rollouts.views import Copy, Life, Replica, Situation, View

D = DataState
STOPPED = Rollout(total=1, stopped=("web-1",), stopped_at=1, tasks=(Task.CHECK,))
DEPLOY = replace(STOPPED, kind=Kind.DEPLOY, release=True)
COPIED = replace(DEPLOY, data=D.COPIED, tasks=(Task.CHECK, Task.COPY), stage=Stage.COPY)
STARTED = replace(
    COPIED, data=D.CHANGED, replacing=True, replacement=Replacement(replica="web-1", done_at={Verb.START: 1})
)
ROLLBACK = replace(STOPPED, kind=Kind.ROLLBACK, data=D.IN_USE)
RESTORING = replace(ROLLBACK, data=D.RESTORING)
ALONE, SERVED, RESTORES = Proceed(), Proceed(stopped=True, data=D.IN_USE), Proceed(stopped=True, data=D.RESTORING)
STILL_COPYING = Proceed(holds={Stage.REPLACE: wait_for(WaitReason.MEMBER, "queue", "copy its data")})
REPLICA = Replica(id="web-1", old=Copy(life=Life.EXITED), creates=True)
SHARED, OWN = Data(key="key"), Data(key="key", runs=dict.fromkeys(Task, Run()), timeout_s=60)

TO_RESTORE = replace(OWN, task=Task.RESTORE)


def turn(rollout, others=ALONE, data=SHARED, replica=REPLICA, *, now=1, prepared=True, forbidden=False):
    view = View(replicas=(replica,), data=data, prepared=prepared)
    return next_step(rollout, view, Situation(now=now, application=others, forbidden=forbidden))


def ended(task, **how):
    return replace(OWN, task=task, runs={**OWN.runs, task: Run(state=JobState.ENDED, **how)})


def with_new(**copy):
    return replace(REPLICA, new=Copy(checked=True, identity="new", **copy))


GONE = ended(Task.RESTORE, failure="it is gone", how=Failed.NO_SOURCE)
TRANSITIONS = {
    "the copy ends": (DEPLOY, {"data": ended(Task.COPY), "others": STILL_COPYING}, D.COPIED),
    "the first replacement begins": (COPIED, {"data": OWN}, D.CHANGED),
    "another member has run a job": (COPIED, {"data": OWN, "others": Proceed(data=D.CHANGED)}, D.CHANGED),
    "a new copy is starting": (STARTED, {"data": OWN, "replica": with_new(life=Life.STARTING)}, D.CHANGED),
    "a new copy is ready": (STARTED, {"data": OWN, "replica": with_new(life=Life.READY)}, D.IN_USE),
    "a new copy outlives its start": (STARTED, {"replica": with_new(life=Life.STARTING, ran_s=600)}, D.IN_USE),
    "another member has served": (COPIED, {"data": OWN, "others": SERVED}, D.IN_USE),
    "an old replica is started by hand": (
        halted(COPIED, ABORTED, untyped("aborted")),
        {"data": replace(OWN, started="web-1")},
        D.RESUMED,
    ),
    "a replacement follows that start": (replace(COPIED, data=D.RESUMED), {"data": OWN}, D.IN_USE),
    "a rollback begins its restore": (ROLLBACK, {"data": TO_RESTORE}, D.RESTORING),
    "the restore ends": (RESTORING, {"data": ended(Task.RESTORE)}, D.RESTORED),
    "the restore fails": (RESTORING, {"data": ended(Task.RESTORE, failure="full")}, D.RESTORING),
    "the snapshot is gone": (RESTORING, {"data": GONE}, D.NOT_RESTORED),
    "a member without data goes back": (ROLLBACK, {"others": RESTORES}, D.RESTORED),
    "the other member's snapshot is gone": (
        halted(ROLLBACK, ABORTED, untyped("aborted")),
        {"others": Proceed(stopped=True)},
        D.IN_USE,
    ),
}


@pytest.mark.parametrize(("rollout", "given", "state"), TRANSITIONS.values(), ids=TRANSITIONS)
def test_the_data_state_follows_what_has_run_on_the_data(rollout, given, state):
    assert turn(rollout, **given)[0].data is state


def test_an_abort_keeps_the_writes_of_a_new_copy_that_runs():
    assert [aborted(each, "aborted").data for each in (COPIED, STARTED)] == [D.COPIED, D.IN_USE]


CHANGED = replace(COPIED, data=D.CHANGED, jobs={"migrate": JobProgress.DONE})
HALTS = {
    "copied": (COPIED, ALONE, OWN, Verb.START_ALL),
    "changed": (CHANGED, ALONE, OWN, Verb.RUN_TASK),
    "started by hand": (replace(CHANGED, data=D.RESUMED), ALONE, OWN, Verb.START_ALL),
    "in use by another member": (CHANGED, SERVED, OWN, Verb.CREATE),
    "a deploy that has restored": (replace(CHANGED, data=D.RESTORED), SERVED, OWN, Verb.START_ALL),
    "a rollback before its restore": (ROLLBACK, ALONE, OWN, Verb.START_ALL),
    "a rollback after another member's restore": (ROLLBACK, RESTORES, OWN, Verb.RUN_TASK),
    "a rollback that has restored": (replace(ROLLBACK, data=D.RESTORED), ALONE, OWN, Verb.CREATE),
    "a rollback without its snapshot": (replace(ROLLBACK, data=D.NOT_RESTORED), RESTORES, OWN, Verb.START_ALL),
}


@pytest.mark.parametrize(("rollout", "others", "data", "verb"), HALTS.values(), ids=HALTS)
def test_a_halt_starts_the_revision_that_the_data_belongs_to(rollout, others, data, verb):
    assert turn(halted(rollout, ABORTED, untyped("aborted")), others, data)[1].verb is verb


@pytest.mark.parametrize(
    ("rollout", "allowed"),
    [
        (ROLLBACK, True),
        (RESTORING, False),
        (replace(RESTORING, wait=wait_for(WaitReason.RESTORE_FAILED, "full")), False),
        (replace(ROLLBACK, data=D.RESTORED), False),
        (replace(ROLLBACK, data=D.RESTORED, wait=wait_for(WaitReason.STEP_STALLED, "full")), True),
        (replace(STARTED, data=D.IN_USE), True),
    ],
)
def test_a_rollback_cannot_be_aborted_from_its_restore_on_unless_it_is_stuck_afterwards(rollout, allowed):
    assert rollout.may_be_aborted(D.UNCHANGED) is allowed


def test_a_rollback_cannot_be_aborted_once_another_member_restores():
    assert not ROLLBACK.may_be_aborted(D.RESTORING)


def test_a_restore_that_keeps_failing_stays_stalled_through_its_retries_until_a_person_accepts_the_data():
    failed, running = (
        ended(Task.RESTORE, failure="full"),
        replace(TO_RESTORE, runs={Task.RESTORE: Run(state=JobState.RUNNING)}),
    )
    rollout, stalls = replace(RESTORING, paths=("/data",), begun_at={Verb.RUN_TASK: 0}), []
    for now_s, data in ((1, failed), (20, failed), (21, running), (22, failed)):
        rollout, _ = turn(rollout, data=data, now=now_s * SECOND)
        stalls.append(rollout.wait.reason)
    assert (stalls, rollout.restore.retries) == ([WaitReason.RESTORE_FAILED] * 4, 1)
    rollout, step = turn(stall_accepted(rollout, "a"), data=TO_RESTORE)
    assert (rollout.data, step.verb) == (D.ACCEPTED, Verb.CREATE)
    assert rollout.evidence["unrestored"] == "its data may be empty or half restored"


def test_a_halted_member_waits_for_the_restore_of_another():
    hold = wait_for(WaitReason.MEMBER, "db", "copy its data")
    rollout, step = turn(halted(ROLLBACK, ABORTED, untyped("aborted")), replace(RESTORES, holds={Stage.REPLACE: hold}))
    assert (step, rollout.wait.text) == (None, "waiting for db to copy its data")


def test_a_forbidden_replacement_waits_until_it_is_allowed_or_a_person_lets_the_old_replica_start():
    rollout, step = turn(halted(DEPLOY, ABORTED, untyped("aborted")), SERVED, forbidden=True)
    assert (step, rollout.is_stuck_one_way, turn(rollout, SERVED)[1].verb) == (None, True, Verb.CREATE)
    rollout, step = turn(stall_accepted(rollout, "a"), SERVED)
    rollout = settled(replace(rollout, step=step), Outcome(ok=True), 1)
    assert (step.verb, turn(rollout, SERVED)[1].verb) == (Verb.RESTORE, Verb.START_ALL)


def test_a_missing_image_is_pulled_at_intervals_and_needs_a_person_after_a_minute():
    rollout, pulls, stalls = halted(DEPLOY, ABORTED, untyped("aborted")), [], []
    for now_s in range(0, 80, 5):
        rollout, step = turn(rollout, SERVED, now=now_s * SECOND, prepared=False)
        stalls += [now_s] * rollout.is_stuck_one_way
        if step is not None:
            pulls.append((now_s, step.verb))
            rollout = settled(replace(rollout, step=step), Outcome(ok=True), now_s * SECOND)
    assert (pulls, stalls) == ([(each, Verb.PREPARE) for each in range(0, 80, 15)], [60, 65, 70, 75])
    assert turn(rollout, SERVED)[1].verb is Verb.CREATE


def test_a_start_that_fails_after_a_halt_keeps_the_new_container():
    created = replace(REPLICA, new=Copy(life=Life.PENDING))
    rollout, step = turn(halted(DEPLOY, ABORTED, untyped("aborted")), SERVED, replica=created)
    rollout = settled(replace(rollout, step=step), Outcome(ok=False, code="engine_error", detail="no"), 1)
    assert (step, turn(rollout, SERVED, replica=created)[1]) == (Step(verb=Verb.START), Step(verb=Verb.COMMIT))
