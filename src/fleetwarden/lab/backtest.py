"""Backtest: replay recorded load against a `scaling:` block.

It uses the live autoscaler's formula, windows, consecutive samples, steps, rate limits and cooldown. Recommendations
apply immediately; policy, freezes and quotas are not simulated. New replicas can have a readiness delay.
"""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from fleetwarden.domain.autoscaling.cooldown import CooldownState, cooldown
from fleetwarden.domain.autoscaling.tracking.columns import Words, ceil_exact
from fleetwarden.domain.autoscaling.tracking.rates import with_rates
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.autoscaling.tracking.scalar import ScalarTracker, TickInput
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.signals.model import Aggregation
from fleetwarden.domain.signals.validation import Use, use_of
from fleetwarden.domain.specs.scaling import ScalingBlock
from fleetwarden.lab.recordings import Ticks

CHANGES_KEPT_US: Final[Micros] = 1800 * SECOND  # the longest period that `behavior` can have
HOUR_S: Final = 3600.0

Floats = NDArray[np.float64]
Ints = NDArray[np.int64]


@dataclass(frozen=True, slots=True)
class Load:
    """The load at each tick.

    `totals` is the sum over replicas per signal, NaN without a sample. `needed` is the replica count that one block's
    targets require, or -1 if no signal has a sample.
    """

    ticks: Ticks
    totals: Mapping[str, Floats]
    per_replica: frozenset[str]
    needed: Ints


@dataclass(frozen=True, slots=True)
class Action:
    """A change of the replica count, and its reason."""

    at: Micros
    before: int
    after: int
    reason: str

    @property
    def up(self) -> bool:
        return self.after > self.before


@dataclass(frozen=True, slots=True)
class Backtest:
    """Result of a backtest. `replicas` and `ready` are the counts after each tick.

    Seconds and replica-hours are summed over tick intervals. `short_s` is the time with fewer ready replicas than
    needed, ignoring the block's maximum, and `at_max_s` is the part of it spent at the maximum. `reversals` counts
    changes of direction. `reasons` counts ticks by reason.
    """

    block: ScalingBlock
    first: int
    actions: tuple[Action, ...]
    replicas: Ints
    ready: Ints
    replica_hours: float
    short_s: float
    short_replica_hours: float
    idle_replica_hours: float
    at_max_s: float
    unknown_s: float
    reversals: int
    highest: int
    lowest: int
    reasons: Mapping[str, int]

    @property
    def ups(self) -> int:
        return sum(action.up for action in self.actions)

    @property
    def downs(self) -> int:
        return len(self.actions) - self.ups


def load_of(
    ticks: Ticks, block: ScalingBlock, aggregation: Mapping[str, Aggregation], recorded_replicas: int | None = None
) -> Load:
    """Derive total load from the recorded values, and needed replicas from the targets of `block`.

    Per-replica averages need a replica count, from the recording or else `recorded_replicas`. Raises Misconfigured if
    neither is known.
    """
    per_replica = frozenset(name for name in ticks.values if aggregation.get(name) is Aggregation.PER_REPLICA)
    totals: dict[str, Floats] = {}
    for name, values in ticks.values.items():
        if name not in per_replica:
            totals[name] = values
        elif ticks.replicas is not None:
            totals[name] = values * np.maximum(ticks.replicas, 1.0)
        elif recorded_replicas is not None:
            totals[name] = values * max(recorded_replicas, 1)
        else:
            raise Misconfigured(
                f"{name} is an average over replicas, and the recorded replica count is unknown",
                hint="add a column replicas, or give --recorded-replicas N if there were always as many",
            )
    needed = np.full(len(ticks.times), -1, np.int64)
    for target in block.signals:
        column = totals[target.signal]
        required = np.where(np.isnan(column), -1, ceil_exact(column / target.target))
        needed = np.maximum(needed, required)
    return Load(ticks=ticks, totals=totals, per_replica=per_replica, needed=needed)


