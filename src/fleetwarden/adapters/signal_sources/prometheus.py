"""Prometheus signal source: one instant query per definition, returning both value and age.

An instant query is dated by its evaluation, not by the scrape. Each query therefore also selects `timestamp()` of the
underlying series, and the oldest dates the sample. Empty, NaN and oversized results, and those with warnings, count as
no data. Only declared queries are run. The server echoes the query's digest in a label, which exposes a response that
a cache replayed or mixed up.
"""

import math
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Protocol

import msgspec
import structlog

from fleetwarden.adapters.signal_sources.batches import QUERY_S, BatchedSource, no_sample
from fleetwarden.adapters.signal_sources.http_client import HttpClient
from fleetwarden.domain.autoscaling.averages import REPLICA_LABELS
from fleetwarden.domain.autoscaling.series_owners import SeriesOwners, place_of
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.events.workloads import PLACE_LABELS
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.signals.attestation import Rejection
from fleetwarden.domain.signals.model import Aggregation, Definition, NoSample, Pair, Reading, Sample, SampleFault
from fleetwarden.domain.signals.sources import SourceSpec
from fleetwarden.domain.wall_time import from_wall
from fleetwarden.ports.signal_pages import ResponseValidator

log = structlog.get_logger(__name__)
SERIES_MAX = 100
VECTOR_SERIES_MAX = 50_000
ANSWER_BYTES_MAX = 64 * 1024 * 1024
TIME_MAX_S = 1e11  # later scrape times are invalid
MARK = "fleetwarden_part"  # label that distinguishes values from timestamps in a result
DIGEST = "fleetwarden_query"  # label of the timestamps, with the end of the query's digest
_DIGEST_LENGTH = 12
_STRING = r""""(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|`[^`]*`"""
_MATCHERS = rf"""\{{(?:{_STRING}|[^}}"'`])*\}}"""
_TOKEN = re.compile(  # matches selectors, and constructs whose names are not selectors
    rf"{_STRING}|#.*|{_MATCHERS}|\b(?:by|without|on|ignoring|group_left|group_right)\s*\([^)]*\)"
    rf"|(?P<metric>[\w:]+)(?:\s*{_MATCHERS})?(?P<modifier>\s*(?:[\[@(]|offset\b))?"
)


class Labelled(Protocol):
    metric: dict[str, str]


class _Series(msgspec.Struct):
    metric: dict[str, str] = {}
    value: tuple[float, str] = (0.0, "")


class _Data(msgspec.Struct):
    result_type: str = msgspec.field(name="resultType", default="")
    result: list[_Series] = []


class _Response(msgspec.Struct):
    status: str = ""
    data: _Data = msgspec.field(default_factory=_Data)
    error: str = ""
    warnings: list[str] = []
    partial: bool = msgspec.field(name="isPartial", default=False)  # VictoriaMetrics sends no warning for it


_ANSWER = msgspec.json.Decoder(_Response)


def expression(definition: Definition, *, counted: bool = False, digest: str = "") -> str:
    """Build one query for a definition's value and scrape time.

    `counted` adds the series count, which aggregation hides. `digest` is echoed with the scrape times.
    """
    selector = definition.age_of or definition.query
    by = f" by ({_grouping_labels(definition)})" if definition.by else ""
    times = f"min{by} (timestamp({selector}))"
    end = "\n" if "#" in definition.query else ""  # a comment must not swallow what follows the query
    parts = [(definition.query + end, "value"), (_echoing(times, digest), "at")]
    if counted:
        parts.append((f"count{by} ({selector})", "count"))
    return _marked(parts)


def _grouping_labels(definition: Definition) -> str:
    """Return the labels to group by, which keep same-named services in different places apart.

    Each of them needs its own scrape time and count.
    """
    return ", ".join(dict.fromkeys((definition.by, *PLACE_LABELS)))


def _live_expression(definition: Definition, digest: str = "") -> str | None:
    """Build the query of `expression` without the series that have ended.

    A series without a staleness marker keeps appearing for the whole lookback period. Return None if the query does not
    read the metric that gives its scrape time.
    """
    selector = definition.age_of or definition.query
    metric, fresh = selector.partition("{")[0].strip(), f"> time() - {definition.max_age_s:g}"
    if not any(token["metric"] == metric for token in _TOKEN.finditer(definition.query)):
        return None

    def filtered(token: re.Match[str]) -> str:
        instant = token["metric"] == metric and not token["modifier"]  # a range loses ended series by itself
        return f"({token[0]} and timestamp({token[0]}) {fresh})" if instant else token[0]

    times = f"by ({_grouping_labels(definition) if definition.by else ''}) (timestamp({selector}) {fresh})"
    value = _TOKEN.sub(filtered, definition.query) + "\n"
    return _marked([(value, "value"), (_echoing(f"min {times}", digest), "at"), (f"count {times}", "count")])


def _echoing(query: str, digest: str) -> str:
    return f'label_replace({query}, "{DIGEST}", "{digest[-_DIGEST_LENGTH:]}", "", "")' if digest else query


