"""The watch after an automatic scale-up: when its failure causes a scale-back."""

import msgspec
import pytest

from fleetwarden.domain.actions import Kind, Source
from fleetwarden.domain.contract.lifecycle import IntentOperation
from fleetwarden.domain.specs.watch import SignalCheck, WatchBlock
from fleetwarden.domain.watches.watch import WatchStatus
from fleetwarden.ports.stores import Page
from tests.controllers.admission.test_capacity import fleet
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled
from tests.store.conftest import Database, sqlite

__all__ = ["sqlite"]  # the fixture


def test_a_failed_growth_goes_back_after_the_cooldown_and_never_touches_the_version(sqlite: Database) -> None:
    bench = Bench(sqlite.open(), sqlite.clock)
    bench.substrate.boot("web", 2)
    world = Scaling(bench)
    world.load(40)
    world.round()
    assert world.count() == 4
    bench.watch()
    for index in range(4):
        bench.substrate.sicken("web", index)
    bench.clock.advance(20)
    bench.watch()
    [watch] = bench.store.read(lambda tx: tx.watches.list(Page()))
    assert (watch.status, watch.from_replicas, watch.follow_up) == (WatchStatus.FAILED, 2, "pending")
    assert len(world.intents()) == 1  # cooling down
    bench.clock.advance(101)
    bench.watch()
    back = world.intents()[0]
    assert (back.intent.operation, back.intent.desired_replicas) == (IntentOperation.ROLLBACK, 2)
    [decision] = [decision for decision in bench.decisions() if decision.request.source == Source.DEPLOY_WATCH]
    assert (decision.request.kind, decision.request.params) == (Kind.SCALE, {"replicas": 2})
    for index in range(4):
        bench.substrate.heal("web", index)
    bench.look()
    bench.act()
    assert world.count() == 2
    assert all(decision.request.kind != Kind.ROLLBACK for decision in bench.decisions())
    assert bench.store.read(lambda tx: tx.quarantines.active()) == []


@pytest.mark.parametrize(("unit", "back"), [("", True), (", rollback: previous", True), (", rollback: manual", False)])
def test_the_unit_says_whether_a_failed_growth_is_taken_back(sqlite: Database, unit: str, back: bool) -> None:
    bench = Bench(sqlite.open(), sqlite.clock)
    bench.substrate.boot("web", 2)
    bench.substrate.boot("api", 5)
    world = Scaling(bench)
    bench.files.declare(fleet=fleet(unit))
    world.load(30)
    world.round()
    bench.watch()
    for index in range(3):
        bench.substrate.sicken("web", index)
    for seconds in (20, 301):
        bench.clock.advance(seconds)
        bench.watch()
    assert [intent.intent.desired_replicas for intent in world.intents()] == ([2, 3] if back else [3])
    assert any("override set web --replicas 2" in notice for notice in bench.notices()) is not back


@pytest.mark.parametrize("start_s", [0, 200])
def test_a_signal_check_that_fails_under_overload_removes_no_healthy_replica(sqlite, start_s):
    bench = Bench(sqlite.open(), sqlite.clock)
    bench.substrate.boot("web", 2)
    bench.substrate.start_s = start_s
    world = Scaling(
        bench, msgspec.structs.replace(scaled(), watch=WatchBlock(checks=(SignalCheck(signal="errors", max=0.01),)))
    )
    bench.signals.set("web", "errors", 0.2)
    world.load(90)
    for _ in range(20):
        world.round()
        bench.watch()
    assert [row.intent.desired_replicas for row in world.intents()] == [6]
    assert list(bench.store.read(lambda tx: tx.blocked.all())) == ["web"]  # escalated to an incident


def test_replicas_that_wait_for_capacity_stay_while_the_load_needs_them(sqlite):
    bench = Bench(sqlite.open(), sqlite.clock)
    bench.substrate.boot("web", 2)
    bench.substrate.start_s = 10**9
    world = Scaling(bench)
    world.load(40)
    for _ in range(30):
        world.round(60)
        bench.watch()
    assert [row.intent.desired_replicas for row in world.intents()] == [4]
    assert sum("the count is kept while the load needs it" in notice for notice in bench.notices()) == 1
    world.load(20)
    for _ in range(3):
        world.round()
    assert world.count() == 2


def test_replicas_that_crash_stay_while_another_serves_the_load(sqlite):
    bench = Bench(sqlite.open(), sqlite.clock)
    bench.substrate.boot("web", 2)
    world = Scaling(bench)
    world.load(40)
    world.round()
    for _ in range(12):
        for index in (2, 3):
            bench.substrate.sicken("web", index)
        bench.clock.advance(60)
        bench.watch()
    assert [row.intent.desired_replicas for row in world.intents()] == [4]
    assert sum("the count is kept while the load needs it" in notice for notice in bench.notices()) == 1
