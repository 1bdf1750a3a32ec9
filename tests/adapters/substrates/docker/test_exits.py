"""Why a container has exited, and whether the plane may run it again."""

import json

import pytest

from fleetwarden.adapters.substrates.docker import discovery
from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import Presence
from fleetwarden.domain.reconciliation.planner import converge
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import container, repair
from tests.docker_rig import IMAGE, NEXT_IMAGE, not_on_podman

pytestmark = pytest.mark.needs("docker")


def stack(rig, *words, **services):
    file = {"services": {name: {"image": IMAGE, "network_mode": "none", **each} for name, each in services.items()}}
    return rig.docker("compose", "-p", "web", "-f", "-", *words, stdin=json.dumps(file))


def runs(rig, name):
    return len(rig.docker("logs", name).split())


def test_an_awaited_job_is_reported_and_rerun_only_on_request(bench, rig):
    job = {"command": ["sh", "-c", "echo run; test -e /tmp/tried || ! touch /tmp/tried"]}
    stack(rig, "create", web=job, shop={"depends_on": {"web": {"condition": "service_completed_successfully"}}})
    rig.docker("start", "web-web-1")
    service = bench.service()
    eventually(lambda: "job failed: exited with code 1" in bench.see(service).detail)
    assert [entry["name"] for entry in bench.provider.discover("docker", bench.environment, {}).services] == ["web-web"]
    assert repair(bench, service, replica="web-web-1").code == "on_request_only"
    assert runs(rig, "web-web-1") == 1
    for count in (2, 3):
        assert bench.act(Kind.RESTART, service).ok
        eventually(lambda: "job completed" in bench.see(service).detail)
        assert runs(rig, "web-web-1") == count
    assert (bench.see(service).status, converge(service, bench.see(service)).code) == ("up", "as_declared")


@pytest.mark.parametrize(
    ("others", "label", "rerun"),
    [("always", "", False), ("no", "", True), pytest.param("always", "false", True, marks=pytest.mark.deep)],
)
def test_a_short_run_without_the_restart_policy_of_its_project_is_a_job(bench, rig, others, label, rerun):
    init = {"command": ["sh", "-c", "mkdir /ran && exit 1; sleep 600"], "labels": {"fleetwarden.job": label}}
    service = bench.service()
    bench.see(service)
    stack(rig, "up", "--detach", web=init, db={"restart": others, "stop_grace_period": "1s"})
    eventually(lambda: bench.see(service).status == "down")
    outcome = repair(bench, service)
    assert outcome.code == ("" if rerun else "on_request_only"), outcome.detail
    assert ("not repaired" in str(bench.provider.diagnose([service], bench.environment))) == (not rerun)


def test_a_selector_keeps_a_dependency_that_is_between_two_runs(bench, rig):
    stack(rig, "up", "--detach", db={}, web={"depends_on": ["db"], "stop_grace_period": "1s"})
    eventually(lambda: rig.answers("web-db-1"))
    rig.docker("stop", "web-db-1")
    found = bench.provider.discover("docker", bench.environment, {"selector": "com.docker.compose.project"}).services
    assert (rig.inspect(".State.ExitCode", "web-db-1"), found[1].get("depends_on")) == (["0"], ["web-db"])


@pytest.mark.parametrize(
    ("db", "served_after", "needed"),
    [
        ({"volumes": ["/data"]}, 0, ["web-db"]),
        pytest.param({"volumes": ["/data"], "restart": "unless-stopped"}, 10**12, ["web-db"], marks=pytest.mark.deep),
        ({}, 0, None),
    ],
)
def test_a_database_that_has_shut_down_stays_a_dependency(bench, rig, monkeypatch, db, served_after, needed):
    monkeypatch.setattr(discovery, "SERVED", served_after)
    monkeypatch.setattr(discovery, "_JUST_NOW", "never")
    web = {"depends_on": ["db"], "stop_grace_period": "1s"}
    stack(rig, "up", "--detach", db=db, web=web)
    eventually(lambda: rig.answers("web-db-1"))
    rig.docker("stop", "web-db-1")
    found = bench.provider.discover("docker", bench.environment, {"selector": "com.docker.compose.project"}).services
    assert (rig.inspect(".State.ExitCode", "web-db-1"), found[1].get("depends_on")) == (["0"], needed)


@pytest.mark.deep
def test_the_retry_limit_of_a_restart_policy_is_respected(bench, rig):
    service = container(bench, "--restart=on-failure:5", script="echo run; exit 1")
    eventually(lambda: bench.see(service).status == "down")
    assert "has used its 5 retries" in repair(bench, service).detail
    assert runs(rig, "app") == 6
    assert "on-failure:5" in bench.provider.diagnose([service], bench.environment)[0]


