"""Events are deduplicated, correlated by alert and queued for remediation, on both databases."""

from typing import Any

import pytest

from fleetwarden.domain.errors import NotFound, Refused
from fleetwarden.domain.events.model import EventClass, FleetEvent, Phase, StoredEvent
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.ports.events import LOG_ENTRIES_MAX, TRIAGE, Receipt
from fleetwarden.ports.stores import Page, Store
from tests.domain.events.test_correlation import an_event
from tests.store.conftest import Database


def put(store: Store, *events: FleetEvent) -> list[Receipt]:
    return list(store.transact("events", lambda tx: tx.events.put(events)))


def get(store: Store, seq: int) -> StoredEvent:
    return store.read(lambda tx: tx.events.get(seq))


def now(store: Store) -> int:
    return store.read(lambda tx: tx.now())


def firing(at: int, **over: Any) -> FleetEvent:
    return an_event(starts_at=at, **over)


def over(at: int, ends: int, **fields: Any) -> FleetEvent:
    return an_event(Phase.RESOLVED, starts_at=at, ends_at=ends, **fields)


def test_a_new_event_is_kept_with_a_step_and_a_second_delivery_is_counted(store: Store) -> None:
    start = now(store) - 60 * SECOND
    event = firing(start, labels={"job": "web"}, summary="web is down")
    [first] = put(store, event)
    assert not first.duplicate
    assert first.work_seq is not None
    work = store.read(lambda tx: tx.work.get(first.work_seq or 0))
    assert (work.kind, work.payload, work.target) == (TRIAGE, {"event": first.seq}, "web")
    [second] = put(store, event)
    assert (second.duplicate, second.seq, second.work_seq) == (True, first.seq, None)
    kept = get(store, first.seq)
    assert (kept.event, kept.repeats, kept.open) == (event, 1, True)
    assert len(store.read(lambda tx: tx.work.list(Page(kind=TRIAGE)))) == 1


def test_a_batch_is_correlated_in_order(store: Store) -> None:
    start = now(store) - 600 * SECOND
    made = put(
        store,
        firing(start),
        over(start, start + SECOND),
        firing(start),
        firing(start + 5 * SECOND),
        firing(start, fingerprint="f2", service="db"),
        over(start, start + SECOND),
    )
    assert [receipt.duplicate for receipt in made] == [False, False, True, False, False, True]
    first, ended, same, again, _, twice = made
    assert (same.seq, twice.seq) == (first.seq, ended.seq)
    assert get(store, first.seq).ended_by == ended.seq
    assert get(store, first.seq).ended_at == start + SECOND
    assert get(store, ended.seq).closes == first.seq
    assert get(store, again.seq).flap
    assert {event.service: event.firing for event in store.read(lambda tx: tx.events.alerts(["web", "db"]))} == {
        "web": True,
        "db": True,
    }
    assert store.read(lambda tx: tx.events.flaps(["web", "db"], 0)) == {"web": 1}


def test_an_outage_that_recurs_with_the_same_start_time_is_a_new_event(sqlite: Database) -> None:
    store = sqlite.open()
    start = now(store) - 60 * SECOND
    [first] = put(store, firing(start))
    put(store, over(start, start + SECOND))
    sqlite.clock.advance(400)
    [again] = put(store, firing(start))
    assert again.work_seq is not None
    assert get(store, again.seq).flap
    assert [get(store, receipt.seq).open for receipt in (first, again)] == [False, True]
    [end] = put(store, over(start, now(store)))
    assert get(store, again.seq).ended_by == end.seq
    assert store.read(lambda tx: tx.events.outages("web", 0)) == 2


def test_one_alerts_resolve_does_not_end_anothers_firing(store: Store) -> None:
    start = now(store) - 60 * SECOND
    put(store, firing(start), firing(start, fingerprint="f2"), over(start, start + SECOND))
    assert sorted(event.firing for event in store.read(lambda tx: tx.events.alerts(["web"]))) == [False, True]


def test_repeated_and_late_events_are_not_new_outages(store: Store) -> None:
    start = now(store) - 600 * SECOND
    late = firing(start - SECOND)
    made = put(
        store,
        firing(start),
        late,
        firing(start, fingerprint="k", repeating=True),
        firing(start + SECOND, fingerprint="k", repeating=True),
        firing(start, fingerprint="p", class_=EventClass.PRESSURE),
    )
    assert [receipt.duplicate for receipt in made] == [False] * 5
    assert get(store, made[3].seq).repeat_of == made[2].seq
    assert get(store, made[1].seq).late
    found = store.read(lambda tx: tx.events.down_events("web", 0))
    assert [receipt.seq for receipt in found] == [made[2].seq, made[0].seq]
    assert store.read(lambda tx: tx.events.down_events("web", tx.now() + SECOND)) == []
    put(store, over(start, start + 9 * SECOND, fingerprint="k"))
    assert [get(store, receipt.seq).ended_at for receipt in made[2:4]] == [start + 9 * SECOND] * 2


