"""Scalar target tracking of one service over many ticks, for backtests.

It is about a hundred times faster than a one-row table, which takes 0.5 ms per tick, or 90 s for a month. Bounds,
sample counts, windows and floors come from the compiled table. Steps, rates, costs and window merging use the shared
functions. The formula, reason order and streak are duplicated, so change them together with `evaluate`; a test compares
the two on every feature.
"""

import math
from bisect import bisect_right
from collections.abc import Sequence
from typing import Final

from fleetwarden.domain.autoscaling.tracking.columns import BIG, Words, compile_blocks, near_of
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.autoscaling.tracking.state import BLIND_US, NOTHING_HIGH, NOTHING_LOW, merge_old
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.specs.scaling import ScalingBlock

_INF: Final = math.inf
NEARLY: Final = 1e-8  # relative distance from an edge beyond which no snapping applies
_BY_STATUS: Final = {
    Words.UNOBSERVED: Reason.SKIP_UNOBSERVED,
    Words.UNKNOWN: Reason.SKIP_UNKNOWN,
    Words.DOWN: Reason.SKIP_DOWN,
}
_KEEP: Final = frozenset((Reason.NOT_ASKED, Reason.WARMING, Reason.NO_NEWS))  # these imply nothing about load


class TickInput:
    """Scalar form of `Seen`, reused across ticks.

    `values`, `faults`, `again`, `per_replica` and `no_down` are per signal, in block order.
    """

    __slots__ = ("again", "current", "faults", "no_down", "per_replica", "reason", "status", "values", "youngest_us")

    def __init__(self, signals: int) -> None:
        self.current = 0
        self.status = Words.UNOBSERVED
        self.reason: Reason | None = None
        self.values: Sequence[float] = [math.nan] * signals
        self.faults: Sequence[int] = [1] * signals
        self.per_replica: Sequence[bool] = [False] * signals
        self.again: Sequence[bool] = [False] * signals
        self.no_down: Sequence[bool] = [False] * signals
        self.youngest_us: Micros = 2**63 - 1


# Combined result over all signals, as in `vectorized._Recommended`: count, asked, usable, news, again, missing,
# unasked, within, mixed.
type _Recommended = tuple[int, int, bool, bool, bool, bool, bool, bool, bool]


class _Peak:
    """Sliding window maximum, recomputed only when the current maximum expires."""

    __slots__ = ("_at", "_times", "_value", "_values", "_window_us")

    def __init__(self, times: list[Micros], window_us: Micros) -> None:
        """Create an empty window. The caller maintains `times`, the entries' ascending timestamps."""
        self._times, self._window_us = times, window_us
        self._values: list[int] = []
        self._value, self._at = -BIG, 0

    def at_least(self, value: int, now: Micros) -> int:
        """Return the maximum of `value` and the values in the window."""
        since = now - self._window_us
        if self._at <= since:
            if not self._window_us or not (known := self._values[bisect_right(self._times, since) :]):
                self._value = -BIG
                return value
            known.reverse()  # of equal values the newest lasts longest
            self._value = max(known)
            self._at = self._times[-1 - known.index(self._value)]
        return max(value, self._value)

    def append(self, at: Micros, value: int) -> None:
        self._values.append(value)
        if value >= self._value:
            self._value, self._at = value, at

    def join(self, place: int) -> None:
        """Merge an entry into its next, whose later date can bring its value back into the window."""
        value = self._values.pop(place)
        if value > self._values[place]:
            self._values[place] = value
            if value > self._value:
                self._value, self._at = value, self._times[place + 1]

    def drop_oldest(self) -> None:
        del self._values[0]


