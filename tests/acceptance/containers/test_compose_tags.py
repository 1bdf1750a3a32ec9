"""Updates respect the tag in a Compose file, and keep that tag current if they may write it."""

import json

import pytest

from tests.acceptance.containers.test_applications import SELF_APPROVAL
from tests.acceptance.containers.test_revisions import finished
from tests.acceptance.containers.test_updates import await_states, check, compose, manage, registry, update
from tests.live.recovery.waiting import wait_for

__all__ = ["registry"]

pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry")]


@pytest.mark.deep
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


@pytest.mark.deep
def test_a_tag_from_the_shell_and_a_new_override_file_hold_the_update(world, rig, registry, tmp_path):
    def await_reason(text):
        wait_for(lambda: text in world.ask("/updates")["items"][0]["reason"], lambda: world.run("updates").out)

    registry.push("shop", "1.2", "1.2.0")
    file, override = tmp_path / "compose.yml", tmp_path / "compose.override.yml"
    service = {"image": f"{registry.shop}:${{TAG:-latest}}", "network_mode": "none", "stop_grace_period": "1s"}
    file.write_text(json.dumps({"services": {"web": service | {"labels": {"fleetwarden.follow": "digest"}}}}))
    rig.script("run", "env", "TAG=1.2", "docker", "compose", "-p", "shop", "-f", str(file), "up", "-d")
    registry.push("shop", "1.2", "1.2.1")
    manage(world, state="held")
    await_reason(f"set TAG=1.2 in {tmp_path}/.env")
    override.write_text(json.dumps({"services": {"web": {"image": f"{registry.shop}:1.1"}}}))
    (tmp_path / ".env").write_text("TAG=1.2\n")
    await_reason(f"names {registry.shop}:1.1")
    assert rig.version("shop-web-1") == "1.2.0"
    override.unlink()
    wait_for(lambda: "succeeded" in finished(world, "deploy_service"), lambda: world.run("updates").out)


@pytest.mark.deep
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


@pytest.mark.deep
def test_the_file_follows_an_update_and_the_automatic_rollback_of_the_next(world, rig, registry, tmp_path):
    def compose_up_changes_nothing():
        before = rig.inspect(".Id", "shop-web-1")
        rig.docker("compose", "-p", "shop", "-f", str(file), "up", "-d")
        return rig.inspect(".Id", "shop-web-1") == before

    registry.push("shop", "1.0.0", "1.0.0")
    compose(rig, tmp_path, f"{registry.shop}:1.0.0", follow="minor")
    file = tmp_path / "compose.yml"
    updated = file.read_text().replace(":1.0.0", ":1.1.0")
    manage(world)
    update(world, registry, "1.1.0", "1.1.0")
    await_states(world, "current")
    wait_for(lambda: file.read_text() == updated, file.read_text)  # if Compose is slow, the write follows the action
    assert compose_up_changes_nothing()
    update(world, registry, "1.2.0", "1.2.0", command="httpd -p 8080; sleep 8; exit 3")
    wait_for(lambda: finished(world, "rollback_service") == ["succeeded"], lambda: world.run("status").out)
    assert f"wrote {registry.shop}:1.2.0" in str(world.ask("/executions"))
    wait_for(lambda: file.read_text() == updated, file.read_text)
    assert compose_up_changes_nothing()


def photos(rig, registry, folder):
    """Two images whose version is one variable of an env file, which both also read."""
    for name in ("server", "ml"):
        registry.push(name, "v2.7.4", "2.7.4")
    labels = {"fleetwarden.follow": "minor"}
    common = {"network_mode": "none", "env_file": [".env"], "labels": labels}
    services = {name: common | {"image": f"{registry.host}/{name}:${{PHOTOS_VERSION}}"} for name in ("server", "ml")}
    services["server"]["volumes"] = ["library:/data"]
    (folder / ".env").write_text("PHOTOS_VERSION=v2.7.4\nTZ=UTC\n")
    (folder / "compose.yml").write_text(json.dumps({"services": services, "volumes": {"library": {}}}))

    def compose_up():
        rig.docker("compose", "-p", "photos", "-f", str(folder / "compose.yml"), "up", "-d")
        return rig.inspect(".Id", "photos-server-1", "photos-ml-1")

    compose_up()
    return compose_up


@pytest.mark.deep
def test_a_shared_variable_is_written_and_an_unwritable_one_holds_the_update(world, rig, registry, tmp_path):
    compose_up = photos(rig, registry, tmp_path)
    (tmp_path / ".env").chmod(0o444)
    manage(world)
    for name in ("server", "ml"):
        registry.push(name, "v2.7.5", "2.7.5")
    check(world)
    await_states(world, "held")
    assert f"set PHOTOS_VERSION=v2.7.5 in {tmp_path}/.env" in world.ask("/updates")["items"][0]["reason"]
    assert rig.version("photos-server-1") == "2.7.4"
    (tmp_path / ".env").chmod(0o644)
    check(world)
    await_states(world, "current")
    wait_for(
        lambda: (tmp_path / ".env").read_text() == "PHOTOS_VERSION=v2.7.5\nTZ=UTC\n", (tmp_path / ".env").read_text
    )
    assert rig.inspect(".Id", "photos-server-1", "photos-ml-1") == compose_up()
    assert (rig.version("photos-server-1"), rig.version("photos-ml-1")) == ("2.7.5", "2.7.5")


@pytest.mark.deep
def test_a_shared_variable_is_written_back_once_every_member_has_gone_back(world, rig, registry, tmp_path):
    def roll_back(name, count):
        world.run("rollback", name, "--keep-data", "--reason", "it is wrong")
        for approval in world.ask("/approvals?state=pending")["items"]:
            assert world.run("approvals", "grant", approval["id"]).code == 0
        wait_for(lambda: finished(world, "rollback_service") == ["succeeded"] * count, lambda: world.run("status").out)

    def await_version(version):
        wait_for(lambda: f"=v{version}\n" in (tmp_path / ".env").read_text(), lambda: str(world.ask("/actions")))

    compose_up = photos(rig, registry, tmp_path)
    manage(world)
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    for name in ("server", "ml"):
        registry.push(name, "v2.7.5", "2.7.5")
    check(world)
    wait_for(lambda: len(world.ask("/watches?state=success")["items"]) == 2, lambda: world.run("updates").out)
    await_version("2.7.5")
    roll_back("photos-server", 1)
    assert "ml uses the same value" in str(world.ask("/actions"))
    await_version("2.7.5")
    roll_back("photos-ml", 2)
    await_version("2.7.4")
    compose_up()
    assert (rig.version("photos-server-1"), rig.version("photos-ml-1")) == ("2.7.4", "2.7.4")


@pytest.mark.deep
def test_a_digest_in_the_file_holds_a_service_with_a_follow_label(world, rig, registry, tmp_path):
    compose(rig, tmp_path, f"{registry.shop}:9@{registry.push('shop', '9', '9.0')}")
    registry.push("shop", "9", "9.1")
    manage(world, state="held")
    assert ("pinned to a digest" in world.run("updates").out, rig.version("shop-web-1")) == (True, "9.0")


@pytest.mark.deep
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
