"""Tune a scaling block on the first part of a recording, and check it on the rest.

The search runs on a model. The blocks that it returns are parsed and replayed by the autoscaler's own code.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, tzinfo
from typing import Final

import msgspec
import numpy as np

from fleetwarden.domain.autoscaling.parser import read_block
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.signals.model import Aggregation
from fleetwarden.domain.specs.scaling import ScalingBlock, SignalTarget
from fleetwarden.lab.backtest import backtest, load_of
from fleetwarden.lab.recordings import Ticks
from fleetwarden.lab.tuning.demand import DAY, Demand, Floats, Period, Score, demand_of
from fleetwarden.lab.tuning.search import UTILIZATION_MIN, Search
from fleetwarden.lab.tuning.settings import Settings

TUNED, CURRENT, HPA = "tuned", "current", "HPA defaults"
FITTED_SHARE: Final = 0.75
ROWS_MIN: Final = 20
HPA_TICK: Final[Micros] = 15 * SECOND
AVERAGE_UTILIZATION_MAX: Final = 0.8  # an average such as CPU saturates, and then no longer shows how much is missing
SCHEDULES_NEED: Final[Micros] = 4 * DAY  # three days to fit, and one to check
SCHEDULES_SAVE: Final = 0.03
CORRECTIONS: Final = (1.0, 0.98, 0.95, 0.9, 0.8, 0.6)  # of the target, where the replay falls short of the model
CURVE: Final = (0.04, 0.07, 0.1, 0.15, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9, 1.0)  # utilizations
_KEPT: Final = ("cost", "warmup_s", "fallback", "controller_mode", "paused")  # these keys are not searched


@dataclass(frozen=True, slots=True, kw_only=True)
class Goal:
    """The target of a tuning run, and its assumptions.

    `capacity` is the value of `signal` that one replica can serve, and `shortfall` the share of load that may go
    unserved.
    """

    signal: str
    capacity: float
    shortfall: float
    tick_s: float
    ready_after_s: float
    min: int
    aggregation: Aggregation = Aggregation.FLEET_TOTAL
    zone: tzinfo = UTC
    replicas: int | None = None
    recorded_replicas: int | None = None


@dataclass(frozen=True, slots=True)
class Trial:
    """A block and its scores. `changes_per_hour_max` is what a policy's rate limit has to allow."""

    name: str
    scaling: Mapping[str, JsonValue]
    fitted: Score
    held_back: Score
    changes_per_hour_max: int


@dataclass(frozen=True, slots=True)
class Tuning:
    """The result of a tuning run.

    `trials` begins with the tuned block. `curves` has held-back scores over a range of targets, by trial.
    """

    goal: Goal
    fitted: Period
    held_back: Period
    trials: Sequence[Trial]
    notes: Sequence[str]
    curves: Mapping[str, Sequence[Score]] = field(default_factory=dict)


def tune(
    rows: Ticks,
    blocks: Sequence[tuple[str, ScalingBlock]],
    goal: Goal,
    *,
    curves: bool = False,
    progress: Callable[[str], None] = lambda _: None,
) -> Tuning:
    """Tune the first of `blocks`, and score the others beside it. Raises Misconfigured if that is impossible."""
    tuner = _Tuner(rows, blocks[0][1], goal)
    progress("searching targets, windows and minimums")
    settings = tuner.search.plain()
    progress("searching tolerances")
    settings, tuned = tuner.verified(tuner.search.with_tolerance(settings))
    if tuner.held_back[1] - tuner.fitted[0] >= SCHEDULES_NEED:
        progress("searching schedules")
        settings, tuned = tuner.with_schedules(settings, tuned)
    progress("replaying the other blocks")
    others = [tuner.trial(name, block, tuner.demand) for name, block in blocks]
    progress("searching HPA's best target")
    hpa_settings, hpa_demand, hpa = tuner.hpa()
    if hpa.fitted.replica_hours < tuned.fitted.replica_hours and tuner.demand.tick_us > HPA_TICK:
        tuner.notes.append("HPA notices a rise sooner: try --every 15s")
    plotted = ((TUNED, settings, tuner.demand), (HPA, hpa_settings, hpa_demand)) if curves else ()
    return Tuning(
        goal=goal,
        fitted=tuner.fitted,
        held_back=tuner.held_back,
        trials=[tuned, others[0], hpa, *others[1:]],
        notes=[*tuner.notes, *tuner.caveats(settings)],
        curves={name: tuner.curve(shape, demand) for name, shape, demand in plotted},
    )


