"""A store that pg_dump has moved to a server with a lower transaction counter."""

import subprocess
from contextlib import closing

import pytest

from fleetwarden.ports.stores import FeedMark
from fleetwarden.store.factory import open_store
from fleetwarden.testing import FakeClock
from scripts.components import postgresql_binaries
from tests.postgresql import cluster


@pytest.mark.needs("postgresql")
def test_notices_are_delivered_and_rows_sealed_after_a_restore_to_a_younger_server(postgresql):
    def notice(store):
        return store.transact("notice", lambda tx: tx.journal.write(topic="notice", actor="test", summary="down"))

    database, binaries = postgresql.database(), postgresql_binaries()
    with postgresql.connect(database) as connection:
        connection.execute("DO $$ BEGIN FOR i IN 1..5000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$")
    with closing(open_store(postgresql.url(database), FakeClock())) as store:
        delivered = notice(store)
    dump = subprocess.check_output([binaries / "pg_dump", postgresql.url(database)])
    with cluster() as younger:
        url = younger.url(younger.empty_database())
        subprocess.run([binaries / "psql", "-q", url], input=dump, check=True, capture_output=True)
        for _ in range(2):
            with closing(open_store(url, FakeClock())) as store:
                mark, delivered = FeedMark(xact=delivered.xact, seq=delivered.seq), notice(store)
                assert store.read(lambda tx, mark=mark: tx.journal.after(mark, topic="notice", limit=9)) == [delivered]
                assert store.transact("seal", lambda tx: tx.ledger.seal(100)).last == delivered.seq
