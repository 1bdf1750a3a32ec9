"""Drift is detected, notified once, held, and reverted only when that is safe."""

from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.fleet.overrides import OverrideOperations
from fleetwarden.controllers.reconciler.controller import CADENCE as RECONCILER
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.fleet import Mode, Presence
from fleetwarden.domain.reconciliation.overrides import ForeignField, ForeignState
from fleetwarden.ports.stores import Page
from fleetwarden.testing import a_fleet, a_service
from tests.app.test_resolved_notices import alerts

HOLD_S = 1800


@pytest.fixture
def overrides(bench):
    bench.look()  # the first observation sets the baseline
    return OverrideOperations(bench.store, bench.files, bench.wakes)


def changes(bench):
    return bench.store.read(lambda tx: tx.foreign.list(Page()))


def entries(bench, topic):
    return bench.store.read(lambda tx: tx.journal.list(Page(kind=topic, target="web")))


def pass_time(bench, seconds):
    """Let that much of the hold pass. On PostgreSQL, backdate the hold."""
    if bench.store.health().dialect == "sqlite":
        bench.clock.advance(seconds)
        return

    def run(tx):
        for change in tx.foreign.active():
            tx._session._ask(
                b"UPDATE foreign_changes SET hold_until = hold_until - %d WHERE seq = %d"
                % (seconds * 1_000_000, change.seq)
            )

    bench.store.transact("backdate", run)


@pytest.mark.usefixtures("overrides")
def test_a_count_set_by_somebody_else_is_told_once_and_not_put_back(bench):
    bench.substrate.scaled("web", 5, by="joe")
    bench.settle_down(3)
    [one] = changes(bench)
    assert (one.field, one.before, one.after, one.writer) == (ForeignField.REPLICAS, "2", "5", "joe")
    assert one.status is ForeignState.HELD
    assert one.hold_until == one.at + HOLD_S * 1_000_000
    assert len(bench.substrate.instances("web")) == 5
    assert bench.decisions() == []
    [entry] = entries(bench, "foreign_change")
    assert entry.actor == "joe"
    assert entry.detail["field"] == "replicas"
    assert (entry.detail["before"], entry.detail["after"], entry.detail["writer"]) == ("2", "5", "joe")
    [notice] = entries(bench, "notice")
    assert notice.severity == "warning"
    assert "fleetwarden adopt web" in notice.summary
    assert "fleetwarden reassert web" in notice.summary
    standing = bench.reconciler.statuses()["web"]
    assert standing.code == "foreign_held"
    assert "fleetwarden reassert web" in standing.reason


@pytest.mark.usefixtures("overrides")
def test_a_held_count_is_put_back_when_its_hold_has_ended(bench):
    bench.substrate.scaled("web", 5)
    bench.look()
    pass_time(bench, HOLD_S - 60)
    bench.settle_down(2)
    assert len(bench.substrate.instances("web")) == 5
    pass_time(bench, 61)
    bench.settle_down(2)
    assert len(bench.substrate.instances("web")) == 2
    [one] = changes(bench)
    assert one.status is ForeignState.LAPSED
    assert any("the hold period has ended" in told for told in bench.notices())


@pytest.mark.usefixtures("overrides")
def test_a_held_count_is_repaired_like_any_other(bench):
    bench.substrate.scaled("web", 3)
    bench.look()
    bench.substrate.crash("web", 2)
    bench.settle_down(3)
    assert bench.substrate.instances("web") == {0: True, 1: True, 2: True}
    assert [record.request.kind for record in bench.records()] == ["restart_service"]


@pytest.mark.parametrize("minutes", [1, 10_000])
def test_a_stop_by_somebody_else_stays_until_a_person_says_so(bench, overrides, minutes):
    bench.substrate.stopped("web", by="joe")
    bench.look()
    pass_time(bench, minutes * 60)
    bench.settle_down(3)
    assert bench.substrate.presence("web") is Presence.STOPPED_BY_OTHER
    [one] = changes(bench)
    assert (one.field, one.before, one.after, one.hold_until) == (ForeignField.STATE, "running", "stopped", None)
    overrides.reassert(local_admin(), "web", reason="a mistake")
    bench.settle_down(3)
    assert bench.substrate.instances("web") == {0: True, 1: True}
    assert len(changes(bench)) == 1
    assert bench.reconciler.statuses()["web"].code == "as_declared"


