"""What a halt does with the replicas that a snapshot has stopped."""

import pytest
from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, Outcome
from fleetwarden.domain.rollout_state import Rollout, Stage, Step, Task, Verb
from fleetwarden.domain.rollouts.members import Others
from fleetwarden.domain.rollouts.snapshots import Data, Run, stall_accepted
from fleetwarden.domain.rollouts.steps import Copy, Life, Replica, Situation, View, halted, next_step, settled
from fleetwarden.domain.rollouts.versions import ABORTED, FORBIDDEN

STOPPED = Rollout(total=1, stopped=("web-1",), stopped_at=1)
DEPLOY, SERVED = replace(STOPPED, release=True), Others(stopped=True, changed=True, served=True, one_way=True)
REPLICA = Replica(id="web-1", old=Copy(life=Life.EXITED), creates=True)
SHARED, OWN = Data(key="key"), Data(key="key", runs=dict.fromkeys(Task, Run()))


def turn(rollout, others, data=SHARED, replica=REPLICA):
    kind = Kind.DEPLOY if rollout.release else Kind.ROLLBACK
    return next_step(kind, rollout, View(replicas=(replica,), data=data), Situation(now=1, others=others))


@pytest.mark.parametrize(
    ("rollout", "others", "data", "verb"),
    [
        (DEPLOY, Others(), SHARED, Verb.START_ALL),
        (replace(DEPLOY, resumed=True), Others(), SHARED, Verb.START_ALL),
        (DEPLOY, SERVED, SHARED, Verb.CREATE),
        (STOPPED, Others(), OWN, Verb.START_ALL),
        (STOPPED, Others(one_way=True), OWN, Verb.RUN_TASK),
        (replace(STOPPED, tasks=(Task.RESTORE,), restored=True), Others(), OWN, Verb.CREATE),
        (replace(STOPPED, tasks=(Task.RESTORE,)), Others(one_way=True), OWN, Verb.START_ALL),
    ],
    ids=["copied", "started by hand", "served", "not restored", "half restored", "restored", "lost its snapshot"],
)
def test_a_halt_starts_the_revision_that_the_data_belongs_to(rollout, others, data, verb):
    assert turn(halted(rollout, ABORTED, "aborted"), others, data)[1].verb is verb


def test_a_halted_member_waits_for_the_restore_of_another():
    restoring = Others(one_way=True, holds={Stage.REPLACE: "waiting for db to copy its data"})
    rollout, step = turn(halted(STOPPED, ABORTED, "aborted"), restoring)
    assert (step, rollout.waiting) == (None, "waiting for db to copy its data")


def test_a_forbidden_replacement_waits_for_a_person_who_can_let_the_old_replica_start():
    rollout, step = turn(halted(DEPLOY, FORBIDDEN, "a rule"), SERVED)
    assert (step, rollout.is_stuck_one_way) == (None, True)
    rollout, step = turn(stall_accepted(rollout, "a"), SERVED)
    rollout = settled(replace(rollout, step=step), Outcome(ok=True), 1)
    assert (step.verb, turn(rollout, SERVED)[1].verb) == (Verb.RESTORE, Verb.START_ALL)


def test_a_start_that_fails_after_a_halt_keeps_the_new_container():
    created = replace(REPLICA, new=Copy(life=Life.PENDING))
    rollout, step = turn(halted(DEPLOY, ABORTED, "aborted"), SERVED, replica=created)
    rollout = settled(replace(rollout, step=step), Outcome(ok=False, code="engine_error", detail="no"), 1)
    assert (step, turn(rollout, SERVED, replica=created)[1]) == (Step(verb=Verb.START), Step(verb=Verb.COMMIT))
