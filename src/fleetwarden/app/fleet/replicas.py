"""The CPU, memory and restart count of replicas, measured only while a page that shows them is open."""

import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from threading import Lock, Thread
from typing import NamedTuple

import structlog

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.fleet.status import FleetViews
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.secrets.redaction import redact
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Page, Store
from fleetwarden.ports.substrates import ReplicaUsageSource, Usage, UsageSource
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
EVERY_S = 2.0
LIST_EVERY_S = 10.0
FRESH_S = 30.0
WAIT_S = 0.2  # a slower substrate's figures appear with the next live update
FORGET_S = 300.0
THREADS_MAX = 16
RESTARTS_SPAN = 86_400 * SECOND
RESTARTS_MAX = 500


class ReplicaFigures(NamedTuple):
    """A replica's CPU, memory and restart count. None means not measured.

    `restarts` are the plane's in the last day, plus the platform's own.
    """

    cpu_percent: float | None
    ram_bytes: float | None
    restarts: int


@dataclass(slots=True)
class _Reading:
    usage: Usage = field(default_factory=Usage)
    at: float = -math.inf  # monotonic
    count: int = 0  # of its measurements; the first has no CPU figure, since that is a rate
    busy: bool = False


class Replicas:
    """Measures replicas on demand. `sources` are the substrates that measure usage, by name."""

    def __init__(
        self,
        clock: Clock,
        store: Store,
        configuration: ConfigurationSource,
        fleet: FleetViews,
        sources: Mapping[str, UsageSource],
    ) -> None:
        self._clock = clock
        self._store = store
        self._configuration = configuration
        self._fleet = fleet
        self._sources = sources
        self._lock = Lock()
        self._readings: dict[str, _Reading] = {}
        self._threads: list[Thread] = []

    def of(self, caller: Caller, name: str) -> tuple[dict[str, ReplicaFigures], str]:
        """Return a service's figures by replica id, and why usage is missing or "".

        Raises Forbidden or StoreUnavailable.
        """
        require(caller, Role.VIEWER)
        now = self._clock.now()
        service, seen = self._configuration.current().last_good_fleet.services.get(name), self._fleet.seen(name, now)
        if service is None or seen is None:
            return {}, ""
        page = Page(target=name, kind=Kind.RESTART, since=now - RESTARTS_SPAN, limit=RESTARTS_MAX)
        records = self._store.read(lambda tx: tx.outbox.list(page))
        restarted = [each.request.params.get("replica") for each in records if each.state is OutboxState.SUCCEEDED]
        usage = self._usage([service], EVERY_S)[name]
        used, figures = {replica.id: replica for replica in usage.replicas}, {}
        for replica in seen.instances:
            restarts = replica.restarts + sum(which is None or str(which) == replica.id for which in restarted)
            own = used.get(replica.id)
            cpu, ram = (None, None) if own is None else (own.cpu_percent, own.ram_bytes)
            figures[replica.id] = ReplicaFigures(cpu, ram, restarts)
        return figures, redact(usage.problem)

    def totals(self, caller: Caller, names: Sequence[str]) -> dict[str, tuple[float | None, float | None]]:
        """Each service's CPU percentage and bytes of memory, summed over its replicas. Raises Forbidden."""
        require(caller, Role.VIEWER)
        services = self._configuration.current().last_good_fleet.services
        found = self._usage([services[name] for name in names if name in services], LIST_EVERY_S)
        return {
            name: (_sum([each.cpu_percent for each in used.replicas]), _sum([each.ram_bytes for each in used.replicas]))
            for name, used in found.items()
        }

    def _usage(self, services: Sequence[Service], every_s: float) -> dict[str, Usage]:
        """Return the latest readings, and renew those that are due with one thread for each substrate."""
        now, due = self._clock.monotonic(), defaultdict[str, list[Service]](list)
        with self._lock:
            self._threads = [thread for thread in self._threads if thread.is_alive()]
            self._readings = {name: old for name, old in self._readings.items() if old.busy or now - old.at < FORGET_S}
            readings = {service.name: self._readings.setdefault(service.name, _Reading()) for service in services}
            for service in services if len(self._threads) < THREADS_MAX else ():  # otherwise the others hang
                reading = readings[service.name]
                is_due = now - reading.at >= (every_s if reading.count > 1 else EVERY_S)
                if is_due and not reading.busy and service.substrate in self._sources:
                    reading.busy = True
                    due[service.substrate].append(service)
            started = [Thread(target=self._measure_into, args=(batch, readings), daemon=True) for batch in due.values()]
            for thread in started:
                thread.start()
            self._threads += started
        for thread in started:
            thread.join(WAIT_S / len(started))
        fresh = {name: each.usage for name, each in readings.items() if self._clock.monotonic() - each.at < FRESH_S}
        unmeasured = Usage(problem="its substrate does not measure them")
        return {
            each.name: fresh.get(each.name, Usage()) if each.substrate in self._sources else unmeasured
            for each in services
        }

    def _measure_into(self, services: Sequence[Service], readings: Mapping[str, _Reading]) -> None:
        source = self._sources[services[0].substrate]
        try:
            found = source.replica_usage(services) if isinstance(source, ReplicaUsageSource) else source.usage(services)
        except Exception as error:  # noqa: BLE001 - may be third-party code
            log.warning("usage not measured", substrate=services[0].substrate, error=str(error))
            found = {service.name: Usage(problem=str(error)) for service in services}
        for service in services:
            reading = readings[service.name]
            reading.usage, reading.count = found.get(service.name, Usage()), reading.count + 1
            reading.at, reading.busy = self._clock.monotonic(), False


def _sum(values: Sequence[float | None]) -> float | None:
    measured = [value for value in values if value is not None]
    return sum(measured) if measured else None
