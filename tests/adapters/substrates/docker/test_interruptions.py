"""An action is cut off after each of its writes, and a fresh substrate recovers from what the engine shows."""

from collections import Counter
from contextlib import closing
from itertools import cycle

import pytest

from fleetwarden.adapters.substrates.docker import stepper
from fleetwarden.adapters.substrates.docker.observation.port_probes import PortProbes
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import Presence
from fleetwarden.domain.reconciliation.planner import PlannedAction, converge
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import DockerBench, container
from tests.adapters.substrates.docker.test_containers import compose
from tests.docker_rig import IMAGE, NEXT_IMAGE, PODMAN

pytestmark = pytest.mark.needs("docker")
STOP = ("/update", "/stop", "/wait") if PODMAN else ("/stop",)  # the writes that end a crash loop
NO_SNAPSHOT = {"snapshot": "off"}  # a rollout with one is continued from the store, which a fresh substrate lacks


def interrupt(bench, proxy, step, kind, service, **params):
    """Return the verdict on the interrupted action, once a new substrate has reconciled the service."""
    with closing(DockerBench(bench.folder, bench.rig, proxy.address)) as first:
        call = first.call(kind, service, **params)
        proxy.fail_write(step, "lose")
        last, outcome = len(proxy.writes) + step, first.actuator.actuate(call)
        # A slow stop goes on in the background, and is judged by what the engine shows.
        unreached = PODMAN and len(proxy.writes) < last  # between two crashes, a container needs no stop there
        removes = kind == Kind.SCALE and service.replicas < call.observed.total  # so does a removal
        assert unreached or removes or outcome.unknown_outcome or any(part in proxy.writes[last - 1] for part in STOP)
    with closing(DockerBench(bench.folder, bench.rig)) as second:
        verdict, tried = second.judge(call).done, Counter()

        def reconciled():
            plan = converge(service, second.see(service))
            if isinstance(plan, PlannedAction):
                tried[second.act(plan.kind, service, **plan.params).detail] += 1
                return False
            tried[str(plan)] += 1
            return plan.code == "as_declared"

        eventually(reconciled, tried)
    return verdict


def assert_intact(rig, count):
    names = [f"web-web-{number + 1}" for number in range(count)]
    assert rig.names() == names
    state = rig.inspect(".State.Status}}/{{.HostConfig.RestartPolicy.Name}}/{{len .NetworkSettings.Networks", *names)
    assert state == ["running/always/2"] * count
    assert rig.docker("exec", names[0], "ls", "/own") == "data"


@pytest.fixture
def without_port_probes(monkeypatch):
    """A probe runs in the background, so its writes would shift the numbers of the action's own."""
    monkeypatch.setattr(PortProbes, "_probe", lambda *_, **__: {})


@pytest.fixture
def volumes(rig):
    compose(rig, "up", "--detach", "--wait")
    rig.docker("exec", "web-web-1", "touch", "/own/data")
    return rig.volumes()


@pytest.mark.deep
def test_a_recreate(bench, rig, proxy, volumes, without_port_probes):
    assert bench.act(Kind.DEPLOY, bench.service(rollout=NO_SNAPSHOT), version=NEXT_IMAGE).ok
    bench.close()
    writes = proxy.writes
    steps = [each for each in enumerate(writes, 1) if "/images/create" not in each[1]]  # Podman's check of a digest
    for (step, path), image in zip(steps, cycle((IMAGE, NEXT_IMAGE)), strict=False):
        service = bench.service(version=image, rollout=NO_SNAPSHOT)
        done = interrupt(bench, proxy, step, Kind.DEPLOY, service, version=image)
        assert done is (step == len(writes)) or "/stop" in path  # the deploy goes on after a slow one
        assert_intact(rig, 1)
        assert (rig.version("web-web-1"), rig.volumes()) == (image[-1], volumes)


@pytest.mark.deep
def test_the_revert_of_a_failed_recreate(bench, rig, proxy, volumes, without_port_probes):
    broken, service = rig.broken_image(), bench.service(rollout=NO_SNAPSHOT)
    assert not bench.act(Kind.DEPLOY, service, version=broken).ok
    bench.close()
    started = next(number for number, path in enumerate(proxy.writes, 1) if path.endswith("/start"))
    for step in range(started, len(proxy.writes) + 1):
        assert interrupt(bench, proxy, step, Kind.DEPLOY, service, version=broken) is False
        assert_intact(rig, 1)
        assert (rig.inspect(".Config.Image", "web-web-1"), rig.volumes()) == ([IMAGE], volumes)


