"""Read whether the alert behind an event still fires."""

from __future__ import annotations

from fleetwarden.domain.events.model import Phase, StoredEvent
from fleetwarden.ports.stores import Page, Tx

__all__ = ["firing_before", "firing_with", "still_fires"]

READ_MAX = 200


def still_fires(tx: Tx, event: StoredEvent) -> bool:
    """Whether the event's alert has not resolved, begun anew, or gone too long without a delivery."""
    if not event.open:
        return False
    state = tx.events.standing([event.event.alert]).get(event.event.alert)
    return state is not None and state.event_seq == event.seq and state.fires_at(tx.now())


def firing_with(tx: Tx, event: StoredEvent) -> StoredEvent | None:
    """Return the event if its alert fires, or else another firing one of its service with the same rule or playbook.

    A rule may fire once for each pod, and one remedy answers all of those alerts.
    """
    if still_fires(tx, event):
        return event
    recent = tx.events.list(Page(target=event.event.service, state=Phase.FIRING, limit=READ_MAX))
    related = (other for other in recent if _is_related(event, other))
    return next((other for other in related if still_fires(tx, other)), None)


def firing_before(tx: Tx, event: StoredEvent) -> list[StoredEvent]:
    """Return the earlier events of the same service and playbook whose alerts still fire."""
    recent = tx.events.list(Page(target=event.event.service, state=Phase.FIRING, limit=READ_MAX))
    earlier = (other for other in recent if other.seq < event.seq and other.playbook == event.playbook)
    return [other for other in earlier if still_fires(tx, other)]


def _is_related(event: StoredEvent, other: StoredEvent) -> bool:
    """Whether the other event has the same playbook, or the same sender, rule and severity."""
    if other.playbook:
        return other.playbook == event.playbook
    own, theirs = event.event, other.event
    return (own.source, own.name, own.severity) == (theirs.source, theirs.name, theirs.severity)
