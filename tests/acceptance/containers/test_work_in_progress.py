"""A real plane waits for the work of real containers and Swarm tasks."""

import json
import signal

import pytest

from tests.acceptance.cli.world import eventually
from tests.docker_rig import IMAGE, SCRIPT

pytestmark = pytest.mark.needs("docker")
FINISHES = "echo 0 > /work; trap 'while [ -e /hold ]; do sleep 0.1; done; exit' TERM; while :; do sleep 0.1; done"


def declare(world, **keys):
    world.write("fleet.yml", json.dumps({"version": 1, "services": [{"name": "web", **keys}]}))


def replicas(world):
    return [each["id"] for each in world.ask("/services/web")["instances"]]


def test_the_idle_container_goes_and_finishes_beside_a_scale_up_and_after_the_plane_has_died(world, rig):
    project, (first, second) = rig.compose(replicas=2, probe=False, command=["sh", "-c", FINISHES])
    keys = {"docker": {"compose": {"project": project, "service": "web"}}, "busy": {"command": ["cat", "/work"]}}
    rig.docker("exec", first, "touch", "/hold")
    rig.docker("exec", second, "sh", "-c", "echo 1 > /work")
    declare(world, replicas=1, **keys)
    world.up()
    eventually(lambda: replicas(world) == [second])
    declare(world, replicas=2, **keys)
    eventually(lambda: replicas(world) == [second, f"{project}-web-3"])
    world.planes[0].ends(signal.SIGKILL)
    world.up()
    assert rig.inspect(".State.Status", first) == ["running"]
    rig.docker("exec", "--detach", first, "rm", "/hold")
    eventually(lambda: rig.names() == [second, f"{project}-web-3"])


@pytest.mark.deep
def test_a_command_that_hangs_is_not_started_again(world, rig):
    project, [name] = rig.compose(replicas=1, probe=False)
    declare(world, docker={"compose": {"project": project, "service": "web"}}, busy={"command": ["sleep", "999"]})
    world.up()
    eventually(lambda: "has not ended" in str(world.ask("/services/web")["instances"]))
    assert rig.docker("exec", name, "ps").count("sleep 999") <= 2  # an action may read at the same time as a pass


@pytest.mark.deep
def test_a_service_wakes_from_zero_while_its_last_container_still_finishes(world, rig):
    project, [first] = rig.compose(replicas=1, probe=False, command=["sh", "-c", FINISHES])
    keys = {"docker": {"compose": {"project": project, "service": "web"}}}
    rig.docker("exec", first, "touch", "/hold")
    declare(world, replicas=0, **keys)
    world.up()
    eventually(lambda: world.ask("/executions")["items"] and not replicas(world))
    declare(world, replicas=1, **keys)
    eventually(lambda: replicas(world) == [f"{project}-web-2"])
    rig.docker("exec", "--detach", first, "rm", "/hold")
    eventually(lambda: rig.names() == [f"{project}-web-2"])


@pytest.mark.deep
def test_swarm_takes_the_task_that_the_plane_has_waited_for(world, rig):
    """No route leads to these tasks, so both count as busy until a person goes ahead."""
    rig.swarm("web", replicas=2, image=IMAGE)
    declare(world, replicas=1, docker={"swarm": "web"}, busy={"metric": "jobs"})
    world.start([SCRIPT, "run", rig.folder, "fleetwarden", "up"], until="Console ")
    eventually(lambda: "waits for the work" in rig.shell(["fleetwarden status web"], world.folder))
    assert len(rig.tasks("web")) == 2
    preview = " ".join(rig.shell(["fleetwarden scale web 1 --wait"], world.folder).split())
    assert "it does not wait for the work of web.2 (no reading)" in preview
    eventually(lambda: [each.split(".")[1] for each in rig.docker("ps", "--format={{.Names}}").split()] == ["1"])
