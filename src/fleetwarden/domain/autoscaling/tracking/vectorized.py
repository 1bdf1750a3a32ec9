"""Vectorised target tracking for the whole fleet.

A single service is evaluated as a one-row table, by the same code. Per-service objects are built only for services that
scale. A missing or invalid value causes no scaling and affects no other row. Time and state are arguments, and the
state is updated in place.

The formula (published with the reference controller) is desired = ceil(effective_current x per_replica / target), where
effective_current = max(current, 1) and a fleet total is first divided by effective_current. Without `behavior` the
order is recommendation, stabilization window, bounds, deadband, streak, step cap; cooldown comes from the ledger. With
it, the order is HPA's: tolerance, windows, bounds, then the rate limits in `recommendation.with_rates`.
"""

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from fleetwarden.domain.autoscaling.tracking.columns import (
    BlockTable,
    Bools,
    Floats,
    Ints,
    Seen,
    Verdicts,
    Words,
    ceil_exact,
    within_edges,
)
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.autoscaling.tracking.state import TrackingState
from fleetwarden.domain.identifiers import Micros

OPEN = 255  # no reason yet
_KEEPS = np.zeros(256, np.bool_)  # by reason: whether it implies nothing about load
_KEEPS[[Reason.NOT_ASKED, Reason.WARMING, Reason.NO_NEWS]] = True


@dataclass(slots=True)
class _Recommended:
    """Per-row recommendation over all usable signals, with signal flags.

    `count` combines all signals. `asked` is the same, except that reused samples cannot raise the count.
    """

    count: Ints
    asked: Ints
    usable: Bools  # at least one
    missing: Bools  # at least one is not usable
    unasked: Bools  # at least one was not queried
    news: Bools  # at least one usable sample is newer than what earlier ticks used
    again: Bools  # at least one was used by an earlier tick
    within: Bools  # the deciding signal lies within its deadband or tolerance
    mixed: Bools  # at least one is an average over replicas
    pressure: Floats
    winner: Ints


def new_memory(table: BlockTable) -> TrackingState:
    """Return empty tracking state for this table."""
    return TrackingState(len(table.pair_row), table.window_us)


def evaluate(table: BlockTable, seen: Seen, memory: TrackingState, now: Micros) -> Verdicts:
    """Evaluate one tick for all rows, and return their verdicts.

    Rows with a preset `reason` keep it. An unusable sample resets its row's streak; a sample that was not queried or
    was already used leaves the streak unchanged.
    """
    found = _recommend(table, seen)
    stabilized = _windowed(table, seen, memory, found, now)
    return _decide(table, seen, memory, found, stabilized, now)


def _recommend(table: BlockTable, seen: Seen) -> _Recommended:
    """Apply the formula to each pair, and take each row's maximum over usable pairs."""
    row = slice(None) if table.single else table.pair_row  # a slice is a view: nothing is copied
    current = seen.current[row]
    effective = np.maximum(current, 1).astype(np.float64)
    with np.errstate(all="ignore"):
        usable = (seen.fault == 0) & np.isfinite(seen.value) & (seen.value >= 0)
        total = np.where(seen.per_replica, seen.value * effective, seen.value)
        per_replica = np.where(seen.per_replica, seen.value, seen.value / effective)
        quotient = total / table.pair_target
        count = ceil_exact(quotient)
        ratio = per_replica / table.pair_target
        within = within_edges(quotient, effective, table.lower_edge[row], table.upper_edge[row]) & (current > 0)
        asleep = table.sleeps[row] & (total <= table.activation[row])
    np.copyto(count, current, where=within)
    count[asleep] = 0
    within &= ~asleep
    proposed = count.copy()
    np.minimum(count, current, out=proposed, where=seen.again)
    unusable = ~usable
    count[unusable] = proposed[unusable] = -1
    ratio[unusable] = np.nan
    asked_for = seen.fault != 2
    missing = (unusable & asked_for) | seen.no_down
    if table.single:
        pairs = np.arange(len(table), dtype=np.int64)
        has_new = usable & ~seen.again
        return _Recommended(
            count=np.maximum(count, 0),
            asked=np.maximum(proposed, 0),
            usable=usable,
            missing=missing,
            unasked=~asked_for,
            news=has_new,
            again=seen.again,
            within=within,
            mixed=seen.per_replica,
            pressure=ratio,
            winner=pairs,
        )
    row, start = table.pair_row, table.pair_start
    best = np.maximum.reduceat(count, start)
    rank = np.where(count == best[row], np.arange(len(count), dtype=np.int64), len(count))
    winner = np.minimum.reduceat(rank, start)
    return _Recommended(
        count=np.maximum(best, 0),
        asked=np.maximum(np.maximum.reduceat(proposed, start), 0),
        usable=np.logical_or.reduceat(usable, start),
        missing=np.logical_or.reduceat(missing, start),
        unasked=np.logical_or.reduceat(~asked_for, start),
        news=np.logical_or.reduceat(usable & ~seen.again, start),
        again=np.logical_or.reduceat(seen.again, start),
        within=within[winner],
        mixed=np.logical_or.reduceat(seen.per_replica, start),
        pressure=ratio[winner],
        winner=winner,
    )


