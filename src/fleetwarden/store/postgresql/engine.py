"""PostgreSQL store: one connection per transaction, shared by several processes.

Deadlocks and serialisation failures are retried a few times. A connection lost before COMMIT is reported as having
changed nothing. A connection lost during COMMIT raises OutcomeUnknown; callers must read back the result, not retry.
"""

import threading
from collections.abc import Callable
from contextlib import suppress

import psycopg

from fleetwarden.domain.errors import FleetError, OutcomeUnknown, StoreUnavailable
from fleetwarden.ports.stores import StoreHealth, Tx
from fleetwarden.ports.system import Clock
from fleetwarden.store import migrate
from fleetwarden.store.postgresql.session import (
    Address,
    LockTimeout,
    PostgresqlSession,
    RunAgain,
    begin,
    connect,
    place,
    translated,
)
from fleetwarden.store.postgresql.timekeeper import ServerTime
from fleetwarden.store.sql import feed
from fleetwarden.store.sql.commit_hooks import SlowTransactions, release_all
from fleetwarden.store.sql.pool import Pool
from fleetwarden.store.sql.statements import Row
from fleetwarden.store.transaction import Nesting, Transaction

CONNECTIONS_MAX = 16
CONNECTION_WAIT_S = 10.0
RUNS_MAX = 6
PAUSE_S = 0.02  # initial retry backoff; doubles each time
_GOLDEN = 0.618034  # spreads neighbouring process ids evenly over [0, 1)
_BEGIN = "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE"
_BEGIN_READ = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
# No timeout of the server ends a session whose client stalls within a statement or a pipeline. COPY is a restore's.
_END_STALLED = b"""
    SELECT pg_terminate_backend(pid) FROM pg_stat_activity
    WHERE (datname, usename, application_name) = (current_database(), session_user, current_setting('application_name'))
      AND wait_event IN ('ClientRead', 'ClientWrite') AND state = 'active' AND query !~* '^\\s*COPY'
      AND state_change < clock_timestamp() - make_interval(secs => %s)
      AND (backend_xid IS NOT NULL OR pid IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND granted))
"""


