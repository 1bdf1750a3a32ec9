"""One-way rollouts: the handling of stopped replicas after an abort or a failure."""

import pytest
from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, Outcome
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.rollout_state import Rollout, Stage, Step, Task, Verb
from fleetwarden.domain.rollouts.members import Others
from fleetwarden.domain.rollouts.snapshots import Data, Run, stall_accepted
from fleetwarden.domain.rollouts.steps import Copy, Life, Replica, Situation, View, halted, next_step, settled
from fleetwarden.domain.rollouts.versions import ABORTED

STOPPED = Rollout(total=1, stopped=("web-1",), stopped_at=1)
DEPLOY, SERVED = replace(STOPPED, release=True), Others(stopped=True, changed=True, served=True, one_way=True)
REPLICA = Replica(id="web-1", old=Copy(life=Life.EXITED), creates=True)
SHARED, OWN = Data(key="key"), Data(key="key", runs=dict.fromkeys(Task, Run()))


def turn(rollout, others, data=SHARED, replica=REPLICA, *, now=1, prepared=True, forbidden=False):
    view = View(replicas=(replica,), data=data, prepared=prepared)
    situation = Situation(now=now, others=others, forbidden=forbidden)
    return next_step(Kind.DEPLOY if rollout.release else Kind.ROLLBACK, rollout, view, situation)


@pytest.mark.parametrize(
    ("rollout", "others", "data", "verb"),
    [
        (DEPLOY, Others(), SHARED, Verb.START_ALL),
        (replace(DEPLOY, resumed=True, replacing=True), Others(), SHARED, Verb.START_ALL),
        (DEPLOY, SERVED, SHARED, Verb.CREATE),
        (STOPPED, Others(), OWN, Verb.START_ALL),
        (STOPPED, Others(one_way=True), OWN, Verb.RUN_TASK),
        (replace(STOPPED, tasks=(Task.RESTORE,), restored=True), Others(), OWN, Verb.CREATE),
        (replace(STOPPED, tasks=(Task.RESTORE,)), Others(one_way=True), OWN, Verb.START_ALL),
    ],
    ids=[
        "copied",
        "by hand",
        "served",
        "not restored",
        "half restored",
        "restored",
        "lost its snapshot",
    ],
)
def test_a_halt_starts_the_revision_that_the_data_belongs_to(rollout, others, data, verb):
    assert turn(halted(rollout, ABORTED, "aborted"), others, data)[1].verb is verb


def test_a_halted_member_waits_for_the_restore_of_another():
    restoring = Others(one_way=True, holds={Stage.REPLACE: "waiting for db to copy its data"})
    rollout, step = turn(halted(STOPPED, ABORTED, "aborted"), restoring)
    assert (step, rollout.waiting) == (None, "waiting for db to copy its data")


def test_a_forbidden_replacement_waits_until_it_is_allowed_or_a_person_lets_the_old_replica_start():
    rollout, step = turn(halted(DEPLOY, ABORTED, "aborted"), SERVED, forbidden=True)
    assert (step, rollout.is_stuck_one_way, turn(rollout, SERVED)[1].verb) == (None, True, Verb.CREATE)
    rollout, step = turn(stall_accepted(rollout, "a"), SERVED)
    rollout = settled(replace(rollout, step=step), Outcome(ok=True), 1)
    assert (step.verb, turn(rollout, SERVED)[1].verb) == (Verb.RESTORE, Verb.START_ALL)


def test_a_missing_image_is_pulled_at_intervals_and_needs_a_person_after_a_minute():
    rollout, pulls, stalls = halted(DEPLOY, ABORTED, "aborted"), [], []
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
    rollout, step = turn(halted(DEPLOY, ABORTED, "aborted"), SERVED, replica=created)
    rollout = settled(replace(rollout, step=step), Outcome(ok=False, code="engine_error", detail="no"), 1)
    assert (step, turn(rollout, SERVED, replica=created)[1]) == (Step(verb=Verb.START), Step(verb=Verb.COMMIT))
