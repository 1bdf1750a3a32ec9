"""Turns accepted scale intents into authorisations that cite their original decision.

Each intent is revalidated in the transaction that writes its outbox record. The intent id is the idempotency key, so
there is only one side effect.
"""

from collections.abc import Mapping, Sequence
from functools import partial

import msgspec

from fleetwarden.controllers.admission.context import Lock, PolicyContext, PolicyInputs
from fleetwarden.controllers.admission.gate import Gate
from fleetwarden.controllers.admission.preconditions import (
    IntentLimits,
    Stage,
    Subject,
    busy_with,
    first_block,
)
from fleetwarden.controllers.runtime.preview import preview_transaction
from fleetwarden.controllers.state.intent_chain import chain_of, report_inconsistency
from fleetwarden.controllers.state.intents import end_blocked, reject
from fleetwarden.domain.actions import ActionDecision, Kind, LeaseFence, OutboxRecord
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.lifecycles import OPEN_RECORDS, IntentState, OutboxState
from fleetwarden.domain.reconciliation.planner import with_evidence
from fleetwarden.domain.records import Record
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.intents import IntentRow
from fleetwarden.ports.stores import Store, Tx

LIST_MAX = 200  # intents in one transaction: commit 1 waits behind it, and its start window is short
HELD_MAX = 20  # authorised intents whose cause is looked up, so that a wave does not slow its own passes


class DispatchResult(Record):
    """The result of dispatching an intent. `record` is None if it was deferred or has ended.

    `fate` is goes, waits, deferred, gone, rejected or superseded.
    """

    service: str
    fate: str
    reason: str
    row: IntentRow
    record: OutboxRecord | None = None
    until: Micros | None = None
    block: Block | None = None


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
        inputs = PolicyInputs(self._configuration)
        busy, chosen = self._store.read(lambda tx: _accepted(tx, inputs, services))
        if not chosen:
            return busy

        def run(some: Sequence[IntentRow], left: int, tx: Tx) -> list[DispatchResult]:
            context = inputs.open(tx, [row.intent.service for row in some], lock=Lock.EXCLUSIVE, fence=fence)
            done: list[DispatchResult] = []
            for row in some:
                done.append(
                    self._authorise_intent(context, row, seen.get(row.intent.service)) if left > 0 else _deferred(row)
                )
                left -= done[-1].record is not None
            return done

        if fence is None:
            return busy + preview_transaction(self._store, partial(run, chosen, most))
        done: list[DispatchResult] = []
        while most > 0 and (batch := chosen[len(done) : len(done) + LIST_MAX]):
            results = self._store.transact("authorise_intents", partial(run, batch, most))
            most -= sum(result.record is not None for result in results)
            done += results
        return [*busy, *done, *map(_deferred, chosen[len(done) :])]

    def _authorise_intent(
        self, context: PolicyContext, row: IntentRow, observed: ObservedService | None
    ) -> DispatchResult:
        tx = context.tx
        decision = None if row.decision_seq is None else tx.decisions.get(row.decision_seq)
        if decision is None or chain_of(row, decision, None).problems:
            return _inconsistent(tx, row, decision)
        subject = Subject(
            with_evidence(decision.request, observed),
            observed=observed,
            approval=None if row.approval_seq is None else tx.approvals.get(row.approval_seq),
            intent=row,
            decision_seq=decision.seq,
            limits=self._limits,
        )
        if (block := first_block(context, subject, Stage.DISPATCH)) is not None:
            waits = "gone" if block.cause is Cause.OUTDATED else "waits"
            return _dispatch_result(row, end_blocked(tx, row, block) or waits, block.reason, block=block)
        record = self._gate.prepare(
            tx, msgspec.structs.replace(decision, request=subject.request), subject.approval
        ).record
        assert record is not None
        tx.intents.link(row, action_seq=record.seq)
        if decision.action_seq is not None:
            context.budgets.forget_uses()
        return _dispatch_result(row, "goes", decision.reason, record=record)


def _accepted(
    tx: Tx, inputs: PolicyInputs, services: Mapping[str, Service]
) -> tuple[list[DispatchResult], list[IntentRow]]:
    """Split accepted intents into results for busy targets and rows still to dispatch.

    Every finished action wakes a pass. This read avoids competing with the executor for the admission lock when the
    rest of a wave is already authorised.
    """
    rows = [row for row in tx.intents.in_state(IntentState.INTENT_ACCEPTED) if row.intent.service in services]
    found = tx.outbox.in_state(*OPEN_RECORDS) if rows else ()
    records = {each.request.target: each for each in found if each.rollout is None}  # a rollout admits growth
    busy = {name: busy_with(record, Kind.SCALE) for name, record in records.items()}
    waiting = [
        record
        for row in rows
        if (record := records.get(row.intent.service)) and record.seq == row.action_seq
        if record.state is OutboxState.PREPARED
    ][:HELD_MAX]
    if waiting:  # an intent keeps its authorisation while policy holds it at commit 1
        context = inputs.open(tx, [record.request.target for record in waiting])
        for record in waiting:
            approval = None if record.approval_seq is None else tx.approvals.get(record.approval_seq)
            if block := context.evaluate(record.request, approval=approval, exclude=record.decision_seq).block:
                busy[record.request.target] = block
    return (
        [
            _dispatch_result(row, "waits", block.reason, block=block)
            for row in rows
            if (block := busy.get(row.intent.service))
        ],
        [row for row in rows if row.intent.service not in busy],
    )


def _inconsistent(tx: Tx, row: IntentRow, decision: ActionDecision | None) -> DispatchResult:
    """Reject an intent that disagrees with its decision, unless it has moved on since it was read."""
    if tx.intents.get(row.seq) != row:
        return _dispatch_result(row, "gone", f"{row.id} has just changed")
    reason = report_inconsistency(tx, row, decision, None)
    reject(tx, row, reason)
    return _dispatch_result(row, "rejected", reason)


def _deferred(row: IntentRow) -> DispatchResult:
    return _dispatch_result(row, "deferred", "deferred: this pass reached its action limit")


def _dispatch_result(
    row: IntentRow, result: str, reason: str, *, record: OutboxRecord | None = None, block: Block | None = None
) -> DispatchResult:
    until = None if block is None else block.until
    return DispatchResult(
        service=row.intent.service, fate=result, reason=reason, row=row, record=record, until=until, block=block
    )
