"""Turns accepted scale intents into authorisations that cite their original decision.

Each intent is revalidated in the transaction that writes its outbox record. The intent id is the idempotency key, so
there is only one side effect.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial

import msgspec

from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.controllers.admission.gate import Gate, busy_reason, busy_with, stale_reason
from fleetwarden.controllers.admission.intent_validation import (
    IntentLimits,
    ValidationResult,
    end_intent,
    validate_intent,
)
from fleetwarden.controllers.runtime.preview import preview_transaction
from fleetwarden.controllers.state.capacity import CapacityCache
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.intent_chain import chain_of, report_inconsistency
from fleetwarden.controllers.state.intents import reject
from fleetwarden.domain.actions import ActionDecision, ActionRequest, Evidence, LeaseFence, OutboxRecord
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.lifecycles import OPEN_RECORDS, IntentState
from fleetwarden.domain.reconciliation.planner import facts
from fleetwarden.domain.records import Record
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.intents import IntentRow
from fleetwarden.ports.stores import Store, Tx

__all__ = ["DispatchResult", "IntentDispatcher"]

LIST_MAX = 200  # intents in one transaction: commit 1 waits behind it, and its start window is short


class DispatchResult(Record):
    """The result of dispatching an intent. `record` is None if it was deferred or has ended."""

    service: str
    fate: str
    reason: str
    row: IntentRow
    record: OutboxRecord | None = None
    until: Micros | None = None


class IntentDispatcher:
    """Authorises accepted intents."""

    def __init__(
        self, store: Store, configuration: ConfigurationSource, gate: Gate, *, limits: IntentLimits | None = None
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._gate = gate
        self._limits = limits or IntentLimits()

    def run(
        self,
        services: Mapping[str, Service],
        seen: Mapping[str, ObservedService],
        fence: LeaseFence | None,
        *,
        most: int,
    ) -> list[DispatchResult]:
        """Authorise up to `most` accepted intents of these services, or only preview that if there is no fence.

        Raises Fenced or StoreUnavailable.
        """
        busy, chosen = self._store.read(lambda tx: _accepted(tx, services))
        if not chosen:
            return busy
        freeze_file = self._configuration.freeze_file()

        def run(some: Sequence[IntentRow], left: int, tx: Tx) -> list[DispatchResult]:
            tx.lock_admission(exclusive=True)
            if fence is not None:
                tx.leases.check(fence)
            configuration = effective_configuration(
                tx, self._configuration.current(), [row.intent.service for row in some]
            )
            return self._all(tx, configuration, freeze_file, some, seen, left)

        if fence is None:
            return busy + preview_transaction(self._store, partial(run, chosen, most))
        done: list[DispatchResult] = []
        while most > 0 and (batch := chosen[len(done) : len(done) + LIST_MAX]):
            results = self._store.transact("authorise_intents", partial(run, batch, most))
            most -= sum(result.record is not None for result in results)
            done += results
        return [*busy, *done, *map(_deferred, chosen[len(done) :])]

    def _all(
        self,
        tx: Tx,
        configuration: Configuration,
        freeze_file: str,
        chosen: Sequence[IntentRow],
        seen: Mapping[str, ObservedService],
        most: int,
    ) -> list[DispatchResult]:
        done: list[DispatchResult] = []
        room, context, authorised = CapacityCache(tx, configuration.fleet), PolicyContext(tx, freeze_file), 0
        for row in chosen:
            if authorised >= most:
                done.append(_deferred(row))
                continue
            name = row.intent.service
            decision = None if row.decision_seq is None else tx.decisions.get(row.decision_seq)
            if decision is None or chain_of(row, decision, None).problems:
                done.append(_inconsistent(tx, row, decision))
                continue
            observed = seen.get(name)
            request = _seen_now(decision.request, observed)
            if (reason := busy_reason(tx, request) or stale_reason(tx, request)) is not None:
                done.append(_answer(row, ValidationResult.WAIT, reason))
                continue
            found = validate_intent(
                tx,
                row,
                request,
                service=configuration.fleet.services.get(name),
                observed=observed,
                configuration=configuration,
                freeze_file=freeze_file,
                limits=self._limits,
                room=room,
                standing=context,
            )
            if found.fate is not ValidationResult.PROCEED:
                end_intent(tx, row, found)
                done.append(_answer(row, found.fate, found.reason, until=found.until))
                continue
            done.append(self._authorise(tx, row, decision, request))
            authorised += 1
            if decision.action_seq is not None:
                context.forget_uses()
        return done

    def _authorise(self, tx: Tx, row: IntentRow, decision: ActionDecision, request: ActionRequest) -> DispatchResult:
        approval = None if row.approval_seq is None else tx.approvals.get(row.approval_seq)
        fresh = msgspec.structs.replace(decision, request=request)
        admitted = self._gate.prepare(tx, fresh, approval)
        assert admitted.record is not None
        tx.intents.link(row, action_seq=admitted.record.seq)
        return _answer(row, ValidationResult.PROCEED, decision.reason, record=admitted.record)


def _accepted(tx: Tx, services: Mapping[str, Service]) -> tuple[list[DispatchResult], list[IntentRow]]:
    """Split accepted intents into results for busy targets and rows still to dispatch.

    Every finished action wakes a pass. This read avoids competing with the executor for the admission lock when the
    rest of a wave is already authorised.
    """
    rows = [row for row in tx.intents.in_state(IntentState.INTENT_ACCEPTED) if row.intent.service in services]
    busy = {record.request.target: busy_with(record) for record in tx.outbox.in_state(*OPEN_RECORDS)} if rows else {}
    return (
        [_answer(row, ValidationResult.WAIT, busy[row.intent.service]) for row in rows if row.intent.service in busy],
        [row for row in rows if row.intent.service not in busy],
    )


def _inconsistent(tx: Tx, row: IntentRow, decision: ActionDecision | None) -> DispatchResult:
    """Reject an intent that disagrees with its decision, unless it has moved on since it was read."""
    if tx.intents.get(row.seq) != row:
        return _answer(row, ValidationResult.GONE, f"{row.id} has just changed")
    reason = report_inconsistency(tx, row, decision, None)
    reject(tx, row, reason)
    return _answer(row, ValidationResult.REJECTED, reason)


def _deferred(row: IntentRow) -> DispatchResult:
    return _answer(row, "deferred", "deferred: this pass reached its action limit")


def _answer(
    row: IntentRow, fate: str, reason: str, *, record: OutboxRecord | None = None, until: Micros | None = None
) -> DispatchResult:
    return DispatchResult(service=row.intent.service, fate=fate, reason=reason, row=row, record=record, until=until)


def _seen_now(request: ActionRequest, observed: ObservedService | None) -> ActionRequest:
    """Refresh the request's evidence from this pass's observation, keeping the signal data."""
    if observed is None:
        return request
    kept = {name: value for name, value in request.evidence.facts.items() if name == "scaling"}
    evidence = Evidence(
        observed_at=observed.observed_at, reason=request.evidence.reason, facts={**facts(observed), **kept}
    )
    return msgspec.structs.replace(request, evidence=evidence)
