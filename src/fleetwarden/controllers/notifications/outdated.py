"""A message may wait for its group or for a target that is down. Check at its sending that it is still true."""

from msgspec.structs import replace

from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.identifiers import parse_id
from fleetwarden.domain.incidents.situation import is_repair
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.messages.grouping import Delivery
from fleetwarden.domain.notices import NoticeKind
from fleetwarden.ports.stores import Tx


def still_true(tx: Tx, delivery: Delivery) -> tuple[Delivery, str]:
    """Return the message without its lines about what has ended, and why it is not to be sent at all, or ""."""
    ended = [line for line in delivery.lines if line.awaits and _has_ended(tx, delivery, line.awaits)]
    lines, count = tuple(line for line in delivery.lines if line not in ended), sum(line.count for line in ended)
    if lines:
        return replace(delivery, lines=lines, count=delivery.count - count), _why_covered(tx, delivery)
    if count < delivery.count:  # it also counts notices that it has no room for
        return delivery, ""
    return delivery, f"{ended[0].awaits} is no longer pending"


def _has_ended(tx: Tx, delivery: Delivery, awaited: str) -> bool:
    """Whether the approval is answered, or the drift is over."""
    if delivery.fields.kind == NoticeKind.DRIFT:
        return all(each.id != awaited for each in tx.foreign.active())
    try:
        return tx.approvals.get(parse_id("A", awaited)).status is not ApprovalState.PENDING
    except NotFound:
        return False


def _why_covered(tx: Tx, delivery: Delivery) -> str:
    """Return why the message about a repair's approval is redundant, or "".

    It is redundant once the service's incident has notified the same target.
    """
    if delivery.fields.kind != NoticeKind.APPROVAL or not delivery.fields.approval:
        return ""
    try:
        request = tx.approvals.get(parse_id("A", delivery.fields.approval)).request
    except NotFound:
        return ""
    seq = tx.faults.assigned([request.target]).get(request.target) if is_repair(request) else None
    if seq and delivery.target in tx.deliveries.unresolved((incident := tx.incidents.get(seq)).key):
        return f"{incident.id} has notified this target"
    return ""
