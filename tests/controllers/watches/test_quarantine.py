"""A version that does not start, or fails again after a repair, is quarantined and rolled back under policy."""

import msgspec
import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.controllers.admission.gate import Admission
from fleetwarden.domain.actions import Evidence, Kind
from fleetwarden.domain.fleet import DesiredState
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.policy.parser import read_policy
from fleetwarden.domain.reconciliation.planner import facts
from fleetwarden.domain.specs.watch import WatchBlock
from fleetwarden.domain.watches.watch import WatchStatus
from fleetwarden.testing import a_request
from fleetwarden.testing.substrate import Delivery
from tests.controllers.conftest import Bench
from tests.controllers.watching import Watched
from tests.store.conftest import Database, sqlite

__all__ = ["sqlite"]  # the fixture


@pytest.fixture
def world(sqlite: Database) -> Watched:
    """Nothing runs yet, on SQLite, with a manual clock."""
    return Watched(Bench(sqlite.open(), sqlite.clock))


def test_a_version_that_does_not_come_up_goes_back_and_touches_no_further_replica(world: Watched) -> None:
    world.verified("1.0")
    world.bench.substrate.broken = {"1.1"}
    world.declare("1.1")
    world.pass_by(1)
    assert world.bench.substrate.versions("app") == {0: "1.1", 1: "1.0"}
    failed = world.newest()
    assert (failed.kind, failed.status, failed.version) == (Kind.DEPLOY, WatchStatus.FAILED, "1.1")
    assert "did not come up" in failed.reason
    assert [quarantine.version for quarantine in world.quarantines()] == ["1.1"]
    world.bench.watch()
    world.pass_by(1)
    assert (world.rollbacks(), world.versions()) == (1, {"1.0"})
    world.run_out()
    world.pass_by()
    deploys = [decision for decision in world.bench.decisions() if decision.request.kind == Kind.DEPLOY]
    assert [deploy.request.params["version"] for deploy in deploys] == ["1.1"]
    assert world.standing() == "version_quarantined"


def test_a_rollback_whose_version_does_not_come_up_goes_nowhere_else(world: Watched) -> None:
    world.verified("1.0")
    world.verified("1.1")
    world.declare("2.0")
    world.pass_by()
    world.bench.watch()
    world.bench.substrate.broken = {"1.1"}
    world.bench.clock.advance(20)
    world.breaks()
    world.poll()
    world.pass_by(1)
    assert world.newest().kind == Kind.ROLLBACK
    assert world.newest().follow_up == "a notice was logged"
    assert {quarantine.version for quarantine in world.quarantines()} == {"2.0"}
    world.run_out()
    assert world.rollbacks() == 1


def test_a_deploy_that_is_cut_off_puts_its_version_on_trial(world: Watched) -> None:
    world.verified("1.0")
    answers = [Delivery(instances=1)]
    world.bench.substrate._deliver = lambda _: answers.pop() if answers else Delivery()
    world.declare("1.1")
    world.bench.look()
    world.bench.act()
    [deploy] = [record for record in world.bench.records() if record.request.kind == Kind.DEPLOY]
    assert (deploy.state, world.versions()) == (OutboxState.FAILED, {"1.0", "1.1"})
    trial = world.newest()
    assert (trial.kind, trial.version, trial.changes_version) == (Kind.DEPLOY, "1.1", True)
    [new] = [index for index, version in world.bench.substrate.versions("app").items() if version == "1.1"]
    world.bench.substrate.sicken("app", new)
    world.bench.watch()
    world.poll()
    [held] = world.quarantines()
    assert (held.version, held.watch_seq, world.rollbacks()) == ("1.1", trial.seq, 1)
    world.bench.act()
    world.pass_by()
    assert (world.versions(), world.standing()) == ({"1.0"}, "version_quarantined")


def test_a_version_that_falls_again_after_its_repair_fails_at_once(world: Watched) -> None:
    world.verified("1.0")
    world.declare("1.1")
    world.pass_by()
    world.bench.watch()
    for seconds in (2, 11):  # twice within the grace period: what was repaired has no grace left
        world.bench.clock.advance(seconds)
        for index in (0, 1):
            world.bench.substrate.crash("app", index)
        world.pass_by(1)
    failed = next(watch for watch in world.watches() if watch.status is WatchStatus.FAILED)
    assert (failed.kind, failed.changes_version, failed.version) == (Kind.RESTART, True, "1.1")
    world.bench.watch()
    assert world.rollbacks() == 1


