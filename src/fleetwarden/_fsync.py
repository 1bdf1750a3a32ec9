"""Durable and atomic writes, for the store and the adapters, which may not import each other."""

import errno
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO


def fsync_path(path: Path) -> None:
    """Make a file's content, or a folder's entries, durable. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


@contextmanager
def atomic_write(path: Path, *, mode: int = 0o600, concurrent: bool = False) -> Iterator[BinaryIO]:
    """Open a temporary file that durably replaces `path` if the block succeeds. Raises OSError.

    The umask applies to `mode`. The temporary file is `.NAME.new`, so the next write removes what a crash has left.
    Writers that hold no common lock set `concurrent`, and each gets its own `.NAME.RANDOM.new`.
    """
    temporary = path.with_name(f".{path.name}.new")
    if concurrent:
        descriptor, name = tempfile.mkstemp(".new", f".{path.name}.", path.parent)
        os.close(descriptor)
        temporary = Path(name)
    temporary.unlink(missing_ok=True)  # a leftover may have another mode, or be a link
    try:
        with open(temporary, "xb", opener=lambda file, flags: os.open(file, flags, mode)) as file:
            yield file
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(path)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise
    try:
        fsync_path(path.parent)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.EACCES):  # a shared or write-only folder cannot be synced
            raise
