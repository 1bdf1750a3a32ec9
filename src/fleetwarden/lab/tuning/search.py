"""Find the cheapest settings that keep the shortfall of a period within an aim.

A *shape* is everything but the target. Each shape gets the highest target that meets the aim, by bisection.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

import numpy as np

from fleetwarden.domain.identifiers import SECOND
from fleetwarden.lab.tuning.demand import DAY, Demand, Floats, Period, rolling
from fleetwarden.lab.tuning.settings import Settings, hours_of

WINDOWS_S: Final = (60, 120, 300, 600, 900, 1800, 2700, 3600)
TOLERANCES: Final = (0.1, 0.2, 0.4)
QUANTILES: Final = (0.1, 0.25, 0.5, 0.65, 0.8, 0.9, 0.95, 0.98, 0.99, 0.995, 0.999)  # of the load, as minimums
FIXED_SHARES: Final = (0.5, 0.65, 0.8, 0.9, 1.0)  # of the count that needs no scaling, likewise
HOURLY_QUANTILES: Final = (0.5, 0.8, 0.95, 0.99)
LEAD_MINUTES_MAX: Final = 55
UTILIZATION_MIN: Final = 0.02
BISECTIONS: Final = 10  # the target is then within 0.4 %
SAME_COST: Final = 1.01  # within this factor of the cheapest, the longest window wins
CHANGES_PER_DAY_MAX: Final = 300  # each one is a decision, a start or a stop


@dataclass(frozen=True, slots=True)
class Search:
    """A search for the cheapest settings whose shortfall in `period` is within `aim`.

    `base` has the bounds, the zone and the highest utilization.
    """

    demand: Demand
    period: Period
    aim: float
    base: Settings

    def fixed_count(self) -> int:
        """The fewest replicas that meet the aim without scaling."""
        load = self.demand.load[self.demand.ticks(self.period)]
        low, high = 0, math.ceil(load.max())
        while low < high:
            middle = (low + high) // 2
            enough = np.maximum(load - middle, 0).sum() <= self.aim * load.sum()
            low, high = (low, middle) if enough else (middle + 1, high)
        return low

    def plain(self) -> Settings:
        """The best settings without schedules. The aim must be within reach of `base.max`."""
        load, base = self.demand.load[self.demand.ticks(self.period)], self.base
        fixed = replace(base, min=max(base.min, self.fixed_count()), window_s=WINDOWS_S[-1])
        counts = {base.min, *map(math.ceil, (*np.quantile(load, QUANTILES), *np.multiply(FIXED_SHARES, fixed.min)))}
        minimums = sorted(count for count in counts if base.min <= count <= fixed.min)
        return self._best([replace(base, min=count) for count in minimums]) or fixed

    def scheduled(self) -> Settings | None:
        """The best settings with a minimum for each hour of the day."""
        part = self.demand.ticks(self.period)
        load, hours = self.demand.load[part], hours_of(self.demand.times, self.base.zone)[part]
        if len(np.unique(hours)) < 24:
            return None
        by_hour = np.array([np.quantile(load[hours == hour], HOURLY_QUANTILES) for hour in range(24)])
        profiles = np.clip(np.ceil(by_hour.T), self.base.min, self.base.max).astype(int).tolist()
        lead_s = (self.demand.startup / load.shape[1] + 1) * self.demand.tick_us / SECOND
        lead = min(5 * math.ceil(lead_s / 300), LEAD_MINUTES_MAX)
        shapes = [replace(self.base, min=min(hourly), hourly=tuple(hourly), lead_minutes=lead) for hourly in profiles]
        return self._best([shape for shape in shapes if max(shape.hourly) > shape.min])

    def with_target(self, shape: Settings) -> Settings | None:
        """Return `shape` with the highest target that meets the aim, or None if no target does."""

        def meets(utilization: float) -> bool:
            counts = replace(shape, utilization=utilization).counts(self.demand)
            return self.demand.score(counts, self.period).shortfall <= self.aim

        found = _bisect_utilization(meets, self.base.utilization)
        return None if found is None else replace(shape, utilization=found)

    def with_tolerance(self, settings: Settings) -> Settings:
        """The cheapest of these settings and their variants with a scale-down tolerance."""
        best, cost = settings, self.demand.score(settings.counts(self.demand), self.period).replica_hours
        for tolerance in TOLERANCES:
            if (variant := self.with_target(replace(settings, tolerance=tolerance))) is None:
                break
            score = self.demand.score(variant.counts(self.demand), self.period)
            if score.replica_hours * SAME_COST >= cost:
                break
            best, cost = variant, score.replica_hours
        return best

    def _best(self, minimums: Sequence[Settings]) -> Settings | None:
        found = [entry for shape in minimums for entry in self._by_window(shape)]
        cheapest = min((cost for cost, _ in found), default=0.0)
        near = [settings for cost, settings in found if cost <= cheapest * SAME_COST]
        return max(near, key=lambda settings: (settings.window_s, -settings.min), default=None)

    def _by_window(self, shape: Settings) -> Iterator[tuple[float, Settings]]:
        """Yield each window's best settings with their mean count, unless they change it too often."""
        demand, part = self.demand, self.demand.ticks(self.period)
        floors = shape.floors(demand)
        ready_floors = [ready[part] for _, ready in demand.serving(floors)]
        for window_s in WINDOWS_S:
            settings = replace(shape, window_s=window_s)
            peak = rolling(np.maximum, demand.seen, settings.window_ticks(demand))
            if (utilization := self._highest_utilization(peak, ready_floors)) is not None:
                counts = np.clip(np.ceil(peak / utilization), floors, shape.max)[part]
                if (np.diff(counts) != 0).mean() * DAY / demand.tick_us <= CHANGES_PER_DAY_MAX:
                    yield float(counts.mean()), replace(settings, utilization=utilization)

    def _highest_utilization(self, peak: Floats, ready_floors: Sequence[Floats]) -> float | None:
        """Return the highest utilization that meets the aim, as `with_target` does without a tolerance.

        Rounding commutes with the windows, so the same windows serve all targets.
        """
        part, high, exposed = self.demand.ticks(self.period), self.base.max, []
        load = self.demand.load[part]
        for (weight, peaks), lows in zip(self.demand.serving(peak), ready_floors, strict=True):
            risky = load > np.clip(np.ceil(peaks[part] / self.base.utilization), lows, high)  # at the highest target
            exposed.append((weight, load[risky], peaks[part][risky], lows[risky]))
        allowed = self.aim * load.sum()

        def meets(utilization: float) -> bool:
            lost = sum(
                weight * np.maximum(needed - np.clip(np.ceil(peaks / utilization), lows, high), 0).sum()
                for weight, needed, peaks, lows in exposed
            )
            return bool(lost <= allowed)

        return _bisect_utilization(meets, self.base.utilization)


def _bisect_utilization(meets: Callable[[float], bool], high: float) -> float | None:
    """The highest utilization up to `high` that meets the aim, or None."""
    if meets(high):
        return high
    low, found = UTILIZATION_MIN, None
    for _ in range(BISECTIONS):
        middle = math.sqrt(low * high)
        if meets(middle):
            low = found = middle
        else:
            high = middle
    return found
