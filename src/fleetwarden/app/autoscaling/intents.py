"""Read-only views of scale intents and their lineage. Stages not yet reached are null, never omitted."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TypeVar

import msgspec

from fleetwarden.app import serializers
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.responses.autoscaling import Intent
from fleetwarden.domain.contract.lifecycle import (
    ExecutionPhase,
    IntentOperation,
    ObservedOutcome,
    OutcomeEvidence,
    OutcomeStatus,
    RollbackEvidence,
    ScaleDecision,
    ScaleExecution,
)
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.identifiers import JsonValue, parse_id, plain, rfc3339, show_id
from fleetwarden.domain.lifecycles import IntentState, OutboxState
from fleetwarden.ports.intents import IntentRow
from fleetwarden.ports.stores import JournalEntry, Page, Store, Tx, WorkItem

__all__ = ["Lineages", "intent_view"]

T = TypeVar("T", WorkItem, JournalEntry)

LIMIT = 500
_DIGEST_PREFIX = "sha256:"
_PHASES = {
    OutboxState.PREPARED: ExecutionPhase.PREPARED,
    OutboxState.RUNNING: ExecutionPhase.STARTED,
    OutboxState.SUCCEEDED: ExecutionPhase.SUCCEEDED,
    OutboxState.FAILED: ExecutionPhase.FAILED,
    OutboxState.SIMULATED: ExecutionPhase.SIMULATED,
    OutboxState.RECOVERY_PENDING: ExecutionPhase.RECOVERY_PENDING,
}
_OUTCOMES = {
    IntentState.EXECUTED: OutcomeStatus.PENDING,
    IntentState.OBSERVED: OutcomeStatus.PENDING,
    IntentState.VERIFIED: OutcomeStatus.CONVERGED,
    IntentState.FAILED: OutcomeStatus.FAILED,
}
_FAILURES = {"not_called": "not_called", "exception": "exception", "timed_out": "timed_out", "conflict": "conflict"}


def intent_view(row: IntentRow) -> Intent:
    """Serialise one revision."""
    intent = row.intent
    return {
        "id": row.id,
        "at": rfc3339(intent.created_at),
        "target": intent.service,
        "kind": intent.operation,
        "service": intent.service,
        "unit": intent.unit,
        "revision": intent.revision,
        "expected_revision": intent.expected_revision,
        "state": row.state,
        "controller_mode": intent.controller_mode,
        "desired": intent.desired_replicas,
        "observed": intent.observed_replicas,
        "operation": intent.operation,
        "intent_id": intent.intent_id,
        "decision_id": intent.decision_id or None,
        "approval_id": None if row.approval_seq is None else show_id("A", row.approval_seq),
        "action_id": None if row.action_seq is None else show_id("X", row.action_seq),
        "fence": plain(intent.fence),
        "signal": {
            "digest": intent.signal.digest,
            "signals": intent.signal.signals,
            "window_start": rfc3339(intent.signal.window_start),
            "window_end": rfc3339(intent.signal.window_end),
        },
        "accepted_at": rfc3339(row.accepted_at),
        "moved_at": rfc3339(row.moved_at),
        "overtaken_by": _overtaken_by(row),
        "note": row.note,
    }


class Lineages:
    """Reads the lifecycle of one intent back as a whole."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def lineage(self, caller: Caller, name: str) -> dict[str, JsonValue]:
        """Intent, decision, approval, outbox record, executions, observations, outcome, watch, notices.

        `name`: `I-12`, or the intent's own digest.  Raises Forbidden, Misconfigured, NotFound.
        """
        require(caller, Role.VIEWER)
        return self._store.read(lambda tx: self._read(tx, name))

    def _read(self, tx: Tx, name: str) -> dict[str, JsonValue]:
        row = tx.intents.by_intent_id(name) if name.startswith(_DIGEST_PREFIX) else tx.intents.get(parse_id("I", name))
        if row is None:
            raise NotFound(f"there is no scale intent {name}")
        decision = None if row.decision_seq is None else tx.decisions.get(row.decision_seq)
        approval = None if row.approval_seq is None else tx.approvals.get(row.approval_seq)
        record = None if row.action_seq is None else tx.outbox.get(row.action_seq)
        executions = [] if record is None else tx.executions.of_action(record.seq)
        watch = None if record is None else _watch(tx, record.id, row.intent.service)
        notices = _notices(tx, row, "" if record is None else record.id)
        return {
            "id": row.id,
            "at": rfc3339(row.moved_at),
            "intent": intent_view(row),
            "decision": None if decision is None else serializers.decision(decision),
            "approval": None if approval is None else serializers.approval(approval),
            "outbox": None if record is None else serializers.record(record),
            "executions": [serializers.execution(execution) for execution in executions],
            "observations": _observations(row),
            "outcome": _outcome(row),
            "watch": watch,
            "notifications": notices,
            "contract": _contract(tx, row),
        }


