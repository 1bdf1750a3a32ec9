"""Opens a store from a URL or path.

Opening locks a SQLite file, migrates the schema, runs the self-test and voids the previous owner's leases. Only the
required driver is imported.
"""

from collections.abc import Callable

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.ports.stores import Page, Tx
from fleetwarden.ports.system import Clock
from fleetwarden.store.capabilities import require_capabilities
from fleetwarden.store.sqlite.lock import refuse_network_file_system
from fleetwarden.store.urls import sqlite_path
lazy from fleetwarden.store.postgresql.engine import PostgresqlStore
lazy from fleetwarden.store.postgresql.wakeups import PostgresqlWakeupChannel
lazy from fleetwarden.store.sqlite.engine import SqliteStore


def open_store(
    url: str | Callable[[], str], clock: Clock, *, synchronous_off: bool = False
) -> SqliteStore | PostgresqlStore:
    """Open the store at `url`: `sqlite:///path`, a plain path or `postgresql://…`.

    A callable `url` supplies the PostgreSQL URL for each new connection. `synchronous_off` disables fsync, for SQLite
    simulations only. Raises Misconfigured (owned by another process, missing folder or driver, newer schema) or
    StoreUnavailable (unreachable).
    """
    path = sqlite_path(url) if isinstance(url, str) else None
    store: SqliteStore | PostgresqlStore
    if path is None:
        if synchronous_off:
            raise Misconfigured("synchronous_off is for SQLite: PostgreSQL's durability is its server's own setting")
        store = _open_postgresql(url, clock)
    else:
        if not path.parent.is_dir():
            raise Misconfigured(f"the folder {path.parent} of the database does not exist", hint="create it first")
        refuse_network_file_system(path)
        store = SqliteStore(path, clock, synchronous_off=synchronous_off)
    try:
        _refuse_if_elsewhere(store)
        require_capabilities(store)
        if path is not None:
            _void_dead_owners_leases(store)
    except BaseException:
        store.close()
        raise
    return store


def _refuse_if_elsewhere(store: SqliteStore | PostgresqlStore) -> None:
    """Refuse a store that was moved away or is an incomplete copy, so that only one of the two is used."""
    moved, arriving = store.read(lambda tx: (tx.epochs.moved_to(), tx.epochs.arriving()))
    if moved:
        raise Misconfigured(
            f"this store was copied to {moved}, which goes on in its place",
            hint="FLEET_STORE_URL names that one; to go back, 'fleetwarden db backup' this one and 'db restore' it",
        )
    if arriving:
        raise Misconfigured(
            "a copy into this store is incomplete",
            hint="run the same 'fleetwarden db copy' again, it finishes it",
        )


def _void_dead_owners_leases(store: SqliteStore | PostgresqlStore) -> None:
    """Void the previous owner's leases instead of waiting for them to expire.

    Holding the file lock proves that the owner is gone. Recovery settles its unfinished actions as usual.
    """

    def held(tx: Tx) -> bool:
        return bool(tx.leases.list()) or bool(tx.work.list(Page(state="leased", limit=1)))

    if store.read(held):
        store.transact("void_leases", lambda tx: (tx.leases.void_all(), tx.work.void_all()))


def _open_postgresql(url: str | Callable[[], str], clock: Clock) -> PostgresqlStore:
    try:
        opener = PostgresqlStore  # its first use imports the driver
    except ImportError as error:
        raise Misconfigured(
            f"the PostgreSQL driver is not installed ({error})", hint="pip install 'fleetwarden[postgres]'"
        ) from error
    return opener(url, clock)


def limit_stalls(store: object, limit_s: float) -> None:
    """Bound the time for which a stalled plane holds locks in a PostgreSQL store; see `PostgresqlStore`."""
    if isinstance(store, PostgresqlStore):
        store.limit_stalls(limit_s)


def open_wakeup_channel(url: str | Callable[[], str], clock: Clock, *, plane: str) -> PostgresqlWakeupChannel | None:
    """Open this plane's wake-up channel, or return None for SQLite, which has only one plane."""
    if isinstance(url, str) and sqlite_path(url) is not None:
        return None
    return PostgresqlWakeupChannel(url, clock, plane=plane)
