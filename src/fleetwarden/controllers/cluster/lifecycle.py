"""Lifecycle records for changes to the control plane itself: shard placement and worker pools.

A revision writes two journal entries under its cadence's topic: its intent, decision and execution, and later its
outcome. These changes touch no service, so their controller's bounds decide them instead of the action policy.
"""

from collections.abc import Mapping

import msgspec

from fleetwarden.domain.actions import LeaseFence, Verdict
from fleetwarden.domain.contract.lifecycle import (
    ExecutionPhase,
    IntentOperation,
    ObservedOutcome,
    OutcomeEvidence,
    OutcomeStatus,
    ScaleDecision,
    ScaleExecution,
    ScaleIntent,
    SignalSummaryRef,
    chain_problems,
    intent_id,
)
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.identifiers import JsonValue, digest, plain
from fleetwarden.domain.records import Record
from fleetwarden.ports.stores import Tx


class Revision(Record):
    """One revision's chain. `signal` holds the values that it was decided on, and `change` what was done."""

    intent: ScaleIntent
    decision: ScaleDecision
    execution: ScaleExecution
    outcome: ObservedOutcome | None = None
    signal: Mapping[str, int]
    change: Mapping[str, str] = {}


def latest(tx: Tx, cadence: str, unit: str) -> Revision | None:
    """Return the newest recorded change to one shard or worker pool (`unit`) of a controller (`cadence`)."""
    stored = tx.facts.get(f"{cadence}.{unit}")
    return None if stored is None else msgspec.convert(stored, Revision)


def begin(
    tx: Tx,
    fence: LeaseFence,
    unit: str,
    *,
    observed: int,
    desired: int,
    signal: Mapping[str, int],
    summary: str,
    change: Mapping[str, str] = {},
) -> Revision:
    """Record a change that this transaction makes under `fence`. An unverified predecessor ends as failed."""
    previous, now = latest(tx, fence.cadence, unit), tx.now()
    if previous is not None:
        finish(tx, previous, OutcomeStatus.FAILED, (), "superseded before it was verified")
    expected = 0 if previous is None else previous.intent.revision
    key, revision = intent_id(unit, "native", expected, IntentOperation.SCALE, desired), expected + 1
    decision = f"{fence.cadence}/{unit}/{revision}"
    begun = Revision(
        intent=ScaleIntent(
            service=fence.cadence,
            unit=unit,
            controller_mode="native",
            intent_id=key,
            idempotency_key=key,
            expected_revision=expected,
            revision=revision,
            operation=IntentOperation.SCALE,
            desired_replicas=desired,
            observed_replicas=observed,
            signal=SignalSummaryRef(digest=digest(signal), window_start=now, window_end=now, signals=len(signal)),
            fence=fence,
            decision_id=decision,
            created_at=now,
        ),
        decision=ScaleDecision(
            intent_id=key, revision=revision, verdict=Verdict.ALLOW, decision_id=decision, fence=fence
        ),
        execution=ScaleExecution(
            intent_id=key,
            revision=revision,
            phase=ExecutionPhase.SUCCEEDED,
            outbox_key=key,
            fence=fence,
            completed_at=now,
        ),
        signal=signal,
        change=change,
    )
    _store_revision(tx, begun, summary, plain(begun))
    return begun


def finish(
    tx: Tx, revision: Revision, status: OutcomeStatus, evidence: tuple[OutcomeEvidence, ...], note: str = ""
) -> None:
    """Record a revision's outcome, unless it has one or is no longer the newest."""
    intent = revision.intent
    stored = latest(tx, intent.service, intent.unit)
    if stored is None or stored.outcome is not None or stored.intent.revision != intent.revision:
        return
    outcome = ObservedOutcome(
        intent_id=intent.intent_id, revision=intent.revision, status=status, fence=intent.fence, evidence=evidence
    )
    summary = f"{status.value}: {note}" if note else status.value
    _store_revision(tx, msgspec.structs.replace(stored, outcome=outcome), summary, {"outcome": plain(outcome)})


def _store_revision(tx: Tx, revision: Revision, summary: str, detail: Mapping[str, JsonValue]) -> None:
    intent = revision.intent
    if problems := chain_problems(intent, revision.decision, revision.execution, revision.outcome):
        raise Refused(f"{intent.decision_id} has an inconsistent lifecycle chain: {'; '.join(problems)}")
    tx.facts.put(f"{intent.service}.{intent.unit}", plain(revision))
    tx.journal.write(
        topic=intent.service,
        actor=intent.fence.holder,
        subject=intent.unit,
        summary=f"revision {intent.revision}: {summary}",
        detail=detail,
    )
