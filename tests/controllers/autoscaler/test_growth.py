"""Growth is not held back by starting, crashing or silent replicas, by drift, or by the step to a minimum."""

import pytest

from fleetwarden.controllers.autoscaler.controller import CADENCE
from fleetwarden.controllers.autoscaler.trigger import AUTOSCALER, AutoscaleTrigger
from fleetwarden.domain.signals.model import Aggregation, Definition, SignalKind, SignalScope
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled
from tests.store.conftest import sqlite

__all__ = ["sqlite"]  # the fixture
FAST = {"max": 40, "scale_up_step": 40, "cooldown_s": 0}


@pytest.fixture
def bench(sqlite):
    return Bench(sqlite.open(), sqlite.clock)


def averaged(bench, replicas, kind=SignalKind.TOKEN, **fields):
    bench.substrate.boot("web", replicas)
    world = Scaling(bench, scaled(**FAST), aggregation=Aggregation.PER_REPLICA)
    world.declared["q"] = Definition(
        name="q", kind=kind, unit="items", scope=SignalScope.SERVICE, aggregation=Aggregation.PER_REPLICA, **fields
    )
    return world


@pytest.mark.parametrize(("replicas", "crashed"), [(2, 1), (4, 3), (5, 2)])
def test_a_total_grows_however_many_replicas_crash(bench, replicas, crashed):
    bench.substrate.boot("web", replicas)
    world = Scaling(bench, scaled(**FAST))
    world.tick()
    for index in range(crashed):
        bench.substrate.crash("web", index)
    world.load(90)
    world.autoscaler.run(bench.fence(CADENCE))
    assert [row.intent.desired_replicas for row in world.intents()] == [9]


def test_an_average_grows_while_replicas_start_but_not_twice_for_the_same_load(bench):
    world = averaged(bench, 2)
    bench.substrate.start_s = 10**9
    counts = []
    for mean in (30, 30, 30, 50, 50):
        world.load(mean)
        world.round()
        counts.append(world.count())
    assert (counts, world.code()) == ([6, 6, 6, 10, 10], "not_placed")


def test_the_start_up_cpu_of_scraped_replicas_is_not_multiplied(bench):
    world = averaged(bench, 2, SignalKind.CPU, query="cpu")
    bench.substrate.start_s = 10**9
    for _ in range(3):
        world.signals.set("web", "q", 20, series=world.count())
        world.round()
    assert world.count() == 4


@pytest.mark.parametrize(
    ("fields", "value", "count"),
    [
        ({"source": "pushed"}, 16, 4),
        ({"source": "pushed"}, 60, 6),
        ({"source": "pushed", "aggregated": True}, 16, 7),
        ({"query": 'busy{job="sum(a:b)"}'}, 16, 4),
        ({"query": "rate(checksum[5m:1m])"}, 16, 4),
        ({"query": "avg by (service) (busy)"}, 16, 7),
        ({"query": "service:busy:avg"}, 16, 7),
    ],
)
def test_a_single_series_is_one_replica_unless_it_is_an_aggregate(bench, fields, value, count):
    world = averaged(bench, 4, **fields)
    world.signals.set("web", "q", value, series=1)
    world.round()
    assert world.count() == count
    assert ("aggregated: true" in world.autoscaler.evaluation_of("web").reason) == (count == 4)


@pytest.mark.parametrize(("aggregated", "count"), [(False, 4), (True, 1)])
def test_a_single_series_scales_down_only_if_declared_the_mean_of_all(bench, aggregated, count):
    world = averaged(bench, 4, source="pushed", aggregated=aggregated)
    world.signals.set("web", "q", 2, series=1)
    for _ in range(3):
        world.round()
    assert world.count() == count


@pytest.mark.parametrize("failing", [False, True])
@pytest.mark.parametrize("start_s", [0, 10**9])
def test_a_raised_minimum_is_reached_in_one_step(bench, failing, start_s):
    bench.substrate.start_s = start_s
    bench.substrate.boot("web", 1)
    world = Scaling(bench, scaled(min=6, scale_up_step=1))
    world.load(1)
    world.signals.fail("unreachable" if failing else "")
    world.round()
    assert world.count() == 6


def test_repeated_drift_is_notified_and_stops_scaling_down_but_not_up(bench):
    bench.substrate.boot("web", 4)
    world = Scaling(bench, scaled(**FAST))
    world.load(40)
    world.round()
    for _ in range(3):
        bench.clock.advance(120)
        bench.look()
        bench.substrate.scaled("web", 2, by="argocd")
        world.round()
        assert world.count() == 4
    assert "autoscaling continues" in "".join(bench.notices())
    assert "only scales up for now" in "".join(bench.notices())
    world.load(1)
    for _ in range(5):
        world.round()
    assert (world.count(), world.code()) == (4, "prevented")


def test_rate_limited_growth_continues_when_its_period_ends(bench):
    bench.substrate.boot("web", 2)
    block = {"max": 40, "cooldown_s": 0, "behavior": {}, "scale_up_step": None, "scale_down_step": None}
    world = Scaling(bench, scaled(**block))
    trigger = AutoscaleTrigger(bench.store, bench.wakes, retry_at=lambda: world.autoscaler.retry_at)
    world.load(400)
    world.round()
    world.round(14)  # a periodic tick with jitter
    assert (world.count(), world.code(), trigger.run()) == (6, "rate_limit", False)
    bench.clock.advance(1.5)
    assert trigger.run()
    assert bench.wakes.event(AUTOSCALER).is_set()
    assert not trigger.run()
    world.round(0)
    assert world.count() == 12


@pytest.mark.parametrize(("source", "count"), [("local", 2), ("pushed", 5)])
def test_a_silent_replica_counts_as_loaded_for_a_scale_down_where_the_substrate_measures(bench, source, count):
    behavior = {"scaleDown": {"stabilizationWindowSeconds": 0}}
    steps = {"scale_up_step": None, "scale_down_step": None}
    bench.substrate.boot("web", 5)
    world = Scaling(bench, scaled(behavior=behavior, cooldown_s=0, **steps), aggregation=Aggregation.PER_REPLICA)
    world.signals.name = source
    world.signals.set("web", "q", 1, series=4)
    world.round()
    assert world.count() == count


def test_a_missing_signal_is_the_reason_while_it_keeps_the_window_full(bench):
    bench.substrate.boot("web", 3)
    signals = [{"signal": name, "target": 10} for name in ("q", "missing")]
    world = Scaling(bench, scaled(signal=None, target=None, signals=signals, stabilization_window_s=300))
    world.load(0)
    for _ in range(15):
        world.round(60)
    assert (world.count(), world.code()) == (3, "blocked_down")
