"""A failed watch's follow-up is pending until recorded, and can be reopened."""

import msgspec
import pytest

from fleetwarden.domain.errors import Conflict
from fleetwarden.domain.watches.watch import WatchStatus
from fleetwarden.ports.watches import WatchDraft


def test_a_follow_up_is_recorded_once_and_reopened_only_for_a_failed_watch(store):
    draft = WatchDraft(service="web", action_seq=None, kind="watch_deploy", source="api", grace_until=0, deadline=9)
    watch = store.transact("begin", lambda tx: tx.watches.begin(draft))
    with pytest.raises(Conflict, match=f"{watch.id} has not failed"):
        store.transact("again", lambda tx: tx.watches.follow_again(watch.seq))
    failed = msgspec.structs.replace(watch, status=WatchStatus.FAILED, follow_up="pending")
    store.transact("fails", lambda tx: tx.watches.change(failed))
    for said in ("rollback X-1", "rollback X-2"):
        store.transact("followed", lambda tx, said=said: tx.watches.followed(watch.seq, said))
        with pytest.raises(Conflict, match="nothing is to follow"):
            store.transact("twice", lambda tx: tx.watches.followed(watch.seq, "another"))
        assert store.read(lambda tx: tx.watches.get(watch.seq)).follow_up == said
        store.transact("again", lambda tx: tx.watches.follow_again(watch.seq))
        assert store.read(lambda tx: tx.watches.get(watch.seq)).follow_up == "pending"
    with pytest.raises(Conflict, match="has not failed"):
        store.transact("nowhere", lambda tx: tx.watches.follow_again(99))
