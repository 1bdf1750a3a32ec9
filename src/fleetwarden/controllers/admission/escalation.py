"""Escalate to an operator with one pending approval and one notification, also after repeated failures.

There is one approval per kind and target, however many events lead to it.  A forbidden or malformed request is only
notified, because a grant could not be executed.  Granting a failure-gap proposal acknowledges it and executes nothing.
"""

from collections.abc import Sequence

import msgspec

from fleetwarden.controllers.admission.callers import yields_to
from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.controllers.admission.gate import draft_of, request_approval, withdraw
from fleetwarden.controllers.state.config_snapshots import ConfigSnapshots
from fleetwarden.domain.actions import ActionRequest, Evidence, Kind, Source, Verdict
from fleetwarden.domain.events.model import StoredEvent
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind, act_of
from fleetwarden.domain.records import Record
from fleetwarden.ports.stores import Tx

CODE = "escalated"


class Escalated(Record):
    """An escalation's result. `approval` is "" if none could be requested; `fresh` means that it is new."""

    approval: str
    reason: str
    fresh: bool = False


def escalate_for_approval(
    context: PolicyContext,
    texts: ConfigSnapshots,
    request: ActionRequest,
    reason: str,
) -> Escalated:
    """Request approval regardless of the policy tier, reusing a pending or granted approval if there is one.

    Runs in the caller's transaction, under the exclusive admission lock.
    """
    tx, configuration = context.tx, context.configuration
    waiting = tx.approvals.open_of(request.target, request.kind)
    for known in waiting:
        if not yields_to(tx, known, request):
            return Escalated(approval=known.id, reason=f"{known.id} already covers it")
    ruling = context.evaluate(request)
    if ruling.permanent:
        _notify_operator_needed(tx, request, reason, ruling.reason)
        return Escalated(approval="", reason=ruling.reason)
    texts.keep(tx, configuration)
    queued = tuple(sorted({*ruling.queued_by, "tier"}))
    escalated = msgspec.structs.replace(
        ruling, verdict=Verdict.QUEUE_APPROVAL, code=CODE, reason=f"escalated: {reason}", queued_by=queued
    )
    decision = tx.decisions.append(draft_of(request, escalated))
    for old in waiting:
        withdraw(tx, old, f"replaced by another request ({decision.id})", None)
    approval = request_approval(tx, configuration, decision, escalated.reason, queued, ruling.approvers)
    for old in waiting:
        tx.approvals.replaced(old.seq, approval.seq)
    return Escalated(approval=approval.id, reason=reason, fresh=True)


def _notify_operator_needed(tx: Tx, request: ActionRequest, why: str, ruling: str) -> None:
    notice = Notice(
        kind=NoticeKind.ESCALATION,
        reason=NoticeCode.ACTION_NEEDS_OPERATOR.of(action=act_of(request), why=why, ruling=ruling),
        actor=request.requested_by,
        subject=request.target,
        severity="error",
        facts={"kind": request.kind, "params": dict(request.params)},
    )
    tx.journal.notify(notice)


def escalate_failure_gap(
    context: PolicyContext,
    texts: ConfigSnapshots,
    event: StoredEvent,
    outages: Sequence[StoredEvent],
) -> str:
    """Request an investigation of a repeatedly failing service. Return the approval id, or "".

    `outages` are its consecutive failures, newest first. Runs in the caller's transaction.
    """
    service = event.event.service or ""
    names: list[JsonValue] = [outage.id for outage in outages]
    reason = f"{service} failed {len(outages)} times in a row ({', '.join(map(str, names))}): investigate the cause"
    request = ActionRequest(
        kind=Kind.FAILURE_GAP,
        target=service,
        source=Source.PLAYBOOK,
        requested_by="triage",
        reason=reason,
        key=f"failure_gap:{event.id}",
        evidence=Evidence(reason=reason, facts={"events": names}),
    )
    return escalate_for_approval(context, texts, request, reason).approval
