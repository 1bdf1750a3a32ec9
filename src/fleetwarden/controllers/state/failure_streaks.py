"""Escalates a service when an action keeps failing.

The notice is written in the transaction of the failure that reaches the threshold, so each streak gets exactly one, on
any plane. Backoff is computed separately from the same ledger.
"""

from __future__ import annotations

from fleetwarden.controllers.state.escalations import escalate_service
from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord, Outcome, Source
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.domain.incidents.situation import REPEATED_FAILURE
from fleetwarden.domain.reconciliation.backoff import ESCALATE_AT, SPAN, escalation, streak_of
from fleetwarden.domain.rollouts.report import failure_cause
from fleetwarden.domain.rollouts.versions import (
    BACKUP_FAILED,
    BACKUP_LATER,
    IMAGE_MISSING,
    INCOMPLETE,
    JOB_UNAVAILABLE,
    MEMBER_FAILED,
    SNAPSHOT_FAILED,
)
from fleetwarden.ports.stores import Tx

__all__ = ["escalate", "is_retried_scale"]

_HOLD_UPDATES = (IMAGE_MISSING, BACKUP_FAILED, JOB_UNAVAILABLE, SNAPSHOT_FAILED, INCOMPLETE, MEMBER_FAILED)


def is_retried_scale(tx: Tx, request: ActionRequest) -> bool:
    """Whether its failures have been escalated. The autoscaler may retry it at every evaluation."""
    if request.kind != Kind.SCALE or request.is_manual:
        return False
    row = streak_of(request, tx.executions.failing([request.target], tx.now() - SPAN))
    return row is not None and row.count >= ESCALATE_AT


def escalate(tx: Tx, record: OutboxRecord, outcome: Outcome) -> bool:
    """Write the notice if this recorded failure reaches the threshold, and return whether it did."""
    request = record.request
    untouched = request.source == Source.FOLLOW and outcome.code in _HOLD_UPDATES
    if untouched or outcome.code == BACKUP_LATER:
        return False
    row = streak_of(request, tx.executions.failing([request.target], tx.now() - SPAN))
    if row is None or row.count != ESCALATE_AT:
        return False
    cause = failure_cause(record.rollout, outcome) or outcome.code
    summary = escalation(row, cause, autoscaled=request.source == Source.AUTOSCALER)
    escalate_service(tx, request.target, REPEATED_FAILURE, summary)
    tx.journal.write(
        topic="notice",
        actor=request.asked_by,
        subject=request.target,
        severity="error",
        summary=summary,
        detail={
            "incident": REPEATED_FAILURE,
            "action": record.id,
            "failures": row.count,
            "first_at": rfc3339(row.first_at),
            "code": outcome.code,
        },
    )
    return True