class PostgresqlStore:
    """Implements `ports.stores.Store` on the database at `url` (`postgresql://…`, any libpq parameters).

    Raises Misconfigured (invalid URL, newer schema) or StoreUnavailable (unreachable).
    """

    def __init__(self, url: Address, clock: Clock) -> None:
        self._clock = clock
        self._where = place(url)
        self.time = ServerTime(clock, lambda: connect(url))
        self._nesting = Nesting()
        self._slow = SlowTransactions()
        self._begin_write = _BEGIN
        self._stall_limit_s: float | None = None
        try:
            migrate.ensure_postgresql(lambda: connect(url), self._where)
            with connect(url) as connection:
                connection.execute(feed.REBASE.encode())
                self.time.load(connection)
        except psycopg.Error as error:
            raise translated(error, self._where) from error
        self._pool: Pool[psycopg.Connection[Row]] = Pool(
            lambda: connect(url), psycopg.Connection.close, size=CONNECTIONS_MAX, wait_s=CONNECTION_WAIT_S
        )

    def limit_stalls(self, limit_s: float) -> None:
        """End write transactions that wait for their plane for `limit_s`, which frees a stalled plane's locks."""
        self._stall_limit_s = limit_s
        self._begin_write = f"{_BEGIN}; SET LOCAL idle_in_transaction_session_timeout = {int(limit_s * 1000)}"

    def transact[T](self, name: str, fn: Callable[[Tx], T]) -> T:
        self._nesting.refuse()
        for run in range(1, RUNS_MAX + 1):
            try:
                value, session = self._transact_once(name, fn)
            except RunAgain as collision:
                if run == RUNS_MAX:
                    raise StoreUnavailable(
                        f"{name!r} collided with others {RUNS_MAX} times: {collision.message}"
                    ) from collision
                self._back_off(run)
            except LockTimeout:
                self._end_stalled()
                raise
            else:
                release_all(name, session.releases)
                self._save_time()
                return value
        raise AssertionError("the loop ends by return or raise")

    def read[T](self, fn: Callable[[Tx], T]) -> T:
        self._nesting.refuse()
        connection = self._begin(_BEGIN_READ)
        session = PostgresqlSession(connection, self.time, self._where, writable=False)
        try:
            with self._nesting.inside():
                value = fn(Transaction(session))
            if session.fault is not None:
                raise session.fault
            return value
        finally:
            session.end()
            self._roll_back(connection)

    def health(self) -> StoreHealth:
        try:
            self.read(lambda tx: tx.now())
        except FleetError as error:
            return StoreHealth(
                dialect="postgresql", reachable=False, detail=str(error), slow_transactions=self._slow.count
            )
        return StoreHealth(dialect="postgresql", reachable=True, slow_transactions=self._slow.count)

    def close(self) -> None:
        """Close idle connections now, and busy ones when their transactions end."""
        self._pool.close()

    def _save_time(self) -> None:
        if self.time.unsaved():
            with suppress(psycopg.Error, FleetError):  # the next commit tries again
                self.time.synchronise()

    def _end_stalled(self) -> None:
        if self._stall_limit_s is not None:
            with suppress(psycopg.Error, FleetError):  # the next timeout tries again
                connection = self._begin(_BEGIN_READ)
                try:
                    connection.execute(_END_STALLED, [self._stall_limit_s])
                finally:
                    self._roll_back(connection)

    def _transact_once[T](self, name: str, fn: Callable[[Tx], T]) -> tuple[T, PostgresqlSession]:
        connection = self._begin(self._begin_write)
        began = self._clock.monotonic()
        session = PostgresqlSession(connection, self.time, self._where, writable=True)
        try:
            with self._nesting.inside():
                value = fn(Transaction(session))
                session.flush()
            if session.fault is not None:  # swallowed by fn: it must not be committed
                raise session.fault
        except BaseException as error:
            self._roll_back(connection)
            if isinstance(session.fault, RunAgain) and error is not session.fault:
                raise session.fault from error  # takes precedence over the exception from fn
            raise
        finally:
            session.end()
        self._commit(connection, name)
        self._slow.note(name, self._clock.monotonic() - began)
        return value, session

    def _begin(self, sql: str) -> psycopg.Connection[Row]:
        """Begin a transaction on a pooled connection, reconnecting once if it died while idle."""
        connection = self._pool.take()
        try:
            begin(connection, sql)
        except psycopg.Error:
            self._pool.give_back(connection, sound=False)
        else:
            return connection
        connection = self._pool.take(fresh=True)
        try:
            begin(connection, sql)
        except psycopg.Error as error:
            self._pool.give_back(connection, sound=False)
            raise translated(error, self._where) from error
        return connection

    def _commit(self, connection: psycopg.Connection[Row], name: str) -> None:
        reusable = False
        try:
            status = connection.execute(b"COMMIT").statusmessage
            reusable = True
        except psycopg.Error as error:
            if connection.closed:
                raise OutcomeUnknown(
                    f"{self._where}: the connection was lost while {name!r} was being committed",
                    hint="read back whether it is there; do not run it again blindly",
                ) from error
            raise translated(error, self._where) from error
        finally:
            self._pool.give_back(connection, sound=reusable)
        if status != "COMMIT":
            raise StoreUnavailable(f"{self._where} rolled {name!r} back instead of committing it")

    def _roll_back(self, connection: psycopg.Connection[Row]) -> None:
        reusable = False
        with suppress(psycopg.Error):
            connection.execute(b"ROLLBACK")
            reusable = True
        self._pool.give_back(connection, sound=reusable)

    def _back_off(self, run: int) -> None:
        """Sleep with exponential backoff and per-thread jitter, so that transactions do not collide again."""
        spread = (threading.get_ident() * _GOLDEN + run * _GOLDEN) % 1
        self._clock.wait(threading.Event(), PAUSE_S * 2 ** (run - 1) * (0.5 + spread))
