"""A running plane loses its store, at default timings."""

import os
import signal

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
    assert "STALE: the store is not writable" in world.run("status").out
    assert "disk is full" in " ".join(world.run("doctor").out.split())
    assert len(plane.text.splitlines()) < 100
    (small_disk / "filler").rename(small_disk / "logs/loud-0.log")  # the plane now frees the space itself
    eventually(lambda: webhook.states("plane:store") == ["critical", "resolved"])
    eventually(lambda: len(world.pids("web")) == len(pids))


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
