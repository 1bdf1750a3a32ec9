"""One in-memory autoscaler evaluation of a whole fleet, with values that change at every tick.

The baseline is the bare scaling formula in numpy, without tolerance, stabilization, history or reasons.
"""

from itertools import cycle

import numpy as np
import pytest

from benchmarks.fleets import cpu_s, report
from fleetwarden.domain.autoscaling.parser import read_block
from fleetwarden.domain.autoscaling.tracking.columns import BlockTable, Seen, Words, compile_blocks
from fleetwarden.domain.autoscaling.tracking.vectorized import evaluate, new_memory
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.specs.scaling import ScalingBlock

SIZES = [10_000, 1_000_000]
STEP_US = 15_000_000


def fleet(rows: int) -> tuple[BlockTable, Seen, list[np.ndarray[tuple[int], np.dtype[np.float64]]]]:
    """A fleet with one block for all, what it looks like, and three ticks' values: some rise, some fall, most rest."""
    block = read_block(
        located({"min": 1, "max": 60, "signal": "q", "target": 10}, "fleet.yml", 1), external_scaling=False
    )
    assert isinstance(block, ScalingBlock)
    table = compile_blocks([(f"s{number}", block) for number in range(rows)])
    chance, seen = np.random.default_rng(rows), Seen.blank(table)
    seen.current[:] = chance.integers(1, 61, rows)
    seen.ready[:] = seen.existing[:] = seen.current
    seen.status[:], seen.fault[:] = Words.UP, 0
    loads = [seen.current * 10.0 * chance.choice([0.5, 0.97, 1.0, 1.03, 1.4], rows) for _ in range(3)]
    return table, seen, loads


@pytest.mark.parametrize("rows", SIZES)
def test_evaluate(figures, rows: int) -> None:
    table, seen, loads = fleet(rows)
    memory, ticks, now = new_memory(table), cycle(loads), iter(range(0, 2**62, STEP_US))

    def formula() -> None:
        wanted = np.ceil(next(ticks) / table.pair_target)
        assert np.count_nonzero(np.clip(wanted, table.low, table.high) != seen.current)

    def run() -> None:
        seen.value[:] = next(ticks)
        assert len(evaluate(table, seen, memory, next(now)).moving())

    report(figures, "In-memory evaluation, 40% changing", rows, cpu_s(run, 9), "bare formula", cpu_s(formula, 9))