def _windowed(table: BlockTable, seen: Seen, memory: TrackingState, found: _Recommended, now: Micros) -> Ints:
    """Apply stabilization: scale up only to the window's minimum, and down only to its maximum."""
    rows = memory.windowed
    if not len(rows):
        return found.asked
    seen_at_all = seen.status != Words.UNOBSERVED
    open_ = seen.reason == OPEN
    usable = found.news & open_
    blind = seen_at_all & (~open_ | found.missing)
    lowest, highest = memory.extremes(now, table.up_window_us, table.down_window_us)
    wanted, current = found.asked[rows], seen.current[rows]
    lowest, highest = np.minimum(lowest, wanted), np.maximum(highest, wanted)
    stabilized = found.asked.copy()
    stabilized[rows] = np.clip(current, lowest, np.maximum(lowest, highest))
    memory.remember(now, found.count, seen.current, usable, blind)
    return stabilized


def _decide(
    table: BlockTable, seen: Seen, memory: TrackingState, found: _Recommended, held: Ints, now: Micros
) -> Verdicts:
    current, low = seen.current, seen.floors(table, now)
    bounded = np.minimum(np.maximum(held, low), table.high)
    outside = (current < low) | (current > table.high)
    direction = (bounded > current).view(np.int8) - (bounded < current).view(np.int8)
    reason = _skip_reasons(seen, found)
    evaluated = reason == OPEN
    up, down = direction > 0, direction < 0
    measured = memory.fresh | ((seen.fault == 0) & ~seen.again)
    all_measured = (
        np.ones(len(table), np.bool_) if table.single else np.logical_and.reduceat(measured, table.pair_start)
    )

    warming = (table.warmup_us > seen.youngest_us) & found.mixed & (direction != 0)
    _set_reason_if_open(reason, evaluated & warming, Reason.WARMING)
    _set_reason_if_open(reason, evaluated & down & found.missing, Reason.BLOCKED_DOWN)
    _set_reason_if_open(reason, evaluated & down & found.unasked, Reason.NOT_ASKED)
    waiting = (found.asked < found.count) & (found.asked == current) & (direction == 0) & (current < table.high)
    _set_reason_if_open(reason, waiting, Reason.NO_NEWS)  # a reused sample holds the count until its next update
    counting = reason == OPEN
    grows = up | outside | all_measured  # scaling down needs every signal, or the fastest would dominate
    count = memory.count * (direction == memory.streak)
    count += grows
    count *= direction != 0
    short = count < table.down_samples
    np.less(count, table.up_samples, out=short, where=up)
    np.less(count, 1, out=short, where=outside)

    still = counting & (direction == 0)
    _set_reason_if_open(reason, still & (current == table.high) & (held > table.high), Reason.AT_MAX)
    _set_reason_if_open(reason, still & (current == low) & (held < low), Reason.AT_MIN)
    _set_reason_if_open(reason, still & (held != found.asked), Reason.WINDOW)
    _set_reason_if_open(reason, still & (current == 0) & (found.count == 0) & (table.low == 0), Reason.INACTIVE)
    _set_reason_if_open(reason, still & found.within, Reason.DEADBAND)
    _set_reason_if_open(reason, still, Reason.AT_TARGET)
    _set_reason_if_open(reason, counting & short, Reason.STABILIZING)
    _set_reason_if_open(reason, up, Reason.SCALE_UP)
    _set_reason_if_open(reason, down, Reason.SCALE_DOWN)

    keeps = counting | _KEEPS[reason]
    forgets = ~keeps
    memory.streak, memory.count = memory.streak.copy(), memory.count.copy()
    np.copyto(memory.streak, direction, where=counting)
    np.copyto(memory.count, count, where=counting)
    memory.streak[forgets] = memory.count[forgets] = 0
    if not table.single:
        goes_on = keeps & ~(counting & (grows | (direction == 0)))
        memory.fresh = measured & goes_on[table.pair_row]

    _into_bounds(table, seen, np.flatnonzero(outside), low, reason, bounded)
    desired = current.copy()
    _go(table, np.flatnonzero(reason == Reason.SCALE_UP), bounded, desired, up=True)
    np.maximum(desired, low, out=desired, where=reason == Reason.SCALE_UP)  # no step limits the way to a minimum
    _go(table, np.flatnonzero(reason == Reason.SCALE_DOWN), bounded, desired, up=False)
    verdicts = Verdicts(
        desired=desired,
        raw=np.where(found.usable, found.count, current),
        reason=reason,
        streak=memory.streak.copy(),
        count=memory.count.copy(),
        pressure=found.pressure,
        winner=np.where(found.usable, found.winner, -1),
    )
    _cap_at_cost_ceiling(table, current, verdicts)
    return verdicts


