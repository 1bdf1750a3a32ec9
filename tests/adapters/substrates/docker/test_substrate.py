"""Docker-specific behaviour on a real engine; the conformance suite covers the rest."""

from contextlib import closing

import pytest

from fleetwarden.actuation import DockerActuator
from fleetwarden.adapters.substrates.docker.client import own_container
from fleetwarden.adapters.substrates.docker.workloads.container import WITHHELD
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import NotCalled
from fleetwarden.domain.fleet import Presence, ServiceStatus
from fleetwarden.domain.reconciliation.planner import converge, still_needed
from fleetwarden.wording.outputs import observed_detail
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import DockerBench, container
from tests.docker_rig import NEXT_IMAGE, PODMAN, not_on_podman

pytestmark = pytest.mark.needs("docker")


@pytest.mark.parametrize("verb", ["stop", "kill", "pause"])
def test_a_manual_stop_is_left_alone_whatever_the_exit_code_and_health(bench, rig, verb):
    service = container(bench, "--health-cmd=true", script="trap 'exit 1' TERM; sleep 600 & wait")
    call = bench.call(Kind.RESTART, service)
    rig.docker(verb, "app")
    eventually(lambda: bench.see(service).presence is Presence.STOPPED_BY_OTHER)
    assert converge(service, bench.see(service)).code == "stopped"
    assert bench.actuator.actuate(call).code == "not_running"
    assert rig.inspect(".State.Status", "app") != ["running"]


def test_an_exit_whose_events_are_lost_is_left_alone(bench, rig):
    service = container(bench)
    rig.docker("kill", "app")
    rig.script("stop-engine")
    rig.script("start-engine")
    assert "exited with code 137; not known to be a crash" in converge(service, bench.see(service)).reason


@pytest.mark.parametrize("signal", ["HUP", "USR1"])
@not_on_podman("names no signal in its events")
def test_a_crash_after_a_reload_signal_is_still_a_crash(bench, rig, signal):
    service = container(bench)
    bench.see(service)
    rig.docker("kill", f"--signal={signal}", "app")
    rig.crash("app")
    eventually(lambda: "web" in bench.changes and bench.see(service).status is ServiceStatus.DOWN)
    assert converge(service, bench.see(service)).params == {"replica": "app"}


def test_a_crash_loop_is_reported_and_left_to_the_restart_policy_unless_another_version_is_declared(bench, rig):
    service = container(bench, "--restart=always", script="exit 3")
    seen = []
    eventually(lambda: seen.append(bench.see(service)) or seen[-1].status is ServiceStatus.DOWN)
    assert int(*rig.inspect(".RestartCount", "app")) > 3
    down = seen[-1]
    assert converge(service, down).code == "incurable"
    assert converge(bench.service(docker={"container": "app"}, version=NEXT_IMAGE), down).kind is Kind.DEPLOY


def test_a_restart_by_the_restart_policy_does_not_settle_our_action(bench, rig):
    service = container(bench, "--restart=always")
    call, before = bench.call(Kind.RESTART, service, replica="app"), rig.started("app")
    rig.crash("app")
    eventually(lambda: rig.started("app") != before)
    assert (bench.judge(call).done, bench.judge(call).by_person) == (None, True)


def test_a_recreated_container_voids_the_request(bench, rig):
    service = container(bench)
    call = bench.call(Kind.RESTART, service)
    rig.clear()
    assert "container app not found" in converge(service, bench.see(service)).reason
    container(bench)
    before = rig.started("app")
    assert "recreated" in still_needed(call.request, service, bench.see(service))
    assert bench.actuator.actuate(call).code == "target_changed"
    assert rig.started("app") == before


@pytest.mark.deep
def test_a_rolling_restart_stops_at_a_replica_that_does_not_recover(bench, rig):
    _, names = rig.compose("web")
    service, before = bench.service(), rig.started(*names)
    rig.docker("exec", names[2], "touch", "/tmp/broken")
    eventually(lambda: bench.see(service).ready == 2)
    outcome = bench.act(Kind.RESTART, service)
    assert (outcome.code, rig.started(*names[:2])) == ("partial", before[:2])
    assert f"{names[2]} did not come up" in outcome.detail


@pytest.mark.parametrize("quick_s", [0, 30], ids=["rejected late", "rejected at once"])
def test_a_restart_that_cannot_start_the_container_is_not_taken_for_a_manual_stop(bench, rig, monkeypatch, quick_s):
    monkeypatch.setattr("fleetwarden.adapters.substrates.docker.actions.background.QUICK_S", quick_s)
    service = container(bench)
    rig.docker("exec", "app", "rm", "/bin/sh")
    assert bench.act(Kind.RESTART, service).code == "engine_error"
    assert converge(service, bench.see(service)).kind is Kind.RESTART


def test_an_engine_that_is_unreachable_before_the_call_is_not_an_unknown_outcome(bench, rig, tmp_path):
    call = bench.call(Kind.RESTART, container(bench))
    with (
        closing(DockerBench(tmp_path, rig, f"unix://{rig.folder}/none")) as cut_off,
        pytest.raises(NotCalled, match="cannot reach"),
    ):
        cut_off.actuator.actuate(call)


def test_the_plane_does_not_restart_its_own_container(bench, rig, tmp_path, monkeypatch):
    service = container(bench)
    (tmp_path / "mountinfo").write_text(rig.docker("exec", "app", "cat", "/proc/self/mountinfo"))
    monkeypatch.setattr(own_container, "MOUNTS", tmp_path / "mountinfo")
    assert bench.act(Kind.RESTART, service).code == "self_target"


