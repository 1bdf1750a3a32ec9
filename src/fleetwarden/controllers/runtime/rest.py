"""Let the passes that poll the store run less often while nothing changes.

Only a plane that owns its store may rest, because it must learn of every write. A change ends the rest at once, so a
rest delays only the work that a timer makes due, and by no more than one pause.
"""

from collections.abc import Callable
from threading import Event, Lock

from fleetwarden.ports.system import Clock

AFTER_S = 30.0  # without a change, before a rest begins
PAUSE_S = 10.0  # between two runs of a resting pass
LEASE_S = 6 * PAUSE_S  # no other plane waits for these leases, and each renewal is a write
HOUSEKEEPING = frozenset({"acquire_lease", "write_probe", "charts"})  # periodic transactions that make no work due


class Rest:
    """Thread-safe. `busy` says whether something needs attention although nothing changes, such as an outage."""

    def __init__(self, clock: Clock, busy: Callable[[], bool]) -> None:
        self._clock = clock
        self._busy = busy
        self._lock = Lock()
        self._changed_at = clock.monotonic()
        self._sleepers: set[Event] = set()

    @property
    def active(self) -> bool:
        return self._clock.monotonic() - self._changed_at >= AFTER_S and not self._busy()

    def pause_s(self, wake: Event, interval_s: float) -> float:
        """Return how long a pass may wait. If that is longer than its interval, the next change sets `wake`."""
        with self._lock:
            if not self.active:
                return interval_s
            self._sleepers.add(wake)
        return max(interval_s, PAUSE_S)

    def committed(self, transaction: str) -> None:
        """Count a write as a change, unless it is housekeeping."""
        if transaction not in HOUSEKEEPING:
            self.end()

    def end(self) -> None:
        """Note a change, and wake the resting passes."""
        with self._lock:
            self._changed_at = self._clock.monotonic()
            sleepers, self._sleepers = self._sleepers, set()
        for wake in sleepers:
            wake.set()
