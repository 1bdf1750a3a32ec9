"""Startup self-test of a store, whether built-in or injected.

It checks that a rollback leaves nothing behind, that a compare-and-swap has exactly one winner, and that the outbox
allows one open record per target. A store that fails is refused; there is no non-atomic fallback.
"""

from typing import Any

from fleetwarden.domain.actions import ActionRequest, LeaseFence, OutboxRecord, Verdict
from fleetwarden.domain.errors import FleetError, IllegalMove, Misconfigured, TargetBusy
from fleetwarden.ports.stores import DecisionDraft, OutboxDraft, Store, Tx

_CALLS = ("transact", "read", "health", "close")
_PARTS = {
    "decisions": ("append", "uses", "targets"),
    "executions": ("append", "rebuild"),
    "outbox": ("prepare", "start", "finish", "abandon", "open_of"),
    "approvals": ("file", "vote", "move"),
    "work": ("enqueue", "claim", "complete"),
    "leases": ("acquire", "check", "release"),
    "freezes": ("add", "active"),
}
_NAME = "fleetwarden-capability-check"
_HINT = "the store has to offer real transactions, compare-and-swap and an outbox: see ports/stores.py"


class _RolledBack(Exception):
    """Raised to roll back the test transaction."""


def require_capabilities(store: object) -> Store:
    """Return the store if it passes the self-test, else raise Misconfigured naming the failed check.

    Runs a test action in a transaction, rolls it back and checks that nothing remains. StoreUnavailable propagates,
    since it implies nothing about capabilities.
    """
    missing = [name for name in _CALLS if not callable(getattr(store, name, None))]
    if missing:
        raise Misconfigured(f"{type(store).__name__} is not a store: it lacks {', '.join(missing)}", hint=_HINT)
    candidate: Any = store
    try:
        candidate.transact("capability check", _rehearse)
    except _RolledBack:
        pass
    except FleetError:
        raise
    except Exception as error:
        raise Misconfigured(
            f"{type(store).__name__} cannot carry out a transaction: {type(error).__name__}: {error}", hint=_HINT
        ) from error
    else:
        raise Misconfigured(f"{type(store).__name__} swallows what a transaction's function raises", hint=_HINT)
    if candidate.read(lambda tx: tx.outbox.by_key(_NAME)) is not None:
        raise Misconfigured(f"{type(store).__name__} keeps what a transaction that failed has written", hint=_HINT)
    result: Store = candidate
    return result


def _rehearse(tx: Tx) -> None:
    """Prepare and fence an action, then check that invalid operations are refused."""
    missing = [
        f"{part}.{call}"
        for part, calls in _PARTS.items()
        for call in calls
        if not callable(getattr(getattr(tx, part, None), call, None))
    ]
    if missing:
        raise Misconfigured(f"the store's transactions lack {', '.join(missing)}", hint=_HINT)
    decision = _append_test_decision(tx)
    first = _prepare(tx, decision, _NAME)
    try:
        _prepare(tx, decision, f"{_NAME}-2")
    except TargetBusy:
        pass
    else:
        raise Misconfigured("the store lets two records of one target be open", hint=_HINT)
    _start_test_action(tx, first)
    try:
        _start_test_action(tx, first)
    except IllegalMove:
        raise _RolledBack from None
    raise Misconfigured("the store lets an action be fenced twice: it has no compare-and-swap", hint=_HINT)


def _request(key: str) -> ActionRequest:
    return ActionRequest(kind="noop", target=_NAME, source="plane", requested_by="plane", key=key, dry_run=True)


def _append_test_decision(tx: Tx) -> int:
    return tx.decisions.append(
        DecisionDraft(
            request=_request(_NAME),
            verdict=Verdict.DENY,
            code="rehearsal",
            reason="rolled back",
            rule="",
            rule_source="",
            policy_digest="",
        )
    ).seq


def _prepare(tx: Tx, decision_seq: int, key: str) -> OutboxRecord:
    return tx.outbox.prepare(
        OutboxDraft(request=_request(key), decision_seq=decision_seq, policy_digest="", expires_at=tx.now() + 1)
    )


def _start_test_action(tx: Tx, record: OutboxRecord) -> None:
    tx.outbox.start(
        record.seq,
        fence=LeaseFence(cadence=_NAME, shard="", holder=_NAME, token=1),
        horizon_at=tx.now(),
        final_if_acknowledged=True,
        negatives_by_person=False,
        request=record.request,
    )
