"""Best-effort wake-ups between controllers, and the reconciler's work queue of service names.

The woken pass re-reads its state, so a lost wake-up only delays it until the next interval. After-commit wake-ups are
broadcast to other planes on the same store; received ones are not rebroadcast.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from threading import Event, Lock

TARGETED_PASS = "push"  # noqa: S105 - the controller that consumes the queue, not a password
NAMES_MAX = 1_000  # above this, a full pass runs instead
_SERVICES = "services:"  # starts a broadcast of service names
_NAMES_PER_MESSAGE = 25  # a PostgreSQL notification carries at most 8,000 bytes


class Wakeups:
    """One event per controller name, and one deduplicating queue of services to reconcile. Thread-safe."""

    def __init__(self) -> None:
        self._events: dict[str, Event] = {}
        self._ring: Callable[[str], None] | None = None
        self._along: Mapping[str, Sequence[str]] = {}
        self._hears: frozenset[str] = frozenset()
        self._lock = Lock()
        self._queued: set[str] = set()

    def connect(
        self, ring: Callable[[str], None] | None, along: Mapping[str, Sequence[str]], hears: Collection[str]
    ) -> None:
        """Connect to other planes, broadcasting through `ring`.

        `along` maps a controller to the local controllers that wake with it. `hears` lists the controllers that other
        planes may wake.
        """
        self._ring, self._along, self._hears = ring, along, frozenset(hears)

    def event(self, name: str) -> Event:
        return self._events.get(name) or self._events.setdefault(name, Event())

    def wake(self, name: str) -> None:
        """Wake a controller in this plane."""
        self.event(name).set()
        for other in self._along.get(name, ()):
            self.event(other).set()

    def everywhere(self, name: str) -> None:
        """Wake a controller in every plane."""
        self.wake(name)
        if self._ring is not None:
            self._ring(name)

    def heard(self, name: str) -> None:
        """Handle a remote wake-up. "" means that some may have been missed, and wakes all listeners."""
        if name.startswith(_SERVICES):
            self.enqueue(name.removeprefix(_SERVICES).split())
        for controller in {name} & self._hears if name else self._hears:
            self.event(controller).set()

    def waker(self, name: str) -> Callable[[], None]:
        """Return a callback for `tx.after_commit` that wakes the controller in every plane."""
        return partial(self.everywhere, name)

    def enqueue(self, services: Collection[str], *, wake: bool = True) -> None:
        """Queue services for a targeted pass in this plane. A queue that has overflowed stops growing."""
        with self._lock:
            if len(self._queued) <= NAMES_MAX:
                self._queued.update(services)
        if wake and services:
            self.wake(TARGETED_PASS)

    def reconcile(self, *services: str) -> None:
        """Queue services for a targeted pass in every plane."""
        self.enqueue(services)
        if self._ring is not None:
            for first in range(0, len(services), _NAMES_PER_MESSAGE):
                self._ring(_SERVICES + " ".join(services[first : first + _NAMES_PER_MESSAGE]))

    def reconciler(self, *services: str) -> Callable[[], None]:
        """Return a callback for `tx.after_commit` that calls `reconcile` for these services."""
        return partial(self.reconcile, *services)

    def queued(self, *, take: bool = False) -> frozenset[str]:
        """Return the queued services, and with `take` empty the queue."""
        with self._lock:
            services = frozenset(self._queued)
            if take:
                self._queued.clear()
        return services
