"""The built-in signals for CPU and memory, as the substrate of each service measures them."""

import time
from collections.abc import Callable, Collection, Mapping
from functools import partial

from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.signals.builtin import REPLICA_CPU, USAGE
from fleetwarden.domain.signals.model import NoSample, Pair, Reading, Sample, SampleFault
from fleetwarden.domain.signals.parser import LOCAL
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.substrates import ReplicaUsage, Usage, UsageSource

WINDOW_S_MIN = 5.0  # CPU is a rate between two measurements, and a poll must not take a short spike for load


def _percent(used: float | None, requested: float | None) -> float | None:
    return None if used is None or not requested else 100 * used / requested


_VALUES: Mapping[str, Callable[[ReplicaUsage], float | None]] = {
    "cpu": lambda replica: replica.cpu_percent,
    "substrate_cpu": lambda replica: replica.cpu_percent,
    REPLICA_CPU: lambda replica: _percent(
        replica.cpu_percent, replica.cpu_request_percent or replica.cpu_limit_percent or 100
    ),
    "ram": lambda replica: replica.ram_bytes,
    "cpu_utilization": lambda replica: _percent(replica.cpu_percent, replica.cpu_request_percent),
    "ram_utilization": lambda replica: _percent(replica.ram_bytes, replica.ram_request_bytes),
}


class UsageSignals:
    """The source of the CPU and memory signals. `sources` is keyed by substrate name."""

    def __init__(self, configuration: ConfigurationSource, sources: Mapping[str, UsageSource]) -> None:
        self._configuration = configuration
        self._sources = sources
        self._recent: dict[str, tuple[float, Usage]] = {}  # of the services that are polled, with the monotonic time

    def read(self, pairs: Collection[Pair]) -> dict[Pair, Reading]:
        """Read the usage signals with one call per substrate. A failure affects only its own services."""
        fleet = self._configuration.current().fleet.services
        now_s = time.monotonic()
        recent = {name: each for name, each in self._recent.items() if now_s - each[0] < WINDOW_S_MIN}
        services = [fleet[name] for name in sorted({pair.service for pair in pairs} - recent.keys()) if name in fleet]
        measured = {name: usage for name, (_, usage) in recent.items()}
        for substrate, source in self._sources.items():
            if own := [service for service in services if service.substrate == substrate]:
                try:
                    measured |= source.usage(own)
                except FleetError as error:
                    measured |= {service.name: Usage(problem=str(error)) for service in own}
        polled = (each.name for each in services if each.scaling is not None and each.scaling.poll_s)
        self._recent = recent | {name: (now_s, measured[name]) for name in polled if name in measured}
        return {pair: _usage_to_reading(pair, measured.get(pair.service)) for pair in pairs}


def _usage_to_reading(pair: Pair, usage: Usage | None) -> Reading:
    none = partial(NoSample, service=pair.service, signal=pair.signal, source=LOCAL)
    if usage is None:
        reason = f"signals.yml does not declare {pair.signal} for {pair.service}, and no substrate measures it"
        return none(fault=SampleFault.UNDEFINED, reason=reason)
    values = [value for replica in usage.replicas if (value := _VALUES[pair.signal](replica)) is not None]
    if usage.problem or not values:
        needs = "resource requests and a measurement" if pair.signal.endswith("_utilization") else "a measurement yet"
        return none(fault=SampleFault.MISSING, reason=usage.problem or f"no replica has {needs}")
    definition = USAGE[pair.signal]
    return Sample(
        service=pair.service,
        signal=pair.signal,
        value=sum(values) / len(values),
        source=LOCAL,
        aggregation=definition.aggregation,
        unit=definition.unit,
        scope=definition.scope,
        observed_at=usage.at,
        series=len(values),
    )