def _into_bounds(
    table: BlockTable, seen: Seen, rows: Ints, low: Ints, reason: NDArray[np.uint8], bounded: Ints
) -> None:
    """Move out-of-bounds rows to their bound where that needs no sample.

    The minimum always applies, since a service at zero may have nothing to measure. With `behavior` the maximum does
    too, and bounds are applied before load, as in HPA.
    """
    current, has_behavior, reasons = seen.current[rows], table.with_behavior[rows], reason[rows]
    below = current < low[rows]
    blind = (seen.reason[rows] == OPEN) & ((reasons == Reason.SKIP_METRICS) | (reasons == Reason.BLOCKED_DOWN))
    moves = blind & (below | has_behavior)
    reason[rows[moves]] = np.where(below[moves], Reason.SCALE_UP, Reason.SCALE_DOWN)
    first = has_behavior & (current > 0) & (~below | (current < table.low[rows]))
    bounded[rows] = np.where(moves | first, np.where(below, low[rows], table.high[rows]), bounded[rows])


def _skip_reasons(seen: Seen, found: _Recommended) -> np.ndarray[tuple[int, ...], np.dtype[np.uint8]]:
    """Return the skip reasons: preset ones, unusable service states and missing signals."""
    reason = seen.reason.copy()
    _set_reason_if_open(reason, seen.status == Words.UNOBSERVED, Reason.SKIP_UNOBSERVED)
    _set_reason_if_open(reason, seen.status == Words.UNKNOWN, Reason.SKIP_UNKNOWN)
    _set_reason_if_open(reason, seen.status == Words.DOWN, Reason.SKIP_DOWN)
    _set_reason_if_open(reason, ~found.news & found.again & ~found.missing, Reason.NO_NEWS)
    _set_reason_if_open(reason, ~found.usable & found.unasked & ~found.missing, Reason.NOT_ASKED)
    _set_reason_if_open(reason, ~found.news, Reason.SKIP_METRICS)
    return reason


def _set_reason_if_open(reason: np.ndarray[tuple[int, ...], np.dtype[np.uint8]], where: Bools, what: Reason) -> None:
    """Set the reason of the selected rows that do not have a reason yet."""
    np.copyto(reason, np.uint8(what), where=where & (reason == OPEN))


def _go(table: BlockTable, rows: Ints, bounded: Ints, desired: Ints, *, up: bool) -> None:
    """Move these rows of `desired` from the current count towards `bounded` by at most one step."""
    amount = (table.up_step if up else table.down_step)[rows]
    percent = (table.up_percent if up else table.down_percent)[rows]
    current = desired[rows]
    exact = np.maximum(1, -(-np.maximum(current, 1) * amount // 100))
    step = np.where(table.with_behavior[rows], np.iinfo(np.int32).max, np.where(percent, exact, amount))
    desired[rows] = np.minimum(bounded[rows], current + step) if up else np.maximum(bounded[rows], current - step)


def _cap_at_cost_ceiling(table: BlockTable, current: Ints, verdicts: Verdicts) -> None:
    """Cap scale-ups at the cost ceiling, without removing existing replicas."""
    for row in np.flatnonzero(table.costed & (verdicts.reason == Reason.SCALE_UP)):
        cost = table.blocks[row].cost
        assert cost is not None
        capped = max(int(current[row]), min(int(verdicts.desired[row]), cost.affordable))
        verdicts.desired[row] = capped
        if capped == current[row]:
            verdicts.reason[row] = Reason.SKIP_COST
