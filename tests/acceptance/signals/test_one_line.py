"""One line scales real processes on their own metric, without signals.yml and without waiting for the interval."""

import json
import sys
from pathlib import Path

from tests.acceptance.cli.world import AUTO, SETTINGS, eventually, world_in
from tests.adapters.substrates.process.yard import free_ports


def test_a_line_follows_the_metric_of_its_replicas(tmp_path):
    with world_in(tmp_path) as world:
        command = [sys.executable, str(Path(__file__).with_name("metrics_app.py")), "{port}", "{index}"]
        process = {"command": command, "port": free_ports(4), "health": {"tcp": "{port}"}, "stop_grace_s": 1}
        service = {"name": "web", "process": process, "autoscale": "1-4 jobs_waiting=100"}
        world.write("fleet.yml", json.dumps({"version": 1, "services": [service]}))
        world.write("policy.yml", AUTO)
        world.write(".env", f"{SETTINGS}FLEET_AUTOSCALER=1\nFLEET_AUTOSCALER_INTERVAL=3600\n")
        world.up()
        world.wait_until_up("web")
        world.write("jobs-0", "290")
        eventually(lambda: len(world.pids("web")) == 3, lambda: world.run("explain", "web").out)
        explained = " ".join(world.run("explain", "web").out.split())
        assert '"1-4 jobs_waiting=100" stands for scaling: {min: 1, max: 4, signal: jobs_waiting,' in explained
