"""Backup files: consistent, checksummed and in one format for both databases.

A backup is a SQLite database with the store's tables and a manifest table that holds its origin and per-table
checksums. It is written under a temporary name and published atomically. It uses one read snapshot and does not block a
running plane. It contains token digests (not secrets), so only its owner can read it.
"""

import os
import sqlite3
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

import msgspec

from fleetwarden._fsync import fsync_path
from fleetwarden.domain.errors import Conflict, Misconfigured, StoreUnavailable
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record
from fleetwarden.store import migrate
from fleetwarden.store.backup import rows as backup_rows
from fleetwarden.store.backup.rows import BACKUP_TABLE, TableSum
from fleetwarden.store.sqlite.session import connect_reader, translated
lazy from fleetwarden.store.backup import postgresql

_RESTORABLE = "only what 'fleetwarden db backup' wrote can be restored"


class Manifest(Record):
    """Backup metadata. `at` is the snapshot time by the clock of the process that took it."""

    version: str
    revision: str
    source: str
    at: Micros
    tables: dict[str, TableSum]

    @property
    def rows(self) -> int:
        return sum(table.rows for table in self.tables.values())


def back_up_sqlite(database: Path, file: Path, *, version: str, at: Micros) -> Manifest:
    """Take an online backup of a SQLite store.

    Raises Conflict (`file` exists), Misconfigured (unwritable, or not a fleetwarden store) or StoreUnavailable.
    """

    def fill(target: sqlite3.Connection, _: Path) -> None:
        with closing(connect_reader(database)) as source:
            source.backup(target)  # in one step: one snapshot

    return _write_backup(file, fill, version=version, source="SQLite", at=at)


def back_up_postgresql(url: str, file: Path, *, version: str, at: Micros) -> Manifest:
    """Back the database up in one snapshot.  Raises as `back_up_sqlite` does."""
    return _write_backup(file, postgresql.exporter(url), version=version, source="PostgreSQL", at=at)


def _write_backup(
    file: Path, fill: Callable[[sqlite3.Connection, Path], None], *, version: str, source: str, at: Micros
) -> Manifest:
    fresh = file.with_name(f".{file.name}.{os.getpid()}.partial")
    try:
        os.close(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))  # reserve the name
    except FileExistsError as error:
        raise Conflict(f"{file} exists already; it is not overwritten", hint="name another file") from error
    except OSError as error:
        raise Misconfigured(f"{file} cannot be written: {error.strerror}") from error
    try:
        os.close(os.open(fresh, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600))
        with closing(sqlite3.connect(fresh, isolation_level=None)) as target:
            fill(target, fresh)
            target.execute("PRAGMA journal_mode = DELETE")  # no WAL or shared-memory files
            manifest = _add_manifest(target, file, version=version, source=source, at=at)
        fsync_path(fresh)
        fresh.replace(file)
        fsync_path(file.parent)
    except BaseException as error:
        for path in (fresh, file):
            with suppress(OSError):
                path.unlink()
        if isinstance(error, sqlite3.Error):
            raise translated(error, str(file)) from error
        if isinstance(error, OSError):
            raise StoreUnavailable(f"{file} cannot be written: {error.strerror}") from error
        raise
    return manifest


def _add_manifest(target: sqlite3.Connection, file: Path, *, version: str, source: str, at: Micros) -> Manifest:
    revision = migrate.sqlite_revision(target)
    if revision is None:
        raise Misconfigured(f"there is no store of fleetwarden to back up to {file}")
    target.execute(f"DROP TABLE IF EXISTS {BACKUP_TABLE}")
    manifest = Manifest(version=version, revision=revision, source=source, at=at, tables=sums_of(target))
    target.execute(f"CREATE TABLE {BACKUP_TABLE} (manifest TEXT NOT NULL)")
    body = msgspec.json.encode(manifest).decode()
    target.execute(f"INSERT INTO {BACKUP_TABLE} VALUES (?)", [body])  # noqa: S608 -- a constant of ours
    return manifest


def sums_of(connection: sqlite3.Connection) -> dict[str, TableSum]:
    """Return the checksum of every table."""
    return {
        table.table: backup_rows.digest_of(backup_rows.rows_of(connection, table))
        for table in backup_rows.tables_of(connection)
    }


def read_manifest(file: Path) -> Manifest:
    """Verify a backup and return its manifest.

    Raises Misconfigured (not a backup, newer schema) or StoreUnavailable (corrupt, checksum mismatch).
    """
    if not file.is_file():
        raise Misconfigured(f"there is no backup {file}")
    try:
        with closing(sqlite3.connect(f"{file.absolute().as_uri()}?mode=ro", uri=True)) as connection:
            return _verify_backup(connection, file)
    except sqlite3.DatabaseError as error:
        raise StoreUnavailable(f"{file} cannot be read as a backup: {error}", hint=_RESTORABLE) from error


def _verify_backup(connection: sqlite3.Connection, file: Path) -> Manifest:
    try:
        [(body,)] = connection.execute(f"SELECT manifest FROM {BACKUP_TABLE}").fetchall()  # noqa: S608 -- ours
        manifest = msgspec.json.decode(body, type=Manifest)
    except (sqlite3.OperationalError, ValueError) as error:
        if "no such table" not in str(error):
            raise StoreUnavailable(f"{file} cannot be read as a backup: {error}", hint=_RESTORABLE) from error
        raise Misconfigured(f"{file} is not a backup", hint=_RESTORABLE) from error
    migrate.refuse_if_unknown(manifest.revision, str(file))
    backup_rows.check_integrity(connection, file)
    mismatches: list[str] = backup_rows.differences(manifest.tables, sums_of(connection))
    if migrate.sqlite_revision(connection) != manifest.revision:
        mismatches.append("its schema is another one than it says")
    if mismatches:
        raise StoreUnavailable(f"{file} is not what was backed up: {'; '.join(mismatches)}", hint="take another backup")
    return manifest
