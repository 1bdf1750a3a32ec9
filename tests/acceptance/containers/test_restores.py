"""The shipped program restores real folders beside other containers, or holds the update before anything stops."""

import json
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_snapshots import (
    CONVERTS,
    FILES,
    notes,  # noqa: F401 (a fixture)
    with_held_restores,
)
from tests.acceptance.containers.test_updates import await_states, registry  # noqa: F401 (a fixture)
from tests.docker_rig import CONFIGURATION, IMAGE, not_on_podman
from tests.live.recovery.waiting import wait_for
from tests.registries import SERVES

# ruff: noqa: F811 - the fixtures above
pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry")]
with_subpaths = pytest.mark.skipif(CONFIGURATION.engine in ("system", "podman"), reason="it has no volume subpaths")


def subpath(name, target):
    return {"type": "volume", "source": "data", "target": target, "volume": {"subpath": name}}


def with_two_subpaths(rig):
    """The mounts of a service that has two parts of its volume at /db and /config, and nothing at /data."""
    rig.docker(
        "volume",
        "create",
        "--label=com.docker.compose.project=shop",
        "--label=com.docker.compose.volume=data",
        "shop_data",
    )
    script = "cd /data; mkdir one two; echo rows >one/file; echo settings >two/file"
    rig.docker("run", "--rm", "--network=none", "--volume=shop_data:/data", IMAGE, "sh", "-c", script)
    return [subpath("one", "/db"), subpath("two", "/config")]


@contextmanager
def mounted_on_the_host(rig, folder, options):
    inside = ["nsenter", "-m", "-p", "-t", Path(rig.folder, "state/pid").read_text().strip()]
    folder.mkdir(parents=True)
    subprocess.run([*inside, "mount", "-t", "tmpfs", "-o", options, "tmpfs", folder], check=True)
    try:
        yield
    finally:
        subprocess.run([*inside, "umount", "--lazy", folder], check=True)


def hold_of(world, rig, notes):
    """Publish a release, and return why it is held. Nothing may have stopped."""
    started = rig.started("shop-web-1")
    notes.push(SERVES)
    await_states(world, "held")
    assert rig.started("shop-web-1") == started
    assert [name for name in rig.names() if "fleetwarden-" in name] == []
    rig.await_no_helpers()
    return str(world.ask("/updates"))


@pytest.mark.deep
def test_a_restore_keeps_the_mounts_of_a_reader_and_of_the_host(world, rig, notes, tmp_path):
    (files := tmp_path / "files/uploads").mkdir(parents=True)
    (files.parent / "themes").mkdir()
    (files / "a.txt").write_text("uploaded")
    (files.parent / "site.conf").write_text("old")
    (tmp_path / "alias").symlink_to("files")
    with mounted_on_the_host(rig, tmp_path / "files/media", "size=8m"):
        notes.up(["/files"], mounts=[f"{tmp_path}/files:/files"])
        rig.docker("exec", "shop-web-1", "sh", "-c", "echo photo >/files/media/photo")
        parts = f"--volume={files}:/srv:ro", f"--volume={tmp_path}/alias/site.conf:/etc/site.conf:ro"
        rig.docker("run", "--detach", "--name=reader", "--network=none", *parts, IMAGE)
        replaced = f"--volume={files.parent}/themes:/themes:ro"
        rig.docker("run", "--detach", "--name=unlucky", "--network=none", replaced, IMAGE)
        changes = "rm uploads/a.txt media/photo; echo new >site.conf; touch uploads/b media/c"
        notes.push(f"cd /files; {changes}; rm -r themes; mkdir themes; exit 3")
        assert notes.ended("deploy") == ["failed"]
        seen = rig.docker("exec", "reader", "sh", "-c", "ls /srv; cat /srv/a.txt /etc/site.conf")
        assert seen.split() == ["a.txt", "uploadedold"]
        assert rig.docker("exec", "shop-web-1", "sh", "-c", "cat /files/media/*") == "photo"
    outcome = str(world.ask("/actions"))
    assert "it restored its data" in outcome
    assert "had mounted was replaced: restart unlucky" in outcome
    listed = [(each["complete"], each["size_bytes"] > 0) for each in notes.copies()]
    assert (listed, "SIZE" in world.run("snapshots", "list", "shop-web").out) == ([(True, True)] * 2, True)


@with_subpaths
def test_two_subpaths_of_one_volume_are_both_restored(rig, notes):
    notes.up(["/db", "/config"], volumes=with_two_subpaths(rig))
    notes.push("rm /db/file /config/file; exit 3")
    assert notes.ended("deploy") == ["failed"]
    assert notes.read("cat /data/one/file /data/two/file").split() == ["rows", "settings"]


def test_a_link_to_data_outside_the_snapshot_holds_the_update(world, rig, notes, tmp_path):
    notes.up(mounts=[f"{tmp_path}/fast:/fast"])
    notes.on_data("ln -s /etc/passwd /data/system; ln -s ../data/db /data/same; ln -s /fast/db /data/z")
    assert "/data/z is a link to /fast/db, which is outside the snapshot" in hold_of(world, rig, notes)


