"""How the real copier writes files back: on shares, in place, and at a cost that depends on what has changed."""

import os
import shutil
import subprocess

import pytest

from fleetwarden.adapters.substrates.docker.programs.facts import DIFFERS, UNTOUCHED
from tests.adapters.substrates.docker.folder_trees import MB, describe
from tests.adapters.substrates.docker.test_copier import copier  # noqa: F401 (a fixture)

# ruff: noqa: F811 - the fixture above
pytestmark = pytest.mark.needs("docker")  # no engine, but what its rig needs too: root and mounts
COUNTS_OPENS = """
import atexit
opened = []
sys.addaudithook(lambda event, arguments: event == "open" and opened.append(arguments[0]))
atexit.register(lambda: report(changed=sorted({each for each in opened if str(each).startswith("file")})))
"""


@pytest.mark.needs("bindfs")
@pytest.mark.parametrize(("refusal", "owner"), [("--chmod-deny", 1000), ("--chown-deny", 0)])
def test_a_share_that_refuses_a_call_gets_its_files_back(copier, refusal, owner):
    copier.write({"notes.db": "30 rows", "uploads/photo": "photo", "a": "linked"})
    (copier.data / "b").hardlink_to(copier.data / "a")
    (copier.data / "uploads").chmod(0o770)
    (copier.data / "uploads/photo").chmod(0o666)
    subprocess.run(["chown", "-R", f"{owner}:{owner}", copier.data], check=True)
    copier.mounts.share(copier.data, refusal)
    original = describe(copier.data)
    copier.take_snapshot()
    copier.write({"notes.db": "5 rows", "a": "changed"})
    shutil.rmtree(copier.data / "uploads")
    copier.succeed("check_restore")
    copier.succeed("restore")
    assert describe(copier.data) == original


@pytest.mark.needs("bindfs")
@pytest.mark.parametrize(
    ("refusal", "owner", "mode"),
    [("--chmod-deny", 0, 0o4755), ("--chown-deny", 1000, 0o644), ("--rename-deny", 0, 0o755)],
)
def test_the_check_finds_a_file_that_a_share_would_not_take_back(copier, refusal, owner, mode):
    copier.write({"notes.db": "30 rows"})
    os.chown(copier.data / "notes.db", owner, 0)
    (copier.data / "notes.db").chmod(mode)
    copier.mounts.share(copier.data, refusal)
    code, errors = copier.run("stage")
    assert (code, f"owner {owner}:0 and the mode {mode:o} to /data" in errors) == (1, True), errors
    assert [each.name for each in copier.data.iterdir()] == ["notes.db"]


def test_a_file_keeps_the_acl_that_the_copier_may_not_write(copier):
    copier.write({"settings.ini": "old"})
    os.setxattr(file := copier.data / "settings.ini", "security.NTACL", b"\4\0\4\0")
    unprivileged = [shutil.which("setpriv"), "--bounding-set=-sys_admin"]
    for task in ("stage", "copy"):
        copier.succeed(task, before=unprivileged)
    copier.write({"settings.ini": "migrated"})
    copier.succeed("restore", before=unprivileged)
    assert (file.read_text(), os.getxattr(file, "security.NTACL")) == ("old", b"\4\0\4\0")


def test_a_restore_does_not_write_through_a_name_that_a_file_has_elsewhere(copier):
    copier.write({"rows": "old"})
    copier.take_snapshot()
    (copier.data / "rows").unlink()
    (copier.data / "rows").hardlink_to(copier.outside / "file")
    copier.succeed("restore")
    assert [each.read_text() for each in (copier.data / "rows", copier.outside / "file")] == ["old", "outside"]


def test_a_program_that_runs_is_replaced(copier):
    program = shutil.copy("/bin/true", copier.data / "program")
    copier.take_snapshot()
    with subprocess.Popen([shutil.copy("/bin/cat", program)], stdin=subprocess.PIPE):
        copier.succeed("restore")
    assert program.read_bytes() == (copier.snapshot / "1/program").read_bytes()


@pytest.mark.parametrize("is_written_again", [False, True])
def test_a_half_restored_file_is_finished_unless_somebody_has_written_to_it(copier, is_written_again):
    copier.write({"rows": "o" * MB})
    copier.take_snapshot()
    copier.write({"rows": "n" * MB})
    limit = "import resource\nrun = Restore.run\n"
    limit += "Restore.run = lambda self: (resource.setrlimit(resource.RLIMIT_FSIZE, (99_000, 99_000)), run(self))"
    assert copier.run("restore", prelude=limit) == (1, "/data/rows: File too large")
    if is_written_again:
        with (copier.data / "rows").open("r+") as file:
            file.write("acknowledged")
    code, _ = copier.run("restore")
    rows = (copier.data / "rows").read_text()
    assert (code, rows.startswith("acknowledged"), rows == "o" * MB) == (
        (DIFFERS, True, False) if is_written_again else (0, False, True)
    )


def test_a_restore_opens_only_the_files_that_have_changed(copier):
    copier.write({f"folder{number % 3}/file{number}": "old" for number in range(60)})
    original = describe(copier.data)
    copier.take_snapshot()
    copier.write({"folder1/file1": "new"})
    (copier.data / "folder2/file2").unlink()
    changed = describe(copier.data)
    copier.succeed("restore", prelude=COUNTS_OPENS)
    assert copier.report.changed == ("file1", "file2")
    assert (describe(copier.data), describe(copier.aside / "1")) == (original, changed)
    copier.succeed("check_restore", copy="aside")


def test_folders_that_are_nested_too_deeply_are_named_with_the_limit(copier):
    copier.write({"a/" * 249 + "rows": "old"})
    copier.take_snapshot()
    copier.write({"a/" * 249 + "rows": "new"})
    copier.succeed("restore")
    shutil.rmtree(copier.aside)
    copier.write({"b/" * 600 + "rows": "new"})
    cause = "/data/b/b has folders that are nested more than 250 deep: flatten or remove them"
    assert (copier.run("restore"), copier.run("stage", copy="next")) == ((UNTOUCHED, cause), (1, cause))
