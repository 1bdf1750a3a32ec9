"""A repair of a real process is no way around the rule for deploys."""

import os
import signal

import psutil
import pytest

from tests.acceptance.cli.world import AUTO, eventually

REGISTRY = 'version: 1\nservices: [{name: web, version: "N", process: {versions: {"N": {command: [sleep, "100N"]}}}}]'
OLD = ["sleep", "1001"]


@pytest.mark.deep
def test_a_restart_does_not_bring_in_a_version_whose_deploy_is_forbidden(world):
    world.write("policy.yml", AUTO + "  - {kind: deploy_service, target: web, tier: forbidden}\n")
    world.write("fleet.yml", REGISTRY.replace("N", "1"))
    world.up(until="Try:")
    world.write("fleet.yml", REGISTRY.replace("N", "2"))
    eventually(lambda: world.ask("/decisions?kind=deploy_service")["items"])
    [crashed] = world.pids("web")
    os.kill(crashed, signal.SIGKILL)
    eventually(lambda: [psutil.Process(pid).cmdline() for pid in world.pids("web") if pid != crashed] == [OLD])
    eventually(lambda: world.ask("/services/web/explain")["verdict"] == "deny")
    assert "gives deploy_service on web another tier" in " ".join(world.run("explain", "web").out.split())
