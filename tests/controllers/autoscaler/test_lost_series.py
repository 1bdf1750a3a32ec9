"""A total that falls because some of its series are gone shrinks nothing, and says so; also after a restart."""

import pytest

from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled


@pytest.mark.parametrize("restarted", [False, True])
def test_a_total_of_fewer_series_shrinks_nothing_and_says_so(bench: Bench, restarted: bool) -> None:
    world = Scaling(bench, scaled(scale_down_stabilization_samples=1, cooldown_s=0))
    bench.substrate.boot("web", 5)
    world.signals.set("web", "q", 50, series=5)
    world.tick()
    if restarted:
        world.restart()
    world.signals.set("web", "q", 20, series=2)
    for _ in range(4):
        world.tick()
        assert (world.code(), world.count()) == ("blocked_down", 5)
    standing = world.autoscaler.evaluation_of("web")
    assert standing is not None
    assert "2 series instead of 5" in standing.reason
    world.signals.set("web", "q", 20, series=5)
    world.tick()
    assert world.code() == "intent_accepted"


@pytest.mark.parametrize("down_s", [30, 3600])
def test_a_restart_does_not_forget_that_a_scale_down_explains_fewer_series(bench: Bench, down_s: int) -> None:
    world = Scaling(bench, scaled(max=8, scale_down_stabilization_samples=1, cooldown_s=0))
    bench.substrate.boot("web", 8)
    world.signals.set("web", "q", 40, series=8)
    for _ in range(3):  # the series of the removed replicas are still reported
        world.round()
    assert world.count() == 4
    world.restart()
    world.signals.set("web", "q", 20, series=4)
    world.round(down_s)
    assert world.count() == 2
