"""Autoscaling on recorded load, against a model of HPA. FLEETWARDEN_TRACES names a folder of `time,value` CSV files.

Each trace is tuned on its first half, whose mean needs ten replicas, and scored on its second.
"""

import math
import os
from dataclasses import replace
from pathlib import Path
from statistics import geometric_mean
from time import process_time

import numpy as np
import pytest

from fleetwarden.domain.identifiers import SECOND
from fleetwarden.lab.backtest import backtest, load_of
from fleetwarden.lab.csv_recordings import read_csv
from fleetwarden.lab.recordings import Recording, Ticks, at_ticks
from fleetwarden.lab.tuning.demand import demand_of
from fleetwarden.lab.tuning.settings import Settings
from fleetwarden.lab.tuning.tuner import Goal, tune
from tests.lab.test_tuning import parsed

SECTION, AIM, TICK_S, START_S, MAX = "Recorded load", 0.001, 15, 60, 100_000
HPA = Settings(min=1, max=MAX, tolerance=0.1, hpa=True)
UTILIZATIONS = np.geomspace(0.04, 1.2, 40)


def replayed(demand, keys, capacity):
    block, values = parsed(keys), {"load": demand.samples * capacity}
    ticks = Ticks(times=demand.times, values=values, replicas=None, step_us=demand.tick_us, unusable=0, filled=0)
    return backtest(block, load_of(ticks, block, {})).replicas.astype(float)


def cost_at(sweep, shortfall):
    """HPA's replica-hours at this shortfall, interpolated between its targets, or else at its lowest."""
    front = []
    for score in sorted(sweep, key=lambda score: score.replica_hours):
        if not front or score.shortfall < front[-1].shortfall:
            front.append(score)
    lost = [-math.log(max(score.shortfall, AIM / 100)) for score in front]
    return float(np.interp(-math.log(max(shortfall, AIM / 100)), lost, [score.replica_hours for score in front]))


def measure(path):
    whole = read_csv(path, ["load"])
    half = len(whole.times) // 2
    first = at_ticks(Recording(path.name, whole.times[:half], {"load": whole.values["load"][:half]}))
    capacity, rows = float(np.nanmean(first.values["load"])) / 10, at_ticks(whole)
    current = {"max": MAX, "signal": "load", "target": 0.7 * capacity}
    goal = Goal(signal="load", capacity=capacity, shortfall=AIM, tick_s=TICK_S, ready_after_s=START_S, min=1)
    began = process_time()
    tuned = tune(first, [("current", parsed(current))], goal).trials[0].scaling
    took_s = process_time() - began
    demand = demand_of(rows, rows.values["load"] / capacity, TICK_S * SECOND, START_S)
    second = (whole.times[half], whole.times[-1] + rows.step_us)
    *sweep, hpa = (
        demand.score(replace(HPA, utilization=share).counts(demand), second) for share in (*UTILIZATIONS, 0.7)
    )
    same = demand.score(replayed(demand, {**current, "behavior": {}, "cooldown_s": 0}, capacity), second)
    ours = demand.score(replayed(demand, tuned, capacity), second)
    return {
        "Trace": path.stem,
        "HPA's settings: cost ratio": same.replica_hours / hpa.replica_hours,
        "Tuned: cost ratio": ours.replica_hours / cost_at(sweep, ours.shortfall),
        "HPA gets that low": "yes" if min(score.shortfall for score in sweep) <= ours.shortfall else "no",
        "Unserved, %": 100 * ours.shortfall,
        "Changes a day": ours.changes_per_day,
        "`tune`, CPU s": took_s,
    }


def test_traces(figures):
    if not (folder := os.environ.get("FLEETWARDEN_TRACES")):
        pytest.skip("FLEETWARDEN_TRACES names no folder of traces")
    rows = [measure(path) for path in sorted(Path(folder).glob("*.csv"))]
    assert rows, f"{folder} has no CSV file"
    means = {
        "Geometric mean": rows,
        "Where HPA gets that low": [row for row in rows if row["HPA gets that low"] == "yes"],
    }
    for row in rows:
        figures(SECTION, row)
    for name, some in means.items():
        mean = geometric_mean([row["Tuned: cost ratio"] for row in some] or [math.nan])
        figures(SECTION, dict.fromkeys(rows[0], "") | {"Trace": name, "Tuned: cost ratio": mean})
