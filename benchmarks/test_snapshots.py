"""The snapshot of a deploy beside `cp -a` with a sync, on one private engine."""

import json
import os
import statistics
import subprocess
import time

import psutil
import pytest

from tests.acceptance.cli.world import SETTINGS, eventually, world_in
from tests.acceptance.containers.test_revisions import finished
from tests.docker_rig import IMAGE, NEXT_IMAGE, private_engine

pytestmark = pytest.mark.needs("docker")
ROUNDS, FILE_MB = 3, 10


@pytest.mark.parametrize("size_mb", [100, 1000])
def test_a_snapshot(tmp_path, figures, size_mb):
    """The copy is the run of its container. The stop is from the old replica's exit to the new one's start."""
    (data := tmp_path / "volume").mkdir()
    for number in range(size_mb // FILE_MB):
        (data / str(number)).write_bytes(os.urandom(FILE_MB * 2**20))
    os.sync()
    (tmp_path / "plane").mkdir()
    with private_engine() as rig, world_in(tmp_path / "plane") as world:
        rig.docker("run", "--detach", "--name=web", "--network=none", f"--volume={data}:/data", IMAGE)
        entry = {"name": "web", "docker": {"container": "web"}, "rollout": {"snapshot": ["/data"]}}
        world.write("fleet.yml", json.dumps({"version": 1, "services": [entry]}))
        world.write("policy.yml", json.dumps({"version": 1, "defaults": {"tier": "auto"}}))
        world.write(".env", SETTINGS.replace("=process", "=docker"))
        plane = psutil.Process(world.up(DOCKER_HOST=rig.address).process.pid)
        world.wait_until_up("web")
        copies, stops, plain, before = [], [], [], plane.memory_info().rss
        for count, image in enumerate((NEXT_IMAGE, IMAGE, NEXT_IMAGE)[:ROUNDS]):
            start = time.time()
            assert world.run("deploy", "web", image).code == 0
            eventually(lambda: finished(world, "deploy_service")[count:] == ["succeeded"])  # noqa: B023
            lines = rig.docker(
                "events", f"--since={start}", f"--until={time.time()}", "--format={{json .}}"
            ).splitlines()
            events = [each for each in map(json.loads, lines) if each["Type"] == "container"]
            at = {(each["Actor"]["Attributes"]["name"][:16], each["Action"]): each["timeNano"] / 1e9 for each in events}
            copies.append(at["fleetwarden-copy", "die"] - at["fleetwarden-copy", "create"])
            stops.append(at["web", "start"] - at["web", "die"])
            start = time.perf_counter()
            subprocess.run(["sh", "-ec", f"cp -a {data} {tmp_path}/copy; sync -f {tmp_path}"], check=True)
            plain.append(time.perf_counter() - start)
            subprocess.run(["sh", "-ec", f"rm -r {tmp_path}/copy; sync"], check=True)
        copy, stop, peer = map(statistics.median, (copies, stops, plain))
        row = {"MB": size_mb, "Copy, s": copy, "cp -a, s": peer, "Ratio": copy / peer, "Stopped, s": stop}
        figures("Snapshots", row | {"Plane's growth, MB": (plane.memory_info().rss - before) / 1e6})
