"""A SQLite store that is reused between histories.

Opening a store and preparing its statements costs as much as a short history, so each process keeps one and empties it
in between. Its in-memory state (the time) is reset too.
"""

import atexit
import os
import shutil
import tempfile
from functools import cache
from pathlib import Path

from fleetwarden.ports.system import Clock
from fleetwarden.store.factory import open_store
from fleetwarden.store.sqlite.engine import SqliteStore
from fleetwarden.store.sqlite.timekeeper import LocalTime
from tests.histories.protocol import trace
from tests.histories.protocol.scheduler import SimClock

__all__ = ["Engine", "give_back", "lend"]


class Engine:
    """A store and its file."""

    def __init__(self, path: Path) -> None:
        self.path = path
        opened = open_store(str(path), SimClock(), synchronous_off=True)
        assert isinstance(opened, SqliteStore)
        self.store = opened

    def begin(self, clock: Clock) -> None:
        """Reset the store to empty, on this clock."""
        trace.empty(self.store._connection)
        self.store._clock = clock
        self.store._persisted = 0
        self.store.time = LocalTime(clock)

    def close(self) -> None:
        self.store.close()
        for suffix in ("", "-wal", "-shm", ".lock"):
            Path(f"{self.path}{suffix}").unlink(missing_ok=True)


_idle: list[Engine] = []


def lend() -> Engine:
    """Borrow an engine for one history. Return it afterwards, or close it after an error."""
    if _idle:
        return _idle.pop()
    path = _folder() / f"{os.getpid()}-{len(list(_folder().iterdir()))}.db"
    shutil.copyfile(_template(), path)
    return Engine(path)


def give_back(engine: Engine) -> None:
    _idle.append(engine)


@cache
def _folder() -> Path:
    """The folder for databases, in memory if possible."""
    shared = Path("/dev/shm")
    made = Path(tempfile.mkdtemp(prefix="fleetwarden-sim-", dir=shared if shared.is_dir() else None))
    atexit.register(_clean_up, made)
    return made


def _clean_up(folder: Path) -> None:
    while _idle:
        _idle.pop().close()
    shutil.rmtree(folder, ignore_errors=True)


@cache
def _template() -> Path:
    """A migrated database with triggers, made once per process."""
    path = _folder() / "template.db"
    open_store(str(path), SimClock(), synchronous_off=True).close()
    trace.install(path)
    return path
