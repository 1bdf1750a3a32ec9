"""Probes an instance, and waits for a new one to become ready.

A rolling update replaces the next replica only after the previous one is ready. It shares its probe with the observer:
the currently declared health check, with the port and version that the instance was started with.
"""

from __future__ import annotations

from collections.abc import Mapping
from threading import Event

from fleetwarden.adapters.substrates.health import probes
from fleetwarden.adapters.substrates.health.history import ProbeResult
from fleetwarden.adapters.substrates.process.proc import stat_of
from fleetwarden.adapters.substrates.process.slots import SlotRecord
from fleetwarden.adapters.substrates.process.spawning import child_environment, fill, placeholder_values
from fleetwarden.domain.errors import FleetError, Refused
from fleetwarden.domain.fleet import HealthCheck, HealthKind, ProcessSpec, Service
from fleetwarden.ports.system import Clock

__all__ = ["Prober", "ReadinessWaiter", "arrival_s"]

SETTLE_S = 1.0  # how long a process without a health check has to live to count as up
POLL_S = 0.1


def arrival_s(check: HealthCheck) -> float:
    """Return the maximum seconds needed to decide whether a new instance came up."""
    return SETTLE_S if check.kind is HealthKind.ALIVE else check.start_grace_s + check.timeout_s


class Prober:
    """Probes an instance, blocking for at most the check's timeout. `environment` is the plane's own."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = environment

    def probe(self, service: Service, spec: ProcessSpec, index: int, record: SlotRecord | None) -> ProbeResult:
        """Run one probe. `record` is the instance's slot record, if any. Never raises."""
        try:
            return self._as_declared(service, spec, index, record)
        except Refused as error:  # an unusable declaration implies nothing about the instance
            return ProbeResult(None, error.message)

    def _as_declared(self, service: Service, spec: ProcessSpec, index: int, record: SlotRecord | None) -> ProbeResult:
        check = spec.health
        values = placeholder_values(service, spec, index)
        if record is not None and record.port is not None:  # use its actual port, even if the declared one changed
            values["port"] = record.port
        if record is not None and record.version:
            values["version"] = record.version
        match check.kind:
            case HealthKind.HTTP:
                return probes.http_probe(fill(check.http, values), check.timeout_s)
            case HealthKind.TCP:
                port = fill(check.tcp, values)
                if not port.isdigit():
                    return ProbeResult(None, f"{port!r} is not a port")
                return probes.tcp_probe(int(port), check.timeout_s)
            case _:
                argv = [fill(word, values) for word in check.command]
                environment = child_environment(self._environment, spec, values, None)
                return probes.command_probe(argv, fill(spec.cwd, values), environment, check.timeout_s)


class ReadinessWaiter:
    """Waits for new instances to become ready."""

    def __init__(self, clock: Clock, prober: Prober) -> None:
        self._clock = clock
        self._prober = prober
        self._never = Event()

    def await_up(self, service: Service, index: int, pid: int, deadline: float) -> str | None:
        """Wait for the process to become ready. Return the reason on failure, else None.

        It is ready when it is alive and has passed one health check, or without a check has survived for a second. The
        wait ends after `start_grace_s` or at the monotonic `deadline`.
        """
        spec = service.process
        assert spec is not None
        began = self._clock.monotonic()
        ends = min(deadline, began + arrival_s(spec.health))
        up, detail, start_ticks = False, "", _ticks(pid)
        while True:
            if spec.health.kind is not HealthKind.ALIVE:
                probed = self._prober.probe(service, spec, index, None)
                up, detail = probed.ok is True, probed.detail
            now = self._clock.monotonic()  # read once: without a check, it is ready exactly when the wait ends
            if spec.health.kind is HealthKind.ALIVE:
                up = now >= began + SETTLE_S
            if start_ticks is None or _ticks(pid) != start_ticks:
                return "its process ended at once" + (f" ({detail})" if detail else "")
            if up:
                return None
            if now >= ends:
                late = (
                    "the deadline of the action passed" if ends == deadline else f"not healthy after {ends - began:g} s"
                )
                return f"{late} ({detail})" if detail else late
            self._clock.wait(self._never, min(POLL_S, max(0.0, ends - now)))


def _ticks(pid: int) -> int | None:
    """Return the live process's start ticks, or None."""
    try:
        stat = stat_of(pid)
    except FleetError:
        return None
    return stat.ticks if stat is not None and stat.lives else None