class _Tuner:
    def __init__(self, rows: Ticks, current: ScalingBlock, goal: Goal) -> None:
        self._rows, self._current, self._goal = rows, current, goal
        self._averaged = goal.aggregation is Aggregation.PER_REPLICA
        self.notes: list[str] = []
        if len(rows.times) < ROWS_MIN:
            raise Misconfigured(f"{len(rows.times)} rows are too few to tune on", hint="record at least a day")
        totals = load_of(
            rows, self._with_tuned_signal_only(current), {goal.signal: goal.aggregation}, goal.recorded_replicas
        ).totals
        self._load: Floats = totals[goal.signal] / goal.capacity
        self.demand = demand_of(rows, self._load, round(goal.tick_s * SECOND), goal.ready_after_s)
        if len(self.demand.times) < ROWS_MIN:
            raise Misconfigured(f"the recording lasts fewer than {ROWS_MIN} ticks", hint="record at least a day")
        split = int(self.demand.times[int(len(self.demand.times) * FITTED_SHARE)])
        self.fitted: Period = int(rows.times[0]), split
        self.held_back: Period = split, int(rows.times[-1]) + rows.step_us
        high = current.max if current.cost is None else min(current.max, current.cost.affordable)
        utilization = AVERAGE_UTILIZATION_MAX if self._averaged else 1.0
        base = Settings(min=goal.min, max=high, utilization=utilization, zone=goal.zone)
        self.search = Search(self.demand, self.fitted, goal.shortfall, base)
        self._check_feasible()

    def _check_feasible(self) -> None:
        for name, period in (("first three quarters", self.fitted), ("last quarter", self.held_back)):
            if not self.demand.load[self.demand.ticks(period)].any():
                raise Misconfigured(f"there is no load in the {name} of the recording", hint="use a longer recording")
        high = self.search.base.max
        limit = f"{'max' if high == self._current.max else 'the cost ceiling'} allows {high:,}"
        if self._goal.min > high:
            raise Misconfigured(f"the minimum is {self._goal.min:,} replicas, but {limit}", hint="lower --min")
        if (needed := self.search.fixed_count()) > high:
            raise Misconfigured(
                f"no block can meet this shortfall: the peaks need {needed:,} replicas, but {limit}",
                hint="raise that limit or --shortfall, and check that --capacity is in the signal's unit",
            )

    def _with_tuned_signal_only(self, block: ScalingBlock) -> ScalingBlock:
        """The block with only the tuned signal, and not paused."""
        targets = tuple(target for target in block.signals if target.signal == self._goal.signal)
        if not targets:
            raise Misconfigured(f"a compared block does not use {self._goal.signal}", hint="compare it with backtest")
        return msgspec.structs.replace(block, signals=targets, paused=False)

    def _build_block(self, settings: Settings) -> ScalingBlock:
        """Build the scaling block for these settings, with the target rounded down to three digits."""
        exact, current = settings.utilization * self._goal.capacity, self._current
        digits = 2 - math.floor(math.log10(exact))
        target = round(math.floor(exact * 10.0**digits + 1e-9) / 10.0**digits, digits)
        signals: list[JsonValue] = [
            {"signal": each.signal, "target": int(each.target) if each.target.is_integer() else each.target}
            for old in current.signals
            for each in [SignalTarget(signal=old.signal, target=target) if old.signal == self._goal.signal else old]
        ]
        keys = {"min": settings.min, "max": current.max, **(signals[0] if len(signals) == 1 else {"signals": signals})}
        kept = (*_KEPT, *(() if settings.min else ("activation",)))
        keys |= settings.keys() | {key: current.raw[key] for key in kept if key in current.raw and not settings.hpa}
        block = read_block(located(keys, "tune", 1), external_scaling=True)
        if not isinstance(block, ScalingBlock):
            raise Misconfigured(f"the tuned block is invalid: {block.field}: {block.reason}", hint="check --capacity")
        return block

    def trial(self, name: str, block: ScalingBlock, demand: Demand) -> Trial:
        """Replay a block with the autoscaler's own code."""
        signal, alone = self._goal.signal, self._with_tuned_signal_only(block)
        values = {signal: demand.samples * self._goal.capacity}
        ticks = Ticks(times=demand.times, values=values, replicas=None, step_us=demand.tick_us, unusable=0, filled=0)
        load = replace(load_of(ticks, alone, {}), per_replica=frozenset([signal] if self._averaged else []))
        run = backtest(alone, load, replicas=self._goal.replicas)
        counts, times = run.replicas.astype(np.float64), np.array([action.at for action in run.actions], np.int64)
        per_hour = np.searchsorted(times, times + 3600 * SECOND) - np.arange(len(times))
        scores = demand.score(counts, self.fitted), demand.score(counts, self.held_back)
        return Trial(name, block.raw, *scores, changes_per_hour_max=int(per_hour.max(initial=0)))

    def verified(self, settings: Settings) -> tuple[Settings, Trial]:
        """Lower the target until a real replay meets the aim; return the settings and their trial.

        The search's model ignores gaps, warm-up and activation.
        """
        fixed = replace(settings, min=max(settings.min, self.search.fixed_count()))
        lowered = [replace(settings, utilization=settings.utilization * factor) for factor in CORRECTIONS]
        for candidate in lowered:
            trial = self.trial(TUNED, self._build_block(candidate), self.demand)
            if trial.fitted.shortfall <= self._goal.shortfall:
                return candidate, trial
        return fixed, self.trial(TUNED, self._build_block(fixed), self.demand)

    def with_schedules(self, plain: Settings, plain_trial: Trial) -> tuple[Settings, Trial]:
        """Keep schedules only if both parts confirm them: they waste replicas once the pattern breaks."""
        if (found := self.search.scheduled()) is None:
            return plain, plain_trial
        settings, trial = self.verified(found)
        if trial.fitted.replica_hours > plain_trial.fitted.replica_hours * (1 - SCHEDULES_SAVE):
            return plain, plain_trial
        saving = 1 - trial.held_back.replica_hours / plain_trial.held_back.replica_hours
        allowed = max(self._goal.shortfall, plain_trial.held_back.shortfall)
        if saving < SCHEDULES_SAVE or trial.held_back.shortfall > allowed:
            self.notes.append("schedules helped on the fitted part, but the held-back part did not confirm them")
            return plain, plain_trial
        self.notes.append(
            f"the schedules save {saving:.0%} on the held-back part; tune again if the daily pattern changes"
        )
        return settings, trial

    def hpa(self) -> tuple[Settings, Demand, Trial]:
        """Run a trial of HPA's defaults at HPA's interval, with the cheapest target that meets the aim."""
        demand = demand_of(self._rows, self._load, HPA_TICK, self._goal.ready_after_s)
        shape = replace(self.search.base, min=max(self._goal.min, 1), tolerance=0.1, window_s=300, hpa=True)
        if (settings := replace(self.search, demand=demand).with_target(shape)) is None:
            settings = replace(
                shape, utilization=self._with_tuned_signal_only(self._current).signals[0].target / self._goal.capacity
            )
            lowest = f"{UTILIZATION_MIN:.0%} of the capacity"
            self.notes.append(f"{HPA} miss the aim at every target down to {lowest}, so they have the current one")
        else:
            self.notes.append(f"{HPA} have their own best target for the aim, and HPA's interval of 15 s")
        return settings, demand, self.trial(HPA, self._build_block(settings), demand)

    def curve(self, shape: Settings, demand: Demand) -> list[Score]:
        shares = sorted({*CURVE, shape.utilization})
        return [demand.score(replace(shape, utilization=share).counts(demand), self.held_back) for share in shares]

    def caveats(self, settings: Settings) -> list[str]:
        goal, current, notes = self._goal, self._current, []
        if settings.min == goal.min > 1:
            notes.append(f"min was not searched below {goal.min}; --min allows fewer")
        if current.schedules:
            notes.append("the current schedules are replaced: add back any that prepare for known events")
        if len(current.signals) > 1:
            notes.append(f"only {goal.signal} is replayed; the other signals keep their targets, and can add replicas")
        if self._averaged:
            limit = f"{AVERAGE_UTILIZATION_MAX:.0%} of the capacity"
            notes.append(
                f"an average can saturate, which slows growth and is not simulated: its target is at most {limit}"
            )
        if self._rows.step_us > self.demand.tick_us:
            notes.append(f"rows are {self._rows.step_us / SECOND:g} s apart: shorter peaks are not in the recording")
        if gaps := int(np.isnan(self._load).sum()):
            notes.append(f"{gaps:,} of {len(self._load):,} rows have no usable sample: they keep the count")
        if self.held_back[1] - self.fitted[0] < 7 * DAY:
            notes.append("the recording is shorter than a week, so it may miss the busiest day")
        notes.append(f"the autoscaler runs every {goal.tick_s:g} s (--every): set FLEET_AUTOSCALER_INTERVAL to match")
        return [*notes, f"a new replica serves after {goal.ready_after_s:g} s (--ready-after); unserved load is lost"]
