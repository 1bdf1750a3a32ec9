"""Best-effort wake-ups between controllers, by name and without payload.

The woken pass re-reads its state, so a lost wake-up only delays it until the next interval. After-commit wake-ups are
broadcast to other planes on the same store; received ones are not rebroadcast.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from threading import Event

__all__ = ["Wakeups"]


class Wakeups:
    """One event per controller name."""

    def __init__(self) -> None:
        self._events: dict[str, Event] = {}
        self._ring: Callable[[str], None] | None = None
        self._along: Mapping[str, Sequence[str]] = {}
        self._hears: frozenset[str] = frozenset()

    def connect(
        self, ring: Callable[[str], None] | None, along: Mapping[str, Sequence[str]], hears: Collection[str]
    ) -> None:
        """Connect to other planes, broadcasting through `ring`.

        `along` maps a controller to the local ones woken with it. `hears` lists those that other planes may wake.
        """
        self._ring, self._along, self._hears = ring, along, frozenset(hears)

    def event(self, name: str) -> Event:
        return self._events.setdefault(name, Event())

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
        for controller in {name} & self._hears if name else self._hears:
            self.event(controller).set()

    def waker(self, name: str) -> Callable[[], None]:
        """A call to hand to `tx.after_commit`."""
        return partial(self.everywhere, name)
