"""Columnar data for target tracking: compiled blocks, tick inputs and verdicts.

A row is a service, and a pair is one of its signals. Tables are compiled once per configuration change. Each tick fills
`Seen` and reads `Verdicts`.
"""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final

import numpy as np
from numpy.typing import NDArray

from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.specs.scaling import ScalingBlock

SNAP: Final = 0.999_999e-9  # rounding tolerance: just under one in the tenth significant digit
BIG: Final = 2**31 - 1
_UNITS: Final[list[int]] = [10**power for power in range(10)]
_DECADES: Final = np.array(_UNITS, np.float64)

Ints = NDArray[np.int64]
Floats = NDArray[np.float64]
Bools = NDArray[np.bool_]


class Words(IntEnum):
    """Observed service status, encoded for a column."""

    UNOBSERVED = 0
    UNKNOWN = 1
    DOWN = 2
    DEGRADED = 3
    UP = 4


@dataclass(slots=True, frozen=True)
class BlockTable:
    """Compiled blocks: one row a service, one entry in the pair columns for each of its signals."""

    names: tuple[str, ...]
    blocks: tuple[ScalingBlock, ...]
    low: Ints
    high: Ints
    up_samples: Ints
    down_samples: Ints
    window_us: Ints  # the longer of both directions; 0 = none
    up_window_us: Ints
    down_window_us: Ints
    up_step: Ints
    down_step: Ints
    up_percent: Bools
    down_percent: Bools
    with_behavior: Bools
    upper_edge: Floats  # tolerance or deadband above and below the target
    lower_edge: Floats
    activation: Floats
    sleeps: Bools  # stays at zero until demand exceeds the activation threshold
    warmup_us: Ints
    poll_s: Floats
    costed: Bools
    pair_row: Ints  # row of each pair, ascending
    pair_start: Ints  # first pair of each row
    pair_target: Floats
    pair_signal: tuple[str, ...]
    single: bool  # every service has exactly one signal: pairs and rows are the same
    scheduled: tuple[int, ...]  # rows with floors by the time of day
    index: dict[str, int] = field(default_factory=dict)

    def __len__(self) -> int:
        return len(self.names)

    def pairs_of(self, row: int) -> slice:
        """Return the slice of a row's pairs."""
        last = int(self.pair_start[row + 1]) if row + 1 < len(self) else len(self.pair_row)
        return slice(int(self.pair_start[row]), last)

    def floors(self, now: Micros) -> Ints:
        """The lowest count of each row at `now`."""
        if not self.scheduled:
            return self.low
        low = self.low.copy()
        for row in self.scheduled:
            for schedule in self.blocks[row].schedules:
                if schedule.window.is_open(now):
                    low[row] = max(low[row], schedule.min)
        return low


@dataclass(slots=True)
class Seen:
    """One tick's inputs, by row and by pair.

    `reason` is a Reason to skip the row, or 255. `fault` is per pair: 0 usable, 1 missing, 2 not queried. `youngest_us`
    is the newest replica's age, for warm-up.
    """

    current: Ints
    ready: Ints
    existing: Ints
    status: NDArray[np.uint8]
    reason: NDArray[np.uint8]
    value: Floats
    per_replica: Bools
    fault: NDArray[np.uint8]
    no_down: Bools  # by pair: usable, but not for scaling down (too few series, or another version)
    again: Bools  # by pair: usable, and used by an earlier tick already
    youngest_us: Ints
    floor: Ints  # a minimum for this tick only, such as the fallback for a lost signal

    def floors(self, table: BlockTable, now: Micros) -> Ints:
        """Return the lowest count of each row in this tick."""
        return np.maximum(table.floors(now), self.floor)

    @classmethod
    def blank(cls, table: BlockTable) -> Seen:
        """Return columns with no observations."""
        rows, pairs = len(table), len(table.pair_row)
        return cls(
            current=np.zeros(rows, np.int64),
            ready=np.zeros(rows, np.int64),
            existing=np.zeros(rows, np.int64),
            status=np.zeros(rows, np.uint8),
            reason=np.full(rows, 255, np.uint8),
            value=np.full(pairs, np.nan),
            per_replica=np.zeros(pairs, np.bool_),
            fault=np.ones(pairs, np.uint8),
            no_down=np.zeros(pairs, np.bool_),
            again=np.zeros(pairs, np.bool_),
            floor=np.zeros(rows, np.int64),
            youngest_us=np.full(rows, np.iinfo(np.int64).max, np.int64),
        )


@dataclass(slots=True)
class Verdicts:
    """One tick's results.

    `desired` is the count to propose, or else the current one. `raw` is the unconstrained recommendation. `count` is
    the number of consecutive samples in its direction, and `pressure` the highest ratio of value to target.
    """

    desired: Ints
    raw: Ints
    reason: NDArray[np.uint8]
    streak: NDArray[np.int8]
    count: Ints
    pressure: Floats
    winner: Ints  # the pair that decided; -1 = none

    def moving(self) -> Ints:
        """Return the rows that should scale."""
        return np.flatnonzero(self.reason <= Reason.SCALE_DOWN)


