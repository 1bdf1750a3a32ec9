"""Proof that an earlier plane on this machine has died.

Each plane locks a file that names it. The kernel releases the lock however the process ends, so unlike a pid it holds
across reboots and pid namespaces. A missing or unreadable file proves nothing.
"""

import contextlib
import fcntl
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

_HOLDER_BYTES_MAX = 1024


class LivenessLock:
    """The lock of one plane, among those in `folder`. Raises OSError if it cannot be taken."""

    def __init__(self, folder: Path, holder: str) -> None:
        folder.mkdir(mode=0o750, parents=True, exist_ok=True)
        self._descriptor, name = tempfile.mkstemp(suffix=".lock", dir=folder)
        self._path = Path(name)
        fcntl.flock(self._descriptor, fcntl.LOCK_EX)
        os.write(self._descriptor, holder.encode())  # after the lock: an empty file names nobody

    @contextlib.contextmanager
    def dead(self) -> Iterator[set[str]]:
        """Yield the planes that died without releasing their lock.

        Their lock files are deleted if the `with` block succeeds.
        """
        found = {path: holder for path in self._path.parent.glob("*.lock") if (holder := _dead_holder(path))}
        yield set(found.values())
        for path in found:
            path.unlink(missing_ok=True)

    def release(self) -> None:
        """Call only once this plane has no call in flight."""
        with contextlib.suppress(OSError):
            self._path.unlink()
        os.close(self._descriptor)


def _dead_holder(path: Path) -> str:
    try:
        with path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            return file.read(_HOLDER_BYTES_MAX).decode(errors="replace")
    except OSError:
        return ""