@pytest.mark.parametrize("ending", ["crash", "kill"])
@pytest.mark.usefixtures("overrides")
def test_a_crash_is_no_change_by_anybody(bench, ending):
    for index in (0, 1) if ending == "kill" else (1,):
        bench.substrate.crash("web", index)
    bench.settle_down(3)
    assert changes(bench) == []
    assert bench.substrate.instances("web") == {0: True, 1: True}


def test_an_adopted_count_is_what_is_asked_for_from_then_on(bench, overrides):
    bench.substrate.scaled("web", 4)
    bench.look()
    answer = overrides.adopt(local_admin(), "web", reason="right so")
    assert [entry["state"] for entry in answer["changes"]] == ["adopted"]
    pass_time(bench, 10 * HOLD_S)
    bench.settle_down(2)
    assert len(bench.substrate.instances("web")) == 4
    assert "adopted" in bench.reconciler.statuses()["web"].reason
    with pytest.raises(NotFound, match="no drift of"):
        overrides.adopt(local_admin(), "web", reason="")
    overrides.reassert(local_admin(), "web", reason="the files again")
    bench.settle_down(2)
    assert len(bench.substrate.instances("web")) == 2


def test_a_second_change_within_the_hold_pages_and_keeps_its_field_while_repairs_go_on(bench, overrides):
    bench.substrate.scaled("web", 5)
    bench.look()
    bench.substrate.scaled("web", 6)
    bench.substrate.crash("web", 0)
    bench.settle_down(3)
    assert bench.substrate.instances("web") == dict.fromkeys(range(6), True)
    second, first = changes(bench)
    assert second.pauses
    assert (first.status, second.status) == (ForeignState.REPLACED, ForeignState.HELD)
    assert [entry.severity for entry in entries(bench, "notice")][-2:] == ["critical", "warning"]
    assert bench.reconciler.statuses()["web"].code == "foreign_paused"
    pass_time(bench, 100 * HOLD_S)  # a pause has no end of its own
    bench.settle_down(2)
    assert [decision.request.kind for decision in bench.decisions()] == ["restart_service"]
    overrides.reassert(local_admin(), "web", reason="ours")
    bench.settle_down(5)
    assert bench.substrate.instances("web") == {0: True, 1: True}


def test_another_version_set_by_somebody_else_stays(bench, overrides):
    bench.substrate.deployed("web", "1")
    bench.look()  # a version that was never known is no change
    assert changes(bench) == []
    bench.substrate.deployed("web", "2", by="ci")
    bench.look()
    [one] = changes(bench)
    assert (one.field, one.before, one.after, one.writer) == (ForeignField.VERSION, "1", "2", "ci")
    pass_time(bench, 10 * HOLD_S)
    bench.settle_down(2)
    assert bench.decisions() == []
    overrides.adopt(local_admin(), "web", reason="")
    bench.settle_down(2)
    assert bench.decisions() == []


def test_a_version_is_no_longer_held_once_the_declared_one_runs_again(bench):
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=2, version="1")))
    for version in "1231":
        bench.substrate.deployed("web", version, by="ci")
        bench.look()
    assert bench.store.read(lambda tx: tx.foreign.active()) == []
    assert (bench.reconciler.statuses()["web"].code, bench.decisions()) == ("as_declared", [])


@pytest.mark.usefixtures("overrides")
def test_our_own_actions_are_nobody_elses(bench):
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=4)))
    bench.settle_down(3)
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=1)))
    bench.settle_down(3)
    assert len(bench.substrate.instances("web")) == 1
    assert changes(bench) == []


@pytest.mark.usefixtures("overrides")
def test_a_count_that_was_changed_right_after_our_own_action_is_found(bench):
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=4)))
    bench.look()
    bench.act()
    bench.substrate.scaled("web", 2)  # reverted without an observation in between
    bench.settle_down(3)
    [one] = changes(bench)
    assert (one.before, one.after) == ("4", "2")
    assert len(bench.substrate.instances("web")) == 2


@pytest.mark.usefixtures("overrides")
def test_what_somebody_else_set_as_it_is_asked_for_holds_nothing(bench):
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=3)))
    bench.substrate.scaled("web", 3)
    bench.settle_down(2)
    [one] = changes(bench)
    assert one.status is ForeignState.AGREED
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=1)))
    bench.settle_down(2)
    assert len(bench.substrate.instances("web")) == 1