def compile_blocks(services: Sequence[tuple[str, ScalingBlock]]) -> BlockTable:
    """Compile these services' blocks, in order. Call it per configuration change, not per tick."""
    names = tuple(name for name, _ in services)
    blocks = tuple(block for _, block in services)
    rows: list[int] = []
    starts: list[int] = []
    targets: list[float] = []
    signals: list[str] = []
    for row, block in enumerate(blocks):
        starts.append(len(rows))
        for signal in block.signals:
            rows.append(row)
            targets.append(signal.target)
            signals.append(signal.signal)

    def ints(values: Sequence[int]) -> Ints:
        return np.array(values, np.int64)

    up_window, down_window = zip(*map(_windows, blocks), strict=True) if blocks else ((), ())
    behaviors = [spec.behavior for spec in blocks]
    return BlockTable(
        names=names,
        blocks=blocks,
        low=ints([spec.min for spec in blocks]),
        high=ints([spec.max for spec in blocks]),
        up_samples=ints([1 if spec.behavior else spec.up_samples for spec in blocks]),
        down_samples=ints([1 if spec.behavior else spec.down_samples for spec in blocks]),
        window_us=ints([max(pair) for pair in zip(up_window, down_window, strict=True)]),
        up_window_us=ints(up_window),
        down_window_us=ints(down_window),
        up_step=ints([spec.up_step.amount for spec in blocks]),
        down_step=ints([spec.down_step.amount for spec in blocks]),
        up_percent=np.array([spec.up_step.percent for spec in blocks], np.bool_),
        down_percent=np.array([spec.down_step.percent for spec in blocks], np.bool_),
        with_behavior=np.array([behavior is not None for behavior in behaviors], np.bool_),
        upper_edge=np.array(
            [spec.behavior.up.tolerance if spec.behavior else spec.deadband for spec in blocks], np.float64
        ),
        lower_edge=np.array(
            [spec.behavior.down.tolerance if spec.behavior else spec.deadband for spec in blocks], np.float64
        ),
        activation=np.array([spec.activation for spec in blocks], np.float64),
        sleeps=np.array([spec.min == 0 and spec.activation > 0 for spec in blocks], np.bool_),
        poll_s=np.array([block.poll_s for block in blocks], np.float64),
        warmup_us=ints([round(spec.warmup_s * 1e6) for spec in blocks]),
        costed=np.array([spec.cost is not None for spec in blocks], np.bool_),
        pair_row=ints(rows),
        pair_start=ints(starts),
        pair_target=np.array(targets, np.float64),
        pair_signal=tuple(signals),
        single=rows == list(range(len(blocks))),
        scheduled=tuple(row for row, spec in enumerate(blocks) if spec.schedules),
        index={name: row for row, name in enumerate(names)},
    )


def _windows(block: ScalingBlock) -> tuple[int, int]:
    if block.behavior is not None:
        return block.behavior.up.window_s * 1_000_000, block.behavior.down.window_s * 1_000_000
    window = round(block.window_s * 1e6)
    return window, window


def ceil_exact(quotient: Floats) -> Ints:
    """Round up, snapping near-integers (see `near_of`) and clamping to [0, BIG]. NaN gives 0.

    Floating-point error must not add a replica: 3 x 60 / 60 is 3.
    """
    bounded = np.fmax(quotient, 0.0)  # fmax ignores NaN
    np.minimum(bounded, float(BIG), out=bounded)
    nearest = np.rint(bounded)
    distance = np.abs(bounded - nearest)
    result: Ints = np.ceil(bounded).astype(np.int64)
    close = np.flatnonzero((distance > 0) & (distance <= SNAP * np.maximum(nearest, 1.0)))  # snap candidates
    snapped = close[
        (distance[close] <= _snap_tolerance(nearest[close])) & (nearest[close] > 0)
    ]  # any load needs a replica
    result[snapped] = nearest[snapped].astype(np.int64)
    return result


def within_edges(quotient: Floats, current: Floats, lower: Floats, upper: Floats) -> Bools:
    """Whether a quotient is within `1 - lower` to `1 + upper` times the current count (at least 1).

    The edges are inclusive, with a tolerance of `near_of(current)`.
    """
    over, under = quotient - current * (1.0 + upper), current * (1.0 - lower) - quotient
    beyond = np.maximum(over, under)
    within: Bools = beyond <= 0
    close = np.flatnonzero((beyond > 0) & (beyond <= SNAP * current))
    within[close] = beyond[close] <= _snap_tolerance(current[close])
    return within


def near_of(whole: float) -> float:
    """Return the snap tolerance of an integer in [0, BIG].

    It is just under one in the tenth significant digit: 1e-9 for 0 to 9, 1e-8 for 10 to 99.
    """
    return SNAP * _UNITS[bisect_right(_UNITS, max(whole, 1)) - 1]


def _snap_tolerance(whole: Floats) -> Floats:
    """Return how close a quotient must be to each whole number to snap to it: vectorised `near_of`."""
    near: Floats = SNAP * _DECADES[np.searchsorted(_DECADES, np.maximum(whole, 1.0), side="right") - 1]
    return near
