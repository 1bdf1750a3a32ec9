"""Batches event requests between the event loop and the validation and commit threads.

A thread handoff or a token lookup costs as much as parsing a body. Queued bodies are therefore validated in one
handoff, with one lookup per sender made after they have all arrived. A commit's results also return in one handoff.
There is no batching delay.
"""

import asyncio
from collections import Counter, deque
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from threading import Lock
from typing import Final

import anyio.to_thread
from anyio import CapacityLimiter

from fleetwarden.app.auth.identity import Caller
from fleetwarden.app.events.operations import Delivery
from fleetwarden.domain.errors import FleetError, Retryable
from fleetwarden.ports.events import Receipt
from fleetwarden.web.api.auth import caller_by
from fleetwarden.web.api.context import ServedPlane

THREADS: Final = 4  # for validating large bodies, one each
SENDING_MAX: Final = 128  # concurrent requests per sender
TOGETHER_BYTES: Final = 16 * 1024  # larger bodies are handled alone, so they do not delay small ones
TOGETHER_MAX: Final = 32  # bodies per batch


class _Waiting:
    """A queued body and the future for its result."""

    __slots__ = ("answer", "delivery", "error", "given", "loop", "receipts")

    def __init__(self, given: str, delivery: Delivery) -> None:
        self.given = given
        self.delivery = delivery
        self.loop = asyncio.get_running_loop()
        self.answer: asyncio.Future[Sequence[Receipt]] = self.loop.create_future()
        self.receipts: Sequence[Receipt] = ()
        self.error: BaseException | None = None


class EventBatcher:
    """The application's event batcher. Requests may come from several event loops."""

    def __init__(self, plane: ServedPlane) -> None:
        self._plane = plane
        self.limiter = CapacityLimiter(THREADS)
        self._sending: Counter[str] = Counter()
        self._lock = Lock()
        self._arrived: deque[_Waiting] = deque()
        self._judging = False
        self._settled: deque[_Waiting] = deque()
        self._threads = ThreadPoolExecutor(2, thread_name_prefix="events")  # validate, commit

    @contextmanager
    def sender(self, name: str) -> Iterator[None]:
        """Hold one of the sender's concurrency slots. Raises Retryable (`busy`) at the limit."""
        if self._sending[name] >= SENDING_MAX:
            raise Retryable(f"{SENDING_MAX} requests of this sender are in progress", code="busy", hint="send it again")
        self._sending[name] += 1
        try:
            yield
        finally:
            self._sending[name] -= 1
            if not self._sending[name]:
                del self._sending[name]

    async def kept(self, given: str, delivery: Delivery) -> Sequence[Receipt]:
        """Validate and store a small body in a batch, returning after the commit. Raises like `submit`."""
        waiting = _Waiting(given, delivery)
        with self._lock:
            self._arrived.append(waiting)
            begins, self._judging = not self._judging, True
        if begins:
            self._threads.submit(self._judge)
        return await waiting.answer

    async def kept_alone(self, given: str, delivery: Delivery) -> Sequence[Receipt]:
        """Validate a body of any size on its own, then store it."""
        waiting = _Waiting(given, delivery)
        await anyio.to_thread.run_sync(self._judge_these, (waiting,), limiter=self.limiter)
        return await waiting.answer

    def _judge(self) -> None:
        while batch := self._next():
            self._judge_these(batch)

    def _next(self) -> Sequence[_Waiting]:
        with self._lock:
            batch = [self._arrived.popleft() for _ in range(min(TOGETHER_MAX, len(self._arrived)))]
            self._judging = bool(batch)
        return batch

    def _judge_these(self, batch: Sequence[_Waiting]) -> None:
        known: dict[str, Caller | FleetError] = {}
        lead = False
        for waiting in batch:
            try:
                authenticate = partial(self._caller, waiting.given, known)
                ticket, leads = self._plane.events.submit(authenticate, waiting.delivery, on_stored=self._deliver)
            except BaseException as error:  # noqa: BLE001 -- handed over to the request, whatever it is
                waiting.error = error
                self._settled.append(waiting)
                continue
            lead = lead or leads
            ticket.done.add_done_callback(partial(self._settle, waiting))
        if lead:
            self._threads.submit(self._plane.events.admission.lead)
        self._deliver()

    def _caller(self, given: str, known: dict[str, Caller | FleetError]) -> Caller:
        found = known.get(given)
        if found is None:
            try:
                found = caller_by(self._plane, given)
            except FleetError as error:
                found = error
            known[given] = found
        if isinstance(found, FleetError):
            raise found
        return found

    def _settle(self, waiting: _Waiting, done: Future[Sequence[Receipt]]) -> None:
        waiting.error = done.exception()
        if waiting.error is None:
            waiting.receipts = done.result()
        self._settled.append(waiting)

    def _deliver(self) -> None:
        """Deliver finished results with one callback per event loop."""
        found: dict[asyncio.AbstractEventLoop, list[_Waiting]] = {}
        with suppress(IndexError):
            while True:
                waiting = self._settled.popleft()
                found.setdefault(waiting.loop, []).append(waiting)
        for loop, batch in found.items():
            with suppress(RuntimeError):  # the loop is closed: nobody waits any more
                loop.call_soon_threadsafe(_hand_over, batch)


def _hand_over(these: Sequence[_Waiting]) -> None:
    for waiting in these:
        if waiting.answer.done():
            continue
        if waiting.error is not None:
            waiting.answer.set_exception(waiting.error)
        else:
            waiting.answer.set_result(waiting.receipts)
