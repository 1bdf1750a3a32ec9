"""Verifies executed intents: two matching observations before a deadline.

Only observations made after the execution count, never the actuator's response. A contradicting observation restarts
the count. An intent fails, with one notification, if its deadline passes or its lifecycle chain is inconsistent.
"""

from collections.abc import Container, Mapping

import msgspec

from fleetwarden.controllers.state.intent_chain import report_inconsistency
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.contract.lifecycle import IntentOperation
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.identifiers import JsonValue, Micros, rfc3339
from fleetwarden.domain.lifecycles import IntentState
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.intents import Convergence, IntentRow
from fleetwarden.ports.stores import Store, Tx

_WATCHED = (IntentState.EXECUTED, IntentState.OBSERVED)


class IntentVerifier:
    """Advances executed intents from a pass's observations."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def run(self, seen: Mapping[str, ObservedService], fence: LeaseFence, only: Container[str] | None = None) -> int:
        """Apply an observation to all intents, or `only` to those of some services, and return how many changed state.

        Raises Fenced or StoreUnavailable.
        """
        rows, now = self._store.read(lambda tx: (tx.intents.in_state(*_WATCHED), tx.now()))
        covered = covered_by(fence) if only is None else only.__contains__
        due = [
            row for row in rows if covered(row.intent.service) and _has_update(row, seen.get(row.intent.service), now)
        ]
        if not due:
            return 0

        def run(tx: Tx) -> int:
            tx.lock_admission(exclusive=True)  # a full and a targeted pass may verify the same intent
            tx.leases.check(fence)
            return sum(self._judge(tx, row.seq, seen.get(row.intent.service)) for row in due)

        return self._store.transact("convergence", run)

    def _judge(self, tx: Tx, seq: int, observed: ObservedService | None) -> int:
        row = tx.intents.get(seq)
        if row.state not in _WATCHED:
            return 0
        if (newer := _overtaken(tx, row, observed)) is not None:
            self._ended_by(tx, row, newer)
            return 1
        convergence = row.convergence
        if _newer(row, observed):
            assert observed is not None
            if observed.ready == observed.total == row.intent.desired_replicas:
                return self._agreed(tx, row, observed)
            convergence = _contradicted(convergence, observed)
        if convergence.deadline is not None and tx.now() >= convergence.deadline:
            return self._fail_unconverged(tx, row, convergence)
        if convergence != row.convergence:
            tx.intents.note_convergence(row, convergence)
        return 0

    @staticmethod
    def _ended_by(tx: Tx, row: IntentRow, newer: IntentRow) -> None:
        """End an executed intent that a newer one overtook, without notifying.

        An executed intent cannot be superseded, so it ends as failed with `overtaken_by` set.
        """
        convergence = msgspec.structs.replace(row.convergence, overtaken_by=newer.seq)
        note = f"executed, and superseded by {newer.id} before it was verified"
        tx.intents.move(row, IntentState.FAILED, note=note, convergence=convergence)

    @staticmethod
    def _agreed(tx: Tx, row: IntentRow, observed: ObservedService) -> int:
        """Move to observed on the first match, and to verified on a later one with no contradiction between."""
        known, evidence = row.convergence, _observation_evidence(observed)
        first = known.observed_at is None
        seen = msgspec.structs.replace(known, evidence=evidence)
        if first:
            seen = msgspec.structs.replace(seen, observed_at=observed.observed_at)
            if row.state is IntentState.EXECUTED:
                tx.intents.move(row, IntentState.OBSERVED, note=_describe(observed), convergence=seen)
                return 1
            tx.intents.note_convergence(row, seen)
            return 0
        decision = None if row.decision_seq is None else tx.decisions.get(row.decision_seq)
        record = None if row.action_seq is None else tx.outbox.get(row.action_seq)
        if reason := report_inconsistency(tx, row, decision, record):
            tx.intents.move(row, IntentState.FAILED, note=reason, convergence=seen)
            return 1
        seen = msgspec.structs.replace(seen, verified_at=observed.observed_at)
        tx.intents.move(row, IntentState.VERIFIED, note=_describe(observed), convergence=seen)
        return 1

    @staticmethod
    def _fail_unconverged(tx: Tx, row: IntentRow, convergence: Convergence) -> int:
        name, wanted = row.intent.service, row.intent.desired_replicas
        reason = f"{wanted} ready replicas were not verified by {rfc3339(convergence.deadline)}"
        tx.intents.move(row, IntentState.FAILED, note=reason, convergence=convergence)
        notice = Notice(
            kind=NoticeKind.NOT_CONVERGED,
            reason=NoticeCode.SCALING_NOT_CONVERGED.of(service=name, wanted=wanted, deadline=convergence.deadline),
            actor="autoscaler",
            subject=name,
            severity="error",
            ref=row.id,
            facts={"incident": "not_converged", "intent": row.id, "evidence": dict(convergence.evidence)},
        )
        tx.journal.notify(notice)
        return 1


def _has_update(row: IntentRow, observed: ObservedService | None, now: Micros) -> bool:
    """Whether there is a new observation for this intent or its deadline has passed."""
    deadline = row.convergence.deadline
    return _newer(row, observed) or (deadline is not None and now >= deadline)


def _newer(row: IntentRow, observed: ObservedService | None) -> bool:
    """Whether the observation began after both the execution and the last one counted."""
    if observed is None:
        return False
    known = row.convergence
    since = max(known.observed_at or 0, known.against_at or 0) or _executed_at(row)
    return observed.observed_at > since


def _executed_at(row: IntentRow) -> Micros:
    """Return the execution time, which the first observation must follow."""
    return row.moved_at


def _overtaken(tx: Tx, row: IntentRow, observed: ObservedService | None) -> IntentRow | None:
    """Return a newer revision that has been applied, making this one unverifiable, or None."""
    latest = tx.intents.latest(row.intent.service)
    if latest is None or latest.seq == row.seq:
        return None
    if latest.intent.operation is IntentOperation.OVERRIDE:  # overrides never change state, so use the observation
        changed = observed is not None and _newer(row, observed) and observed.total != row.intent.desired_replicas
        return latest if changed else None
    applied = (IntentState.EXECUTED, IntentState.OBSERVED, IntentState.VERIFIED)
    return latest if latest.state in applied else None


def _contradicted(known: Convergence, observed: ObservedService) -> Convergence:
    return msgspec.structs.replace(
        known, observed_at=None, against_at=observed.observed_at, evidence=_observation_evidence(observed)
    )


def _observation_evidence(observed: ObservedService) -> Mapping[str, JsonValue]:
    return {
        "observed_at": observed.observed_at,
        "ready": observed.ready,
        "existing": observed.existing,
        "total": observed.total,
        "seen_by": observed.source,
    }


def _describe(observed: ObservedService) -> str:
    return f"{observed.ready} of {observed.total} ready, observed by {observed.source}"
