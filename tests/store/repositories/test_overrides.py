"""Service overrides, drift records and drift baselines, on both databases."""

import pytest

from fleetwarden.domain.errors import Conflict, IllegalMove, NotFound
from fleetwarden.domain.fleet import DesiredState
from fleetwarden.domain.reconciliation.overrides import Baseline, ForeignField, ForeignState
from fleetwarden.ports.desired import ForeignDraft, OverrideDraft
from fleetwarden.ports.stores import Page


def wish(service="web", **fields):
    return OverrideDraft(**{"service": service, "replicas": 3, "state": None, "reason": "load", "by": "ada", **fields})


def change(service="web", **fields):
    return ForeignDraft(
        **{"service": service, "field": ForeignField.REPLICAS, "before": "2", "after": "5", "writer": "joe", **fields}
    )


def test_an_override_is_active_until_cleared_and_survives_a_restart(store, database):
    made = store.transact("put", lambda tx: tx.service_overrides.put(wish(state=DesiredState.RUNNING)))
    assert (made.id, made.words, made.by, made.until) == (f"O-{made.seq}", "running with 3 replicas", "ada", None)
    store.close()
    again = database.open()
    assert again.read(lambda tx: tx.service_overrides.active()) == [made]
    ended = again.transact("end", lambda tx: tx.service_overrides.end(made.seq, how="cleared", by="bob"))
    assert (ended.ended_by, ended.ended_how) == ("bob", "cleared")
    assert again.read(lambda tx: tx.service_overrides.active()) == []
    with pytest.raises(Conflict, match="cleared"):
        again.transact("end", lambda tx: tx.service_overrides.end(made.seq, how="cleared", by="eve"))
    with pytest.raises(NotFound, match=f"O-{made.seq + 98}"):
        again.transact("end", lambda tx: tx.service_overrides.end(made.seq + 98, how="cleared", by="eve"))


def test_the_newest_override_of_a_service_is_the_only_one(store):
    store.transact("put", lambda tx: tx.service_overrides.put(wish("web")))
    store.transact("put", lambda tx: tx.service_overrides.put(wish("api")))
    newer = store.transact("put", lambda tx: tx.service_overrides.put(wish("web", replicas=0, by="bob")))
    assert [override.service for override in store.read(lambda tx: tx.service_overrides.active())] == ["api", "web"]
    kept, old = store.read(lambda tx: tx.service_overrides.list(Page(target="web")))
    assert kept == newer
    assert (old.ended_how, old.ended_by) == ("replaced", "bob")


def test_an_expired_override_is_inactive_even_before_its_end_is_recorded(store, database):
    def run(tx):
        tx.service_overrides.put(wish("api", until=tx.now() + 1_000))
        return tx.service_overrides.put(wish("web", until=tx.now() + 3_600_000_000))

    longer = store.transact("put", run)
    database.lapse()
    assert store.read(lambda tx: tx.service_overrides.active()) == [longer]
    assert [override.service for override in store.read(lambda tx: tx.service_overrides.due())] == ["api"]


def test_drift_is_active_until_its_hold_ends_and_permanently_once_adopted(store, database):
    def run(tx):
        short = tx.foreign.add(change("api", hold_until=tx.now() + 1_000))
        return short, tx.foreign.add(change("web", field=ForeignField.STATE, before="running", after="stopped"))

    short, stop = store.transact("add", run)
    assert (short.id, stop.id) == (f"C-{short.seq}", f"C-{short.seq + 1}")
    database.lapse()
    assert store.read(lambda tx: tx.foreign.active()) == [stop]
    assert store.read(lambda tx: tx.foreign.due()) == [short]
    kept = store.transact(
        "adopt",
        lambda tx: tx.foreign.move(
            short.seq, came_from=ForeignState.HELD, to=ForeignState.ADOPTED, by="ada", note="right so"
        ),
    )
    assert (kept.hold_until, kept.ended_at, kept.note) == (None, None, "right so")
    assert store.read(lambda tx: tx.foreign.active()) == [kept, stop]
    with pytest.raises(IllegalMove, match="adopted, not held"):
        store.transact(
            "lapse",
            lambda tx: tx.foreign.move(short.seq, came_from=ForeignState.HELD, to=ForeignState.LAPSED, by="plane"),
        )
    listed = store.read(lambda tx: tx.foreign.list(Page(target="web", state="held", kind="state")))
    assert listed == [stop]


def test_the_drift_baseline_is_stored_per_service(store, database):
    first = Baseline(service="web", replicas=2, version="1", stopped=False, at=7)
    store.transact("put", lambda tx: tx.baselines.put(first))
    newer = Baseline(service="web", at=9)
    other = Baseline(service="api", replicas=0, at=8)
    store.transact("put", lambda tx: [tx.baselines.put(item) for item in (newer, other)])
    store.close()
    again = database.open()
    assert again.read(lambda tx: tx.baselines.all()) == {"web": newer, "api": other}
    assert again.read(lambda tx: (tx.baselines.of("api"), tx.baselines.of("nobody"))) == (other, None)
