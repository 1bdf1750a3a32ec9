"""`uninstall` removes what the plane has left, and neither a user's objects nor a unique write."""

import json

import pytest

from fleetwarden.adapters.substrates.docker.workloads import start_lock
from tests.acceptance.containers.test_snapshots import CONVERTS, FILES, notes  # noqa: F401 (a fixture)
from tests.acceptance.containers.test_updates import registry  # noqa: F401 (a fixture)
from tests.docker_rig import IMAGE, not_on_podman

# ruff: noqa: F811 - the fixtures above
pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry"), not_on_podman("has no start locks")]


def tags(rig):
    return set(rig.docker("images", "--format={{.Repository}}:{{.Tag}}").split()) - {"<none>:<none>"}


def test_unique_writes_stay_until_they_are_named(world, rig, notes):
    before = notes.up(None)
    notes.push(f"{CONVERTS}; exit 3")
    assert notes.ended("deploy") == ["failed"]
    aside, ordinary = notes.copies()
    taken, orphan = (world.json("snapshots", "take", "shop-web") for _ in range(2))
    assert "still running" in world.run("uninstall", "--yes").err
    assert world.run("down").code == 0
    rig.docker("volume", "rm", orphan["volume"])
    rig.docker("volume", "create", "fleetwarden-snapshot-of-a-user")
    started, volumes = rig.started("shop-web-1"), rig.volumes(snapshots=True)
    own_tags = {each for each in tags(rig) if "localhost/fleetwarden-" not in each}

    assert (world.shell("fleetwarden uninstall </dev/null").code, rig.volumes(snapshots=True)) == (1, volumes)
    assert (world.run("uninstall", "--yes", "--remove-snapshot=wrong").code != 0, rig.volumes(snapshots=True)) == (
        True,
        volumes,
    )

    done = world.json("uninstall", "--yes")
    kept = {each["name"] for each in done["items"] if each["kind"] == "snapshot" and each["kept_because"]}
    assert (
        kept
        == {aside["id"], taken["id"], orphan["id"]}
        == set(notes.on_data("ls /data", "fleetwarden-snapshots").split())
    )
    assert set(volumes) - set(rig.volumes(snapshots=True)) == {ordinary["volume"]}
    assert notes.on_data("cat /data/1/db/rows", aside["volume"]) == "new"
    assert notes.on_data("cat /data/1/db/rows", taken["volume"]).split() == ["1", "2", "3"]
    assert any("fleetwarden-rollback:shop-web" in each for each in tags(rig))

    world.json("uninstall", "--yes", *(f"--remove-snapshot={each}" for each in kept))
    assert sorted(rig.docker("volume", "ls", "--quiet").split()) == ["fleetwarden-snapshot-of-a-user", "shop_data"]
    assert (tags(rig), rig.started("shop-web-1"), notes.on_data(FILES)) == (own_tags, started, before)


def test_containers_are_released_once_no_update_is_unfinished(world, rig):
    only_name = rig.build("localhost/fleetwarden-rollback:web-1", "ENV OLD=1")
    unused = rig.build("0.localhost/fleetwarden-rollback:web-2", "ENV OLD=2")
    create = ("create", "--label=fleetwarden.protected=true")
    web = rig.docker("create", "--name=web", only_name)
    rig.docker("network", "connect", start_lock.NETWORK, "web")
    rig.docker(*create, "--name=fleetwarden-host-store-1", IMAGE)
    rig.docker(*create, "--name=fleetwarden-probe-1", "--label=fleetwarden.helper=probe", IMAGE)
    rig.docker("create", "--name=web_fleetwarden-new", IMAGE)
    (state := world.data / "docker/6f1e345f2f6cc2c9.json").parent.mkdir(parents=True)
    state.write_text(json.dumps({"containers": {web: {"restart_policy": ["on-failure", 3]}}}))
    assert "an update is unfinished" in world.run("uninstall", "--yes").err
    assert start_lock.NETWORK in rig.docker("inspect", "web")

    rig.docker("rm", "web_fleetwarden-new")
    world.json("uninstall", "--yes")
    assert sorted(rig.docker("ps", "--all", "--format={{.Names}}").split()) == ["fleetwarden-host-store-1", "web"]
    assert tags(rig) & {only_name, unused} == {only_name}
    assert rig.inspect(".HostConfig.RestartPolicy", "web") == ["{on-failure", "3}"]
    assert start_lock.NETWORK not in rig.docker("inspect", "web")
