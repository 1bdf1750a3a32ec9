"""The copy of a deploy and the restore of a rollback beside `cp -a` with a sync, on one private engine."""

import json
import os
import re
import shutil
import statistics
import subprocess
import time
from pathlib import Path

import pytest

from fleetwarden.adapters.substrates.docker.data.copier import script
from tests.acceptance.cli.world import SETTINGS, eventually, world_in
from tests.acceptance.containers.test_revisions import finished
from tests.docker_rig import IMAGE, NEXT_IMAGE, private_engine

pytestmark = pytest.mark.needs("docker")
ROUNDS = 3
DATA = {"1 GB in 10 MB files": (100, 10 * 2**20), "50,000 files of 2 kB": (50_000, 2000)}


def gnu_image(rig):
    """An image of this machine's shell and tools, which are those of the plane's image."""
    names = ["sh", *re.search(r"^for tool in (.*); do", script(), re.MULTILINE)[1].split()]
    programs = [shutil.which(each, path="/usr/bin") for each in names]
    libraries = set(re.findall(r"/\S+(?= \(0x)", subprocess.check_output(["ldd", *programs], text=True)))
    files = " ".join((*programs, *libraries))
    rig.shell([f"tar -hc {files} 2>/dev/null | docker import -c 'ENV PATH=/usr/bin' - localhost/gnu-tools"], "/")
    return "localhost/gnu-tools"


def event_times(rig, since):
    """By the start of a container's name and the action."""
    lines = rig.docker("events", f"--since={since}", f"--until={time.time()}", "--format={{json .}}").splitlines()
    events = [each for each in map(json.loads, lines) if each["Type"] == "container"]
    return {(each["Actor"]["Attributes"]["name"][:16], each["Action"]): each["timeNano"] / 1e9 for each in events}


def plain_copy_s(data):
    os.sync()
    start = time.perf_counter()
    subprocess.run(["sh", "-ec", f"cp -a {data} {data}.copy; sync -f {data}"], check=True)
    elapsed_s = time.perf_counter() - start
    subprocess.run(["sh", "-ec", f"rm -r {data}.copy; sync"], check=True)
    return elapsed_s


def one_round(world, rig, count):
    """The seconds of a copy, of the stop for it, and of its restore."""
    start = time.time()
    assert world.run("deploy", "web", NEXT_IMAGE).code == 0
    eventually(lambda: finished(world, "deploy_service")[count:] == ["succeeded"])
    at = event_times(rig, start)
    copy_s = at["fleetwarden-copy", "die"] - at["fleetwarden-copy", "create"]
    stop_s = at["web", "start"] - at["web", "die"]

    start = time.time()
    [copy] = world.json("snapshots", "list", "web")["items"]
    assert world.run("snapshots", "restore", "web", copy["id"], "--wait").code == 0
    at, copies = event_times(rig, start), world.json("snapshots", "list", "web")["items"]
    marker = Path(rig.folder, "state/var/lib/docker/volumes", copies[0]["volume"], "_data/complete")
    aside_s = marker.stat().st_mtime - at["fleetwarden-rest", "start"]
    restore_s = at["fleetwarden-rest", "die"] - at["fleetwarden-rest", "create"] - aside_s
    for each in copies:
        eventually(lambda: world.run("snapshots", "remove", "web", each["id"]).code == 0)  # noqa: B023
    os.sync()
    return copy_s, stop_s, restore_s


@pytest.mark.parametrize("tools", ["GNU", "BusyBox"])
@pytest.mark.parametrize("shape", DATA)
def test_a_snapshot(tmp_path, figures, shape, tools):
    """A task lasts as long as its container. The stop is from the old replica's exit to the new one's start."""
    data, (count, size) = tmp_path / "volume", DATA[shape]
    for number in range(count):
        (folder := data / str(number // 500)).mkdir(parents=True, exist_ok=True)
        (folder / str(number)).write_bytes(os.urandom(size))
    os.sync()
    (tmp_path / "plane").mkdir()
    with private_engine() as rig, world_in(tmp_path / "plane") as world:
        rig.docker("run", "--detach", "--name=web", "--network=none", f"--volume={data}:/data", IMAGE)
        snapshot = {"paths": ["/data"], "image": gnu_image(rig) if tools == "GNU" else IMAGE}
        entry = {"name": "web", "docker": {"container": "web"}, "rollout": {"snapshot": snapshot}}
        limits = {"rate_limit": {"max": 50, "window_s": 3600}}
        world.write("fleet.yml", json.dumps({"version": 1, "services": [entry]}))
        world.write("policy.yml", json.dumps({"version": 1, "defaults": {"tier": "auto", **limits}}))
        world.write(".env", SETTINGS.replace("=process", "=docker"))
        world.up(DOCKER_HOST=rig.address)
        world.wait_until_up("web")
        rounds = [(*one_round(world, rig, count), plain_copy_s(data)) for count in range(ROUNDS)]
    copy, stop, restore, peer = map(statistics.median, zip(*rounds, strict=True))
    row = {"Data": shape, "Tools": tools, "cp -a, s": peer, "Copy, s": copy, "Copy ratio": copy / peer}
    figures("Snapshots", row | {"Restore, s": restore, "Restore ratio": restore / peer, "Stopped, s": stop})
