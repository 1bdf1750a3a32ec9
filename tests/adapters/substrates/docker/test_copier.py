"""The real script copies and restores real folders, with GNU and with BusyBox tools, and is killed on its way."""

import os
import resource
import shutil
import signal
import subprocess
from contextlib import closing
from random import Random

import pytest

from fleetwarden.adapters.substrates.docker.data.copier import Report, script
from tests.adapters.substrates.docker.folder_trees import MB, Gardener, Mounts, describe, is_folder, paths_in
from tests.conftest import DEPTH

pytestmark = pytest.mark.needs("docker")  # no engine, but what its rig needs too: root, mounts and BusyBox
NO_SOURCE, UNTOUCHED, DIFFERS = 44, 45, 46
SEEDS = range(300 if DEPTH == "full" else 24)


class Copier:
    """Has the folders that a copier's container has mounted."""

    def __init__(self, folder, tools):
        self.root, self.gnu, self.mounts = folder / "copier", tools == "gnu", Mounts()
        self.data, self.to, self.snapshot = self.root / "data/0", self.root / "to", self.root / "from"
        self.outside, self.shims = folder / "outside", folder / "shims"
        for each in (self.data, self.to, self.outside, self.shims):
            each.mkdir(parents=True)
        (self.outside / "file").write_text("outside")
        self.path = os.defpath
        if not self.gnu:
            self.path = str(folder / "bin")
            (folder / "bin").mkdir()
            subprocess.run([shutil.which("busybox"), "--install", "-s", self.path], check=True)
        self.variables = {"RESTORES": 0, "MAX_KB": 0, "REPEATS": 0, "MOUNTED": ""}
        self.folders, self.prelude = ["data/0"], ""

    def start(self, task, *options, **popen):
        env = {"PATH": self.path} | {name: str(value) for name, value in self.variables.items()}
        shell = shutil.which("sh", path=self.path)
        command = [shell, *options, "-c", self.prelude + script(), "copier", task, *self.folders]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        return subprocess.Popen(command, cwd=self.root, env=env, start_new_session=True, **pipes, **popen)

    def run(self, task, **popen):
        """The exit code and the errors."""
        with self.start(task, **popen) as process:
            output, errors = process.communicate(timeout=120)
        self.report = Report.parse(output.decode(errors="replace"))
        return process.returncode, errors.decode(errors="replace")

    def kill(self, task, commands):
        """Kill the script about when it has begun so many commands."""
        with self.start(task, "-x", pipesize=4096) as process:
            for _ in zip(range(commands), process.stderr, strict=False):
                pass
            os.killpg(process.pid, signal.SIGKILL)
            process.communicate()  # until each of its processes has ended

    def cut_short(self, task):
        """End cp in the middle of a large file."""
        self.run(task, preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (30_000, 30_000)))

    def succeed(self, task):
        code, errors = self.run(task)
        assert (code, errors) == (0, ""), errors

    def take_snapshot(self):
        self.succeed("copy")
        self.to.rename(self.snapshot)
        self.to.mkdir()

    def mount_on_its_own(self, *paths):
        self.variables["MOUNTED"] = "\n".join(str(each.relative_to(self.root)) for each in paths)

    def describe(self, folder):
        return describe(folder, attributes=self.gnu)


@pytest.fixture(params=["gnu", "busybox"])
def copier(request, tmp_path):
    made = Copier(tmp_path, request.param)
    with closing(made.mounts):
        yield made


