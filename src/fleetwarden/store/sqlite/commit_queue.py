"""Group commit queue for the single write connection.

If the connection is free and the queue is empty, a job runs on the caller's thread. Otherwise a writer thread runs up
to `GROUP_MAX` queued jobs with one commit and one fsync. There is no batching delay: a group is whatever queued during
the previous one, whose callers get one scheduling turn to resubmit. A job returns only after its group has finished.
"""

import threading
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

from fleetwarden.domain.errors import StoreUnavailable
from fleetwarden.ports.stores import Tx

GROUP_MAX = 64
_TURN_S = 1e-6
WAITING_MAX = 10_000  # safety limit, far above any thread count


class Job:
    """One caller's transaction: what to run, and afterwards its value or its error."""

    def __init__(self, name: str, fn: Callable[[Tx], Any]) -> None:
        self.name = name
        self.fn = fn
        self.value: Any = None
        self.error: BaseException | None = None
        self.releases: Sequence[Callable[[], None]] = ()
        self.spent_s = 0.0
        self.answered: threading.Lock | None = None  # queued jobs only; locked until the group finishes


class CommitQueue:
    """Hands jobs to `run`, one group at a time.

    `run` gives every job of its group a value or an error, and should not raise.  `rest` is called between groups
    when nobody waits, while the connection is still ours.
    """

    def __init__(self, run: Callable[[Sequence[Job]], None], rest: Callable[[], None]) -> None:
        self._run = run
        self._rest = rest
        self._changed = threading.Condition()
        self._waiting: deque[Job] = deque()
        self._busy = False
        self._closed = False
        self._writer: threading.Thread | None = None
        self._turn = threading.Lock()  # never released; waiting on it yields to other threads
        self._turn.acquire()

    def submit(self, job: Job) -> None:
        """Run the job, here or on the writer thread; returns when its group is over.  Raises StoreUnavailable."""
        with self._changed:
            if self._closed:
                raise StoreUnavailable("the store is closed")
            inline = not self._busy and not self._waiting
            if inline:
                self._busy = True
            else:
                self._enqueue(job)
        if inline:
            self._run_group([job])
        else:
            assert job.answered is not None
            job.answered.acquire()

    def close(self) -> None:
        """Stop accepting jobs, drain the queue and wait until the connection is free."""
        with self._changed:
            self._closed = True
            self._changed.notify_all()
            self._changed.wait_for(lambda: not self._busy and not self._waiting)
            writer = self._writer
        if writer is not None:
            writer.join()

    def _enqueue(self, job: Job) -> None:
        if len(self._waiting) >= WAITING_MAX:
            raise StoreUnavailable(f"{WAITING_MAX} transactions wait for the database already")
        job.answered = threading.Lock()  # a bare lock: an event costs several times as much to make, set and wait for
        job.answered.acquire()
        self._waiting.append(job)
        if self._writer is None:
            self._writer = threading.Thread(target=self._write, name="store-writer", daemon=True)
            self._writer.start()

    def _write(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: not self._busy and (bool(self._waiting) or self._closed))
                if not self._waiting:
                    return
                self._busy = True
                group = [self._waiting.popleft() for _ in range(min(GROUP_MAX, len(self._waiting)))]
            self._run_group(group)
            self._turn.acquire(timeout=_TURN_S)

    def _run_group(self, group: Sequence[Job]) -> None:
        """Run a group, wake its callers and do maintenance if idle. Always releases the connection."""
        try:
            try:
                self._run(group)
            except BaseException as error:
                for job in group:
                    job.error = job.error or error
                if group[0].answered is None:
                    raise
            finally:
                for job in group:
                    if job.answered is not None:
                        job.answered.release()
            if not self._waiting:
                self._rest()
        finally:
            with self._changed:
                self._busy = False
                if self._waiting or self._closed:  # otherwise the writer would wake up for nothing
                    self._changed.notify_all()
