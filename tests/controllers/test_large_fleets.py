"""The rows that one action reads do not grow with the fleet, and skipping the others changes no decision."""

import pytest

from fleetwarden.controllers.execution.executor import CADENCE as EXECUTOR
from fleetwarden.controllers.reconciler import intent_dispatch
from fleetwarden.controllers.runtime import reports
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.domain.actions import Tier
from fleetwarden.domain.fleet import DesiredState
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.ports.desired import OverrideDraft
from fleetwarden.ports.stores import Page
from fleetwarden.store.sql.session import Session
from fleetwarden.testing import FakeSubstrate, a_fleet, a_policy, a_request, a_service
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled

AMPLE = a_policy(rate=(1_000, 3600), blast=(1_000, 3600))


@pytest.fixture
def rows_read(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """How many rows each statement has answered with."""
    counts: list[int] = []
    real = Session._checked

    def counted(self, statement, values):
        rows = real(self, statement, values)
        counts.append(len(rows))
        return rows

    monkeypatch.setattr(Session, "_checked", counted)
    return counts


def accepted(bench: Bench, count: int) -> None:
    """So many new services, each with an accepted intent."""
    names = [f"s{count}-{number}" for number in range(count)]
    bench.build(actions_max=count)
    world = Scaling(bench, *map(scaled, names), policy=AMPLE, actions_max=count)
    for name in names:
        bench.substrate.boot(name, 2)
        world.load(30, name)
    world.tick()


def restarts(bench: Bench, count: int) -> None:
    """So many new services, whose restarts are admitted as one list."""
    names = [f"s{count}-{number}" for number in range(count)]
    bench.files.declare(fleet=a_fleet(*map(a_service, names)), policy=AMPLE)
    for name in names:
        bench.substrate.boot(name, 1)
    bench.gate.admit([a_request(target=name, key=name, source="operator") for name in names], fence=None)


@pytest.mark.parametrize("begin", [accepted, restarts])
def test_a_large_wave_reads_no_more_for_each_service_than_a_small_one(bench: Bench, rows_read, begin) -> None:
    def each(count: int) -> float:
        rows_read.clear()
        before = bench.calls()
        begin(bench, count)
        bench.look()
        while bench.act():
            pass
        assert bench.calls() - before == count
        return sum(rows_read) / count

    small = each(8)
    assert each(64) <= small + 2


def test_a_pass_takes_no_admission_lock_for_intents_that_are_authorised_already(bench: Bench, monkeypatch) -> None:
    accepted(bench, 3)
    assert len(bench.look().prepared) == 3
    monkeypatch.setattr(Session, "lock_admission", lambda *_, **__: pytest.fail("it was taken"))
    bench.look()
    assert {status.code for status in bench.reconciler.statuses().values()} == {"intent_waits"}


@pytest.mark.parametrize(("limit", "calls"), [(4, 3), (3, 3), (2, 2)])
def test_a_blast_radius_that_was_narrowed_since_the_decision_holds_to_the_target(bench: Bench, limit, calls) -> None:
    restarts(bench, 3)
    bench.policy(a_policy(blast=(limit, 3600)))
    bench.act()
    assert bench.calls() == calls


def test_one_action_sees_the_overrides_of_its_service_and_of_what_that_depends_on(bench: Bench) -> None:
    bench.files.declare(fleet=a_fleet(a_service("web", depends_on=("db",)), a_service("db"), a_service("other")))

    def stopped(tx, about):
        services = effective_configuration(tx, bench.files.current(), about).fleet.services
        return {name for name, service in services.items() if service.desired is DesiredState.STOPPED}

    def run(tx):
        for name in ("web", "db", "other"):
            draft = OverrideDraft(service=name, replicas=None, state=DesiredState.STOPPED, reason="", by="eve")
            tx.service_overrides.put(draft)
        return [stopped(tx, about) for about in (["db"], ["web"], None)]

    assert bench.store.transact("stop", run) == [{"db"}, {"web", "db"}, {"web", "db", "other"}]


def test_while_only_stops_are_begun_one_is_found_behind_many_other_records(bench: Bench) -> None:
    restarts(bench, 20)
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=2)))
    bench.gate.admit([a_request(kind="stop_service", target="web", source="operator")], fence=None)
    bench.executor.only_stops = True
    assert bench.act() == 1
    assert bench.records()[0].state is OutboxState.SUCCEEDED


def test_commit_one_extends_the_lease_beyond_a_long_call(bench: Bench) -> None:
    bench.substrate = FakeSubstrate(bench.clock, deadline_s=600)
    bench.build()
    restarts(bench, 1)
    fence = bench.fence(EXECUTOR)
    bench.executor.run_prepared(fence)
    [record] = bench.records()
    assert record.started_at is not None
    assert bench.store.read(lambda tx: tx.leases.check(fence)) > record.started_at + 600 * SECOND


def test_nothing_is_begun_under_a_lease_that_lapsed_though_nobody_took_it(bench: Bench) -> None:
    restarts(bench, 1)
    lapsed = bench.store.transact("lease", lambda tx: tx.leases.acquire(EXECUTOR, "0", bench.holder, 0))
    assert lapsed is not None
    bench.executor.run_prepared(lapsed)
    assert bench.calls() == 0
    bench.clock.advance(2)
    bench.act()
    assert bench.calls() == 1


@pytest.mark.parametrize("rest", [Tier.AUTO, Tier.FORBIDDEN])
def test_the_reconciler_is_woken_when_a_backlog_is_worked_off_however_it_ends(bench: Bench, rest: Tier) -> None:
    restarts(bench, 20)
    woken = bench.wakes.event("push")
    assert (bench.act(), bench.act(), woken.is_set()) == (8, 8, False)
    bench.policy(a_policy(rest))
    assert (bench.act(), woken.is_set()) == (4, True)
    assert len(bench.wakes.queued()) == bench.calls()


def test_the_budget_of_a_pass_holds_over_several_lists_of_intents(bench: Bench, monkeypatch) -> None:
    monkeypatch.setattr(intent_dispatch, "LIST_MAX", 2)
    accepted(bench, 8)
    bench.build(actions_max=5)
    assert len(bench.look().prepared) == 5
    assert sorted(status.code for status in bench.reconciler.statuses().values()) == ["deferred"] * 3 + ["prepared"] * 5


def test_an_action_whose_start_window_passed_in_the_queue_waits_and_does_not_fail(bench: Bench, monkeypatch) -> None:
    restarts(bench, 1)
    transact = bench.store.transact

    def queued(name, fn):
        bench.clock.advance(3)
        return transact(name, fn)

    with monkeypatch.context() as busy:
        busy.setattr(bench.store, "transact", queued)
        bench.act()
    assert bench.records()[0].state is OutboxState.PREPARED
    bench.clock.advance(2)
    bench.act()
    assert bench.calls() == 1


@pytest.mark.parametrize(("kind", "listed"), [("autoscale", "verdicts"), ("reconcile", "prepared")])
def test_a_long_report_is_kept_whole_in_several_rows(bench: Bench, monkeypatch, kind: str, listed: str) -> None:
    monkeypatch.setattr(reports, "LISTED_MAX", 3)
    accepted(bench, 8)
    bench.look()
    rows = [report.body for report in bench.store.read(lambda tx: tx.reports.list(Page(kind=kind, limit=3)))]
    assert [(row["part"], row["parts"], len(row[listed])) for row in rows] == [(3, 3, 2), (2, 3, 3), (1, 3, 3)]
    assert len({str(entry) for row in rows for entry in row[listed]}) == 8
