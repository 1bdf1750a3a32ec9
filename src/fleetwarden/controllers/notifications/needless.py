"""A message waits to be grouped. By then its approval may be answered, or an incident may have reported the same."""

from __future__ import annotations

from msgspec.structs import replace

from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.identifiers import parse_id
from fleetwarden.domain.incidents.situation import is_repair
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.notifications.grouping import WINDOW, Delivery, DeliveryState, Fields, Line
from fleetwarden.domain.notifications.kinds import INTERRUPTED, RETRY, NoticeKind
from fleetwarden.ports.stores import Tx

__all__ = ["why_needless", "without_answered", "without_repeats"]


def why_needless(tx: Tx, target: str, fields: Fields) -> str:
    """Why the target need not get this message, or ""."""
    if fields.kind != NoticeKind.APPROVAL or not fields.approval:
        return ""
    try:
        approval = tx.approvals.get(parse_id("A", fields.approval))
    except NotFound:
        return ""
    if fields.command.endswith(f" grant {approval.id}") and approval.status is not ApprovalState.PENDING:
        return f"{approval.id} is no longer pending"
    return _why_covered(tx, target, approval.request.target) if is_repair(approval.request) else ""


def _why_covered(tx: Tx, target: str, service: str) -> str:
    seq = tx.faults.assigned([service]).get(service)
    if seq and target in tx.deliveries.unresolved((incident := tx.incidents.get(seq)).key):
        return f"{incident.id} has notified this target"
    return ""


def without_answered(tx: Tx, delivery: Delivery) -> Delivery:
    """Drop the lines that report an approval as pending which no longer is. None may be left."""
    answered = [line for line in delivery.lines if line.awaits and _is_answered(tx, line.awaits)]
    lines, count = tuple(line for line in delivery.lines if line not in answered), sum(line.count for line in answered)
    if not lines and count < delivery.count:  # it also counts notices that it has no room for
        return delivery
    return replace(delivery, lines=lines, count=delivery.count - count)


def without_repeats(tx: Tx, delivery: Delivery) -> tuple[Delivery, str]:
    """Drop the lines that are no news. If that would be all of them, the second value says why."""
    if delivery.key or delivery.count != sum(line.count for line in delivery.lines):
        return delivery, ""
    reasons = [_why_repeated(tx, delivery, line) for line in delivery.lines]
    if all(reasons):
        return delivery, reasons[0]
    if delivery.severity != "info":  # its first line explains that
        reasons[0] = ""
    lines = tuple(line for line, reason in zip(delivery.lines, reasons, strict=True) if not reason)
    return replace(delivery, lines=lines, count=sum(line.count for line in lines)), ""


def _why_repeated(tx: Tx, delivery: Delivery, line: Line) -> str:
    """An incident has reported all that it does, or its drift has ended."""
    if line.reports in ((INTERRUPTED,), (RETRY,)):
        return _why_covered(tx, delivery.target, delivery.subject)
    if not line.reports or line.count > 1:  # only the first of equal notices has left its ids
        return ""
    named = {*line.reports, line.awaits} - {""}
    if delivery.fields.kind == NoticeKind.DRIFT:
        return f"{min(named)} has ended" if named.isdisjoint(each.id for each in tx.foreign.standing()) else ""
    recent = tx.deliveries.recent(delivery.target, delivery.at - WINDOW)
    told = (each for each in recent if each.fields.incident and each.state is DeliveryState.DELIVERED)
    same = (each for each in told if named <= {*each.lines[0].reports, each.fields.approval})
    return next((f"it repeats {each.id}" for each in same), "")


def _is_answered(tx: Tx, approval: str) -> bool:
    try:
        return tx.approvals.get(parse_id("A", approval)).status is not ApprovalState.PENDING
    except NotFound:
        return False
