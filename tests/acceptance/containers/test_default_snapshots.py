"""A service that declares nothing but `follow` loses nothing to an update."""

import io
import json
import subprocess
import tarfile

import pytest

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_applications import SELF_APPROVAL
from tests.acceptance.containers.test_snapshots import CONVERTS, FILES, notes  # noqa: F401 (a fixture)
from tests.acceptance.containers.test_updates import await_states, registry  # noqa: F401 (a fixture)
from tests.docker_rig import IMAGE, not_on_podman
from tests.live.recovery.waiting import wait_for
from tests.registries import SERVES

# ruff: noqa: F811 - the fixtures above
pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry")]


def approval_of(world):
    [approval] = wait_for(lambda: world.ask("/approvals")["items"], lambda: world.run("status").out)
    return approval["id"]


@not_on_podman("prunes every unused volume")
def test_a_failed_migration_is_undone_and_its_copies_outlast_a_prune(world, rig, notes):
    before = notes.up(None, worker=True)
    notes.push(f"{CONVERTS}; exit 3")
    assert notes.ended("deploy", 2) == ["failed"] * 2
    assert (notes.on_data(FILES), world.ask("/approvals")["items"]) == (before, [])
    assert world.json("snapshots", "list", "shop-worker")["items"] == []  # one member copies what both mount
    rig.docker("system", "prune", "--force", "--volumes")
    rig.docker("volume", "prune", "--force", *["--all"] * ("--all" in rig.docker("volume", "prune", "--help")))
    aside, first = notes.copies()
    assert [notes.on_data("cat /data/1/db/rows", each["volume"]).split() for each in (aside, first)] == [
        ["new"],
        ["1", "2", "3"],
    ]
    assert world.run("snapshots", "remove", "shop-web", aside["id"]).code == 0
    assert notes.on_data("ls /data", "fleetwarden-snapshots") == first["id"]


@not_on_podman("prunes every unused volume")
def test_the_writes_of_a_crashed_release_outlast_a_prune_of_its_volume(world, rig, notes):
    notes.up(None, restart="no")
    notes.push(f"test ! -e /data/fault || exit 3; {SERVES}")
    assert notes.ended("deploy") == ["succeeded"]
    notes.on_data("echo acknowledged >/data/db/rows; touch /data/fault")
    rig.crash("shop-web-1")

    def prunes_after_copy():
        copies = [each for each in notes.copies() if each["occasion"] == "crash" and each["complete"]]
        if copies:
            rig.docker("container", "prune", "--force")
        return copies and not rig.names()

    wait_for(prunes_after_copy, lambda: str(notes.copies()))
    rig.await_no_helpers()  # one may still have the volume mounted
    rig.docker("volume", "rm", "shop_data")
    assert "shop_data" not in rig.volumes()
    eventually(lambda: "Its data was copied" in str(world.ask("/services/shop-web")))
    latest, first = notes.copies()[0], notes.copies()[-1]
    assert (latest["unique_writes"], exported(world, latest["id"], "/data/db")) == (
        True,
        {"data/db/rows": "acknowledged\n"},
    )
    notes.images.push("shop", "latest", "3")
    rig.docker("compose", "-p", "shop", "-f", str(notes.file), "up", "-d", "--pull=always", "--wait")
    rig.docker("volume", "rm", first["volume"])
    wait_for(lambda: f"has removed: {first['id']}" in str(world.ask("/journal?kind=notice")), notes.copies)
    assert latest["id"] in [each["id"] for each in notes.copies()]


@pytest.mark.deep
def test_a_service_that_was_never_updated_is_copied_after_a_crash_until_it_runs_again(world, rig, notes):
    notes.up(None, restart="no", command=f"test ! -e /data/fault || exit 3; {SERVES}")
    notes.on_data("touch /data/fault")
    rig.crash("shop-web-1")
    eventually(lambda: [each for each in notes.copies() if each["occasion"] == "crash" and each["complete"]])
    notes.on_data("rm /data/fault")
    rig.docker("start", "shop-web-1")
    eventually(lambda: notes.copies() == [])


def test_a_release_that_has_listened_keeps_its_writes_until_a_person_decides(world, notes):
    before = notes.up(None, health={"start_period": "60s"})
    serves_briefly = "test -e /data/row || { httpd -p 9090; echo acknowledged >/data/row; sleep 5; }; exit 3"
    notes.push(serves_briefly)
    approval = approval_of(world)
    assert notes.read("cat /data/row") == "acknowledged"
    assert world.run("approvals", "grant", approval).code == 0
    assert (notes.ended("rollback"), notes.on_data(FILES)) == (["succeeded"], before)
    assert notes.on_data("cat /data/1/row", notes.copies()[0]["volume"]) == "acknowledged"


