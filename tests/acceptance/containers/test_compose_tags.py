"""Updates respect the tag in a Compose file, and keep that tag current if they may write it."""

import pytest

from tests.acceptance.containers.test_revisions import finished
from tests.acceptance.containers.test_updates import await_states, check, compose, manage, registry, update
from tests.live.recovery.waiting import wait_for

__all__ = ["registry"]

pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry")]


def test_a_tag_that_is_pinned_only_in_the_file_holds_the_update(world, rig, registry, tmp_path):
    registry.push("shop", "latest", "1")
    compose(rig, tmp_path, f"{registry.shop}:latest")
    manage(world)
    file = tmp_path / "compose.yml"
    file.write_text(file.read_text().replace(":latest", ":v1"))
    registry.push("shop", "latest", "2")
    check(world)
    await_states(world, "held")
    assert f"names {registry.shop}:v1" in world.ask("/updates")["items"][0]["reason"]
    assert (rig.version("shop-web-1"), ":latest into" in world.run("doctor").out) == ("1", False)
    file.write_text(file.read_text().replace(":v1", ":latest"))
    wait_for(lambda: "succeeded" in finished(world, "deploy_service"), lambda: world.run("updates").out)


def test_a_pin_after_the_proposal_stops_an_approved_update(world, rig, registry, tmp_path):
    registry.push("shop", "latest", "1")
    compose(rig, tmp_path, f"{registry.shop}:latest")
    manage(world, "approval_required")
    registry.push("shop", "latest", "2")
    check(world)
    [approval] = wait_for(lambda: world.ask("/approvals")["items"], lambda: world.run("updates").out)
    file = tmp_path / "compose.yml"
    file.write_text(file.read_text().replace(":latest", ":v1"))
    world.run("approvals", "grant", approval["id"])
    await_states(world, "held")
    assert rig.version("shop-web-1") == "1"


def test_the_file_follows_an_update_and_the_automatic_rollback_of_the_next(world, rig, registry, tmp_path):
    def compose_up_changes_nothing():
        before = rig.inspect(".Id", "shop-web-1")
        rig.docker("compose", "-p", "shop", "-f", str(file), "up", "-d")
        return rig.inspect(".Id", "shop-web-1") == before

    registry.push("shop", "1.0.0", "1.0.0")
    compose(rig, tmp_path, f"{registry.shop}:1.0.0", follow="minor")
    file = tmp_path / "compose.yml"
    updated = file.read_text().replace(":1.0.0", ":1.1.0")
    manage(world, write_tag=True)
    update(world, registry, "1.1.0", "1.1.0")
    await_states(world, "current")
    assert (file.read_text(), compose_up_changes_nothing()) == (updated, True)
    update(world, registry, "1.2.0", "1.2.0", command="httpd -p 8080; sleep 8; exit 3")
    wait_for(lambda: finished(world, "rollback_service") == ["succeeded"], lambda: world.run("status").out)
    assert f"wrote {registry.shop}:1.2.0" in str(world.ask("/executions"))
    assert (file.read_text(), compose_up_changes_nothing()) == (updated, True)


def test_a_digest_from_an_earlier_store_is_held_with_the_command_that_resumes_updates(world, rig, registry):
    digest = registry.push("shop", "latest", "1")
    rig.docker("run", "-d", "--name=shop", "--network=none", "--label=mine", f"{registry.shop}:latest@{digest}")
    registry.push("shop", "latest", "2")
    manage(world, state="held", selector="mine", follow={"track": "digest"})
    assert "fleetwarden updates deploy shop" in world.ask("/updates")["items"][0]["reason"]
    assert world.run("updates", "deploy", "shop").code == 0
    wait_for(lambda: finished(world, "deploy_service"), lambda: world.run("approvals", "list").out)
    await_states(world, "current")
    update(world, registry, "3")
    assert rig.version("shop") == "3"
