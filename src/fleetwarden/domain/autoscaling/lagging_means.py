"""Keep a mean that still describes fewer replicas from being multiplied by the new count.

A mean such as `avg(rate(…[1m]))` falls only gradually after a scale-up. Until its range has passed, it proves no more
load than its value times the lowest count within that range.
"""

import re
from collections.abc import Container
from functools import lru_cache
from typing import Final, NamedTuple

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.signals.model import Definition, Pair, Sample

DEFAULT_LAG_S: Final = 60  # of a signal whose range is unknown: a pushed one, or a recording rule
_RANGE: Final = re.compile(r"\[\s*((?:\d+(?:ms|[smhd]))+)\s*[]:]")
_SECONDS: Final = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86_400}


class _Period(NamedTuple):
    """A time with one count of replicas, and the highest total load that it has proven."""

    replicas: int
    load: float
    ended_at: Micros | None = None


class LaggingMeans:
    """Remembers the recent replica counts behind each signal. They are in memory, so a new plane starts afresh."""

    def __init__(self) -> None:
        self._periods: dict[Pair, list[_Period]] = {}

    def keep_only(self, pairs: Container[Pair]) -> None:
        self._periods = {pair: periods for pair, periods in self._periods.items() if pair in pairs}

    def bounded(self, sample: Sample, definition: Definition | None, replicas: int, now: Micros) -> float:
        """Return the mean over the `replicas` that report now, limited to the load that is proven."""
        if not replicas:
            return sample.value
        pair = Pair(service=sample.service, signal=sample.signal)
        *earlier, current = self._periods.get(pair) or [_Period(replicas, 0.0)]
        if current.replicas != replicas:
            earlier.append(current._replace(ended_at=now))
        range_start = sample.observed_at - lag_of("" if definition is None else definition.query)
        earlier = [period for period in earlier if (period.ended_at or 0) > range_start]
        proven = sample.value * min([replicas, *(period.replicas for period in earlier)])
        self._periods[pair] = [*earlier, _Period(replicas, proven)]
        if all(period.replicas >= replicas for period in earlier):
            return sample.value
        return min(sample.value, max([proven, *(period.load for period in earlier)]) / replicas)


@lru_cache(maxsize=4096)
def lag_of(query: str) -> Micros:
    """Return the longest range in a PromQL query."""
    ranges_s = (
        sum(int(count) * _SECONDS[unit] for count, unit in re.findall(r"(\d+)(\D+)", text))
        for text in _RANGE.findall(query)
    )
    return round(max(ranges_s, default=DEFAULT_LAG_S) * SECOND)
