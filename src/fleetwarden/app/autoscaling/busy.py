"""Wiring for the readings of work in progress."""

import time
from collections.abc import Callable, Mapping, Sequence
from threading import Lock

from fleetwarden.adapters.signal_sources.rq_workers import RqWorker
from fleetwarden.app.autoscaling.signal_sources import DefinedSignals, SignalSources
from fleetwarden.domain.busy.readings import Readings
from fleetwarden.domain.busy.sources import source_of
from fleetwarden.domain.errors import FleetError, Retryable
from fleetwarden.domain.fleet import Service
from fleetwarden.ports.substrates import EndpointSource, ReplicaUsageSource, UsageSource
lazy from fleetwarden.adapters.signal_sources.busy import BusyReplicas

CPU_WINDOW_S = 1.0
_UNSUPPORTED = Readings(source="busy", problem="its substrate cannot read its work: remove busy")


class BusyReadings:
    """A `BusyReader` for the services of this host. The plane of another host publishes its own readings."""

    def __init__(
        self,
        substrates: Mapping[str, EndpointSource],
        signals: Callable[[], SignalSources],
        is_here: Callable[[Service], bool],
        usage: Mapping[str, UsageSource],
    ) -> None:
        self._usage = usage
        self._substrates, self._signals, self._is_here = substrates, signals, is_here
        self._lock = Lock()
        self._replicas: BusyReplicas | None = None

    def read(self, services: Sequence[Service], *, fresh: bool) -> Mapping[str, Readings]:
        """Read the work in progress on the replicas of this host's services.

        A declared reading that the substrate cannot take is reported as unknown, so that it still protects the work.
        """
        own = [each for each in services if self._is_here(each)]
        declared = (each for each in own if each.busy is not None and not each.busy.is_off)
        unread = {each.name: _UNSUPPORTED for each in declared if each.substrate not in self._substrates}
        return unread | self._read_replicas([each for each in own if each.substrate in self._substrates], fresh=fresh)

    def _read_replicas(self, services: Sequence[Service], *, fresh: bool) -> dict[str, Readings]:
        """Read the services that have a busy source. The reader is imported only if there is such a service."""
        wanted = [(each, source) for each in services if (source := source_of(each, self._signals().declared))]
        if not wanted:
            return {}
        with self._lock:
            replicas = self._replicas = self._replicas or BusyReplicas(self._substrates, self._rq_workers)
        return replicas.read(wanted, fresh=fresh)

    def cpu_percent(self, service: Service) -> Mapping[str, float | None]:
        if (source := self._usage.get(service.substrate)) is None:
            return {}
        try:
            if isinstance(source, ReplicaUsageSource):  # its rate needs two measurements
                source.replica_usage([service])
                time.sleep(CPU_WINDOW_S)
                found = source.replica_usage([service])
            else:
                found = source.usage([service])
        except FleetError:
            return {}
        return {each.id: each.cpu_percent for usage in found.values() for each in usage.replicas}

    def _rq_workers(self, source: str) -> Sequence[RqWorker]:
        if not isinstance(provider := self._signals().provider, DefinedSignals):
            raise Retryable("RQ's records are not read with a signal provider from Python; declare busy")
        return provider.rq_workers(source)

    def close(self) -> None:
        if self._replicas is not None:
            self._replicas.close()
