"""An engine's latest whole list of containers, and which of them are known to have changed since it was requested."""

from collections.abc import Sequence
from itertools import count
from threading import Lock
from time import monotonic

from fleetwarden.adapters.substrates.docker.client.engine import STREAM_IDLE_S


class LastList[Entry]:
    """Thread-safe. Requests and changes get numbers from one sequence, since a container may change during a list."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._sequence = count(1)
        self._entries: Sequence[Entry] = ()
        self._requested = 0  # the number of the entries' request
        self._whole_at = 0.0  # when the last whole list arrived
        self._changes: dict[str, int] = {}  # by container id: the number of its latest change

    def begin(self) -> int:
        """Return the number of a request that is about to be sent."""
        with self._lock:
            return next(self._sequence)

    def keep(self, requested: int, entries: Sequence[Entry], *, is_whole: bool = True) -> None:
        """Store the reply to that request, unless a later request's reply is already stored.

        Without `is_whole`, the entries are those of the last list, of which the changed ones were read again.
        """
        with self._lock:
            if requested > self._requested:
                self._entries, self._requested = entries, requested
                self._whole_at = monotonic() if is_whole else self._whole_at
                self._changes = {each: number for each, number in self._changes.items() if number > requested}

    def changed(self, container_id: str) -> None:
        with self._lock:
            self._changes[container_id] = next(self._sequence)

    def clear(self) -> None:
        """Forget the list, and the replies that are still on their way."""
        self.keep(self.begin(), ())

    def get(self, age_max_s: float = STREAM_IDLE_S) -> tuple[Sequence[Entry], set[str]]:
        """Return the entries, or none if they have expired, and the ids that have changed."""
        with self._lock:
            return self._entries if monotonic() < self._whole_at + age_max_s else (), set(self._changes)
