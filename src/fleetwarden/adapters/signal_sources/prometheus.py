"""Prometheus signal source: one instant query per definition, returning both value and age.

An instant query is dated by its evaluation, not by the scrape. Each query therefore also selects `timestamp()` of the
underlying series, and the oldest dates the sample. Empty, NaN and oversized results, and those with warnings, count as
no data. Only declared queries are run. The server echoes the query's digest in a label, which exposes a response that
a cache replayed or mixed up.
"""

from __future__ import annotations

import base64
import math
import re
import ssl
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future, wait
from pathlib import Path
from threading import Lock
from typing import Any

import httpx2
import msgspec
import structlog

from fleetwarden.adapters.signal_sources.workers import SLOTS, QueryWorkers
from fleetwarden.domain.autoscaling.parser import SIGNALS_MAX
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.signals.attestation import Rejection
from fleetwarden.domain.signals.model import Aggregation, Definition, NoSample, Pair, Reading, Sample, SampleFault
from fleetwarden.domain.signals.parser import SourceSpec
from fleetwarden.ports.signal_pages import ResponseValidator

__all__ = ["BATCH_S", "QUERIES_MAX", "PrometheusSource", "expression", "read_all"]

log = structlog.get_logger(__name__)
QUERIES_MAX = 64  # distinct queries per batch; the rest are rotated
BATCH_S = 10.0
QUERY_S = 5.0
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


class _PendingBatch:
    """One source's pending batch: its queries, their futures and the readings known so far."""

    def __init__(
        self, wanted: Mapping[str, tuple[Definition, list[Pair]]], validator: ResponseValidator | None
    ) -> None:
        self.wanted = wanted
        self.validator = validator
        self.futures: dict[str, Future[_Response]] = {}
        self.answers: dict[Pair, Reading] = {}


def read_all(
    asked: Sequence[tuple[PrometheusSource, Mapping[Pair, Definition]]],
    *,
    within_s: float = BATCH_S,
    validator: ResponseValidator | None = None,
) -> list[tuple[dict[Pair, Reading], str]]:
    """Read several sources concurrently, within `within_s` seconds (at most BATCH_S) in total.

    Results are as from `PrometheusSource.read`. All queries start before any wait, so a hung source does not delay
    others. Without a `validator` the samples are returned unchecked.
    """
    until = time.monotonic() + min(within_s, BATCH_S)
    batches = [source.begin(pairs, validator) for source, pairs in asked]
    return [source.collect(batch, until) for (source, _), batch in zip(asked, batches, strict=True)]


def expression(definition: Definition, *, counted: bool = False, digest: str = "") -> str:
    """Build one query for a definition's value and scrape time.

    `counted` adds the series count, which aggregation hides. `digest` is echoed with the scrape times.
    """
    selector = definition.age_of or definition.query
    by = f" by ({definition.by})" if definition.by else ""
    times = f"min{by} (timestamp({selector}))"
    end = "\n" if "#" in definition.query else ""  # a comment must not swallow what follows the query
    parts = [(definition.query + end, "value"), (_echoing(times, digest), "at")]
    if counted:
        parts.append((f"count{by} ({selector})", "count"))
    return _marked(parts)


def _live_expression(definition: Definition, digest: str = "") -> str | None:
    """`expression` without series that have ended, or None if the query does not read the metric that dates it.

    A series without a staleness marker keeps answering for the whole lookback period.
    """
    selector = definition.age_of or definition.query
    metric, fresh = selector.partition("{")[0].strip(), f"> time() - {definition.max_age_s:g}"
    if not any(token["metric"] == metric for token in _TOKEN.finditer(definition.query)):
        return None

    def filtered(token: re.Match[str]) -> str:
        instant = token["metric"] == metric and not token["modifier"]  # a range loses ended series by itself
        return f"({token[0]} and timestamp({token[0]}) {fresh})" if instant else token[0]

    times = f"by ({definition.by}) (timestamp({selector}) {fresh})"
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


