"""Releases of Compose services by the shipped program and by Compose itself."""

import json
import signal
import time
from threading import Event

import pytest

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_compose_healing import await_passes, web
from tests.acceptance.containers.test_revisions import finished, propose
from tests.adapters.substrates.docker.test_compose_files import up
from tests.adapters.substrates.docker.test_images import registry_of
from tests.docker_proxy import proxy_to
from tests.docker_rig import IMAGE, NEXT_IMAGE
from tests.live.recovery.waiting import wait_for

pytestmark = [pytest.mark.needs("docker"), pytest.mark.deep]
POLICY = """\
version: 1
options: {allow_self_approval: true}
rules: [{kind: "*_service", target: web, tier: auto, rate_limit: {max: 50, window_s: 3600}}]
"""

SLOW_PULL_S = 200  # longer than a single call of the actuator may take to deploy one container


@pytest.fixture(autouse=True)
def compose_cli(world, rig):
    world.env |= rig.client


def manage(world, **fields):
    entry = {"name": "web", "docker": {"compose": {"project": "web", "service": "web"}}}
    entry["watch"] = {"window_s": 120, "poll_s": 1, "grace_s": 1}
    world.write("fleet.yml", json.dumps({"version": 1, "services": [entry | fields]}))
    world.write("policy.yml", POLICY)
    world.up()
    world.wait_until_up("web")
    await_passes(world)


def test_a_deploy_without_the_compose_files_requires_approval(world, rig):
    rig.compose("web", replicas=1, probe=False)
    manage(world)
    assert "piped in" in propose(world, "deploy", "--version", NEXT_IMAGE)
    [approval] = world.ask("/approvals")["items"]
    assert rig.version("web-web-1") == "1"
    assert (ran := world.run("approvals", "grant", approval["id"])).code == 0, ran
    eventually(lambda: finished(world, "deploy_service") == ["succeeded"])
    assert rig.version("web-web-1") == "2"


def test_a_deploy_warns_that_compose_up_would_undo_it_and_that_is_recorded(world, rig, tmp_path):
    file = up(rig, tmp_path, {})
    manage(world)
    assert "docker compose up returns to the image in" in propose(world, "deploy", "--version", NEXT_IMAGE)
    eventually(lambda: finished(world, "deploy_service") == ["succeeded"])
    await_passes(world)
    rig.docker("compose", "-p", "web", "-f", str(file), "up", "-d")
    eventually(lambda: "That undoes the plane's last change" in str(world.ask("/journal")))


def test_a_release_that_its_restart_policy_keeps_reviving_is_rolled_back(world, rig, tmp_path):
    up(rig, tmp_path, {"restart": "always", "scale": 2})
    manage(world)
    propose(
        world,
        "deploy",
        "--version",
        rig.build("localhost/crashes:1", 'CMD ["sh", "-c", "httpd -p 8080; sleep 14; exit 1"]'),
    )
    eventually(lambda: finished(world, "rollback_service") == ["succeeded"])
    assert [rig.version(name) for name in rig.names()] == ["1", "1"]


def test_a_failed_compose_up_is_rolled_back_after_one_approval(world, rig, tmp_path):
    up(rig, tmp_path, {"restart": "always"})
    manage(world)
    up(rig, tmp_path, {"restart": "always", "image": rig.broken_image()})
    eventually(lambda: world.ask("/approvals")["items"])
    [approval] = world.ask("/approvals")["items"]
    assert (ran := world.run("approvals", "grant", approval["id"])).code == 0, ran
    eventually(lambda: finished(world, "rollback_service") == ["succeeded"])
    assert (rig.inspect(".Config.Image", "web-web-1"), rig.version("web-web-1")) == ([IMAGE], "1")


def test_a_deploy_waits_for_a_slow_pull(world, rig, tmp_path):
    up(rig, tmp_path, {})
    manage(world, watch={"window_s": 120, "poll_s": 1, "grace_s": 1, "port": False})  # the image has no server
    before = rig.started("web-web-1")
    with registry_of(rig) as registry:
        registry.layer_s = SLOW_PULL_S
        propose(world, "deploy", "--version", image := registry.publish("slow"))
        eventually(lambda: f"pulling {image}" in str(world.ask("/services/web/rollout")))
        assert rig.started("web-web-1") == before
        ended = wait_for(lambda: finished(world, "deploy_service"), lambda: world.ask("/services/web/rollout"))
    assert (ended, registry.layer_downloads) == (["succeeded"], 1)
    assert rig.version("web-web-1").startswith("slow-")


def test_a_paused_release_is_ended_by_compose_up_or_a_rollback_and_not_quarantined(world, rig, tmp_path):
    file = up(rig, tmp_path, {"scale": 2})
    manage(world, rollout={"steps": [1], "pause_s": 600})
    ends = (
        lambda: rig.docker("compose", "-p", "web", "-f", str(file), "up", "-d"),
        lambda: world.run("rollback", "web"),
    )
    for count, end in enumerate(ends, 1):
        propose(world, "deploy", "--version", NEXT_IMAGE)
        eventually(lambda: world.ask("/services/web/rollout")["state"] == "paused")
        end()
        eventually(lambda: finished(world, "deploy_service") == ["failed"] * count)  # noqa: B023
        eventually(lambda: (web(world)["status"], web(world)["open_action"]) == ("up", None))
        await_passes(world)
        assert ([rig.version(name) for name in rig.names()], world.ask("/quarantines")["items"]) == (["1", "1"], [])


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_a_plane_that_is_killed_at_any_write_of_a_deploy_finishes_it(world, rig, tmp_path, order, record_property):
    up(rig, tmp_path, {"restart": "always", "volumes": ["/data"]})
    rig.docker("exec", "web-web-1", "sh", "-c", "echo kept >/data/file")
    volumes, waits, kills = rig.volumes(), [], 0
    with proxy_to(rig) as proxy:
        world.env["DOCKER_HOST"] = proxy.address
        manage(world, rollout={"order": order, "share_volumes": True})
        while len(waits) == kills:
            kills += 1
            plane, image, before = world.planes[-1], NEXT_IMAGE if kills % 2 else IMAGE, len(proxy.writes)

            killed = Event()

            def kill(method, _path, plane=plane, at=before + kills, killed=killed):
                if method != "GET" and len(proxy.writes) == at:
                    killed.set()
                    plane.process.send_signal(signal.SIGKILL)

            def ended(plane=plane, count=kills):
                return plane.process.poll() is not None or len(finished(world, "deploy_service")) == count

            proxy.fault = kill
            asked = propose(world, "deploy", "--version", image)
            eventually(lambda: _despite_a_kill(ended), asked)
            proxy.fault, before = lambda *_: None, len(proxy.writes)  # a port probe may still write
            if killed.is_set():
                plane.process.wait()
                world.up()
                returned = time.monotonic()
                eventually(lambda: len(proxy.writes) > before or len(finished(world, "deploy_service")) == kills)  # noqa: B023
                waits.append(round(time.monotonic() - returned, 1))
            eventually(lambda: finished(world, "deploy_service") == ["succeeded"] * kills)  # noqa: B023
            eventually(lambda: web(world)["status"] == "up")
            assert (rig.names(), rig.volumes(), rig.version("web-web-1")) == (["web-web-1"], volumes, image[-1])
            assert rig.docker("exec", "web-web-1", "cat", "/data/file") == "kept"
            assert rig.inspect(".HostConfig.RestartPolicy.Name", "web-web-1") == ["always"]
    record_property("seconds_until_resumed", waits)
    assert len(waits) >= 5


def _despite_a_kill(condition):
    try:
        return condition()
    except OSError:
        return False