class ScalarTracker:
    """Tracking state of one service. `streak` and `count` are as in `TrackingState`."""

    __slots__ = (
        "_activation",
        "_affordable",
        "_behaved",
        "_block",
        "_down_samples",
        "_fresh",
        "_high",
        "_highs",
        "_longest_us",
        "_low",
        "_lower",
        "_lows",
        "_none_fresh",
        "_scheduled",
        "_several",
        "_sighted_at",
        "_sleeps",
        "_starts",
        "_table",
        "_targets",
        "_times",
        "_up_samples",
        "_upper",
        "_warmup_us",
        "count",
        "streak",
    )  # fmt: skip

    def __init__(self, block: ScalingBlock) -> None:
        self._table = table = compile_blocks([("", block)])
        self._block = block
        self._targets = tuple(float(target) for target in table.pair_target)
        self._low, self._high = int(table.low[0]), int(table.high[0])
        has_behavior = bool(table.with_behavior[0])
        self._behaved = has_behavior
        self._upper = 1.0 + float(table.upper_edge[0])
        self._lower = 1.0 - float(table.lower_edge[0])
        self._activation = float(table.activation[0])
        self._sleeps = self._low == 0 and self._activation > 0
        self._up_samples, self._down_samples = int(table.up_samples[0]), int(table.down_samples[0])
        self._warmup_us = int(table.warmup_us[0])
        self._longest_us = int(table.window_us[0])
        self._affordable = None if block.cost is None else block.cost.affordable
        self._scheduled = bool(table.scheduled)
        self.streak = self.count = 0
        self._several = len(block.signals) > 1
        self._fresh = self._none_fresh = [False] * len(block.signals)
        self._sighted_at: Micros = 0
        self._starts: list[Micros] = []
        self._times: list[Micros] = []
        self._highs = _Peak(self._times, int(table.down_window_us[0]))
        self._lows = _Peak(self._times, int(table.up_window_us[0]))  # negated, so that the lowest is the peak

    def begin_window(self, now: Micros, count: int) -> None:
        """Seed an empty stabilization window with the current count."""
        if self._longest_us:
            self._append(now, count, count)

    def consume(self) -> None:
        """Reset the streak after a change was applied."""
        self._reset_fresh()

    def floor(self, now: Micros) -> int:
        """The minimum count at this time, schedules included."""
        return int(self._table.floors(now)[0]) if self._scheduled else self._low

    def tick(self, seen: TickInput, now: Micros) -> tuple[int, int, Reason]:
        """Evaluate one tick, and return the desired count, the raw count and the reason.

        The result equals that of `evaluate` for a table of just this block.
        """
        found = self._recommend(seen)
        replicas, proposed, usable, has_new, _, missing, unqueried, _, _ = found
        stabilized = self._windowed(seen, found, now) if self._longest_us else proposed
        current = seen.current
        low = int(self._table.floors(now)[0]) if self._scheduled else self._low
        bounded = min(max(stabilized, low), self._high)
        direction = (bounded > current) - (bounded < current)
        measured = self._measured(seen) if self._several else None
        status = seen.status
        clear = has_new and seen.reason is None and (status is Words.UP or status is Words.DEGRADED)
        if not clear or self._warmup_us > seen.youngest_us or (direction < 0 and (missing or unqueried)):
            skip_reason = self._skip_reason(seen, found, direction)
            if skip_reason is not None:
                if skip_reason in _KEEP:
                    self._fresh = measured or self._fresh
                else:
                    self._reset_fresh()
                desired, skip_reason = self._into_bounds(seen, low, skip_reason)
                return desired, replicas if usable else current, skip_reason
        if direction == 0:
            if proposed < replicas and proposed == current < self._high:
                self._fresh = measured or self._fresh
                return current, replicas, Reason.NO_NEWS
            self._reset_fresh()
            return current, replicas, self._still(current, stabilized, found, low)
        outside = current < low or current > self._high
        if self._behaved and current and not self._low <= current <= self._high:
            bounded = low if current < low else self._high
        self._extend_streak(direction, grows=direction > 0 or outside, measured=measured)
        needed = 1 if outside else self._up_samples if direction > 0 else self._down_samples
        if self.count < needed:
            return current, replicas, Reason.STABILIZING
        if direction < 0:
            return self._down(current, bounded), replicas, Reason.SCALE_DOWN
        desired = self._up(current, bounded, low)
        return desired, replicas, Reason.SCALE_UP if desired != current else Reason.SKIP_COST

    def _into_bounds(self, seen: TickInput, low: int, skip_reason: Reason) -> tuple[int, Reason]:
        """Without samples, raise the count to its minimum, and under a `behavior` also lower it to its maximum."""
        current = seen.current
        if seen.reason is None and skip_reason in (Reason.SKIP_METRICS, Reason.BLOCKED_DOWN):
            if current < low:
                desired = self._up(current, low, low)
                return desired, Reason.SCALE_UP if desired != current else Reason.SKIP_COST
            if current > self._high and self._behaved:
                return self._high, Reason.SCALE_DOWN
        return current, skip_reason

    def _still(self, current: int, held: int, found: _Recommended, low: int) -> Reason:
        """Return the reason for not scaling when the recommendation equals the current count."""
        replicas, proposed, within = found[0], found[1], found[7]
        if current == self._high and held > self._high:
            return Reason.AT_MAX
        if current == low and held < low:
            return Reason.AT_MIN
        if held != proposed:
            return Reason.WINDOW
        if current == 0 and replicas == 0 and self._low == 0:
            return Reason.INACTIVE
        return Reason.DEADBAND if within else Reason.AT_TARGET

    def _extend_streak(self, direction: int, *, grows: bool, measured: list[bool] | None) -> None:
        """Extend the streak in this direction, if the sample qualifies."""
        grows = grows or measured is None or all(measured)
        self.count = (self.count if direction == self.streak else 0) + grows
        self.streak = direction
        if measured is not None:
            self._fresh = self._none_fresh if grows else measured

    def _reset_fresh(self) -> None:
        self.streak = self.count = 0
        self._fresh = self._none_fresh

    def _measured(self, seen: TickInput) -> list[bool]:
        """Return whether each signal has a new sample since the streak last grew or was reset."""
        return [
            fresh or (fault == 0 and not again)
            for fresh, fault, again in zip(self._fresh, seen.faults, seen.again, strict=True)
        ]

    def _up(self, current: int, bounded: int, floor: int) -> int:
        desired = max(floor, min(bounded, current + (BIG if self._behaved else self._block.up_step.of(current))))
        return desired if self._affordable is None else max(current, min(desired, self._affordable))

    def _down(self, current: int, bounded: int) -> int:
        return max(bounded, current - (BIG if self._behaved else self._block.down_step.of(current)))

    def _recommend(self, seen: TickInput) -> _Recommended:
        current = seen.current
        effective = current or 1
        lowest, highest = current * (self._lower - NEARLY), current * (self._upper + NEARLY)
        best, proposed, within = -1, -1, False
        usable = missing = unqueried = mixed = has_new = used = False
        for target, value, fault, each_replica, no_down, again in zip(
            self._targets, seen.values, seen.faults, seen.per_replica, seen.no_down, seen.again, strict=True
        ):
            mixed, used = mixed or each_replica, used or again
            if no_down or fault == 1:
                missing = True
            if fault:
                unqueried = unqueried or fault == 2
                continue
            if not 0.0 <= value < _INF:
                missing = True
                continue
            usable, has_new = True, has_new or not again
            total = value * effective if each_replica else value
            quotient = total / target
            if self._sleeps and total <= self._activation:
                count, near = 0, False
            elif current and lowest <= quotient <= highest and self._is_within_tolerance(quotient, current):
                count, near = current, True
            else:
                count, near = _ceil(quotient), False
            if count > best:
                best, within = count, near
            if again and count > current:
                count = current
            proposed = max(proposed, count)
        return max(best, 0), max(proposed, 0), usable, has_new, used, missing, unqueried, within, mixed

    def _is_within_tolerance(self, quotient: float, current: int) -> bool:
        """Whether the quotient is within the tolerance of the current count: scalar `within_edges`."""
        over, under = quotient - current * self._upper, current * self._lower - quotient
        return max(over, under) <= near_of(current)

    def _windowed(self, seen: TickInput, found: _Recommended, now: Micros) -> int:
        """Apply the stabilization window and record this tick's recommendation."""
        replicas, wanted, _, has_new, _, missing, _, _, _ = found
        times, current = self._times, seen.current
        stabilized = current
        if wanted > current:
            stabilized = max(current, -self._lows.at_least(-wanted, now))
        elif wanted < current:
            stabilized = min(current, self._highs.at_least(wanted, now))
        evaluated = seen.reason is None
        usable, blind = has_new and evaluated, seen.status is not Words.UNOBSERVED and (missing or not evaluated)
        highest, least = (replicas, replicas) if usable else (NOTHING_HIGH, NOTHING_LOW)
        if blind and now - self._sighted_at >= min(self._longest_us, BLIND_US):
            highest, least = max(highest, current), least if usable else current
        if usable and not blind:
            self._sighted_at = now
        self._append(now, highest, least)
        merge_old(self._starts, times, now, self._join)
        while times and now - times[0] >= self._longest_us:
            del self._starts[0], times[0]
            self._highs.drop_oldest()
            self._lows.drop_oldest()
        return stabilized

    def _append(self, at: Micros, high: int, low: int) -> None:
        self._starts.append(at)
        self._times.append(at)
        self._highs.append(at, high)
        self._lows.append(at, -low)

    def _join(self, place: int) -> None:
        self._highs.join(place)
        self._lows.join(place)

    def _skip_reason(self, seen: TickInput, found: _Recommended, direction: int) -> Reason | None:
        """Return a reason to skip: one set beforehand, or lack of evidence for this direction."""
        _, _, usable, has_new, used, missing, unqueried, _, mixed = found
        if seen.reason is not None:
            return seen.reason
        if seen.status in _BY_STATUS:
            return _BY_STATUS[seen.status]
        if not has_new:
            if used and not missing:
                return Reason.NO_NEWS
            return Reason.NOT_ASKED if unqueried and not missing and not usable else Reason.SKIP_METRICS
        if self._warmup_us > seen.youngest_us and mixed and direction != 0:
            return Reason.WARMING
        if direction < 0:
            if missing:
                return Reason.BLOCKED_DOWN
            if unqueried:
                return Reason.NOT_ASKED
        return None


def _ceil(quotient: float) -> int:
    """Round up one number that is 0 or more, or infinite, as `ceil_exact` does."""
    if quotient >= BIG:
        return BIG
    nearest = round(quotient)
    if nearest and abs(quotient - nearest) <= near_of(nearest):
        return nearest
    return math.ceil(quotient)
