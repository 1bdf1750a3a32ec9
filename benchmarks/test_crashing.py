"""The CPU time of one crash, from the reported exit to the end of the repair's watch, in a small and a large fleet."""

from contextlib import closing
from functools import partial
from statistics import median

from benchmarks.fleets import cpu_s
from tests.app.lone_crash import LoneCrash

CRASHES = 15


def test_one_crash(figures, tmp_path):
    with (
        closing(LoneCrash(tmp_path / "small", 100)) as small,
        closing(LoneCrash(tmp_path / "large", 10_000)) as large,
    ):
        rounds = [  # alternating, so that a change in the machine's load affects both
            [1000 * cpu_s(partial(fleet.crash, f"s{2 * number}"), 1) for fleet in (small, large)]
            for number in range(CRASHES)
        ]
        rows = {
            "CPU ms": [median(times) for times in zip(*rounds, strict=True)],
            "The watcher's polls without a crash, CPU ms": [
                1000 * cpu_s(fleet.poll_watches, CRASHES) for fleet in (small, large)
            ],
            "Services observed": [fleet.crash("s50") for fleet in (small, large)],
        }
    for measure, (few, many) in rows.items():
        figures("One crash", {"Measure": measure, "100 services": few, "10,000 services": many, "Ratio": many / few})
