"""A manual clock and deterministic ids. Neither waits for real time.

`step` moves only the wall clock, as a bad time server would, and leaves monotonic time unchanged.
"""

import hashlib
from threading import Event, Lock

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.ports.system import Boot

START: Micros = 1_800_000_000 * SECOND  # 2027-01-15T08:00:00Z


class FakeClock:
    """A `Clock` that advances only manually or on a wait.

    `now` is in microseconds since the epoch, and `monotonic` in seconds since the clock was created.
    """

    def __init__(self, now: Micros = START) -> None:
        self._lock = Lock()
        self._elapsed: Micros = 0
        self._base = now
        self._boot = Boot(f"simulated-{now}", simulated=True)

    def now(self) -> Micros:
        with self._lock:
            return self._base + self._elapsed

    def monotonic(self) -> float:
        with self._lock:
            return self._elapsed / SECOND

    def boot(self) -> Boot:
        return self._boot

    def wait(self, event: Event, timeout_s: float) -> bool:
        """Return immediately, advancing the clock by the timeout if the event is not set."""
        if not event.is_set():
            self.advance(timeout_s)
        return event.is_set()

    def advance(self, seconds: float) -> None:
        """Advance wall and monotonic time. Raises ValueError for a negative duration."""
        if seconds < 0:
            raise ValueError(f"time cannot advance by {seconds} s; step() sets the wall clock back")
        with self._lock:
            self._elapsed += round(seconds * SECOND)

    def step(self, seconds: float) -> None:
        """Move the wall clock forward or back without changing monotonic time."""
        with self._lock:
            self._base += round(seconds * SECOND)


class FakeIds:
    """An `IdSource` that counts: unique within one instance, and the same sequence for the same seed."""

    def __init__(self, seed: str = "") -> None:
        self._seed = seed
        self._lock = Lock()
        self._count = 0

    def new(self) -> str:
        return self._next()[:16]

    def fraction(self) -> float:
        return int(self._next()[:12], 16) / 16**12

    def _next(self) -> str:
        with self._lock:
            self._count += 1
            count = self._count
        return hashlib.sha256(f"{self._seed}:{count}".encode()).hexdigest()
