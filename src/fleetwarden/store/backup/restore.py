"""Restoring a store from a backup, and moving a store to PostgreSQL.

Both leave exactly one usable store. A restore is prepared under a temporary name, with its new epoch, and then replaces
the old file, which is kept. A move marks the source as unusable, and the target stays unusable until the move finishes.
Rerunning an interrupted command completes it.
"""

import os
import shutil
import sqlite3
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from pathlib import Path

from fleetwarden._fsync import fsync_path
from fleetwarden.domain.errors import Conflict, FleetError, Misconfigured, StoreUnavailable
from fleetwarden.ports.stores import Tx
from fleetwarden.ports.system import Clock
from fleetwarden.store import migrate
from fleetwarden.store.backup import rows
from fleetwarden.store.backup.archive import Manifest, read_manifest
from fleetwarden.store.backup.rows import BACKUP_TABLE, TableSum
from fleetwarden.store.repositories.runtime.epochs import MOVED
from fleetwarden.store.sqlite.engine import SqliteStore
from fleetwarden.store.sqlite.lock import Ownership, lock_path
from fleetwarden.store.sqlite.session import translated
lazy from fleetwarden.store.backup import postgresql

_COMPANIONS = ("-wal", "-shm", "-journal")


def schema_of(database: Path) -> str | None:
    """Return a file's schema revision, or None, without opening it as a store. Raises StoreUnavailable."""
    if not database.is_file():
        return None
    try:
        with closing(_reader(database)) as connection:
            return migrate.sqlite_revision(connection)
    except sqlite3.Error as error:
        raise translated(error, str(database)) from error


def _reader(database: Path) -> sqlite3.Connection:
    connection = sqlite3.connect(f"{database.absolute().as_uri()}?mode=rw", uri=True, isolation_level=None)
    connection.execute("PRAGMA query_only = ON")
    return connection


def holds_rows(database: Path) -> bool:
    """Whether the file contains any rows. An unreadable file counts as non-empty."""
    if not database.exists() or not database.stat().st_size:
        return False
    try:
        with closing(_reader(database)) as connection:
            tables = rows.tables_of(connection)
            return any(next(rows.rows_of(connection, table), None) is not None for table in tables)
    except sqlite3.Error:
        return True


def highest_numbers(database: Path) -> Mapping[str, int]:
    """Return the highest sequence number or token in each table; empty if the file is unreadable."""
    highest: dict[str, int] = {}
    if not database.exists():
        return highest
    with suppress(sqlite3.Error, FleetError), closing(_reader(database)) as connection:
        for table in rows.tables_of(connection):
            for name in {"seq", "token"} & set(table.names):
                query = f'SELECT coalesce(max("{name}"), 0) FROM "{table.table}"'  # noqa: S608 -- the file's own names
                found = int(connection.execute(query).fetchone()[0])
                highest[table.table] = max(highest.get(table.table, 0), found)
        for table_name, floor in connection.execute("SELECT name, floor FROM number_floors").fetchall():
            highest[table_name] = max(highest.get(table_name, 0), int(floor))
    return highest


def moved_away(database: Path) -> bool:
    """Whether this store is marked as copied to another one.  False where that cannot be read."""
    if not database.exists():
        return False
    with suppress(sqlite3.Error), closing(_reader(database)) as connection:
        return connection.execute("SELECT 1 FROM facts WHERE name = ?", [MOVED]).fetchone() is not None
    return False


def restore_sqlite(
    file: Path, database: Path, clock: Clock, begin: Callable[[Tx], None], *, replace: bool, kept: Path
) -> Manifest:
    """Replace a database with a backup. `begin` writes the new epoch, and the old file moves to `kept`.

    Raises Misconfigured (not a backup, newer schema, database in use), Conflict (not empty and `replace` is false) or
    StoreUnavailable (corrupt).
    """
    ownership = Ownership(database, clock.now())
    try:
        if holds_rows(database) and not replace:
            raise Conflict(f"{database} is not empty", code="not_empty")
        scratch = database.with_name(f".{database.name}.restoring")
        manifest = _made_ready(file, scratch, clock, begin)
        try:
            if database.exists():
                _set_aside(database, kept)
            scratch.replace(database)
        finally:
            _remove(scratch)
        fsync_path(database.parent)
        return manifest
    finally:
        ownership.release()