def test_one_off_containers_and_other_hosts_are_not_observed(bench):
    container(
        bench, *(f"--label=com.docker.compose.{label}" for label in ("project=web", "service=web", "oneoff=True"))
    )
    assert bench.see(bench.service()).total == 0
    elsewhere = bench.service(docker={"container": "app", "host": "h2"})
    assert bench.see(elsewhere) is None
    assert bench.act(Kind.RESTART, elsewhere).code == "wrong_host"


def test_secrets_of_the_container_are_masked_in_logs_and_probe_output(bench):
    probe = ["--health-cmd=echo denied $DB_PASSWORD; false", "--health-interval=200ms", "--health-retries=1"]
    service = container(
        bench, "--env=DB_PASSWORD=plum-orchard", *probe, script="seq 5; echo using $DB_PASSWORD; sleep 600"
    )
    eventually(lambda: "denied" in observed_detail(bench.see(service)))
    [captured] = bench.substrate.evidence.capture(service, None, lines_max=2, bytes_max=1000)
    assert (captured.lines[0], captured.lines[1][:5], captured.cut) == ("5", "using", True)
    assert "plum-orchard" not in repr((captured, bench.see(service)))


@pytest.mark.needs("docker")
def test_the_evidence_of_a_running_container_lacks_the_error_of_an_earlier_run(bench, rig):
    service = container(
        bench, script="test -e /fixed || { touch /fixed; echo typo; sleep 2; exit 1; }; echo up; sleep 600"
    )
    rig.docker("wait", "app")
    rig.docker("start", "app")
    eventually(lambda: bench.see(service).ready and "up" in rig.docker("logs", "app"))
    [captured] = bench.substrate.evidence.capture(service, frozenset({"app"}), lines_max=5, bytes_max=1000)
    assert captured.lines == ("up",)


def test_the_store_and_the_socket_proxy_are_protected(bench, rig, proxy):
    store = container(bench, "--network=bridge", "--publish=5544:5432")
    [address] = rig.inspect(".NetworkSettings.IPAddress", "app")
    for host, code in ((address, "self_target"), ("localhost:5544", "self_target"), ("localhost:5545", "")):
        actuator = DockerActuator(bench.substrate.observer, store_url=f"postgresql://fleet@{host}/fleet")
        assert actuator.actuate(bench.call(Kind.STOP, store)).code == code
    relay = container(bench, "--network=bridge", f"--publish={proxy.server_address[1]}:2375", name="relay")
    assert "socket proxy" in bench.act(Kind.RESTART, relay).detail


@pytest.mark.deep
@not_on_podman("has no cgroup controllers in its rig")
def test_out_of_memory_is_named(bench):
    service = container(
        bench, "--memory=8m", "--memory-swap=8m", script="sleep 1; exec dd if=/dev/zero of=/dev/null bs=64M count=1"
    )
    eventually(lambda: "exited with code 137 (out of memory)" in bench.see(service).detail)


@not_on_podman("names no signal in its events")
def test_a_container_that_turns_unhealthy_while_it_shuts_down_is_left_alone(bench, rig):
    probe = ["--health-cmd=test ! -e /tmp/draining", "--health-interval=200ms", "--health-retries=1"]
    service = container(bench, *probe, script="trap 'touch /tmp/draining' TERM; sleep 600 & wait; wait")
    eventually(lambda: bench.see(service).ready)
    rig.docker("kill", "--signal=TERM", "app")
    eventually(lambda: "stopping" in converge(service, bench.see(service)).reason)


@pytest.mark.deep
@not_on_podman("has no cgroup controllers in its rig")
def test_usage_tells_a_busy_container_from_an_idle_one(bench):
    container(bench, name="idle")
    services = [
        container(bench, "--cpus=0.2", script="while :; do :; done"),
        bench.service("idle", docker={"container": "idle"}),
    ]
    assert bench.substrate.usage(services)["web"].replicas[0].cpu_percent is None

    def measured():
        [busy], [idle] = (usage.replicas for usage in bench.substrate.usage(services).values())
        return idle.cpu_percent < 1 and 5 < busy.cpu_percent < 30 and 0 < idle.ram_bytes < 50e6

    eventually(measured)
    [own] = bench.substrate.replica_usage(services[1:2])[services[1].name].replicas
    assert (own.id, own.cpu_percent) == (bench.see(services[1]).instances[0].id, None)  # its interval is separate


@pytest.mark.needs("docker")
def test_secret_files_are_masked_in_logs_and_in_the_output_of_a_health_check(bench, rig, tmp_path):
    for name, value in (("first", "orchard"), ("second", "u7Hq2LmX9p")):
        (tmp_path / name).write_text(f"{value}\n")
    prints = "echo $STAGE $X $(cat /run/secrets/first /second)"
    options = ["--env=STAGE=production", "--env=X=Zk3jW8sPq1", "--env=Y_FILE=/second"]
    options += [f"--volume={tmp_path}/first:/run/secrets/first:ro", f"--volume={tmp_path}/second:/second"]
    options += [f"--health-cmd={prints}; false", "--health-interval=200ms", "--health-retries=1"]
    service = container(bench, *options, script=f"{prints}; sleep 600")
    eventually(lambda: "health check failed" in bench.see(service).detail)
    assert "production *** *** ***" in observed_detail(bench.see(service))
    rig.docker("restart", "-t", "0", "app")
    rig.docker("kill", "app")
    [replica] = bench.substrate.evidence.capture(service, None, lines_max=5, bytes_max=1000)
    assert set(replica.lines) == {WITHHELD if PODMAN else "production *** *** ***"}
