"""SQLite connections and sessions.

Every statement goes through a session, which detects when SQLite has aborted the transaction (disk full, I/O error, out
of memory). Further statements would autocommit, so the session refuses them.
"""

import json
import os
import sqlite3
from collections.abc import Sequence
from pathlib import Path
from typing import Any
from urllib.parse import quote

from fleetwarden.domain.errors import Conflict, FleetError, Misconfigured, NotFound, Refused, StoreUnavailable
from fleetwarden.domain.identifiers import Micros
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Insertion, Row, Statement
from fleetwarden.store.sqlite.timekeeper import LocalTime

_BUSY_TIMEOUT_S = 5.0  # only an external program, such as the sqlite3 shell, can block us
_STATEMENTS_CACHED = 512
_NEWEST_NUMBER = (
    "SELECT max(coalesce((SELECT max(seq) FROM {table}), 0), "
    "coalesce((SELECT seq FROM sqlite_sequence WHERE name = '{table}'), 0), "
    "coalesce((SELECT floor FROM number_floors WHERE name = '{table}'), 0))"
)


def connect(path: Path, *, synchronous: str) -> sqlite3.Connection:
    """Open the write connection, creating the file if it is not there.  Raises Misconfigured if that cannot work."""
    try:
        os.close(os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600))  # contains token digests
        connection = _open(path)
    except (OSError, sqlite3.Error) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise Misconfigured(f"the database {path} cannot be opened: {reason}") from error
    try:
        _set_pragmas(connection, synchronous)
    except sqlite3.Error as error:
        connection.close()
        if error.sqlite_errorcode in {sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_CANTOPEN}:
            raise Misconfigured(f"{path} cannot be used as a database: {error}") from error
        raise translated(error, str(path)) from error
    except BaseException:
        connection.close()
        raise
    return connection


def connect_reader(path: Path) -> sqlite3.Connection:
    """Open a connection that can only read.  Raises StoreUnavailable; never makes an empty file."""
    try:
        connection = _open(path)
        connection.execute("PRAGMA query_only = ON")
        connection.execute("PRAGMA cache_size = -512")  # KiB: every commit empties a reader's cache
    except sqlite3.Error as error:
        raise translated(error, str(path)) from error
    return connection


def _open(path: Path) -> sqlite3.Connection:
    return sqlite3.connect(
        f"file:{quote(str(path))}?mode=rw",
        uri=True,
        timeout=_BUSY_TIMEOUT_S,
        isolation_level=None,
        check_same_thread=False,
        cached_statements=_STATEMENTS_CACHED,
    )


def _set_pragmas(connection: sqlite3.Connection, synchronous: str) -> None:
    [mode] = connection.execute("PRAGMA journal_mode = WAL").fetchone()
    if mode != "wal":
        raise Misconfigured(f"the file system does not allow SQLite's write-ahead log (it stays in mode {mode!r})")
    connection.execute(f"PRAGMA synchronous = {synchronous}")
    connection.execute("PRAGMA foreign_keys = ON")
    connection.execute("PRAGMA cache_size = -16384")  # KiB: a long list is one transaction, and must not spill


def empty_log(connection: sqlite3.Connection) -> Row:
    """Checkpoint and truncate the WAL. The result row starts with 1 if a reader blocked it."""
    connection.execute("PRAGMA busy_timeout = 0")
    try:
        row: Row = connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
    finally:
        connection.execute(f"PRAGMA busy_timeout = {round(_BUSY_TIMEOUT_S * 1000)}")
    return row


def is_io_error(error: BaseException) -> bool:
    """Whether this is an I/O error, as opposed to a full disk."""
    code = getattr(error, "sqlite_errorcode", 0)
    return bool(code & 0xFF == sqlite3.SQLITE_IOERR)


def translated(error: Exception, where: str) -> FleetError:
    """Translate a driver error into a FleetError."""
    if isinstance(error, OverflowError):
        return Refused(f"a number is too large for a column: {error}", code="unstorable")
    if isinstance(error, sqlite3.IntegrityError):
        code = error.sqlite_errorcode
        if code == sqlite3.SQLITE_CONSTRAINT_FOREIGNKEY:
            return NotFound(f"something that this record refers to does not exist ({error})")
        if code in {sqlite3.SQLITE_CONSTRAINT_UNIQUE, sqlite3.SQLITE_CONSTRAINT_PRIMARYKEY}:
            return Conflict(f"a conflicting record exists ({error})")
        return Refused(f"the database refuses this record: {error}", code="constraint")
    return StoreUnavailable(f"the database {where} cannot be used now: {str(error) or type(error).__name__}")


class SqliteSession(Session):
    """One transaction, or one savepoint of a group, on one connection."""

    def __init__(self, connection: sqlite3.Connection, time: LocalTime, where: str, *, writable: bool) -> None:
        super().__init__(writable=writable)
        self._connection = connection
        self._time = time
        self._where = where

    def limit_lock_waits(self, timeout_s: float) -> None:
        """Nothing to do: there is one writer."""

    def array(self, texts: Sequence[str]) -> str:
        return json.dumps(list(texts))

    def _run(self, statement: Statement, values: dict[str, Any]) -> list[Row]:
        sql = statement.sqlite
        try:
            if not self._connection.in_transaction and not self.writable:
                self._connection.execute("BEGIN")  # a read that only asks for the time needs no statement
            cursor = self._connection.execute(sql.text, sql.values(values))
            if isinstance(statement, Insertion):
                return [(cursor.lastrowid,)] if cursor.rowcount else []
            return cursor.fetchall()
        except (sqlite3.Error, MemoryError, OverflowError) as error:
            self.fault = translated(error, self._where)
            raise self.fault from error

    def _run_many(self, statement: Statement, values: Sequence[dict[str, Any]]) -> int:
        sql = statement.sqlite
        try:
            return self._connection.executemany(sql.text, [sql.values(params) for params in values]).rowcount
        except (sqlite3.Error, MemoryError, OverflowError) as error:
            self.fault = translated(error, self._where)
            raise self.fault from error

    def _take_numbers(self, table: str, count: int) -> Sequence[int]:
        """Allocate above all current and deleted rows and the epoch floor. Safe because there is one writer."""
        try:
            [(newest,)] = self._connection.execute(_NEWEST_NUMBER.format(table=table)).fetchall()
        except (sqlite3.Error, MemoryError) as error:
            self.fault = translated(error, self._where)
            raise self.fault from error
        return range(newest + 1, newest + 1 + count)

    def _read_now(self) -> Micros:
        return self._time.read()

    def _lock_admission(self, exclusive: bool) -> None:
        """Nothing to do: there is one writer."""
