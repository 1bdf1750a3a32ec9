"""Free space of a file system, with the thresholds for the plane's warning and its reserve."""

import os
import shutil
from pathlib import Path
from typing import NamedTuple

RESERVE_BYTES, WARNING_BYTES = 64 << 20, 512 << 20


class DiskSpace(NamedTuple):
    """Sizes in bytes. On a small file system, the thresholds are shares of its size."""

    total: int
    free: int
    privileged: int = 0  # further space that this process may use, being root

    @property
    def is_low(self) -> bool:
        return self.free < min(WARNING_BYTES, self.total // 4)

    @property
    def reserve_deficit(self) -> int:
        """The bytes to free in order to restore the reserve."""
        return max(0, min(RESERVE_BYTES, self.total // 8) - self.free - self.privileged)


def disk_space(folder: Path) -> DiskSpace:
    """Return the size and free space of the file system that contains the folder. Raises OSError."""
    usage = shutil.disk_usage(folder)
    return DiskSpace(usage.total, usage.free, usage.total - usage.used - usage.free if os.geteuid() == 0 else 0)