class PrometheusSource:
    """One Prometheus server. `folder` is the base for its secret files.

    Concurrency and per-batch query limits are divided `among` this many servers, so a hung one uses only its own share.
    """

    def __init__(self, spec: SourceSpec, folder: Path, *, among: int = 1) -> None:
        self.name = spec.name
        self._queries = max(SIGNALS_MAX, QUERIES_MAX // among)  # all signals of one service fit into one batch
        self._spec = spec
        self._folder = folder
        self._lock = Lock()
        self._turn = 0
        self._askers = QueryWorkers(spec.name, SLOTS // among)
        self._client: httpx2.Client | None = None
        self._client_of: tuple[Any, ...] = ()

    def read(self, pairs: Mapping[Pair, Definition]) -> tuple[dict[Pair, Reading], str]:
        """Read these pairs within BATCH_S seconds. Also return the source-level error, or ""."""
        return read_all([(self, pairs)])[0]

    def begin(self, pairs: Mapping[Pair, Definition], validator: ResponseValidator | None = None) -> _PendingBatch:
        """Start the queries without waiting."""
        wanted: dict[str, tuple[Definition, list[Pair]]] = {}
        for pair, definition in pairs.items():
            wanted.setdefault(definition.name, (definition, []))[1].append(pair)
        batch = _PendingBatch(wanted, validator)
        names = sorted(wanted, key=lambda name: (min(pair.service for pair in wanted[name][1]), name))
        chosen = self._rotated(names)
        for name in names:
            if name not in chosen:
                reason = (
                    f"{len(names)} queries exceed the limit of {self._queries} per batch: deferred to a later batch"
                )
                none = {pair: _none(pair, SampleFault.NOT_ASKED, reason, self.name) for pair in wanted[name][1]}
                batch.answers |= none
        calls = self._askers.ask([self._asking(wanted[name][0], validator) for name in chosen])
        batch.futures = dict(zip(chosen, calls, strict=True))
        return batch

    def collect(self, begun: _PendingBatch, until: float) -> tuple[dict[Pair, Reading], str]:
        """Collect the results available by the monotonic time `until`; see `read`."""
        wait(begun.futures.values(), timeout=max(0.0, until - time.monotonic()))
        readings, faults = dict(begun.answers), []
        for name, future in begun.futures.items():
            definition, pairs = begun.wanted[name]
            found, fault = self._judge(definition, pairs, future, begun.validator)
            readings |= found
            faults.append(fault)
        failed = [fault for fault in faults if fault]
        return readings, failed[0] if failed and len(failed) == len(faults) else ""

    def close(self) -> None:
        """Close threads and connections. A hung call is left to its daemon thread."""
        self._askers.close()
        with self._lock:
            client, self._client = self._client, None
        if client is not None:
            client.close()

    def _rotated(self, names: Sequence[str]) -> list[str]:
        """Select this batch's queries round-robin, up to the source's share.

        They are ordered by service and batches overlap, so all of a service's signals eventually share a batch. An
        unqueried signal would block scaling down.
        """
        if len(names) <= self._queries:
            return list(names)
        with self._lock:
            first = self._turn % len(names)
            self._turn = first + max(1, self._queries - SIGNALS_MAX)
        return [names[(first + n) % len(names)] for n in range(self._queries)]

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
        """One instant query, bounded in time as a whole and in bytes.  Raises Retryable with what went wrong."""
        form = {"query": query, "timeout": f"{QUERY_S:g}s"}
        return self._decoded(*self.fetch("/api/v1/query", form, within_s=QUERY_S))

    def fetch(self, path: str, form: Mapping[str, str], *, within_s: float) -> tuple[int, bytes]:
        """POST one form: the status and the whole body.  Raises Retryable with what went wrong."""
        end = time.monotonic() + within_s
        late = f"{self.name} did not respond within {within_s:g} s"
        try:
            request = self._session().stream(
                "POST",
                f"{self._spec.url}{path}",
                data=dict(form),
                headers=dict(self._spec.headers) | self._headers(),
                timeout=within_s,
            )
            with request as response:
                body = bytearray()
                for chunk in response.iter_bytes():
                    body += chunk
                    if len(body) > ANSWER_BYTES_MAX:
                        raise Retryable(f"{self.name} returned more than {ANSWER_BYTES_MAX} bytes")
                    if time.monotonic() > end:
                        raise Retryable(late, code="timed_out")
                return response.status_code, bytes(body)
        except httpx2.TimeoutException as error:
            raise Retryable(late, code="timed_out") from error
        except (httpx2.HTTPError, httpx2.InvalidURL, OSError, ValueError) as error:
            message = f"{self.name} cannot be queried: {type(error).__name__}: {error}"[:300]
            if "CERTIFICATE_VERIFY_FAILED" in str(error):  # the client wraps the ssl error
                raise Retryable(message, code=Rejection.ATTESTATION.value) from error
            raise Retryable(message) from error

    def _decoded(self, status: int, body: bytes) -> _Response:
        try:
            response = _ANSWER.decode(body)
        except msgspec.MsgspecError as error:
            raise Retryable(f"{self.name} responded {status} without a query result") from error
        if status != 200 or response.status != "success":
            message = response.error or "no result"
            raise Retryable(f"{self.name} answered {status}: {message}"[:300])
        return response

    def _session(self) -> httpx2.Client:
        """The shared client, which is thread-safe; made anew when a file of its certificates has changed."""
        files = tuple(self._path(name) for name in (self._spec.ca_file, self._spec.cert_file, self._spec.key_file))
        state = tuple(None if path is None else (path, path.stat().st_mtime_ns) for path in files)
        with self._lock:
            if self._client is None or state != self._client_of:
                ca, cert, key = files
                context = httpx2.create_ssl_context() if ca is None else ssl.create_default_context(cafile=ca)
                if cert is not None:
                    context.load_cert_chain(str(cert), str(key))
                self._client = httpx2.Client(verify=context, timeout=QUERY_S, trust_env=False, follow_redirects=False)
                self._client_of = state
            return self._client

    def _headers(self) -> dict[str, str]:
        if self._spec.bearer_file:
            return {"Authorization": f"Bearer {self._secret(self._spec.bearer_file)}"}
        if self._spec.password_file:
            password = self._secret(self._spec.password_file)
            pair = base64.b64encode(f"{self._spec.username}:{password}".encode()).decode()
            return {"Authorization": f"Basic {pair}"}
        return {}

    def _secret(self, name: str) -> str:
        path = self._path(name)
        assert path is not None
        secret = path.read_text(encoding="utf-8").strip()
        if not secret.isascii() or not secret.isprintable():  # a transport would refuse it, and show it in its error
            raise Retryable(f"{self.name} cannot be queried: {name} is not one line of printable ASCII")
        return secret

    def _path(self, name: str) -> Path | None:
        return self._folder / name if name else None

    def _judge(
        self,
        definition: Definition,
        pairs: Sequence[Pair],
        future: Future[_Response],
        validator: ResponseValidator | None,
    ) -> tuple[dict[Pair, Reading], str]:
        """The readings of one query, and why it failed as a whole."""
        if not future.done():
            future.cancel()
            reason = f"{self.name} did not respond within {BATCH_S:g} s"
            return {pair: _none(pair, SampleFault.TIMED_OUT, reason, self.name) for pair in pairs}, reason
        error = future.exception()
        if error is not None:
            code = error.code if isinstance(error, Retryable) else ""
            fault = SampleFault.TIMED_OUT if code == "timed_out" else SampleFault.SOURCE_FAILED
            rejection = code if code == Rejection.ATTESTATION else ""
            return {pair: _none(pair, fault, str(error), self.name, rejection) for pair in pairs}, str(error)
        found = _readings(definition, pairs, future.result(), self.name)
        if validator is not None:
            found = validator.validated(definition, _echoed(future.result(), validator.digest(definition)), found)
        return found, _unusable(found.values())


def _unusable(readings: Iterable[Reading]) -> str:
    """Return why the whole result is unusable (a warning or too many series), or ""."""
    for reading in readings:
        if isinstance(reading, NoSample) and reading.fault in (SampleFault.WARNINGS, SampleFault.TOO_MANY_SERIES):
            return f"{reading.source}: {reading.reason}"
    return ""


def _oldest(first: float, other: float) -> float:
    """Return the earlier of two times in seconds, or NaN if either is invalid."""
    fit = abs(first) <= TIME_MAX_S and abs(other) <= TIME_MAX_S
    return min(first, other) if fit else math.nan


def _readings(definition: Definition, pairs: Sequence[Pair], answer: _Response, source: str) -> dict[Pair, Reading]:
    series = answer.data.result
    # A warning may mean a partial response.  Some versions list advice on the query there too, which does not.
    warning = next((text for text in answer.warnings if not text.startswith("PromQL info")), None)
    if answer.partial:
        warning = "isPartial is set"
    if warning is not None:
        message = f"{'the response may be partial' if series else 'nothing but warnings'}: {warning}"[:200]
        return {pair: _none(pair, SampleFault.WARNINGS, message, source) for pair in pairs}
    if not series:
        return {pair: _none(pair, SampleFault.MISSING, "the query has no result", source) for pair in pairs}
    limit = VECTOR_SERIES_MAX if definition.by else SERIES_MAX
    valued = sum(entry.metric.get(MARK) not in ("at", "count") for entry in series)
    if valued > limit:
        message = f"{valued} series, {limit} are allowed"
        return {pair: _none(pair, SampleFault.TOO_MANY_SERIES, message, source) for pair in pairs}
    if (
        len({frozenset(entry.metric.items()) for entry in series if entry.metric.get(MARK) not in ("at", "count")})
        < valued
    ):
        return {pair: _none(pair, SampleFault.MISMATCH, "the response repeats a label set", source) for pair in pairs}
    values: dict[str, list[float]] = {}
    times: dict[str, float] = {}
    versions: dict[str, set[str]] = {}
    counts: dict[str, int] = {}
    for entry in series:
        key = entry.metric.get(definition.by, "") if definition.by else ""
        try:
            number = float(entry.value[1])
        except ValueError:
            number = math.nan
        if entry.metric.get(MARK) == "count":
            counts[key] = int(number) if 0 <= number <= VECTOR_SERIES_MAX else 0
        elif entry.metric.get(MARK) == "at":
            times[key] = _oldest(number, times.get(key, number))
        else:
            values.setdefault(key, []).append(number)
            if "version" in entry.metric:
                versions.setdefault(key, set()).add(entry.metric["version"])
    return {
        pair: _reading(definition, pair, key, values, times, versions, counts, source)
        for pair in pairs
        for key in ((pair.service if definition.by else ""),)
    }


def _reading(
    definition: Definition,
    pair: Pair,
    key: str,
    values: Mapping[str, list[float]],
    times: Mapping[str, float],
    versions: Mapping[str, set[str]],
    counts: Mapping[str, int],
    source: str,
) -> Reading:
    found = values.get(key)
    if not found and values.keys() == {""}:
        message = f"no series in the response has the label {definition.by}: keep it in the query's aggregation"
        return _none(pair, SampleFault.MISSING, message, source, Rejection.SCOPE.value)
    if not found:
        message = (
            (f"the response has no series with {definition.by}={key}") if definition.by else "the query has no result"
        )
        return _none(pair, SampleFault.MISSING, message, source)
    if key not in times or math.isnan(times[key]):
        message = "the scrape time of its source metric is unknown"
        return _none(pair, SampleFault.STALE, message, source, Rejection.MISSING_TIMESTAMP.value)
    mean = definition.aggregation is Aggregation.PER_REPLICA
    value = sum(found) / len(found) if mean else sum(found)
    if (lowest := min(found)) < 0:  # a negative value must not lower a sum unnoticed
        value = lowest
    known = versions.get(key, set())
    return Sample(
        service=pair.service,
        signal=pair.signal,
        value=value,
        source=source,
        aggregation=definition.aggregation,
        unit=definition.unit,
        scope=definition.scope,
        observed_at=int(times[key] * SECOND),
        version="+".join(sorted(known)[:4]),  # a mix matches no version, which blocks scaling down
        series=counts.get(key, len(found)),
    )


def _none(pair: Pair, fault: SampleFault, reason: str, source: str, code: str = "") -> NoSample:
    return NoSample(service=pair.service, signal=pair.signal, fault=fault, reason=reason, source=source, code=code)