def _echoed(response: _Response, digest: str) -> str:
    """Return another query's digest if the response carries one, else `digest`."""
    labels = {series.metric.get(DIGEST) for series in response.data.result} - {digest[-_DIGEST_LENGTH:]}
    return next(filter(None, labels), digest)


def _marked(parts: Iterable[tuple[str, str]]) -> str:
    return " or ".join(f'label_replace({query}, "{MARK}", "{part}", "", "")' for query, part in parts)


def _stale(series: _Series, definition: Definition) -> bool:
    try:
        return series.metric.get(MARK) == "at" and series.value[0] - float(series.value[1]) > definition.max_age_s
    except ValueError:
        return False


class PrometheusSource(BatchedSource[_Response]):
    """One Prometheus server. `folder` is the base for its secret files."""

    def __init__(
        self, spec: SourceSpec, folder: Path, *, among: int = 1, owners: Callable[[], SeriesOwners] = SeriesOwners
    ) -> None:
        super().__init__(spec.name, among=among)
        self._owners = owners
        self._http = HttpClient(spec, folder)

    def close(self) -> None:
        super().close()
        self._http.close()

    def _calls(
        self, definitions: Sequence[Definition], validator: ResponseValidator | None
    ) -> list[Callable[[], _Response]]:
        return [self._asking(definition, validator) for definition in definitions]

    def _asking(self, definition: Definition, validator: ResponseValidator | None) -> Callable[[], _Response]:
        digest = "" if validator is None else validator.digest(definition)
        counted = definition.aggregation is Aggregation.PER_REPLICA or not definition.series_vary

        def ask() -> _Response:
            response = self._query(expression(definition, counted=counted, digest=digest))
            stale = {series.metric.get(definition.by) for series in response.data.result if _stale(series, definition)}
            if not stale or (live := _live_expression(definition, digest)) is None:
                return response
            retry = self._query(live)
            stale &= {
                series.metric.get(definition.by) for series in retry.data.result if series.metric.get(MARK) == "at"
            }
            if not (retry.warnings or retry.partial):
                response.data.result = [
                    *(series for series in response.data.result if series.metric.get(definition.by) not in stale),
                    *(series for series in retry.data.result if series.metric.get(definition.by) in stale),
                ]
            return response

        return ask

    def _query(self, query: str) -> _Response:
        """Run one instant query, limited in total time and in bytes. Raises Retryable."""
        form = {"query": query, "timeout": f"{QUERY_S:g}s"}
        return self._decode_response(*self.fetch("/api/v1/query", form, within_s=QUERY_S))

    def fetch(self, path: str, form: Mapping[str, str], *, within_s: float) -> tuple[int, bytes]:
        """POST a form, and return the status and the whole body. Raises Retryable."""
        return self._http.fetch(path, form, within_s=within_s, bytes_max=ANSWER_BYTES_MAX)

    def _decode_response(self, status: int, body: bytes) -> _Response:
        try:
            response = _ANSWER.decode(body)
        except msgspec.MsgspecError as error:
            raise Retryable(f"{self.name} responded {status} without a query result") from error
        if status != 200 or response.status != "success":
            message = response.error or "no result"
            raise Retryable(f"{self.name} answered {status}: {message}"[:300])
        return response

    def _readings(
        self, definition: Definition, pairs: Sequence[Pair], response: _Response, validator: ResponseValidator | None
    ) -> tuple[dict[Pair, Reading], str]:
        found = _readings(definition, pairs, response, self._owners(), self.name)
        if validator is not None:
            found = validator.validated(definition, _echoed(response, validator.digest(definition)), found)
        return found, _unusable(found.values())


def _unusable(readings: Iterable[Reading]) -> str:
    """Return why the whole result is unusable (a warning or too many series), or ""."""
    for reading in readings:
        if isinstance(reading, NoSample) and reading.fault in (SampleFault.WARNINGS, SampleFault.TOO_MANY_SERIES):
            return f"{reading.source}: {reading.reason}"
    return ""


def _readings(
    definition: Definition, pairs: Sequence[Pair], answer: _Response, owners: SeriesOwners, source: str
) -> dict[Pair, Reading]:
    series = answer.data.result
    # A warning may mean a partial response.  Some versions list advice on the query there too, which does not.
    warning = next((text for text in answer.warnings if not text.startswith("PromQL info")), None)
    if answer.partial:
        warning = "isPartial is set"
    if warning is not None:
        message = f"{'the response may be partial' if series else 'nothing but warnings'}: {warning}"[:200]
        return {pair: no_sample(pair, SampleFault.WARNINGS, message, source) for pair in pairs}
    if not series:
        return {pair: no_sample(pair, SampleFault.MISSING, "the query has no result", source) for pair in pairs}
    limit = VECTOR_SERIES_MAX if definition.by else SERIES_MAX
    valued = sum(map(_is_value, series))
    if valued > limit:
        message = f"{valued} series, {limit} are allowed"
        return {pair: no_sample(pair, SampleFault.TOO_MANY_SERIES, message, source) for pair in pairs}
    if len({frozenset(entry.metric.items()) for entry in series if _is_value(entry)}) < valued:
        return {
            pair: no_sample(pair, SampleFault.MISMATCH, "the response repeats a label set", source) for pair in pairs
        }
    named: dict[str, list[_Series]] = {}
    for entry in series:
        named.setdefault(entry.metric.get(definition.by, ""), []).append(entry)
    if not definition.by:
        return {pair: _reading(definition, pair, series, source) for pair in pairs}
    if {name for name, entries in named.items() if any(map(_is_value, entries))} == {""}:
        message = f"no series in the response has the label {definition.by}: keep it in the query's aggregation"
        return {pair: no_sample(pair, SampleFault.MISSING, message, source, Rejection.SCOPE.value) for pair in pairs}
    return {pair: _owned_reading(definition, pair, named, owners, source) for pair in pairs}


