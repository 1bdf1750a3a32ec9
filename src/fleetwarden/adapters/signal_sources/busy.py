"""Read how much work each replica has in progress: as its service declares, from `requests`, or from RQ's records.

All I/O runs on threads of this module, so a reading that hangs delays its caller only for a bounded time.
"""

import math
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, wait
from dataclasses import dataclass, field
from functools import partial
from threading import Lock
from typing import Final, NamedTuple

import msgspec

from fleetwarden.adapters.signal_sources.exposition import PageHistory
from fleetwarden.adapters.signal_sources.replicas import PORTS_MAX, PageTarget
from fleetwarden.adapters.signal_sources.rq_workers import RqWorker
from fleetwarden.adapters.signal_sources.workers import QueryWorkers
from fleetwarden.domain.busy.readings import Readings
from fleetwarden.domain.busy.sources import BusySource
from fleetwarden.domain.errors import FleetError, NotFound, Retryable
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.parsing.dotted_paths import value_at
from fleetwarden.domain.signals.busy_block import JsonValueAt
from fleetwarden.domain.signals.model import Scrape
from fleetwarden.ports.substrates import EndpointSource, ReplicaChooser, ReplicaEndpoint

BRIEF_S: Final = 0.3
PATIENT_S: Final = 4.0
REPLICA_S: Final = 3.0  # then the other replicas' readings count without it
REUSED_S: Final = 1.0
STALE_S: Final = 15.0
_LATE: Final = "its reading has not arrived in time"


class _Read(NamedTuple):
    source: BusySource
    began_s: float
    future: Future[Readings]


@dataclass(slots=True)
class _Known:
    """The latest read of a service, and the last one before it that has ended."""

    latest: _Read
    earlier: _Read | None = None
    targets: dict[tuple[str, Scrape], PageTarget] = field(default_factory=dict)  # they remember the port


class BusyReplicas:
    """See `BusyReader`. `substrates` are by name, and `rq_workers` lists the workers in a source of signals.yml."""

    def __init__(
        self, substrates: Mapping[str, EndpointSource], rq_workers: Callable[[str], Sequence[RqWorker]]
    ) -> None:
        self._substrates, self._rq_workers = substrates, rq_workers
        self._lock = Lock()
        self._known: dict[str, _Known] = {}
        self._services, self._replicas = QueryWorkers("busy", 8), QueryWorkers("busy-replicas", 24)

    def read(self, wanted: Sequence[tuple[Service, BusySource]], *, fresh: bool) -> dict[str, Readings]:
        now_s = time.monotonic()
        with self._lock:
            self._known = {name: each for name, each in self._known.items() if now_s - each.latest.began_s < 3600}
            reads = {
                service.name: self._begin_read_if_due(service, source, now_s, fresh=fresh) for service, source in wanted
            }
        begun = [latest.future for latest, _ in reads.values() if latest.began_s == now_s]
        wait(begun, timeout=PATIENT_S if fresh else BRIEF_S)
        return {name: _newest_readings(latest, None if fresh else earlier) for name, (latest, earlier) in reads.items()}

    def close(self) -> None:
        self._services.close()
        self._replicas.close()

    def _begin_read_if_due(
        self, service: Service, source: BusySource, now_s: float, *, fresh: bool
    ) -> tuple[_Read, _Read | None]:
        known = self._known.get(service.name)
        if known is not None and known.latest.source != source:
            known = None
        if known is None or fresh or (known.latest.future.done() and now_s - known.latest.began_s >= REUSED_S):
            targets = {} if known is None else known.targets
            [future] = self._services.ask([partial(self._read_replicas, service, source, targets)])
            earlier = None if known is None else known.latest if known.latest.future.done() else known.earlier
            known = self._known[service.name] = _Known(_Read(source, now_s, future), earlier, targets)
        return known.latest, known.earlier

    def _read_replicas(
        self, service: Service, source: BusySource, targets: dict[tuple[str, Scrape], PageTarget]
    ) -> Readings:
        substrate = self._substrates[service.substrate]
        endpoints = substrate.endpoints([service])[service.name]
        if isinstance(endpoints, FleetError):
            raise endpoints
        no_choice = substrate.why_no_choice(service) if isinstance(substrate, ReplicaChooser) else ""
        for key in [key for key in list(targets) if all(each.run != key[0] for each in endpoints)]:
            targets.pop(key, None)
        if source.scrape is not None:
            measure = partial(_amount_from_metric, source.scrape, targets)
        elif source.document is not None:
            measure = partial(_amount_from_json, source.document)
        elif source.command:
            measure = partial(_amount_from_command, source.command)
        else:
            measure = partial(_of_workers, self._rq_workers(source.redis))
        futures = self._replicas.ask([partial(measure, each) for each in endpoints])
        wait(futures, timeout=REPLICA_S)
        amounts, problems = {}, {}
        for endpoint, future in zip(endpoints, futures, strict=True):
            if future.cancel() or not future.done():
                problems[endpoint.id] = _LATE
            elif (error := future.exception()) is not None:
                problems[endpoint.id] = str(error)[:200]
            else:
                amounts[endpoint.id] = future.result()
        return Readings(source=source.name, amounts=amounts, problems=problems, no_choice=no_choice)


