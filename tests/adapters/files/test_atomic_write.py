"""An atomic write replaces the whole file or nothing."""

import pytest

from fleetwarden._fsync import atomic_write


def contents(folder):
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def test_a_failed_write_keeps_the_old_content_and_leaves_no_file(tmp_path):
    (tmp_path / "a").write_bytes(b"old")
    with pytest.raises(TypeError), atomic_write(tmp_path / "a") as file:
        file.writelines([b"half", None])
    assert contents(tmp_path) == {"a": b"old"}


def test_the_leftover_of_a_crash_is_removed_and_does_not_pass_on_its_mode(tmp_path):
    (tmp_path / ".a.new").write_bytes(b"leftover")
    (tmp_path / ".a.new").chmod(0o644)
    with atomic_write(tmp_path / "a") as file:
        file.write(b"new")
    assert contents(tmp_path) == {"a": b"new"}
    assert (tmp_path / "a").stat().st_mode & 0o777 == 0o600


def test_concurrent_writers_do_not_mix_their_content(tmp_path):
    with atomic_write(tmp_path / "a", concurrent=True) as slow:
        slow.write(b"slow")
        with atomic_write(tmp_path / "a", concurrent=True) as fast:
            fast.write(b"the faster one")
        assert (tmp_path / "a").read_bytes() == b"the faster one"
    assert contents(tmp_path) == {"a": b"slow"}