def _is_value(entry: Labelled) -> bool:
    return entry.metric.get(MARK) not in ("at", "count")


def owned[S: Labelled](series: Sequence[S], by: str, service: str, owners: SeriesOwners) -> list[S]:
    """Select the values that may belong to the service, with the scrape times and counts of the same places."""
    values = [each for each in series if _is_value(each) and service in owners.of(each.metric.get(by, ""), each.metric)]
    places = {(each.metric[by], place_of(each.metric)) for each in values}
    return values + [
        each
        for each in series
        if not _is_value(each)
        if any(name == each.metric.get(by) and place <= place_of(each.metric) for name, place in places)
    ]


def _owned_reading(
    definition: Definition, pair: Pair, named: Mapping[str, Sequence[_Series]], owners: SeriesOwners, source: str
) -> Reading:
    """Read the series that belong to the service. `named` has all of them, by the value of the label `by`."""
    names = sorted(owners.names_of(pair.service))
    candidates = [entry for name in names for entry in named.get(name, ())]
    if not (own := owned(candidates, definition.by, pair.service, owners)):
        message = f"the response has no series with {definition.by}={' or '.join(names)}"
        if place := next((place_of(entry.metric) for entry in candidates if _is_value(entry)), None):
            message += f" that belongs to {pair.service}, only one with {', '.join(map('='.join, sorted(place)))}"
        return no_sample(pair, SampleFault.MISSING, message, source)
    values = (entry.metric for entry in own if _is_value(entry))
    rivals = {service for labels in values for service in owners.of(labels[definition.by], labels)}
    reading = _reading(definition, pair, own, source)
    if isinstance(reading, Sample) and (others := sorted(rivals - {pair.service})):
        doubt = f"its series may belong to {', '.join(others[:3])}: keep the label namespace in the query"
        return msgspec.structs.replace(reading, doubt=doubt)
    return reading


def _number(entry: _Series) -> float:
    try:
        return float(entry.value[1])
    except ValueError:
        return math.nan


def _count_series(series: Sequence[_Series], values: Sequence[_Series], *, mean: bool) -> int:
    """Return the number of series behind the values.

    A mean leaves out replicas without a value, as at their first scrape.
    """
    counts = [_number(entry) for entry in series if entry.metric.get(MARK) == "count"]
    if not counts:
        return len(values)
    count = int(sum(counts)) if all(0 <= each <= VECTOR_SERIES_MAX for each in counts) else 0
    of_replicas = sum(not REPLICA_LABELS.isdisjoint(entry.metric) for entry in values)
    return min(count, of_replicas or count) if mean else count


def _reading(definition: Definition, pair: Pair, series: Sequence[_Series], source: str) -> Reading:
    """Combine the series of one service into a single reading."""
    values = list(filter(_is_value, series))
    if not values:
        return no_sample(pair, SampleFault.MISSING, "the query has no result", source)
    times = [_number(entry) for entry in series if entry.metric.get(MARK) == "at"]
    if not times or not all(abs(each) <= TIME_MAX_S for each in times):
        message = "the scrape time of its source metric is unknown"
        return no_sample(pair, SampleFault.STALE, message, source, Rejection.MISSING_TIMESTAMP.value)
    found, mean = list(map(_number, values)), definition.aggregation is Aggregation.PER_REPLICA
    value = sum(found) / len(found) if mean else sum(found)
    if (lowest := min(found)) < 0:  # a negative value must not lower a sum unnoticed
        value = lowest
    known: dict[str, list[float]] = {}
    for entry, number in zip(values, found, strict=True):
        if "version" in entry.metric:
            known.setdefault(entry.metric["version"], []).append(number)
    return Sample(
        service=pair.service,
        signal=pair.signal,
        value=value,
        source=source,
        aggregation=definition.aggregation,
        unit=definition.unit,
        scope=definition.scope,
        observed_at=from_wall(int(min(times) * SECOND)),
        version="+".join(sorted(known)[:4]),  # a mix matches no version, which blocks scaling down
        series=_count_series(series, values, mean=mean),
        by_version={version: sum(own) / (len(own) if mean else 1) for version, own in known.items()},
    )
