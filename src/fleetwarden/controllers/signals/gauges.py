"""In-process gauges, each a value and timestamp that are updated atomically.

A gauge applies only to the services in its definition, so a plane-wide figure is never attributed to another service.
An unset gauge is no data, never zero.
"""

from collections.abc import Mapping, Sequence
from threading import Lock

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.signals.builtin import CONSUMER_LAG, QUEUE_DEPTH
from fleetwarden.domain.signals.model import Definition, NoSample, Pair, Reading, Sample, SampleFault
from fleetwarden.domain.signals.parser import LOCAL
from fleetwarden.ports.stores import Store


class LocalGauges:
    """A `ScalingSignalProvider` for values set in this process.

    `definitions` are fixed and must name their services.
    """

    name = LOCAL

    def __init__(self, definitions: Mapping[str, Definition]) -> None:
        """Create unset gauges from their definitions. Raises Misconfigured if one names no service."""
        for name, definition in definitions.items():
            if not definition.services:
                raise Misconfigured(f"gauge {name} names no service", hint="list its services with services=(…)")
        self._definitions = dict(definitions)
        self._lock = Lock()
        self._kept: dict[Pair, tuple[float, Micros]] = {}

    def set(self, service: str, signal: str, value: float, observed_at: Micros) -> None:
        """Set one gauge. Raises Misconfigured if the service and signal have no gauge.

        `observed_at` is when the value was read, on the store's time scale.
        """
        self.set_all(service, {signal: value}, observed_at)

    def set_all(self, service: str, values: Mapping[str, float], observed_at: Micros) -> None:
        """Set several gauges atomically."""
        updates = {Pair(service=service, signal=signal): (value, observed_at) for signal, value in values.items()}
        for pair in updates:
            if not self._defines(pair):
                raise Misconfigured(f"no gauge {pair.signal} of {pair.service} is defined")
        with self._lock:
            self._kept.update(updates)

    def signal_values(self, pairs: Sequence[Pair], at: Micros) -> Mapping[Pair, Reading]:  # noqa: ARG002 -- the port's
        """See ScalingSignalProvider. Reads all gauges under one lock."""
        with self._lock:
            kept = {pair: self._kept.get(pair) for pair in pairs}
        return {pair: self._reading(pair, gauge) for pair, gauge in kept.items()}

    def _defines(self, pair: Pair) -> bool:
        found = self._definitions.get(pair.signal)
        return found is not None and pair.service in found.services

    def _reading(self, pair: Pair, kept: tuple[float, Micros] | None) -> Reading:
        if not self._defines(pair):
            return self._none(pair, SampleFault.UNDEFINED, f"no gauge {pair.signal} of {pair.service} is defined")
        if kept is None:
            return self._none(pair, SampleFault.MISSING, "the gauge was never set")
        definition = self._definitions[pair.signal]
        return Sample(
            service=pair.service,
            signal=pair.signal,
            value=kept[0],
            source=self.name,
            aggregation=definition.aggregation,
            unit=definition.unit,
            scope=definition.scope,
            observed_at=kept[1],
        )

    def _none(self, pair: Pair, fault: SampleFault, reason: str) -> NoSample:
        return NoSample(service=pair.service, signal=pair.signal, fault=fault, reason=reason, source=self.name)


class QueueGauges:
    """Exposes the plane's work queue depth as gauges of the service that consumes it."""

    def __init__(self, store: Store, service: str, definitions: Mapping[str, Definition]) -> None:
        self._store = store
        self._service = service
        self._gauges = LocalGauges(definitions)

    def signal_values(self, pairs: Sequence[Pair], at: Micros) -> Mapping[Pair, Reading]:
        """See ScalingSignalProvider.  Raises StoreUnavailable."""
        (waiting, unfinished), now = self._store.read(lambda tx: (tx.work.depth(), tx.now()))
        self._gauges.set_all(self._service, {QUEUE_DEPTH: waiting, CONSUMER_LAG: unfinished}, now)
        return self._gauges.signal_values(pairs, at)
