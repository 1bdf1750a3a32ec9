"""0.4.0 takes a snapshot and updates a container. Today's code lists that snapshot, and goes back to it."""

import signal
import sys
from functools import partial

import pytest

from tests.acceptance.containers.conftest import world  # noqa: F401 (a fixture)
from tests.acceptance.containers.test_restores import with_subpaths, with_two_subpaths
from tests.acceptance.containers.test_snapshots import CONVERTS, FILES, notes  # noqa: F401 (a fixture)
from tests.acceptance.containers.test_updates import registry  # noqa: F401 (a fixture)
from tests.compatibility.releases import checkout
from tests.live.recovery.waiting import wait_for
from tests.registries import SERVES

# ruff: noqa: F811 - the fixtures above
pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry")]
RELEASE = "0f54cea1"


@pytest.fixture
def upgrade(world, tmp_path_factory):
    """Until this is called, the world's plane is that of the release."""
    program = [sys.executable, "-c", "from fleetwarden import cli; cli.main()", "up"]
    source = checkout(RELEASE, tmp_path_factory) / "src"
    world.up = partial(world.start, program, until="Console ", PYTHONPATH=str(source))

    def to_today():
        assert "size_bytes" not in str(world.ask("/services/shop-web/snapshots"))
        assert world.planes[-1].ends(signal.SIGTERM) == 0
        del world.up
        world.up()

    return to_today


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
    assert [each["unique_writes"] for each in copies] == [True, False, False]
    assert aside["id"] in world.run("doctor").out
    assert (ran := world.run("snapshots", "restore", "shop-web", first["id"], "--wait")).code == 0, ran
    assert (notes.on_data(FILES), notes.running()) == (before, {"shop-web-1": "1"})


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


@with_subpaths
def test_its_snapshot_of_two_subpaths_restores_the_one_that_it_holds_and_names_the_other(world, rig, notes, upgrade):
    notes.up(["/db", "/config"], volumes=with_two_subpaths(rig))
    notes.push(f"echo later | tee /db/file /config/file; {SERVES}")
    assert notes.ended("deploy") == ["succeeded"]
    upgrade()

    assert (ran := world.run("snapshots", "restore", "shop-web", notes.copies()[0]["id"], "--wait")).code == 0, ran
    assert "the snapshot lacks /db, which was not restored" in str(world.ask("/actions"))
    assert notes.read("cat /data/one/file /data/two/file").split() == ["later", "settings"]
