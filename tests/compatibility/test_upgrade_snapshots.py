"""A release updates a container with a snapshot. Today's code finishes that update, and goes back to the snapshot."""

import pytest

from tests.acceptance.containers.conftest import world  # noqa: F401 (a fixture)
from tests.acceptance.containers.test_restores import with_subpaths, with_two_subpaths
from tests.acceptance.containers.test_snapshots import AWAITS_GO, CONVERTS, FILES, notes  # noqa: F401 (a fixture)
from tests.acceptance.containers.test_updates import WATCH, registry  # noqa: F401 (a fixture)
from tests.compatibility.handover import upgrade_from
from tests.docker_rig import IMAGE
from tests.live.recovery.waiting import wait_for
from tests.registries import SERVES

# ruff: noqa: F811 - the fixtures above
pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry")]
WITH_CP = [pytest.param(each, marks=pytest.mark.deep) for each in ("0f54cea1", "661da4a9")]  # the first format


@pytest.fixture(params=[*WITH_CP, "b954428b"])
def release(request):
    return request.param


@pytest.fixture
def upgrade(world, release, tmp_path_factory):
    return upgrade_from(release, world, tmp_path_factory)


def await_verdict(world):
    wait_for(lambda: world.ask("/services/shop-web/rollout")["done"], lambda: world.run("status").out)


def test_its_snapshots_are_listed_and_restored_and_its_update_is_rolled_back(world, notes, upgrade):
    before = notes.up()
    notes.push(f"echo 4 >>/data/db/rows; {SERVES}")
    assert notes.ended("deploy") == ["succeeded"]
    await_verdict(world)
    notes.push(f"{CONVERTS}; exit 3", "3")
    assert sorted(notes.ended("deploy", 2)) == ["failed", "succeeded"]
    upgrade()

    aside, _, first = copies = notes.copies()
    assert [(each["complete"], each["size_bytes"] > 0) for each in copies] == [(True, True)] * 3
    assert [each["replaced"] for each in copies] == [True, False, False]
    assert [each["unique_writes"] for each in copies] == [True, False, False]
    assert aside["id"] in world.run("doctor").out
    assert (ran := world.run("snapshots", "restore", "shop-web", first["id"], "--wait")).code == 0, ran
    assert (notes.on_data(FILES), notes.running()) == (before, {"shop-web-1": "1"})


@pytest.mark.deep
def test_its_failing_update_is_rolled_back_with_the_data(world, rig, notes, upgrade):
    before = notes.up()
    notes.push(f"test ! -e /data/fault || exit 3; {CONVERTS}; {SERVES}")
    assert notes.ended("deploy") == ["succeeded"]
    notes.on_data("touch /data/fault")
    rig.crash("shop-web-1")
    [approval] = wait_for(lambda: world.ask("/approvals")["items"], lambda: world.run("status").out)
    upgrade()

    assert world.run("approvals", "grant", approval["id"]).code == 0
    assert notes.ended("rollback") == ["succeeded"]
    assert (notes.on_data(FILES), notes.running()) == (before, {"shop-web-1": "1"})


@pytest.mark.deep
@with_subpaths
@pytest.mark.parametrize("release", ["0f54cea1"])
def test_its_snapshot_of_two_subpaths_restores_the_one_that_it_holds_and_names_the_other(world, rig, notes, upgrade):
    notes.up(["/db", "/config"], volumes=with_two_subpaths(rig))
    notes.push(f"echo later | tee /db/file /config/file; {SERVES}")
    assert notes.ended("deploy") == ["succeeded"]
    upgrade()

    assert (ran := world.run("snapshots", "restore", "shop-web", notes.copies()[0]["id"], "--wait")).code == 0, ran
    assert "the snapshot lacks /db, which was not restored" in str(world.ask("/actions"))
    assert notes.read("cat /data/one/file /data/two/file").split() == ["later", "settings"]


