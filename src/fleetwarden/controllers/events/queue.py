"""Bounded, fair ingest queue that commits many request bodies per transaction.

A body is stored atomically and acknowledged only after the commit. Sources are served round-robin, so a flooding source
delays only itself. When the queue is full, senders are asked to retry; acknowledged events are never dropped.
"""

from collections import Counter, deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from threading import Lock
from typing import Final

import structlog

from fleetwarden.domain.errors import FleetError, OutcomeUnknown, Retryable
from fleetwarden.domain.events.model import FleetEvent
from fleetwarden.ports.events import Receipt
from fleetwarden.ports.stores import Store, Tx

log = structlog.get_logger(__name__)
BATCH_BODIES: Final = 64
BATCH_EVENTS: Final = 500
COUNTED_MAX: Final = 200  # limit on (source, severity) metric labels, since senders choose their names
OTHER: Final = "other"
SHARE: Final = 2  # one source may hold half of the queue


class Ticket:
    """A queued body. `done` resolves to its receipts or error, after which `on_stored` is called."""

    __slots__ = ("done", "events", "on_stored", "source")

    def __init__(self, source: str, events: Sequence[FleetEvent], on_stored: Callable[[], None] | None) -> None:
        self.source = source
        self.events = events
        self.on_stored = on_stored
        self.done: Future[Sequence[Receipt]] = Future()
        self.done.set_running_or_notify_cancel()  # prevents cancellation if the sender disconnects


class IngestQueue:
    """Queues up to `waiting_max` events.

    `placed` matches events to services, and `taken` is called with each commit's new events.
    """

    def __init__(
        self,
        store: Store,
        placed: Callable[[Sequence[FleetEvent]], list[FleetEvent]],
        taken: Callable[[Tx, Sequence[Receipt]], None],
        *,
        waiting_max: int,
    ) -> None:
        self._store = store
        self._placed = placed
        self._taken = taken
        self._waiting_max = waiting_max
        self._lock = Lock()
        self._queues: dict[str, deque[Ticket]] = {}
        self._turns: deque[str] = deque()
        self._held: Counter[str] = Counter()
        self._waiting = 0
        self._leading = False
        self.accepted: Counter[tuple[str, str]] = Counter()  # by source and severity: a metric
        self.duplicates = 0
        self.refused: Counter[str] = Counter()  # by code: a metric

    @property
    def waiting(self) -> int:
        """The number of queued events."""
        return self._waiting

    def take(self, source: str, events: Sequence[FleetEvent]) -> Sequence[Receipt]:
        """Queue a body's events and wait for the commit. Raises like `submit`, and StoreUnavailable."""
        ticket, leads = self.submit(source, events)
        if leads:
            self.lead()
        return ticket.done.result()

    def submit(
        self, source: str, events: Sequence[FleetEvent], on_stored: Callable[[], None] | None = None
    ) -> tuple[Ticket, bool]:
        """Queue a body. If the returned flag is true, the caller must arrange for `lead` to run.

        `on_stored` is called on completion, once per commit for bodies that share it, and should not raise.
        An empty queue accepts a body of any size. Raises Retryable (`busy`).
        """
        ticket = Ticket(source, events, on_stored)
        with self._lock:
            queued, source_max = self._held[source], self._waiting_max // SHARE
            full = self._waiting and self._waiting + len(events) > self._waiting_max
            if full or (queued and queued + len(events) > source_max):
                self.refused["busy"] += 1
                raise Retryable(
                    f"{self._waiting:,} events are queued, {queued:,} of them from this source: the ingest queue is "
                    "full",
                    code="busy",
                    hint="retry in a second",
                )
            self._held[source] += len(events)
            self._waiting += len(events)
            if source not in self._queues:
                self._queues[source] = deque()
                self._turns.append(source)
            self._queues[source].append(ticket)
            leads, self._leading = not self._leading, True
        return ticket, leads

    def lead(self) -> None:
        """Drain the queue. Only the caller that `submit` selected may run this."""
        while batch := self._next():
            try:
                self._commit(batch)
            except BaseException as error:  # every error must reach the waiters
                log.exception("admission failed")
                for ticket in batch:
                    if not ticket.done.done():
                        ticket.done.set_exception(error)
            finally:
                with self._lock:
                    for ticket in batch:
                        self._waiting -= len(ticket.events)
                        self._held[ticket.source] -= len(ticket.events)
                        if not self._held[ticket.source]:
                            del self._held[ticket.source]
                for callback in {ticket.on_stored for ticket in batch if ticket.on_stored is not None}:
                    callback()

    def _next(self) -> list[Ticket]:
        """Take the next batch, round-robin by source. If it is empty, the caller stops being the drainer."""
        batch: list[Ticket] = []
        events = 0
        with self._lock:
            while self._turns and len(batch) < BATCH_BODIES:
                source = self._turns[0]
                queue = self._queues[source]
                if batch and events + len(queue[0].events) > BATCH_EVENTS:
                    break
                self._turns.popleft()
                ticket = queue.popleft()
                batch.append(ticket)
                events += len(ticket.events)
                if queue:
                    self._turns.append(source)
                else:
                    del self._queues[source]
            if not batch:
                self._leading = False
        return batch

    def _commit(self, batch: Sequence[Ticket]) -> None:
        try:
            self._commit_together(batch)
        except (Retryable, OutcomeUnknown) as error:
            self._failed(batch, error)
        except FleetError as error:
            if len(batch) == 1:
                self._failed(batch, error)
                return
            for ticket in batch:  # one body was refused, so retry each separately
                self._commit([ticket])

    def _commit_together(self, batch: Sequence[Ticket]) -> None:
        events = self._placed([event for queued in batch for event in queued.events])

        def run(tx: Tx) -> Sequence[Receipt]:
            stored = tx.events.put(events)
            self._taken(tx, [receipt for receipt in stored if not receipt.duplicate])
            return stored

        receipts = self._store.transact("events", run)
        self._count_accepted(receipts)
        self.duplicates += sum(receipt.duplicate for receipt in receipts)
        at = 0
        for ticket in batch:
            ticket.done.set_result(list(receipts[at : at + len(ticket.events)]))
            at += len(ticket.events)

    def _count_accepted(self, made: Sequence[Receipt]) -> None:
        found = Counter((receipt.event.source, receipt.event.severity) for receipt in made if not receipt.duplicate)
        for (source, severity), number in found.items():
            key = (source, severity.value)
            known = key in self.accepted or len(self.accepted) < COUNTED_MAX
            self.accepted[key if known else (OTHER, key[1])] += number

    def _failed(self, batch: Sequence[Ticket], error: FleetError) -> None:
        self.refused[error.code] += len(batch)
        for ticket in batch:
            ticket.done.set_exception(error)