def restore_postgresql(
    file: Path, url: str, folder: Path, clock: Clock, begin: Callable[[Tx], None], *, replace: bool
) -> Manifest:
    """Restore a backup into PostgreSQL through a temporary file in `folder`. Raises like `restore_sqlite`."""
    scratch = folder / f".restoring.{os.getpid()}"
    try:
        manifest = _made_ready(file, scratch, clock, begin)
        postgresql.load(scratch, url, replace=replace)
        return manifest
    finally:
        _remove(scratch)


def _made_ready(file: Path, scratch: Path, clock: Clock, begin: Callable[[Tx], None]) -> Manifest:
    """Copy a backup to `scratch`, migrate it and start its new epoch."""
    _remove(scratch)
    read_manifest(file)
    try:
        os.close(os.open(scratch, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))
        shutil.copyfile(file, scratch)
        manifest = read_manifest(scratch)  # verify the copy as well as the source
        with closing(sqlite3.connect(scratch, isolation_level=None)) as connection:
            connection.execute(f"DROP TABLE {BACKUP_TABLE}")
        store = SqliteStore(scratch, clock)
        try:
            store.transact("begin_epoch", begin)
        finally:
            store.close()
    except OSError as error:
        _remove(scratch)
        raise StoreUnavailable(f"{scratch} cannot be written: {error.strerror}") from error
    except BaseException:
        _remove(scratch)
        raise
    return manifest


def _set_aside(database: Path, kept: Path) -> None:
    """Preserve the old database file as `kept`, so that its WAL is not applied to the restored file.

    The database path exists throughout, so a plane that starts meanwhile finds the old store and the lock.
    """
    with suppress(sqlite3.Error), closing(sqlite3.connect(database, isolation_level=None)) as connection:
        connection.execute("PRAGMA journal_mode = DELETE")  # checkpoints the WAL
    for companion in _COMPANIONS:  # left over only where the file could not be read
        there = database.with_name(database.name + companion)
        if there.exists():
            there.replace(kept.with_name(kept.name + companion))
    try:
        os.link(database, kept)
    except OSError:
        shutil.copyfile(database, kept)
    kept.chmod(0o600)


def _remove(scratch: Path) -> None:
    for path in (scratch, *(scratch.with_name(scratch.name + end) for end in _COMPANIONS), lock_path(scratch)):
        path.unlink(missing_ok=True)


def move_to_postgresql(
    database: Path, url: str, clock: Clock, begin: Callable[[Tx], None], *, there: str
) -> dict[str, TableSum]:
    """Copy a store to an empty PostgreSQL database and return the resulting checksums.

    `there` is the target's name without its password. Raises Misconfigured (file in use or already moved), Conflict
    (target not empty or in use) or StoreUnavailable.
    """
    if not database.is_file():
        raise Misconfigured(f"there is no store {database} to copy")
    store = SqliteStore(database, clock)
    try:
        moved = store.read(lambda tx: tx.epochs.moved_to())
        if moved and (moved != there or not postgresql.is_arriving(url)):
            raise Misconfigured(
                f"{database} was copied to {moved} already", hint="that store goes on, this one does not"
            )
        if not moved:
            store.transact("begin_epoch", begin)
            postgresql.load(database, url, replace=False, arriving=f"a copy of {database.name}")
            store.transact("moved", lambda tx: tx.epochs.move_away(there))
        postgresql.arrived(url)
    finally:
        store.close()
    return postgresql.sums(url)
