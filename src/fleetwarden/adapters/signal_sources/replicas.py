"""The source `replicas`: signals from the metrics page of each ready replica.

A replica that gives no value is missing, never zero: the others can still scale the service up, and nothing scales it
down. Pages are requested only when a signal is read, and a slow replica delays no other.
"""

import math
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import Future, wait
from functools import partial
from threading import Lock
from typing import Final

from fleetwarden.adapters.signal_sources.batches import no_sample
from fleetwarden.adapters.signal_sources.exposition import Page, PageHistory, parse_page
from fleetwarden.adapters.signal_sources.workers import QueryWorkers
from fleetwarden.domain.errors import FleetError, NotFound, Retryable
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.signals.model import Aggregation, Definition, Pair, Reading, Sample, SampleFault, Scrape
from fleetwarden.domain.signals.scrapes import REPLICAS
from fleetwarden.ports.substrates import EndpointSource, ReplicaEndpoint

THREADS_MAX: Final = 32
PORTS_MAX: Final = 8
REUSED_S: Final = 1.0  # a tick that a poll has woken reads the same pages
RETRY_S: Final = 5.0  # after a failure
FRESH_S: Final = 15.0  # while its next request is under way, a replica's last page counts for this long
FORGOTTEN_S: Final = 900.0


class PageTarget:
    """One page of one run of a replica. `port` and `path` are the signal's, if it names them."""

    def __init__(self, port: int | None, path: str) -> None:
        self.port, self.path = port, path
        self.names: frozenset[str] = frozenset()
        self.history = PageHistory()
        self.problem = ""
        self.observed_at: Micros = 0
        self.read_s = self.wanted_s = -math.inf
        self.request: Future[None] | None = None
        self._found_port: int | None = None

    def fetch(self, endpoint: ReplicaEndpoint, names: Collection[str], monotonic: Callable[[], float]) -> Page:
        """Return the page of the first port that has one of the metrics, or else any page. Raises Retryable."""
        known, self._found_port = self.port or self._found_port, None
        path, problems, other = self.path or endpoint.path, [], None
        for port in (known,) if known else endpoint.ports()[:PORTS_MAX]:
            try:
                page = parse_page(endpoint.get(port, path), names, monotonic())
            except FleetError as error:
                problems.append(f"GET {path} on port {port}: {error}")
                continue
            if page.series:
                self._found_port = port
                return page
            other = page
        if other is None:
            raise Retryable("; ".join(problems[:3]) or "it declares no port")
        return other


