"""Scale intents: optimistic revisions and legal state transitions, on both databases."""

from itertools import product
from typing import Any

import msgspec
import pytest

from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.contract.lifecycle import IntentOperation, ScaleIntent, SignalSummaryRef, intent_id
from fleetwarden.domain.errors import Conflict, FleetError, IllegalMove, NotFound, Refused, StaleRevision
from fleetwarden.domain.ledger import content_digest
from fleetwarden.domain.lifecycles import INTENT, IntentState
from fleetwarden.ports.intents import Convergence, IntentRow, NextRevision
from fleetwarden.ports.stores import Page, Tx
from tests.store.records import (
    carried_out,
    decide,
    decision_draft,
    file_approval,
    finish,
    prepare,
    request,
    start,
)
from tests.store.test_races import race

FENCE = LeaseFence(cadence="fleet_autoscaler", shard="0", holder="plane-1", token=3)
S = IntentState


def intent(service: str = "web", expected: int = 0, desired: int = 4, **changed: Any) -> ScaleIntent:
    operation = changed.pop("operation", IntentOperation.SCALE)
    name = intent_id(service, "native", expected, operation, desired)
    values: dict[str, Any] = {
        "service": service,
        "unit": service,
        "controller_mode": "native",
        "intent_id": name,
        "idempotency_key": name,
        "expected_revision": expected,
        "revision": expected + 1,
        "operation": operation,
        "desired_replicas": desired,
        "observed_replicas": 3,
        "signal": SignalSummaryRef(digest="sha256:0", window_start=1, window_end=2),
        "fence": FENCE,
        "decision_id": "" if operation is IntentOperation.OVERRIDE else "D-1",
        "created_at": 5,
    }
    return ScaleIntent(**{**values, **changed})


def put(tx: Tx, wanted: ScaleIntent | None = None, state: IntentState = S.INTENT_ACCEPTED, **links: Any) -> IntentRow:
    wanted = wanted or intent()
    decided = decide(tx, request(wanted.service, "scale_service", params={"replicas": wanted.desired_replicas}))
    return tx.intents.put(wanted, state=state, decision_seq=decided.seq, **links)


def brought_to(tx: Tx, state: IntentState, service: str = "web") -> IntentRow:
    """A row in that state, by legal moves."""
    ways = {
        S.PROPOSED: [],
        S.INTENT_ACCEPTED: [],
        S.RECOVERY_PENDING: [S.RECOVERY_PENDING],
        S.EXECUTED: [S.EXECUTED],
        S.OBSERVED: [S.EXECUTED, S.OBSERVED],
        S.VERIFIED: [S.EXECUTED, S.OBSERVED, S.VERIFIED],
        S.SIMULATED: [S.SIMULATED],
        S.FAILED: [S.FAILED],
        S.REJECTED: [S.REJECTED],
        S.SUPERSEDED: [S.SUPERSEDED],
    }
    row = put(tx, intent(service), S.PROPOSED if state is S.PROPOSED else S.INTENT_ACCEPTED)
    for to in ways[state]:
        row = tx.intents.move(row, to)
    return row


def test_a_revision_is_stored_whole_and_the_next_builds_on_it(store):
    first = store.transact("put", put)
    kept = store.read(lambda tx: tx.intents.get(first.seq))
    assert kept == first
    assert (kept.intent.revision, kept.state, kept.accepted_at is not None) == (1, S.INTENT_ACCEPTED, True)
    store.transact("move", lambda tx: tx.intents.move(tx.intents.get(first.seq), S.SUPERSEDED))
    second = store.transact("put", lambda tx: put(tx, intent(expected=1, desired=5), S.PROPOSED))
    assert (second.intent.revision, second.accepted_at) == (2, None)
    assert store.read(lambda tx: tx.intents.latest("web")) == second
    assert store.read(lambda tx: tx.intents.latest_of(["web", "api"])) == {"web": second}
    assert store.read(lambda tx: tx.intents.by_intent_id(second.intent.intent_id)) == second


@pytest.mark.parametrize("expected", [1, 2, 7])
def test_a_put_on_another_revision_than_the_latest_is_stale(store, expected):
    if expected != 1:
        store.transact("put", lambda tx: tx.intents.move(put(tx), S.REJECTED))
    with pytest.raises(StaleRevision, match="no longer the latest"):
        store.transact("put", lambda tx: put(tx, intent(expected=expected)))


