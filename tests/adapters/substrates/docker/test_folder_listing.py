"""The listing of a data folder, by this machine's shell and tools."""

import os

from fleetwarden.adapters.substrates.docker.workloads.folder_listing import (
    Listing,
    _run,
    list_command,
    parse_listing,
)


def listing(path, wanted=(), skipped=()):
    return parse_listing(_run(list_command(str(path), wanted, skipped)))


def test_file_names_stay_text(tmp_path):
    names = ["-n", "*", "a b", "$(touch made)", "für 'später'", ".hidden", "back\\slash", "ends in ."]
    for name in names:
        (tmp_path / name).write_text("abc")
        os.utime(tmp_path / name, ns=(0, 5_000_007_000))
    (tmp_path / "two\nlines").touch()
    assert listing(tmp_path, names).files == dict.fromkeys(names, (3, 5_000_007))


def test_a_large_folder_is_sampled_with_its_top_level_and_wanted_files(tmp_path):
    (tmp_path / "media").mkdir()
    for name in ("app.db", *(f"media/{number}" for number in range(500))):
        (tmp_path / name).touch()
    files = listing(tmp_path, ["media/250", "gone"]).files
    assert (list(files)[:2], len(files) < 50) == (["media/250", "app.db"], True)


def test_a_nested_mount_is_left_out(tmp_path):
    for name in ("disk[1]", "disk1"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "photo").touch()
    assert list(listing(tmp_path, skipped=["disk[1]"]).files) == ["disk1/photo"]


def test_an_empty_folder_differs_from_a_file_a_missing_folder_and_a_partial_listing(tmp_path):
    assert listing(tmp_path)[2:] == (tmp_path.stat().st_mtime_ns // 1000, {})
    (tmp_path / "file").touch()
    assert (listing(tmp_path / "file"), listing(tmp_path / "gone")) == (Listing(), None)
    assert parse_listing(_run(list_command(str(tmp_path), (), ()))[:-10]) is None
