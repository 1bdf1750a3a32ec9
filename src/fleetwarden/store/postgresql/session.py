"""PostgreSQL connections, sessions and error translation.

Transactions use READ COMMITTED and explicitly lock what they rely on. Time is read once, from the server. Statement,
lock, idle-transaction and network timeouts bound every wait. Behind a connection pooler, consecutive transactions may
run in different server sessions, so none keeps settings or prepared statements.
"""

from collections.abc import Callable, Sequence
from typing import Any

import psycopg
from psycopg import conninfo

from fleetwarden.domain.errors import Conflict, FleetError, Misconfigured, NotFound, Refused, StoreUnavailable
from fleetwarden.domain.identifiers import Micros
from fleetwarden.store.postgresql.timekeeper import ServerTime
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Row, Statement

type Address = str | Callable[[], str]  # a URL, or a function called for each connection

_ADMISSION_LOCK = 0x666C_6565  # the class of our advisory locks; the second number is the schema's
_LOCK_EXCLUSIVE = b"SELECT pg_advisory_xact_lock(%s, hashtext(current_schema()))"
_LOCK_SHARED = b"SELECT pg_advisory_xact_lock_shared(%s, hashtext(current_schema()))"
_LOCK_TIMEOUT = b"SELECT set_config('lock_timeout', %s, true)"

_NUMBERS = b"""
    SELECT nextval(it.counter) FROM (SELECT pg_get_serial_sequence(%(table)s, 'seq')::regclass AS counter OFFSET 0) it,
           generate_series(1, %(count)s)
"""

_FORM = "postgresql://user@host/database"
_DEFAULTS = {
    "application_name": "fleetwarden",
    "client_encoding": "UTF8",
    "connect_timeout": "5",
    "tcp_user_timeout": "20000",
    "keepalives_idle": "10",
}
# Commits must be synchronous, or a power loss could undo a fence.
_SETTINGS = """
    SELECT set_config('statement_timeout', '30s', {local}), set_config('lock_timeout', '10s', {local}),
           set_config('idle_in_transaction_session_timeout', '60s', {local}),
           CASE WHEN current_setting('synchronous_commit') = 'off'
                THEN set_config('synchronous_commit', 'on', {local}) END
"""


class RunAgain(StoreUnavailable):
    """A deadlock or serialisation failure aborted the transaction; retry it."""


class LockTimeout(StoreUnavailable):
    """Another transaction held a lock for longer than this one may wait."""


def _now(address: Address) -> str:
    return address if isinstance(address, str) else address()


def place(url: Address) -> str:
    """Describe the URL's host and database for messages, never its password.

    Raise Misconfigured if the URL cannot be read.
    """
    try:
        parts = conninfo.conninfo_to_dict(_now(url))
    except psycopg.Error as error:
        raise Misconfigured("the store's PostgreSQL URL cannot be read", hint=_FORM) from error
    return f"PostgreSQL {parts.get('host', 'localhost')}/{parts.get('dbname', parts.get('user', ''))}"


def connect(url: Address) -> psycopg.Connection[Row]:
    """Open a connection in autocommit mode (the store sends BEGIN itself), or raise StoreUnavailable."""
    url = _now(url)
    try:
        given = conninfo.conninfo_to_dict(url)
        missing = {name: value for name, value in _DEFAULTS.items() if name not in given}
        complete = conninfo.make_conninfo(url, **missing)
        connection: psycopg.Connection[Row] = psycopg.Connection.connect(complete, autocommit=True)
    except psycopg.Error as error:
        cause = " ".join(str(error).split())  # libpq adds its advice in further lines
        raise StoreUnavailable(f"{place(url)} cannot be reached: {cause}") from error
    try:
        [(backend,)] = connection.execute(b"SELECT pg_backend_pid()").fetchall()
        if backend == connection.info.backend_pid:
            connection.execute(_SETTINGS.format(local="false").encode())
        else:  # a pooler announces a pid of its own making
            connection.prepare_threshold = None
    except psycopg.Error as error:
        connection.close()
        raise translated(error, place(url)) from error
    return connection


def is_pooled(connection: psycopg.Connection[Row]) -> bool:
    """Whether `connect` found a connection pooler in front of the server."""
    return connection.prepare_threshold is None


def begin(connection: psycopg.Connection[Row], statement: str) -> None:
    """Send BEGIN and what follows it, with the session's settings in between if a pooler would lose them."""
    start, _, rest = statement.partition(";")
    pooled = f"{start}; {_SETTINGS.format(local='true')}; {rest}"
    connection.execute((pooled if is_pooled(connection) else statement).encode())


def translated(error: psycopg.Error, where: str) -> FleetError:
    """Translate a driver error into a FleetError."""
    state = error.sqlstate or ""
    message = str(error).strip().partition("\n")[0]
    if state in {"40001", "40P01"}:
        return RunAgain(f"{where}: {message}", hint="it was run again several times")
    if state == "23503":
        return NotFound(f"something that this record refers to does not exist ({message})")
    if state == "23505":
        return Conflict(f"a conflicting record exists ({message})")
    if state.startswith(("22", "23")):
        return Refused(f"{where} refuses this record: {message}", code="unstorable")
    if state in {"42501", "42P07"}:
        return Misconfigured(
            f"{where}: {message}",
            hint="give fleetwarden a database of its own, or a schema, in which it may make tables",
        )
    if state == "55P03":
        return LockTimeout(f"{where}: another transaction holds a lock for too long ({message})")
    return StoreUnavailable(f"{where} cannot be used now: {message or type(error).__name__}")


class PostgresqlSession(Session):
    """One transaction on one connection."""

    def __init__(self, connection: psycopg.Connection[Row], time: ServerTime, where: str, *, writable: bool) -> None:
        super().__init__(writable=writable)
        self._connection = connection
        self._time = time
        self._where = where

    def limit_lock_waits(self, timeout_s: float) -> None:
        self._refuse_if_over()
        self._ask(_LOCK_TIMEOUT, [f"{max(1, round(timeout_s * 1000))}ms"])

    def array(self, texts: Sequence[str]) -> list[str]:
        return list(texts)

    def _run(self, statement: Statement, values: dict[str, Any]) -> list[Row]:
        return self._ask(statement.postgresql_bytes, statement.postgresql.values(values))

    def _run_many(self, statement: Statement, values: Sequence[dict[str, Any]]) -> int:
        sql = statement.postgresql
        try:
            with self._connection.cursor() as cursor:
                cursor.executemany(statement.postgresql_bytes, [sql.values(params) for params in values])
                return cursor.rowcount
        except psycopg.Error as error:
            self.fault = translated(error, self._where)
            raise self.fault from error

    def _take_numbers(self, table: str, count: int) -> Sequence[int]:
        return sorted(number for (number,) in self._ask(_NUMBERS, {"table": table, "count": count}))

    def _ask(self, sql: bytes, values: dict[str, Any] | list[Any] | None = None) -> list[Row]:
        try:
            cursor = self._connection.execute(sql, values)
            return cursor.fetchall() if cursor.rownumber is not None else []  # `description` would list all columns
        except psycopg.Error as error:
            self.fault = translated(error, self._where)
            raise self.fault from error

    def _read_now(self) -> Micros:
        try:
            return self._time.read(self._connection)
        except psycopg.Error as error:
            self.fault = translated(error, self._where)
            raise self.fault from error

    def _lock_admission(self, exclusive: bool) -> None:
        self._ask(_LOCK_EXCLUSIVE if exclusive else _LOCK_SHARED, [_ADMISSION_LOCK])
