"""The real copier copies and restores real folders, and is killed on its way."""

import json
import mmap
import os
import resource
import shutil
import subprocess
import sys
from contextlib import closing
from random import Random

import pytest

from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.data.copier import Report
from fleetwarden.adapters.substrates.docker.programs.facts import DIFFERS, NO_SOURCE, UNTOUCHED
from tests.adapters.substrates.docker.folder_trees import MB, Gardener, Mounts, describe, is_file, is_folder, paths_in
from tests.conftest import DEPTH

pytestmark = pytest.mark.needs("docker")  # no engine, but what its rig needs too: root and mounts
SEEDS = range(300 if DEPTH == "full" else 12)
# The test's files are new, and would all be read again. This kernel's timestamps are fine enough to trust them.
TRUSTING = "sys.modules[Pass.__module__].TIMESTAMP_NS = 0\n"
KILLED = """
import itertools
calls = itertools.count()
sys.setprofile(lambda _, event, call: event == "c_call" and call.__module__ == "posix" and next(calls) == {}
    and os.kill(os.getpid(), 9))
"""


class Copier:
    """Has the folders that a copier's container has mounted."""

    def __init__(self, folder):
        self.root, self.mounts, self.outside = folder / "copier", Mounts(), folder / "outside"
        self.data, self.store = self.root / "data/0", self.root / "store"
        self.snapshot, self.aside = self.store / "first", self.store / "aside"
        for each in (self.data, self.store, self.outside):
            each.mkdir(parents=True)
        (self.outside / "file").write_text("outside")
        self.folder = {"mount": "data/0", "destination": "/data", "below": "", "shared": False, "excluded": []}
        self.job = {"declared": True, "max_kb": 2**30, "verified": False, "repeats": 0, "earlier": ""}
        self.job |= {"mounted": [], "known": [], "expendable": [], "folder": str(self.root)}
        self.prelude = ""

    def run(self, task, *, prelude="", before=(), copy="first", **popen):
        """The exit code and the errors."""
        makes_copy = task in ("stage", "copy")
        names = {"target": f"store/{copy}" if makes_copy else "store/aside", "source": f"store/{copy}"}
        env = helper_containers.environment("copier", self.job | names | {"folders": [self.folder]})
        *others, (last, source) = json.loads(env["PROGRAM"]).items()
        env["PROGRAM"] = json.dumps(dict(others) | {last: f"{source}\nimport sys\n{TRUSTING}{self.prelude}{prelude}"})
        command = [*before, sys.executable, *helper_containers.COMMAND[1:], task]
        ran = subprocess.run(command, env=env, capture_output=True, text=True, timeout=120, check=False, **popen)
        self.report = Report.of(helper_containers.facts_in(ran.stdout))
        return ran.returncode, ran.stderr.strip()

    def cut_short(self, task):
        """Let a write fail in the middle of a large file."""
        self.run(task, preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (30_000, 30_000)))

    def succeed(self, task, **options):
        code, errors = self.run(task, **options)
        assert (code, errors) == (0, ""), errors

    def take_snapshot(self, copy="first"):
        self.succeed("stage", copy=copy)
        self.succeed("copy", copy=copy)

    def write(self, files):
        for name, content in files.items():
            (self.data / name).parent.mkdir(parents=True, exist_ok=True)
            (self.data / name).write_bytes(b"x" * content if isinstance(content, int) else content.encode())

    def files_in(self, folder):
        return sorted(str(each.relative_to(folder)) for each in paths_in(folder) if is_file(each))


@pytest.fixture
def copier(tmp_path):
    made = Copier(tmp_path)
    with closing(made.mounts):
        yield made


@pytest.fixture
def automatic(copier):
    """A copier of a service that declares nothing, with a budget of 1 MB."""
    copier.job |= {"declared": False, "max_kb": 1024}
    return copier


