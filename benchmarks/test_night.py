"""A night in which every container gets an update, among 10 containers and among 100, and `doctor` on that fleet."""

import json
import os
import statistics

import psutil
import pytest

from tests.acceptance.cli.world import world_in
from tests.acceptance.containers.test_updates import await_states, check
from tests.docker_rig import private_engine
from tests.live.recovery.waiting import wait_for
from tests.registries import login_file, real_registry

pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry")]
SIZES, SERVICES = (10, 100), ("web", "worker")
SETTINGS = "FLEET_RECONCILER=true\nFLEET_ACTUATOR=docker\nFLEET_DATA_DIR=data\nFLEET_HTTP_PORT=0\n"
FLEET = {"version": 1, "discover": [{"from": "docker", "selector": "fleetwarden.follow", "watch": {"window_s": 20}}]}
LIMITS = {"rate_limit": {"max": 500, "window_s": 3600}, "blast_radius": {"max_targets": 500, "window_s": 3600}}
# The service notes the machine's uptime when it starts and when it ends.
NOTE = "cut -d' ' -f1 /proc/uptime >>/data/times"
RELEASE = f"""note() {{ {NOTE}; }}; trap 'note; exit 0' TERM; note
echo $VERSION >/tmp/index.html; httpd -f -p 8080 -h /tmp & wait $!"""


def start_project(rig, registry, folder):
    """Each service has an image and a folder of its own."""
    services = {}
    for name in SERVICES:
        (folder / name).mkdir(parents=True)
        registry.push(f"{folder.name}-{name}", "latest", f"1-{folder.name}-{name}", RELEASE)
        services[name] = {
            "image": f"{registry.host}/{folder.name}-{name}",
            "volumes": [f"./{name}:/data"],
            "labels": {"fleetwarden.follow": "digest"},
            "restart": "unless-stopped",
            "network_mode": "none",
        }
    (file := folder / "compose.yml").write_text(json.dumps({"services": services}))
    rig.docker("compose", "-f", str(file), "up", "-d")


def downtimes_s(folders):
    """From the end of the old process to the start of the new one, for each service that has been updated."""
    noted = (list(map(float, (folder / "times").read_text().split())) for folder in folders)
    return [times[2] - times[1] for times in noted if len(times) > 2]


def night(folder, size):
    (folder / "plane").mkdir(parents=True)
    projects = [folder / "projects" / f"p{number}" for number in range(size // len(SERVICES))]
    folders = [project / name for project in projects for name in SERVICES]
    with (
        private_engine() as rig,
        real_registry(folder / "registry", rig.folder) as registry,
        world_in(folder / "plane") as world,
    ):
        login_file(folder.joinpath(rig.client["DOCKER_CONFIG"]), registry.host)
        for project in projects:
            start_project(rig, registry, project)
        world.env |= {"DOCKER_HOST": rig.address, **rig.client}
        world.write(".env", SETTINGS)
        world.write("fleet.yml", json.dumps(FLEET))
        world.write("policy.yml", json.dumps({"version": 1, "defaults": {"tier": "auto", **LIMITS}}))
        plane = psutil.Process(world.up().process.pid)
        await_states(world, "current")
        for each in folders:
            registry.push(f"{each.parent.name}-{each.name}", "latest", f"2-{each.parent.name}-{each.name}", RELEASE)
        before_s = sum(plane.cpu_times()[:4])
        check(world)
        for count in range(size):
            wait_for(lambda count=count: len(downtimes_s(folders)) > count, lambda: world.run("updates").out)
        cpu_s = sum(plane.cpu_times()[:4]) - before_s
        await_states(world, "current")
        before_s = sum(os.times()[2:4])
        world.run("doctor")
        doctor_s = sum(os.times()[2:4]) - before_s
    return {"CPU, s": cpu_s, "Downtime, s": statistics.median(downtimes_s(folders)), "`doctor`, CPU s": doctor_s}


def test_a_night_of_updates(tmp_path, figures):
    for size in SIZES:
        figures("A night of updates", {"Containers": size} | night(tmp_path / str(size), size))
