"""The CPU time that the port probe adds to an update, and its work on an idle plane, on one private engine."""

import json
import statistics
import time

import psutil
import pytest

from tests.acceptance.cli.world import SETTINGS, eventually, world_in
from tests.docker_rig import IMAGE, NEXT_IMAGE, private_engine

pytestmark = pytest.mark.needs("docker")
IDLE_S = 20


def busy_s():
    """Of the whole machine, since the engine and its helpers do most of a probe's work."""
    times = psutil.cpu_times()
    return times.user + times.nice + times.system


def probes_since(rig, since):
    events = rig.docker("events", f"--since={since}", f"--until={time.time()}", "--filter=event=create")
    return events.count("name=fleetwarden-probe-")


def test_the_cost_of_the_probe(tmp_path, figures):
    names = {"probed": True, "unprobed": False}
    services = {name: {"image": IMAGE, "stop_grace_period": "1s"} for name in names}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": services}))
    (tmp_path / "plane").mkdir()
    with private_engine() as rig, world_in(tmp_path / "plane") as world:
        rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d")
        entries = [
            {"name": name, "docker": {"compose": {"project": "shop", "service": name}}}
            | {"watch": {"window_s": 4, "poll_s": 1, "grace_s": 1, "port": port}}
            for name, port in names.items()
        ]
        limits = {"rate_limit": {"max": 50, "window_s": 3600}}
        world.write("fleet.yml", json.dumps({"version": 1, "services": entries}))
        world.write("policy.yml", json.dumps({"version": 1, "defaults": {"tier": "auto", **limits}}))
        world.write(".env", SETTINGS.replace("=process", "=docker"))
        world.up(DOCKER_HOST=rig.address, **rig.client)
        world.wait_until_up(*names)

        def update(name, image):
            began, since, count = busy_s(), time.time(), len(world.ask("/watches?state=success")["items"])
            assert world.run("deploy", name, image).code == 0
            eventually(lambda: len(world.ask("/watches?state=success")["items"]) > count)
            return busy_s() - began, probes_since(rig, since)

        update("probed", NEXT_IMAGE)  # it makes the helpers' image
        update("unprobed", NEXT_IMAGE)
        rounds = [(update("probed", image), update("unprobed", image)) for image in (IMAGE, NEXT_IMAGE, IMAGE)]
        idle_since = time.time()
        time.sleep(IDLE_S)
        row = {"More CPU for an update, s": statistics.median(probed[0] - other[0] for probed, other in rounds)}
        row |= {"Probes in an update": max(probed[1] for probed, _ in rounds)}
        figures("The port probe", row | {"Probes while idle": probes_since(rig, idle_since)})
