"""Missing replicas are notified once after ten minutes."""

import pytest

from fleetwarden.controllers.autoscaler import missing_replicas
from fleetwarden.domain.fleet import Mode
from fleetwarden.domain.lifecycles import IntentState
from tests.app.test_resolved_notices import alerts
from tests.controllers.autoscaler.test_shadow import Watched
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled
from tests.store.conftest import Database, sqlite

__all__ = ["sqlite"]  # the fixture


@pytest.fixture
def timed(sqlite: Database) -> Bench:
    """SQLite only, where the test controls the clock."""
    made = Bench(sqlite.open(), sqlite.clock)
    made.substrate.boot("web", 3)
    return made


def pages(bench: Bench) -> list[str]:
    return [notice for notice in bench.notices() if "requested replicas are ready" in notice]


def minutes(world: Scaling, number: float, *, load: float = 60) -> None:
    """One tick a minute, without executing repairs."""
    for _ in range(round(number)):
        world.load(load)
        world.tick(60)


def sick(bench: Bench) -> None:
    assert bench.substrate.sicken("web", 2)


def test_a_replica_that_is_missing_for_ten_minutes_is_notified_once(timed: Bench) -> None:
    world = Scaling(timed)
    timed.substrate.start_s = 86_400  # one replica never becomes ready
    timed.substrate.boot("web", 1)
    world.load(30)
    world.tick()
    minutes(world, 9, load=30)
    assert (pages(timed), world.intents()) == ([], [])
    minutes(world, 2, load=30)
    [told] = pages(timed)
    assert told.startswith("web: 2 of the 3 requested replicas are ready, for 10 minutes (since ")
    minutes(world, 30, load=30)
    assert len(pages(timed)) == 1
    assert world.intents() == []


def test_a_restart_neither_begins_the_time_anew_nor_tells_again(timed: Bench) -> None:
    world = Scaling(timed)
    sick(timed)
    minutes(world, 6)
    world.restart()
    minutes(world, 6)
    assert len(pages(timed)) == 1
    world.restart()
    minutes(world, 20)
    assert len(pages(timed)) == 1
    timed.substrate.heal("web", 2)
    minutes(world, 2, load=30)
    assert alerts(timed.store, "not_placed") == [("not_placed:web", False), ("not_placed:web", True)]


def test_replicas_that_came_and_go_again_are_a_time_of_their_own(timed: Bench) -> None:
    world = Scaling(timed)
    sick(timed)
    minutes(world, 8)
    timed.substrate.heal("web", 2)
    minutes(world, 1, load=30)
    assert timed.store.read(lambda tx: tx.concerns.open()) == []
    sick(timed)
    minutes(world, 8)
    assert pages(timed) == []
    timed.substrate.blurred.add("web")  # a missing observation ends nothing
    minutes(world, 1)
    timed.substrate.blurred.clear()
    minutes(world, 3)
    assert len(pages(timed)) == 1


def test_what_lasts_a_moment_writes_nothing(timed: Bench) -> None:
    watched = Watched(timed.store)
    timed.store = watched
    world = Scaling(timed)
    sick(timed)
    for _ in range(3):
        world.load(60)
        world.tick()
    timed.substrate.heal("web", 2)
    world.load(30)
    world.tick()
    assert watched.written.count("missing_replicas") == 0
    sick(timed)
    minutes(world, 14)
    assert watched.written.count("missing_replicas") == 2  # its start, and its notification


def test_an_executed_change_that_never_holds_is_told_by_its_own_watch_alone(timed: Bench) -> None:
    world = Scaling(timed)
    timed.substrate.start_s = 10**9  # what is started never becomes ready
    world.load(60)
    world.round()
    assert world.states() == ["executed"]
    minutes(world, 9)
    for _ in range(40):
        world.load(60)
        world.tick(30)
    assert world.intents()[-1].state is IntentState.FAILED
    assert sum("did not reach that count" in notice for notice in timed.notices()) == 1
    assert pages(timed) == []


@pytest.mark.parametrize("mode", [Mode.OBSERVE, Mode.DRY_RUN])
def test_what_is_not_ours_to_bring_about_is_not_told(timed: Bench, mode: Mode) -> None:
    world = Scaling(timed, scaled(mode=mode))
    sick(timed)
    minutes(world, 15)
    assert pages(timed) == []


def test_one_that_stays_due_keeps_nobody_else_from_being_told_of(timed: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    """`a` is left to its watch and so stays due, while each tick has room for one service."""
    monkeypatch.setattr(missing_replicas, "AT_ONCE", 1)
    monkeypatch.setattr(missing_replicas, "WARN_AFTER", 120_000_000)
    timed.substrate.boot("a", 2)
    world = Scaling(timed, scaled("a"), scaled())
    world.load(45, "a")
    world.load(30)
    world.round()
    assert [(intent.intent.service, intent.state) for intent in world.intents()] == [("a", IntentState.EXECUTED)]
    assert timed.substrate.sicken("a", 2)
    sick(timed)
    for _ in range(7):
        world.load(60, "a")
        minutes(world, 1)
    assert [page.split(":")[0] for page in pages(timed)] == ["web"]
