"""A plane of 0.5.0 is killed while it updates two services that share an image and a volume. Today's code finishes."""

import json

import pytest

from tests.acceptance.containers.conftest import world  # noqa: F401 (a fixture)
from tests.acceptance.containers.test_applications import SELF_APPROVAL
from tests.acceptance.containers.test_default_snapshots import approval_of
from tests.acceptance.containers.test_snapshots import AWAITS_GO, CONVERTS, FILES, HEALTH, notes  # noqa: F401
from tests.acceptance.containers.test_updates import await_states, registry  # noqa: F401 (a fixture)
from tests.compatibility.handover import upgrade_from
from tests.compatibility.test_upgrade_snapshots import await_verdict, held_copier, with_held_cp
from tests.live.recovery.waiting import wait_for
from tests.registries import SERVES

# ruff: noqa: F811 - the fixtures above
pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry"), pytest.mark.deep]
MEMBERS = ("shop-web-1", "shop-worker-1")
PATIENT = {"start_period": "300s"}
WAITS = AWAITS_GO.replace("$$", "$")
OUTCOMES = [pytest.param(SERVES, "succeeded", "2", id="serves"), pytest.param("exit 3", "failed", "1", id="exits")]


@pytest.fixture
def upgrade(world, tmp_path_factory):
    return upgrade_from("661da4a9", world, tmp_path_factory)


def assert_both_serve(rig, notes, version):
    assert notes.running() == dict.fromkeys(MEMBERS, version)
    wait_for(lambda: all(rig.answers(name, version) for name in MEMBERS), lambda: rig.docker("ps", "--all"))


def await_unready(world, service):
    def message():
        return world.ask(f"/services/{service}/rollout")["message"]

    wait_for(lambda: "to become ready" in message(), message)


def release_the_start(world, rig, container):
    """After a crash that no plane has watched, a restore would require approval."""
    wait_for(lambda: "Console " in world.planes[-1].text, lambda: world.planes[-1].text)
    rig.docker("exec", "--detach", container, "touch", "/data/go")


def test_in_the_middle_of_a_copy_both_are_updated_and_can_return_to_the_copy(world, rig, notes, upgrade):
    before = notes.up(worker=True, declared=[with_held_cp(rig, "to/1")])
    notes.push(f"{CONVERTS}; {SERVES}")
    copier = held_copier(world, rig, "copy")
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    upgrade(killed=True)

    assert rig.inspect(".State.Running", *MEMBERS) == ["false"] * 2
    rig.docker("exec", "--detach", copier, "touch", "/tmp/go")
    assert notes.ended("deploy", 2) == ["succeeded"] * 2
    assert_both_serve(rig, notes, "2")
    await_verdict(world)
    await_states(world, "current")
    assert (world.ask("/incidents")["items"], world.ask("/approvals")["items"]) == ([], [])
    rig.docker("tag", rig.helper_image(), "localhost/held-cp")  # the upgrade step: the image needs Python
    [copy] = notes.copies()
    world.run("snapshots", "restore", "shop-web", copy["id"])
    assert world.run("approvals", "grant", approval_of(world)).code == 0
    assert (notes.ended("rollback", 2), notes.on_data(FILES)) == (["succeeded"] * 2, before)
    assert_both_serve(rig, notes, "1")


@pytest.mark.parametrize(("then", "state", "version"), OUTCOMES)
def test_in_the_replacement_of_the_first_member_both_are_updated_or_undone(
    world, rig, notes, upgrade, then, state, version
):
    before = notes.up(worker=True, health=PATIENT)
    notes.push(f"{CONVERTS}; {WAITS}; {then}")
    await_unready(world, "shop-web")
    upgrade(killed=True)

    release_the_start(world, rig, "shop-web-1")
    assert notes.ended("deploy", 2) == [state] * 2
    assert_both_serve(rig, notes, version)
    assert (notes.on_data(FILES) == before, world.ask("/approvals")["items"]) == (version == "1", [])


@pytest.mark.parametrize(("then", "state", "version"), OUTCOMES)
def test_in_the_replacement_of_the_last_member_both_end_on_one_version(
    world, rig, notes, upgrade, then, state, version
):
    before = notes.up(worker={"healthcheck": HEALTH | PATIENT, "environment": {"LAST": "1"}})
    notes.push(f'if test "$LAST"; then {WAITS}; {then}; else {CONVERTS}; {SERVES}; fi')
    await_unready(world, "shop-worker")
    assert rig.version("shop-web-1") == "2"
    upgrade(killed=True)

    release_the_start(world, rig, "shop-worker-1")
    assert state in notes.ended("deploy", 2)
    if state == "failed":  # the first member has served, so its writes stay until a person decides
        approval = approval_of(world)
        assert notes.read("cat /data/db/rows") == "new"
        assert world.run("approvals", "grant", approval).code == 0
        assert notes.ended("rollback", 2) == ["succeeded"] * 2
    assert_both_serve(rig, notes, version)
    assert (notes.on_data(FILES) == before) is (version == "1")


def test_in_the_middle_of_a_restore_neither_starts_until_the_data_is_back(world, rig, notes, upgrade):
    before = notes.up(worker=True, declared=[with_held_cp(rig, "from/1/.")])
    notes.push(f"{CONVERTS}; exit 3")
    copier = held_copier(world, rig, "restore")
    upgrade(killed=True)

    assert (notes.read("find /data -type f"), rig.inspect(".State.Running", *MEMBERS)) == ("", ["false"] * 2)
    rig.docker("exec", "--detach", copier, "touch", "/tmp/go")
    assert notes.ended("deploy", 2) == ["failed"] * 2
    assert_both_serve(rig, notes, "1")
    assert (notes.on_data(FILES), world.ask("/approvals")["items"]) == (before, [])
    assert [each["unique_writes"] for each in notes.copies()] == [True, False]
