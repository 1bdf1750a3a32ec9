"""Export and import of a whole PostgreSQL store.

Export reads one REPEATABLE READ snapshot while planes keep running. Import locks the tables, loads or replaces their
content, sets the sequences and verifies every row, all in one transaction. It refuses a store with an active plane.
"""

import sqlite3
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import psycopg
import sqlalchemy as sa

from fleetwarden.domain.errors import Conflict, Misconfigured, StoreUnavailable
from fleetwarden.store import migrate, schema
from fleetwarden.store.backup import rows
from fleetwarden.store.backup.rows import Columns, TableSum
from fleetwarden.store.postgresql.session import begin, connect, place, translated
from fleetwarden.store.repositories.runtime.epochs import ARRIVING
from fleetwarden.store.sql.statements import SQLITE, Row
from fleetwarden.store.timekeeper import STEPS, offset_in

_UNHURRIED = b"SET LOCAL statement_timeout = 0; SET LOCAL idle_in_transaction_session_timeout = 0"
_SNAPSHOT = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
_NOW = b"SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint"
_BATCH = 1000


@contextmanager
def _session(url: str, statement: str = "BEGIN") -> Iterator[psycopg.Connection[Row]]:
    """Run a long transaction, commit it and translate its errors."""
    with closing(connect(url)) as connection:
        try:
            begin(connection, statement)
            connection.execute(_UNHURRIED)
            yield connection
            connection.execute(b"COMMIT")
        except psycopg.Error as error:
            raise translated(error, place(url)) from error


def revision_of(url: str) -> str | None:
    """Return the schema revision, or None if there is no fleetwarden schema."""
    with _session(url) as connection:
        return migrate.postgresql_revision(connection)


def exporter(url: str) -> Callable[[sqlite3.Connection, Path], None]:
    """Return a function that copies a snapshot of the database into an empty SQLite file."""

    def fill(target: sqlite3.Connection, _: Path) -> None:
        with _session(url, _SNAPSHOT) as source:
            revision = migrate.postgresql_revision(source)
            if revision is None:
                raise Misconfigured(f"{place(url)} contains no fleetwarden store")
            migrate.refuse_if_unknown(revision, place(url))
            _make_tables(target, revision)
            target.execute("BEGIN")
            for table in rows.tables_of(target):
                _fill_table(source, target, table)
            target.execute("COMMIT")

    return fill


def _make_tables(target: sqlite3.Connection, revision: str) -> None:
    """Create the tables of the given schema revision."""
    if revision != migrate.HEAD:
        migrate.migrate("sqlite", lambda: target, to=revision)
        return
    for statement in migrate.creation(SQLITE):
        target.execute(statement)


def _fill_table(source: psycopg.Connection[Row], target: sqlite3.Connection, table: Columns) -> None:
    marks = ", ".join("?" for _ in table.names)
    insert = f'INSERT INTO "{table.table}" ({table.quoted}) VALUES ({marks})'  # noqa: S608 -- names of ours
    target.executemany(insert, _export_rows(source, table))


def _export_rows(source: psycopg.Connection[Row], table: Columns) -> Iterator[Row]:
    query = f'COPY (SELECT {table.quoted} FROM "{table.table}") TO STDOUT'  # noqa: S608 -- names of ours
    with source.cursor() as cursor, cursor.copy(query.encode()) as copy:
        copy.set_types(["int8" if integer else "text" for integer in table.integers])
        for row in copy.rows():
            yield rows.settled_row(table, row)


def load(file: Path, url: str, *, replace: bool, arriving: str = "") -> dict[str, TableSum]:
    """Import a store file that has the current schema, and return the resulting checksums.

    `replace` deletes existing content. A non-empty `arriving` is stored as the incomplete-copy marker; the next attempt
    replaces such a copy. Raises Conflict (not empty, active plane) or
    StoreUnavailable.
    """
    migrate.ensure_postgresql(lambda: connect(url), place(url))
    with closing(sqlite3.connect(f"{file.absolute().as_uri()}?mode=ro", uri=True)) as source, _session(url) as target:
        tables = _in_order(source)
        _lock(target, url)
        _refuse_unless_free(target, url, tables, replace=replace)
        everything = ", ".join(f'"{table.table}"' for table in tables)
        target.execute(f"TRUNCATE {everything}".encode())
        for table in tables:
            _load_table(source, target, table)
        found = {table.table: rows.digest_of(_export_rows(target, table)) for table in tables}
        wanted = {table.table: rows.digest_of(rows.rows_of(source, table)) for table in tables}
        if mismatches := rows.differences(wanted, found):
            raise StoreUnavailable(
                f"{place(url)} does not hold what was copied, nothing was kept: {'; '.join(mismatches)}"
            )
        _set_counters(target, tables, _floors(source))
        if arriving:
            target.execute(
                b"INSERT INTO facts (name, value, at) VALUES (%s, to_json(%s::text), 0)", [ARRIVING, arriving]
            )
    return found