def test_putting_an_identical_intent_returns_the_existing_row(store):
    first = store.transact("put", put)
    moved = store.transact("move", lambda tx: tx.intents.move(first, S.RECOVERY_PENDING))
    assert store.transact("put", put) == moved
    with pytest.raises(Conflict, match="another key"):
        store.transact("put", lambda tx: put(tx, intent(idempotency_key="other")))


def test_one_concurrent_revision_is_accepted_and_the_rest_are_stale(store):
    ends = race(store, *[lambda tx, n=n: put(tx, intent(desired=n)) for n in range(2, 8)])
    accepted = [result for result in ends if isinstance(result, IntentRow)]
    assert len(accepted) == 1
    assert [type(result) for result in ends if isinstance(result, FleetError)] == [StaleRevision] * 5
    assert store.read(lambda tx: tx.intents.latest("web")) == accepted[0]


def test_concurrent_identical_intents_share_one_row(store):
    ends = race(store, *[put] * 5)
    assert len({result.seq for result in ends}) == 1


@pytest.mark.parametrize(("came_from", "to"), list(product(S, S)))
def test_legal_transitions_succeed_and_all_others_raise(store, came_from, to):
    row = store.transact("bring", lambda tx: brought_to(tx, came_from))
    if to in INTENT.moves.get(came_from, ()):
        assert store.transact("move", lambda tx: tx.intents.move(row, to)).state is to
    else:
        with pytest.raises(IllegalMove):
            store.transact("move", lambda tx: tx.intents.move(row, to))
        assert store.read(lambda tx: tx.intents.get(row.seq)) == row


def test_a_transition_from_a_stale_state_is_refused(store):
    row = store.transact("put", put)
    store.transact("move", lambda tx: tx.intents.move(row, S.EXECUTED))
    for change in (
        lambda tx: tx.intents.move(row, S.FAILED),
        lambda tx: tx.intents.link(row, action_seq=1),
        lambda tx: tx.intents.note_convergence(row, Convergence(observed_at=1)),
    ):
        with pytest.raises(IllegalMove, match="not intent_accepted any more"):
            store.transact("late", change)


def test_no_revision_is_accepted_while_the_latest_action_is_running_or_unknown(store):
    def begin(tx: Tx) -> IntentRow:
        row = put(tx)
        record = start(tx, prepare(tx, request("web", "scale_service", params={"replicas": 4})))
        return tx.intents.link(row, action_seq=record.seq)

    row = store.transact("begin", begin)
    with pytest.raises(Conflict, match="being carried out"):
        store.transact("put", lambda tx: put(tx, intent(expected=1, desired=5)))
    store.transact("unknown", lambda tx: tx.intents.move(row, S.RECOVERY_PENDING))
    with pytest.raises(Conflict, match="outcome is unknown"):
        store.transact("put", lambda tx: put(tx, intent(expected=1, desired=5)))

    def end(tx: Tx) -> None:
        finish(tx, tx.outbox.get(row.action_seq))
        tx.intents.move(tx.intents.get(row.seq), S.EXECUTED)

    store.transact("end", end)
    assert store.transact("put", lambda tx: put(tx, intent(expected=1, desired=5))).intent.revision == 2


def test_an_override_is_a_final_revision_in_the_same_sequence(store):
    over = intent(operation=IntentOperation.OVERRIDE)
    row = store.transact("put", lambda tx: tx.intents.put(over, state=S.SUPERSEDED, decision_seq=None))
    assert (row.decision_seq, row.state) == (None, S.SUPERSEDED)
    with pytest.raises(StaleRevision):
        store.transact("put", put)
    for state in (S.EXECUTED, S.REJECTED, S.RECOVERY_PENDING):
        with pytest.raises(Refused, match="cannot be put as"):
            store.transact("put", lambda tx, state=state: put(tx, intent(expected=1), state))


def test_links_to_resulting_records_work_in_both_directions(store):
    def begin(tx: Tx) -> IntentRow:
        approval = file_approval(tx, request("web", "scale_service"))
        row = put(tx, approval_seq=approval.seq, state=S.PROPOSED)
        return tx.intents.link(row, action_seq=carried_out(tx, request("web", "scale_service")).seq)

    row = store.transact("begin", begin)
    assert store.read(lambda tx: tx.intents.by_approval(row.approval_seq)) == row
    assert store.read(lambda tx: tx.intents.by_action(row.action_seq)) == row
    assert store.read(lambda tx: tx.intents.by_approval(999)) is None