def interrupt(copier, task, random):
    for _ in range(random.randrange(4)):
        if random.random() < 0.2:
            copier.cut_short(task)
        else:
            copier.run(task, prelude=KILLED.format(random.randrange(10, 3000 if task == "restore" else 600)))


@pytest.mark.parametrize("seed", SEEDS)
def test_a_changed_tree_comes_back_and_what_it_replaces_is_set_aside(copier, seed):
    random = Random(seed)
    tree = Gardener(random, copier.data, copier.outside)
    tree.grow(12)
    if seed % 3 == 0:
        point = random.choice([each for each in paths_in(copier.data) if is_folder(each)]) / "other disk"
        copier.mounts.tmpfs(point, 64)
        (point / "photo").write_text("photo")
        tree.pinned.add(point)
    tree.grow(25)
    tree.pin()
    copier.job["mounted"] = [str(each.relative_to(copier.root)) for each in tree.pinned if "\n" not in str(each)]
    held = {each: os.open(each, os.O_RDONLY) for each in tree.pinned}  # as a mount holds its file
    copier.take_snapshot("earlier")
    earliest, outside = describe(copier.data), describe(copier.outside)

    tree.change(4)
    copier.job["earlier"] = "store/earlier"
    interrupt(copier, "stage", random)
    copier.succeed("stage")
    tree.change(8)  # the service runs between the passes
    original = describe(copier.data)
    if seed % 2:
        interrupt(copier, "copy", random)
    copier.succeed("copy")
    assert describe(copier.data) == original

    tree.change(16)
    changed = describe(copier.data)
    copier.succeed("check_restore")
    interrupt(copier, "restore", random)
    copier.succeed("restore")
    assert copier.report.cut == ()
    assert describe(copier.data) == original
    assert describe(copier.aside / "1") == changed
    assert describe(copier.snapshot / "1") == original
    assert describe(copier.store / "earlier/1") == earliest
    assert describe(copier.outside) == outside
    assert [path for path, opened in held.items() if not os.path.samestat(os.fstat(opened), path.stat())] == []
    for opened in held.values():
        os.close(opened)
    copier.succeed("check_restore", copy="aside")  # its checksums are right too


