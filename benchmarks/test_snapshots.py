"""The downtime of a good update with its default snapshot, beside `docker compose up -d`, on one private engine."""

import json
import os
import sqlite3
import statistics
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest

from fleetwarden.adapters.substrates.docker.client import helper_containers
from tests.acceptance.cli.world import SETTINGS, eventually, world_in
from tests.acceptance.containers.test_revisions import finished
from tests.docker_rig import IMAGE, NEXT_IMAGE, private_engine

pytestmark = pytest.mark.needs("docker")
MB = 2**20
# Ten times a second, the service overwrites a page of the file `hot`, and adds a small file.
WRITES = """trap 'exit 0' TERM; echo ok >/tmp/index.html; httpd -p 8080 -h /tmp
while :; do
    dd if=/dev/urandom of=/data/hot bs=4096 count=1 seek=$$((RANDOM % PAGES)) conv=notrunc 2>/dev/null
    echo row >/data/new-$$RANDOM; sleep 0.1
done"""


def files(folder, count, size):
    block = os.urandom(size)
    for number in range(count):
        (parent := folder / str(number // 500)).mkdir(parents=True, exist_ok=True)
        (parent / str(number)).write_bytes(number.to_bytes(8) + block[8:])
    (folder / "hot").write_bytes(block)


def database(folder, size_mb):
    folder.mkdir()
    with closing(sqlite3.connect(folder / "app.db")) as rows, rows:
        rows.execute("CREATE TABLE rows (body)")
        rows.executemany("INSERT INTO rows VALUES (randomblob(?))", [(MB // 16,)] * (16 * size_mb))
    (folder / "hot").symlink_to("app.db")


DATA = {
    "3 GB in 10 MB files": lambda folder: files(folder, 300, 10 * MB),
    "300 MB in 10 MB files": lambda folder: files(folder, 30, 10 * MB),
    "50,000 files of 2 kB": lambda folder: files(folder, 50_000, 2000),
    "5,000 files of 2 kB": lambda folder: files(folder, 5_000, 2000),
    "SQLite, 1 GB": lambda folder: database(folder, 1000),
    "SQLite, 100 MB": lambda folder: database(folder, 100),
}


def downtime_s(rig, since):
    """From the exit of the old container to the start of the new one."""
    lines = rig.docker("events", f"--since={since}", f"--until={time.time()}", "--format={{json .}}").splitlines()
    events = (each for each in map(json.loads, lines) if "shop-web" in each["Actor"]["Attributes"].get("name", ""))
    at = {each["Action"]: each["timeNano"] / 1e9 for each in events if each["Type"] == "container"}
    return at["start"] - at["die"]


def drop_from_cache(*folders):
    os.sync()
    for file in (each for folder in folders for each in folder.rglob("*") if each.is_file()):
        with file.open("rb") as opened:
            os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@pytest.mark.parametrize("shape", DATA)
def test_the_downtime_of_an_update(tmp_path, figures, shape):
    """For the cold round, a pre-stop hook waits while the data and its copy are dropped from the page cache."""
    DATA[shape](data := tmp_path / "volume")
    os.sync()
    (tmp_path / "plane").mkdir()
    script = WRITES.replace("PAGES", str(max(1, (data / "hot").stat().st_size // 4096)))
    hook = "touch /tmp/signals/stopping; while test -e /tmp/signals/hold; do sleep 0.1; done"
    web = {"command": ["sh", "-c", script], "network_mode": "none", "pre_stop": [{"command": ["sh", "-c", hook]}]}
    web["volumes"] = [f"{data}:/data", f"{(signals := tmp_path / 'signals')}:/tmp/signals"]
    signals.mkdir()
    with private_engine() as rig, world_in(tmp_path / "plane") as world:

        def compose_up(image):
            since = time.time()
            (tmp_path / "compose.yml").write_text(json.dumps({"services": {"web": web | {"image": image}}}))
            rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d")
            return since

        def update(image, *, cold=False):
            since, count = time.time(), len(finished(world, "deploy_service"))
            (signals / "stopping").unlink(missing_ok=True)
            if cold:
                (signals / "hold").touch()
            assert world.run("deploy", "web", image).code == 0
            if cold:
                eventually((signals / "stopping").exists)
                drop_from_cache(data, Path(rig.folder, "state/var/lib/docker/volumes/fleetwarden-snapshots"))
                (signals / "hold").unlink()
            eventually(lambda: len(finished(world, "deploy_service")) > count)
            assert set(finished(world, "deploy_service")) == {"succeeded"}
            return downtime_s(rig, since)

        compose_up(IMAGE)
        peer = statistics.median(downtime_s(rig, compose_up(image)) for image in (NEXT_IMAGE, IMAGE))
        entry = {"name": "web", "docker": {"compose": {"project": "shop", "service": "web"}}}
        limits = {"rate_limit": {"max": 50, "window_s": 3600}}
        world.write("fleet.yml", json.dumps({"version": 1, "services": [entry]}))
        world.write("policy.yml", json.dumps({"version": 1, "defaults": {"tier": "auto", **limits}}))
        world.write(".env", SETTINGS.replace("=process", "=docker"))
        world.up(DOCKER_HOST=rig.address, **rig.client)
        world.wait_until_up("web")
        warm = statistics.median(update(image) for image in (NEXT_IMAGE, IMAGE))
        second, first = (each["size_bytes"] for each in world.json("snapshots", "list", "web")["items"])
        cold = update(NEXT_IMAGE, cold=True)
    row = {"Data": shape, "Compose, s": peer, "With a copy, s": warm, "More, s": warm - peer, "Cold cache, s": cold}
    figures("Snapshots", row | {"Second copy, %": 100 * second / first})


def test_the_memory_of_the_copier(tmp_path, figures):
    """Both passes of a second copy, which shares its files with the first."""
    count = 500_000
    files(tmp_path / "data/0", count, 16)
    (tmp_path / "store").mkdir()
    folder = {"mount": "data/0", "destination": "/data", "below": "", "shared": False, "excluded": []}
    job = {"folder": str(tmp_path), "folders": [folder], "declared": False, "max_kb": 2**30, "earlier": "store/1"}
    job |= {"mounted": [], "known": ["1"], "expendable": []}
    for target, task in ((1, "stage"), (1, "copy"), (2, "stage"), (2, "copy")):
        env = helper_containers.environment("copier", job | {"target": f"store/{target}"})
        measured = (
            "import resource, subprocess, sys; subprocess.run(sys.argv[1:], check=True, stdout=subprocess.DEVNULL); "
        )
        measured += "print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)"
        command = [sys.executable, "-c", measured, sys.executable, *helper_containers.COMMAND[1:], task]
        began, peak_kb = time.perf_counter(), int(subprocess.check_output(command, env=env))
        row = {"Files": count, "Copy": target, "Pass": "first" if task == "stage" else "last"}
        figures("The copier", row | {"Time, s": time.perf_counter() - began, "Peak memory, MB": peak_kb / 1024})
