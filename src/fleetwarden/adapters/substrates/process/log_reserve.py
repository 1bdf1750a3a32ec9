"""Keeps service logs out of the disk space that the store needs.

Rotation bounds each log but not their sum, and it needs free space for its copy. Trimming needs none.
"""

import os
import re
from contextlib import suppress
from pathlib import Path

import structlog

from fleetwarden.adapters.disk import disk_space

log = structlog.get_logger(__name__)
TAIL_BYTES = 64 << 10  # kept of a current log, for `logs` and incidents
_LOG = re.compile(r".+-\d+\.log(?P<backup>\.\d+)?", re.ASCII)


def keep_reserve(folder: Path) -> None:
    """Restore the reserve: delete backups, oldest first, then cut current logs to their tails, largest first."""
    try:
        deficit = disk_space(folder).reserve_deficit
        if not deficit or folder.stat().st_dev != folder.parent.stat().st_dev:
            return
        files = _files_to_trim(folder)
    except OSError:  # no folder yet
        return
    for path, size in files:
        with suppress(OSError):
            if path.suffix == ".log":
                _truncate_to_tail(path)
                deficit -= size - TAIL_BYTES
            else:
                path.unlink()
                deficit -= size
            log.warning("service log trimmed: the disk is nearly full", file=path.name)
        if deficit <= 0:
            return


def _files_to_trim(folder: Path) -> list[tuple[Path, int]]:
    """The files to trim, in order, with their sizes."""
    backups, current = [], []
    with os.scandir(folder) as entries:
        for entry in entries:
            if (match := _LOG.fullmatch(entry.name)) and entry.is_file(follow_symlinks=False):
                status = entry.stat()
                if match["backup"]:
                    backups.append((status.st_mtime_ns, entry.name, status.st_size))
                elif status.st_size > 2 * TAIL_BYTES:
                    current.append((-status.st_size, entry.name, status.st_size))
    return [(folder / name, size) for _, name, size in (*sorted(backups), *sorted(current))]


def _truncate_to_tail(path: Path) -> None:
    with path.open("a+b", buffering=0) as file:
        file.seek(-TAIL_BYTES, os.SEEK_END)
        tail = file.read(TAIL_BYTES)
        file.truncate(0)
        file.write(tail.partition(b"\n")[2] or tail)
