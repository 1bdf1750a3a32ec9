"""A bounded LIFO connection pool.

LIFO keeps few connections in use on an idle plane. When the pool is exhausted, callers time out with an error, so that
overload is visible.
"""

import threading
from collections.abc import Callable

from fleetwarden.domain.errors import StoreUnavailable


class Pool[C]:
    """Lends connections made by `connect`, at most `size` at once; waits at most `wait_s` seconds for one."""

    def __init__(self, connect: Callable[[], C], disconnect: Callable[[C], None], *, size: int, wait_s: float) -> None:
        self._connect = connect
        self._disconnect = disconnect
        self._size = size
        self._wait_s = wait_s
        self._free_places = threading.BoundedSemaphore(size)
        self._mutex = threading.Lock()
        self._idle: list[C] = []
        self._closed = False

    def take(self, *, fresh: bool = False) -> C:
        """Borrow a connection. `fresh` opens a new one and discards the idle ones, which are probably stale too.

        Raises StoreUnavailable if the pool is closed or exhausted, and whatever `connect` raises.
        """
        if not self._free_places.acquire(timeout=self._wait_s):
            raise StoreUnavailable(f"all {self._size} connections to the database have been busy for {self._wait_s} s")
        try:
            with self._mutex:
                if self._closed:
                    raise StoreUnavailable("the store is closed")
                stale = self._drop_idle() if fresh else []
                connection = self._idle.pop() if self._idle else None
            for unused in stale:
                self._disconnect(unused)
            return self._connect() if connection is None else connection
        except BaseException:
            self._free_places.release()
            raise

    def give_back(self, connection: C, *, sound: bool) -> None:
        """Return a connection to the pool, or close it if it is not `sound` (broken or in an unknown state)."""
        with self._mutex:
            keep = sound and not self._closed
            if keep:
                self._idle.append(connection)
        if not keep:
            self._disconnect(connection)
        self._free_places.release()

    def close(self) -> None:
        """Close the idle ones now, and lent ones as they come back."""
        with self._mutex:
            self._closed = True
            idle = self._drop_idle()
        for unused in idle:
            self._disconnect(unused)

    def _drop_idle(self) -> list[C]:
        idle, self._idle = self._idle, []
        return idle
