"""`status`, `explain` and `doctor` report what blocks a service, and the command that unblocks it."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from fleetwarden import wiring
from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.diagnostics.services import NAMED, examine_services
from fleetwarden.app.settings import load_settings
from fleetwarden.cli.render.status import last_action, why
from fleetwarden.testing import FakeClock, FakeSignals, FakeSubstrate
from fleetwarden.web.console import formatting
from tests.app.test_bootstrap import rounds

SCALED = "{name: web, scaling: {min: 1, max: 6, signal: jobs, target: 100, scale_up_step: 2}}"
VERSIONED = "{name: web, replicas: 2, version: '%s', watch: {window_s: 10, poll_s: 2, grace_s: 1}}"
POLICY = """\
version: 1
rules:
  - {kind: start_service, target: "*", tier: auto}
  - {kind: deploy_service, target: "*", tier: auto}
"""


class ApprovingPlane:
    """A plane that starts and deploys automatically, and requires approval for everything else."""

    plane: Plane

    def __init__(self, folder: Path) -> None:
        self.folder, self.clock, self.signals = folder, FakeClock(), FakeSignals()
        self.fake = FakeSubstrate(self.clock)

    def declare(self, *services: str) -> None:
        (self.folder / "fleet.yml").write_text(f"version: 1\nservices: [{', '.join(services)}]\n")

    def up(self, *services: str, **settings: str) -> None:
        self.declare(*services)
        (self.folder / "policy.yml").write_text(POLICY)
        (self.folder / "data").mkdir()
        wiring.set_fleet_actuator(self.fake)
        wiring.set_fleet_observer(self.fake)
        wiring.set_scaling_signal_provider(self.signals)
        settings |= {"FLEET_DATA_DIR": str(self.folder / "data"), "FLEET_RECONCILER": "1"}
        self.plane = Plane(load_settings(self.folder, settings), clock=self.clock)
        wiring.reset()
        rounds(self.plane)

    def run(self, passes: int) -> None:
        for _ in range(passes):
            self.clock.advance(2)
            for name in self.plane.loop.states:
                self.plane.tick(name)

    def web(self) -> dict[str, Any]:
        return self.plane.fleet.service(local_admin(), "web")

    def explained(self) -> dict[str, Any]:
        return self.plane.explaining.explain(local_admin(), "web")

    def findings(self) -> list[str]:
        return [finding.told for finding in examine_services(self.plane.fleet, local_admin())]


@pytest.fixture
def world(tmp_path: Path) -> Iterator[ApprovingPlane]:
    made = ApprovingPlane(tmp_path)
    yield made
    made.plane.stop()


def test_a_pending_restart_hides_neither_the_rollback_nor_the_quarantine(world: ApprovingPlane) -> None:
    world.up(VERSIONED % "1.0")
    world.run(8)
    world.declare(VERSIONED % "1.10")
    world.run(3)
    world.fake.crash("web", 0)
    world.fake.crash("web", 1)
    world.run(4)
    notes = "\n".join(world.explained()["notes"])
    assert "quarantine" in notes
    assert world.explained()["approval"]["kind"] == "rollback_service"
    assert "also waits for approval: restart_service (fleetwarden approvals show A-" in notes


def test_explain_does_not_offer_the_grant_of_a_stop_as_the_way_to_a_restart(world: ApprovingPlane) -> None:
    world.up("{name: web, replicas: 2}")
    world.fake.crash("web", 0)
    world.run(2)
    world.plane.proposing.propose(local_admin(), kind="stop_service", target="web", params={}, reason="going home")
    assert world.explained()["would_change_if"][0] == "an approver grants it (fleetwarden approvals grant A-1)"
    assert why(world.web(), None) == "waiting for approval A-1"
    assert world.web()["notes"] == ["web: A-2 also waits for approval: stop_service (fleetwarden approvals show A-2)"]


def test_explain_shows_the_evidence_of_the_decision_that_it_names(world):
    world.up("{name: web, replicas: 2}")
    world.fake.crash("web", 0)
    world.run(2)
    world.plane.proposing.propose(local_admin(), kind="stop_service", target="web", params={}, reason="a later one")
    explanation = world.explained()
    assert explanation["decision"]["kind"] == "restart_service"
    assert explanation["evidence"][-1]["what"] == f"evidence of {explanation['decision']['id']}"


@pytest.mark.parametrize("measured_again", [True, False])
def test_a_pending_scale_approval_is_reported_at_every_tick(world: ApprovingPlane, measured_again: bool) -> None:
    world.up(SCALED, FLEET_AUTOSCALER="1")
    world.signals.set("web", "jobs", 240, observed_at=None if measured_again else world.clock.now())
    world.run(4)
    assert why(world.web(), None) == "waiting for approval A-1: 1 → 3 replicas"
    assert world.explained()["would_change_if"] == ["an approver grants it (fleetwarden approvals grant A-1)"]
    world.plane.approving.answer(local_admin(), "A-1", decision="approved", reason="yes")
    world.run(4)
    assert last_action(world.web(), None).startswith("scaled 1→3 ")
    assert formatting.last_action(world.web()).startswith("scaled 1→3, ")


def test_explain_and_doctor_say_that_the_autoscaler_is_off(world: ApprovingPlane) -> None:
    world.up(SCALED)
    assert "the autoscaler is off (fleetwarden docs scale-on-load)" in world.explained()["notes"][0]
    assert world.findings() == ["web has a scaling block, but the autoscaler is off"]


def test_doctor_reports_a_service_without_samples_until_they_arrive(world: ApprovingPlane) -> None:
    world.up(SCALED, FLEET_AUTOSCALER="1")
    world.run(2)
    [reported] = world.findings()
    assert reported.startswith("web cannot be autoscaled: no usable sample")
    world.signals.set("web", "jobs", 80)
    world.run(2)
    assert world.findings() == []


def test_doctor_names_a_few_services_that_are_down_and_counts_the_rest(world: ApprovingPlane) -> None:
    world.up(*(f"{{name: s{number}}}" for number in range(10)))  # the blast radius lets three start
    reported = world.findings()
    assert all("is down: waiting for approval" in message for message in reported[:NAMED])
    assert reported[NAMED:] == ["and 2 more"]
