"""A block with `poll_s` is polled between ticks, and grows at once."""

import pytest

from fleetwarden.controllers.autoscaler.demand_poller import DemandPoller
from fleetwarden.domain.autoscaling.line import WINDOW_S, read_line
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.signals.model import Scrape
from fleetwarden.domain.signals.scrapes import scraped
from fleetwarden.testing import a_service
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled
from tests.store.conftest import sqlite

__all__ = ["sqlite"]  # the fixture


def with_line(line, name="web"):
    return a_service(name, replicas=2, scaling=read_line(located(line, "fleet.yml")))


@pytest.fixture
def bench(sqlite):
    made = Bench(sqlite.open(), sqlite.clock)
    made.substrate.boot("web", 2)
    return made


def test_only_a_load_that_needs_more_replicas_wakes_the_autoscaler_and_one_step_follows_it(bench):
    bench.substrate.boot("written", 2)
    world = Scaling(bench, with_line("1-30 q=10"), scaled("written"))

    def read(pairs):
        return world.signals.signal_values(pairs, bench.clock.now())

    poller = DemandPoller(bench.wakes, lambda: world.autoscaler.surges, read, bench.clock.monotonic)
    world.load(20)
    world.round()
    for load, woken, count in ((22, False, 2), (200, True, 20), (260, True, 26), (900, True, 30), (999, False, 30)):
        bench.clock.advance(2)
        world.load(load)
        assert poller.run() == woken
        assert "written" not in [pair.service for pair in world.autoscaler.surges]
        world.round(0.1)
        assert world.count() == count


def test_a_line_shrinks_only_after_its_window(bench):
    world, counts = Scaling(bench, with_line("1-30 q=10")), []
    for _ in range(WINDOW_S // 15 + 3):
        world.load(1)
        world.round()
        counts.append(world.count())
    assert (set(counts[: WINDOW_S // 15]), counts[-1]) == ({2}, 1)


def test_growth_beyond_the_budget_of_a_tick_is_tried_again_soon(bench):
    bench.substrate.boot("api", 2)
    world = Scaling(bench, with_line("1-9 q=10"), with_line("1-9 q=10", "api"), actions_max=1)
    for name in ("web", "api"):
        world.load(50, name)
    world.tick()
    assert 0 < world.autoscaler.retry_at - bench.clock.now() < 2_000_000


def test_a_service_keeps_one_replica_if_only_its_replicas_report_its_load(bench):
    world = Scaling(bench, scaled(min=0, cooldown_s=0))
    world.declared["q"] = scraped("q", Scrape())
    for _ in range(6):
        world.load(0)
        world.round()
    assert (world.count(), world.code()) == (1, "at_min")