def _in_order(source: sqlite3.Connection) -> list[Columns]:
    """Return the tables in foreign key order."""
    known = {table.table: table for table in rows.tables_of(source)}
    return [known[table.name] for table in schema.METADATA.sorted_tables]


def _lock(target: psycopg.Connection[Row], url: str) -> None:
    names = ", ".join(f'"{table.name}"' for table in schema.METADATA.sorted_tables)
    try:
        target.execute(f"LOCK TABLE {names} IN ACCESS EXCLUSIVE MODE".encode())
    except psycopg.errors.LockNotAvailable as error:
        raise Conflict(f"{place(url)} is in use", hint="end every plane and every backup there first") from error


def _refuse_unless_free(target: psycopg.Connection[Row], url: str, tables: list[Columns], *, replace: bool) -> None:
    [(steps,)] = target.execute(b"SELECT max(value) FROM facts WHERE name = %s", [STEPS]).fetchall()
    holders = target.execute(
        b"SELECT holder FROM leases WHERE holder <> '' AND expires_at + %s > (" + _NOW + b")", [offset_in(steps)]
    ).fetchall()
    if holders:
        raise Conflict(
            f"a plane is at work in {place(url)}: {holders[0][0]}",
            code="plane_at_work",
            hint="end it first; one that was killed is gone when its leases have lapsed",
        )
    if replace or _is_arriving(target):
        return
    for table in tables:
        if target.execute(f'SELECT 1 FROM "{table.table}" LIMIT 1'.encode()).fetchone():  # noqa: S608 -- ours
            raise Conflict(f"{place(url)} is not empty: {table.table} has rows", code="not_empty")


def _load_table(source: sqlite3.Connection, target: psycopg.Connection[Row], table: Columns) -> None:
    into = f'COPY "{table.table}" ({table.quoted}) FROM STDIN'
    with target.cursor() as cursor, cursor.copy(into.encode()) as copy:
        for row in rows.rows_of(source, table):
            copy.write_row(row)


def _floors(source: sqlite3.Connection) -> Mapping[str, int]:
    return dict(source.execute("SELECT name, floor FROM number_floors").fetchall())


def _set_counters(target: psycopg.Connection[Row], tables: list[Columns], floors: Mapping[str, int]) -> None:
    for table in tables:
        if "seq" not in table.names:
            continue
        [(highest,)] = target.execute(f'SELECT coalesce(max(seq), 0) FROM "{table.table}"'.encode()).fetchall()  # noqa: S608
        last = max(highest, floors.get(table.table, 0))
        counter = [table.table, max(last, 1), last > 0]
        target.execute(b"SELECT setval(pg_get_serial_sequence(%s, 'seq'), %s, %s)", counter)


def is_arriving(url: str) -> bool:
    """Whether a copy into this database was begun and not finished."""
    with _session(url) as connection:
        return migrate.postgresql_revision(connection) is not None and _is_arriving(connection)


def _is_arriving(connection: psycopg.Connection[Any]) -> bool:
    return connection.execute(b"SELECT 1 FROM facts WHERE name = %s", [ARRIVING]).fetchone() is not None


def arrived(url: str) -> None:
    """Clear the incomplete-copy marker, making the store usable."""
    with _session(url) as connection:
        connection.execute(b"DELETE FROM facts WHERE name = %s", [ARRIVING])


def highest_numbers(url: str) -> Mapping[str, int]:
    """Return the highest sequence number or token in each table."""
    highest: dict[str, int] = {}
    with _session(url) as connection:
        if migrate.postgresql_revision(connection) is None:
            return highest
        for table in schema.METADATA.sorted_tables:
            there = connection.execute(b"SELECT to_regclass(%s) IS NOT NULL", [table.name]).fetchone()
            if there is None or not there[0]:
                continue
            for name in {"seq", "token"} & set(table.c.keys()):
                query = f'SELECT coalesce(max("{name}"), 0) FROM "{table.name}"'  # noqa: S608 -- ours
                row = connection.execute(query.encode()).fetchone()
                highest[table.name] = max(highest.get(table.name, 0), 0 if row is None else int(row[0]))
            if table.name == "number_floors":
                for floored, floor in connection.execute(b"SELECT name, floor FROM number_floors").fetchall():
                    highest[floored] = max(highest.get(floored, 0), int(floor))
    return highest


def sums(url: str) -> dict[str, TableSum]:
    """Return the checksum of every table, from one snapshot."""
    with _session(url, _SNAPSHOT) as connection:
        return {
            table.name: rows.digest_of(_export_rows(connection, _described(table)))
            for table in schema.METADATA.sorted_tables
        }


def _described(table: sa.Table) -> Columns:
    integers = tuple(isinstance(column.type, sa.Integer) for column in table.c)
    return Columns(table.name, tuple(column.name for column in table.c), integers)
