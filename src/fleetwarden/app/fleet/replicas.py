"""The CPU, memory and restart count of a service's replicas, measured only while its page is open."""

from __future__ import annotations

import math
from collections import OrderedDict
from collections.abc import Mapping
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
from fleetwarden.domain.redaction import redact
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Page, Store
from fleetwarden.ports.substrates import ReplicaUsageSource, Usage, UsageSource
from fleetwarden.ports.system import Clock

__all__ = ["ReplicaFigures", "Replicas"]

log = structlog.get_logger(__name__)
EVERY_S = 2.0
FRESH_S = 30.0
WAIT_S = 0.2  # a slower substrate's figures appear with the next live update
SERVICES_MAX = 32
RESTARTS_SPAN = 86_400 * SECOND
RESTARTS_MAX = 500


class ReplicaFigures(NamedTuple):
    """`restarts` are the plane's in the last day, plus the platform's own. None means not measured."""

    cpu_percent: float | None
    ram_bytes: float | None
    restarts: int


@dataclass(slots=True)
class _Reading:
    usage: Usage = field(default_factory=Usage)
    at: float = -math.inf  # monotonic
    thread: Thread | None = None


class Replicas:
    """`sources` are the substrates that measure usage, by name."""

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
        self._readings: OrderedDict[str, _Reading] = OrderedDict()

    def of(self, caller: Caller, name: str) -> tuple[dict[str, ReplicaFigures], str]:
        """The figures by replica id, and why usage is missing or "". Raises Forbidden or StoreUnavailable."""
        require(caller, Role.VIEWER)
        now = self._clock.now()
        service, seen = self._configuration.current().last_good_fleet.services.get(name), self._fleet.seen(name, now)
        if service is None or seen is None:
            return {}, ""
        page = Page(target=name, kind=Kind.RESTART, since=now - RESTARTS_SPAN, limit=RESTARTS_MAX)
        records = self._store.read(lambda tx: tx.outbox.list(page))
        restarted = [each.request.params.get("replica") for each in records if each.state is OutboxState.SUCCEEDED]
        usage = self._usage(service)
        used, figures = {replica.id: replica for replica in usage.replicas}, {}
        for replica in seen.instances:
            restarts = replica.restarts + sum(which is None or str(which) == replica.id for which in restarted)
            own = used.get(replica.id)
            cpu, ram = (None, None) if own is None else (own.cpu_percent, own.ram_bytes)
            figures[replica.id] = ReplicaFigures(cpu, ram, restarts)
        return figures, redact(usage.problem)

    def _usage(self, service: Service) -> Usage:
        if (source := self._sources.get(service.substrate)) is None:
            return Usage(problem="its substrate does not measure them")
        started = None
        with self._lock:
            reading = self._readings.setdefault(service.name, _Reading())
            self._readings.move_to_end(service.name)
            if reading.thread is None and self._clock.monotonic() - reading.at >= EVERY_S:
                idle = [name for name, each in self._readings.items() if each.thread is None]
                if len(self._readings) > SERVICES_MAX:
                    del self._readings[idle[0]]
                if service.name in self._readings:  # otherwise every other reading hangs
                    started = reading.thread = Thread(target=self._read, args=(source, service, reading), daemon=True)
                    started.start()
        if started is not None:
            started.join(WAIT_S)
        return reading.usage if self._clock.monotonic() - reading.at < FRESH_S else Usage()

    def _read(self, source: UsageSource, service: Service, reading: _Reading) -> None:
        try:
            if isinstance(source, ReplicaUsageSource):
                reading.usage = source.replica_usage(service)
            else:
                reading.usage = source.usage([service]).get(service.name, Usage())
        except Exception as error:  # noqa: BLE001 - may be third-party code
            log.warning("usage not measured", service=service.name, error=str(error))
            reading.usage = Usage(problem=str(error))
        reading.at, reading.thread = self._clock.monotonic(), None