@pytest.mark.deep
def test_a_release_that_has_served_and_changed_nothing_goes_back_unasked(world, rig, notes):
    before = notes.up(None)
    notes.push(f"test ! -e /tmp/fault || exit 3; {SERVES}")
    assert notes.ended("deploy") == ["succeeded"]
    rig.docker("exec", "shop-web-1", "touch", "/tmp/fault")
    rig.crash("shop-web-1")
    assert (notes.ended("rollback"), notes.running()) == (["succeeded"], {"shop-web-1": "1"})
    assert (notes.on_data(FILES), world.ask("/approvals")["items"], len(notes.copies())) == (before, [], 1)


def test_a_neighbour_holds_no_update_and_loses_no_write(world, rig, notes, tmp_path):
    for folder in ("stacks/other", "shared", "logs"):
        (tmp_path / folder).mkdir(parents=True)
    files = ("stacks/own", "stacks/other/rows", "shared/page", "shared/own.db", "logs/log")
    for name in files:
        (tmp_path / name).write_text("old")
    notes.up(None, mounts=[f"{tmp_path}/{each}:/{each}" for each in ("stacks", "shared", "logs")])
    mounts = f"--volume={tmp_path}/stacks/other:/a", f"--volume={tmp_path}/shared:/b"
    rig.docker("run", "--detach", "--name=other", "--network=none", *mounts, IMAGE)
    started = rig.started("other")
    notes.push(f"cd /; printf new | tee {' '.join(files)}; exit 3")
    assert (notes.ended("deploy"), rig.started("other")) == (["failed"], started)
    assert [name for name in files if (tmp_path / name).read_text() == "old"] == [
        "stacks/own",
        "shared/own.db",
        "logs/log",
    ]
    listing = world.run("snapshots", "list", "shop-web").out
    assert ("/shared" in listing, "/stacks/other" in listing) == (True, True), listing
    assert "was left to its other writers" in str(world.ask("/actions"))
    assert exported(world, notes.copies()[-1]["id"], "/shared/page") == {"shared/page": "old"}
    eventually(lambda: "failed, went back" in world.run("updates").out)


@pytest.mark.parametrize("rollbacks", [1, pytest.param(2, marks=pytest.mark.deep)])
def test_a_rollback_that_keeps_the_data_copies_it_first_also_to_a_newer_version(world, rig, notes, rollbacks):
    notes.up(None, command=f"test ! -e /data/converted || rm /data/converted /data/db/rows; {SERVES}")
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    notes.push(f"{CONVERTS}; {SERVES}")
    wait_for(lambda: world.ask("/watches?state=success")["items"], lambda: world.run("status").out)
    newer = world.ask("/services/shop-web")["observed"]["version"]
    for count, (words, rows) in enumerate(((["--keep-data"], "later"), ([newer], "latest"))[:rollbacks], 1):
        eventually(lambda: not world.ask("/watches?state=running")["items"])
        notes.on_data(f"echo {rows} >/data/db/rows")
        ran = world.run("rollback", "shop-web", *words, "--reason", "it is wrong")
        for approval in world.ask("/approvals?state=pending")["items"]:
            assert world.run("approvals", "grant", approval["id"]).code == 0
        assert notes.ended("rollback", count) == ["succeeded"] * count, ran
        assert exported(world, notes.copies()[0]["id"], "/data/db/rows") == {"data/db/rows": f"{rows}\n"}


@pytest.mark.deep
def test_a_migration_that_compose_down_has_interrupted_keeps_its_copy_and_holds_the_next_update(world, rig, notes):
    notes.up(None, command=SERVES, health={"start_period": "600s"})
    notes.push("echo half >/data/db/rows; sleep 999")
    eventually(lambda: notes.read("cat /data/db/rows") == "half")
    compose = ("compose", "-p", "shop", "-f", str(notes.file))
    rig.docker(*compose, "down", "--remove-orphans")
    notes.ended("deploy")
    rig.docker(*compose, "up", "-d", "--wait")
    [copy] = notes.copies()
    notes.push(SERVES, "3")
    [asked] = wait_for(lambda: world.ask("/approvals?state=pending")["items"], lambda: world.run("updates").out)
    assert f"snapshots restore shop-web {copy['id']}" in asked["reason"]
    assert world.run("approvals", "grant", asked["id"]).code == 0
    notes.ended("deploy", 2)
    for count, version in enumerate("45", 3):
        eventually(lambda: not world.ask("/watches?state=running")["items"])
        notes.push(SERVES, version)
        notes.ended("deploy", count)
    assert exported(world, copy["id"], "/data/db/rows") == {"data/db/rows": "1\n2\n3\n"}


@pytest.mark.deep
def test_a_damaged_copy_is_refused_before_anything_stops(world, rig, notes):
    notes.up(None)
    notes.push(SERVES)
    assert notes.ended("deploy") == ["succeeded"]
    [copy], started = notes.copies(), rig.started("shop-web-1")
    notes.on_data("rm /data/1/db/rows", copy["volume"])
    ran = world.run("snapshots", "restore", "shop-web", copy["id"], "--wait")
    assert (ran.code, "the snapshot is damaged" in " ".join((ran.out + ran.err).split())) == (1, True), ran
    assert (rig.started("shop-web-1"), notes.read("cat /data/db/rows").split()) == (started, ["1", "2", "3"])
    eventually(lambda: notes.copies() == [copy])


