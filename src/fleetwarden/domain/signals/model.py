"""Scaling signal definitions, samples and faults.

A sample belongs to exactly one (service, signal) pair. A missing, stale, skewed, replayed or mismatched sample is a
fault with a reason, never zero.
"""

from collections.abc import Mapping
from enum import StrEnum
from functools import cached_property

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record

AGE_MAX_S = 120.0  # a deployment may only lower it
CONFIDENT = 0.5  # minimum confidence for scaling down
SKEW_MAX_S = 30.0  # how far ahead of the store's clock a sample may be dated


class SignalKind(StrEnum):
    """The measured quantity."""

    CPU = "cpu"
    RAM = "ram"
    GPU = "gpu"
    KV_CACHE = "kv_cache"
    DISK = "disk"
    NETWORK = "network"
    TOKEN = "token"  # noqa: S105 -- a kind of signal, no credential
    REQUEST = "request"
    LATENCY = "latency"
    QUEUE = "queue"
    SHARD = "shard"


class Aggregation(StrEnum):
    """Whether a value is a service total or a per-replica average."""

    FLEET_TOTAL = "fleet_total"
    PER_REPLICA = "per_replica"


class SignalScope(StrEnum):
    """Whether a signal describes a service, a unit or the fleet."""

    SERVICE = "service"
    UNIT = "unit"
    FLEET = "fleet"


class Pair(Record):
    """Identifies one signal of one service."""

    service: str
    signal: str


class Sample(Record):
    """One value. `observed_at` is the scrape time, not the query time, on the store's clock."""

    service: str
    signal: str
    value: float
    source: str
    aggregation: Aggregation
    unit: str
    scope: SignalScope
    observed_at: Micros
    version: str = ""  # of the instances that it comes from, where the source knows
    series: int = 0  # number of underlying series; 0 if unknown
    confidence: float = 1.0  # reported by the source, 0 to 1
    by_version: Mapping[str, float] = {}  # the value of each version's instances, where the source tells them apart
    sole_sender: bool = False  # no other sender of this pushed signal is on record
    doubt: str = ""  # why it cannot justify a scale-down, if its source knows a reason


class SampleFault(StrEnum):
    """Why there is no usable sample, in the order of severity used by summaries."""

    MISSING = "missing"  # the source returned no data
    STALE = "stale"
    FUTURE = "future"
    REPLAYED = "replayed"  # older than the last one used
    NOT_FINITE = "not_finite"
    NEGATIVE = "negative"
    TOO_LARGE = "too_large"
    MISMATCH = "mismatch"  # another service, aggregation, unit or scope than is declared
    WARNINGS = "warnings"  # the response had warnings, and its data is missing or unreliable
    TOO_MANY_SERIES = "too_many_series"
    TOO_FEW_SERIES = "too_few_series"  # fewer than ready replicas: never a reason to scale in
    OTHER_VERSION = "other_version"
    UNDEFINED = "undefined"  # nobody defines this signal for this service
    SOURCE_FAILED = "source_failed"  # unreachable source or unreadable response
    TIMED_OUT = "timed_out"
    NOT_ASKED = "not_asked"  # rotated out of this batch; implies nothing
    UNTRUSTED = "untrusted"  # attestation failed


class NoSample(Record):
    """The fault and reason for a missing sample, with the rejected sample's age if there was one.

    `code` is the `Rejection` or `SignalFault` with which the signal boundary rejected it, which is finer than `fault`.
    """

    service: str
    signal: str
    fault: SampleFault
    reason: str
    age_s: float | None = None
    source: str = ""
    code: str = ""


Reading = Sample | NoSample


class Lookup(Record):
    """The thing that a signal counts in a source other than Prometheus.

    `form` is the signal's key, such as `list`, and `names` are that key's values. `within` is the consumer group of a
    stream, or the path of an HTTP request.
    """

    form: str
    names: tuple[str, ...]
    within: str = ""

    @property
    def text(self) -> str:
        """The form that is stored with decisions."""
        return f"{self.form} {', '.join(self.names)}" + (f" in {self.within}" if self.within else "")


class Metric(Record):
    """The series of a metric that have all of these labels."""

    name: str
    labels: tuple[tuple[str, str], ...] = ()

    @property
    def text(self) -> str:
        matchers = ",".join(f'{label}="{value}"' for label, value in self.labels)
        return f"{self.name}{{{matchers}}}" if matchers else self.name


class Scrape(Record, dict=True):
    """The metrics that the source `replicas` reads from each replica's metrics page.

    The value is the sum of the first of `choices` that the page has. A counter gives its rate per second over
    `range_s`. Without `port` and `path`, the replica's own apply.
    """

    choices: tuple[tuple[Metric, ...], ...] = ()
    port: int | None = None
    path: str = ""
    range_s: float = 15.0
    rate: bool = False  # the metrics are counters, whatever the page declares
    averaged: bool = False  # the series of one page are averaged, as those of several GPUs
    shared: bool = False  # every replica reports the whole load, such as the length of one queue

    @cached_property
    def names(self) -> frozenset[str]:
        return frozenset(metric.name for choice in self.choices for metric in choice)

    @cached_property
    def text(self) -> str:
        """The form that is stored with decisions."""
        return " or ".join(" + ".join(metric.text for metric in choice) for choice in self.choices)


class Definition(Record):
    """A signal's definition, set by the deployment and never by a caller.

    `services` lists the services (or units, or for fleet scope the plane's own service) that it covers. Empty means
    all, distinguished by the label `by`. `query` is in the source's language and stays within its provider. `max_age_s`
    is at most 120. `series_vary` means that a drop in the number of series is normal, not data loss. `aggregated` means
    that each series of a per-replica signal is the mean of all replicas, not the value of one. `unaggregated` states
    the opposite. With neither, the sender decides: see `autoscaling.averages.is_pushed_mean`.
    """

    name: str
    kind: SignalKind
    unit: str
    scope: SignalScope
    aggregation: Aggregation
    source: str = ""  # a source of signals.yml, or "pushed"
    query: str = ""
    by: str = ""  # the label that carries the service's (or unit's) name
    age_of: str = ""  # a bare selector whose scrape times date the query's result
    max_age_s: float = AGE_MAX_S
    services: tuple[str, ...] = ()
    series_vary: bool = False
    aggregated: bool = False
    unaggregated: bool = False
    lookup: Lookup | None = None
    scrape: Scrape | None = None
    file: str = ""
    line: int = 0
