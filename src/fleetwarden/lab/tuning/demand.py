"""A recorded load as the autoscaler would meet it, and the score of the counts that it chooses.

A row's value lasts until the next row. A tick sees the load of just before it, so a rise is always noticed late. A
replica costs from the tick that requests it and serves once it has started. Load above the ready replicas is lost, not
queued.
"""

import math
from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.lab.recordings import TICKS_MAX, Ticks

DAY: Final[Micros] = 86_400 * SECOND
SLICES_MAX: Final = 4  # per tick, for a recording that is finer than the ticks

Floats = NDArray[np.float64]
Period = tuple[Micros, Micros]  # from, and up to


@dataclass(frozen=True, slots=True)
class Score:
    """The cost and quality of a series of replica counts. `shortfall` is the share of unserved load."""

    replica_hours: float
    shortfall: float
    changes_per_day: float


@dataclass(frozen=True, slots=True)
class Demand:
    """Load in replicas at full capacity.

    Per tick, `samples` is what the autoscaler reads (NaN in a gap) and `seen` the same with gaps bridged. `load` has a
    row per tick and a column per slice of it. `startup` is the start-up time in slices.
    """

    times: NDArray[np.int64]
    tick_us: Micros
    samples: Floats
    seen: Floats
    load: Floats
    startup: float

    def ticks(self, period: Period) -> slice:
        first, last = np.searchsorted(self.times, period)
        return slice(int(first), int(last))

    def serving(self, counts: Floats) -> list[tuple[float, Floats]]:
        """The ready replicas per slice, each with its weight: a start-up can end in the middle of a slice."""
        whole, part = int(self.startup), self.startup % 1
        spread = np.repeat(counts, self.load.shape[1])
        weighted = ((1 - part, whole + 1), (part, whole + 2))
        return [
            (weight, rolling(np.minimum, spread, span).reshape(self.load.shape)) for weight, span in weighted if weight
        ]

    def score(self, counts: Floats, period: Period) -> Score:
        """Score a count per tick."""
        part = self.ticks(period)
        load, kept = self.load[part], counts[part]
        lost = sum(weight * np.maximum(load - ready[part], 0).sum() for weight, ready in self.serving(counts))
        return Score(
            replica_hours=float(kept.sum()) * self.tick_us / (3600 * SECOND),
            shortfall=float(lost / (load.sum() or 1)),
            changes_per_day=int(np.count_nonzero(np.diff(kept))) * DAY / (max(len(kept), 1) * self.tick_us),
        )


def demand_of(rows: Ticks, load: Floats, tick_us: Micros, startup_s: float) -> Demand:
    """Spread the `load` of each row over ticks. Raises Misconfigured if there would be too many."""
    count = math.ceil((int(rows.times[-1] - rows.times[0]) + rows.step_us) / tick_us)
    if count > TICKS_MAX:
        raise Misconfigured(
            f"the recording would be {count:,} ticks; at most {TICKS_MAX:,} can be replayed",
            hint="use a shorter recording or a longer --every",
        )
    slices = min(math.ceil(tick_us / rows.step_us), SLICES_MAX)
    times = rows.times[0] + np.arange(count, dtype=np.int64) * tick_us
    moments = times[:, None] + np.arange(slices) * (tick_us // slices)
    samples = load[np.maximum(np.searchsorted(rows.times, times, side="left") - 1, 0)]
    latest = np.maximum.accumulate(np.where(np.isnan(samples), 0, np.arange(count)))
    return Demand(
        times=times,
        tick_us=tick_us,
        samples=samples,
        seen=np.nan_to_num(samples[latest]),
        load=np.nan_to_num(load[np.searchsorted(rows.times, moments, side="right") - 1]),
        startup=startup_s * SECOND * slices / tick_us,
    )


def rolling[T: (np.float64, np.int64)](combine: np.ufunc, values: NDArray[T], span: int) -> NDArray[T]:
    """Return the rolling maximum or minimum over each value and the `span` - 1 values before it."""
    result, covered = values.copy(), 1
    while covered < min(span, len(values)):
        shift = min(covered, span - covered)
        result[shift:] = combine(result[shift:], result[:-shift])
        covered += shift
    return result
