"""Reported exits trigger targeted passes. Simultaneous ones share a pass, and none is lost."""

import pytest

from fleetwarden.controllers.reconciler.controller import CADENCE as RECONCILER
from fleetwarden.controllers.reconciler.trigger import CADENCE, ReconcileTrigger
from fleetwarden.controllers.runtime.wakeups import NAMES_MAX
from fleetwarden.domain.actions import LeaseFence, Tier
from fleetwarden.domain.errors import StoreUnavailable
from fleetwarden.domain.fleet import DesiredState
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.ports.stores import Page
from fleetwarden.testing import a_fleet, a_policy, a_service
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
    assert (push.run(), push.run()) == (2, 0)
    assert len(bench.records()) == 2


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


def test_a_standby_publishes_its_services_and_decides_nothing(bench: Bench, push: ReconcileTrigger) -> None:
    published = []
    following = ReconcileTrigger(bench.clock, bench.reconciler, bench.wakes, lambda: None, published.extend)
    bench.substrate.crash("db", 0)
    following.ended("db")
    assert (following.run(), published) == (0, ["db"])
    assert (bench.records(), following.waiting()) == ([], frozenset())


def test_a_storm_of_exits_is_left_to_the_whole_pass(bench: Bench, push: ReconcileTrigger) -> None:
    bench.wakes.event(RECONCILER).clear()
    for number in range(NAMES_MAX + 1):
        push.ended(f"s{number}")
    assert push.run() == 0
    assert bench.wakes.event(RECONCILER).is_set()
    assert push.waiting() == frozenset()


def work_off(bench: Bench, push: ReconcileTrigger) -> list[str]:
    """Run everything but a full pass until the queue is empty, and return the actions' targets, oldest first."""
    for _ in range(10):
        bench.clock.advance(0.1)
        push.run()
        bench.worker.run()
        bench.act()
    assert not push.waiting()
    return [record.request.target for record in sorted(bench.records(), key=lambda record: record.seq)]


def test_a_dependant_is_repaired_once_its_dependency_is(bench: Bench, push: ReconcileTrigger) -> None:
    bench.files.declare(fleet=a_fleet(a_service("api", depends_on=("db",)), a_service("db")))
    for name in ("api", "db"):
        bench.substrate.crash(name, 0)
    push.ended("api")
    assert work_off(bench, push) == ["db", "api"]
    assert {bench.reconciler.status_of(name).code for name in ("api", "db")} == {"as_declared"}


def test_a_dependency_stops_after_its_dependant(bench: Bench, push: ReconcileTrigger) -> None:
    stopped = DesiredState.STOPPED
    services = a_service("api", depends_on=("db",), desired=stopped), a_service("db", desired=stopped)
    bench.files.declare(fleet=a_fleet(*services))
    assert bench.reconciler.run_for({"db"}, bench.fence(RECONCILER)).held == 1
    push.ended("db")
    assert work_off(bench, push) == ["api", "db"]


def test_services_over_the_action_limit_follow_the_next_settlement(bench: Bench, push: ReconcileTrigger) -> None:
    bench.build(actions_max=1)
    push = ReconcileTrigger(bench.clock, bench.reconciler, bench.wakes, lambda: bench.fence(RECONCILER))
    for name in ("api", "lone"):
        bench.substrate.crash(name, 0)
    assert (bench.look().deferred, push.run()) == (1, 0)
    assert work_off(bench, push) == ["api", "lone"]


def test_a_grant_is_executed_without_a_full_pass(bench: Bench, push: ReconcileTrigger) -> None:
    bench.policy(a_policy(Tier.APPROVAL_REQUIRED))
    bench.substrate.crash("db", 0)
    push.ended("db")
    assert work_off(bench, push) == []
    bench.approval_service.grant(bench.approvals()[0].seq, by="operator", reason="")
    assert work_off(bench, push) == ["db"]


def test_a_targeted_pass_withdraws_only_its_own_obsolete_approvals(bench: Bench, push: ReconcileTrigger) -> None:
    bench.policy(a_policy(Tier.APPROVAL_REQUIRED))
    for name in ("api", "db"):
        bench.substrate.crash(name, 0)
    bench.look()
    bench.policy(a_policy(Tier.FORBIDDEN))
    push.ended("db")
    push.run()
    assert [one.request.target for one in bench.approvals() if one.status is ApprovalState.PENDING] == ["api"]


def test_a_slow_full_pass_keeps_the_status_from_a_later_targeted_one(bench: Bench, push: ReconcileTrigger) -> None:
    review = bench.approval_service.review

    def overtaken(*arguments) -> None:
        bench.approval_service.review = review
        bench.substrate.crash("db", 0)
        bench.reconciler.run_for({"db"}, bench.fence(RECONCILER))

    bench.approval_service.review = overtaken
    bench.look()
    assert bench.reconciler.status_of("db").code == "prepared"
