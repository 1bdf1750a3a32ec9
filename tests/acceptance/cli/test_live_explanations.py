"""`policy explain` gives the answer that the running plane gives."""

import json

import pytest

from tests.acceptance.cli.world import AUTO, eventually

pytestmark = pytest.mark.slow
POLICY = AUTO + "  - {kind: stop_service, target: web, tier: forbidden}\n"


def explain(world, *words):
    ran = world.run("policy", "explain", *words)
    assert ran.code == 0, ran
    return " ".join(ran.out.split())


@pytest.mark.deep
def test_implied_kinds_and_freezes_count_and_a_missing_plane_is_named(world):
    world.write("policy.yml", POLICY)
    assert "No plane answers" in explain(world, "scale", "web", "--param", "replicas=0")
    world.up()
    eventually(lambda: len(world.pids("web")) == 2)
    decided = len(world.ask("/decisions")["items"])

    to_zero = world.json("policy", "explain", "scale", "web", "--param", "replicas=0")
    assert (to_zero["verdict"], to_zero["live"]) == ("deny", True)
    assert [each["kind"] for each in to_zero["implied"]] == ["stop_service"]
    assert "It also counts as stop_service" in explain(world, "scale", "web", "--param", "replicas=0")
    assert world.json("policy", "explain", "scale", "web")["verdict"] == "allow"
    assert world.json("policy", "explain", "deploy", "web", "--param", "version=9")["code"] == "refused"
    assert world.run("freeze", "on", "--kind", "restart").code == 0
    assert "frozen by admin" in explain(world, "restart", "web")
    refused = world.run("policy", "explain", "restart", "web", "--token", "wrong" * 4)
    assert (refused.code != 0, refused.out) == (True, "")
    assert "does not know this token" in " ".join(refused.err.split())
    assert "Files only" in explain(world, "restart", "web", "--policy", "fleet/policy.yml")
    assert len(world.ask("/decisions")["items"]) == decided
    assert to_zero["reason"] == json.loads(world.run("scale", "web", "0", "--json").out)["reason"]
