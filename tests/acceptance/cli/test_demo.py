"""`demo`, from a wheel that is unpacked outside the checkout."""

import os
import signal
import zipfile
from pathlib import Path

import pytest
from hatchling.builders.wheel import WheelBuilder

from tests.acceptance.cli.test_examples import bring
from tests.acceptance.cli.world import eventually


@pytest.mark.deep
def test_the_demo_heals_scales_and_stops(world):
    [wheel] = WheelBuilder(str(Path(__file__).parents[3])).build(directory=str(world.folder), versions=["standard"])
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(world.folder / "site")
    bring(world, "01-quickstart")  # the same registry on free ports
    (world.folder / "site/fleetwarden/data/demo/fleet.yml").write_text((world.config / "fleet.yml").read_text())
    world.env["PYTHONPATH"] = str(world.folder / "site")
    assert "not empty" in world.run("demo", "fleet").err
    plane = world.start(["fleetwarden", "demo", "--port", "0"], until="Try:")
    eventually(lambda: "web" in world.run("--config", "fleetwarden-demo", "executions", "list").out)
    os.kill(world.pids("web")[0], signal.SIGKILL)
    eventually(lambda: "restart web" in plane.text)
    eventually(lambda: "scale worker" in plane.text)
    assert world.run("--config", "fleetwarden-demo", "freeze", "on").code == 0
    assert plane.ends(signal.SIGINT) == 0
    assert "keep running" not in plane.text
    assert world.pids("web") == world.pids("worker") == []