def exported(world, snapshot, *path):
    command = ["fleetwarden", "snapshots", "export", "shop-web", snapshot, *path]
    archive = subprocess.run(command, cwd=world.folder, env=world.env, capture_output=True, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(archive)) as members:
        return {each.name: members.extractfile(each).read().decode() for each in members if each.isfile()}


@pytest.mark.deep
def test_a_person_takes_lists_and_exports_a_copy(world, rig, notes):
    notes.up(None)
    started = rig.started("shop-web-1")
    copy = world.json("snapshots", "take", "shop-web")
    assert (copy["complete"], copy["occasion"], rig.started("shop-web-1")) == (True, "request", started)
    notes.on_data("echo later >/data/db/rows")
    listed = world.json("snapshots", "files", "shop-web", copy["id"], "/data")["items"]
    assert {each["path"]: each["kind"] for each in listed} == {"/data/.link": "link", "/data/db": "folder"}
    assert exported(world, copy["id"]) == exported(world, copy["id"], "/data/db/rows") == {"data/db/rows": "1\n2\n3\n"}
    for path in ("/data/missing", "/data/.link/x", "/data/../etc"):
        assert "has no /" in world.run("snapshots", "export", "shop-web", copy["id"], path).err
    assert "an export of /data/db/rows in the copy of shop-web from" in str(world.ask("/journal?kind=snapshot"))


def test_files_outside_the_volumes_are_saved_and_named(world, rig, notes):
    notes.up(None)
    script = "mkdir -p /app/uploads /app/cache; echo rows >/app/uploads/list.json; echo x >/app/cache/page"
    rig.docker("exec", "shop-web-1", "sh", "-c", f"{script}; echo old >/app/key; echo same >/app/name")
    notes.push(f"mkdir /app; echo new >/app/key; echo same >/app/name; {SERVES}")
    assert notes.ended("deploy") == ["succeeded"]
    [saved] = [each for each in notes.copies() if each["occasion"] == "files"]
    files = {"app/uploads/list.json": "rows\n", "app/key": "old\n", "app/name": "same\n"}
    assert (saved["unique_writes"], exported(world, saved["id"])) == (True, files)
    assert "lacks /app/uploads/list.json and has other content in /app/key, which" in str(world.ask("/actions"))


@pytest.mark.deep
@pytest.mark.parametrize("worker", [False, True])
def test_an_incident_after_the_watch_offers_the_way_back_with_the_data(world, rig, notes, worker):
    before = notes.up(None, worker=worker)
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    notes.push(f"test ! -e /data/fault || exit 3; {CONVERTS}; {SERVES}")
    wait_for(lambda: len(world.ask("/watches?state=success")["items"]) == 1 + worker, lambda: world.run("status").out)
    notes.on_data("touch /data/fault")
    rig.crash("shop-web-1")
    command = "fleetwarden rollback shop-web --with-data"
    wait_for(lambda: command in str(world.ask("/incidents")), lambda: str(world.ask("/incidents")))
    eventually(lambda: "approval" in world.run(*command.split()[1:], "--reason", "it fails").out)
    assert world.run("approvals", "grant", approval_of(world)).code == 0
    assert notes.ended("rollback", 1 + worker) == ["succeeded"] * (1 + worker)
    assert (notes.on_data(FILES), set(notes.running().values())) == (before, {"1"})


@pytest.mark.deep
def test_a_server_under_a_shell_without_exec_gets_the_stop_signal(rig, notes):
    server = "trap 'echo saved >/data/saved; exit 0' TERM; sleep 999 & wait"
    notes.up(None, command=f'echo 1 >/tmp/index.html; httpd -p 8080 -h /tmp; sh -c "{server}"; echo ended', grace=None)
    notes.push(SERVES)
    assert notes.ended("deploy") == ["succeeded"]
    assert notes.on_data("cat /data/1/saved", notes.copies()[0]["volume"]) == "saved"


@pytest.mark.deep
def test_a_server_is_not_killed_while_it_saves(rig, notes):
    saves = "for row in $(seq 75); do echo $row >>/data/saved; sync; sleep 1; done; exit 0"
    notes.up(
        None,
        command=f"echo 1 >/tmp/index.html; httpd -p 8080 -h /tmp; trap '{saves}' TERM; sleep 999 & wait",
        grace=None,
    )
    notes.push(SERVES)
    assert (notes.ended("deploy"), notes.read("tail -n 1 /data/saved")) == (["succeeded"], "75")


@pytest.mark.deep
def test_the_writes_of_a_server_that_ignores_the_stop_signal_are_not_taken_for_a_save(world, notes):
    writes = "while :; do date >>/data/rows; sync; sleep 1; done"
    notes.up(None, command=f"echo 1 >/tmp/index.html; {writes} & exec httpd -f -p 8080 -h /tmp", grace=None)
    notes.push(SERVES)
    assert (notes.ended("deploy"), "init: true" in str(world.ask("/actions"))) == (["succeeded"], True)
