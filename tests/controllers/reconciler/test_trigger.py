"""Reported exits trigger targeted passes. Simultaneous ones share a pass, and none is lost."""

from __future__ import annotations

import pytest

from fleetwarden.controllers.reconciler.controller import CADENCE as RECONCILER
from fleetwarden.controllers.reconciler.trigger import CADENCE, NAMES_MAX, ReconcileTrigger
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.errors import StoreUnavailable
from fleetwarden.ports.stores import Page
from fleetwarden.testing import a_fleet, a_service
from tests.controllers.conftest import Bench


@pytest.fixture
def push(bench: Bench) -> ReconcileTrigger:
    """Three services run and have been observed once."""
    bench.files.declare(fleet=a_fleet(*(a_service(name) for name in ("api", "db", "lone"))))
    for name in ("api", "db", "lone"):
        bench.substrate.boot(name)
    bench.look()
    return ReconcileTrigger(bench.clock, bench.reconciler, bench.wakes, lambda: bench.fence(RECONCILER))


def targets(bench: Bench) -> list[list[str]]:
    """Of the targeted passes that did something, oldest first."""
    reports = bench.store.read(lambda tx: tx.reports.list(Page(limit=100)))
    return [list(report.body["targets"]) for report in reversed(reports) if report.body["targets"]]


def test_several_exits_make_one_pass_and_each_is_repaired(bench: Bench, push: ReconcileTrigger) -> None:
    for name in ("db", "api", "db"):
        bench.substrate.crash(name, 0)
        push.ended(name)
    assert bench.wakes.event(CADENCE).is_set()
    assert push.run() == 2
    assert targets(bench) == [["api", "db"]]
    bench.act()
    assert {name: bench.substrate.instances(name) for name in ("api", "db")} == {"api": {0: True}, "db": {0: True}}
    assert push.run() == 0


def test_exits_during_a_pass_make_one_further_pass(bench: Bench, push: ReconcileTrigger) -> None:
    def at(point: str) -> None:
        if point == "observe" and "api" not in push.waiting():
            bench.substrate.crash("api", 0)
            push.ended("api")
            push.ended("lone")

    bench.substrate.crash("db", 0)
    push.ended("db")
    bench.substrate._at = at
    assert push.run() == 1
    bench.substrate._at = lambda _: None
    assert push.waiting() == {"api", "lone"}
    assert push.run() == 2
    assert targets(bench) == [["db"], ["api", "lone"]]


def test_a_pass_that_fails_leaves_its_names_for_the_next_one(bench: Bench, push: ReconcileTrigger) -> None:
    def fails() -> LeaseFence | None:
        raise StoreUnavailable("the disk is full")

    failing = ReconcileTrigger(bench.clock, bench.reconciler, bench.wakes, fails)
    failing.ended("db")
    with pytest.raises(StoreUnavailable):
        failing.run()
    failing.ended("api")
    assert failing.waiting() == {"api", "db"}


def test_where_another_plane_leads_the_whole_pass_is_woken_instead(bench: Bench, push: ReconcileTrigger) -> None:
    following = ReconcileTrigger(bench.clock, bench.reconciler, bench.wakes, lambda: None)
    bench.wakes.event(RECONCILER).clear()
    bench.substrate.crash("db", 0)
    following.ended("db")
    assert following.run() == 0
    assert bench.wakes.event(RECONCILER).is_set()
    assert (bench.records(), following.waiting()) == ([], frozenset())


def test_a_storm_of_exits_is_left_to_the_whole_pass(bench: Bench, push: ReconcileTrigger) -> None:
    bench.wakes.event(RECONCILER).clear()
    for number in range(NAMES_MAX + 1):
        push.ended(f"s{number}")
    assert push.run() == 0
    assert bench.wakes.event(RECONCILER).is_set()
    assert push.waiting() == frozenset()
