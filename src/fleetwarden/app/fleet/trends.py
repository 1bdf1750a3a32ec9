"""The last day of replica counts and signal values, for the console's charts.

A value is recorded when it changes, and repeated every six hours, so an idle fleet causes almost no writes. Counts are
recorded by the plane that reconciles the service, and signals by the one that scales it. Samples are buffered, and
appended to the store as at most one row per service in five minutes. Of a signal, the peak and the last value of each
30 s are kept, and its value at each change of the counts, so that the chart shows the load behind a decision.
Long-term history belongs in Prometheus.
"""

import math
from collections import OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from threading import Lock

import structlog

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.fleet.status import FleetViews
from fleetwarden.controllers.autoscaler.report import ServiceEvaluation
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.console import ChartSegment, Sample
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
SPAN_S = 86_400
REPEAT_S = 6 * 3600
SIGNAL_EVERY_S = 30
FLUSH_EVERY_S = 30
SEGMENT_S = 300
KEPT_S = SPAN_S + REPEAT_S + 2 * SEGMENT_S  # includes the value at the left edge of a chart
BUFFERED_MAX = 600  # samples of one service, which matters while the store is unavailable
POINTS_MAX = 360  # of one series on a page
SERVICES_MAX = 500  # the first of the registry
VIEWED_MAX = 100  # further ones, most recently viewed
COUNTS = ("ready", "replicas")
Values = dict[str, float | None]


@dataclass(slots=True)
class _Track:
    """One service's latest sample of each series, each signal's changes since then, and what is not stored yet."""

    last: dict[str, Sample] = field(default_factory=dict)
    unstored: dict[str, list[Sample]] = field(default_factory=dict)
    buffered: deque[tuple[str, Sample]] = field(default_factory=lambda: deque(maxlen=BUFFERED_MAX))
    stored_at: float = -math.inf

    def record(self, now: float, values: Values) -> None:
        self.last = {series: sample for series, sample in self.last.items() if series in values}
        self.unstored = {series: changes for series, changes in self.unstored.items() if series in values}
        is_scaled = any(values[series] != self.last[series][1] for series in COUNTS if series in self.last)
        for series, value in values.items():
            at, before = self.last.get(series, (-math.inf, None))
            unstored = self.unstored.setdefault(series, [])
            if value != (unstored[-1][1] if unstored else before):
                unstored.append((now, value))
            if series in COUNTS or is_scaled or now - at >= SIGNAL_EVERY_S:
                self._buffer_changes(series, now)
            if value is not None and now - self.last.get(series, (now, None))[0] >= REPEAT_S:
                self.last[series] = now, value
                self.buffered.append((series, (now, value)))

    def _buffer_changes(self, series: str, now: float) -> None:
        """Buffer the peak among the series' changes, the fall from that peak and the last change, each at its time."""
        if not (changes := self.unstored.pop(series)):
            return
        peak = max(range(len(changes)), key=lambda place: changes[place][1] or 0)
        kept = dict.fromkeys((*changes[peak : peak + 2], changes[-1]))
        self.buffered.extend((series, sample) for sample in kept)
        self.last[series] = now, changes[-1][1]

    def pending(self) -> list[tuple[str, Sample]]:
        """The changes that are not buffered yet."""
        return [(series, sample) for series, changes in self.unstored.items() for sample in changes]


