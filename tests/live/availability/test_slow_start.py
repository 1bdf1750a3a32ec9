"""A watch of a real process whose start takes longer than the watch's window."""

import pytest

from tests.acceptance.cli.world import eventually, world_in

REGISTRY = """\
version: 1
services:
  - name: web
    process: {command: [sleep, "600"], health: {command: [test, -e, ready], start_grace_s: 600}}
    watch: {window_s: 2, poll_s: 1}
"""


@pytest.mark.deep
def test_a_watch_waits_for_a_replica_that_is_within_its_start_grace(tmp_path):
    def watches():
        return world.ask("/watches")["items"]

    with world_in(tmp_path) as world:
        world.write("fleet.yml", REGISTRY)
        world.up()
        eventually(watches)
        eventually(lambda: watches()[0]["looks"] >= 4 or watches()[0]["status"] != "running")  # past its window
        world.write("ready", "")
        eventually(lambda: watches()[0]["status"] != "running")
        assert [watch["status"] for watch in watches()] == ["success"]
