"""Best-effort wake-ups between planes, using LISTEN/NOTIFY on two dedicated connections.

The next poll covers a lost wake-up. A background thread sends and deduplicates them, so they never delay a commit or
raise into a controller. After reconnecting, the channel tells its listener that some may have been missed.
"""

from collections.abc import Callable
from contextlib import suppress
from threading import Event, Lock, Thread

import psycopg
import structlog

from fleetwarden.domain.errors import FleetError
from fleetwarden.ports.system import Clock
from fleetwarden.store.postgresql.session import Address, connect, is_pooled
from fleetwarden.store.sql.statements import Row

log = structlog.get_logger(__name__)
CHANNEL = b"fleetwarden_wakes"
LISTEN_S = 1.0  # shutdown check interval; does not delay wake-ups
COME_BACK_S = 1.0
_SESSION_PROBES = 8
_RING = b"SELECT pg_notify('fleetwarden_wakes', hashtext(current_schema())::text || '/' || %s || '/' || %s)"
_SCHEMA = b"SELECT hashtext(current_schema())::text"


class PostgresqlWakeupChannel:
    """Implements `ports.planes.Bell` on the database at `url`. Ignores wake-ups sent by `plane` itself."""

    def __init__(self, url: Address, clock: Clock, *, plane: str) -> None:
        self._url = url
        self._clock = clock
        self._plane = plane
        self._asked: set[str] = set()
        self._lock = Lock()
        self._to_do = Event()
        self._over = Event()
        self._threads: list[Thread] = []

    def ring(self, name: str) -> None:
        with self._lock:
            self._asked.add(name)
        self._to_do.set()

    def start(self, heard: Callable[[str], None]) -> None:
        for name, run in (("bell-listens", lambda: self._listen(heard)), ("bell-rings", self._send_wakeups)):
            thread = Thread(target=run, name=name, daemon=True)
            self._threads.append(thread)
            thread.start()

    def close(self) -> None:
        self._over.set()
        self._to_do.set()
        for thread in self._threads:
            thread.join(2 * LISTEN_S)

    def _listen(self, heard: Callable[[str], None]) -> None:
        while not self._over.is_set():
            try:
                with connect(self._url) as connection:
                    if is_pooled(connection) and self._shares_sessions(connection):
                        log.warning("a transaction pooler does not support LISTEN; wake-ups fall back to polling")
                        return
                    [schema] = connection.execute(_SCHEMA).fetchone() or ("",)
                    connection.execute(b"LISTEN " + CHANNEL)
                    heard("")  # earlier wake-ups were missed
                    self._dispatch_notifications(connection, str(schema), heard)
            except (psycopg.Error, FleetError) as error:
                log.warning("not listening for wake-ups", error=str(error))
                self._clock.wait(self._over, COME_BACK_S)

    def _shares_sessions(self, connection: psycopg.Connection[Row]) -> bool:
        """Whether two clients of the pooler see anything but one server session each."""
        with connect(self._url) as other:
            first, second = set[Row | None](), set[Row | None]()
            for _ in range(_SESSION_PROBES):
                first.add(connection.execute(b"SELECT pg_backend_pid()").fetchone())
                second.add(other.execute(b"SELECT pg_backend_pid()").fetchone())
        return first == second or len(first | second) > 2

    def _dispatch_notifications(
        self, connection: psycopg.Connection[Row], schema: str, heard: Callable[[str], None]
    ) -> None:
        while not self._over.is_set():
            for notice in connection.notifies(timeout=LISTEN_S):
                where, _, rest = notice.payload.partition("/")
                plane, _, name = rest.rpartition("/")
                if where == schema and plane != self._plane and name:
                    heard(name)
                if self._over.is_set():
                    return

    def _send_wakeups(self) -> None:
        connection: psycopg.Connection[Row] | None = None
        while not self._over.is_set():
            self._to_do.wait()
            self._to_do.clear()
            with self._lock:
                names, self._asked = sorted(self._asked), set()
            if not names:
                continue
            try:
                connection = connection or connect(self._url)
                for name in names:
                    connection.execute(_RING, [self._plane, name])
            except (psycopg.Error, FleetError) as error:  # the other planes fall back on polling
                log.warning("no wake-up was sent", names=names, error=str(error))
                if connection is not None:
                    with suppress(psycopg.Error):
                        connection.close()
                connection = None
        if connection is not None:
            connection.close()
