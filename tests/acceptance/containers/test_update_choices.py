"""An image without a version label is named, approved, rolled back and rebuilt on a real engine."""

import pytest

from tests import registries
from tests.acceptance.containers.test_updates import await_states, check, manage, registry
from tests.live.recovery.waiting import wait_for

__all__ = ["registry"]

pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry"), pytest.mark.deep]
PROJECT = """
services:
  db:
    image: {image}
    network_mode: none
    stop_grace_period: 1s
    labels:
      - fleetwarden.follow=digest
      - fleetwarden.approve=true
      - fleetwarden.notes=https://example.org/release/{{version}}
"""


def with_variable_only(kind, content, described=registries.described):
    if kind == "config.v1+json":
        version = content["config"].pop("Labels")["org.opencontainers.image.version"]
        content["config"]["Env"] += ["GOSU_VERSION=1.17", f"PG_VERSION={version}-1.pgdg13+1"]
    return described(kind, content)


def test_a_rolled_back_version_keeps_its_name_and_stays_held_after_a_rebuild_and_compose_down(
    world, rig, registry, tmp_path, monkeypatch
):
    def compose(*words):
        rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), *words)

    def await_recent(outcome):
        def found():
            return [(each["before"], each["after"], each["outcome"]) for each in world.ask("/updates")["recent"]]

        wait_for(lambda: found() == [("16.13", "16.14", outcome)], lambda: world.run("updates").out)

    monkeypatch.setattr(registries, "described", with_variable_only)
    registry.push("postgres", "latest", "16.13")
    (tmp_path / "compose.yml").write_text(PROJECT.format(image=f"{registry.host}/postgres"))
    compose("up", "-d")
    manage(world)
    registry.push("postgres", "latest", "16.14")
    assert "https://example.org/release/16.14" in check(world)
    [approval] = wait_for(lambda: world.ask("/approvals")["items"], lambda: world.run("updates").out)
    assert world.run("approvals", "grant", approval["id"]).code == 0
    await_recent("updated")
    assert world.ask("/incidents")["items"] == []
    assert "sha256:" not in world.run("executions").out
    assert world.run("rollback", "shop-db", "--wait").code == 0
    await_states(world, "held")
    compose("down")
    await_states(world)
    rebuilt = registry.push("postgres", "latest", "16.14", f"true; {registries.SERVES}")
    compose("up", "-d")
    await_states(world, "held")
    check(world)
    [update] = world.ask("/updates")["items"]
    assert (update["available"].endswith(rebuilt), update["reason"]) == (True, "16.14 was rolled back on shop-db")
    await_recent("rolled_back")