@pytest.mark.usefixtures("overrides")
def test_a_stop_that_somebody_else_takes_back_is_not_held_any_more(bench):
    bench.substrate.stopped("web")
    bench.settle_down(2)
    bench.substrate.scaled("web", 2)
    bench.settle_down(3)
    assert bench.substrate.instances("web") == {0: True, 1: True}
    assert [change.status for change in changes(bench)] == [ForeignState.REPLACED]
    assert bench.decisions() == []


@pytest.mark.usefixtures("overrides")
def test_where_we_only_look_nothing_is_held(bench):
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=2, mode=Mode.OBSERVE)))
    bench.substrate.scaled("web", 7)
    bench.settle_down(2)
    assert changes(bench) == []


def test_an_operators_own_count_answers_what_somebody_else_set(bench, overrides):
    bench.substrate.scaled("web", 5)
    bench.look()
    put = overrides.put_override(local_admin(), "web", replicas=3, state=None, for_s=None, reason="three are enough")
    bench.settle_down(3)
    assert len(bench.substrate.instances("web")) == 3
    [one] = changes(bench)
    assert (one.status, one.note) == (ForeignState.REPLACED, f"override {put['id']}")


@pytest.mark.parametrize("end", ["expiry", "clear"])
def test_a_timed_override_returns_to_the_earlier_count_if_none_is_declared(bench, overrides, end):
    if end == "expiry" and bench.store.health().dialect != "sqlite":
        pytest.skip("PostgreSQL has its own clock")
    bench.files.declare(fleet=a_fleet(a_service("web", replicas_unmanaged=True)))
    bench.look()
    for count in (4, 0):
        overrides.put_override(local_admin(), "web", replicas=count, state=None, for_s=600, reason="a trial")
        bench.settle_down(3)
        assert len(bench.substrate.instances("web")) == count
    if end == "clear":
        overrides.clear_override(local_admin(), "web", reason="")
    else:
        bench.clock.advance(601)
    bench.settle_down(3)
    assert len(bench.substrate.instances("web")) == 2


@pytest.mark.usefixtures("overrides")
def test_a_change_between_the_decision_and_its_fence_is_not_undone_either(bench):
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=4)))
    bench.look()
    bench.substrate.scaled("web", 6, by="joe")
    bench.act()
    assert bench.calls() == 0
    [record] = bench.records()
    assert record.state.value == "abandoned"
    assert "an external client changed web" in record.note
    bench.settle_down(2)
    assert len(bench.substrate.instances("web")) == 6
    assert [(change.before, change.after) for change in changes(bench)] == [("2", "6")]


@pytest.mark.parametrize("decision", ["adopt", "reassert"])
def test_deciding_on_paused_drift_resolves_its_page(bench, overrides, decision):
    for count in (5, 7):
        bench.substrate.scaled("web", count, by="joe")
        bench.settle_down(3)
    getattr(overrides, decision)(local_admin(), "web", reason="reviewed")
    key = f"drift:C-{max(change.seq for change in changes(bench))}"
    assert alerts(bench.store, "drift") == [(key, False), (key, True)]


def test_a_pass_that_begins_while_another_commits_a_drift_does_not_revert_it(bench, monkeypatch):
    bench.look()
    bench.substrate.scaled("web", 5)
    fence, detector, collector = bench.fence(RECONCILER), bench.reconciler._drift, bench.reconciler._observations
    judge, look, writing, begun = detector.judge, collector.observe, Event(), Event()

    def slow_write(*arguments):
        writing.set()
        assert begun.wait(60)
        return judge(*arguments)

    def slow_observation(services):
        begun.set()
        first.result(60)
        return look(services)

    files = bench.files.current()
    monkeypatch.setattr(detector, "judge", slow_write)
    monkeypatch.setattr(collector, "observe", slow_observation)
    with ThreadPoolExecutor(1) as pool:
        first = pool.submit(detector.run, files, look(list(files.fleet.services.values())).seen, fence)
        assert writing.wait(60)
        bench.reconciler.run_for(["web"], fence)
    assert (len(changes(bench)), bench.decisions()) == (1, [])
