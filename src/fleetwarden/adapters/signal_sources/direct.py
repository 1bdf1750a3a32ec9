"""Sources that are asked for one number per signal: brokers, databases and JSON endpoints."""

import importlib.util
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final, Protocol

from fleetwarden.adapters.signal_sources.batches import BatchedSource
from fleetwarden.adapters.signal_sources.rq_workers import RqWorker
from fleetwarden.domain.errors import NotFound, Retryable
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.signals.model import Definition, Lookup, NoSample, Pair, Reading, Sample, SampleFault
from fleetwarden.domain.signals.sources import SourceSpec, SourceType
from fleetwarden.ports.signal_pages import ResponseValidator
lazy from fleetwarden.adapters.signal_sources.amqp_queues import AmqpQueues
lazy from fleetwarden.adapters.signal_sources.json_documents import JsonDocuments, RabbitMqManagement
lazy from fleetwarden.adapters.signal_sources.redis_queues import RedisQueues
lazy from fleetwarden.adapters.signal_sources.sql_queries import SqlQueries

_LIBRARIES: Final = {  # by the start of the URL: the module and its extra
    "redis": ("redis", "redis"),
    "amqp": ("pika", "rabbitmq"),
    "postgres": ("psycopg", "postgres"),
}


class Client(Protocol):
    """Thread-safe, and read-only."""

    def measure(self, lookup: Lookup) -> float:
        """Query the server for the number that the lookup names.

        Raises NotFound if the server has no such number, and Retryable if it cannot be queried.
        """

    def close(self) -> None: ...


def library_problem(spec: SourceSpec) -> str:
    """Return the reason why the source's client library cannot be used, or ""."""
    for start, (module, extra) in _LIBRARIES.items():
        if spec.url.startswith(start) and importlib.util.find_spec(module) is None:
            return f"{spec.name} needs the library {module}: pip install 'fleetwarden[{extra}]', then restart the plane"
    return ""


class DirectSource(BatchedSource[tuple[Micros, float | NotFound]]):
    """A signal source that queries a broker, database or JSON endpoint for one number per signal.

    `now` returns the store's time, by which a sample is dated before its read begins.
    """

    def __init__(self, spec: SourceSpec, folder: Path, now: Callable[[], Micros], *, among: int = 1) -> None:
        super().__init__(spec.name, among=among)
        self._now = now
        self._problem = library_problem(spec)
        self._client = None if self._problem else _client(spec, folder)

    def close(self) -> None:
        super().close()
        if self._client is not None:
            self._client.close()

    def rq_workers(self) -> Sequence[RqWorker]:
        """Return the RQ workers that are registered on this Redis server. Raises Retryable."""
        if (read := getattr(self._client, "rq_workers", None)) is None:
            raise Retryable(self._problem or f"{self.name} is not a Redis server")
        return list(read())

    def _calls(
        self, definitions: Sequence[Definition], _validator: ResponseValidator | None
    ) -> list[Callable[[], tuple[Micros, float | NotFound]]]:
        now = self._now()
        return [partial(self._measure, definition, now) for definition in definitions]

    def _measure(self, definition: Definition, now: Micros) -> tuple[Micros, float | NotFound]:
        if self._client is None or definition.lookup is None:
            raise Retryable(self._problem)
        try:
            return now, self._client.measure(definition.lookup)
        except NotFound as error:
            return now, error

    def _readings(
        self,
        definition: Definition,
        pairs: Sequence[Pair],
        response: tuple[Micros, float | NotFound],
        validator: ResponseValidator | None,
    ) -> tuple[dict[Pair, Reading], str]:
        found = {pair: self._to_reading(pair, definition, *response) for pair in pairs}
        return found if validator is None else validator.validated(definition, validator.digest(definition), found), ""

    def _to_reading(self, pair: Pair, definition: Definition, at: Micros, value: float | NotFound) -> Reading:
        if isinstance(value, NotFound):
            reason = value.message[:300]
            return NoSample(
                service=pair.service, signal=pair.signal, fault=SampleFault.MISSING, reason=reason, source=self.name
            )
        return Sample(
            service=pair.service,
            signal=pair.signal,
            value=value,
            source=self.name,
            aggregation=definition.aggregation,
            unit=definition.unit,
            scope=definition.scope,
            observed_at=at,
        )


def _client(spec: SourceSpec, folder: Path) -> Client:
    """Create the client for the source's type. Its library is imported on first use."""
    if spec.type is SourceType.REDIS:
        return RedisQueues(spec, folder)
    if spec.url.startswith("amqp"):
        return AmqpQueues(spec, folder)
    if spec.type is SourceType.SQL:
        return SqlQueries(spec, folder)
    return (JsonDocuments if spec.type is SourceType.JSON else RabbitMqManagement)(spec, folder)
