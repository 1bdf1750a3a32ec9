"""Only services at zero are polled, and only demand wakes the autoscaler."""

import msgspec

from fleetwarden.controllers.autoscaler.demand_poller import BACKOFF_S, DemandPoller
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled
from tests.store.conftest import sqlite

__all__ = ["sqlite"]  # the fixture


def test_demand_above_the_activation_threshold_wakes_it_at_a_limited_pace(sqlite):
    bench = Bench(sqlite.open(), sqlite.clock)
    bench.substrate.boot("web", 2)
    idle, paused = scaled("idle", min=0, activation=3), scaled("paused", min=0, paused=True)
    world = Scaling(bench, scaled(), *(msgspec.structs.replace(service, replicas=0) for service in (idle, paused)))
    poller = DemandPoller(
        bench.wakes,
        lambda: world.autoscaler.sleeping,
        lambda pairs: world.signals.signal_values(pairs, bench.clock.now()),
        bench.clock.monotonic,
    )
    for name, load in (("web", 20), ("idle", 3), ("paused", 9)):
        world.load(load, name)
    world.tick()
    assert not poller.run()
    assert [pair.service for pair in world.signals.last_batch] == ["idle"]
    world.load(4, "idle")
    assert [poller.run(), poller.run()] == [True, False]
    bench.clock.advance(BACKOFF_S)
    assert poller.run()


def test_no_cooldown_delays_the_step_from_zero(sqlite):
    bench = Bench(sqlite.open(), sqlite.clock)
    bench.substrate.boot("web", 2)
    world = Scaling(bench, scaled(min=0, cooldown_s=300, scale_down_stabilization_samples=1))
    for load, count in ((0, 0), (30, 3), (60, 3)):
        world.load(load)
        world.round()
        assert world.count() == count
    assert world.code() == "skip_cooldown"
