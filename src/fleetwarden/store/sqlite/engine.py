"""SQLite store: one process, one write connection, group commits.

A lone transaction is BEGIN IMMEDIATE … COMMIT. In a group, each has a savepoint and rolls back on its own, and all
return after the shared COMMIT. If that fails, or SQLite aborts the transaction, every job gets the error, including
refused ones, whose refusal may depend on another job's writes. After an I/O error during COMMIT the file's content is
unknown, so the store refuses all calls until the plane restarts.

Readers use short transactions on separate connections and never wait for the writer.
"""

import os
import sqlite3
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import cast

from fleetwarden.domain.errors import FleetError, Misconfigured, StoreUnavailable
from fleetwarden.ports.stores import StoreHealth, Tx
from fleetwarden.ports.system import Clock
from fleetwarden.store import migrate
from fleetwarden.store.repositories.runtime.metadata import NEWEST_TIME, PUT_FACT
from fleetwarden.store.sql.columns import document
from fleetwarden.store.sql.commit_hooks import SlowTransactions, release_all
from fleetwarden.store.sql.pool import Pool
from fleetwarden.store.sqlite.commit_queue import CommitQueue, Job
from fleetwarden.store.sqlite.lock import Ownership
from fleetwarden.store.sqlite.session import (
    SqliteSession,
    connect,
    connect_reader,
    empty_log,
    is_io_error,
    translated,
)
from fleetwarden.store.sqlite.timekeeper import LocalTime
from fleetwarden.store.transaction import Nesting, Transaction

READERS_MAX = 16
READER_WAIT_S = 10.0
WAL_BYTES_MAX = 16 * 1024 * 1024  # a larger WAL is truncated when idle
CHECKPOINT_RETRY_S = 2.0
SHRINK_S = 60.0
_RESTART = "restart the plane to read the file's actual state"


def outdated_sqlite() -> Misconfigured | None:
    """The error to report if Python's SQLite lacks STRICT tables."""
    if sqlite3.sqlite_version_info >= (3, 37):
        return None
    return Misconfigured(
        f"SQLite 3.37 or newer is required, and this Python has {'.'.join(map(str, sqlite3.sqlite_version_info))}",
        hint="use a Python from uv or conda-forge, the container image, or PostgreSQL (FLEET_STORE_URL)",
    )


