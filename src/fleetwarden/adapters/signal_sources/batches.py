"""Runs the queries of one tick: concurrently, within one deadline, and in rotation if there are too many."""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, wait
from threading import Lock
from typing import Any

from fleetwarden.adapters.signal_sources.workers import SLOTS, QueryWorkers
from fleetwarden.domain.autoscaling.parser import SIGNALS_MAX
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.signals.attestation import Rejection
from fleetwarden.domain.signals.model import Definition, NoSample, Pair, Reading, SampleFault
from fleetwarden.ports.signal_pages import ResponseValidator

QUERIES_MAX = 64  # distinct queries per batch; the rest are rotated
BATCH_S = 10.0
QUERY_S = 5.0


class _PendingBatch[R]:
    """One source's pending batch: its queries, their futures and the readings known so far."""

    def __init__(
        self, wanted: Mapping[str, tuple[Definition, list[Pair]]], validator: ResponseValidator | None
    ) -> None:
        self.wanted = wanted
        self.validator = validator
        self.futures: dict[str, Future[R]] = {}
        self.answers: dict[Pair, Reading] = {}


def read_all(
    asked: Sequence[tuple[BatchedSource[Any], Mapping[Pair, Definition]]],
    *,
    within_s: float = BATCH_S,
    validator: ResponseValidator | None = None,
) -> list[tuple[dict[Pair, Reading], str]]:
    """Read several sources concurrently, within `within_s` seconds (at most BATCH_S) in total.

    Results are as from `BatchedSource.read`. All queries start before any wait, so a hung source does not delay
    others. Without a `validator` the samples are returned unchecked.
    """
    until = time.monotonic() + min(within_s, BATCH_S)
    batches = [source.begin(pairs, validator) for source, pairs in asked]
    return [source.collect(batch, until) for (source, _), batch in zip(asked, batches, strict=True)]


class BatchedSource[R](ABC):
    """One server.

    Concurrency and per-batch query limits are divided `among` this many servers, so a hung one uses only its own share.
    """

    def __init__(self, name: str, *, among: int = 1) -> None:
        self.name = name
        self._queries = max(SIGNALS_MAX, QUERIES_MAX // among)  # all signals of one service fit into one batch
        self._lock = Lock()
        self._turn = 0
        self._workers = QueryWorkers(name, SLOTS // among)

    def read(self, pairs: Mapping[Pair, Definition]) -> tuple[dict[Pair, Reading], str]:
        """Read these pairs within BATCH_S seconds. Also return the source-level error, or ""."""
        return read_all([(self, pairs)])[0]

    def begin(self, pairs: Mapping[Pair, Definition], validator: ResponseValidator | None = None) -> _PendingBatch[R]:
        """Start the queries without waiting."""
        wanted: dict[str, tuple[Definition, list[Pair]]] = {}
        for pair, definition in pairs.items():
            wanted.setdefault(definition.name, (definition, []))[1].append(pair)
        batch = _PendingBatch[R](wanted, validator)
        names = sorted(wanted, key=lambda name: (min(pair.service for pair in wanted[name][1]), name))
        chosen = self._select_round_robin(names)
        for name in names:
            if name not in chosen:
                reason = (
                    f"{len(names)} queries exceed the limit of {self._queries} per batch: deferred to a later batch"
                )
                none = {pair: no_sample(pair, SampleFault.NOT_ASKED, reason, self.name) for pair in wanted[name][1]}
                batch.answers |= none
        calls = self._workers.ask(self._calls([wanted[name][0] for name in chosen], validator))
        batch.futures = dict(zip(chosen, calls, strict=True))
        return batch

    def collect(self, begun: _PendingBatch[R], until: float) -> tuple[dict[Pair, Reading], str]:
        """Collect the results available by the monotonic time `until`; see `read`."""
        wait(begun.futures.values(), timeout=max(0.0, until - time.monotonic()))
        readings, faults = dict(begun.answers), []
        for name, future in begun.futures.items():
            definition, pairs = begun.wanted[name]
            found, fault = self._collect_readings(definition, pairs, future, begun.validator)
            readings |= found
            faults.append(fault)
        failed = [fault for fault in faults if fault]
        return readings, failed[0] if failed and len(failed) == len(faults) else ""

    def close(self) -> None:
        """End the threads. A hung call is left to its daemon thread."""
        self._workers.close()

    @abstractmethod
    def _calls(
        self, definitions: Sequence[Definition], validator: ResponseValidator | None, /
    ) -> list[Callable[[], R]]:
        """Return one query function per definition. Each raises Retryable if the source fails."""

    @abstractmethod
    def _readings(
        self, definition: Definition, pairs: Sequence[Pair], response: R, validator: ResponseValidator | None
    ) -> tuple[dict[Pair, Reading], str]:
        """Return the readings in a response and, if the whole response is unusable, the reason."""

    def _select_round_robin(self, names: Sequence[str]) -> list[str]:
        """Select this batch's queries round-robin, up to the source's share.

        They are ordered by service and batches overlap, so all of a service's signals eventually share a batch. An
        unqueried signal would block scaling down.
        """
        if len(names) <= self._queries:
            return list(names)
        with self._lock:
            first = self._turn % len(names)
            self._turn = first + max(1, self._queries - SIGNALS_MAX)
        return [names[(first + n) % len(names)] for n in range(self._queries)]

    def _collect_readings(
        self,
        definition: Definition,
        pairs: Sequence[Pair],
        future: Future[R],
        validator: ResponseValidator | None,
    ) -> tuple[dict[Pair, Reading], str]:
        """Return the readings of one query and, if the whole query failed, the reason."""
        if not future.done():
            future.cancel()
            reason = f"{self.name} did not respond within {BATCH_S:g} s"
            return {pair: no_sample(pair, SampleFault.TIMED_OUT, reason, self.name) for pair in pairs}, reason
        error = future.exception()
        if error is not None:
            code = error.code if isinstance(error, Retryable) else ""
            fault = SampleFault.TIMED_OUT if code == "timed_out" else SampleFault.SOURCE_FAILED
            rejection = code if code == Rejection.ATTESTATION else ""
            return {pair: no_sample(pair, fault, str(error), self.name, rejection) for pair in pairs}, str(error)
        return self._readings(definition, pairs, future.result(), validator)


def no_sample(pair: Pair, fault: SampleFault, reason: str, source: str, code: str = "") -> NoSample:
    return NoSample(service=pair.service, signal=pair.signal, fault=fault, reason=reason, source=source, code=code)
