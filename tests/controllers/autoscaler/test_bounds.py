"""Counts at the edges: a service that begins at zero, and bounds that hold whatever was measured."""

import msgspec
import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.fleet.overrides import OverrideOperations
from fleetwarden.app.plugins.substrates import BUILT_IN
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.registry.parser import read_fleet
from tests.controllers.autoscaler.test_scaling import sqlite, timed
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled

__all__ = ["sqlite", "timed"]  # the fixtures


def test_a_service_that_is_declared_with_no_replicas_is_woken_by_load(bench: Bench) -> None:
    scaling = Scaling(bench, msgspec.structs.replace(scaled("idle", min=0), replicas=0))
    scaling.load(0, "idle")
    scaling.round()
    assert scaling.code("idle") == "inactive"
    scaling.load(30, "idle")
    scaling.round()
    assert (scaling.count("idle"), scaling.states()) == (3, ["executed"])


ALWAYS = [{"window": "00:00-13:00", "min": 4}, {"window": "12:00-01:00", "min": 4}]


@pytest.mark.parametrize("floor", [{"min": 4}, {"schedules": ALWAYS}])
def test_a_floor_holds_without_a_sample_also_if_the_provider_fails(bench: Bench, floor: dict[str, object]) -> None:
    scaling = Scaling(bench, scaled("web", **floor))
    scaling.signals.fail("it is down")
    scaling.round()
    assert (scaling.count(), scaling.intents()[0].intent.signal.signals) == (4, 0)


def test_without_behavior_a_count_above_the_maximum_waits_for_a_sample(bench: Bench) -> None:
    scaling = Scaling(bench, scaled(max=1))
    scaling.round()
    assert (scaling.code(), scaling.count()) == ("skip_metrics", 2)


@pytest.mark.parametrize(("unit", "most"), [("", 6), (", unit: {max_units: 8}", 8)])
def test_an_override_above_the_quota_is_refused_and_suspends_nothing(bench: Bench, unit: str, most: int) -> None:
    text = "services: [{name: web, scaling: {max: 6, signal: q, target: 10}" + unit + "}]"
    bench.files.declare(fleet=read_fleet(parse(text, "fleet.yml"), None, "/srv/fleet", "sha256:0", parsers=BUILT_IN))
    overrides = OverrideOperations(bench.store, bench.files, bench.wakes)
    with pytest.raises(Refused, match=f"quota of {most} units"):
        overrides.put_override(local_admin(), "web", replicas=most + 1, state=None, for_s=None, reason="sale")
    assert not bench.store.read(lambda tx: tx.service_overrides.active())
    assert overrides.put_override(local_admin(), "web", replicas=most, state=None, for_s=None, reason="sale")


def test_a_reason_that_no_database_keeps_does_not_end_the_tick(bench: Bench) -> None:
    scaling = Scaling(bench)
    scaling.signals.fail("a\0b")
    scaling.tick()
    assert bench.store.read(lambda tx: tx.autoscale_rows.all())["web"].reason == "skip_metrics"


def test_a_window_does_not_run_out_while_ticks_evaluate_nothing(timed: Bench) -> None:
    world = Scaling(timed, scaled(stabilization_window_s=60, scale_down_stabilization_samples=1))
    world.load(20)
    world.tick()
    world.autoscaler.paused = True
    assert {world.tick(5).status for _ in range(15)} == {"not_ready"}
    world.autoscaler.paused = False
    world.load(0)
    for _ in range(12):
        world.tick(5)
        assert world.code() == "window"
    world.tick()
    assert world.states() == ["intent_accepted"]