def test_the_grace_period_of_a_service_holds_for_a_trial_that_a_repair_took_over(world: Watched) -> None:
    world.verified("1.0")
    world.declare("1.1", watch=WatchBlock(window_s=100, poll_s=5, grace_s=4))
    world.pass_by()
    for index in (0, 1):
        world.bench.substrate.crash("app", index)
    world.pass_by(1)  # before the first step of the deploy's own watch
    world.bench.watch()
    taken = world.newest()
    assert (taken.kind, taken.changes_version) == (Kind.RESTART, True)
    assert taken.grace_until == taken.settled + 4 * SECOND


def test_a_replica_that_does_not_tell_its_version_yet_is_no_sign_that_the_bad_one_is_gone(world: Watched) -> None:
    world.verified("1.0")
    substrate = world.bench.substrate
    substrate.broken = {"1.1"}
    world.declare("1.1")
    world.pass_by(1)
    substrate._states["app"].slots[0].version = ""  # being started again, seen in between
    world.bench.watch()
    assert (world.newest().follow_up, world.rollbacks()) == ("pending", 0)
    substrate._states["app"].slots[0].version = "1.1"
    world.poll(1.1)
    assert world.rollbacks() == 1
    substrate._states["app"].slots[0].version = ""
    world.bench.act()
    assert world.bench.records()[0].state is OutboxState.PREPARED, "nobody can tell now whether it is needed"
    substrate._states["app"].slots[0].version = "1.1"
    world.bench.clock.advance(5)
    world.bench.act()
    assert world.versions() == {"1.0"}


def asked_to_start(world: Watched) -> Admission:
    """Admit a manual start."""
    bench = world.bench
    service = bench.files.current().fleet.services["app"]
    seen = bench.observations.observe_one(service)
    assert seen is not None
    request = a_request(
        service, kind=Kind.START, params={"replicas": 2}, source="operator", observed_at=seen.observed_at
    )
    request = msgspec.structs.replace(request, evidence=Evidence(observed_at=seen.observed_at, facts=facts(seen)))
    [answer] = bench.gate.admit([request], fence=None)
    return answer


def stopped(world: Watched, version: str) -> None:
    world.declare(version, desired=DesiredState.STOPPED)
    world.pass_by()
    assert world.versions() == set()


@pytest.mark.parametrize(("rollback", "runs"), [("auto", {"1.0"}), ("forbidden", set())])
def test_a_service_that_was_stopped_in_a_failed_version_starts_in_the_stable_one_as_a_rollback(world, rollback, runs):
    world.pass_by()
    rollbacks_are(world, "forbidden")
    world.declare("1.1")
    world.pass_by()
    world.bench.watch()
    world.bench.clock.advance(20)
    world.breaks()
    world.poll()
    assert [quarantine.version for quarantine in world.quarantines()] == ["1.1"]
    stopped(world, "1.1")
    rollbacks_are(world, rollback)
    world.declare("1.1", desired=DesiredState.RUNNING)
    world.pass_by()
    assert world.versions() == runs


def rollbacks_are(world, tier):
    text = f"version: 1\ndefaults: {{tier: auto}}\nrules: [{{kind: rollback_service, target: app, tier: {tier}}}]"
    world.bench.policy(read_policy(parse(text, "policy.yml"), text_digest=tier))


def test_a_start_brings_back_the_good_version_that_ran_though_the_declared_one_is_in_quarantine(world: Watched) -> None:
    world.verified("1.0")
    world.declare("1.1")
    world.pass_by()
    world.bench.watch()
    world.bench.clock.advance(20)
    world.breaks()
    world.poll()
    world.pass_by()
    assert (world.versions(), world.standing()) == ({"1.0"}, "version_quarantined")
    stopped(world, "1.1")
    world.declare("1.1", desired=DesiredState.RUNNING)
    world.pass_by()
    assert (world.versions(), world.standing()) == ({"1.0"}, "version_quarantined")