def interrupt(copier, task, random):
    for _ in range(random.randrange(4)):
        if random.random() < 0.2:
            copier.cut_short(task)
        else:
            copier.kill(task, random.randrange(60, 260))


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
    copier.mount_on_its_own(*(each for each in tree.pinned if "\n" not in str(each)))
    original, outside = copier.describe(copier.data), copier.describe(copier.outside)
    held = {each: os.open(each, os.O_RDONLY) for each in tree.pinned}  # as a mount holds its file

    copier.succeed("check")
    interrupt(copier, "copy", random)
    copier.take_snapshot()
    assert copier.describe(copier.data) == original

    tree.change(16)
    changed = copier.describe(copier.data)
    interrupt(copier, "restore", random)
    copier.succeed("restore")
    assert copier.report.cut_off == ()
    restored = copier.describe(copier.data)
    for name in (str(each.relative_to(copier.data)) for each in tree.pinned):  # a kept file keeps later attributes
        later = restored[name].get("attributes", {}).keys() - original[name].get("attributes", {}).keys()
        for key in later:
            del restored[name]["attributes"][key]
    assert restored == original
    assert copier.describe(copier.to / "1") == changed
    assert copier.describe(copier.snapshot / "1") == original
    assert copier.describe(copier.outside) == outside
    assert [path for path, opened in held.items() if not os.path.samestat(os.fstat(opened), path.stat())] == []
    for opened in held.values():
        os.close(opened)