def test_simultaneous_alerts_are_one_outage(store: Store) -> None:
    start = now(store) - 600 * SECOND
    put(store, *(firing(start, fingerprint=f"instance {number}") for number in range(3)))
    assert store.read(lambda tx: tx.events.outages("web", 0)) == 1
    put(store, over(start, start + SECOND, fingerprint="instance 1"))
    put(store, firing(start + 2 * SECOND, fingerprint="instance 1"))
    assert store.read(lambda tx: tx.events.outages("web", 0)) == 2
    assert store.read(lambda tx: tx.events.outages("db", 0)) == 0
    assert store.read(lambda tx: tx.events.outages("web", tx.now() + SECOND)) == 0


def test_a_remediation_log_grows_up_to_its_limit(store: Store) -> None:
    [item] = put(store, firing(now(store)))
    kept = store.transact("log", lambda tx: tx.events.append_log(item.seq, {"step": "confirm"}, status="running"))
    assert (kept.remediation_status, kept.remediation_log[0]["step"]) == ("running", "confirm")
    assert kept.remediation_log[0]["at"].endswith("Z")
    kept = store.transact("status", lambda tx: tx.events.set_status(item.seq, "done"))
    assert (kept.remediation_status, len(kept.remediation_log)) == ("done", 1)

    def fill(tx: Any) -> None:
        for number in range(LOG_ENTRIES_MAX):
            tx.events.append_log(item.seq, {"step": str(number)})

    with pytest.raises(Refused, match="limit"):
        store.transact("fill", fill)
    assert len(get(store, item.seq).remediation_log) == 1
    with pytest.raises(NotFound, match="no event"):
        get(store, item.seq + 1000)


def test_an_oversized_event_rolls_back_its_batch(store: Store) -> None:
    with pytest.raises(Refused):
        put(store, firing(5), firing(6, fingerprint="x" * 5000))
    assert store.read(lambda tx: tx.events.list(Page())) == []
    assert store.read(lambda tx: tx.work.list(Page())) == []


def test_events_are_listed_newest_first_by_service_source_and_phase(store: Store) -> None:
    start = now(store) - 60 * SECOND
    made = put(store, firing(start), over(start, start + 1), firing(start, service=None, source="grafana"))
    seqs = [receipt.seq for receipt in made]

    def listed(**page: Any) -> list[int]:
        return [event.seq for event in store.read(lambda tx: tx.events.list(Page(**page)))]

    assert listed() == seqs[::-1]
    assert listed(limit=1) == [seqs[2]]
    assert listed(before=seqs[2], limit=1) == [seqs[1]]
    assert listed(target="web") == [seqs[1], seqs[0]]
    assert listed(kind="grafana") == [seqs[2]]
    assert listed(state="resolved") == [seqs[1]]
    assert store.read(lambda tx: tx.events.counts()) == {("alertmanager", "critical"): 2, ("grafana", "critical"): 1}


def test_old_events_are_pruned_in_bounded_batches_and_ids_are_not_reused(store: Store) -> None:
    made = put(store, *(firing(at, fingerprint=f"f{at}") for at in range(1, 4)))
    oldest = store.read(lambda tx: tx.events.oldest())
    assert oldest is not None
    assert store.transact("prune", lambda tx: tx.events.prune(oldest)) == 0
    assert store.transact("prune", lambda tx: tx.events.prune(oldest + 1, limit=2)) == 2
    assert store.transact("prune", lambda tx: tx.events.prune(oldest + 1)) == 1
    assert store.read(lambda tx: (tx.events.oldest(), tx.events.alerts(["web"]))) == (None, [])
    [again] = put(store, firing(9))
    assert again.seq > max(receipt.seq for receipt in made)


def test_many_rows_are_numbered_above_an_epochs_floor(sqlite: Any) -> None:
    store = sqlite.open()
    store._connection.execute("INSERT INTO number_floors (name, floor) VALUES ('events', 500), ('work_items', 700)")
    first = put(store, *(firing(at, fingerprint=f"f{at}") for at in range(1, 4)))
    second = put(store, firing(9))
    assert [receipt.seq for receipt in (*first, *second)] == [501, 502, 503, 504]
    assert [receipt.work_seq for receipt in (*first, *second)] == [701, 702, 703, 704]


def test_unmatched_and_answered_events_are_found_newest_first(store: Store) -> None:
    events = [an_event(fingerprint=name, service=None if name in "ab" else "web") for name in "abcd"]
    seqs = [receipt.seq for receipt in store.transact("events", lambda tx: tx.events.put(events))]
    store.transact("triage", lambda tx: tx.events.append_log(seqs[2], {"answered_by": "mine"}))
    store.transact("triage", lambda tx: tx.events.append_log(seqs[3], {"outcome": "triaged"}))
    assert [each.seq for each in store.read(lambda tx: tx.events.unmatched(0, limit=9))] == [seqs[1], seqs[0]]
    assert [each.playbook for each in store.read(lambda tx: tx.events.answered(limit=9))] == ["mine"]
