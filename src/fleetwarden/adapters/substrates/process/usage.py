"""Measure the CPU and memory use of local replicas, including their child processes."""

import contextlib
import math
from collections.abc import Callable, Mapping, Sequence
from threading import Lock
from typing import NamedTuple

import psutil

from fleetwarden.adapters.substrates.process.inventory import family
from fleetwarden.adapters.substrates.process.proc import ProcessId
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.domain.fleet import Service
from fleetwarden.ports.substrates import ReplicaUsage, Usage

WINDOW_MIN_S = 1.0  # the kernel counts in ticks of 10 ms, so a shorter window is mostly noise
WINDOW_MAX_S = 3600.0


class _Measurement(NamedTuple):
    at: float  # monotonic
    cpu_seconds: Mapping[ProcessId, float]
    usage: Usage


class ProcessUsage:
    """CPU is the average since the previous measurement of the service; memory is the resident set size.

    A process is left out while it is `starting`, so that start-up work is not taken for load.
    """

    def __init__(self, supervisor: Supervisor, starting: Callable[[ProcessId], bool]) -> None:
        self._starting = starting
        self._supervisor = supervisor
        self._lock = Lock()
        self._last: dict[str, _Measurement] = {}

    def measure(self, services: Sequence[Service]) -> Mapping[str, Usage]:
        """See `UsageSource`."""
        found = {}
        self._supervisor.index.refresh()  # for new child processes
        with self._lock:
            now = self._supervisor.clock.monotonic()
            self._last = {name: last for name, last in self._last.items() if now - last.at < WINDOW_MAX_S}
            for service in services:
                if service.host not in ("", self._supervisor.host):
                    found[service.name] = Usage(problem=f"it runs on {service.host}: use a pushed or Prometheus signal")
                    continue
                last = self._last.get(service.name)
                if last is None or now - last.at >= WINDOW_MIN_S:
                    last = self._last[service.name] = self._measure(service.name, last)
                found[service.name] = last.usage
        return found

    def _measure(self, name: str, last: _Measurement | None) -> _Measurement:
        clock = self._supervisor.clock
        now, totals, replicas = clock.monotonic(), {}, []
        for slot in self._supervisor.inventory(name).counted:
            if slot.leader is None or self._starting(slot.leader.id):
                continue
            cpu = ram = 0.0
            table = self._supervisor.index.table(name, [slot.leader.pid])
            for member in family(name, slot.index, slot.leader.id, table):
                with contextlib.suppress(psutil.Error):
                    process = psutil.Process(member.pid)
                    cpu += sum(process.cpu_times()[:4])  # user and system time, its own and of exited children
                    ram += process.memory_info().rss
            totals[slot.leader.id], percent = cpu, None
            if last is not None and cpu >= (before := last.cpu_seconds.get(slot.leader.id, math.inf)):
                percent = 100 * (cpu - before) / (now - last.at)
            replicas.append(ReplicaUsage(cpu_percent=percent, ram_bytes=ram, id=str(slot.index)))
        return _Measurement(now, totals, Usage(replicas=tuple(replicas), at=clock.now()))
