"""Store time on SQLite, which is based on the local clock."""

import sqlite3

from fleetwarden.domain.identifiers import Micros
from fleetwarden.ports.system import Clock
from fleetwarden.store.repositories.runtime.metadata import NEWEST_TIME
from fleetwarden.store.timekeeper import FACTS, Reading, Timekeeper

# The stored fact is normally enough. The last ledger rows are a fallback in case a copy lost it.
_NEWEST = """
    SELECT max(
      coalesce((SELECT CAST(value AS INTEGER) FROM facts WHERE name = ?), 0),
      coalesce((SELECT at FROM decisions ORDER BY seq DESC LIMIT 1), 0),
      coalesce((SELECT at FROM journal ORDER BY seq DESC LIMIT 1), 0))
"""
_FACTS = "SELECT name, value FROM facts WHERE name IN (?, ?, ?)"


class LocalTime(Timekeeper):
    """Store time that is based on the local clock.

    No two transactions share a timestamp, so observations and commits are totally ordered.
    """

    def __init__(self, clock: Clock) -> None:
        super().__init__(clock)
        self._issued = 0

    def load(self, connection: sqlite3.Connection) -> Micros:
        """Continue from the stored time, and return it. Raises sqlite3.Error."""
        [(newest,)] = connection.execute(_NEWEST, [NEWEST_TIME]).fetchall()
        self.restore(dict(connection.execute(_FACTS, FACTS)))
        self._issued = int(newest)
        self._reconcile(self._reading(), self._issued)
        return self._issued

    def now(self) -> Micros:
        with self._mutex:
            return self._accept(self._reading()) or self._reconcile(self._reading(), self._issued)

    def read(self) -> Micros:
        """Return the time of a new transaction."""
        with self._mutex:
            self._issued = max(self.now(), self._issued + 1)
            return self._issued

    def _reading(self) -> Reading:
        before, wall = self._uptime(), self._clock.now()
        return Reading(wall, (before, self._uptime()))
