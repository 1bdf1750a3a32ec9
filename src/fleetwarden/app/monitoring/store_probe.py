"""Write probe of the store. Reads prove nothing: they succeed on a full disk and on a read-only standby.

The probe can hang with the store, so its state is read from other threads, and an overdue probe counts as failed.
"""

from threading import Lock

from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.secrets.redaction import redact
from fleetwarden.ports.stores import Store
from fleetwarden.ports.system import Clock

FACT = "plane.write_probe"
TIMEOUT_S = 10.0
SUCCESSES_MIN = 2  # in a row, to end an outage: a nearly full disk accepts a write now and then


class StoreProbe:
    """Tracks whether the store accepts writes. Only `run` uses the store."""

    def __init__(self, clock: Clock, store: Store) -> None:
        self._clock = clock
        self._store = store
        self._lock = Lock()
        self._running_since: float | None = None  # monotonic
        self._failing_since: float | None = None
        self._error = ""
        self._successes = 0

    def run(self) -> bool:
        """Write once, and return whether that succeeded."""
        began = self._running_since = self._clock.monotonic()
        error = ""
        try:
            self._store.transact("write_probe", lambda tx: tx.facts.put(FACT, tx.now()))
        except FleetError as raised:
            cause = raised.__cause__ if isinstance(raised.__cause__, FleetError) else raised
            error = redact("; ".join(filter(None, (cause.message, raised.hint))))
        with self._lock:
            self._running_since, self._error = None, error
            self._successes = 0 if error else self._successes + 1
            if error and self._failing_since is None:
                self._failing_since = began
            elif self._successes >= SUCCESSES_MIN:
                self._failing_since = None
        return not error

    def failure(self) -> tuple[str, float]:
        """Why the store is not writable and for how many seconds, or ("", 0)."""
        with self._lock:
            now, error, running = self._clock.monotonic(), self._error, self._running_since
            since = running if self._failing_since is None else self._failing_since
        if running is not None and now - running >= TIMEOUT_S:
            error = error or f"a write got no response within {TIMEOUT_S:g} s"
        return (error, now - since) if error and since is not None else ("", 0.0)

    def is_stable(self) -> bool:
        """Whether the latest probes all succeeded."""
        return self._successes >= SUCCESSES_MIN and not self.failure()[0]
