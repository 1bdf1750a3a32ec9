"""Per-source pools of daemon query threads, started lazily, with at most four threads shared out among sources.

A transport can hang despite its own timeouts. A hung call occupies only a slot of its own source, and blocks neither
its batch, other sources nor process exit. Calls are never retried.
"""

import queue
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from threading import Lock, Thread

SLOTS = 4


class QueryWorkers:
    """One source's pool, with `slots` concurrent calls. `name` labels its threads."""

    def __init__(self, name: str = "", slots: int = SLOTS) -> None:
        self._name = name
        self._slots = max(1, slots)
        self._jobs: queue.SimpleQueue[tuple[Future[object], Callable[[], object]] | None] = queue.SimpleQueue()
        self._lock = Lock()
        self._started = False

    def ask[T](self, calls: Sequence[Callable[[], T]]) -> list[Future[T]]:
        """Queue these calls in order. A call cancelled before it starts never runs."""
        with self._lock:
            if not self._started:
                for number in range(self._slots):
                    Thread(target=self._serve, name=f"signals-{self._name}-{number}", daemon=True).start()
                self._started = True
        futures: list[Future[T]] = []
        for call in calls:
            future: Future[T] = Future()
            self._jobs.put((future, call))  # type: ignore[arg-type]
            futures.append(future)
        return futures

    def close(self) -> None:
        """Stop idle threads now, and busy ones when their calls return."""
        with self._lock:
            started, self._started = self._started, False
        for _ in range(self._slots if started else 0):
            self._jobs.put(None)

    def _serve(self) -> None:
        while self._answered():
            pass

    def _answered(self) -> bool:
        """Run the next job, or return False on shutdown.

        This is a separate function so that an idle thread keeps no reference to a large result.
        """
        job = self._jobs.get()
        if job is None:
            return False
        future, call = job
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(call())
            except BaseException as error:  # noqa: BLE001 -- it is the caller's to judge
                future.set_exception(error)
        return True
