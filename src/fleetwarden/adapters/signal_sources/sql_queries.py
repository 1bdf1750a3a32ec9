"""Runs one read-only statement on PostgreSQL or SQLite, which must return one number."""

import sqlite3
import time
from collections.abc import Sequence
from contextlib import closing
from decimal import Decimal
from pathlib import Path
from typing import Final

lazy import psycopg

from fleetwarden.adapters.signal_sources.batches import QUERY_S
from fleetwarden.adapters.signal_sources.credentials import Credentials, failure
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.signals.model import Lookup
from fleetwarden.domain.signals.sources import SourceSpec

_SQLITE: Final = "sqlite:///"
_SQLITE_READS: Final = (sqlite3.SQLITE_SELECT, sqlite3.SQLITE_READ, sqlite3.SQLITE_FUNCTION, sqlite3.SQLITE_RECURSIVE)
Rows = Sequence[Sequence[object]]


class SqlQueries:
    """A client that runs each SQL query on its own connection, so that no lock or setting outlives it."""

    def __init__(self, spec: SourceSpec, folder: Path) -> None:
        self._spec = spec
        self._folder = folder

    def measure(self, lookup: Lookup) -> float:
        rows = (self._query_sqlite if self._spec.url.startswith(_SQLITE) else self._query_postgresql)(lookup.names[0])
        match rows:
            case [[int() | float() | Decimal() as number]] if not isinstance(number, bool):
                return float(number)
            case [] | [[None]]:
                raise NotFound("the query returned no value; if that means 0, use count() or coalesce()")
        raise NotFound("the query must return one row with one number")

    def close(self) -> None:
        """Do nothing, because no connection is kept open."""

    def _query_sqlite(self, query: str) -> Rows:
        file, end = (self._folder / self._spec.url.removeprefix(_SQLITE)).absolute(), time.monotonic() + QUERY_S
        try:
            with closing(sqlite3.connect(f"{file.as_uri()}?mode=ro", uri=True, timeout=QUERY_S)) as connection:
                connection.set_authorizer(
                    lambda action, *_: sqlite3.SQLITE_OK if action in _SQLITE_READS else sqlite3.SQLITE_DENY
                )
                connection.set_progress_handler(lambda: time.monotonic() > end, 10_000)
                return connection.execute(query).fetchmany(2)
        except sqlite3.Error as error:
            raise failure(self._spec.name, error) from error

    def _query_postgresql(self, query: str) -> Rows:
        """Run the query in a read-only PostgreSQL transaction, and return at most two rows.

        A server-side cursor accepts only a single SELECT, and sends no more rows than are fetched.
        """
        spec, files = self._spec, Credentials(self._spec, self._folder)
        try:
            connection = psycopg.connect(
                spec.url,
                password=files.secret(spec.password_file),
                connect_timeout=int(QUERY_S),
                tcp_user_timeout=int(2000 * QUERY_S),
                application_name="fleetwarden-signals",
                sslmode="verify-full" if spec.ca_file else None,
                sslrootcert=files.path(spec.ca_file),
                sslcert=files.path(spec.cert_file),
                sslkey=files.path(spec.key_file),
            )
            with closing(connection):  # without a commit
                connection.read_only = True
                connection.execute("SELECT set_config('statement_timeout', %s, true)", [f"{1000 * QUERY_S:.0f}"])
                with connection.cursor("signal") as cursor:
                    return cursor.execute(query.encode()).fetchmany(2)
        except (psycopg.Error, OSError) as error:
            raise failure(spec.name, error) from error
