"""A rollout stores each container before its stop, and retention spares what is needed."""

import pytest
from msgspec.structs import replace

from fleetwarden.domain.lifecycles import CompanionState
from fleetwarden.domain.rollout_state import Rollout, Stage, Step, StoppedContainer, Verb
from fleetwarden.domain.rollouts import settling, stops
from fleetwarden.domain.rollouts.jobs import JobState
from fleetwarden.domain.rollouts.retention import expendable
from fleetwarden.domain.rollouts.snapshots import Data, Occasion, Snapshot

RUNNING = StoppedContainer(
    name="db", is_companion=True, run=5, restart_policy=("always", 0), addresses={"net": "192.0.2.2"}, ports=(5432,)
)
EXITED = StoppedContainer(name="db", is_companion=True, was_running=False, run=5, restart_policy=("", 0))


def viewed(rollout, container, **more):
    return stops.as_viewed(rollout, Data(key="key", containers={"id": container}, **more))


def stopped():
    rollout = replace(viewed(Rollout(), RUNNING), stopped_at=1, stage=Stage.COPY, begun_at={Verb.STOP_DATABASES: 1})
    return settling.fenced(rollout, Step(verb=Verb.STOP_DATABASES), 1)


def test_the_stop_of_a_companion_does_not_change_its_record():
    assert viewed(stopped(), EXITED).containers == {"id": RUNNING}


def test_a_companion_that_somebody_has_stopped_earlier_is_not_to_be_started():
    assert not viewed(viewed(Rollout(), RUNNING), EXITED).containers["id"].was_running


def test_the_companions_run_only_once_the_wait_for_them_has_ended():
    starting = settling.fenced(stopped(), Step(verb=Verb.START_DATABASES), 2)
    states = [viewed(starting, RUNNING, companion_start=each).companions for each in (JobState.ABSENT, JobState.ENDED)]
    assert states == [CompanionState.STARTING, CompanionState.RUNNING]


def copy(at, occasion=Occasion.DEPLOY, *, complete=True):
    fields = {"version": "", "definition": "", "paths": (), "volume": ""}
    return Snapshot(id=str(at), at=at, occasion=occasion, complete=complete, **fields)


@pytest.mark.parametrize(
    ("copies", "needed", "keep", "removed"),
    [
        ([[copy(3), copy(2), copy(1)]], (), 2, "1"),
        ([[copy(3), copy(2), copy(1)]], ("1",), 1, "2"),
        ([[copy(4), copy(2)], [copy(3), copy(1)]], (), 1, "12"),
        ([[copy(3, complete=False), copy(2), copy(1)]], ("3",), 1, "1"),
        ([[copy(9), *(copy(1, each) for each in Occasion if each is not Occasion.DEPLOY)]], (), 1, ""),
    ],
)
def test_only_the_older_copies_of_deploys_are_expendable(copies, needed, keep, removed):
    assert expendable(copies, needed, keep) == tuple(removed)