@pytest.mark.parametrize("policy", ["unless-stopped", pytest.param("always", marks=pytest.mark.deep)])
def test_a_reboot_between_the_stop_and_the_start_of_a_deploy_restores_the_service_without_the_plane(
    bench, rig, monkeypatch, policy
):
    def die(*_):
        raise SystemExit

    compose(rig, "up", "--detach", "--wait", restart=policy)
    rig.docker("exec", "web-web-1", "touch", "/own/data")
    monkeypatch.setattr(stepper._Steps, "_start", die)
    with pytest.raises(SystemExit):
        bench.act(Kind.DEPLOY, bench.service(rollout=NO_SNAPSHOT), version=NEXT_IMAGE)
    bench.close()
    assert rig.docker("ps", "--format={{.Image}}") == ""
    rig.script("stop-engine")
    rig.script("start-engine")
    eventually(lambda: rig.docker("ps", "--format={{.Image}}") == IMAGE)
    assert rig.docker("exec", "web-web-1", "ls", "/own") == "data"
    monkeypatch.undo()
    with closing(DockerBench(bench.folder, rig)) as second:
        assert second.act(Kind.RESTART, second.service()).ok
    assert (rig.names(), rig.inspect(".HostConfig.RestartPolicy.Name", "web-web-1")) == (["web-web-1"], [policy])


@pytest.mark.deep
def test_a_scale(bench, rig, proxy, volumes):
    for step in (1, 2, 3):  # create, connect, start
        count = step + 1
        assert interrupt(bench, proxy, step, Kind.SCALE, bench.service(replicas=count), replicas=count) is (step == 3)
        assert_intact(rig, count)
    for step in (1, 2):  # stop, remove
        count = 4 - step
        assert interrupt(bench, proxy, step, Kind.SCALE, bench.service(replicas=count), replicas=count) is True
        eventually(lambda: len(rig.names()) == count)  # noqa: B023 - used at once
        assert_intact(rig, count)
    assert len(rig.volumes()) == len(volumes) + 3


@pytest.mark.parametrize(("fault", "done"), [("hang", True), ("drop", False)])
def test_a_write_without_a_response_is_sent_once_and_settled_by_evidence(bench, proxy, fault, done):
    call = bench.call(Kind.RESTART, container(bench), replica="app", left_s=3)
    proxy.fail_write(1, fault)
    assert bench.actuator.actuate(call).unknown_outcome
    eventually(lambda: bench.judge(call).done is done)
    assert len(proxy.writes) == 1


@pytest.mark.parametrize("quick_s", [0, 30], ids=["denied late", "denied at once"])
def test_a_denied_write_changes_nothing_and_does_not_mask_a_manual_stop(bench, rig, proxy, monkeypatch, quick_s):
    monkeypatch.setattr("fleetwarden.adapters.substrates.docker.actions.background.QUICK_S", quick_s)
    service, before = container(bench), rig.started("app")
    proxy.fail_write(1, "deny")
    outcome = bench.act(Kind.RESTART, service)
    assert (outcome.code, rig.started("app")) == ("denied", before)
    assert "403 denied" in outcome.detail  # without the page's markup
    rig.docker("stop", "app")
    eventually(lambda: bench.see(service).presence is Presence.STOPPED_BY_OTHER)


def test_exit_causes_survive_a_restart_of_both_plane_and_engine(bench, rig):
    stopped, crashed = container(bench), container(bench, name="crashed")
    rig.docker("kill", "app")
    rig.crash("crashed")
    eventually(lambda: bench.see(crashed).status == "down")
    bench.close()
    rig.script("stop-engine")
    rig.script("start-engine")
    with closing(DockerBench(bench.folder, rig)) as second:
        assert second.see(stopped).presence is Presence.STOPPED_BY_OTHER
        assert converge(crashed, second.see(crashed)).kind is Kind.RESTART
    [file] = (bench.folder / "docker").iterdir()
    file.write_text("{")
    with closing(DockerBench(bench.folder, rig)) as third:
        assert converge(crashed, third.see(crashed)).code == "unknown"
