"""The composition root with injected components and manually run passes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from fleetwarden import wiring
from fleetwarden.app.auth.identity import Forbidden, Role, local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.controllers.reconciler.controller import ReconcileReport
from fleetwarden.domain.errors import Misconfigured, NotFound
from fleetwarden.domain.events.model import FleetEvent, Phase, Severity
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.ports.stores import Page
from fleetwarden.ports.system import Notice
from fleetwarden.testing import FakeClock, FakeSubstrate

REGISTRY = "version: 1\nservices:\n  - {name: web, replicas: 2}\n"
POLICY = "version: 1\nrules:\n  - {kind: '*_service', target: '*', tier: auto_notify}\n"


class Heard:
    """A notifier that records messages and can fail."""

    name = "heard"

    def __init__(self) -> None:
        self.said: list[str] = []
        self.deaf = False

    def notify(self, notice: Notice) -> bool:
        if self.deaf:
            raise ConnectionError("nobody there")
        self.said.append(notice.summary)
        return True


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "fleet.yml").write_text(REGISTRY)
    (tmp_path / "policy.yml").write_text(POLICY)
    (tmp_path / "data").mkdir()
    return tmp_path


@pytest.fixture
def world(folder: Path) -> Iterator[tuple[Plane, FakeSubstrate, Heard]]:
    clock, heard = FakeClock(), Heard()
    fake = FakeSubstrate(clock)
    wiring.set_fleet_actuator(fake)
    wiring.set_fleet_observer(fake)
    wiring.set_default_notifier(heard)
    environment = {"FLEET_DATA_DIR": str(folder / "data"), "FLEET_RECONCILER": "1"}
    plane = Plane(load_settings(folder, environment), clock=clock)
    wiring.reset()
    yield plane, fake, heard
    plane.stop()


def rounds(plane: Plane, count: int = 3) -> None:
    for _ in range(count):
        for name in ("fleet_reconciler", "action_executor", "worker", "notifier"):
            plane.tick(name)


def test_injected_parts_serve_services_without_a_substrate_block(world: tuple[Plane, FakeSubstrate, Heard]) -> None:
    plane, fake, _ = world
    rounds(plane)
    assert fake.instances("web") == {0: True, 1: True}
    fake.crash("web", 0)
    rounds(plane)
    assert fake.instances("web") == {0: True, 1: True}
    records = plane.store.read(lambda tx: tx.outbox.list(Page()))
    assert [record.state for record in records] == [OutboxState.SUCCEEDED] * 2


def test_notices_are_delivered_from_the_journal_and_retried_after_a_failure(
    world: tuple[Plane, FakeSubstrate, Heard],
) -> None:
    plane, _, heard = world
    heard.deaf = True
    rounds(plane)
    assert heard.said == []
    heard.deaf = False
    rounds(plane, 1)
    assert any("web: the start" in line for line in heard.said)
    before = len(heard.said)
    rounds(plane, 2)
    assert len(heard.said) == before


def test_every_operation_requires_its_role(world: tuple[Plane, FakeSubstrate, Heard]) -> None:
    plane = world[0]
    me = local_admin()
    made = plane.administration.create_token(me, name="eve", roles=("viewer",), person="eve", for_s=None)
    eve = plane.authenticate(str(made["secret"]))
    assert eve.may(Role.VIEWER)
    plane.fleet.status(eve)
    for forbidden in (
        lambda: plane.administration.freeze(eve, reason="x", for_s=None),
        lambda: plane.administration.tokens(eve),
        lambda: plane.approving.answer(eve, "A-1", decision="approved", reason="x"),
        lambda: plane.stopping.stop_services(eve, acting=plane.acting, reason="x"),
    ):
        with pytest.raises(Forbidden):
            forbidden()


def test_status_warns_about_dry_run_and_disabled_controllers(folder: Path) -> None:
    (folder / "fleet.yml").write_text(
        "version: 1\nservices:\n  - name: web\n    scaling: {min: 1, max: 3, signal: cpu, target: 50}\n"
    )
    plane = Plane(load_settings(folder, {"FLEET_DATA_DIR": str(folder / "data")}), clock=FakeClock())
    warnings = "\n".join(plane.fleet.warnings())
    web = plane.fleet.service(local_admin(), "web")
    plane.stop()
    assert web["scaling_warning"].startswith("fleet.yml:3: web is not autoscaled")
    assert "nothing will change, except that external actions" in warnings
    assert "the reconciler is off: nothing is proposed, but approved actions are executed" in warnings


def test_an_interrupted_stop_of_the_services_does_not_pause_the_plane_for_ever(
    world: tuple[Plane, FakeSubstrate, Heard],
) -> None:
    plane, fake, _ = world
    rounds(plane)
    plane.stopping.stop_services(local_admin(), acting=plane.acting, reason="down")
    fake.crash("web", 0)
    rounds(plane)
    assert fake.instances("web") == {0: False, 1: True}
    assert any("being stopped" in line for line in plane.fleet.warnings())
    plane.clock.advance(61)  # type: ignore[attr-defined]
    rounds(plane)
    assert fake.instances("web") == {0: True, 1: True}


def test_a_kind_that_no_actuator_serves_is_not_decided_again_and_again(
    world: tuple[Plane, FakeSubstrate, Heard],
) -> None:
    plane, fake, _ = world
    fake.kinds = frozenset()
    rounds(plane, 5)
    assert plane.store.read(lambda tx: tx.decisions.list(Page())) == []
    assert "not served" in plane.reconciler.statuses()["web"].reason


def test_freezes_with_long_reasons_cannot_stop_a_pass(world: tuple[Plane, FakeSubstrate, Heard]) -> None:
    plane, _, _ = world
    with pytest.raises(Misconfigured, match="too long"):
        plane.administration.freeze(local_admin(), reason="x" * 501, for_s=None)
    for _ in range(12):
        plane.administration.freeze(local_admin(), reason="x" * 500, for_s=None)
    report = plane.tick("fleet_reconciler")
    assert isinstance(report, ReconcileReport)
    assert report.denied


def test_a_manual_pass_is_selected_by_name_and_a_disabled_one_is_refused(
    world: tuple[Plane, FakeSubstrate, Heard],
) -> None:
    plane, _, _ = world
    down = FleetEvent(
        source="test", severity=Severity.INFO, status="firing", phase=Phase.FIRING, subject="web", fingerprint="f"
    )
    [receipt] = plane.store.transact("event", lambda tx: tx.events.put([down]))
    assert plane.tick("deploy_watch") == 0
    assert plane.tick("fleet_event_triage") == 1
    assert plane.store.read(lambda tx: tx.events.get(receipt.seq)).remediation_status == "triaged"
    with pytest.raises(NotFound, match="no pass 'fleet_autoscaler'") as caught:  # it is off
        plane.tick("fleet_autoscaler")
    assert "fleet_reconciler" in caught.value.hint


def test_without_a_reconciler_nothing_is_proposed_and_health_still_reports_a_broken_registry(folder: Path) -> None:
    (folder / "fleet.yml").write_text("services: [")
    fake = FakeSubstrate(FakeClock())
    wiring.set_fleet_observer(fake)
    wiring.set_fleet_actuator(fake)
    plane = Plane(load_settings(folder, {"FLEET_DATA_DIR": str(folder / "data")}), clock=FakeClock())
    wiring.reset()
    plane.tick("supervision")
    envelope, ready = plane.fleet.health()
    assert "fleet_reconciler" not in plane.loop.states
    plane.stop()
    assert (envelope["status"], ready) == ("unavailable", False)
    assert fake.log == []
