"""Reporting of deferred actions and of slow or overdue passes, on a manually stepped plane."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.controllers.observation.collector import SLOW_MIN_S
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.health import FleetHealthEvidence, HealthStatus
from fleetwarden.testing import Answer, Delivery, FakeClock, FakeSubstrate

REGISTRY = "version: 1\nservices:\n  - {name: db}\n  - {name: web, depends_on: [db]}\n"
POLICY = "version: 1\nrules:\n  - {kind: '*_service', target: '*', tier: auto, rate_limit: {max: 99, window_s: 60}}\n"


class DeferringPlane:
    """A plane over one fake substrate in which `db` and `web` run."""

    def __init__(self, folder: Path, health: Callable[[], FleetHealthEvidence] | None = None) -> None:
        (folder / "fleet.yml").write_text(REGISTRY)
        (folder / "policy.yml").write_text(POLICY)
        (folder / "data").mkdir()
        self.clock = FakeClock()
        self.fake = FakeSubstrate(self.clock)
        for name in ("db", "web"):
            self.fake.boot(name)
        settings = load_settings(
            folder, {"FLEET_DATA_DIR": str(folder / "data"), "FLEET_RECONCILER": "1", "FLEET_RECONCILER_INTERVAL": "10"}
        )
        self.plane = Plane(settings, actuators={"": self.fake}, observers=[self.fake], clock=self.clock, health=health)

    def round(self) -> None:
        for name in ("fleet_reconciler", "action_executor"):
            self.plane.tick(name)
        self.clock.advance(0.1)


@pytest.fixture
def world(tmp_path: Path) -> Iterator[DeferringPlane]:
    made = DeferringPlane(tmp_path)
    yield made
    made.plane.stop()


def test_status_and_explain_report_a_backoff_its_end_and_how_to_clear_it(world: DeferringPlane) -> None:
    world.fake._deliver = lambda _: Delivery(answer=Answer.REFUSED)
    world.fake.crash("db", 0)
    for _ in range(4):
        world.round()
    item = world.plane.fleet.service(local_admin(), "db")
    assert (item["reason_code"], item["retry_at"] is not None) == ("backing_off", True)
    assert "failed once" in item["reason"]
    explanation = world.plane.explaining.explain(local_admin(), "db")
    assert (explanation["verdict"], explanation["reason"]) == ("nothing", item["reason"])
    assert explanation["block"] == item["block"]
    assert item["block"]["command"] == "fleetwarden action propose restart_service db --reason …"
    assert item["retry_at"] in explanation["would_change_if"][0]


def test_the_remedy_of_a_freeze_does_not_depend_on_its_reason(world):
    world.plane.administration.freeze(local_admin(), reason="CODE FREEZE", for_s=None)
    world.fake.crash("db", 0)
    world.round()
    block = world.plane.fleet.service(local_admin(), "db")["block"]
    assert (block["cause"], block["command"]) == ("freeze", "fleetwarden freeze off F-1")
    assert world.plane.explaining.explain(local_admin(), "db")["block"] == block
    assert [step["block"] for step in world.plane.planning.plan(local_admin())["steps"]] == [block]


def test_explain_agrees_with_status_about_an_unknown_outcome(world):
    world.fake._deliver = lambda _: Delivery(lands=False)
    world.fake.crash("db", 0)
    world.round()
    world.round()
    block = world.plane.fleet.service(local_admin(), "db")["block"]
    explanation = world.plane.explaining.explain(local_admin(), "db")
    assert (block["cause"], explanation["block"], explanation["verdict"]) == ("unknown_outcome", block, "nothing")
    assert "recover settle X-1" in explanation["would_change_if"][0]


def test_status_and_explain_name_what_a_service_waits_for(world: DeferringPlane) -> None:
    world.fake._deliver = lambda _: Delivery(answer=Answer.REFUSED)
    for name in ("db", "web"):
        world.fake.crash(name, 0)
    world.round()
    item = world.plane.fleet.service(local_admin(), "web")
    assert (item["reason_code"], item["depends_on"]) == ("waits_for", ["db"])
    explanation = world.plane.explaining.explain(local_admin(), "web")
    assert explanation["verdict"] == "nothing"
    assert "it depends on db, which is down" in str(explanation["reason"])
    assert explanation["would_change_if"] == ["its dependency db is ready (fleetwarden explain db)"]
    assert "failed once" in world.plane.explaining.explain(local_admin(), "db")["reason"]


def test_injected_health_can_block_all_actions(tmp_path: Path) -> None:
    statuses = [HealthStatus.DEGRADED]

    def health() -> FleetHealthEvidence:
        well = statuses[0] is HealthStatus.HEALTHY
        return FleetHealthEvidence(
            status=statuses[0],
            ready=True,
            convergence_ready=well,
            autoscaling_ready=well,
            generated_at=made.clock.now(),
            dependencies={},
        )

    made = DeferringPlane(tmp_path, health)
    made.fake.crash("db", 0)
    made.round()
    assert made.fake.instances("db") == {0: False}
    assert "health is degraded" in made.plane.fleet.service(local_admin(), "db")["reason"]
    statuses[0] = HealthStatus.HEALTHY
    made.round()
    made.plane.stop()
    assert made.fake.instances("db") == {0: True}


def test_a_slow_observer_degrades_the_plane_until_it_recovers(world: DeferringPlane) -> None:
    world.fake._at = lambda point: world.clock.advance(SLOW_MIN_S + 2) if point == "observe" else None
    world.plane.tick("fleet_reconciler")
    world.plane.tick("supervision")
    envelope, ready = world.plane.fleet.health()
    assert (envelope["status"], ready) == ("degraded", False)
    slow = envelope["dependencies"]["observer:fake-injected"]
    assert slow["error_class"] == "slow"
    world.fake._at = lambda _: None
    world.plane.tick("fleet_reconciler")
    world.plane.tick("supervision")
    assert world.plane.fleet.health()[1]


def test_a_slow_pass_with_fast_observers_is_reported_and_blocks_nothing(world: DeferringPlane) -> None:
    """The pass has finished and its evidence has its own age limits, so the next repair is not delayed."""
    run = world.plane.reconciler.run

    def slowly(fence: LeaseFence) -> object:
        world.clock.advance(SLOW_MIN_S + 2)
        return run(fence)

    world.plane.reconciler.run = slowly  # type: ignore[method-assign, assignment]
    world.plane.tick("fleet_reconciler")
    world.plane.tick("supervision")
    assert world.plane.fleet.health()[1]
    [told] = [
        finding for finding in world.plane.diagnosis.examine(local_admin())["findings"] if "is slow" in finding["told"]
    ]
    assert (told["level"], told["told"].split(" took")[0]) == ("warning", "fleet_reconciler is slow: its last pass")
    world.fake.crash("db", 0)
    world.round()
    assert world.fake.instances("db") == {0: True}


def test_an_overdue_pass_makes_the_plane_degraded(world: DeferringPlane) -> None:
    world.round()
    world.clock.advance(31)
    world.plane.tick("supervision")
    dependencies = world.plane.supervision.evidence().dependencies
    assert dependencies["controller:fleet_reconciler"].error_class == "overdue"
    assert world.plane.supervision.evidence().status is not HealthStatus.HEALTHY
