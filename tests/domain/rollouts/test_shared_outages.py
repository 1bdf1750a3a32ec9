"""A replaced replica that restarts with its dependency, as in a reboot."""

import pytest

from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts.relapses import RECOVERY
from fleetwarden.domain.rollouts.steps import next_step
from fleetwarden.domain.rollouts.views import Copy, Life, Replica, Situation, View

OLD = Replica(id="1", old=Copy(life=Life.READY, identity="old"))


@pytest.mark.parametrize(
    ("runs", "others", "waits"),
    [("bbb", (), [True, True, False]), ("bbc", (), [True] * 3), ("bbb", (OLD,), [True] * 3)],
    ids=["steady", "restarts again", "an old replica is left"],
)
def test_a_rollout_with_nothing_left_ends_once_its_replicas_stay_ready(runs, others, waits):
    rollout, waited = Rollout(release=True, total=1, replaced={"0": "a"}), []
    for turn, identity in enumerate(runs, 10):
        view = View(replicas=(Replica(id="0", new=Copy(life=Life.READY, identity=identity), current=True), *others))
        situation = Situation(now=turn * RECOVERY // 2, outage="its dependency has restarted")
        rollout, step = next_step(rollout, view, situation)
        assert (step, rollout.halt) == (None, None)
        waited.append(
            rollout.wait is not None and rollout.wait.text == "#0 was restarted, but its dependency has restarted"
        )
    assert (waited, bool(rollout.wait)) == (waits, waits[-1])
