"""The switch and one label scale a real llama.cpp server on Compose, and a busy container on its CPU limit."""

import json
import shutil
import time

import pytest
import yaml

from fleetwarden.app.config.selection import POLL_S
from tests import llama
from tests.acceptance.cli.world import eventually
from tests.docker_rig import IMAGE, SCRIPT

pytestmark = [pytest.mark.needs("docker"), pytest.mark.deep]


@pytest.fixture
def plane(world, rig):
    """It runs in the engine's network, as the plane's own container does."""
    shutil.rmtree(world.config)
    command = [SCRIPT, "run", rig.folder, "fleetwarden", "up", "--from", "docker"]
    world.env["FLEET_DATA_DIR"] = str(world.folder / "data")
    return world.start(command, until="Scales unasked", FLEET_AUTO="scale")


def replicas(rig, project):
    return len(rig.docker("ps", "--quiet", "--filter", f"label=com.docker.compose.project={project}").split())


@pytest.mark.needs("llama-server")
def test_the_example_grows_to_three_replicas(world, rig, plane):
    project = yaml.safe_load((llama.EXAMPLE / "compose.yml").read_text())
    service = project["services"]["llama"]
    llama.write_model(world.folder / "models")
    service |= {"image": IMAGE, "entrypoint": [str(llama.server())]}
    service["volumes"] += [f"{each}:{each}:ro" for each in llama.mounts()]
    service["healthcheck"]["test"] = ["CMD", "wget", "-qO-", service["healthcheck"]["test"][-1]]
    (world.folder / "compose.yml").write_text(json.dumps(project))
    rig.shell(["docker compose up -d --wait"], world.folder)
    load = (llama.EXAMPLE / "load.sh").read_text()
    rig.docker("run", "-d", "--network", "inference_default", IMAGE, "sh", "-c", load, "load", "http://llama:8080")
    eventually(lambda: replicas(rig, "inference") == 3, plane.text)
    data = world.env["FLEET_DATA_DIR"]
    assert "Load: requests" in rig.shell(["fleetwarden explain inference-llama"], world.folder, FLEET_DATA_DIR=data)


def test_cpu_is_a_percentage_of_the_limit(rig, plane):
    """A tenth of a core is above the target only as a share of the limit."""
    busy = {"command": ["sh", "-c", "while :; do :; done"], "cpus": 0.1, "stop_grace_period": "1s"}
    project, _ = rig.compose(replicas=1, probe=False, labels={"fleetwarden.autoscale": "1-2 cpu=70"}, **busy)
    eventually(lambda: replicas(rig, project) == 2, plane.text)


def test_a_labelled_service_stays_known_at_zero_and_wakes(world, rig):
    block = "{min: 0, max: 2, signal: jobs, target: 1, cooldown_down_s: 0, scale_up_step: 2}"
    project, _ = rig.compose(replicas=1, probe=False, labels={"fleetwarden.scaling": block})
    world.write("fleet.yml", f"discover: [{{from: docker, opt_in: [heal, update], endpoint: '{rig.address}'}}]")
    world.write("signals.yml", "signals: {jobs: {source: pushed, kind: queue, aggregation: fleet_total, unit: items}}")
    world.up(FLEET_ACTUATOR="docker", FLEET_AUTOSCALER="1", FLEET_AUTOSCALER_INTERVAL="1")

    def follows(jobs):
        world.run("signals", "push", "test", f"{project}-web", "--kind=queue", "--unit=items", f"--value={jobs}")
        return replicas(rig, project) == jobs

    eventually(lambda: follows(0))
    time.sleep(2 * POLL_S)  # discovery lists the engine again
    eventually(lambda: follows(2))