def test_the_report_has_the_tools_the_size_and_the_links_that_may_lead_out(copier):
    (copier.data / "large").write_bytes(bytes(3 * MB))
    for name, target in {"inner": "large", "up": "../x", "line\nbreak": "/fast/db"}.items():
        (copier.data / name).symlink_to(target)
    copier.succeed("check")
    assert set(copier.report.links) == {("data/0/up", "../x"), ("data/0/line\nbreak", "/fast/db")}
    copier.succeed("copy")
    assert (copier.report.tools, copier.report.size_kb // 1024) == ("full" if copier.gnu else "basic", 3)


@pytest.mark.parametrize(("disk_mb", "max_mb", "cause"), [(40, 0, "MB more on the disk"), (400, 20, "over max_mb")])
def test_a_sparse_file_keeps_its_holes_or_the_check_counts_them(copier, disk_mb, max_mb, cause):
    copier.mounts.tmpfs(copier.data, disk_mb)
    with (copier.data / "data.mdb").open("wb") as file:
        file.truncate(100 * MB)
    copier.variables["MAX_KB"] = max_mb * 1024
    code, errors = copier.run("check")
    if copier.gnu:
        copier.take_snapshot()
        copier.succeed("restore")
        assert (code, (copier.data / "data.mdb").stat().st_blocks) == (0, 0)
    else:
        assert (code, cause in errors) == (1, True), errors


def test_the_check_counts_both_copies_on_the_engines_disk(copier):
    copier.mounts.tmpfs(copier.to, 30)
    (copier.data / "large").write_bytes(bytes(10 * MB))
    assert copier.run("check") == (1, "it needs 36 MB for the copy and its restore, and 30 are free\n")


def test_the_check_refuses_a_read_only_mount_below_the_folder(copier):
    copier.mounts.tmpfs(copier.data / "media", 1, "ro")
    code, errors = copier.run("check")
    assert (code, "could not write files of the owner 0:0 to data/0/media" in errors) == (1, True), errors


def test_the_check_refuses_a_file_that_the_host_has_mounted_in_the_folder(copier):
    (copier.data / "key").touch()
    copier.mounts.bind(copier.outside / "file", copier.data / "key")
    code, errors = copier.run("check")
    assert (code, "data/0/key is a file that the host has mounted" in errors) == (1, True), errors


@pytest.mark.parametrize("mode", [0o755, 0o777])
def test_the_check_refuses_a_share_on_which_root_has_no_privileges(copier, mode):
    (copier.data / "rows").write_text("rows")
    for path in (copier.data, copier.data / "rows"):
        os.chown(path, 1000, 1000)
    copier.data.chmod(mode)
    squashed = [shutil.which("setpriv"), "--bounding-set=-chown,-dac_override,-fowner"]
    env = {"PATH": copier.path} | {name: str(value) for name, value in copier.variables.items()}
    command = [*squashed, "sh", "-c", script(), "copier", "check", "data/0"]
    ran = subprocess.run(command, cwd=copier.root, env=env, capture_output=True, text=True, check=False)
    assert (ran.returncode, "could not write files of the owner 1000:1000" in ran.stderr) == (1, True), ran
    assert [each.name for each in copier.data.iterdir()] == ["rows"]


def test_a_declared_folder_that_is_a_link_must_stay_in_its_mount(copier):
    (copier.data / "db").symlink_to(copier.outside)
    copier.folders = ["data/0/db"]
    assert copier.run("check") == (1, "data/0/db is a link to another mount: name its target in rollout.snapshot\n")


@pytest.mark.parametrize("target", ["other", "outside"])
def test_a_restore_does_not_follow_a_link_that_has_replaced_the_declared_folder(copier, target):
    for name in ("db", "other"):
        (copier.data / name).mkdir()
        (copier.data / name / "rows").write_text(name)
    copier.folders = ["data/0/db"]
    copier.take_snapshot()
    shutil.rmtree(copier.data / "db")
    (copier.data / "db").symlink_to(copier.outside if target == "outside" else target)
    before = copier.describe(copier.data), copier.describe(copier.outside)
    assert copier.run("restore")[0] == UNTOUCHED
    assert (copier.describe(copier.data), copier.describe(copier.outside)) == before


def test_a_declared_folder_that_a_release_has_removed_comes_back(copier):
    (copier.data / "a/db").mkdir(parents=True)
    (copier.data / "a/db/rows").write_text("rows")
    copier.folders = ["data/0/a/db"]
    copier.take_snapshot()
    shutil.rmtree(copier.data / "a")
    copier.succeed("restore")
    assert (copier.data / "a/db/rows").read_text() == "rows"


def test_a_restore_changes_nothing_without_a_complete_snapshot_or_room_to_set_the_data_aside(copier):
    copier.take_snapshot()
    (copier.data / "large").write_bytes(bytes(2 * MB))
    copier.mounts.tmpfs(copier.to, 1)
    code, errors = copier.run("restore")
    assert (code, "No space left" in errors, list(copier.to.iterdir())) == (UNTOUCHED, True, [])
    (copier.snapshot / "complete").unlink()
    assert (copier.run("restore")[0], (copier.data / "large").stat().st_size) == (NO_SOURCE, 2 * MB)


def test_what_a_writer_creates_during_a_restore_is_kept_and_then_set_aside(copier):
    (copier.data / "rows").write_text("old")
    os.utime(copier.data / "rows", (0, 10**9))
    copier.take_snapshot()
    copier.prelude = 'cp() { test "$2" != -u || echo acknowledged >data/0/rows; command cp "$@"; }\n'
    assert copier.run("restore") == (DIFFERS, "data/0/rows differs from the snapshot after the restore\n")
    copier.prelude, copier.variables["REPEATS"] = "", 1
    copier.succeed("restore")
    assert [(each / "rows").read_text() for each in (copier.data, copier.to / "repeat-1.1")] == [
        "old",
        "acknowledged\n",
    ]


def test_what_somebody_writes_after_a_failed_attempt_is_not_overwritten(copier):
    (copier.data / "large").write_bytes(bytes(MB))
    copier.take_snapshot()
    (copier.data / "large").unlink()
    copier.cut_short("restore")
    (copier.data / "by hand").write_text("rows")
    assert (copier.run("restore")[0], (copier.data / "by hand").exists()) == (DIFFERS, True)


def test_a_copy_that_differs_from_the_data_does_not_count(copier):
    (copier.data / "rows").write_text("1")
    copier.prelude = 'cp() { command cp "$@"; test "$1" != -a || echo 2 >>data/0/rows; }\n'
    code, errors = copier.run("copy")
    assert (code, errors.startswith("data/0/rows differs"), list(copier.to.iterdir())) == (1, True, [])


def test_a_mount_that_the_snapshot_lacks_does_not_keep_the_rest_from_coming_back(copier):
    (copier.data / "rows").write_text("old")
    copier.take_snapshot()
    (copier.data / "rows").write_text("newer")
    copier.mounts.tmpfs(copier.data / "media", 1)
    code, errors = copier.run("restore")
    assert (code, "data/0/media differs" in errors, (copier.data / "rows").read_text()) == (DIFFERS, True, "old")
