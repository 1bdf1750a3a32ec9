"""Builds the scaling signal provider from injection, `signals.yml` and the settings.

An injected provider replaces all others. Otherwise each signal uses only the source in its definition, with no
failover.
"""

import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from threading import Lock
from typing import Any

import msgspec
import structlog

from fleetwarden.adapters.files.reloading import SignalsFile
from fleetwarden.adapters.signal_sources.attestation import KeyedAuthenticator
from fleetwarden.adapters.signal_sources.batches import BatchedSource, read_all
from fleetwarden.adapters.signal_sources.direct import DirectSource
from fleetwarden.adapters.signal_sources.prometheus import PrometheusSource
from fleetwarden.adapters.signal_sources.rq_workers import RqWorker
from fleetwarden.adapters.signal_sources.sequential import as_provider
from fleetwarden.adapters.signal_sources.usage import UsageSignals
from fleetwarden.adapters.signal_sources.wall_clock import WallClockProvider
from fleetwarden.app.settings import Settings
from fleetwarden.controllers.signals.gauges import QueueGauges
from fleetwarden.controllers.signals.outages import SourceOutages
from fleetwarden.controllers.signals.pushed import PushedSignals
from fleetwarden.controllers.signals.queried import QueriedSamples
from fleetwarden.domain.autoscaling.own_signals import with_line_signals
from fleetwarden.domain.autoscaling.series_owners import SeriesOwners
from fleetwarden.domain.errors import Retryable, StoreUnavailable
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.signals.builtin import MEASURED, SUBSTRATE_CPU, USAGE, shipped_signals, with_shipped
from fleetwarden.domain.signals.model import Definition, NoSample, Pair, Reading, SampleFault
from fleetwarden.domain.signals.parser import LOCAL, PUSHED, SignalsDocument
from fleetwarden.domain.signals.query import SignalCaps, SignalFault
from fleetwarden.ports.signals import ScalingSignalProvider, SignalProvider
from fleetwarden.ports.stores import Store
from fleetwarden.ports.substrates import EndpointSource
lazy from fleetwarden.adapters.signal_sources.replicas import ReplicaSignals

log = structlog.get_logger(__name__)
POLL_S_MAX = 1.0
SCRAPE_S_MAX = 3.0
OWN = (PUSHED, LOCAL)  # sources without a server


