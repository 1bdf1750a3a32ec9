"""Event-driven autoscaling: work queue changes trigger a normal tick, at most every few seconds.

A cursor detects changes with one small read, and any number of them triggers a single pass. The cursor is stored and
advances only after that pass, so restarts and leader changes lose nothing. Pushed samples trigger a tick through a
broadcast wake-up that is not stored.
"""

from collections.abc import Callable
from threading import Lock

from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros
from fleetwarden.ports.stores import Store

CADENCE = "fleet_autoscale_reactive"
AUTOSCALER = "fleet_autoscaler"
NEWS = "fleet_signal_pushed"  # wake-up name for a pushed sample
CURSOR = "autoscaler.reactive_cursor"  # the fact that keeps the cursor
PACE: Micros = 5 * SECOND
LONG_TICKS_APART = 5  # so that ticks woken by the work queue take a fifth of the time at most

Mark = tuple[int, Micros]


class AutoscaleTrigger:
    """Wakes the autoscaler when work was enqueued or claimed, or a sample was pushed, here or to another plane.

    `ticks`: how many ticks this plane's autoscaler has run.  Without it, a tick that is woken counts as run.
    `retry_at`: when rate-limited growth can continue.  A periodic tick that comes just before would double the wait.
    """

    def __init__(
        self,
        store: Store,
        wakes: Wakeups,
        *,
        ticks: Callable[[], int] | None = None,
        retry_at: Callable[[], Micros | None] = lambda: None,
    ) -> None:
        self._retry_at = retry_at
        self._retried: Micros = 0
        self._store = store
        self._wakes = wakes
        self._ticks = ticks
        self._lock = Lock()
        self._woken_at: Micros = 0
        self._pushed = False
        self._asked: tuple[Mark, int] | None = None  # cursor and tick count at the last trigger
        self._done: Mark | None = None  # the cursor as of this plane's last triggered tick; shards tick separately

    def pushed(self) -> None:
        """Signal a pushed sample, so that the leader's next run triggers a tick. Not durable."""
        self._wakes.everywhere(NEWS)
        self._wakes.wake(CADENCE)

    def run(self, tick_s: float = 0.0) -> bool:
        """Trigger a tick if needed and return whether it did. Raises StoreUnavailable.

        `tick_s` is the current tick duration, used to space ticks out. Every action enqueues a watch, so in a large
        wave, back-to-back ticks would otherwise starve the actions that they requested.
        """
        mark, kept, now = self._store.read(lambda tx: (tx.work.mark(), _mark(tx.facts.get(CURSOR)), tx.now()))
        pushed = self._wakes.event(NEWS)
        with self._lock:
            if pushed.is_set():
                pushed.clear()
                self._pushed = True
            done = self._done or kept or mark  # a store that never had a cursor begins where its queue is
            advanced = kept is None
            if self._asked is not None and (self._ticks is None or self._ticks() > self._asked[1]):
                done, self._asked, advanced = self._asked[0], None, True
            self._done = done if self._ticks is not None and self._ticks() else None
            pace = PACE if self._pushed else max(PACE, int(LONG_TICKS_APART * tick_s * SECOND))
            woken = (self._pushed or mark != done) and now - self._woken_at >= pace
            retry_at, rested = self._retry_at(), now - self._woken_at >= LONG_TICKS_APART * tick_s * SECOND
            if retry_at is not None and self._retried < retry_at <= now and rested:
                woken, self._retried = True, retry_at
            if woken:
                self._pushed, self._woken_at = False, now
                self._asked = mark, 0 if self._ticks is None else self._ticks()
        if woken:
            self._wakes.wake(AUTOSCALER)
        if advanced and done != kept:
            self._store.transact("reactive_cursor", lambda tx: tx.facts.put(CURSOR, list(done)))
        return woken


def _mark(fact: JsonValue) -> Mark | None:
    match fact:
        case [int(seq), int(at)]:
            return seq, at
    return None
