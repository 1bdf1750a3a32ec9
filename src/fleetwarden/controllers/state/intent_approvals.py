"""Revalidates pending scale approvals on each tick, and withdraws those that load no longer justifies.

The result is stored with the intent, so a grant on any plane and the preflight check see the same data. Intents whose
side effect may have started are left alone.
"""

from typing import Final

from fleetwarden.controllers.state.intents import supersede, under_way
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.autoscaling.approval_validity import ApprovalValidity, Says, Want, heard, unfit
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.contract.lifecycle import IntentOperation
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import IntentState
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.intents import IntentRow
from fleetwarden.ports.pages import Page
from fleetwarden.ports.stores import Store, Tx
lazy from fleetwarden.domain.autoscaling.tracking.columns import BlockTable, Seen, Verdicts

_OPEN = (IntentState.PROPOSED, IntentState.INTENT_ACCEPTED)
_RECENT: Final = 20  # revisions searched for earlier approval requests
_SILENT = frozenset(
    {
        Reason.SKIP_METRICS,
        Reason.SKIP_UNOBSERVED,
        Reason.SKIP_UNKNOWN,
        Reason.SKIP_DOWN,
        Reason.SKIP_ROLLOUT,
        Reason.SKIP_INVALID,
        Reason.NOT_ASKED,
        Reason.WARMING,
        Reason.BLOCKED_DOWN,
        Reason.PREVENTED,
        Reason.NO_NEWS,
    }
)


class PendingScaleApprovals:
    """Revalidates the pending intents of the services that a tick evaluated."""

    def __init__(self, store: Store, validity: ApprovalValidity) -> None:
        self._store = store
        self._validity = validity

    def review(self, table: BlockTable, columns: Seen, verdicts: Verdicts, at: Micros, fence: LeaseFence) -> int:
        """Apply a tick's verdicts, before cooldowns, and return the number of requests withdrawn.

        An unchanged result writes nothing. Raises Fenced or StoreUnavailable.
        """
        rows = self._store.read(
            lambda tx: [candidate for candidate in tx.intents.in_state(*_OPEN) if _needs_approval(candidate)]
        )
        updates: list[tuple[int, Want, str | None]] = []
        for row in rows:
            if not covered_by(fence)(row.intent.service):
                continue
            before = want_of(row)
            support, reason = _classify_support(row, table, columns, verdicts)
            updated, ended = heard(before, support, reason, at, self._validity)
            if ended is not None or updated != before:
                updates.append((row.seq, updated, ended))
        if not updates:
            return 0

        def run(tx: Tx) -> int:
            tx.lock_admission(exclusive=True)
            tx.leases.check(fence)
            return sum(_update_or_withdraw(tx, seq, updated, ended) for seq, updated, ended in updates)

        return self._store.transact("open_questions", run)


def withdraw(tx: Tx, row: IntentRow, why: str) -> bool:
    """Supersede a pending intent and its approval, with a journal entry.

    Returns False, without writing, if its side effect may have started.
    """
    if under_way(tx, row):
        return False
    intent, approval = row.intent, "" if row.approval_seq is None else tx.approvals.get(row.approval_seq).id
    supersede(tx, row, f"withdrawn: {why}")
    approval_note = f" (approval {approval})" if approval else ""
    tx.journal.write(
        topic="approval",
        actor="autoscaler",
        subject=intent.service,
        summary=f"withdrew {row.id}{approval_note}, {intent.observed_replicas} → {intent.desired_replicas} replicas of "
        f"{intent.service}: {why}",
        detail={"intent": row.id, "approval": approval, "reason": why},
    )
    return True


def evidence_gone(tx: Tx, row: IntentRow | None, validity: ApprovalValidity) -> str | None:
    """Return why current load no longer supports the intent's approval. None if it does, or there is no approval."""
    if row is None or row.approval_seq is None or not _needs_approval(row):
        return None
    return unfit(want_of(row), tx.now(), validity)


def rate_limited_until(tx: Tx, service: str, validity: ApprovalValidity) -> Micros | None:
    """Return when the rate limit on this service's approval requests ends, or None.

    A superseded, withdrawn or rejected request can be replaced immediately. The replacement can itself be replaced only
    after `floor_s`, however much the signal swings.
    """
    recent = tx.intents.list(Page(target=service, limit=_RECENT))
    requests = [row for row in recent if row.approval_seq is not None]  # newest first
    if not requests:
        return None
    floor = int(validity.floor_s * SECOND)
    newest, earlier = requests[0], requests[1:]
    until = newest.intent.created_at + floor
    if tx.now() >= until:
        return None
    created_at = newest.intent.created_at
    ended = (IntentState.SUPERSEDED, IntentState.REJECTED)
    replaced = any(row.state in ended and created_at - row.moved_at < floor for row in earlier)
    return until if replaced else None


def want_of(row: IntentRow) -> Want:
    """Return the intent's revalidation state. Initially it counts as confirmed at its creation time."""
    return row.convergence.want or Want(wanted_at=row.intent.created_at)


def _needs_approval(row: IntentRow) -> bool:
    """Whether this is an autoscaler intent that is still proposed or that required approval."""
    pending = row.state is IntentState.PROPOSED or row.approval_seq is not None
    return pending and row.intent.operation is IntentOperation.SCALE


def _update_or_withdraw(tx: Tx, seq: int, want: Want, ended: str | None) -> int:
    row = tx.intents.get(seq)
    if row.state not in _OPEN:
        return 0
    if ended is not None:
        return int(withdraw(tx, row, ended))
    tx.intents.note_convergence(row, row.convergence.with_want(want))
    return 0


def _classify_support(row: IntentRow, table: BlockTable, columns: Seen, verdicts: Verdicts) -> tuple[Says, str]:
    """Classify this tick's support for the intent, with a reason."""
    number = table.index.get(row.intent.service)
    if number is None:
        return Says.SILENT, "its service is not evaluated"
    requested = row.intent.desired_replicas
    sign = 1 if requested > row.intent.observed_replicas else -1
    current, desired = int(columns.current[number]), int(verdicts.desired[number])
    reason = Reason(int(verdicts.reason[number]))
    if reason in _SILENT:
        return Says.SILENT, f"there is no evidence ({reason.code})"
    if (requested - current) * sign <= 0:
        return Says.AGAINST, f"it has {current} replicas now"
    if desired != current:
        way = "more" if desired > current else "fewer"
        if (desired - current) * sign > 0:
            far = sign < 0 and requested < desired
            return (Says.TOO_FAR, f"the load needs {desired}, not {requested}") if far else (Says.WANTED, "")
        return Says.AGAINST, f"the load now needs {way} replicas ({reason.code})"
    if reason is Reason.STABILIZING and int(verdicts.streak[number]) * sign > 0:
        return Says.SILENT, f"not enough consecutive samples yet ({reason.code})"
    return Says.AGAINST, f"the load does not require it ({reason.code})"