def test_lists_and_states(store):
    rows = [
        store.transact("bring", lambda tx, s=state, n=name: brought_to(tx, s, n))
        for state, name in ((S.PROPOSED, "a"), (S.EXECUTED, "b"), (S.FAILED, "c"))
    ]
    assert [intent.intent.service for intent in store.read(lambda tx: tx.intents.in_state(S.PROPOSED, S.EXECUTED))] == [
        "a",
        "b",
    ]
    with pytest.raises(Refused, match="not failed"):
        store.read(lambda tx: tx.intents.in_state(S.FAILED))
    assert store.read(lambda tx: tx.intents.list(Page(target="b"))) == [rows[1]]
    assert store.read(lambda tx: tx.intents.list(Page(state="failed"))) == [rows[2]]
    assert len(store.read(lambda tx: tx.intents.list(Page(kind="scale", limit=2)))) == 2
    with pytest.raises(NotFound):
        store.read(lambda tx: tx.intents.get(rows[2].seq + 1000))


def test_observations_are_stored_without_a_transition(store):
    row = store.transact("bring", lambda tx: brought_to(tx, S.EXECUTED))
    seen = Convergence(observed_at=7, deadline=99, evidence={"ready": 4})
    kept = store.transact("note", lambda tx: tx.intents.note_convergence(row, seen))
    assert (kept.state, kept.convergence) == (S.EXECUTED, seen)


def accepted_together(tx: Tx, *wanted: ScaleIntent) -> list[IntentRow]:
    asked = [request(item.service, "scale_service", params={"replicas": item.desired_replicas}) for item in wanted]
    decided = tx.decisions.append_many([decision_draft(item) for item in asked])
    latest = tx.intents.latest_of([item.service for item in wanted])
    return list(
        tx.intents.accept_many(
            [
                NextRevision(intent=item, decision_seq=of.seq, latest=latest.get(item.service))
                for item, of in zip(wanted, decided, strict=True)
            ]
        )
    )


def test_a_batch_of_revisions_equals_single_writes_and_enters_the_ledger(store):
    def run(tx: Tx) -> list[IntentRow]:
        return [put(tx, intent("a")), *accepted_together(tx, intent("b"), intent("c")), put(tx, intent("d"))]

    rows = store.transact("put", run)
    assert [store.read(lambda tx, item=item: tx.intents.get(item.seq)) for item in rows] == rows
    assert [row.seq for row in rows] == sorted({row.seq for row in rows})
    entered = store.read(lambda tx: tx.ledger.tail(0, 0, 100))
    assert sorted(entry["ref"] for entry in entered if entry["kind"] == "decisions") == [
        row.decision_seq for row in rows
    ]
    events = [entry["row"] for entry in entered if entry["kind"] == "ledger_events"]
    assert [(event["topic"], event["ref"]) for event in events] == [("intent", row.seq) for row in rows]
    assert [msgspec.json.decode(event["body"]) for event in events] == [
        {"state": "intent_accepted", "intent": msgspec.to_builtins(row.intent), "decision_seq": row.decision_seq}
        for row in rows
    ]
    for item in entered:
        assert item["digest"] == content_digest(item["kind"], item["row"])


@pytest.mark.parametrize("second", [("b", 1), ("a", 0)])
def test_one_stale_revision_rolls_back_its_batch(store, second):
    service, expected = second
    with pytest.raises(StaleRevision, match=f"^{service}: "):
        store.transact("put", lambda tx: accepted_together(tx, intent("a"), intent(service, expected, 7)))
    assert store.read(lambda tx: (tx.intents.latest("a"), tx.decisions.list(Page()))) == (None, [])


def test_a_batch_is_numbered_above_the_epoch_floor(sqlite):
    store = sqlite.open()
    store._connection.execute("INSERT INTO number_floors (name, floor) VALUES ('decisions', 500), ('intents', 700)")
    rows = store.transact("put", lambda tx: [*accepted_together(tx, intent("a"), intent("b")), put(tx, intent("c"))])
    assert [(row.decision_seq, row.seq) for row in rows] == [(501, 701), (502, 702), (503, 703)]
