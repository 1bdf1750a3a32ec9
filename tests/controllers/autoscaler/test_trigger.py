"""Queue changes and pushed samples wake the autoscaler between its intervals, on both databases."""

import pytest

from fleetwarden.controllers.autoscaler import trigger
from fleetwarden.controllers.autoscaler.trigger import AutoscaleTrigger
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.ports.stores import WorkDraft
from tests.controllers.conftest import Bench
from tests.store.conftest import Database, sqlite

__all__ = ["sqlite"]


class Path:
    def __init__(self, bench: Bench) -> None:
        self.bench = bench
        self.wakes = Wakeups()
        self.reactive = AutoscaleTrigger(bench.store, self.wakes)

    def enqueue(self, key: str) -> None:
        draft = WorkDraft(kind="notify", key=key, payload={}, target="web")
        self.bench.store.transact("enqueue", lambda tx: tx.work.enqueue(draft))

    def claim(self) -> None:
        claimed = self.bench.store.transact("claim", lambda tx: tx.work.claim("h", ["notify"], 30 * SECOND, 10))
        assert claimed

    def woken(self) -> bool:
        """Whether this run woke a tick."""
        event = self.wakes.event(trigger.AUTOSCALER)
        event.clear()
        assert self.reactive.run() == event.is_set()
        return event.is_set()


@pytest.fixture
def path(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Without a pace, since a real database's clock is not moved by a test."""
    monkeypatch.setattr(trigger, "PACE", 0)
    made = Path(bench)
    assert not made.woken()  # the first run only learns where the queue is
    return made


def test_work_that_is_enqueued_or_claimed_wakes_one_tick_however_much_it_is(path: Path) -> None:
    assert not path.woken()
    for key in ("a", "b", "c"):
        path.enqueue(key)
    assert [path.woken(), path.woken()] == [True, False]
    path.claim()
    assert [path.woken(), path.woken()] == [True, False]


def test_a_pushed_sample_wakes_a_tick_and_the_reactive_run_itself(path: Path) -> None:
    own = path.wakes.event(trigger.CADENCE)
    assert not own.is_set()
    path.reactive.pushed()
    assert own.is_set()
    assert [path.woken(), path.woken()] == [True, False]


def test_where_nothing_moves_nothing_is_woken(path: Path) -> None:
    for _ in range(20):
        assert not path.woken()


def test_ticks_are_woken_five_seconds_apart_and_what_came_between_is_not_lost(sqlite: Database) -> None:
    path = Path(Bench(sqlite.open(), sqlite.clock))
    path.woken()
    path.enqueue("a")
    assert path.woken()
    path.enqueue("b")
    sqlite.clock.advance(4.9)
    assert not path.woken()
    sqlite.clock.advance(0.2)
    assert [path.woken(), path.woken()] == [True, False]


def test_a_change_before_a_restart_or_under_another_leader_is_not_lost(path: Path) -> None:
    """Only a tick that has run moves the cursor on, whichever plane ran it."""
    ticks = [0]
    leads = AutoscaleTrigger(path.bench.store, path.wakes, ticks=lambda: ticks[0])
    path.enqueue("a")
    assert leads.run()
    restarted = AutoscaleTrigger(path.bench.store, path.wakes, ticks=lambda: ticks[0])  # before the tick it had woken
    assert restarted.run()
    ticks[0] += 1
    assert not restarted.run()
    assert not AutoscaleTrigger(
        path.bench.store, path.wakes, ticks=lambda: 0
    ).run()  # a plane that does not lead knows it too


def test_a_sample_that_another_plane_took_wakes_the_one_that_leads_and_writes_nothing(path: Path) -> None:
    rung: list[str] = []
    taker = Wakeups()
    taker.connect(rung.append, {}, ())
    AutoscaleTrigger(path.bench.store, taker).pushed()
    before = path.bench.store.read(lambda tx: tx.facts.get(trigger.CURSOR))
    path.wakes.connect(None, {}, [trigger.AUTOSCALER, trigger.NEWS])
    for name in rung:
        path.wakes.heard(name)
    assert [path.woken(), path.woken()] == [True, False]
    assert path.bench.store.read(lambda tx: tx.facts.get(trigger.CURSOR)) == before


def test_long_ticks_are_woken_less_often_by_work_and_as_often_by_a_pushed_sample(sqlite: Database) -> None:
    path = Path(Bench(sqlite.open(), sqlite.clock))
    path.woken()
    path.enqueue("first")
    assert path.woken()
    path.enqueue("second")
    sqlite.clock.advance(19)
    assert not path.reactive.run(tick_s=4)
    sqlite.clock.advance(2)
    assert path.reactive.run(tick_s=4)
    sqlite.clock.advance(6)
    path.reactive.pushed()
    assert path.reactive.run(tick_s=4)
