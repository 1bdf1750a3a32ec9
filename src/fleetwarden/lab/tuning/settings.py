"""The settings that `tune` searches, as a `scaling:` block and as a fast model of it.

The model only guides the search. Every reported figure comes from the autoscaler's own code, and a test compares them.
"""

import math
from collections import deque
from dataclasses import dataclass
from datetime import UTC, datetime, tzinfo
from itertools import groupby

import numpy as np
from numpy.typing import NDArray

from fleetwarden.domain.identifiers import SECOND, JsonValue
from fleetwarden.lab.tuning.demand import Demand, Floats, rolling

_QUARTER_HOUR = 900 * SECOND  # every zone's offset is a multiple of it


def hours_of(times: NDArray[np.int64], zone: tzinfo) -> NDArray[np.int64]:
    """The local hour of each time."""
    quarters, places = np.unique(times // _QUARTER_HOUR, return_inverse=True)
    return np.array([datetime.fromtimestamp(900 * quarter, zone).hour for quarter in quarters.tolist()])[places]


@dataclass(frozen=True, slots=True)
class Settings:
    """One candidate set of scaling settings.

    `utilization` is the target as a share of a replica's capacity. `hourly` has a minimum per hour, or is empty. Each
    minimum begins `lead_minutes` early, so that its replicas are ready on the hour. Growth is unlimited, unless `hpa`
    selects HPA's default rate and applies the tolerance in both directions.
    """

    min: int
    max: int
    utilization: float = 1.0
    window_s: int = 300
    tolerance: float = 0.0
    hourly: tuple[int, ...] = ()
    lead_minutes: int = 0
    zone: tzinfo = UTC
    hpa: bool = False

    def keys(self) -> dict[str, JsonValue]:
        """Return these settings as `scaling:` keys, without `max` and the signal's keys."""
        behavior: JsonValue = {
            "scaleUp": {"tolerance": 0, "policies": [{"type": "Pods", "value": self.max, "periodSeconds": 15}]},
            "scaleDown": {"tolerance": self.tolerance or 0, "stabilizationWindowSeconds": self.window_s},
        }
        keys: dict[str, JsonValue] = {"min": self.min, "cooldown_s": 0, "behavior": {} if self.hpa else behavior}
        schedules, start = [], 0
        for count, hours in groupby(self.hourly):
            end = start + len(list(hours))
            if count > self.min:
                hour, minute = divmod((60 * start - self.lead_minutes) % 1440, 60)
                window = {"hours": f"{hour:02}:{minute:02}-{end:02}:00", "zone": str(self.zone)}
                schedules.append({"window": window, "min": count})
            start = end
        return keys | ({"schedules": schedules} if schedules else {})

    def floors(self, demand: Demand) -> Floats:
        """Return the minimum replica count at each tick."""
        if not self.hourly:
            return np.full(len(demand.times), float(self.min))
        hourly, soon = np.array(self.hourly, np.float64), demand.times + self.lead_minutes * 60 * SECOND
        floors = np.maximum(hourly[hours_of(demand.times, self.zone)], hourly[hours_of(soon, self.zone)])
        return np.maximum(floors, self.min)

    def window_ticks(self, demand: Demand) -> int:
        return max(1, math.ceil(self.window_s * SECOND / demand.tick_us))

    def counts(self, demand: Demand) -> Floats:
        """Return the modelled replica count after each tick."""
        wanted, floors = demand.seen / self.utilization, self.floors(demand)
        if self.hpa or self.tolerance:
            return self._simulate_counts(wanted, floors, self.window_ticks(demand))
        return np.clip(np.ceil(rolling(np.maximum, wanted, self.window_ticks(demand))), floors, self.max)

    def _simulate_counts(self, wanted: Floats, floors: Floats, span: int) -> Floats:
        lower, upper = 1 - self.tolerance, 1 + (self.tolerance if self.hpa else 0)
        count, counts, high, limited = min(max(math.ceil(wanted[0]), floors[0]), self.max), [], self.max, self.hpa
        window: deque[tuple[int, float]] = deque()  # recommendations, descending
        for tick, (exact, advice, floor) in enumerate(
            zip(wanted.tolist(), np.ceil(wanted).tolist(), floors.tolist(), strict=True)
        ):
            recommended = count if count * lower <= exact <= count * upper else advice
            while window and window[-1][1] <= recommended:
                window.pop()
            window.append((tick, recommended))
            if window[0][0] <= tick - span:
                window.popleft()
            if recommended > count:
                count = min(recommended, high, max(count + 4, 2 * count) if limited else high)
            elif window[0][1] < count:
                count = window[0][1]
            count = max(count, floor)
            counts.append(count)
        return np.array(counts, np.float64)
