import pytest

from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.protection.record import Cause, Protection, place
from fleetwarden.domain.releases.turns import Proceed
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts.steps import next_step
from fleetwarden.domain.rollouts.views import Copy, Life, Replica, Situation, View


@pytest.mark.parametrize(("data", "is_cancelled"), [(DataState.UNCHANGED, True), (DataState.CHANGED, False)])
def test_data_without_a_copy_cancels_an_update_only_until_a_member_has_changed_the_data(data, is_cancelled):
    replica = Replica(id="worker-1", old=Copy(life=Life.EXITED))
    view = View(replicas=(replica,), protection=Protection(places=(place("/data", Cause.NO_STOP),)))
    situation = Situation(now=1, accepted=(), application=Proceed(data=data))
    rollout, _ = next_step(Rollout(release=True), view, situation)
    assert (rollout.halt is not None) == is_cancelled