@pytest.mark.parametrize("on_tmpfs", [False, True])
@pytest.mark.parametrize("trusting", [False, True])
def test_the_last_pass_sees_changes_that_keep_the_size_and_the_time(copier, on_tmpfs, trusting):
    if on_tmpfs:
        copier.mounts.tmpfs(copier.data, 8)
    copier.prelude = "" if trusting else "sys.modules[Pass.__module__].TIMESTAMP_NS = 2 * 10**9\n"
    copier.write({"mapped": 8192, "backdated": "old", "same second": "old", "a/rows": "aaa", "b/rows": "bbb"})
    with (copier.data / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as pages:
        pages[:3] = b"old"  # a write to a page that is dirty already moves no timestamp
        copier.succeed("stage")
        pages[:3] = b"new"
    before = (copier.data / "backdated").stat()
    copier.write({"backdated": "new", "same second": "new"})
    os.utime(copier.data / "backdated", ns=(before.st_atime_ns, before.st_mtime_ns))
    for old, new in ("ac", "ba", "cb"):
        (copier.data / old).rename(copier.data / new)
    copier.succeed("copy")
    assert describe(copier.snapshot / "1") == describe(copier.data)
    copier.succeed("check_restore")


@pytest.mark.parametrize("size_mb", [25, 40, 60])
@pytest.mark.parametrize("is_sparse", [False, True])
def test_the_last_pass_patches_a_large_file_that_has_shrunk_or_grown(copier, size_mb, is_sparse):
    random, file = Random(size_mb), copier.data / "table"
    file.write_bytes(b"" if is_sparse else random.randbytes(40 * MB))
    os.truncate(file, 40 * MB)
    copier.succeed("stage")
    os.truncate(file, size_mb * MB)
    with file.open("r+b") as table:
        for _ in range(200):
            os.pwrite(table.fileno(), random.randbytes(100), random.randrange(size_mb * MB))
    before = file.read_bytes()
    copier.succeed("copy")
    file.write_text("migrated")
    copier.succeed("restore")  # which verifies the checksum
    assert file.read_bytes() == before


def test_a_second_copy_and_a_set_aside_one_store_only_the_files_that_differ(copier):
    copier.write({"large": 3 * MB, "rows": "1"})
    copier.take_snapshot("earlier")
    assert copier.report.copied // 1024 == 3
    copier.job["earlier"] = "store/earlier"
    copier.write({"rows": "2"})
    copier.take_snapshot()
    assert copier.report.copied < 64
    copier.write({"rows": "3"})
    copier.succeed("restore")
    assert (copier.report.copied < 64, copier.report.differing, (copier.aside / "1/large").stat().st_nlink) == (
        True,
        1,
        3,
    )


def test_damage_to_an_earlier_copy_does_not_spread(copier):
    copier.write({"rows": "rows"})
    copier.take_snapshot("earlier")
    before = (stored := copier.store / "earlier/1/rows").stat()
    stored.write_text("r0ws")
    os.utime(stored, ns=(0, before.st_mtime_ns))
    copier.job["earlier"] = "store/earlier"
    copier.take_snapshot()
    assert (copier.snapshot / "1/rows").read_text() == "rows"


@pytest.mark.parametrize("damage", ["moved", "flipped", "added", "emptied"])
@pytest.mark.parametrize("task", ["check_restore", "restore"])
def test_a_damaged_snapshot_is_not_restored(copier, damage, task):
    copier.write({"db/rows": "rows"})
    copier.take_snapshot()
    before = (stored := copier.snapshot / "1/db/rows").stat()
    if damage == "moved":
        stored.rename(copier.outside / "rows")
    elif damage == "flipped":
        stored.write_text("r0ws")
        os.utime(stored, ns=(0, before.st_mtime_ns))
    elif damage == "added":
        stored.with_name("rows.bak").touch()
    else:
        shutil.rmtree(copier.snapshot / "1")
    copier.write({"db/rows": "newer"})
    code, errors = copier.run(task)
    assert (code, "the snapshot is damaged" in errors) == (NO_SOURCE, True), errors
    assert (copier.data / "db/rows").read_text() == "newer"


def test_a_copy_of_the_first_format_is_restored(copier):
    copier.write({"db/rows": "old", "same": "same"})
    (copier.data / "twin").hardlink_to(copier.data / "same")
    original = describe(copier.data)
    copier.snapshot.mkdir()
    subprocess.run(["cp", "-a", copier.data, copier.snapshot / "1"], check=True)
    (copier.snapshot / "complete").touch()
    copier.write({"db/rows": "new", "more": "more"})
    (copier.data / "twin").unlink()
    copier.succeed("check_restore")
    copier.succeed("restore")
    assert (describe(copier.data), (copier.aside / "1/more").read_text()) == (original, "more")


def test_the_check_reports_the_links_that_may_lead_out(copier):
    for name, target in {"inner": "large", "up": "../x", "line\nbreak": "/fast/db", os.fsdecode(b"\xff"): "/"}.items():
        (copier.data / name).symlink_to(target)
    copier.succeed("stage")
    assert set(copier.report.links) == {("/data/up", "../x"), ("/data/line\nbreak", "/fast/db"), ("/data/?", "/")}


def test_a_sparse_file_keeps_its_holes(copier):
    copier.mounts.tmpfs(copier.data, 4)
    with (copier.data / "data.mdb").open("wb") as file:
        file.write(b"head")
        file.truncate(2**40)
    copier.take_snapshot()
    (copier.data / "data.mdb").unlink()
    copier.succeed("restore")
    restored = (copier.data / "data.mdb").stat()
    assert (restored.st_size, restored.st_blocks * 512 < MB) == (2**40, True)


def test_declared_folders_are_copied_whole_or_not_at_all(copier):
    copier.mounts.tmpfs(copier.store, 20)
    copier.write({"large": 10 * MB})
    assert copier.run("stage") == (1, "it needs 23 MB for the copy, its restore and a reserve, and 20 are free")
    copier.job["max_kb"] = 5 * 1024
    assert copier.run("stage") == (1, "it has 10 MB, which is over max_mb (5)")


def test_the_oldest_expendable_copies_make_room(copier):
    copier.mounts.tmpfs(copier.store, 20)
    copier.write({"large": 5 * MB})
    for name in ("a", "b"):
        copier.take_snapshot(name)
    copier.job["expendable"] = ["a", "b"]
    copier.succeed("stage")
    assert (copier.report.evicted, sorted(os.listdir(copier.store))) == (("a",), ["b", "first"])  # noqa: PTH208


def test_no_copy_is_removed_for_one_that_would_not_fit_anyway(copier):
    copier.mounts.tmpfs(copier.store, 20)
    copier.write({"large": MB})
    copier.take_snapshot("a")
    copier.write({"large": 15 * MB})
    copier.job["expendable"] = ["a"]
    assert copier.run("stage")[0] == 1
    assert (copier.store / "a/1/large").stat().st_size == MB


def test_only_an_ordinary_copy_goes_with_its_volume(copier):
    copier.take_snapshot()
    copier.write({"rows": "newer"})
    copier.succeed("restore")
    copier.take_snapshot("listed")
    for each in copier.store.iterdir():
        os.utime(each, (0, 0))
    copier.job["known"] = ["listed", "next"]
    copier.succeed("stage", copy="next")
    assert sorted(each.name for each in copier.store.iterdir()) == ["aside", "listed", "next"]


@pytest.mark.parametrize(
    ("files", "left_out", "copied"),
    [
        ({"app.ini": 10, "repositories/a/pack": 2 * MB}, ["/data/repositories"], ["app.ini"]),
        ({f"film {number}/film.mkv": MB // 2 for number in range(5)}, ["/data"], []),
        ({"app.ini": 10, "media/photo": 2 * MB, "media/x/i.db": 2 * MB}, ["/data/media"], ["app.ini", "media/x/i.db"]),
        ({"app.db": 2 * MB, "app.db-wal": 2 * MB, "app.ini": 10}, [], ["app.db", "app.db-wal", "app.ini"]),
        ({"pg/PG_VERSION": 2, "pg/base/1": 2 * MB, "film": 2 * MB}, ["/data/film"], ["pg/PG_VERSION", "pg/base/1"]),
        ({"PG_VERSION": 2, "base/1": 2 * MB}, [], ["PG_VERSION", "base/1"]),
        ({"Library/Server/Preferences": 9, "Library/Server/Media/a": 2 * MB}, ["/data/Library/Server/Media"], None),
    ],
)
def test_bulk_above_the_budget_is_left_out_but_no_database(automatic, files, left_out, copied):
    automatic.write(files)
    automatic.take_snapshot()
    assert automatic.report.left_out == dict.fromkeys(left_out, "too_large")
    assert copied in (None, automatic.files_in(automatic.snapshot / "1"))


def test_a_restore_spares_what_was_left_out_and_names_it_if_it_has_changed(automatic):
    automatic.write({"app.ini": "old", "media/photo": 2 * MB, "media/i.db": "old", "films/film": 2 * MB})
    automatic.take_snapshot()
    automatic.write({"app.ini": "new", "media/upload": "new", "media/i.db": "new", "media/i.db-wal": "new"})
    automatic.succeed("restore")
    assert automatic.files_in(automatic.data) == ["app.ini", "films/film", "media/i.db", "media/photo", "media/upload"]
    assert [(automatic.data / each).read_text() for each in ("app.ini", "media/i.db")] == ["old", "old"]
    assert automatic.report.changed == ("/data/media",)


def test_a_restore_spares_a_left_out_folder_that_the_release_has_renamed(automatic):
    automatic.write({"app.ini": "old", "media/photo": 2 * MB})
    automatic.take_snapshot()
    (automatic.data / "media").rename(automatic.data / "library")
    automatic.succeed("restore")
    assert (automatic.files_in(automatic.data), automatic.report.changed) == (
        ["app.ini", "library/photo"],
        ("/data/media",),
    )


def test_a_short_disk_holds_an_update_unless_the_folder_is_a_cache_without_a_database(automatic):
    automatic.mounts.tmpfs(automatic.store, 8)
    automatic.job["max_kb"] = 2**30
    automatic.write({"film": 20 * MB})
    code, errors = automatic.run("stage")
    assert (code, "it needs 41 MB" in errors) == (1, True), errors
    automatic.folder["disposable"] = True
    automatic.write({"index": "SQLite format 3\0"})
    automatic.take_snapshot()
    assert (automatic.report.left_out, automatic.files_in(automatic.snapshot / "1")) == (
        {"/data": "disk_short"},
        ["index"],
    )


def test_a_release_that_fills_the_disk_does_not_block_its_restore(automatic):
    automatic.mounts.tmpfs(automatic.store, 20)
    automatic.job["holds_room"] = True
    automatic.write({"rows": "old"})
    automatic.take_snapshot()
    automatic.write({"rows": "new"})
    subprocess.run(["dd", "if=/dev/zero", f"of={automatic.store}/fill", "bs=4k"], capture_output=True, check=False)
    automatic.succeed("restore")
    assert [(each / "rows").read_text() for each in (automatic.data, automatic.aside / "1")] == ["old", "new"]


def test_a_volume_in_memory_is_not_called_copied(automatic):
    automatic.mounts.tmpfs(automatic.data, 1)
    automatic.folder["volatile"] = True
    automatic.write({"rows": "rows"})
    automatic.take_snapshot()
    assert automatic.report.left_out == {"/data": "in_memory"}


@pytest.mark.parametrize(("name", "why"), [("Thumbs.db", "unfaithful"), ("app.db", "unwritable")])
def test_a_share_that_a_restore_cannot_write_to_holds_no_update(automatic, name, why):
    automatic.write({f"film/{name}": "rows"})
    os.chown(automatic.data / "film" / name, 1000, 1000)
    for task in ("stage", "copy"):
        automatic.succeed(task, before=[shutil.which("setpriv"), "--bounding-set=-chown"])
    assert automatic.report.left_out == {"/data": why}


@pytest.mark.parametrize(("name", "differing"), [("access.log", 0), ("cache.db", 1)])
def test_a_changed_cache_needs_no_restore_unless_it_has_a_database(automatic, name, differing):
    automatic.folder["disposable"] = True
    automatic.write({name: "old"})
    automatic.take_snapshot()
    automatic.write({name: "new"})
    automatic.succeed("compare")
    assert automatic.report.differing == differing


def test_of_a_shared_mount_only_the_databases_that_nobody_has_open_come_back(automatic):
    automatic.folder["shared"] = True
    automatic.write({"page": "old", "own.db": "old", "theirs.db": "old"})
    with (automatic.data / "theirs.db").open():
        automatic.take_snapshot()
        assert automatic.report.left_out == {"/data/theirs.db": "in_use"}
        automatic.write(dict.fromkeys(("page", "own.db", "theirs.db", "more"), "new"))
        with (automatic.data / "own.db").open():
            assert automatic.run("restore") == (UNTOUCHED, "another program has /data/own.db open: stop that program")
        automatic.succeed("restore")
    found = {each.name: each.read_text() for each in automatic.data.iterdir()}
    assert found == {"page": "new", "own.db": "old", "theirs.db": "new", "more": "new"}
    assert (automatic.report.spared, (automatic.snapshot / "1/page").read_text()) == (("/data",), "old")


def test_a_part_that_another_container_mounts_is_copied_but_not_restored(automatic):
    automatic.folder["excluded"] = ["other/data"]
    automatic.write({"other/compose.yml": "old", "other/data/app.db": "old"})
    automatic.take_snapshot()
    automatic.write({"other/compose.yml": "new", "other/data/app.db": "new"})
    automatic.succeed("restore")
    assert automatic.files_in(automatic.snapshot / "1") == ["other/compose.yml", "other/data/app.db"]
    assert [(automatic.data / "other" / each).read_text() for each in ("compose.yml", "data/app.db")] == ["old", "new"]


def test_a_mounted_file_is_restored_in_place(automatic):
    automatic.data.rmdir()
    automatic.data.write_text("old certificates")
    inode = automatic.data.stat().st_ino
    automatic.take_snapshot()
    automatic.data.write_text("new")
    automatic.succeed("check_restore")
    automatic.succeed("restore")
    assert (automatic.data.read_text(), automatic.data.stat().st_ino) == ("old certificates", inode)
    assert (automatic.aside / "1").read_text() == "new"


@pytest.mark.parametrize(("change", "differing"), [("touch rows", 0), ("echo >>rows", 1), ("mkdir new", 1)])
def test_a_comparison_ignores_times(copier, change, differing):
    copier.write({"rows": "rows"})
    copier.take_snapshot()
    subprocess.run(change, shell=True, cwd=copier.data, check=True)
    copier.succeed("compare")
    assert copier.report.differing == differing


def test_a_read_only_mount_below_the_folder_is_refused_if_declared_and_else_left_out(copier):
    copier.mounts.tmpfs(copier.data / "media", 1, "ro")
    code, errors = copier.run("stage")
    assert (code, "owner 0:0 and the mode 1777 to /data/media" in errors) == (1, True), errors
    copier.job["declared"] = False
    copier.take_snapshot()
    assert copier.report.left_out == {"/data/media": "unfaithful"}
    copier.succeed("restore")


def test_the_check_refuses_a_file_that_the_host_has_mounted_in_the_folder(copier):
    (copier.data / "key").touch()
    copier.mounts.bind(copier.outside / "file", copier.data / "key")
    code, errors = copier.run("stage")
    assert (code, "/data/key is a file that the host has mounted" in errors) == (1, True), errors


@pytest.mark.parametrize("mode", [0o755, 0o777])
def test_the_check_refuses_a_share_on_which_root_has_no_privileges(copier, mode):
    copier.write({"rows": "rows"})
    for path in (copier.data, copier.data / "rows"):
        os.chown(path, 1000, 1000)
    copier.data.chmod(mode)
    code, errors = copier.run("stage", before=[shutil.which("setpriv"), "--bounding-set=-chown,-dac_override,-fowner"])
    assert (code, "could not write files of the owner 1000:1000" in errors) == (1, True), errors
    assert [each.name for each in copier.data.iterdir()] == ["rows"]


def test_a_declared_folder_that_is_a_link_must_stay_in_its_mount(copier):
    (copier.data / "db").symlink_to(copier.outside)
    copier.folder["below"] = "db"
    assert copier.run("stage") == (1, "/data/db is a link to another mount: name its target in rollout.snapshot")


@pytest.mark.parametrize("target", ["other", "outside"])
def test_a_restore_does_not_follow_a_link_that_has_replaced_the_declared_folder(copier, target):
    copier.write({"db/rows": "db", "other/rows": "other"})
    copier.folder["below"] = "db"
    copier.take_snapshot()
    shutil.rmtree(copier.data / "db")
    (copier.data / "db").symlink_to(copier.outside if target == "outside" else target)
    before = describe(copier.data), describe(copier.outside)
    assert copier.run("restore")[0] == UNTOUCHED
    assert (describe(copier.data), describe(copier.outside)) == before


def test_a_declared_folder_that_a_release_has_removed_comes_back(copier):
    copier.write({"a/db/rows": "rows"})
    copier.folder["below"] = "a/db"
    copier.take_snapshot()
    shutil.rmtree(copier.data / "a")
    copier.succeed("restore")
    assert (copier.data / "a/db/rows").read_text() == "rows"


def test_a_restore_changes_nothing_without_a_complete_snapshot_or_room_to_set_the_data_aside(copier):
    copier.mounts.tmpfs(copier.store, 1)
    copier.take_snapshot()
    copier.write({"large": 2 * MB})
    code, errors = copier.run("restore")
    assert (code, "No space left" in errors, list(copier.aside.iterdir())) == (UNTOUCHED, True, [])
    (copier.snapshot / "complete").unlink()
    assert (copier.run("restore")[0], (copier.data / "large").stat().st_size) == (NO_SOURCE, 2 * MB)


def test_what_a_writer_creates_during_a_restore_is_kept_and_then_set_aside(copier):
    copier.write({"rows": "old"})
    copier.take_snapshot()
    copier.write({"rows": "new"})
    writer = "run = Restore.run\nRestore.run = lambda self: (open('data/0/rows', 'w').write('acknowledged'), run(self))"
    assert copier.run("restore", prelude=writer) == (DIFFERS, "/data/rows differs from the snapshot after the restore")
    copier.job["repeats"] = 1
    copier.succeed("restore")
    folders = (copier.data, copier.aside / "1", copier.aside / "repeat-1.1")
    assert [(each / "rows").read_text() for each in folders] == ["old", "new", "acknowledged"]


def test_what_somebody_writes_after_a_failed_attempt_is_not_overwritten(copier):
    copier.write({"large": MB})
    copier.take_snapshot()
    (copier.data / "large").unlink()
    copier.cut_short("restore")
    copier.write({"by hand": "rows"})
    assert (copier.run("restore")[0], (copier.data / "by hand").exists()) == (DIFFERS, True)


@pytest.mark.parametrize(
    ("declared", "name", "fails"), [(True, "rows", True), (False, "a.db", True), (False, "x", False)]
)
def test_a_copy_does_not_count_if_a_program_writes_to_what_it_has_to_have(copier, declared, name, fails):
    copier.job["declared"] = declared
    copier.succeed("stage")
    copier.write({name: "1"})
    writer = f"""
create = files.create
files.create = lambda *given: (create(*given), time.sleep(0.02), open("data/0/{name}", "a").write("2"))[0]
"""
    code, errors = copier.run("copy", prelude=writer)
    assert (code, errors.startswith(f"/data/{name} differs"), any(copier.snapshot.iterdir())) == (
        fails,
        fails,
        not fails,
    )


def test_a_mount_that_the_snapshot_lacks_does_not_keep_the_rest_from_coming_back(copier):
    copier.write({"rows": "old"})
    copier.take_snapshot()
    copier.write({"rows": "newer"})
    copier.mounts.tmpfs(copier.data / "media", 1)
    code, errors = copier.run("restore")
    assert (code, "/data/media differs" in errors, (copier.data / "rows").read_text()) == (DIFFERS, True, "old")


@pytest.mark.parametrize("newer", ["pg/PG_VERSION", "17/docker/PG_VERSION"])
def test_a_database_server_gets_no_files_of_another_major_version(automatic, newer):
    automatic.folder["database"] = True
    automatic.write({"pg/PG_VERSION": "16\n"})
    automatic.take_snapshot()
    automatic.succeed("check_restore")
    automatic.write({newer: "17\n"})
    code, errors = automatic.run("check_restore")
    assert (code, "PostgreSQL 16, which the present PostgreSQL 17 cannot read" in errors) == (1, True), errors
    automatic.folder["database"] = False  # a service that is the database goes back to its own version too
    automatic.succeed("check_restore")
