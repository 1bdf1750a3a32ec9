"""Run the probes of an observation within a time limit, and keep each instance's results.

A slower probe continues in the background and is collected by the next observation, never duplicated.
"""

import time
from collections.abc import Callable, Hashable, Sequence
from concurrent.futures import Future, wait
from threading import Lock
from typing import NamedTuple

from msgspec.structs import replace

from fleetwarden.adapters.substrates.health.history import ProbeHistory, ProbeResult
from fleetwarden.adapters.substrates.health.probes import ProbePool
from fleetwarden.domain.fleet import HealthCheck
from fleetwarden.domain.identifiers import Micros

HISTORIES_MAX = 8192  # the least recently probed are dropped
AT_ONCE = 8  # healthy services that are probed without a pause
SPACING_S = 0.05
_NEW = ProbeHistory()


class Probe(NamedTuple):
    """One probe of the `instance` with this identity."""

    instance: Hashable
    check: HealthCheck
    run: Callable[[], ProbeResult]


class _InFlight(NamedTuple):
    future: Future[ProbeResult]
    at: Micros  # of the observation that started it
    check: HealthCheck


class ProbeMonitor:
    """A thread-safe runner of health probes that keeps each instance's history.

    `probes_max` limits concurrent probes, and `budget_s` limits an observation's wait for them.
    """

    def __init__(self, probes_max: int = 32, budget_s: float = 8.0) -> None:
        self._pool = ProbePool(probes_max)
        self._budget_s = budget_s
        self._lock = Lock()
        self._histories: dict[Hashable, ProbeHistory] = {}
        self._in_flight: dict[Hashable, _InFlight] = {}

    def close(self) -> None:
        """Begin no further probes."""
        self._pool.close()

    def history(self, instance: Hashable) -> ProbeHistory:
        return self._histories.get(instance, _NEW)

    def note_pass(self, instance: Hashable) -> None:
        """Record that a probe outside an observation has passed."""
        with self._lock:
            self._histories[instance] = replace(self.history(instance), was_healthy=True, failures=0)

    def probe(self, by_service: Sequence[Sequence[Probe]], at: Micros) -> None:
        """Run the probes and record their results.

        Those of healthy services are spread over at most half of the budget, since they often share a dependency.
        """
        began, started = time.monotonic(), []
        routine: list[Sequence[Probe]] = []
        for probes in filter(None, by_service):
            if all(self.history(probe.instance).passed for probe in probes):
                routine.append(probes)
            else:
                started += [(probe.instance, self._start(probe, at)) for probe in probes]
        spacing_s = min(SPACING_S, self._budget_s / 2 / (len(routine) or 1))
        for index, probes in enumerate(routine, -AT_ONCE + 1):
            time.sleep(max(0.0, began + index * spacing_s - time.monotonic()))
            started += [(probe.instance, self._start(probe, at)) for probe in probes]
        wait([flight.future for _, flight in started], timeout=began + self._budget_s - time.monotonic())
        with self._lock:
            for instance, flight in started:
                if flight.future.done() and self._in_flight.get(instance) is flight:  # unless already recorded
                    self._record(instance)

    def _start(self, probe: Probe, at: Micros) -> _InFlight:
        """Return the instance's probe in flight, or start one."""
        with self._lock:
            flight = self._in_flight.get(probe.instance)
            if flight is not None and flight.future.done():  # finished after its observation returned
                self._record(probe.instance)
                flight = None
            if flight is None:
                flight = self._in_flight[probe.instance] = _InFlight(self._pool.submit(probe.run), at, probe.check)
        return flight

    def _record(self, instance: Hashable) -> None:
        """Add a finished probe to its instance's history. Called with the lock held."""
        future, at, check = self._in_flight.pop(instance)
        if future.cancelled():
            return
        error = future.exception()
        result = future.result() if error is None else ProbeResult(None, f"the probe itself failed: {error}")
        self._histories[instance] = self._histories.pop(instance, _NEW).after(result, at, check)
        while len(self._histories) > HISTORIES_MAX:
            self._histories.pop(next(iter(self._histories)))
