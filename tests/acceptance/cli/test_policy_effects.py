"""A repair of a real process is no way around the rule for deploys."""

import os
import signal

from tests.acceptance.cli.world import AUTO, eventually

REGISTRY = 'version: 1\nservices: [{name: web, version: "N", process: {versions: {"N": {command: [sleep, "100N"]}}}}]'


def test_a_restart_does_not_bring_in_a_version_whose_deploy_is_forbidden(world):
    world.write("policy.yml", AUTO + "  - {kind: deploy_service, target: web, tier: forbidden}\n")
    world.write("fleet.yml", REGISTRY.replace("N", "1"))
    world.up(until="Try:")
    world.write("fleet.yml", REGISTRY.replace("N", "2"))
    eventually(lambda: world.ask("/decisions?kind=deploy_service")["items"])
    os.kill(world.pids("web")[0], signal.SIGKILL)
    eventually(lambda: world.ask("/decisions?kind=restart_service")["items"])
    explanation = " ".join(world.run("explain", "web").out.split())
    assert "the rules of deploy_service apply" in explanation
    assert "gives deploy_service on web another tier" in explanation
    assert world.ask("/services/web/explain")["verdict"] == "deny"
    assert world.pids("web") == []
    world.write("fleet.yml", REGISTRY.replace("N", "1"))
    eventually(lambda: world.pids("web"))
