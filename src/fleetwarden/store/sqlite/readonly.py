"""Lock-free, read-only access to a SQLite store.

Taking the lock even briefly could make a starting plane fail, so this only uses short read transactions.
"""

import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from fleetwarden.ports.stores import StoreHealth, Tx
from fleetwarden.ports.system import Clock
from fleetwarden.store.sqlite.session import SqliteSession, connect_reader, translated
from fleetwarden.store.sqlite.timekeeper import LocalTime
from fleetwarden.store.transaction import Transaction


class ReadOnlyStore:
    """The read methods of `ports.stores.Store`, for a file with the current schema and any owner."""

    def __init__(self, database: Path, clock: Clock) -> None:
        self._database = database
        self._clock = clock
        self.time = LocalTime(clock)

    def read[T](self, fn: Callable[[Tx], T]) -> T:
        """Run `fn` in a read transaction using the local clock. Raises StoreUnavailable."""
        where = str(self._database)
        with closing(connect_reader(self._database)) as connection:
            self.time = LocalTime(self._clock)  # the owner may have recorded a step since the last read
            session = SqliteSession(connection, self.time, where, writable=False)
            try:
                connection.execute("BEGIN")
                self.time.load(connection)
            except sqlite3.Error as error:
                raise translated(error, where) from error
            try:
                return fn(Transaction(session))
            finally:
                session.end()

    def health(self) -> StoreHealth:
        """Check that the store is readable."""
        self.read(lambda tx: tx.facts.get("fleet_id"))
        return StoreHealth(dialect="sqlite", reachable=True)
