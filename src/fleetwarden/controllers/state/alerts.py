"""Read whether the alert behind an event still fires."""

from __future__ import annotations

from fleetwarden.domain.events.model import StoredEvent
from fleetwarden.ports.stores import Tx

__all__ = ["still_fires"]


def still_fires(tx: Tx, event: StoredEvent) -> bool:
    """Whether the event's alert has not resolved, begun anew, or gone too long without a delivery."""
    if not event.open:
        return False
    state = tx.events.standing([event.event.alert]).get(event.event.alert)
    return state is not None and state.event_seq == event.seq and state.fires_at(tx.now())
