"""Run a targeted reconcile pass when a substrate reports an exit, an alert arrives, or a backoff ends.

Callers never block: the service's name is queued, and names that arrive during a pass share the next one.  A name is no
evidence; the pass observes the service itself.  If another plane leads, its full pass is woken instead.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from threading import Lock

from fleetwarden.controllers.reconciler.controller import CADENCE as RECONCILER
from fleetwarden.controllers.reconciler.controller import Reconciler
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.system import Clock

__all__ = ["CADENCE", "ReconcileTrigger"]

CADENCE = "push"
NAMES_MAX = 1_000  # above this, run a full pass instead


class ReconcileTrigger:
    """Runs targeted passes. `lease` acquires the reconciler's lease, or returns None if another plane holds it.

    `elsewhere` receives the queued services of other planes' shards.
    """

    def __init__(
        self,
        clock: Clock,
        reconciler: Reconciler,
        wakes: Wakeups,
        lease: Callable[[], LeaseFence | None],
        elsewhere: Callable[[Collection[str]], None] = lambda _: None,
    ) -> None:
        self._clock = clock
        self._reconciler = reconciler
        self._wakes = wakes
        self._lease = lease
        self._elsewhere = elsewhere
        self._lock = Lock()
        self._names: set[str] = set()
        self._alerted: set[str] = set()

    def ended(self, service: str) -> None:
        """Queue a pass for the service.  Safe to call from any thread."""
        with self._lock:
            self._names.add(service)
        self._wakes.event(CADENCE).set()

    def told(self, service: str) -> None:
        """Queue a pass for an alert. Unlike an exit, the plane that decides on the service does not see it itself."""
        with self._lock:
            self._alerted.add(service)
        self.ended(service)

    def waiting(self) -> frozenset[str]:
        """Return the queued service names."""
        with self._lock:
            return frozenset(self._names)

    def run(self) -> int:
        """Run a targeted pass over the queued and due services, and return their number.

        On Fenced or StoreUnavailable, they stay queued.
        """
        due = self._reconciler.take_due(self._clock.now())
        with self._lock:
            names, self._names = self._names | due, set()
            alerted, self._alerted = self._alerted & names, self._alerted - names
        if not names:
            return 0
        try:
            fence = self._lease() if len(names) <= NAMES_MAX else None
            if any(fence is None or not covered_by(fence)(name) for name in alerted):
                self._wakes.everywhere(RECONCILER)
            if fence is None:
                self._wakes.wake(RECONCILER)
                return 0
            if others := [name for name in names if not covered_by(fence)(name)]:
                self._elsewhere(others)
            report = self._reconciler.run_for(names, fence)
        except BaseException:
            with self._lock:
                self._names |= names
            raise
        return 0 if report is None else report.services
