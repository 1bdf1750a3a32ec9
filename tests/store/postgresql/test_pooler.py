"""The store behind a real PgBouncer."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg
import pytest

from fleetwarden.adapters.system import SystemClock
from fleetwarden.ports.stores import Page
from fleetwarden.store.backup.postgresql import sums
from fleetwarden.store.factory import open_store
from fleetwarden.store.postgresql.wakeups import PostgresqlWakeupChannel
from tests.postgresql import pgbouncer

pytestmark = [pytest.mark.needs("postgresql"), pytest.mark.needs("pgbouncer")]


def test_planes_share_a_transaction_pooler_and_leave_no_session_state(postgresql):
    def plane(url):
        with closing(open_store(url, SystemClock())) as store:
            for _ in range(20):
                store.transact("write", lambda tx: tx.journal.write(topic="notice", actor="test", summary="x"))
                store.read(lambda tx: tx.journal.list(Page()))
            return store.read(lambda tx: tx._session._ask(b"SHOW statement_timeout"))

    with pgbouncer(postgresql, "transaction") as port, ThreadPoolExecutor(4) as pool:
        url = f"postgresql://postgres@127.0.0.1:{port}/{postgresql.empty_database()}"
        assert list(pool.map(plane, [url] * 4)) == [[("30s",)]] * 4
        assert sums(url)["journal"].rows == 80
        with psycopg.connect(url, prepare_threshold=None) as other:
            assert other.execute("SHOW statement_timeout").fetchone() == ("0",)
            assert other.execute("SELECT count(*) FROM pg_prepared_statements").fetchone() == (0,)
            assert other.execute("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'").fetchone() == (0,)


@pytest.mark.parametrize(("mode", "listens"), [("session", True), ("transaction", False)])
def test_wakeups_listen_only_where_the_pooler_supports_it(postgresql, mode, listens):
    with pgbouncer(postgresql, mode) as port:
        url, listening = f"postgresql://postgres@127.0.0.1:{port}/postgres", threading.Event()
        with closing(PostgresqlWakeupChannel(url, SystemClock(), plane="a")) as channel:
            channel.start(lambda _: listening.set())
            if listens:
                listening.wait(60)
            else:
                channel._threads[0].join(60)
        assert listening.is_set() is listens