def backtest(block: ScalingBlock, load: Load, *, replicas: int | None = None, ready_after_s: float = 0.0) -> Backtest:
    """Replay the load.

    `replicas` is the initial count and defaults to what the first sample needs, within the block's bounds.
    `ready_after_s` is the startup time of a new replica.
    """
    if replicas is None:
        known = load.needed[load.needed >= 0]
        replicas = min(max(int(known[0]) if len(known) else 1, block.min), block.max)
    run = _Run(block, load, replicas, round(ready_after_s * SECOND))
    run.play()
    return run.result()


class _Used:
    """Tracks consumed samples as a live plane does, for recordings where ticks can see one twice."""

    def __init__(self, load: Load, names: Sequence[str]) -> None:
        assert load.ticks.measured is not None
        self._times = list(zip(*(load.ticks.measured[name].tolist() for name in names), strict=True))
        self._averaged = [name in load.per_replica for name in names]
        self._last_used = [0] * len(names)
        self._spent = [True] * len(names)
        self._changed_at: Micros | None = None

    def mark(self, tick_input: TickInput, place: int, changed_at: Micros | None) -> None:
        """Flag each signal's sample as new, repeated or unusable at this tick. `changed_at` is the last scale time."""
        if changed_at != self._changed_at:
            self._changed_at, self._spent = changed_at, [True] * len(self._spent)
        tick_input.faults, tick_input.again = [0] * len(self._spent), [False] * len(self._spent)
        for number, (at, value) in enumerate(zip(self._times[place], tick_input.values, strict=True)):
            if math.isnan(value):
                continue
            use = use_of(
                at,
                self._last_used[number],
                averaged=self._averaged[number],
                spent=self._spent[number],
                changed_at=changed_at or 0,
            )
            tick_input.again[number] = use is not Use.NEWS
            if use is Use.GONE:
                tick_input.faults[number] = 2
            else:
                self._last_used[number], self._spent[number] = at, False


