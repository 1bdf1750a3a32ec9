"""The CPU time that the record of protection adds to a start and to an idle plane, beside release 0.6.0."""

import compileall
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import docker
import psutil
import pytest

from tests.acceptance.cli.world import world_in
from tests.compatibility.releases import checkout
from tests.docker_rig import private_engine
from tests.histories.guarantees.soak.link import serving
from tests.registries import login_file, real_registry
from tests.webhook import Webhook

pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry")]
PROJECTS, SERVICES = 50, ("web", "worker", "db", "redis")
START_S, IDLE_S = 50, 30  # a message waits 30 s for others
COMPOSE = "com.docker.compose."


def start_containers(rig, registry):
    """In each project, two services of one image share a volume and depend on two servers."""
    for name in ("app", "postgres", "redis"):
        registry.push(name, "latest", "1")
        rig.docker("pull", f"{registry.host}/{name}")

    def run(number):
        project, service = f"p{number // len(SERVICES)}", SERVICES[number % len(SERVICES)]
        image = {"db": "postgres", "redis": "redis"}.get(service, "app")
        needs = "db:service_started:false,redis:service_started:false" if image == "app" else ""
        marks = {"project": project, "service": service, "oneoff": "False", "container-number": "1"}
        labels = {COMPOSE + name: value for name, value in (marks | {"depends_on": needs}).items()}
        client.containers.run(
            f"{registry.host}/{image}",
            name=f"{project}-{service}-1",
            labels=labels | {"fleetwarden.follow": "digest"},
            volumes=[f"{project}_{image}:/data"],
            network_mode="none",
            detach=True,
        )

    with closing(docker.DockerClient(rig.address)) as client, ThreadPoolExecutor(4) as pool:
        list(pool.map(run, range(PROJECTS * len(SERVICES))))


def used_s(processes):
    return sum(sum(process.cpu_times()[:4]) for process in processes)


def measure(rig, folder, source):
    """Return the CPU seconds of a start with the engine's, an idle plane's share of a core, and its messages."""
    everything = psutil.Process(int(Path(rig.folder, "state/pid").read_text())).children(recursive=True)
    engine = [each for each in everything if each.name() in ("dockerd", "containerd")]
    folder.mkdir()
    with world_in(folder) as world, serving(Webhook()) as phone:
        shutil.rmtree(world.config)
        world.config = world.folder
        world.env |= rig.client | {"FLEET_HTTP_PORT": "0", "FLEET_DATA_DIR": str(world.data), "PYTHONPATH": str(source)}
        world.env |= {"FLEET_AUTO": "heal,update", "FLEET_NOTIFY": phone.url}
        world.env["DOCKER_HOST"] = rig.address
        program = [sys.executable, "-c", "from fleetwarden import cli; cli.main()"]
        before, began = used_s(engine), time.monotonic()
        running = world.start([*program, "up", "--from", "docker"], until="Heals")
        plane = psutil.Process(running.process.pid)
        time.sleep(began + START_S - time.monotonic())
        start_s, before, messages = used_s([*engine, plane]) - before, used_s([plane]), str(phone.accepted)
        time.sleep(IDLE_S)
        return start_s, 100 * (used_s([plane]) - before) / IDLE_S, messages


def test_the_cost_of_the_first_message(figures, tmp_path, tmp_path_factory):
    released = checkout("b954428b", tmp_path_factory) / "src"
    compileall.compile_dir(released, quiet=1)
    with private_engine() as rig, real_registry(tmp_path / "registry", rig.folder) as registry:
        login_file(Path(rig.client["DOCKER_CONFIG"]), registry.host)
        start_containers(rig, registry)
        old_start_s, old_idle, _ = measure(rig, tmp_path / "released", released)
        start_s, idle, messages = measure(rig, tmp_path / "today", Path(__file__).parents[1] / "src")
    assert "200 services are protected" in messages, messages
    found = {"Start, CPU s": start_s, "With 0.6.0": old_start_s, "Idle, % of a core": idle, "Idle with 0.6.0": old_idle}
    figures("The first message", found)
