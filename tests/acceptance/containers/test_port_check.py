"""The port check on a real engine. The plane runs in the engine's network, as the shipped container does."""

import json

import pytest

from tests.acceptance.containers.test_revisions import finished
from tests.docker_rig import IMAGE, NEXT_IMAGE
from tests.live.recovery.network import entered
from tests.live.recovery.waiting import wait_for

pytestmark = pytest.mark.needs("docker")
# Its server crashes and is started again inside a container that keeps running, as under s6.
SUPERVISED = "trap 'exit 0' TERM; while :; do httpd -f -p 8080 -c /missing; sleep 1; done"


@pytest.fixture
def deploy(world, rig, tmp_path):
    """Return a function that deploys an image over a server with two published ports, and returns the watch."""

    def verdicts():
        return [each for each in world.ask("/watches")["items"] if each["status"] != "running"]

    def run(image, **watch):
        web = {"image": IMAGE, "ports": ["8080", "9090"], "stop_grace_period": "1s"}
        (tmp_path / "compose.yml").write_text(json.dumps({"services": {"web": web}}))
        rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d")
        rig.docker("exec", "shop-web-1", "sh", "-c", "until wget -qO- http://127.0.0.1:8080/; do sleep 0.1; done")
        entry = {"name": "web", "docker": {"compose": {"project": "shop", "service": "web"}}}
        entry["watch"] = {"window_s": 4, "poll_s": 1, "grace_s": 1, **watch}
        world.write("fleet.yml", json.dumps({"version": 1, "services": [entry]}))
        world.env |= rig.client
        world.up()
        world.wait_until_up("web")
        assert world.run("deploy", "web", image, "--reason", "test").code == 0
        return wait_for(verdicts, lambda: world.run("status").out)[-1]

    with entered(rig.folder):
        yield run


@pytest.fixture
def never_listens(rig):
    return rig.build("localhost/supervised:2", f"CMD {json.dumps(['sh', '-c', SUPERVISED])}")


def test_one_open_port_of_several_is_enough(deploy):
    watch = deploy(NEXT_IMAGE)
    assert (watch["status"], watch["reason"]) == ("success", "answered on port 8080")


def test_a_release_whose_server_crashes_under_a_supervisor_is_rolled_back(world, rig, deploy, never_listens):
    watch = deploy(never_listens)
    assert (watch["status"], "any of the ports 8080 and 9090" in watch["reason"]) == ("failed", True), watch["reason"]
    wait_for(lambda: finished(world, "rollback_service") == ["succeeded"], lambda: world.run("status").out)
    assert (rig.version("shop-web-1"), finished(world, "restart_service")) == ("1", [])


def test_the_check_can_be_switched_off(deploy, never_listens):
    watch = deploy(never_listens, port=False)
    assert (watch["status"], watch["reason"]) == ("success", "kept running for 4 s")
