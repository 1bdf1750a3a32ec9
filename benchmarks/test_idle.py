"""An idle `up --from docker` beside a polling loop, at 20 and 200 containers. Each is charged the engine's CPU too."""

import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import docker
import psutil
import pytest

from tests.acceptance.cli.world import world_in
from tests.docker_rig import IMAGE, private_engine
from tests.histories.guarantees.soak.link import serving
from tests.webhook import Webhook

pytestmark = [pytest.mark.needs("docker"), pytest.mark.skipif(not shutil.which("jq"), reason="the loop needs jq")]
SETTLE_S, LOOP_S, ALONE_S = 120, 60, 20
CYCLE_S = 300  # the plane lists and inspects every container once in this time
LOOP = """
while :; do
    curl --silent --unix-socket "$0" --get --data-urlencode 'filters={"health":["unhealthy"]}' \
        http://localhost/containers/json | jq --raw-output '.[].Id'
    sleep 5
done
"""


@pytest.fixture(scope="module")
def rig():
    with private_engine() as running:
        yield running


@pytest.fixture(scope="module", params=[20, 200])
def size(request, rig):
    with closing(docker.DockerClient(rig.address)) as client:

        def run(number):
            labels = {"autoheal": "true"}
            client.containers.run(IMAGE, name=f"c{number}", network_mode="none", detach=True, labels=labels)

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(run, range(len(client.api.containers(all=True)), request.param)))
    return request.param


def cpu_percent(processes, seconds):
    """Of one core, with the children that have ended."""

    def used_s():
        return sum(sum(process.cpu_times()[:4]) for process in processes)

    before = used_s()
    time.sleep(seconds)
    return 100 * (used_s() - before) / seconds


def test_idle_plane(figures, rig, size, tmp_path):
    rig_process = psutil.Process(int(Path(rig.folder, "state/pid").read_text()))
    engine = [each for each in rig_process.children(recursive=True) if each.name() in ("dockerd", "containerd")]
    assert engine
    with world_in(tmp_path) as world, serving(Webhook()) as ntfy:
        shutil.rmtree(world.config)
        world.config = world.folder
        world.env |= {"FLEET_HTTP_PORT": "0", "FLEET_DATA_DIR": str(world.data), "DOCKER_HOST": rig.address}
        settings = {
            "FLEET_AUTO": "heal,update",
            "FLEET_NOTIFY": f"ntfy://{ntfy.url.split('/')[2]}/fleet",
            "FLEET_HTTP_TLS_SELF_SIGNED": "true",
            "MALLOC_ARENA_MAX": "1",  # both as in the image
            "PYTHONNODEBUGRANGES": "1",
        }
        plane = world.up("--from", "docker", until="Heals", **settings).process
        time.sleep(SETTLE_S)
        ours = cpu_percent([*engine, psutil.Process(plane.pid)], CYCLE_S)
        memory_mib = psutil.Process(plane.pid).memory_info().rss / 2**20
        assert [each["status"] for each in world.json("status")["services"]] == ["up"] * size
        assert ntfy.accepted
        assert "observation timed out" not in (world.data / "plane.log").read_text()
        in_use_mib = psutil.Process(plane.pid).memory_info().rss / 2**20
    alone = cpu_percent(engine, ALONE_S)
    with subprocess.Popen(["sh", "-c", LOOP, rig.address.removeprefix("unix://")]) as loop:
        try:
            polled = cpu_percent([*engine, psutil.Process(loop.pid)], LOOP_S)
        finally:
            loop.terminate()
    cpu = {"Idle, % of a core": ours, "Polling loop": polled, "Ratio": ours / polled, "Engine alone": alone}
    figures("Docker", {"Containers": size, "Memory, MiB": memory_mib, "After an API call": in_use_mib, **cpu})
