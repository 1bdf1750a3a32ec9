"""Instance log files with copy-and-truncate rotation.

Stdout and stderr go directly to an append-mode file, because a pipe would give the service SIGPIPE once the plane
exits. The process never reopens the file, so rotation copies and truncates it. Output between the last copy and the
truncation is lost; repeating the copy until it catches up reduces that gap to microseconds.
"""

import contextlib
import os
import shutil
from collections.abc import Callable, Iterable
from pathlib import Path
from threading import Event, Lock, Thread
from typing import BinaryIO

import structlog

from fleetwarden.adapters.substrates.process.log_reserve import keep_reserve
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
_CATCH_UP_ROUNDS_MAX = 10
_SWEEP_EVERY = 5  # rounds of rotation
_FEW_FILES = 100  # up to this many are all checked in every round
_CHUNK_BYTES = 1 << 20


def log_name(service: str, index: int) -> str:
    return f"{service}-{index}.log"


class Logs:
    """Log files named `<service>-<index>.log` in one folder, with `.1` as the latest backup.

    A file over `bytes_max` (at least 1024) is rotated. Sizes are checked every `interval_s`, so a fast writer can
    overshoot. Among more than 100 files, those that had not grown at the last sweep wait for the next, every fifth
    round. `kept` (1 to 100) is the number of backups per instance.
    """

    def __init__(
        self,
        clock: Clock,
        folder: Path,
        *,
        bytes_max: int,
        kept: int,
        interval_s: float = 1.0,
        writers: Callable[[], Iterable[tuple[str, int, int]]] = tuple,
    ) -> None:
        if bytes_max < 1024 or not 1 <= kept <= 100:
            raise Misconfigured(
                f"log rotation at {bytes_max} bytes with {kept} kept files",
                hint="at least 1024 bytes, and 1 to 100 kept files",
            )
        self.folder = folder
        self._clock = clock
        self._bytes_max = bytes_max
        self._kept = kept
        self._writers = writers
        self._interval_s = interval_s
        self._closing = Event()
        self._lock = Lock()
        self._failing: set[str] = set()
        self._sizes: dict[str, int] = {}  # by file name, at the last sweep
        self._growing: list[str] = []
        self._listed: dict[str, int] = {}  # inodes by file name, at the last sweep
        self._outputs: dict[tuple[str, int, int], int] = {}  # by writer: the inode of its stdout
        self._thread: Thread | None = None

    def path(self, service: str, index: int) -> Path:
        """Return the path of the slot's log, which is the same across restarts."""
        return self.folder / log_name(service, index)

    def with_backups(self, service: str, index: int) -> list[Path]:
        """The paths of that slot's log and of its backups, newest first. They need not exist."""
        path = self.path(service, index)
        return [path, *(path.with_name(f"{path.name}.{number}") for number in range(1, self._kept + 1))]

    def ready(self) -> None:
        """Create the folder and start rotation. Raises OSError."""
        self.folder.mkdir(mode=0o750, parents=True, exist_ok=True)
        self.watch()

    def watch(self) -> None:
        """Start the rotation thread, unless it runs."""
        with self._lock:
            if self._thread is None and not self._closing.is_set():
                self._thread = Thread(target=self._rotate_until_closed, name="log-rotation", daemon=True)
                self._thread.start()

    def close(self) -> None:
        """Stop rotating. Processes keep writing to their files."""
        self._closing.set()
        if self._thread is not None:
            self._thread.join(timeout=5)

    def rotate(self) -> int:
        """Rotate oversized files and return the count. A failure is logged once and the file is skipped."""
        try:
            names = [name for name in os.listdir(self.folder) if name.endswith(".log")]  # noqa: PTH208 - Path is slower
        except OSError:  # no folder yet, or descriptors are exhausted
            names = []
        self._listed = {}
        before, sizes = self._sizes, self._rotate_oversized(names)
        oversized = {name for name, size in sizes.items() if size > self._bytes_max}
        self._growing = [name for name, size in sizes.items() if size != before.get(name, 0) or name in oversized]
        self._sizes = sizes
        return len(oversized)

    def _rotate_oversized(self, names: Iterable[str]) -> dict[str, int]:
        """Rotate these files if they are oversized. Return the sizes that they had, omitting failures."""
        sizes, folder = {}, str(self.folder)
        for name in names:
            try:
                status = os.stat(f"{folder}/{name}")  # noqa: PTH116 - Path would triple the cost of this loop
                size, self._listed[name] = status.st_size, status.st_ino
                if size > self._bytes_max:
                    self._rotate(self.folder / name)
                sizes[name] = size
                self._failing.discard(name)
            except FileNotFoundError:
                continue
            except OSError as error:
                if name not in self._failing:
                    log.warning("log not rotated", file=name, error=str(error))
                self._failing.add(name)
        return sizes

    def recover_deleted(self) -> None:
        """Move output out of deleted and oversized renamed log files, which grow for as long as their process runs.

        A writer whose open file was listed by the last `rotate` needs no check, since an open file keeps its inode.
        """
        before, self._outputs = self._outputs, {}
        for writer in self._writers():
            service, index, pid = writer
            if (inode := before.get(writer)) is not None and inode == self._listed.get(log_name(service, index)):
                self._outputs[writer] = inode
                continue
            with contextlib.suppress(OSError):
                output, path = Path(f"/proc/{pid}/fd/1"), self.path(service, index)
                status, name = output.stat(), str(output.readlink())
                self._outputs[writer] = status.st_ino
                moved = name != str(path.resolve()) and name.startswith(str(path.resolve()))  # or ends in "(deleted)"
                if moved and (not status.st_nlink or status.st_size > self._bytes_max):
                    self.folder.mkdir(mode=0o750, exist_ok=True)
                    path.touch(mode=0o640)
                    with output.open("r+b") as source, path.open("ab") as target:
                        _catch_up(source, target)
                        source.truncate(0)

    def _rotate_until_closed(self) -> None:
        rounds = 0
        while not self._clock.wait(self._closing, self._interval_s):
            rounds += 1
            keep_reserve(self.folder)
            sweep = rounds % _SWEEP_EVERY == 0
            if sweep or len(self._sizes) <= _FEW_FILES:
                self.rotate()
            else:
                self._rotate_oversized(self._growing)
            if sweep:
                self.recover_deleted()

    def _rotate(self, path: Path) -> None:
        """Install the backup before truncating, so that a crash duplicates lines instead of losing them."""
        copy = path.with_name(f".{path.name}.copy")
        with path.open("r+b") as source, copy.open("wb") as target:
            try:
                _catch_up(source, target)
                self._shift_backups(path, copy)
            except OSError:
                copy.unlink(missing_ok=True)
                raise
            _catch_up(source, target)
            os.ftruncate(source.fileno(), 0)

    def _shift_backups(self, path: Path, newest: Path) -> None:
        """Renumber the backups: `.1` becomes `.2` and so on, and `newest` becomes `.1`. The oldest is lost."""
        for number in range(self._kept - 1, 0, -1):
            older = path.with_name(f"{path.name}.{number}")
            if older.exists():
                older.replace(path.with_name(f"{path.name}.{number + 1}"))
        newest.replace(path.with_name(f"{path.name}.1"))


def _catch_up(source: BinaryIO, target: BinaryIO) -> None:
    """Copy newly appended data until caught up, for a bounded number of rounds."""
    for _ in range(_CATCH_UP_ROUNDS_MAX):
        if os.fstat(source.fileno()).st_size <= source.tell():
            break
        shutil.copyfileobj(source, target, _CHUNK_BYTES)
        target.flush()
