"""Signal operations: ingesting pushed samples and reading current values.

Pushing requires the `ingest` role. A batch is accepted or rejected as a whole, with a reason per invalid sample.
"""

from collections.abc import Callable, Sequence

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.autoscaling.signal_sources import DefinedSignals
from fleetwarden.controllers.signals.ingest import Rejected, SignalIntake
from fleetwarden.domain.errors import Misconfigured, Refused, Retryable
from fleetwarden.domain.identifiers import JsonValue, Micros, digest, rfc3339, seconds
from fleetwarden.domain.signals.attestation import SentSample
from fleetwarden.domain.signals.model import NoSample, Pair, Reading, SampleFault
from fleetwarden.domain.signals.parser import SignalsDocument
from fleetwarden.domain.signals.query import GLOBAL_CAPS, Position, SignalFault, cursor_of, position_of
from fleetwarden.domain.signals.validation import check, declared_problem
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.signals import ScalingSignalProvider
from fleetwarden.ports.stores import Store

BATCHES_MAX = 3

SAMPLES_MAX = GLOBAL_CAPS.page_size
PAGE_DEFAULT = 500
_LIST = digest("readings of signals")  # query digest that this list's cursors are bound to


class Signals:
    """The signal operations of a running plane."""

    def __init__(
        self,
        intake: SignalIntake,
        store: Store,
        configuration: ConfigurationSource,
        document: Callable[[], SignalsDocument],
        provider: ScalingSignalProvider,
    ) -> None:
        self._intake = intake
        self._store = store
        self._configuration = configuration
        self._document = document
        self._provider = provider

    def readings(self, caller: Caller, *, limit: int | None = None, cursor: str = "") -> dict[str, JsonValue]:
        """Return a page of current readings as `{items, next, snapshot}`, in the order of `pairs_of`.

        `limit` is 1 to `caps.page_size` and defaults to the smaller of that and 500. `cursor` is the previous page's
        `next`. Raises Forbidden, Misconfigured (limit), Refused (`malformed_cursor`, `query_digest`,
        `snapshot_changed`) or StoreUnavailable.
        """
        require(caller, Role.VIEWER)
        document = self._document()
        page_max = document.caps.page_size
        limit = min(page_max, PAGE_DEFAULT) if limit is None else limit
        if not 1 <= limit <= page_max:
            raise Misconfigured(f"limit {limit} is out of range", hint=f"1 to {page_max}")
        pairs = pairs_of(self._configuration.current(), document)
        snapshot = digest([document.digest, pairs])
        place = Position(query_digest=_LIST, snapshot=snapshot, after="", number=0, items=0)
        if cursor:
            place = position_of(cursor, _LIST)
            if place.snapshot != snapshot:
                raise Refused(
                    "the signal definitions have changed since the first page",
                    code=SignalFault.SNAPSHOT_CHANGED.value,
                    hint="start again without a cursor",
                )
        end = place.items + limit
        after = Position(query_digest=_LIST, snapshot=snapshot, after=str(end), number=place.number + 1, items=end)
        items = readings_of(pairs[place.items : end], document, self._provider, self._store)
        return {
            "items": [_with_target(item, self._configuration.current()) for item in items],
            "next": cursor_of(after) if end < len(pairs) else None,
            "snapshot": snapshot,
        }

    def push(self, caller: Caller, samples: Sequence[SentSample]) -> list[Rejected]:
        """Ingest a batch and return its rejections, if any. Raises Forbidden or StoreUnavailable."""
        require(caller, Role.INGEST)
        return self._intake.take(samples)

    def counts(self) -> tuple[int, dict[tuple[str, str], int]]:
        """Return the number of accepted pushed samples, and all rejections by source and code.

        Both count from the start of this plane.
        """
        rejections = self._intake.rejections.copy()
        if isinstance(self._provider, DefinedSignals):
            rejections += self._provider.rejections()
        return self._intake.accepted, dict(rejections)


def _with_target(item: dict[str, JsonValue], configuration: Configuration) -> dict[str, JsonValue]:
    """Mark a reading as faulty if its service's target does not fit the signal's unit."""
    service = configuration.last_good_fleet.services.get(str(item["service"]))
    block = None if service is None else service.scaling
    for target in () if block is None or service is None else block.signals:
        problem = declared_problem(str(item["unit"] or ""), target.target) if target.signal == item["signal"] else ""
        if problem and service is not None:
            return {**item, "fault": SampleFault.MISMATCH.value, "reason": f"{service.source}: {problem}"}
    return item


def pairs_of(configuration: Configuration, document: SignalsDocument) -> list[Pair]:
    """Return the service and signal pairs used for scaling, then the pairs that are only declared."""
    services = configuration.last_good_fleet.services
    pairs = [
        Pair(service=name, signal=target.signal)
        for name, service in sorted(services.items())
        if service.scaling is not None
        for target in service.scaling.signals
    ]
    seen = {(pair.signal, pair.service) for pair in pairs}
    for signal, definition in sorted(document.definitions.items()):
        pairs += [Pair(service=name, signal=signal) for name in definition.services if (signal, name) not in seen]
    return pairs


def readings_of(
    pairs: Sequence[Pair], document: SignalsDocument, provider: ScalingSignalProvider, store: Store
) -> list[dict[str, JsonValue]]:
    """Query the current values of these signals."""
    now = store.read(lambda tx: tx.now())
    readings: dict[Pair, Reading] = {}
    try:
        wanted = list(pairs)
        for _ in range(BATCHES_MAX if pairs else 0):  # a source defers the queries that exceed its share of a batch
            readings |= provider.signal_values(wanted, now)
            if not (wanted := [pair for pair in wanted if _deferred(readings.get(pair))]):
                break
    except Retryable as error:
        return [_reading_view(pair, _failed(pair, str(error)), document, now) for pair in pairs]
    return [_reading_view(pair, readings.get(pair), document, now) for pair in pairs]


def _deferred(reading: Reading | None) -> bool:
    return isinstance(reading, NoSample) and reading.fault is SampleFault.NOT_ASKED


def _failed(pair: Pair, why: str) -> Reading:
    return NoSample(service=pair.service, signal=pair.signal, fault=SampleFault.SOURCE_FAILED, reason=why)


def _reading_view(pair: Pair, reading: Reading | None, document: SignalsDocument, now: Micros) -> dict[str, JsonValue]:
    definition = document.definition(pair.service, pair.signal)
    base: dict[str, JsonValue] = {
        "signal": pair.signal,
        "service": pair.service,
        "source": "" if definition is None else definition.source,
        "unit": None if definition is None else definition.unit,
        "aggregation": None if definition is None else definition.aggregation.value,
        "max_age_s": None if definition is None else definition.max_age_s,
    }
    judged = check(pair, reading, definition, now, 0)  # the autoscaler's check, without sample reuse
    if isinstance(judged, NoSample):
        view: dict[str, JsonValue] = {"fault": judged.fault.value, "reason": judged.reason}
        return {**base, "value": None, "age_s": judged.age_s, "observed_at": None, **view}
    return {
        **base,
        "value": judged.value,
        "age_s": round(seconds(max(0, now - judged.observed_at)), 3),
        "observed_at": rfc3339(judged.observed_at),
        "fault": None,
        "reason": "",
        "series": judged.series,
    }
