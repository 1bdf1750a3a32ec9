"""The `agent_topology` cadence: sizes the executor's worker pool from its queue depth.

The pool grows to the depth at once, so that no action waits for a ramp. It shrinks to the highest depth of the last
minute, by at most half per revision. The lease is taken only to write a revision, so a quiet pass only reads.
"""

from collections.abc import Callable
from functools import partial

from fleetwarden.controllers.cluster import lifecycle
from fleetwarden.controllers.cluster.lifecycle import Revision
from fleetwarden.controllers.execution.executor import CADENCE as EXECUTOR
from fleetwarden.controllers.execution.executor import Executor
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.domain.actions import LeaseFence, OutboxRecord
from fleetwarden.domain.contract.lifecycle import OutcomeEvidence, OutcomeStatus
from fleetwarden.domain.contract.records import Cadence
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.ports.stores import Store, Tx

CADENCE = Cadence.AGENT_TOPOLOGY.value
SHRINK_AFTER: Micros = 60 * SECOND
LEASE: Micros = 3 * SECOND
LOOKAHEAD = 8  # records read per worker, since other hosts execute some of them


class WorkerPoolSizer:
    """Keeps `executor.workers` from `least` to `most`. `accepts` is the executor's filter of records."""

    def __init__(
        self,
        store: Store,
        executor: Executor,
        wakes: Wakeups,
        accepts: Callable[[OutboxRecord], bool],
        *,
        host: str,
        holder: str,
        least: int,
        most: int,
    ) -> None:
        self._store = store
        self._executor = executor
        self._wakes = wakes
        self._accepts = accepts
        self._host = host
        self._unit = host or "plane"
        self._holder = holder
        self._least = least
        self._most = most
        self._slack_since: Micros | None = None  # since when the pool has had idle workers
        self._peak = 0  # the highest depth since then
        self._pending: Revision | None = None
        self._agreed: OutcomeEvidence | None = None
        executor.workers = least

    def run(self) -> int:
        """Resize the worker pool to suit the queue depth, and return the pool's size.

        Runs on the plane that executes. Raises StoreUnavailable.
        """
        now, depth = self._store.read(lambda tx: (tx.now(), self._queue_depth(tx)))
        desired = self._desired_size(depth, now)
        if desired != self._executor.workers:
            self._store.transact("size_worker_pool", partial(self._resize, depth, desired))
        elif self._pending is not None:
            self._finish_if_converged(self._pending, now)
        return self._executor.workers

    def _queue_depth(self, tx: Tx) -> int:
        """Count the actions that this executor is running or could start."""
        prepared = tx.outbox.prepared(self._host, after=0, limit=LOOKAHEAD * self._most)
        return len(self._executor.executing() | {record.seq for record in prepared if self._accepts(record)})

    def _desired_size(self, depth: int, now: Micros) -> int:
        size, needed = self._executor.workers, min(max(depth, self._least), self._most)
        if needed >= size:
            self._slack_since = None
            return needed
        if self._slack_since is None:
            self._slack_since, self._peak = now, needed
        self._peak = max(self._peak, needed)
        return max(self._peak, size // 2) if now - self._slack_since >= SHRINK_AFTER else size

    def _lease(self, tx: Tx) -> LeaseFence | None:
        return tx.leases.acquire(CADENCE, self._unit, self._holder, LEASE)

    def _resize(self, depth: int, desired: int, tx: Tx) -> None:
        if (fence := self._lease(tx)) is None:
            return
        size = self._executor.workers
        revision = lifecycle.begin(
            tx,
            fence,
            self._unit,
            observed=size,
            desired=desired,
            signal={"queue_depth": depth},
            summary=f"{size} → {desired} workers for a queue depth of {depth}{' or more' * (depth >= self._most)}",
        )

        def apply() -> None:
            self._executor.workers = desired
            self._pending, self._agreed, self._slack_since = revision, None, None
            self._wakes.wake(EXECUTOR)

        tx.after_commit(apply)

    def _finish_if_converged(self, revision: Revision, now: Micros) -> None:
        """Mark the revision converged once two observations show no more calls than the pool's size."""
        size = self._executor.workers
        total = max(size, len(self._executor.executing()))
        seen = OutcomeEvidence(observed_at=now, ready=size, total=total, source=EXECUTOR)
        first, self._agreed = self._agreed, seen if total == size else None
        if first is None or self._agreed is None or first.observed_at >= now:
            return

        def run(tx: Tx) -> bool:
            if held := self._lease(tx) is not None:
                lifecycle.finish(tx, revision, OutcomeStatus.CONVERGED, (first, seen))
            return held

        if self._store.transact("worker_pool_sized", run):
            self._pending = None