class Trends:
    """Records and serves the samples of the console's charts.

    `evaluation` gives the autoscaler's last evaluation of a service on this plane.
    """

    def __init__(
        self,
        clock: Clock,
        store: Store,
        configuration: ConfigurationSource,
        fleet: FleetViews,
        evaluation: Callable[[str], ServiceEvaluation | None],
    ) -> None:
        self._clock = clock
        self._store = store
        self._configuration = configuration
        self._fleet = fleet
        self._evaluation = evaluation
        self._lock = Lock()
        self._tracks: dict[str, _Track] = {}
        self._viewed: OrderedDict[str, None] = OrderedDict()
        self._flushed_at = clock.monotonic()

    def sample(self) -> None:
        """Sample each tracked service, and store the segments that are due."""
        services, now = self._configuration.current().last_good_fleet.services, self._now()
        with self._lock:
            names = [*islice(services, SERVICES_MAX), *(name for name in self._viewed if name in services)]
            self._tracks = {name: self._tracks.get(name) or _Track() for name in names}
            for name, track in self._tracks.items():
                track.record(now, self._own(name))
        if self._clock.monotonic() - self._flushed_at >= FLUSH_EVERY_S:
            self._flush(SEGMENT_S)

    def sample_load(self) -> None:
        """Sample the autoscaled services after each evaluation, so that no load behind a decision is missed."""
        services, now = self._configuration.current().last_good_fleet.services, self._now()
        with self._lock:
            for name, track in self._tracks.items():
                if name in services and services[name].scaling is not None:
                    track.record(now, self._own(name))

    def close(self) -> None:
        """Store what is buffered, and begin a gap in each series."""
        now = self._now()
        with self._lock:
            for track in self._tracks.values():
                track.buffered.extend([*track.pending(), *((series, (now, None)) for series in track.last)])
                track.last, track.unstored = {}, {}
        self._flush(0)

    def of(self, caller: Caller, name: str, span_s: int = SPAN_S) -> dict[str, list[Sample]]:
        """The samples of each series in the last `span_s`, oldest first and up to now. Raises StoreUnavailable."""
        require(caller, Role.VIEWER)
        now = self._now()
        with self._lock:
            self._viewed[name] = None
            self._viewed.move_to_end(name)
            if len(self._viewed) > VIEWED_MAX:
                self._viewed.popitem(last=False)
            track = self._tracks.setdefault(name, _Track())
            track.record(now, self._own(name))
            found = _by_series([*track.buffered, *track.pending()])
        for segment in self._store.read(lambda tx: tx.charts.of(name, int((now - KEPT_S) * SECOND))):
            for series, samples in segment.series.items():
                found[series] += samples
        for series, value in (self._counts(name) | self._signal_values(name)).items():
            found[series].append((now, value))
        return {series: _reduced(samples, now - span_s, lowest=series == "ready") for series, samples in found.items()}

    def counts(self, caller: Caller, names: Sequence[str]) -> dict[str, dict[str, list[Sample]]]:
        """All samples of these services' ready and total replicas, up to now. Raises StoreUnavailable."""
        require(caller, Role.VIEWER)
        now = self._now()
        with self._lock:
            found = {name: _by_series(self._tracks[name].buffered if name in self._tracks else ()) for name in names}
        since = int((now - KEPT_S) * SECOND)
        for segment in self._store.read(lambda tx: [each for name in names for each in tx.charts.of(name, since)]):
            for series in COUNTS:
                found[segment.service][series] += segment.series.get(series, ())
        return {
            name: {series: [*found[name][series], (now, value)] for series, value in self._counts(name).items()}
            for name in names
        }

    def _now(self) -> float:
        return round(self._clock.now() / SECOND, 1)

    def _own(self, name: str) -> Values:
        return (self._counts(name) if self._fleet.reconciles(name) else {}) | self._signal_values(name)

    def _counts(self, name: str) -> Values:
        seen = self._fleet.seen(name, self._clock.now())
        return dict.fromkeys(COUNTS) if seen is None else {"ready": seen.ready, "replicas": seen.total}

    def _signal_values(self, name: str) -> Values:
        """Return the service's last evaluated signal values, keyed by `name (unit)`, with bytes as MB."""
        evaluation, values = self._evaluation(name), Values()
        for signal in () if evaluation is None else evaluation.signals:
            if (value := signal.get("value")) is not None:
                unit, value = ("MB", value / 1e6) if signal.get("unit") == "bytes" else (signal.get("unit"), value)
                values[f"{signal['signal']} ({unit or 'value'})"] = float(f"{value:.4g}")
        if evaluation is not None and (track := self._tracks.get(name)):  # a signal without a value leaves a gap
            return {series: None for series in track.last if series not in COUNTS} | values
        return values

    def _flush(self, age_s: float) -> None:
        now, self._flushed_at = self._now(), self._clock.monotonic()
        with self._lock:
            due = {
                name: (track, list(track.buffered))
                for name, track in self._tracks.items()
                if track.buffered and abs(now - track.stored_at) >= age_s
            }
        if not due:
            return

        def append(tx: Tx) -> None:
            for name, (_, samples) in due.items():
                tx.charts.add(
                    ChartSegment(service=name, starts_at=_segment_start(samples, tx), series=_by_series(samples))
                )
            tx.charts.prune(int((now - KEPT_S) * SECOND))

        try:
            self._store.transact("charts", append)
        except FleetError as error:
            log.warning("chart samples not stored", error=str(error))
            return
        with self._lock:
            for track, samples in due.values():
                track.stored_at, stored = now, set(samples)
                track.buffered = deque((each for each in track.buffered if each not in stored), BUFFERED_MAX)


def _segment_start(samples: list[tuple[str, Sample]], tx: Tx) -> int:
    """Return the time of the first sample, with the transaction's microseconds to keep planes' rows apart."""
    return int(samples[0][1][0]) * SECOND + tx.now() % SECOND


def _by_series(samples: Iterable[tuple[str, Sample]]) -> defaultdict[str, list[Sample]]:
    found = defaultdict[str, list[Sample]](list)
    for series, sample in samples:
        found[series].append(sample)
    return found


def _reduced(samples: list[Sample], since: float, *, lowest: bool) -> list[Sample]:
    """Return the samples from `since` on, thinned if there are too many.

    Each interval then keeps its extreme and its last sample.
    """
    ordered = sorted(samples, key=lambda sample: sample[0])
    earlier = [value for at, value in ordered if at < since]
    shown = [(since, value) for value in earlier[-1:]] + ordered[len(earlier) :]
    if len(shown) <= POINTS_MAX:
        return shown
    width = (shown[-1][0] - shown[0][0]) / (POINTS_MAX // 2 - 1) or 1
    intervals: Mapping[int, list[Sample]] = defaultdict(list)
    for sample in shown:
        intervals[int((sample[0] - shown[0][0]) / width)].append(sample)
    extreme = min if lowest else max
    return [
        sample
        for members in intervals.values()
        for sample in dict.fromkeys((extreme(members, key=lambda each: each[1] or 0), members[-1]))
    ]