class DefinedSignals:
    """Reads each defined signal from its own source."""

    name = "signals.yml"

    def __init__(
        self,
        document: Callable[[], SignalsDocument],
        folder: Path,
        store: Store,
        gauges: QueueGauges | None = None,
        usage: UsageSignals | None = None,
        fleet: Callable[[], Fleet] = Fleet,
        endpoints: Mapping[str, EndpointSource] = {},
    ) -> None:
        self._fleet = fleet
        self._endpoints = endpoints
        self._replicas: ReplicaSignals | None = None
        self._indexed: tuple[Fleet | None, SeriesOwners] = (None, SeriesOwners())
        self._document = document
        self._folder = folder
        self._gauges = gauges
        self._usage = usage
        self._pushed = PushedSignals(store, monotonic=time.monotonic, caps=lambda: document().caps)
        self._lock = Lock()
        self._known: dict[str, BatchedSource[Any]] = {}
        self._digest = ""
        self._store = store
        self._resume: dict[str, str] = {}
        self._rejections: Counter[tuple[str, str]] = Counter()
        self._outages = SourceOutages(time.monotonic)

    def signal_values(self, pairs: Sequence[Pair], at: Micros) -> Mapping[Pair, Reading]:
        """See ScalingSignalProvider. Raises Retryable only if every queried source failed."""
        document = self._document()
        by_source: dict[str, dict[Pair, Definition]] = {}
        readings: dict[Pair, Reading] = {}
        scraped: dict[Pair, Definition] = {}
        for pair in pairs:
            definition = document.definition(pair.service, pair.signal)
            if definition is None:
                readings[pair] = NoSample(
                    service=pair.service,
                    signal=pair.signal,
                    fault=SampleFault.UNDEFINED,
                    reason=f"signals.yml does not declare {pair.signal} for {pair.service}",
                )
            else:
                (scraped if definition.scrape else by_source.setdefault(definition.source, {}))[pair] = definition
        readings |= self._read_replicas(scraped, min(SCRAPE_S_MAX, document.caps.timeout_s))
        servers = [
            (self._source(document, name), definitions) for name, definitions in by_source.items() if name not in OWN
        ]
        failed: list[str] = []
        for found, failure in self._read_servers(servers, document.caps) if servers else ():
            readings |= found
            failed += [failure] if failure else []
        if PUSHED in by_source:
            found, failure = self._read_pushed(by_source[PUSHED])
            readings |= found
            failed += [failure] if failure else []
        if LOCAL in by_source and self._gauges is not None:
            readings.update(self._gauges.signal_values(list(by_source[LOCAL]), at))
        if LOCAL in by_source and self._usage is not None:
            readings |= self._usage.read([pair for pair in by_source[LOCAL] if pair.signal in USAGE])
        if failed and len(failed) == len(by_source) and not scraped:
            raise Retryable("; ".join(failed))
        return readings

    def poll(self, pairs: Sequence[Pair]) -> dict[Pair, Reading]:
        """Read quickly, without validation, the pairs whose source always has the current value."""
        document, by_source = self._document(), dict[str, dict[Pair, Definition]]()
        for pair in pairs:
            if (definition := document.definition(pair.service, pair.signal)) is not None and definition.lookup:
                by_source.setdefault(definition.source, {})[pair] = definition
        servers = [(self._source(document, name), definitions) for name, definitions in by_source.items()]
        results = read_all(servers, within_s=min(POLL_S_MAX, document.caps.timeout_s))
        return {pair: reading for found, _ in results for pair, reading in found.items()}

    def rq_workers(self, name: str) -> Sequence[RqWorker]:
        """Return the workers that RQ has recorded in this source. Raises Retryable."""
        document = self._document()
        source = self._source(document, name) if name in document.sources else None
        if not isinstance(source, DirectSource):
            raise Retryable(f"signals.yml has no Redis source {name}")
        return source.rq_workers()

    def _read_replicas(self, pairs: Mapping[Pair, Definition], within_s: float) -> dict[Pair, Reading]:
        """Read the signals that replicas report. The source is imported only if there is such a signal."""
        if not pairs:
            return {}
        with self._lock:
            replicas = self._replicas = self._replicas or ReplicaSignals(self._fleet, self._endpoints, self._now)
        return replicas.read(pairs, within_s=within_s)

    def _owners(self) -> SeriesOwners:
        if (fleet := self._fleet()) is not self._indexed[0]:
            self._indexed = fleet, SeriesOwners(fleet.services.values())
        return self._indexed[1]

    def _now(self) -> Micros:
        return self._store.read(lambda tx: tx.now())

    def rejections(self) -> Counter[tuple[str, str]]:
        """Count the rejected samples of queried sources since the start, by source and code."""
        with self._lock:
            return self._rejections.copy()

    def is_prometheus_down(self) -> bool:
        """Whether the plane's queries to a Prometheus server keep failing."""
        return self._outages.any_down()

    def _read_servers(
        self, servers: Sequence[tuple[BatchedSource[Any], Mapping[Pair, Definition]]], caps: SignalCaps
    ) -> list[tuple[dict[Pair, Reading], str]]:
        validator = QueriedSamples(self._now(), caps, time.monotonic, self._resume)
        results = read_all(servers, within_s=caps.timeout_s, validator=validator)
        rejections = Counter(
            (reading.source, reading.code)
            for found, _ in results
            for reading in found.values()
            if isinstance(reading, NoSample) and reading.code
        )
        with self._lock:
            self._rejections += rejections
            for (source, _), (_, failure) in zip(servers, results, strict=True):
                if isinstance(source, PrometheusSource):
                    self._outages.record(source.name, failed=bool(failure))
        return results

    def _read_pushed(self, pairs: Mapping[Pair, Definition]) -> tuple[dict[Pair, Reading], str]:
        """Return pushed readings and any error message.

        StoreUnavailable propagates, since nothing works without the store.
        """
        try:
            return self._pushed.read(pairs), ""
        except StoreUnavailable:
            raise
        except Retryable as error:
            fault = SampleFault.TIMED_OUT if error.code == SignalFault.TIMED_OUT else SampleFault.SOURCE_FAILED
            none: dict[Pair, Reading] = {
                pair: NoSample(
                    service=pair.service, signal=pair.signal, fault=fault, reason=error.message, source=PUSHED
                )
                for pair in pairs
            }
            return none, error.message

    def close(self) -> None:
        """Close all connections."""
        with self._lock:
            known, self._known = list(self._known.values()), {}
        for source in known:
            source.close()
        if self._replicas is not None:
            self._replicas.close()

    def _source(self, document: SignalsDocument, name: str) -> BatchedSource[Any]:
        """Return the named source's client, rebuilding the clients when the document changes."""
        with self._lock:
            if self._digest != document.digest:
                old, self._known, self._digest = list(self._known.values()), {}, document.digest
                self._outages = SourceOutages(time.monotonic)
                for source in old:
                    source.close()
            if name not in self._known:
                spec, source_count = document.sources[name], len(document.sources)
                self._known[name] = (
                    PrometheusSource(spec, self._folder, among=source_count, owners=self._owners)
                    if name in document.prometheus
                    else DirectSource(spec, self._folder, self._now, among=source_count)
                )
            return self._known[name]