def with_held_cp(rig, argument):
    """The entry of shop-web, whose copier waits in a `cp` with this argument until its container has /tmp/go."""
    hold = f'case " $* " in *" {argument} "*) touch /tmp/held; until test -e /tmp/go; do sleep 0.2; done; esac'
    function = f'cp() {{ {hold}; /bin/cp "$@"; }}'  # BusyBox's shell would not look for a `cp` on the path
    shell = '#!/bin/sh\nscript=$2; shift 2; exec /bin/sh -c ". /usr/local/bin/held; $script" "$@"\n'
    install = 'mkdir -p /tmp /usr/local/bin; cd /usr/local/bin; printf %s "$0" >held; printf %s "$1" >sh; chmod +x sh'
    rig.docker("run", "--name=slow", "--network=none", IMAGE, "sh", "-c", install, function, shell)
    rig.docker("commit", "--change=ENV PATH=/usr/local/bin:/bin", "slow", image := "localhost/held-cp")
    rig.docker("rm", "slow")
    entry = {"name": "shop-web", "docker": {"compose": {"project": "shop", "service": "web"}}, "follow": "digest"}
    return entry | {"watch": WATCH | {"window_s": 15}, "rollout": {"snapshot": {"paths": ["/data"], "image": image}}}


def held_copier(world, rig, task):
    """Wait until the task's container is in its held `cp`, and return that container."""

    def find():
        found = rig.docker("ps", "--quiet", f"--filter=name=fleetwarden-{task}").strip()
        return found if found and "held" in rig.docker("exec", found, "ls", "/tmp") else None

    return wait_for(find, lambda: world.run("status").out)


@pytest.mark.deep
@pytest.mark.parametrize("release", WITH_CP)
def test_an_upgrade_in_the_middle_of_a_copy_finishes_the_update_with_a_whole_snapshot(world, rig, notes, upgrade):
    before = notes.up(declared=[with_held_cp(rig, "to/1")])
    notes.push(f"{CONVERTS}; {SERVES}")
    copier = held_copier(world, rig, "copy")
    upgrade(killed=True)

    rig.docker("exec", "--detach", copier, "touch", "/tmp/go")
    assert (notes.ended("deploy"), notes.running()) == (["succeeded"], {"shop-web-1": "2"})
    await_verdict(world)
    rig.docker("tag", rig.helper_image(), "localhost/held-cp")  # the upgrade step: the image needs Python
    [copy] = notes.copies()
    assert (ran := world.run("snapshots", "restore", "shop-web", copy["id"], "--wait")).code == 0, ran
    assert (notes.on_data(FILES), notes.running()) == (before, {"shop-web-1": "1"})


@pytest.mark.deep
@pytest.mark.parametrize("release", WITH_CP)
def test_an_upgrade_in_the_middle_of_a_restore_finishes_it(world, rig, notes, upgrade):
    before = notes.up(declared=[with_held_cp(rig, "from/1/.")])
    notes.push(f"{CONVERTS}; exit 3")
    copier = held_copier(world, rig, "restore")
    upgrade(killed=True)

    assert (notes.read("find /data -type f"), rig.inspect(".State.Running", "shop-web-1")) == ("", ["false"])
    rig.docker("exec", "--detach", copier, "touch", "/tmp/go")
    assert notes.ended("deploy") == ["failed"]
    assert (notes.on_data(FILES), notes.running()) == (before, {"shop-web-1": "1"})


@pytest.mark.deep
@pytest.mark.parametrize(("then", "state", "version"), [(SERVES, "succeeded", "2"), ("exit 3", "failed", "1")])
def test_an_upgrade_in_the_middle_of_a_replacement_finishes_or_undoes_it(
    world, rig, notes, upgrade, then, state, version
):
    before = notes.up(health={"start_period": "300s"})
    notes.push(f"{CONVERTS}; {AWAITS_GO.replace('$$', '$')}; {then}")
    wait_for(lambda: "to become ready" in world.ask("/services/shop-web/rollout")["message"], lambda: "no replacement")
    upgrade(killed=True)

    wait_for(lambda: "Console " in world.planes[-1].text, lambda: world.planes[-1].text)
    rig.docker("exec", "--detach", "shop-web-1", "touch", "/data/go")
    assert (notes.ended("deploy"), notes.running()) == ([state], {"shop-web-1": version})
    assert (notes.on_data(FILES) == before) is (version == "1")