def test_a_replica_that_is_left_to_a_person_does_not_block_the_repair_of_another(bench, rig):
    _, names = rig.compose("web", replicas=2, probe=False, stop_signal="SIGQUIT")
    service = bench.service()
    bench.see(service)
    rig.docker("exec", "--detach", names[0], "kill", "1")  # it exits with code 0
    rig.crash(names[1])
    eventually(lambda: bench.see(service).status == "down")
    assert repair(bench, service).ok
    assert rig.inspect(".State.Status", *names) == ["exited", "running"]


def test_a_custom_stop_signal_is_a_manual_stop(bench, rig):
    service = container(bench, "--stop-signal=SIGUSR1", script="trap 'exit 1' USR1; echo ready; sleep 600 & wait")
    eventually(lambda: rig.docker("logs", "app"))
    rig.docker("kill", "--signal=USR1", "app")
    eventually(lambda: bench.see(service).presence is Presence.STOPPED_BY_OTHER)


@pytest.mark.parametrize("owner", [pytest.param("recreated", marks=not_on_podman("refuses that")), "stopped"])
def test_a_container_that_could_not_join_its_network_again_is_left_running(bench, rig, proxy, owner):
    user = {"network_mode": "service:vpn", "command": ["sleep", "600"], "stop_grace_period": "1s"}
    stack(rig, "up", "--detach", vpn={}, web=user)
    service = bench.service()
    if owner == "recreated":
        stack(rig, "up", "--detach", "--no-deps", "vpn", vpn={"image": NEXT_IMAGE}, web=user)
        assert (bench.see(service).status, "lost its network" in bench.see(service).detail) == ("down", True)
    else:
        rig.docker("stop", "web-vpn-1")
    outcome = bench.act(Kind.RESTART, service)
    assert (outcome.code, proxy.writes) == ("namespace_lost", [])
    assert ("--force-recreate" if owner == "recreated" else "start that first") in outcome.detail


@pytest.mark.deep
def test_a_dependant_that_asks_for_it_is_restarted_after_the_plane_has_restarted_its_dependency(bench, rig):
    quick, needs = {"stop_grace_period": "1s"}, {"db": {"condition": "service_started", "restart": True}}
    stack(rig, "up", "--detach", db=quick, web=quick | {"depends_on": needs}, cron=quick | {"depends_on": ["db"]})
    db, web, cron = (
        bench.service(name, docker={"compose": {"project": "web", "service": name}}) for name in ("db", "web", "cron")
    )
    assert bench.see(db).side_effects[Kind.RESTART] == ("web-web-1 must restart afterwards",)
    rig.docker("restart", "web-db-1")  # not by the plane
    assert converge(web, bench.see(web)).code == "as_declared"
    assert bench.act(Kind.RESTART, db).ok
    need = converge(web, bench.see(web))
    assert (need.kind, bench.see(web).status, converge(cron, bench.see(cron)).code) == (
        Kind.RESTART,
        "up",
        "as_declared",
    )
    assert repair(bench, web, **need.params).ok
    assert rig.started("web-web-1") > rig.started("web-db-1")
    assert converge(web, bench.see(web)).code == "as_declared"


@pytest.mark.deep
def test_a_job_that_an_engine_restart_interrupts_is_not_run_again(bench, rig):
    service = container(bench, "--label=fleetwarden.job=true")
    bench.see(service)
    rig.script("stop-engine")
    rig.script("start-engine")
    eventually(lambda: "shutdown of the engine" in bench.see(service).detail)
    assert converge(service, bench.see(service)).kind is Kind.RESTART
    assert repair(bench, service).code == "on_request_only"


def test_the_evidence_of_a_crash_ends_where_its_run_ended(bench, rig):
    again = "sleep 0.5; seq 30; sleep 600"
    crashes = ["sh", "-c", f"if mkdir /ran 2>/dev/null; then echo out of luck; exit 1; fi; {again}"]
    stack(rig, "up", "--detach", web={"command": crashes, "restart": "always", "stop_grace_period": "1s"})
    eventually(lambda: "30" in rig.docker("logs", "web-web-1").split())
    service = bench.service()
    bench.see(service)
    captures = CaptureCollector({service.substrate: bench.substrate.evidence})
    [crashed], [running] = (captures.of_replica(service, "web-web-1", crashed=each) for each in (True, False))
    assert (crashed["lines"], running["lines"][-1]) == (["out of luck"], "30")
