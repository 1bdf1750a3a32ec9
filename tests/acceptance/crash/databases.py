"""The two databases of the crash matrix, accessed through plain drivers.

On PostgreSQL every rule reads the server's clock. To pass a horizon without waiting, each world has a schema with its
own `clock_timestamp`, which adds the offset in `test_clock`. It takes precedence because the search path lists
`pg_catalog` last. The product's SQL is unchanged, and the runner checks that the store's time followed.

Creating the tables costs as much as running a plane, so schemas are emptied and reused.
"""

import itertools
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import quote

import psycopg
from psycopg.rows import dict_row

from fleetwarden.store.schema import METADATA

__all__ = ["PostgresqlDatabase", "SqliteDatabase"]

_NUMBERS = itertools.count(1)
_SHIFT = """
    CREATE SCHEMA {schema};
    CREATE TABLE {schema}.test_clock (seconds double precision NOT NULL);
    INSERT INTO {schema}.test_clock VALUES (0);
    CREATE FUNCTION {schema}.clock_timestamp() RETURNS timestamptz LANGUAGE sql VOLATILE AS
        'SELECT pg_catalog.clock_timestamp() + make_interval(secs => (SELECT seconds FROM {schema}.test_clock))';
"""
_AS_NEW = """
    {deletes};
    SELECT setval(seqrelid::regclass, seqstart, false) FROM pg_catalog.pg_sequence
        JOIN pg_catalog.pg_class ON pg_class.oid = seqrelid WHERE relnamespace = current_schema()::regnamespace;
    UPDATE test_clock SET seconds = 0;
"""


class SqliteDatabase:
    """A SQLite file, created by the plane."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.url = f"sqlite:///{path}"

    def rows(self, sql: str) -> list[dict[str, Any]]:
        if not self._path.exists():
            return []
        with closing(sqlite3.connect(f"file:{quote(str(self._path))}?mode=ro", uri=True)) as connection:
            connection.row_factory = sqlite3.Row
            try:
                return [dict(row) for row in connection.execute(sql)]
            except sqlite3.OperationalError as error:
                if "no such table" in str(error):
                    return []
                raise

    def advance(self, seconds: float) -> None:
        """Do nothing: SQLite uses the plane's clock."""

    def let_go(self) -> None:
        """Do nothing: the file is deleted with its folder."""


class PostgresqlDatabase:
    """A PostgreSQL schema with a clock that can be advanced. `spare` is the pool of empty schemas for reuse."""

    def __init__(self, server_url: str, spare: list[PostgresqlDatabase]) -> None:
        self._spare = spare
        schema = f"world_{next(_NUMBERS)}"
        self.url = f"{server_url}?options={quote(f'-csearch_path={schema},pg_catalog')}"
        with psycopg.connect(server_url, autocommit=True) as connection:
            connection.execute(_SHIFT.format(schema=schema).encode())

    def rows(self, sql: str) -> list[dict[str, Any]]:
        with psycopg.connect(self.url, autocommit=True, row_factory=dict_row) as connection:
            try:
                return connection.execute(sql.encode()).fetchall()
            except psycopg.errors.UndefinedTable:
                return []

    def advance(self, seconds: float) -> None:
        """Advance the server's clock for this schema."""
        with psycopg.connect(self.url, autocommit=True) as connection:
            connection.execute("UPDATE test_clock SET seconds = seconds + %s", [seconds])

    def let_go(self) -> None:
        """Release the schema: empty its tables, and reset its sequences and clock."""
        if not self.rows("SELECT 1 FROM facts LIMIT 1"):
            return
        deletes = "; ".join(f'DELETE FROM "{table.name}"' for table in reversed(METADATA.sorted_tables))
        with psycopg.connect(self.url, autocommit=True) as connection:
            connection.execute(_AS_NEW.format(deletes=deletes).encode())
        self._spare.append(self)