class SqliteStore:
    """Implements `ports.stores.Store` on the database file `path`, which it owns until `close`.

    `synchronous_off` gives up durability across power loss (not across a kill) for speed: for simulations only.
    Raises Misconfigured: owned by another process, no database, a schema of a newer version.
    """

    def __init__(self, path: Path, clock: Clock, *, synchronous_off: bool = False) -> None:
        if error := outdated_sqlite():
            raise error
        self._path = path.resolve()
        self._clock = clock
        self.time = LocalTime(clock)
        self._nesting = Nesting()
        self._slow = SlowTransactions()
        self.on_commit: Callable[[str], None] = lambda _: None  # called with the name of each committed transaction
        self._closed = False
        self._broken = ""
        self._checkpoint_at = self._shrink_at = 0.0  # monotonic
        self._ownership = Ownership(self._path, clock.now())
        try:
            self._connection = connect(self._path, synchronous="OFF" if synchronous_off else "FULL")
            try:
                self._ready()
            except BaseException:
                self._connection.close()
                raise
        except BaseException:
            self._ownership.release()
            raise
        self._readers: Pool[sqlite3.Connection] = Pool(
            lambda: connect_reader(self._path),
            sqlite3.Connection.close,
            size=READERS_MAX,
            wait_s=READER_WAIT_S,
        )
        self._queue = CommitQueue(self._run_group, self._rest)

    def _ready(self) -> None:
        try:
            migrate.ensure_sqlite(self._connection, str(self._path))
            self._persisted = self.time.load(self._connection)
        except sqlite3.Error as error:
            raise translated(error, str(self._path)) from error

    def announce(self, url: str, config: str = "") -> None:
        """Record this plane's URL and configuration folder in the lock file."""
        self._ownership.announce(url, config)

    def transact[T](self, name: str, fn: Callable[[Tx], T]) -> T:
        self._nesting.refuse()
        job = Job(name, fn)
        self._queue.submit(job)
        if job.error is not None:
            raise job.error
        release_all(name, job.releases)
        self.on_commit(name)
        return cast(T, job.value)

    def read[T](self, fn: Callable[[Tx], T]) -> T:
        self._nesting.refuse()
        self._refuse_if_broken()
        connection = self._readers.take()
        session = SqliteSession(connection, self.time, str(self._path), writable=False)
        reusable = False
        try:
            with self._nesting.inside():
                value = fn(Transaction(session))
            if session.fault is not None:
                raise session.fault
            return value
        finally:
            session.end()
            with suppress(sqlite3.Error):
                if connection.in_transaction:
                    connection.execute("ROLLBACK")
                reusable = True
            self._readers.give_back(connection, sound=reusable)

    def health(self) -> StoreHealth:
        try:
            self.read(lambda tx: tx.facts.get(NEWEST_TIME))
        except FleetError as error:
            return StoreHealth(dialect="sqlite", reachable=False, detail=str(error), slow_transactions=self._slow.count)
        return StoreHealth(
            dialect="sqlite",
            reachable=True,
            wal_bytes=self._wal_bytes(),
            slow_transactions=self._slow.count,
        )

    def close(self) -> None:
        """Drain queued jobs, close the file and release the lock. Idempotent."""
        if self._closed:
            return
        self._closed = True
        self._queue.close()
        self._readers.close()
        self._connection.close()
        self._ownership.release()

    def _run_group(self, jobs: Sequence[Job]) -> None:
        began = self._clock.monotonic()
        try:
            self._refuse_if_broken()
            self._execute(self._connection, "BEGIN IMMEDIATE")
            newest = self._run_jobs(jobs)
            if any(job.error is None for job in jobs):
                self._commit(newest)
            else:
                self._execute(self._connection, "ROLLBACK")
        except _GroupLost as lost:
            self._fail_group(jobs, lost.error)
        except FleetError as error:
            self._fail_group(jobs, error)
        except BaseException as error:
            self._fail_group(jobs, StoreUnavailable(f"the transaction was interrupted: {type(error).__name__}"))
            raise
        held_s = self._clock.monotonic() - began
        commit_s = held_s - sum(job.spent_s for job in jobs)
        for job in jobs:
            self._slow.note(job.name, job.spent_s + commit_s)

    def _run_jobs(self, jobs: Sequence[Job]) -> int:
        """Run the jobs, with savepoints if there are several. Return the latest time used by a successful one."""
        newest, grouped = 0, len(jobs) > 1
        for job in jobs:
            if grouped:
                self._execute(self._connection, "SAVEPOINT job")
            began = self._clock.monotonic()
            session = self._run_job(job)
            job.spent_s = self._clock.monotonic() - began
            if not self._connection.in_transaction:
                raise _GroupLost(session.fault or StoreUnavailable("the database ended the transaction"))
            if job.error is None:
                job.releases = session.releases
                newest = max(newest, session.dated or 0)
            elif grouped:
                self._execute(self._connection, "ROLLBACK TO job")
            if grouped:
                self._execute(self._connection, "RELEASE job")
        return newest

    def _run_job(self, job: Job) -> SqliteSession:
        session = SqliteSession(self._connection, self.time, str(self._path), writable=True)
        try:
            with self._nesting.inside():
                job.value = job.fn(Transaction(session))
                session.flush()
            job.error = session.fault  # swallowed by fn: it must not be committed
        except BaseException as error:  # noqa: BLE001 -- handed over to the job's own caller
            job.error = error
        finally:
            session.end()
        return session

    def _commit(self, newest: int) -> None:
        facts = self.time.unsaved()
        if newest > self._persisted:
            facts[NEWEST_TIME] = document("newest time", newest)
        for name, value in facts.items():
            body = {"name": name, "value": value, "at": max(self._persisted, newest)}
            self._execute(self._connection, PUT_FACT.sqlite.text, PUT_FACT.sqlite.values(body))
        try:
            self._connection.execute("COMMIT")
        except (sqlite3.Error, MemoryError) as error:
            if is_io_error(error):
                self._broken = f"a commit to {self._path} failed ({error}), so its content is unknown"
            raise translated(error, str(self._path)) from error
        self._persisted = max(self._persisted, newest)
        self.time.saved(facts)

    def _fail_group(self, jobs: Sequence[Job], error: FleetError) -> None:
        """Fail every job in the group and roll back, or mark the store broken if that is impossible."""
        try:
            if self._connection.in_transaction:
                self._connection.execute("ROLLBACK")
        except sqlite3.Error as failed:
            self._broken = self._broken or f"a rollback in {self._path} failed ({failed})"
        for job in jobs:
            job.value, job.releases = None, ()
            job.error = self._lost_commit_error(job.name, error)

    def _lost_commit_error(self, name: str, error: FleetError) -> StoreUnavailable:
        if self._broken:
            lost = StoreUnavailable(f"whether {name!r} was kept is not known: {self._broken}", hint=_RESTART)
        else:
            lost = StoreUnavailable(f"nothing was kept of {name!r}: {error.message}", hint=error.hint)
        lost.__cause__ = error
        return lost

    def _rest(self) -> None:
        self._shrink_cache()
        self._truncate_wal()

    def _shrink_cache(self) -> None:
        """Periodically free the writer's page cache, which would otherwise grow to its large limit."""
        if (now := self._clock.monotonic()) >= self._shrink_at:
            self._shrink_at = now + SHRINK_S
            with suppress(sqlite3.Error):
                self._connection.execute("PRAGMA shrink_memory")

    def _truncate_wal(self) -> None:
        """Checkpoint and truncate a large WAL. If a reader blocks it, back off."""
        if self._wal_bytes() <= WAL_BYTES_MAX or self._clock.monotonic() < self._checkpoint_at:
            return
        try:
            [busy, *_] = empty_log(self._connection)
        except sqlite3.Error:
            busy = 1  # the WAL is intact; the next commit will reveal a disk fault
        self._checkpoint_at = self._clock.monotonic() + (CHECKPOINT_RETRY_S if busy else 0.0)

    def _wal_bytes(self) -> int:
        try:
            return os.stat(f"{self._path}-wal").st_size  # noqa: PTH116 -- after every commit: cheaper than a Path
        except OSError:
            return 0

    def _execute(
        self, connection: sqlite3.Connection, sql: str, values: Sequence[object] | dict[str, object] = ()
    ) -> None:
        try:
            connection.execute(sql, values)
        except (sqlite3.Error, MemoryError) as error:
            raise translated(error, str(self._path)) from error

    def _refuse_if_broken(self) -> None:
        if self._broken:
            raise StoreUnavailable(self._broken, hint=_RESTART)


class _GroupLost(Exception):
    """SQLite aborted the transaction during a job. Overrides that job's own result."""

    def __init__(self, error: FleetError) -> None:
        super().__init__(str(error))
        self.error = error
