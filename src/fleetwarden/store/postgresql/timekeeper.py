"""Store time on PostgreSQL, which is based on the server's clock.

All planes share one record of its steps. The first plane that notices a step records it, and the others adopt it.
"""

from collections.abc import Callable

import psycopg

from fleetwarden.domain.identifiers import Micros
from fleetwarden.ports.system import Clock
from fleetwarden.store.repositories.runtime.metadata import PUT_FACT
from fleetwarden.store.sql.statements import Row
from fleetwarden.store.timekeeper import FACTS, STEPS, Reading, Timekeeper

_CLOCK_LOCK = 0x666C_6563  # the class of the advisory lock; the second number is the schema's
_LOCK = b"SELECT pg_advisory_xact_lock(%s, hashtext(current_schema()))"
_NOW = b"""
    SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint,
           coalesce((SELECT at FROM facts WHERE name = %s), 0)
"""
_FACTS = b"SELECT name, value FROM facts WHERE name = ANY(%s)"
_NEWEST = b"""
    SELECT greatest(0, (SELECT max(at) FROM facts), (SELECT at FROM decisions ORDER BY seq DESC LIMIT 1),
                    (SELECT at FROM journal ORDER BY seq DESC LIMIT 1))
"""


class ServerTime(Timekeeper):
    """Store time that is based on the PostgreSQL server's clock.

    `connect` opens a separate connection, since a clock step must be stored whatever becomes of a transaction.
    """

    def __init__(self, clock: Clock, connect: Callable[[], psycopg.Connection[Row]]) -> None:
        super().__init__(clock)
        self._connect = connect
        boot = self._boot()
        self._has_uptime = bool(boot.id) and not boot.simulated  # a simulated one is unrelated to the server's clock
        self._local_booted_at: Micros | None = None

    def now(self) -> Micros:
        """Estimate the store time from this machine's clock, as calibrated at the last transaction.

        A later clock step may not be recorded yet.
        """
        if self._local_booted_at is None:
            return self._clock.now() - self._offset
        return self._local_booted_at + self._uptime()

    def read(self, connection: psycopg.Connection[Row]) -> Micros:
        """Return the time of this connection's transaction. Raises psycopg.Error or StoreUnavailable."""
        reading, steps_stored_at = self._reading(connection)
        known_at = self._stored_steps[-1].at if self._stored_steps else 0
        is_current = steps_stored_at <= known_at and self.steps == self._stored_steps
        at = (is_current and self._accept(reading)) or self.synchronise()
        if self._has_uptime:
            self._local_booted_at = self._clock.now() - self._offset - self._uptime()
        return at

    def load(self, connection: psycopg.Connection[Row]) -> Micros:
        """Continue from the stored time, and return the current one. Raises psycopg.Error."""
        rows = connection.execute(_FACTS, [list(FACTS)]).fetchall()
        self.restore({row[0]: row[1] for row in rows})
        [(newest,)] = connection.execute(_NEWEST).fetchall()
        return self._reconcile(self._reading(connection)[0], newest)

    def synchronise(self) -> Micros:
        """Exchange the known clock steps with the store, and return the time. Raises like `read`."""
        with self._connect() as connection, connection.transaction():
            connection.execute(_LOCK, [_CLOCK_LOCK])
            at = self.load(connection)
            facts = self.unsaved()
            for name, value in facts.items():
                row = {"name": name, "value": value, "at": self.steps[-1].at if name == STEPS else at}
                connection.execute(PUT_FACT.postgresql_bytes, PUT_FACT.postgresql.values(row))
        self.saved(facts)
        return at

    def _reading(self, connection: psycopg.Connection[Row]) -> tuple[Reading, Micros]:
        before = self._uptime()
        [(wall, steps_stored_at)] = connection.execute(_NOW, [STEPS]).fetchall()
        return Reading(wall, (before, self._uptime()) if self._has_uptime else None), steps_stored_at
