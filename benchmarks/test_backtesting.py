"""Backtesting a day and a month of samples at 15 s, from CSV text to replica counts.

The baseline reads the same text with the csv module and applies the bare scaling formula to each row.
"""

import csv
import math
from random import Random

import pytest

from benchmarks.fleets import cpu_s
from fleetwarden.domain.autoscaling.parser import read_block
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.specs.scaling import ScalingBlock
from fleetwarden.lab.backtest import backtest, load_of
from fleetwarden.lab.csv_recordings import parse_csv
from fleetwarden.lab.recordings import at_ticks

STEP_S, DAY, MONTH = 15, 5_760, 172_800
BLOCKS = {"Plain": {}, "1 h window": {"stabilization_window_s": 3600}, "`behavior`": {"behavior": {}}}


def block(kind: str) -> ScalingBlock:
    fields = {"min": 1, "max": 40, "signal": "q", "target": 100, **BLOCKS[kind]}
    made = read_block(located(fields, "fleet.yml", 1), external_scaling=False)
    assert isinstance(made, ScalingBlock)
    return made


def values(count: int) -> list[float]:
    """Days that rise and fall, with noise: so much changes that no tick can be left out."""
    chance = Random(1)
    return [
        max(0.0, 1000 * (1 + math.sin(n * STEP_S / 86_400 * 2 * math.pi)) + chance.gauss(0, 100)) for n in range(count)
    ]


@pytest.mark.parametrize("ticks", [DAY, MONTH])
def test_backtest(figures, ticks: int) -> None:
    rows = [f"{1_790_000_000 + n * STEP_S},{value:.1f}" for n, value in enumerate(values(ticks))]
    text = "\n".join(["time,q", *rows, ""])
    recording = parse_csv(text, "load.csv", ["q"])

    def replay(scaling: ScalingBlock) -> None:
        assert len(backtest(scaling, load_of(at_ticks(recording), scaling, {})).replicas) == ticks

    def baseline() -> list[int]:
        return [min(40, max(1, math.ceil(float(value) / 100))) for _, value in csv.reader(rows)]

    seconds = {"Reading the CSV": cpu_s(lambda: parse_csv(text, "load.csv", ["q"]), 1)}
    seconds |= {kind: cpu_s(lambda kind=kind: replay(block(kind)), 1) for kind in BLOCKS}
    seconds["Baseline"] = cpu_s(baseline, 1)
    figures("Backtesting", {"Ticks": ticks} | {f"{name}, s": value for name, value in seconds.items()})
