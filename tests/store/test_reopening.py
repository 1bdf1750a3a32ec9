"""Reopening a dead plane's SQLite file voids its leases at once, and never reuses its tokens."""

import pytest

from fleetwarden.domain.errors import Fenced
from fleetwarden.domain.lifecycles import WorkState
from fleetwarden.ports.stores import WorkDraft

LONG = 3_600_000_000


def held(store):
    """A lease and a leased step, as a plane holds them in the middle of its work."""
    fence = store.transact("lease", lambda tx: tx.leases.acquire("tick", "0", "dead plane", LONG))
    store.transact("enqueue", lambda tx: tx.work.enqueue(WorkDraft(kind="step", key="s", payload={})))
    [item] = store.transact("claim", lambda tx: tx.work.claim("dead plane", ["step"], LONG, 1))
    return fence, item


def test_leases_of_an_earlier_owner_are_free_when_the_file_is_opened(sqlite):
    fence, item = held(sqlite.open())
    sqlite.close()
    store = sqlite.open()
    fresh = store.transact("lease", lambda tx: tx.leases.acquire("tick", "0", "next plane", LONG))
    assert fresh.token > fence.token
    assert store.read(lambda tx: tx.work.get(item.seq)).state is WorkState.READY
    [claimed] = store.transact("claim", lambda tx: tx.work.claim("next plane", ["step"], LONG, 1))
    assert (claimed.seq, claimed.attempts, claimed.token) == (item.seq, 2, item.token + 1)
    for late in (
        lambda tx: tx.leases.check(fence),
        lambda tx: tx.work.complete(item.seq, item.token, {}),
    ):
        with pytest.raises(Fenced):
            store.transact("late", late)


@pytest.mark.needs("postgresql")
def test_on_postgresql_nothing_is_voided_because_another_plane_may_be_alive(server):
    fence, item = held(server.open())
    store = server.open()
    assert store.transact("lease", lambda tx: tx.leases.acquire("tick", "0", "next plane", LONG)) is None
    assert store.read(lambda tx: tx.work.get(item.seq)).state is WorkState.LEASED
    store.transact("check", lambda tx: tx.leases.check(fence))
