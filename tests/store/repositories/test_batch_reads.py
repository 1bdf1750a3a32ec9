"""A query for many targets or keys returns what the single queries return."""

from fleetwarden.domain.lifecycles import OutboxState
from tests.store.records import carried_out, decide, file_approval, prepare, request, start


def test_last_calls_of_many_targets(store):
    store.transact("first", lambda tx: carried_out(tx, request("web")))
    web, db = store.transact("second", lambda tx: [carried_out(tx, request(name)) for name in ("web", "db")])
    store.transact("not called", lambda tx: [prepare(tx, request(name)) for name in ("web", "api")])
    assert store.read(lambda tx: tx.outbox.last_called_of_each(["web", "db", "api"])) == {"web": web, "db": db}


def test_first_decisions_of_many_keys(store):
    first, _, other = store.transact("decide", lambda tx: [decide(tx, request(key=key)) for key in "kkl"])
    assert store.read(lambda tx: tx.decisions.by_keys(["k", "l", "m"])) == {"k": first, "l": other}


def test_open_approvals_of_many_targets(store):
    requests = [request("web"), request("db"), request("web", "stop_service"), request("other")]
    restart, db, stop, _ = store.transact("file", lambda tx: [file_approval(tx, each) for each in requests])
    found = store.read(lambda tx: tx.approvals.open_of_each(["web", "db", "api"]))
    assert found == {"web": [restart, stop], "db": [db]}


def test_a_locked_record_shows_the_changes_of_its_transaction(store):
    web, db = store.transact("prepare", lambda tx: [prepare(tx, request(name)) for name in ("web", "db")])

    def run(tx):
        tx.outbox.lock([db.seq, web.seq])
        assert (tx.outbox.get(web.seq), tx.outbox.get(db.seq)) == (web, db)
        start(tx, web)
        tx.outbox.abandon(db.seq, "not needed")
        return tx.outbox.get(web.seq).state, tx.outbox.get(db.seq).state

    assert store.transact("change", run) == (OutboxState.RUNNING, OutboxState.ABANDONED)