@pytest.mark.parametrize("way", ["symlink", pytest.param("device", marks=pytest.mark.deep)])
def test_a_writer_that_reaches_the_data_by_another_path_holds_the_update(world, rig, notes, tmp_path, way):
    (real := tmp_path / "real/inner").mkdir(parents=True)
    (tmp_path / "link").symlink_to("real")
    notes.up(["/files"], mounts=[f"{tmp_path}/link:/files"])
    rig.docker("volume", "create", "--opt=type=none", "--opt=o=bind", f"--opt=device={real}", "device")
    source = real if way == "symlink" else "device"
    rig.docker("run", "--detach", "--name=other", "--network=none", f"--volume={source}:/out", IMAGE)
    assert "other can write to its data too" in hold_of(world, rig, notes)


@pytest.mark.deep
def test_a_folder_that_could_not_be_restored_holds_the_update(world, rig, notes, tmp_path):
    with mounted_on_the_host(rig, tmp_path / "files/media", "ro"):
        notes.up(["/files"], mounts=[f"{tmp_path}/files:/files"])
        assert "owner 0:0 and the mode 1777 to /files/media" in hold_of(world, rig, notes)


@pytest.mark.deep
def test_the_mounts_of_other_containers_do_not_hold_an_update(rig, notes, tmp_path):
    notes.up()
    (gone := tmp_path / "gone").mkdir()
    (file := tmp_path / "a file").touch()
    mounts = f"{gone}:/gone", f"{file}:/file", "/:/host:ro", "/var/lib/docker:/docker:ro", "/dev/null:/null", "own:/own"
    rig.docker("run", "--detach", "--name=other", "--network=none", *(f"--volume={each}" for each in mounts), IMAGE)
    gone.rmdir()
    notes.push(SERVES)
    assert (notes.ended("deploy"), gone.exists()) == (["succeeded"], False)


@not_on_podman("has no start lock")
def test_no_writer_starts_during_a_restore_while_no_plane_runs(world, rig, notes):
    before = notes.up(worker=True, job="true", declared=[with_held_restores(rig, jobs="run")])
    notes.push(f"{CONVERTS}; exit 3")
    eventually(lambda: rig.docker("ps", "--quiet", "--filter=name=fleetwarden-restore"))
    aside = notes.copies()[0]["volume"]
    world.planes[-1].ends(9)
    names = rig.docker("ps", "--all", "--format={{.Names}}", "--filter=name=shop-").split()
    for name in names:
        assert "locked-by-fleetwarden" in rig.shell([f"docker start {name} 2>&1 || true"], "/")
    names.remove("shop-worker-1_fleetwarden-new")  # it was created before the stop, and is never needed
    notes.on_data("touch /data/go", aside)
    world.up(until="")
    eventually(lambda: "Console " in world.planes[-1].text)
    assert (len(names), notes.ended("deploy", 2), notes.on_data(FILES)) == (3, ["failed"] * 2, before)
    assert "locked-by" not in rig.docker("inspect", "--format={{json .NetworkSettings.Networks}}", *names)


@pytest.mark.deep
def test_a_stalled_restore_says_what_state_the_data_is_in_and_accept_resolves_nothing(world, rig, notes, tmp_path):
    with mounted_on_the_host(rig, tmp_path / "files", "size=8m"):
        notes.up(["/files/db"], mounts=[f"{tmp_path}/files:/files"])
        rig.docker("exec", "shop-web-1", "sh", "-c", "mkdir /files/db; head -c 3m /dev/urandom >/files/db/rows")
        notes.push("rm /files/db/rows; cat /dev/zero >>/files/filler; exit 3")
        wait_for(lambda: stalled_incidents(world), lambda: str(world.ask("/actions")))
        source = notes.copies()[-1]["id"]
        facts = ("No space left", "may be empty or half restored", source)

        def await_facts(read):  # the engine may not have a copier's last line at the moment of its exit
            wait_for(lambda: all(map(read().__contains__, facts)), read)

        await_facts(lambda: json.dumps(stalled_incidents(world)))
        await_facts(lambda: " ".join(world.run("rollout", "status", "shop-web").out.split()))
        accepted = world.run("rollout", "accept", "shop-web").out
        assert [each for each in facts[1:] if each not in " ".join(accepted.split())] == [], accepted
        assert notes.ended("deploy") == ["failed"]
        eventually(lambda: "whose restore is unfinished" in str(world.ask("/incidents?state=open")))
        assert [each["id"] for each in notes.copies() if each["unique_writes"] and not each["replaced"]] == [source]
        assert world.run("rollout", "accept", "shop-web").code == 0
        eventually(lambda: "whose restore is unfinished" not in str(world.ask("/incidents?state=open")))


def stalled_incidents(world):
    return [each for each in world.ask("/incidents")["items"] if "has stalled" in json.dumps(each)]
