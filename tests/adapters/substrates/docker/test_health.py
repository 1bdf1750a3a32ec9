"""Health checks that the plane runs for containers. The tests enter the engine's network, as a local plane is."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from fleetwarden.adapters.substrates.docker.diagnosis import diagnose
from fleetwarden.domain.actions import Kind
from fleetwarden.wording.outputs import observed_detail
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import DockerBench, repair
from tests.docker_rig import IMAGE, NEXT_IMAGE, PODMAN
from tests.live.recovery.network import enter

pytestmark = pytest.mark.needs("docker")
HTTP = {"http": "http://{address}:8080/index.html"}


@pytest.fixture
def inside(rig):
    """Runs a function in the engine's network namespace. Probe threads inherit it."""
    with ThreadPoolExecutor(1, initializer=enter, initargs=[rig.folder]) as pool:
        yield lambda function: pool.submit(function).result()


@pytest.fixture
def bench(rig, tmp_path):
    with closing(DockerBench(tmp_path, rig)) as direct:  # a proxy on this machine's loopback would be out of reach
        yield direct


def checked(bench, **health):
    block = {"compose": {"project": "web", "service": "web"}, "health": {"start_grace_s": 0, **health}}
    return bench.service(docker=block)


def wait_until(inside, bench, service, status):
    inside(lambda: eventually(lambda: bench.see(service).status == status))
    return inside(lambda: bench.see(service))


def test_a_hung_container_without_a_healthcheck_is_repaired_even_by_a_plane_that_never_saw_it_up(rig, tmp_path, inside):
    _, names = rig.compose("web", replicas=2, probe=False, network_mode="bridge", stop_grace_period="1s")
    with closing(DockerBench(tmp_path, rig)) as first:
        wait_until(inside, first, checked(first, **HTTP), "up")
    for name in names:
        rig.make_unhealthy(name)
    with closing(DockerBench(tmp_path, rig)) as bench:
        service = checked(bench, **HTTP)
        assert "HTTP 404" in observed_detail(wait_until(inside, bench, service, "down"))
        assert inside(lambda: repair(bench, service)).ok
        wait_until(inside, bench, service, "up")
    assert all(map(rig.answers, names))


@pytest.mark.parametrize(
    ("health", "detail"),
    [
        ({"tcp": 8081}, "connection refused"),
        pytest.param({"command": ["absent"]}, "could not be run", marks=pytest.mark.deep),
    ],
)
def test_a_check_that_has_never_passed_is_reported_and_restarts_nothing(bench, rig, inside, health, detail):
    rig.compose("web", replicas=1, probe=False, network_mode="bridge", stop_grace_period="1s")
    wait_until(inside, bench, checked(bench, tcp=8080), "up")
    mistyped, started = checked(bench, **health), rig.started("web-web-1")
    assert detail in observed_detail(wait_until(inside, bench, mistyped, "down"))
    assert "has never passed" in inside(lambda: repair(bench, mistyped)).detail
    assert rig.started("web-web-1") == started
    assert bench.see(bench.service()).status == "up"


def test_a_deploy_is_judged_by_the_declared_check(bench, rig, inside):
    _, [name] = rig.compose("web", replicas=1, probe=False, network_mode="bridge", stop_grace_period="1s")
    service, silent = checked(bench, **HTTP, start_grace_s=8), rig.build("localhost/silent:1", 'CMD ["sleep", "600"]')
    wait_until(inside, bench, service, "up")
    assert inside(lambda: bench.act(Kind.DEPLOY, service, version=silent)).code == "not_up"
    wait_until(inside, bench, service, "up")
    assert rig.version(name) == "1"
    assert inside(lambda: bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE)).ok
    assert rig.version(name) == "2"


@pytest.mark.deep
def test_a_restart_that_did_not_help_is_not_repeated_while_a_dependency_has_no_check(bench, rig):
    common = {"image": IMAGE, "network_mode": "none", "stop_grace_period": "1s"}
    check = {"test": "test ! -e /tmp/broken", "interval": "300ms", "retries": 1}
    services = {"db": common, "web": {**common, "depends_on": ["db"], "healthcheck": check}}
    rig.docker("compose", "-p", "web", "-f", "-", "up", "--wait", stdin=json.dumps({"services": services}))
    service = bench.service()
    rig.docker("exec", "web-web-1", "touch", "/tmp/broken")
    eventually(lambda: bench.see(service).status == "down")
    assert repair(bench, service, replica="web-web-1").ok
    eventually(lambda: bench.see(service).status == "down")
    second = repair(bench, service, replica="web-web-1")
    assert (second.code, "its dependency web-db-1, which has no health check" in second.detail) == (
        "on_request_only",
        True,
    )
    rig.docker("exec", "web-web-1", "rm", "/tmp/broken")
    eventually(lambda: bench.see(service).status == "up")
    rig.docker("exec", "web-web-1", "touch", "/tmp/broken")
    eventually(lambda: bench.see(service).status == "down")
    assert repair(bench, service, replica="web-web-1").ok


def test_a_container_that_the_plane_can_no_longer_reach_is_unknown_and_its_network_is_named(rig, bench, inside):
    _, [name] = rig.compose("web", replicas=1, probe=False, network_mode="bridge", stop_grace_period="1s")
    service = checked(bench, **HTTP)
    wait_until(inside, bench, service, "up")
    [address] = rig.inspect("range .NetworkSettings.Networks}}{{.IPAddress}}{{end", name)
    network = "the network podman" if PODMAN else "the network bridge"
    rig.script("run", "ip", "route", "add", "unreachable", address)
    try:
        assert network in wait_until(inside, bench, service, "unknown").detail
        assert network in inside(lambda: diagnose([service], bench.environment))[0]
    finally:
        rig.script("run", "ip", "route", "del", "unreachable", address)
    wait_until(inside, bench, service, "up")
