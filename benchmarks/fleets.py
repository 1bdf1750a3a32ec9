"""Shared by the controller benchmarks: a healthy fleet on SQLite and an in-process substrate, and their table."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from time import process_time
from timeit import repeat

from fleetwarden.store.factory import open_store
from fleetwarden.testing import FakeClock, a_fleet, a_service
from tests.controllers.conftest import Bench


def cpu_s(work: Callable[[], object], rounds: int = 5) -> float:
    """The median CPU time of `work`, with garbage collection on."""
    return median(repeat(work, "gc.enable()", timer=process_time, number=1, repeat=rounds))


def report(figures, operation: str, services: int, ours_s: float, baseline: str, baseline_s: float) -> None:
    row = {"Operation": operation, "Services": services, "CPU ms": 1000 * ours_s, "Baseline": baseline}
    figures("Controllers", row | {"Its CPU ms": 1000 * baseline_s, "Ratio": ours_s / baseline_s})


@contextmanager
def at_rest(folder: Path, services: int) -> Iterator[Bench]:
    """`services` services `s0`, `s1`, …, each with one replica that is up."""
    clock = FakeClock()
    store = open_store(f"sqlite:///{folder / 'fleet.db'}", clock)
    try:
        bench = Bench(store, clock)
        names = [f"s{number}" for number in range(services)]
        bench.files.declare(fleet=a_fleet(*(a_service(name) for name in names)))
        for name in names:
            bench.substrate.boot(name)
        yield bench
    finally:
        store.close()