class ReplicaSignals:
    """A thread-safe signal source that scrapes the metrics page of each ready replica.

    `sources` is keyed by substrate name. `now` returns the store's time.
    """

    def __init__(
        self,
        fleet: Callable[[], Fleet],
        sources: Mapping[str, EndpointSource],
        now: Callable[[], Micros],
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        self._fleet, self._sources, self._now, self._monotonic = fleet, sources, now, monotonic
        self._lock = Lock()
        self._pool = QueryWorkers(REPLICAS, THREADS_MAX)
        self._targets: dict[tuple[str, str, int | None, str], PageTarget] = {}

    def read(self, pairs: Mapping[Pair, Definition], *, within_s: float) -> dict[Pair, Reading]:
        """Request the pages that are due, wait for them up to `within_s`, and combine the latest ones."""
        endpoints, problems = self._endpoints({pair.service for pair in pairs})
        now, targets = self._now(), dict[Pair, list[tuple[ReplicaEndpoint, PageTarget]]]()
        with self._lock:
            now_s = self._monotonic()
            self._targets = {key: each for key, each in self._targets.items() if now_s - each.wanted_s < FORGOTTEN_S}
            for pair, definition in pairs.items():
                scrape = _scrape_of(definition)
                own = endpoints.get(pair.service, ())
                targets[pair] = [(each, self._target(pair.service, each, scrape, now_s)) for each in own]
            unique = {target: endpoint for found in targets.values() for endpoint, target in found}
            awaited = [request for target, each in unique.items() if (request := self._request(target, each, now))]
        wait(awaited, timeout=within_s)
        with self._lock:
            return {
                pair: self._aggregate_replicas(pair, definition, targets[pair])
                if targets[pair]
                else no_sample(pair, SampleFault.MISSING, problems.get(pair.service, "no replica is ready"), REPLICAS)
                for pair, definition in pairs.items()
            }

    def close(self) -> None:
        self._pool.close()

    def _endpoints(self, names: Collection[str]) -> tuple[dict[str, Sequence[ReplicaEndpoint]], dict[str, str]]:
        """Return the ready replicas by service, and why those of the other services are unknown."""
        fleet, found, problems = self._fleet().services, dict[str, Sequence[ReplicaEndpoint]](), {}
        services = [fleet[name] for name in sorted(names) if name in fleet]
        for service in services:
            if service.substrate not in self._sources:
                problems[service.name] = "its substrate knows no addresses of replicas: use another source"
        for substrate, source in self._sources.items():
            if own := [service for service in services if service.substrate == substrate]:
                for name, result in source.endpoints(own).items():
                    if isinstance(result, FleetError):
                        problems[name] = str(result)
                    else:
                        found[name] = result
        return found, problems

    def _target(self, service: str, endpoint: ReplicaEndpoint, scrape: Scrape, now_s: float) -> PageTarget:
        key = service, endpoint.run, scrape.port, scrape.path
        if (target := self._targets.get(key)) is None:
            target = self._targets[key] = PageTarget(scrape.port, scrape.path)
        if not scrape.names <= target.names:  # its pages so far were parsed without these metrics
            target.names, target.history, target.read_s = target.names | scrape.names, PageHistory(), -math.inf
        target.wanted_s = now_s
        return target

    def _request(self, target: PageTarget, endpoint: ReplicaEndpoint, now: Micros) -> Future[None] | None:
        """Begin a request if one is due. Return it, unless the replica has just failed and so may hang again."""
        age_s = self._monotonic() - target.read_s
        if (target.request is None or target.request.done()) and age_s >= (RETRY_S if target.problem else REUSED_S):
            [target.request] = self._pool.ask([partial(self._scrape, target, endpoint, now)])
        return None if target.problem and age_s < FRESH_S else target.request

    def _scrape(self, target: PageTarget, endpoint: ReplicaEndpoint, now: Micros) -> None:
        names, page, problem = target.names, None, ""
        try:
            page = target.fetch(endpoint, names, self._monotonic)
        except FleetError as error:
            problem = str(error)
        with self._lock:
            if names == target.names:
                target.problem, target.observed_at, target.read_s = problem, now, self._monotonic()
                if page is not None:
                    target.history.add(page)

    def _aggregate_replicas(
        self, pair: Pair, definition: Definition, found: Sequence[tuple[ReplicaEndpoint, PageTarget]]
    ) -> Reading:
        scrape, now_s = _scrape_of(definition), self._monotonic()
        values, times, problems = [], [], []
        for endpoint, target in found:
            if target.problem or now_s - target.read_s > FRESH_S:
                problems.append(f"replica {endpoint.id}: {target.problem or 'it has not answered yet'}")
                continue
            try:
                values.append(target.history.value(scrape))
                times.append(target.observed_at)
            except NotFound as error:
                problems.append(f"replica {endpoint.id}: {error}")
        if not values:
            return no_sample(pair, SampleFault.MISSING, problems[0][:400], REPLICAS)
        is_mean = definition.aggregation is Aggregation.PER_REPLICA
        return Sample(
            service=pair.service,
            signal=pair.signal,
            value=max(values) if scrape.shared else sum(values) / (len(values) if is_mean else 1),
            source=REPLICAS,
            aggregation=definition.aggregation,
            unit=definition.unit,
            scope=definition.scope,
            observed_at=max(times),
            series=len(values),
            doubt=f"{len(problems)} of {len(found)} replicas gave no value; {problems[0]}"[:400] if problems else "",
        )


def _scrape_of(definition: Definition) -> Scrape:
    assert definition.scrape is not None
    return definition.scrape
