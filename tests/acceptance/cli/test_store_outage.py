"""A running plane loses its store, at default timings."""

import os
import re
import signal

import httpx2
import psutil
import pytest

from tests.acceptance.cli.world import eventually
from tests.postgresql import cluster
from tests.small_disk import fill, small_disk
from tests.webhook import webhook

__all__ = ["small_disk", "webhook"]  # fixtures
pytestmark = pytest.mark.deep


def start(world, webhook, **settings):
    world.write("notify.yml", f'targets: {{a: {{url: "{webhook.url}/"}}}}\nroutes: [{{to: [a]}}]')
    world.env |= settings
    plane = world.up(until="Try:")
    world.wait_until_up("web")
    return plane, world.pids("web")


def test_a_full_disk(small_disk, world, webhook):
    world.data.symlink_to(small_disk)
    plane, pids = start(world, webhook)
    fill(small_disk / "filler")
    eventually(lambda: world.ask("/status")["stale"])
    os.kill(pids[0], signal.SIGKILL)
    eventually(lambda: webhook.states("plane:store") == ["critical"])
    assert len(world.pids("web")) == len(pids) - 1
    assert httpx2.get(f"{plane.url}/readyz", timeout=15, trust_env=False).status_code == 503
    assert "STALE: the store is not writable" in world.run("status").out
    assert "disk is full" in " ".join(world.run("doctor").out.split())
    assert len(plane.text.splitlines()) < 100
    (small_disk / "filler").rename(small_disk / "logs/loud-0.log")  # the plane now frees the space itself
    eventually(lambda: webhook.states("plane:store") == ["critical", "resolved"])
    eventually(lambda: len(world.pids("web")) == len(pids))
    eventually(lambda: httpx2.get(f"{plane.url}/readyz", timeout=15, trust_env=False).status_code == 200)


@pytest.mark.needs("postgresql")
def test_a_stopped_postgresql(world, webhook):
    with cluster() as server:
        plane, pids = start(world, webhook, FLEET_STORE_URL=server.url(server.database()))
        server.stop(signal.SIGINT)
        os.kill(pids[0], signal.SIGKILL)
        eventually(lambda: webhook.states("plane:store") == ["critical"])
        assert world.run("status").code != 0
        assert len((plane.text + (world.data / "plane.log").read_text()).splitlines()) < 400
        server.start_again()
        eventually(lambda: webhook.states("plane:store") == ["critical", "resolved"])
        eventually(lambda: len(world.pids("web")) == len(pids))


def test_a_start_on_a_full_disk_names_the_folder_and_pages_once(small_disk, world, webhook):
    world.data.symlink_to(small_disk)
    plane, _ = start(world, webhook)
    plane.process.terminate()
    plane.process.wait(60)
    fill(small_disk / "filler")
    for words in (["up"], ["up"], ["db", "backup", "fleet.backup"]):
        ran = world.run(*words)
        assert ran.code == 1
        assert re.search(r"the disk of \S*data is full", " ".join(ran.err.split())), ran.err
    assert webhook.states("plane:store") == ["critical"]
    (small_disk / "filler").unlink()
    world.up(until="Try:")
    eventually(lambda: webhook.states("plane:store") == ["critical", "resolved"])


@pytest.mark.needs("postgresql")
def test_a_hanging_postgresql_delays_neither_the_readiness_probe_nor_the_exit(world, webhook):
    with cluster() as server:
        plane, pids = start(world, webhook, FLEET_STORE_URL=server.url(server.database()))
        (postmaster := psutil.Process(server.pid)).suspend()
        processes = [postmaster, *postmaster.children()]
        try:
            for process in processes:
                process.suspend()
            for _ in range(4):
                assert httpx2.get(f"{plane.url}/readyz", timeout=15, trust_env=False).status_code == 503
            plane.process.terminate()
            assert plane.process.wait(60) == 0
            assert world.pids("web") == pids
        finally:
            for process in processes:
                process.resume()
