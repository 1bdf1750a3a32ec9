"""Event retention, by age since last delivery and by total count.

Deletes in small batches to avoid holding the writer. Work items created by events are left alone.
"""

from typing import Final

from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.identifiers import Micros
from fleetwarden.ports.stores import Store, Tx

CADENCE: Final = "event_keeping"
AT_ONCE: Final = 1_000
PASSES_MAX: Final = 20  # transactions of one pass


class EventRetention:
    """Prunes events older than `kept` or in excess of `events_max`."""

    def __init__(self, store: Store, *, kept: Micros, events_max: int) -> None:
        self._store = store
        self._kept = kept
        self._events_max = events_max

    def run(self, fence: LeaseFence | None = None) -> int:
        """Delete up to PASSES_MAX batches of AT_ONCE events and return the count."""
        gone = 0
        for _ in range(PASSES_MAX):
            oldest, now, number = self._store.read(lambda tx: (tx.events.oldest(), tx.now(), tx.events.number()))
            over = max(0, number - self._events_max)
            before = now - self._kept
            if oldest is None or (oldest >= before and not over):
                break
            deleted = self._store.transact("prune_events", lambda tx, over=over: self._prune(tx, fence, over))  # type: ignore[misc]
            gone += deleted
            if deleted < AT_ONCE:
                break
        return gone

    def _prune(self, tx: Tx, fence: LeaseFence | None, over: int) -> int:
        if fence is not None:
            tx.leases.check(fence)
        deleted = tx.events.prune(tx.now() - self._kept, limit=AT_ONCE)
        if deleted == 0 and over:
            deleted = tx.events.prune(tx.now(), limit=min(over, AT_ONCE))
        return deleted