def _newest_readings(latest: _Read, earlier: _Read | None) -> Readings:
    read = latest if latest.future.done() else earlier
    if read is None or time.monotonic() - read.began_s > STALE_S:
        return Readings(source=latest.source.name, problem=_LATE)
    if (error := read.future.exception()) is not None:
        return Readings(source=latest.source.name, problem=str(error)[:200])
    return read.future.result()


def _parse_amount(value: object, what: str) -> float:
    """Convert a value into a non-negative amount of work, where True counts as 1. Raises NotFound.

    The error does not quote the value, since it may be anything that a replica knows.
    """
    try:
        amount = float(value) if isinstance(value, int | float | str) else math.nan
    except ValueError:
        amount = math.nan
    if not 0 <= amount < math.inf:
        raise NotFound(f"{what} is not a number of at least 0")
    return amount


def _amount_from_metric(
    scrape: Scrape, targets: dict[tuple[str, Scrape], PageTarget], endpoint: ReplicaEndpoint
) -> float:
    target = targets.setdefault((endpoint.run, scrape), PageTarget(scrape.port, scrape.path))
    page, history = target.fetch(endpoint, scrape.names, time.monotonic), PageHistory()
    if page.counters:
        raise NotFound(f"{min(page.counters)} is a counter; expected a gauge of the work in progress")
    history.add(page)
    return _parse_amount(history.value(scrape), scrape.text)


def _amount_from_json(at: JsonValueAt, endpoint: ReplicaEndpoint) -> float:
    path, problem = at.path.partition("?")[0], "it declares no port"
    for port in (at.port,) if at.port else endpoint.ports()[:PORTS_MAX]:
        try:
            document = msgspec.json.decode(endpoint.get_json(port, at.path))
            return _parse_amount(value_at(document, at.value), f"the value {at.value}")
        except KeyError as error:
            problem = f"GET {path} on port {port}: the response has no {error.args[0]}"
        except (FleetError, msgspec.DecodeError, RecursionError) as error:
            problem = f"GET {path} on port {port}: {error}".replace(at.path, path)
    raise Retryable(problem)


def _amount_from_command(command: Sequence[str], endpoint: ReplicaEndpoint) -> float:
    """Run the command in the replica, and return the number on the last line of its output.

    The exit code is ignored, since `pgrep -c` and `grep -c` fail when they count nothing.
    """
    lines = endpoint.run_command(command, REPLICA_S).decode(errors="replace").strip().splitlines()
    return _parse_amount(lines[-1] if lines else None, "the last line of its command's output")


def _of_workers(workers: Sequence[RqWorker], endpoint: ReplicaEndpoint) -> float:
    own = [each for each in workers if endpoint.has_process(each.host, each.pid)]
    if not own:
        raise NotFound("RQ has no record of a worker in it")
    return sum(each.has_job for each in own)
