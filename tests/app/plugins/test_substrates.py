"""A substrate that is installed as a plug-in, driven through a whole plane by its capabilities alone."""

import sys
from types import SimpleNamespace

import pytest

from fleetwarden.adapters.substrates.docker.client import engine
from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.domain.actions import Kind, Outcome
from fleetwarden.domain.fleet import InstanceStatus
from fleetwarden.testing import FakeClock
from tests.acceptance.cli.world import AUTO
from tests.adapters.substrates.orchestrator import Orchestrator, Workload


@pytest.fixture
def orchestrator(tmp_path, monkeypatch):
    made = Orchestrator()
    made.workloads["web"] = Workload(3).converge()
    package = tmp_path / "example-1.dist-info"
    package.mkdir()
    (package / "METADATA").write_text("Name: example\nVersion: 1\n")
    points = "orchestrator = example:make\nbroken = example:missing\nprocess = example:make\n"
    (package / "entry_points.txt").write_text(f"[fleetwarden.substrates]\n{points}")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setitem(sys.modules, "example", SimpleNamespace(make=lambda: made, __spec__=None))
    return made


@pytest.fixture
def start(tmp_path, orchestrator):
    planes = []

    def start(fields="", policy=AUTO, actuator="orchestrator"):
        (tmp_path / "fleet.yml").write_text(f"version: 1\nservices: [{{name: web, {fields}orchestrator: {{}}}}]")
        (tmp_path / "policy.yml").write_text(policy)
        written = {"FLEET_RECONCILER": "1", "FLEET_ACTUATOR": actuator, "FLEET_DATA_DIR": str(tmp_path)}
        planes.append(Plane(load_settings(tmp_path, written), clock=FakeClock()))
        return planes[-1]

    yield start
    for plane in planes:
        plane.stop()


def run(plane, after_s=1):
    plane.clock.advance(after_s)
    for name in ("fleet_reconciler", "worker", "action_executor"):
        plane.tick(name)
    return plane.fleet.service(local_admin(), "web")


def test_a_replica_is_repaired_by_id_only_after_self_healing_has_failed(start, orchestrator):
    plane = start()
    orchestrator.workloads["web"].replace("ns/pod-1", status=InstanceStatus.DOWN)
    assert [run(plane, wait)["reason_code"] for wait in (1, 119)] == ["self_healing"] * 2
    run(plane, 2)
    assert orchestrator.calls == [(Kind.RESTART, {"replica": "ns/pod-1"})]


def test_a_replica_that_replaced_itself_does_not_settle_our_restart(start, orchestrator):
    plane, web = start(), orchestrator.workloads["web"]
    orchestrator.actuate = lambda call: Outcome(ok=False, unknown_outcome=True, code="timeout")
    web.replace("ns/pod-1", status=InstanceStatus.DOWN)
    run(plane)
    run(plane, 121)
    web.converge()
    assert run(plane, 60)["open_action"]["state"] == "recovery_pending"


def test_an_accepted_rollout_is_requested_once_and_fails_its_watch_if_it_never_converges(start, orchestrator):
    plane = start('version: "1.1", ')
    for _ in range(30):
        web = run(plane, 15)
        plane.tick("deploy_watch")
    assert orchestrator.calls == [(Kind.DEPLOY, {"version": "1.1"})]
    assert web["reason_code"] == "version_quarantined"


def test_a_pending_approval_does_not_survive_a_recreated_workload(start, orchestrator):
    plane = start("replicas: 4, ", policy="version: 1")
    first = run(plane)["approval"]["id"]
    assert run(plane)["approval"]["id"] == first
    orchestrator.workloads["web"] = Workload(3).converge()
    assert run(plane)["approval"]["id"] != first


@pytest.mark.parametrize(("fields", "drift"), [("", 0), ('replicas: 3, version: "1.0", ', 2)])
def test_only_declared_fields_can_drift(start, orchestrator, fields, drift):
    plane = start(fields)
    run(plane)
    orchestrator.workloads["web"] = Workload(5, "2.0").converge()
    assert (len(run(plane)["foreign"]), orchestrator.calls) == (drift, [])


def test_broken_plug_ins_and_a_missing_client_library_are_warnings(start, monkeypatch):
    monkeypatch.setattr(engine, "find_spec", lambda name: None)
    plane = start(actuator="orchestrator,docker")
    warnings = "\n".join(plane.fleet.warnings())
    assert "'broken' of example cannot be loaded" in warnings
    assert "'process' of example is ignored" in warnings
    assert "(dry run): the Docker SDK is not installed" in warnings
    assert plane.acting == {"orchestrator"}