def _observations(row: IntentRow) -> dict[str, JsonValue]:
    """Serialise the convergence data, with RFC 3339 timestamps."""
    view = {name: _time(value) for name, value in plain(row.convergence).items()}
    if row.convergence.want is not None:
        view["want"] = {name: _time(value) for name, value in plain(row.convergence.want).items()}
    return view | {"overtaken_by": _overtaken_by(row)}


def _time(value: JsonValue) -> JsonValue:
    return rfc3339(value) if type(value) is int and value > 10**12 else value


def _overtaken_by(row: IntentRow) -> str | None:
    """Return the newer revision that was executed before this one was verified, if any. That is not a failure."""
    newer = row.convergence.overtaken_by
    return None if newer is None else show_id("I", newer)


def _status(row: IntentRow) -> OutcomeStatus | None:
    """Map the intent's state to the contract's outcome status. An overtaken intent stays `pending`."""
    return OutcomeStatus.PENDING if row.convergence.overtaken_by is not None else _OUTCOMES.get(row.state)


def _outcome(row: IntentRow) -> JsonValue:
    status = _status(row)
    if status is None or row.action_seq is None:
        return None
    if (newer := _overtaken_by(row)) is not None:
        return {"status": "overtaken", "by": newer, "deadline": None, "note": row.note}
    return {"status": status.value, "deadline": rfc3339(row.convergence.deadline), "note": row.note}


def _watch(tx: Tx, action: str, service: str) -> JsonValue:
    key = f"deploy_watch:{action}"
    page = Page(target=service, kind="deploy_watch", limit=LIMIT)
    return next((serializers.work(item) for item in _all(tx.work.list, page) if item.key == key), None)


def _notices(tx: Tx, row: IntentRow, action: str) -> list[JsonValue]:
    """Return the notices that mention the intent, its decision or its action, newest first."""
    page = Page(target=row.intent.service, kind="notice", since=row.intent.created_at, limit=LIMIT)
    named = {row.id, action, row.intent.decision_id} - {""}
    return [
        serializers.journal(entry)
        for entry in _all(tx.journal.list, page)
        if named & {str(value) for value in entry.detail.values() if isinstance(value, str)}
    ]


def _all(ask: Callable[[Page], Sequence[T]], page: Page) -> Iterator[T]:
    """Iterate over all pages."""
    while found := ask(page):
        yield from found
        if len(found) < page.limit:
            return
        page = msgspec.structs.replace(page, before=found[-1].seq)


def _contract(tx: Tx, row: IntentRow) -> dict[str, JsonValue]:
    """Return the lineage as scaling contract records, with the intent's original fence."""
    intent = row.intent
    view: dict[str, JsonValue] = {"intent": plain(intent), "decision": None, "execution": None, "outcome": None}
    if row.decision_seq is not None:
        decision = tx.decisions.get(row.decision_seq)
        view["decision"] = plain(
            ScaleDecision(
                intent_id=intent.intent_id,
                revision=intent.revision,
                verdict=decision.verdict,
                decision_id=decision.id,
                fence=intent.fence,
            )
        )
    record = None if row.action_seq is None else tx.outbox.get(row.action_seq)
    if record is None or record.state not in _PHASES:
        return view
    phase = _PHASES[record.state]
    ended = phase in (ExecutionPhase.SUCCEEDED, ExecutionPhase.FAILED)
    code = "" if record.outcome is None else record.outcome.code
    rolls_back = intent.operation is IntentOperation.ROLLBACK
    failed = phase in (ExecutionPhase.FAILED, ExecutionPhase.RECOVERY_PENDING)
    view["execution"] = plain(
        ScaleExecution(
            intent_id=intent.intent_id,
            revision=intent.revision,
            phase=phase,
            outbox_key=record.key,
            fence=intent.fence,
            operation=intent.operation,
            target_replicas=intent.desired_replicas if rolls_back else None,
            completed_at=record.finished_at if ended else None,
            failure_code=_failure(phase, code) if failed else "",
        )
    )
    if (status := _status(row)) is not None:
        view["outcome"] = plain(
            ObservedOutcome(
                intent_id=intent.intent_id,
                revision=intent.revision,
                status=status,
                fence=intent.fence,
                evidence=_outcome_evidence(row),
                rollback=RollbackEvidence(from_replicas=intent.observed_replicas, to_replicas=intent.desired_replicas)
                if rolls_back
                else None,
            )
        )
    return view


def _failure(phase: ExecutionPhase, code: str) -> str:
    if phase is ExecutionPhase.RECOVERY_PENDING:
        return "unknown"
    return _FAILURES.get(code, "refused")


def _outcome_evidence(row: IntentRow) -> tuple[OutcomeEvidence, ...]:
    known = row.convergence
    count, source = row.intent.desired_replicas, str(known.evidence.get("seen_by", ""))
    times = [at for at in (known.observed_at, known.verified_at) if at is not None]
    return tuple(OutcomeEvidence(observed_at=at, ready=count, total=count, source=source) for at in times)
