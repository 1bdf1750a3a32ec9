"""A whole fleet scales at once: from the tick that sees the load until every count is set and seen to hold.

SQLite, waiting for the disk, with budgets that are counted and never bind.  The baseline is the same wave over a
hundred services in the same run: what one service costs should not depend on how many others there are.
"""

from __future__ import annotations

from pathlib import Path
from time import process_time

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from fleetwarden.store.opening import open_store
from fleetwarden.testing import FakeClock, a_policy
from tests.contract.pipeline.conftest import Bench
from tests.contract.pipeline.scaling import Scaling, scaled

BASELINE = 100


def wave(folder: Path, count: int) -> dict[str, float]:
    """Milliseconds of processor time for each service, by stage."""
    clock = FakeClock()
    store = open_store(f"sqlite:///{folder / f'{count}.db'}", clock)
    try:
        bench, names = Bench(store, clock), [f"s{number}" for number in range(count)]
        bench.build(actions_max=count)
        policy = a_policy(rate=(1_000, 3600), blast=(100_000, 3600))
        world = Scaling(bench, *map(scaled, names), policy=policy, actions_max=count)
        for name in names:
            bench.substrate.boot(name, 2)
            world.load(30, name)

        def execute() -> None:
            while bench.act():
                pass

        took = {}
        stages = {"tick": world.tick, "authorise": bench.look, "execute": execute, "observe": bench.look}
        for stage, run in stages.items():
            began = process_time()
            run()
            took[stage] = round(1000 * (process_time() - began) / count, 2)
        assert bench.calls() == count
        assert set(world.states()) == {"observed"}
        return took
    finally:
        store.close()


@pytest.mark.benchmark(group="a whole fleet scales, SQLite")
@pytest.mark.parametrize("count", [1_000, 10_000])
def test_a_wave_beside_a_small_one(benchmark: BenchmarkFixture, tmp_path: Path, count: int) -> None:
    small = wave(tmp_path, BASELINE)
    large = benchmark.pedantic(wave, args=(tmp_path, count), rounds=1)
    benchmark.extra_info[f"ms for each of {BASELINE}"] = small
    benchmark.extra_info[f"ms for each of {count}"] = large
    benchmark.extra_info["ratio"] = round(sum(large.values()) / sum(small.values()), 2)
    print(f"\n{benchmark.extra_info}")
