"""An action's latency beside a CPU-bound thread, with Python's default thread switch interval and with the plane's."""

from contextlib import closing
from pathlib import Path
from statistics import median
from sys import getswitchinterval, setswitchinterval
from threading import Event, Thread

from benchmarks.test_acting import Took, act, ready
from fleetwarden.cli.commands.setup.up import SWITCH_S
from fleetwarden.store.factory import open_store
from fleetwarden.testing import FakeClock

ACTIONS = 15  # each takes half a second at the default interval


def test_an_action_beside_a_busy_thread(figures, tmp_path: Path) -> None:
    clock, ends, usual = FakeClock(), Event(), getswitchinterval()
    names = [f"s{number}" for number in range(3 * ACTIONS)]

    def busy() -> None:
        while not ends.is_set():
            for _ in range(1_000):
                pass

    thread = Thread(target=busy)

    def measure(other_thread: str, interval_s: float) -> None:
        setswitchinterval(interval_s)
        took = Took()
        for _ in range(ACTIONS):
            took.time(lambda: act(bench, names.pop(), fence))
        row = {"Other thread": other_thread, "Switch interval, ms": 1000 * interval_s}
        figures("Action throughput", {**row, "Action, ms": 1000 * median(took.wall)})

    with closing(open_store(f"sqlite:///{tmp_path / 'fleet.db'}", clock)) as store:
        bench, fence = ready(store, clock, names)
        try:
            measure("none", SWITCH_S)
            thread.start()
            measure("busy", usual)
            measure("busy", SWITCH_S)
        finally:
            ends.set()
            setswitchinterval(usual)
        thread.join()
        assert bench.calls() == 3 * ACTIONS
