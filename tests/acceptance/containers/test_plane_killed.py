"""SIGKILL at each write of a scale.  Recovery waits for the real horizon."""

import json
import shutil
import time

import pytest

from tests.acceptance.cli.world import eventually
from tests.docker_proxy import proxy_to

pytestmark = [pytest.mark.needs("docker"), pytest.mark.deep]
# The replicas before, the declared change, and its number of writes.
CHANGES = [(1, {"replicas": 2}, 2), (2, {"replicas": 1}, 2)]


def test_no_container_or_volume_is_lost_or_doubled(world, rig):
    """Each case has its own configuration folder and store, so that their horizons pass together."""
    cases = {}
    for before, change, writes in CHANGES:
        for step in range(1, writes + 1):
            project, names = rig.compose(replicas=before, probe=False, volumes=["/own"], stop_grace_period="1s")
            rig.docker("exec", names[0], "touch", "/own/data")
            entry = {"name": "web", "docker": {"compose": {"project": project, "service": "web"}}, **change}
            world.write("fleet.yml", json.dumps({"version": 1, "services": [entry]}))
            shutil.copytree(world.config, world.folder / project)
            kill_at(world, rig, project, step)
            cases[project] = ["1"] * change["replicas"]
    for project in cases:
        world.up("--config", project, FLEET_RECONCILER_INTERVAL="3", FLEET_CONFIG_POLL_S="10")
    expected = {f"{project}-web-{n}": version for project, all_ in cases.items() for n, version in enumerate(all_, 1)}
    wanted = sorted(f"{name},running,localhost/busybox:{version}" for name, version in expected.items())
    deadline = time.monotonic() + 600
    while (found := sorted(rig.docker("ps", "-a", "--format={{.Names}},{{.State}},{{.Image}}").split())) != wanted:
        assert time.monotonic() < deadline, set(found) ^ set(wanted)
        time.sleep(2)
    assert {rig.docker("exec", f"{project}-web-1", "ls", "/own") for project in cases} == {"data"}
    assert len(rig.volumes()) == len(expected) + 2  # the two removed replicas keep theirs


def kill_at(world, rig, project, step):
    with proxy_to(rig) as proxy:
        proxy.fail_write(step, "hang")
        plane = world.up("--config", project, until="", DOCKER_HOST=proxy.address)
        eventually(lambda: len(proxy.writes) == step)
        plane.ends(9)