class _Run:
    def __init__(self, block: ScalingBlock, load: Load, replicas: int, ready_after_us: Micros) -> None:
        self._block = block
        self._load = load
        self._first = self._current = replicas
        self._ready_after_us = ready_after_us
        self._starting: list[tuple[Micros, int]] = []  # when they are ready, and how many
        self._last: Micros | None = None
        self._cooling: dict[bool, Micros] = {}  # cached cooldown by direction
        self._actions: list[Action] = []
        self._changes: list[tuple[Micros, int]] = []
        self._places: list[int] = []  # tick index of each change
        self._waiting: dict[int, int] = {}  # by tick, how many replicas are not ready yet
        self._reasons = [0] * len(Reason)
        self._born: Micros = -(2**62)  # when the newest replica was made

    def play(self) -> None:
        """Replay all ticks."""
        block, load = self._block, self._load
        single, tick_input = ScalarTracker(block), TickInput(len(block.signals))
        names = [target.signal for target in block.signals]
        tick_input.faults = [0] * len(names)  # a missing sample is NaN, which is treated as a fault
        tick_input.per_replica = [name in load.per_replica for name in names]
        averaged = any(tick_input.per_replica)
        tick_input.reason = Reason.SKIP_PAUSED if block.paused else None
        tick_input.status = Words.UP
        tick_input.current = self._current
        times = load.ticks.times.tolist()
        single.begin_window(times[0], self._current)
        totals = zip(*(load.totals[name].tolist() for name in names), strict=True)
        tick, reasons, starting = single.tick, self._reasons, self._starting
        used = None if load.ticks.measured is None else _Used(load, names)
        up, down = Reason.SCALE_UP, Reason.SCALE_DOWN
        for place, (now, values) in enumerate(zip(times, totals, strict=True)):
            tick_input.values = self._averages(values, tick_input.per_replica) if averaged else values
            if used is not None:
                used.mark(tick_input, place, self._last)
            if starting:
                starting[:] = [batch for batch in starting if batch[0] > now]
            if self._actions:
                tick_input.youngest_us = now - self._born
            desired, _, reason = tick(tick_input, now)
            if reason is up or reason is down:
                reason = self._move(single, tick_input, desired, reason, place)
            reasons[reason] += 1
            if starting:
                self._waiting[place] = sum(number for _, number in starting)

    def _averages(self, totals: tuple[float, ...], per_replica: Sequence[bool]) -> list[float]:
        replicas = max(self._current, 1)
        return [total / replicas if averaged else total for total, averaged in zip(totals, per_replica, strict=True)]

    def _move(self, single: ScalarTracker, tick_input: TickInput, desired: int, reason: Reason, place: int) -> Reason:
        """Apply a recommendation unless cooldown or rate limits block it, checked in the autoscaler's order."""
        before, now = self._current, int(self._load.ticks.times[place])
        up = desired > before
        if before and self._is_in_cooldown(now, up=up):
            return Reason.SKIP_COOLDOWN
        if self._block.behavior is not None:
            self._changes = [change for change in self._changes if now - change[0] < CHANGES_KEPT_US]
            changes = [((now - at) / SECOND, delta) for at, delta in self._changes]
            desired, reason = with_rates(self._block, before, desired, reason, changes, single.floor(now))
            if desired == before:
                return reason
        self._current = tick_input.current = desired
        self._actions.append(Action(at=now, before=before, after=desired, reason=reason.code))
        self._places.append(place)
        self._changes.append((now, desired - before))
        self._last, self._cooling = now, {}
        if up:
            self._born = now
            if self._ready_after_us:
                self._starting.append((now + self._ready_after_us, desired - before))
        elif self._starting:
            self._take_away(before - desired)
        single.consume()
        return reason

    def _is_in_cooldown(self, now: Micros, *, up: bool) -> bool:
        if self._last is None:
            return False
        until = self._cooling.get(up)
        if until is None:  # shift both times equally: a recording may start in 1970, unlike a ledger
            view = cooldown(self._last + SECOND, now + SECOND, self._block.cooldown_s(up=up))
            until = self._cooling[up] = (view.until or now + SECOND) - SECOND
            assert (view.state is CooldownState.RUNNING) == (now < until)
        return now < until

    def _take_away(self, number: int) -> None:
        """Remove the newest replicas first, as a substrate removes the highest slots."""
        while number and self._starting:
            at, waiting = self._starting.pop()
            if waiting > number:
                self._starting.append((at, waiting - number))
            number -= min(number, waiting)

    def result(self) -> Backtest:
        """Compute the summary statistics."""
        times = self._load.ticks.times
        spans = np.append(np.diff(times), 0) / SECOND
        needed = self._load.needed
        counts = np.array([self._first, *(action.after for action in self._actions)], np.int64)
        replicas = counts[np.searchsorted(np.array(self._places, np.int64), np.arange(len(times)), side="right")]
        ready = replicas.copy()
        if self._waiting:
            ready[list(self._waiting)] -= list(self._waiting.values())
        known = needed >= 0
        shortfall, idle = np.maximum(needed - ready, 0) * known, np.maximum(replicas - needed, 0) * known
        signs = np.sign([action.after - action.before for action in self._actions])
        return Backtest(
            block=self._block,
            first=self._first,
            actions=tuple(self._actions),
            replicas=replicas,
            ready=ready,
            replica_hours=float((replicas * spans).sum() / HOUR_S),
            short_s=float(spans[shortfall > 0].sum()),
            short_replica_hours=float((shortfall * spans).sum() / HOUR_S),
            idle_replica_hours=float((idle * spans).sum() / HOUR_S),
            at_max_s=float(spans[(shortfall > 0) & (replicas >= self._block.max)].sum()),
            unknown_s=float(spans[~known].sum()),
            reversals=int((signs[1:] != signs[:-1]).sum()),
            highest=int(replicas.max()),
            lowest=int(replicas.min()),
            reasons={
                Reason(code).code: number
                for code, number in Counter(dict(enumerate(self._reasons))).most_common()
                if number
            },
        )
