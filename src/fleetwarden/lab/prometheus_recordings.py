"""Loads a recording from Prometheus, using a service's declared queries or explicit ones.

Time before the first and after the last sample is trimmed and reported, so a short history is not mistaken for idle
time.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import isnan
from pathlib import Path
from statistics import median_low

import msgspec

from fleetwarden.adapters.signal_sources.prometheus import PrometheusSource
from fleetwarden.adapters.signal_sources.prometheus_range import Span, known_ends, read_span
from fleetwarden.domain.autoscaling.series_owners import SeriesOwners
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import Micros, rfc3339
from fleetwarden.domain.signals.model import Aggregation, Definition, SignalKind, SignalScope
from fleetwarden.domain.signals.parser import PUSHED, SignalsDocument
from fleetwarden.domain.signals.sources import SourceSpec, url_problem
from fleetwarden.lab.recordings import TICKS_MAX, Recording


@dataclass(frozen=True, slots=True)
class Range:
    """A query range from `start` to `end`, with a sample every `step_us`."""

    start: Micros
    end: Micros
    step_us: Micros

    def span(self) -> Span:
        """Validate the range and return its span. Raises Misconfigured."""
        if self.end <= self.start:
            raise Misconfigured(
                f"the range from {rfc3339(self.start)} to {rfc3339(self.end)} is empty",
                hint="--end must be after --start",
            )
        count = (self.end - self.start) // self.step_us + 1
        if count < 2:
            raise Misconfigured("the range is shorter than one step", hint="give a shorter --step")
        if count > TICKS_MAX:
            raise Misconfigured(
                f"the range has {count:,} steps, at most {TICKS_MAX:,} can be replayed", hint="give a longer --step"
            )
        return Span(start=self.start, step_us=self.step_us, count=count)


def source_of(place: str, document: SignalsDocument, folder: Path) -> PrometheusSource:
    """Return the Prometheus source for a URL, or for a source name in `signals.yml`.

    A declared source comes with its credentials. Raise Misconfigured if `place` is neither.
    """
    if place in document.prometheus:
        return PrometheusSource(document.prometheus[place], folder)
    if not place.startswith(("http://", "https://")):
        known = ", ".join(sorted(document.prometheus)) or "none"
        raise Misconfigured(
            f"--prometheus {place!r} is neither a URL nor a source of signals.yml",
            hint=f"such as http://127.0.0.1:9090; sources: {known}",
        )
    url = place.rstrip("/")
    if (problem := url_problem(url)) is not None:
        raise Misconfigured(f"--prometheus: {problem}", hint="a source of signals.yml has its credentials in files")
    same = next((source for source in document.prometheus.values() if source.url.rstrip("/") == url), None)
    if same is not None:
        return PrometheusSource(msgspec.structs.replace(same, url=url), folder)
    return PrometheusSource(SourceSpec(name=url, url=url), folder)


def definitions_for(
    service: str, signals: Sequence[str], queries: Mapping[str, str], document: SignalsDocument
) -> dict[str, Definition]:
    """Select each signal's query: the given one, else the declared one. Raises Misconfigured if neither exists."""
    if unknown := sorted(queries.keys() - set(signals)):
        raise Misconfigured(f"--query names {unknown[0]!r}", hint=f"the block follows {', '.join(signals)}")
    found: dict[str, Definition] = {}
    for signal in signals:
        declared = document.definition(service, signal)
        if signal in queries:
            found[signal] = Definition(
                name=signal,
                kind=SignalKind.QUEUE if declared is None else declared.kind,
                unit="" if declared is None else declared.unit,
                scope=SignalScope.SERVICE,
                aggregation=Aggregation.FLEET_TOTAL if declared is None else declared.aggregation,
                query=queries[signal],
            )
        elif declared is None or not declared.query or declared.lookup or declared.scrape:
            origin = f"read from {declared.source}" if declared is not None and declared.source != PUSHED else "pushed"
            reason = (
                "is not declared for it in signals.yml" if declared is None else f"has no query there: it is {origin}"
            )
            raise Misconfigured(f"{signal} of {service} {reason}", hint=f"give one: --query '{signal}=sum(…)'")
        else:
            found[signal] = declared
    return found


def read_range(
    source: PrometheusSource,
    definitions: Mapping[str, Definition],
    service: str,
    time_range: Range,
    *,
    progress: Callable[[float], None] = lambda _: None,
    owners: SeriesOwners | None = None,
) -> tuple[Recording, list[str]]:
    """Fetch the recording and its caveats. Raises Retryable, or Misconfigured if the range has no data."""
    span = time_range.span()
    columns: dict[str, list[float]] = {}
    notes: list[str] = []
    strides: list[int] = []  # by signal, the steps from one scrape to the next
    share = 1 / len(definitions)
    try:
        for number, (signal, definition) in enumerate(definitions.items()):
            done = number * share

            def report_part(part: float, done: float = done) -> None:
                progress(done + part * share)

            columns[signal], repeats, warnings = read_span(
                source, definition, service, span, progress=report_part, owners=owners
            )
            new = [place for place, value in enumerate(columns[signal]) if not (place in repeats or isnan(value))]
            strides += [median_low(b - a for a, b in pairwise(new)) if repeats and len(new) > 1 else 1]
            notes += warnings
    finally:
        source.close()
    first, last = known_ends(columns, span.count)
    where = f"{rfc3339(time_range.start)} to {rfc3339(time_range.end)}"
    if last < first:
        raise Misconfigured(
            f"{source.name} has no sample for {service} from {where}",
            hint="check that the query returns data for it: fleetwarden signals check",
        )
    if first > 0 or last < span.count - 1:
        notes.append(f"{source.name} has samples from {rfc3339(span.at(first))} to {rfc3339(span.at(last))} only")
    kept = range(first, last + 1, min(strides))  # a tick between two scrapes has nothing new to count
    values = {name: [series[place] for place in kept] for name, series in columns.items()}
    recording = Recording(name=source.name, times=[span.at(place) for place in kept], values=values)
    return recording, notes
