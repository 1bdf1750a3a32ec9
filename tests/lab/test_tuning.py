"""The search for a cheap block, and the model that guides it."""

from dataclasses import replace
from zoneinfo import ZoneInfo

import numpy as np
import pytest

from fleetwarden.domain.autoscaling.parser import read_block
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.signals.model import Aggregation
from fleetwarden.lab.backtest import backtest, load_of
from fleetwarden.lab.recordings import Recording, Ticks, at_ticks
from fleetwarden.lab.tuning.demand import demand_of
from fleetwarden.lab.tuning.settings import Settings
from fleetwarden.lab.tuning.tuner import Goal, tune

MIDNIGHT = 1_798_761_600
GOAL = Goal(signal="load", capacity=10, shortfall=0.001, tick_s=300, ready_after_s=300, min=1)
BLOCK = {"max": 200, "signal": "load", "target": 7}


def parsed(keys):
    return read_block(located(keys, "fleet.yml", 1), external_scaling=True)


def rows(values, step_s=300):
    return at_ticks(Recording("load.csv", (MIDNIGHT + step_s * np.arange(len(values))) * SECOND, {"load": values}))


def noisy(count, seed=1):
    wave = 100 + 60 * np.sin(np.arange(count) / 20)
    return np.maximum(wave + np.random.default_rng(seed).normal(0, 12, count), 0)


def tuned(values, goal=GOAL, **keys):
    return tune(rows(values), [("current", parsed(BLOCK | keys))], goal)


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"hourly": (30, 1, 12, *[1] * 21), "lead_minutes": 5},
        {"tolerance": 0.2},
        {"hpa": True, "tolerance": 0.1},
        {"window_s": 900, "max": 16, "min": 9},
    ],
)
def test_the_model_chooses_the_counts_of_the_autoscaler(fields):
    load = noisy(400) / 10 * np.where(np.arange(400) > 300, 9, 1)
    demand = demand_of(rows(load, 60), load, 15 * SECOND, 0)
    settings = replace(Settings(min=1, max=200, utilization=0.8), **fields)
    block = parsed({"max": settings.max, "signal": "load", "target": 0.8, **settings.keys()})
    ticks = Ticks(demand.times, {"load": demand.samples}, None, demand.tick_us, 0, 0)
    assert backtest(block, load_of(ticks, block, {})).replicas.tolist() == settings.counts(demand).tolist()


@pytest.mark.parametrize(("start_s", "short_s"), [(0, 60), (60, 120), (90, 150)])
def test_a_step_is_unserved_for_one_tick_and_the_start_up(start_s, short_s):
    load = np.array([1.0] * 5 + [3.0] * 5)
    demand = demand_of(rows(load, 60), load, 60 * SECOND, start_s)
    score = demand.score(Settings(min=1, max=9).counts(demand), (0, 2**62))
    assert (score.shortfall, score.replica_hours) == pytest.approx((2 * short_s / (20 * 60), 18 / 60))


@pytest.mark.parametrize(("start_s", "ready_s"), [(120, 180), (0, 60)])
def test_with_hpas_settings_a_step_from_2_to_40_is_served_as_soon_as_by_hpa(start_s, ready_s):
    """HPA notices it after 15 s, and reaches 40 by 6, 12 and 24."""
    block = parsed({**BLOCK, "target": 1, "behavior": {}, "cooldown_s": 0})
    run = backtest(block, load_of(rows([2.0] * 2 + [40.0] * 20, 15), block, {}), ready_after_s=start_s)
    assert 15 * run.ready.tolist().index(40) - 15 == ready_s


def test_the_tuned_block_meets_the_aim_for_less_than_hpa_and_keeps_the_other_keys():
    cost = {"per_replica_hour": "1", "ceiling_per_hour": "50"}
    signals = [{"signal": "other", "target": 3}, {"signal": "load", "target": 7}]
    current = parsed({"min": 2, "max": 200, "signals": signals, "cost": cost, "paused": True, "scale_up_step": 2})
    goal = replace(GOAL, min=2, tick_s=15, ready_after_s=60)
    ours, declared, hpa = tune(rows(noisy(200), 60), [("current", current)], goal).trials
    assert max(ours.fitted.shortfall, hpa.fitted.shortfall) <= 0.001 < declared.fitted.shortfall
    assert ours.fitted.replica_hours < hpa.fitted.replica_hours
    block = parsed(ours.scaling)
    assert (block.min >= 2, block.max, block.cost, block.paused) == (True, 200, current.cost, True)
    assert block.signals[0] == current.signals[0]


def test_the_held_back_load_is_scored_and_not_fitted():
    calm = noisy(200)
    spiked = np.where(np.arange(200) == 180, 1500, calm)
    before, after = tuned(calm).trials[0], tuned(spiked).trials[0]
    assert after.scaling == before.scaling
    assert after.held_back.shortfall > 0.1 > before.held_back.shortfall


@pytest.mark.parametrize("holiday", [False, True])
def test_schedules_are_kept_only_if_the_held_back_load_confirms_them(holiday):
    hour = np.arange(4 * 288) // 12 % 24
    load = np.where((hour >= 8) & (hour < 12), 400.0, 20.0)
    load[3 * 288 :] = 20 if holiday else load[3 * 288 :]
    load[3 * 288 + 230 : 3 * 288 + 240] += 400 * holiday  # the peak comes at another time
    tuning = tuned(load, replace(GOAL, zone=ZoneInfo("Europe/Berlin")))
    schedules = [{"window": {"hours": "08:50-13:00", "zone": "Europe/Berlin"}, "min": 40}]
    assert tuning.trials[0].scaling.get("schedules") == (None if holiday else schedules)
    assert ("did not confirm" in str(tuning.notes)) == holiday


def test_the_tuned_block_keeps_the_minimum_for_a_lost_signal():
    assert tuned(noisy(300), GOAL, fallback={"replicas": 2}).trials[0].scaling["fallback"] == {"replicas": 2}


def test_gaps_and_a_warm_up_do_not_make_it_miss_the_aim():
    load = noisy(300)
    load[40:70] = np.nan
    goal = replace(GOAL, aggregation=Aggregation.PER_REPLICA, recorded_replicas=1)
    ours = tuned(load, goal, warmup_s=1800).trials[0]
    assert ours.fitted.shortfall <= 0.001
    assert ours.scaling["target"] <= 8


@pytest.mark.parametrize(
    ("values", "keys", "message"),
    [
        ([400.0] * 50, {"max": 9}, "the peaks need 40 replicas, but max allows 9"),
        ([0.0] * 50, {}, "there is no load"),
        ([5.0] * 5, {}, "5 rows are too few"),
    ],
)
def test_what_cannot_be_tuned_is_refused(values, keys, message):
    with pytest.raises(Misconfigured, match=message):
        tuned(values, **keys)
