"""Escalates a service when an action keeps failing.

The notice is written in the transaction of the failure that reaches the threshold, so each streak gets exactly one, on
any plane. Backoff is computed separately from the same ledger.
"""

from fleetwarden.controllers.state.escalations import escalate_service
from fleetwarden.domain.actions import OutboxRecord, Outcome, Source
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.domain.incidents.situation import REPEATED_FAILURE
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.reconciliation.backoff import ESCALATE_AT, PAUSE_MAX_S, SPAN, streak_of
from fleetwarden.domain.releases.versions import (
    BACKUP_FAILED,
    BACKUP_LATER,
    IMAGE_MISSING,
    INCOMPLETE,
    JOB_UNAVAILABLE,
    MEMBER_FAILED,
    SNAPSHOT_FAILED,
    TAG_UNWRITABLE,
)
from fleetwarden.domain.rollouts.report import failure_cause
from fleetwarden.ports.stores import Tx

_HOLD_UPDATES = (
    IMAGE_MISSING,
    BACKUP_FAILED,
    JOB_UNAVAILABLE,
    SNAPSHOT_FAILED,
    TAG_UNWRITABLE,
    INCOMPLETE,
    MEMBER_FAILED,
)


def escalate(tx: Tx, record: OutboxRecord, outcome: Outcome) -> bool:
    """Write the notice if this recorded failure reaches the threshold, and return whether it did."""
    request = record.request
    untouched = request.source == Source.FOLLOW and outcome.code in _HOLD_UPDATES
    if untouched or outcome.code == BACKUP_LATER:
        return False
    row = streak_of(request, tx.executions.failing([request.target], tx.now() - SPAN))
    if row is None or row.count != ESCALATE_AT:
        return False
    cause = failure_cause(record.rollout, outcome) if outcome.detail else outcome.code
    if request.source == Source.AUTOSCALER:
        reason = NoticeCode.SCALING_KEEPS_FAILING.of(count=row.count, cause=cause)
    else:
        kind, pause_min = row.kind.removesuffix("_service"), round(PAUSE_MAX_S / 60)
        reason = NoticeCode.ACTION_KEEPS_FAILING.of(kind=kind, count=row.count, pause_min=pause_min, cause=cause)
    notice = Notice(
        kind=NoticeKind.REPEATED_FAILURE,
        reason=reason,
        actor=request.asked_by,
        subject=request.target,
        severity="error",
        facts={
            "incident": REPEATED_FAILURE,
            "action": record.id,
            "failures": row.count,
            "first_at": rfc3339(row.first_at),
            "code": outcome.code,
        },
    )
    escalate_service(tx, request.target, REPEATED_FAILURE, tx.journal.notify(notice))
    return True
