"""Combines concurrent commits of one kind into one transaction.

A thread that finds no transaction in progress leads one at once, so there is no batching delay. Threads that arrive
meanwhile queue, and the next leader commits their items with its own. Every item keeps its thread, which is therefore
free to call the actuator as soon as the commit returns.

Items are isolated: if a batch is rolled back, or does not start in time, each item runs in a transaction of its own.
"""

from collections.abc import Callable, Sequence
from enum import Enum, auto
from threading import Event, Lock

import structlog

from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.errors import OutcomeUnknown
from fleetwarden.ports.stores import Store, Tx

log = structlog.get_logger(__name__)
BATCH_MAX = 32
QUEUE_WAIT_S = 0.25  # a blocked leader delays queued items by at most this
ROW_WAIT_S = 0.1  # for a batch's row locks; well below PostgreSQL's deadlock timeout
_COMMIT_WAIT_S = 60.0

Wait = Callable[[Event, float], bool]


class _State(Enum):
    QUEUED = auto()
    LEADING = auto()
    BATCHED = auto()
    ALONE = auto()
    COMMITTED = auto()
    UNKNOWN = auto()


class _Ticket[Item, Result]:
    result: Result

    def __init__(self, fence: LeaseFence, item: Item) -> None:
        self.fence = fence
        self.item = item
        self.state = _State.QUEUED
        self.woken = Event()


class Batcher[Item, Result]:
    """Runs `work` in transactions called `name`. It receives items of one lease and returns their results in order."""

    def __init__(
        self, store: Store, name: str, work: Callable[[Tx, LeaseFence, Sequence[Item]], Sequence[Result]], wait: Wait
    ) -> None:
        self._store = store
        self._name = name
        self._work = work
        self._wait = wait
        self._lock = Lock()
        self._queue: list[_Ticket[Item, Result]] = []
        self._led = False

    def commit(self, fence: LeaseFence, item: Item) -> Result:
        """Return the item's result once it is committed. Raises what a transaction for this item alone would raise."""
        ticket: _Ticket[Item, Result] = _Ticket(fence, item)
        with self._lock:
            queued, self._led = self._led, True
            if queued:
                self._queue.append(ticket)
            else:
                ticket.state = _State.LEADING
        if queued:
            self._follow(ticket)
        if ticket.state is _State.LEADING:
            self._commit_as_leader(ticket)
        if ticket.state is _State.UNKNOWN:
            raise OutcomeUnknown(f"it is not known whether the batch of {self._name!r} was committed")
        if ticket.state is _State.ALONE:
            return self._store.transact(self._name, lambda tx: self._work(tx, fence, [item]))[0]
        return ticket.result

    def _follow(self, ticket: _Ticket[Item, Result]) -> None:
        """Wait to be committed or to lead. The store's timeouts bound the wait for a batch that has started."""
        if self._wait(ticket.woken, QUEUE_WAIT_S):
            return
        with self._lock:
            if ticket.state is _State.QUEUED:
                self._queue.remove(ticket)
                ticket.state = _State.ALONE
                return
        while not self._wait(ticket.woken, _COMMIT_WAIT_S):
            log.warning("batch still uncommitted", transaction=self._name)

    def _commit_as_leader(self, leader: _Ticket[Item, Result]) -> None:
        batch = [leader]

        def run(tx: Tx) -> Sequence[Result]:
            self._fill_batch(batch)  # here, to include the items that arrived while waiting for a connection
            return self._work(tx, leader.fence, [ticket.item for ticket in batch])

        end = _State.UNKNOWN
        try:
            for ticket, result in zip(batch, self._store.transact(self._name, run), strict=True):
                ticket.result = result
            end = _State.COMMITTED
        except Exception as error:
            if isinstance(error, OutcomeUnknown) or len(batch) == 1:
                raise
            log.info("batch split", transaction=self._name, size=len(batch), error=str(error))
            end = _State.ALONE
        finally:
            self._hand_over(batch, end)

    def _fill_batch(self, batch: list[_Ticket[Item, Result]]) -> None:
        with self._lock:
            for ticket in [ticket for ticket in self._queue if ticket.fence == batch[0].fence][
                : BATCH_MAX - len(batch)
            ]:
                self._queue.remove(ticket)
                ticket.state = _State.BATCHED
                batch.append(ticket)

    def _hand_over(self, batch: Sequence[_Ticket[Item, Result]], end: _State) -> None:
        """Release the batch's threads, and make the oldest queued item the next leader."""
        with self._lock:
            for ticket in batch:
                ticket.state = end
                ticket.woken.set()
            self._led = bool(self._queue)
            if self._queue:
                successor = self._queue.pop(0)
                successor.state = _State.LEADING
                successor.woken.set()
