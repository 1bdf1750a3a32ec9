"""Prometheus range queries for backtests.

The live expression is queried in chunks, each limited in time and size and never retried. Where scrape times are known,
values that Prometheus merely repeats are marked, and dropped once they are too old.
"""

import math
import re
from collections.abc import Callable, Mapping, Sequence

import msgspec

from fleetwarden.adapters.signal_sources.prometheus import MARK, SERIES_MAX, PrometheusSource, expression, owned
from fleetwarden.domain.autoscaling.series_owners import SeriesOwners
from fleetwarden.domain.errors import Misconfigured, Retryable
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.records import Record
from fleetwarden.domain.signals.model import Aggregation, Definition

POINTS_A_PART = 10_000  # Prometheus returns at most 11,000 points per series
PART_S_MAX = 60.0
_SELECTOR = re.compile(r"[A-Za-z_:][A-Za-z0-9_:]*(?:\s*\{[^{}]*\})?\s*")


class _Series(msgspec.Struct):
    metric: dict[str, str] = {}
    values: list[tuple[float, str]] = []


class _Data(msgspec.Struct):
    result: list[_Series] = []


class _Response(msgspec.Struct):
    status: str = ""
    data: _Data = msgspec.field(default_factory=_Data)
    error: str = ""
    warnings: list[str] = []
    partial: bool = msgspec.field(name="isPartial", default=False)  # VictoriaMetrics sends no warning for it


_ANSWER = msgspec.json.Decoder(_Response)


class Span(Record):
    """`count` timestamps from `start`, `step_us` apart."""

    start: Micros
    step_us: Micros
    count: int

    def at(self, place: int) -> Micros:
        return self.start + place * self.step_us


class _Found:
    """Per timestamp, the values of all series and their oldest scrape time."""

    def __init__(self, count: int) -> None:
        self.values: list[list[float]] = [[] for _ in range(count)]
        self.measured: list[float] = [math.nan] * count
        self.warnings: set[str] = set()


def read_span(
    source: PrometheusSource,
    definition: Definition,
    service: str,
    span: Span,
    *,
    progress: Callable[[float], None] = lambda _: None,
    owners: SeriesOwners | None = None,
) -> tuple[list[float], set[int], list[str]]:
    """Return one value per timestamp (NaN without a sample), the places that repeat a scrape, and any warnings.

    `progress` receives the completed fraction. Raises Retryable if the server is unreachable, or Misconfigured if it
    rejects the query.
    """
    dated = bool(definition.age_of) or _SELECTOR.fullmatch(definition.query) is not None
    query = expression(definition) if dated else definition.query
    if by := definition.by:
        names = sorted((owners or SeriesOwners()).names_of(service))
        wanted = " or ".join(f'label_replace(vector(1), "{by}", "{name}", "", "")' for name in names)
        query = f"({query}) and on ({by}) ({wanted})"
    found = _Found(span.count)
    for first in range(0, span.count, POINTS_A_PART):
        last = min(first + POINTS_A_PART, span.count) - 1
        answer = _query_range(source, query, span, first, last)
        if by and owners is not None:
            answer.data.result = owned(answer.data.result, by, service, owners)
        _collect_points(answer, span, found)
        progress((last + 1) / span.count)
    notes = [f"{source.name} warns: {warning[:200]}" for warning in sorted(found.warnings)[:3]]
    if not dated:
        notes.append(
            f"it is unknown when {definition.query} was scraped: a gap shows only once {source.name} stops repeating "
            "the last value (5 minutes by default)"
        )
    return *_samples(found, span, definition, dated=dated), notes


def _query_range(source: PrometheusSource, query: str, span: Span, first: int, last: int) -> _Response:
    form = {
        "query": query,
        "start": f"{span.at(first) / SECOND:.3f}",
        "end": f"{span.at(last) / SECOND:.3f}",
        "step": f"{span.step_us / SECOND:.3f}",
        "timeout": f"{PART_S_MAX:g}s",
    }
    status, body = source.fetch("/api/v1/query_range", form, within_s=PART_S_MAX)
    try:
        response = _ANSWER.decode(body)
    except msgspec.MsgspecError as error:
        raise Retryable(f"{source.name} responded {status} without a query result") from error
    if response.status != "success" or status != 200:
        message = f"{source.name} answered {status}: {response.error or 'no result'}"[:300]
        raise Misconfigured(message) if status in (400, 422) else Retryable(message)
    return response


def _collect_points(answer: _Response, span: Span, found: _Found) -> None:
    found.warnings |= {*answer.warnings, *(["the response is partial"] if answer.partial else [])}
    valued = sum(entry.metric.get(MARK) != "at" for entry in answer.data.result)
    if valued > SERIES_MAX:
        raise Misconfigured(
            f"{valued} series match one service, {SERIES_MAX} are allowed",
            hint="sum them in the query, or name the label that identifies the service (by: in signals.yml)",
        )
    for series in answer.data.result:
        dates = series.metric.get(MARK) == "at"
        for at, text in series.values:
            place = round((at * SECOND - span.start) / span.step_us)
            if not 0 <= place < span.count:
                continue
            number = _number(text)
            if not dates:
                found.values[place].append(number)
            elif math.isfinite(number):
                known = found.measured[place]
                found.measured[place] = number if math.isnan(known) else min(known, number)


def _samples(found: _Found, span: Span, definition: Definition, *, dated: bool) -> tuple[list[float], set[int]]:
    """Reduce series by the live rules: sum or average them, and require a fresh scrape."""
    mean = definition.aggregation is Aggregation.PER_REPLICA
    samples, repeated, last = [], set(), -math.inf
    for place, values in enumerate(found.values):
        value = math.nan
        if values:
            value = sum(values) / len(values) if mean else sum(values)
        if dated:
            measured = found.measured[place]
            age = span.at(place) / SECOND - measured
            if not (measured >= last and age <= definition.max_age_s):  # also rejects a NaN time
                value = math.nan
            elif measured == last:
                repeated.add(place)
            elif math.isfinite(value):
                last = measured
        samples.append(value)
    return samples, repeated


def _number(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        return math.nan


def known_ends(columns: Mapping[str, Sequence[float]], count: int) -> tuple[int, int]:
    """Return the first and last index at which any signal has a sample, or (0, -1) without samples."""
    known = [place for place in range(count) if any(not math.isnan(column[place]) for column in columns.values())]
    return (known[0], known[-1]) if known else (0, -1)
