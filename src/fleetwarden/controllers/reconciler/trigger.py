"""Run a targeted reconcile pass for services that have changed.

A service is queued by an exit, an alert, a settled action, a grant, an intent, an override or the end of a backoff.
Callers never block, and names that arrive during a pass share the next one. A name is no evidence; the pass observes
the service itself.
"""

from collections.abc import Callable, Collection

from fleetwarden.controllers.reconciler.controller import CADENCE as RECONCILER
from fleetwarden.controllers.reconciler.controller import Reconciler
from fleetwarden.controllers.runtime.wakeups import NAMES_MAX, TARGETED_PASS, Wakeups
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.ports.system import Clock

CADENCE = TARGETED_PASS


class ReconcileTrigger:
    """Runs targeted passes. `lease` acquires the reconciler's lease, or returns None if another plane holds it.

    `publish` receives the queued services, since other planes see this host's processes only once they are published.
    """

    def __init__(
        self,
        clock: Clock,
        reconciler: Reconciler,
        wakes: Wakeups,
        lease: Callable[[], LeaseFence | None],
        publish: Callable[[Collection[str]], None] = lambda _: None,
    ) -> None:
        self._clock = clock
        self._reconciler = reconciler
        self._wakes = wakes
        self._lease = lease
        self._publish = publish

    def ended(self, service: str) -> None:
        """Queue a pass for the service.  Safe to call from any thread."""
        self._wakes.enqueue([service])

    def alerted(self, service: str) -> None:
        """Queue a pass for an alert. Unlike an exit, the plane that decides on the service does not see it itself."""
        self._wakes.reconcile(service)

    def waiting(self) -> frozenset[str]:
        """Return the queued service names."""
        return self._wakes.queued()

    def run(self) -> int:
        """Reconcile the queued and due services and those that may wait for them, and return their number.

        On Fenced or StoreUnavailable, they stay queued.
        """
        names = self._wakes.queued(take=True) | self._reconciler.take_due(self._clock.now())
        if not names:
            return 0
        try:
            return self._reconcile_affected(names)
        except BaseException:
            self._wakes.enqueue(names, wake=False)
            raise

    def _reconcile_affected(self, names: Collection[str]) -> int:
        self._publish(names)
        if len(names) <= NAMES_MAX:
            if (fence := self._lease()) is None:
                return 0
            names = self._reconciler.affected_by(names, fence)
            if len(names) <= NAMES_MAX:
                report = self._reconciler.run_for(names, fence)
                return 0 if report is None else report.services
        self._wakes.wake(RECONCILER)
        return 0
