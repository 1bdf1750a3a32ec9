"""Real processes that all crash, and whose starts then exit for a while. `pytest -s` prints the times and charges."""

import pytest

from tests.histories.guarantees.oracle import BACK_WITHIN_S
from tests.histories.guarantees.soak.sites import site_for
from tests.histories.guarantees.soak.world import RealWorld
from tests.histories.guarantees.story import PROCESS, Shape, single

pytestmark = [pytest.mark.deep, pytest.mark.parametrize("replicas", [1, 3])]


def repair(folder, replicas, per_hour, lasts_s):
    """The seconds from the fault's end until every replica serves, and the restarts that were charged."""
    story = single(PROCESS, web := Shape("web", replicas), (0, "failing_starts", lasts_s), restarts_per_hour=per_hour)
    with site_for(PROCESS) as site, RealWorld(story, site, folder) as world:
        world.start().begin(*story.events)
        world.wait(lasts_s)
        world.until(lambda: world.managed.control.starts["web"] > replicas)  # a busy machine may take longer
        assert not any(run.ready for run in world.runs("web"))
        world.end(*story.events)
        ended = world.now()
        world.until(lambda: world.managed.serves(web))
        back_s = world.now() - ended
        charges = len(world.get("/decisions?kind=restart_service&state=allow_notify")["items"])
        print(
            f"{replicas=} {per_hour=} {lasts_s=}: {back_s=:.0f} {charges=} starts={world.managed.control.starts['web']}"
        )
        assert world.audit() == []
        return back_s, charges


@pytest.mark.parametrize("per_hour", BACK_WITHIN_S)
def test_a_service_returns_soon_after_a_fault_of_a_minute(tmp_path, replicas, per_hour):
    back_s, charges = repair(tmp_path, replicas, per_hour, lasts_s=60)
    assert back_s <= BACK_WITHIN_S[per_hour]
    assert 2 <= charges <= min(per_hour, 5)


def test_a_fault_of_five_seconds_takes_two_attempts(tmp_path, replicas):
    assert repair(tmp_path, replicas, per_hour=3, lasts_s=5)[1] == 2