class SignalSources:
    """The provider and its configuration. `document` includes the built-in definitions."""

    def __init__(
        self,
        provider: ScalingSignalProvider,
        document: Callable[[], SignalsDocument],
        file: SignalsFile,
        authenticator: KeyedAuthenticator,
        close: Callable[[], None],
    ) -> None:
        self.provider = provider
        self.document = document
        self.file = file
        self.authenticator = authenticator
        self.close = close

    def poll(self, pairs: Sequence[Pair]) -> Mapping[Pair, Reading]:
        """See `DefinedSignals.poll`. An injected provider is not polled."""
        return self.provider.poll(pairs) if pairs and isinstance(self.provider, DefinedSignals) else {}

    def is_prometheus_down(self) -> bool:
        """See `DefinedSignals.is_prometheus_down`. Nothing is known of an injected provider's sources."""
        return isinstance(self.provider, DefinedSignals) and self.provider.is_prometheus_down()

    def declared(self, service: str, signal: str) -> Definition | None:
        """Return the signal's definition for this service, or None."""
        return self.document().definition(service, signal)


def build(
    settings: Settings,
    store: Store,
    injected: SignalProvider | None,
    usage: UsageSignals | None = None,
    fleet: Callable[[], Fleet] = Fleet,
    endpoints: Mapping[str, EndpointSource] = {},
) -> SignalSources:
    """Build this plane's signal sources. Raises Misconfigured for an injected provider that cannot be read safely."""
    url = "" if settings.scaling_prometheus_url is None else str(settings.scaling_prometheus_url)
    file = SignalsFile(settings.config_dir, default_url=url)
    authenticator = KeyedAuthenticator(file.current, settings.config_dir)
    if injected is not None:  # the file's definitions apply to its samples too
        provider = WallClockProvider(as_provider(injected, time.monotonic))
        return SignalSources(provider, file.current, file, authenticator, lambda: None)
    worker = settings.fleet_worker_service or ""
    gauges = QueueGauges(store, worker, shipped_signals(worker)) if worker else None

    def completed(current: SignalsDocument, services: Fleet) -> SignalsDocument:
        # A rejected file leaves no source; the local gauges do not step in for a Prometheus that the settings name.
        with_built_ins = current if url and not current.sources else with_shipped(current, worker)
        if usage is None or file.unreadable:  # the file may define cpu or ram differently
            return with_built_ins
        measured = msgspec.structs.replace(with_built_ins, definitions={**MEASURED, **with_built_ins.definitions})
        return with_line_signals(measured, services.services.values())

    known = [(file.current(), fleet(), completed(file.current(), fleet()))]  # cached: read once per pair

    def document() -> SignalsDocument:
        current, services = file.current(), fleet()
        of, of_fleet, with_built_ins = known[0]
        if of is not current or of_fleet is not services:
            before, with_built_ins = with_built_ins, completed(current, services)
            _warn_if_cpu_moved(before, with_built_ins)
            known[0] = (current, services, with_built_ins)
        return with_built_ins

    defined = DefinedSignals(document, settings.config_dir, store, gauges, usage, fleet, endpoints)
    return SignalSources(defined, document, file, authenticator, defined.close)


def _warn_if_cpu_moved(before: SignalsDocument, after: SignalsDocument) -> None:
    """Log a warning if the built-in `cpu` signal has changed its source.

    That signal follows the first Prometheus source, which may have been added for another signal.
    """
    old, new = before.definitions.get("cpu"), after.definitions.get("cpu")
    if old is not None and new is not None and not new.file and old.source != new.source:
        log.warning("the signal cpu changed its source", before=old.source, after=new.source, use=SUBSTRATE_CPU)
