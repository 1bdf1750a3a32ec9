"""A whole fleet scales at once: from the tick that sees the load until every count is set and seen to hold.

SQLite, waiting for the disk, with budgets that are counted and never bind.  The baseline is the same wave over a
hundred services in the same run: what one service costs should not depend on how many others there are.
"""

from pathlib import Path
from sys import getswitchinterval, setswitchinterval
from time import perf_counter, process_time, sleep

from fleetwarden.adapters.system import SystemClock
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.cli.commands.setup.up import SWITCH_S
from fleetwarden.store.factory import open_store
from fleetwarden.testing import FakeClock, FakeConfiguration, FakeSignals, FakeSubstrate, a_fleet, a_policy
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled

SIZES = (100, 2_000)
PATIENCE_S = 280  # within the cooldown, so that no service is scaled twice
POLICY = a_policy(rate=(1_000, 3600), blast=(100_000, 3600))


def wave(folder: Path, count: int) -> dict[str, float]:
    """Milliseconds of processor time for each service, by stage."""
    clock = FakeClock()
    store = open_store(f"sqlite:///{folder / f'{count}.db'}", clock)
    try:
        bench, names = Bench(store, clock), [f"s{number}" for number in range(count)]
        bench.build(actions_max=count)
        world = Scaling(bench, *map(scaled, names), policy=POLICY, actions_max=count)
        for name in names:
            bench.substrate.boot(name, 2)
            world.load(30, name)

        def execute() -> None:
            while bench.act():
                pass

        took = {}
        stages = {"Tick": world.tick, "Authorise": bench.look, "Execute": execute, "Observe": bench.look}
        for stage, run in stages.items():
            began = process_time()
            run()
            took[stage] = round(1000 * (process_time() - began) / count, 2)
        assert bench.calls() == count
        assert set(world.states()) == {"observed"}
        return took
    finally:
        store.close()


def live_wave(folder: Path, count: int) -> float:
    """Services scaled per second in a running plane, where ticks, watches, notices and the sealer compete."""
    names = [f"s{number}" for number in range(count)]
    files, substrate = FakeConfiguration(), FakeSubstrate(SystemClock())
    files.declare(fleet=a_fleet(*(scaled(name, cooldown_s=300) for name in names)), policy=POLICY)
    for name in names:
        substrate.boot(name, 2)
    (data := folder / f"live-{count}").mkdir()
    switches = {"FLEET_RECONCILER": "1", "FLEET_AUTOSCALER": "1", "FLEET_RECONCILER_MAX_ACTIONS": str(count)}
    settings = load_settings(folder, {**switches, "FLEET_DATA_DIR": str(data)})
    signals = FakeSignals({(name, "q"): 30 for name in names})
    plane = Plane(settings, actuators={"": substrate}, observers=[substrate], signals=signals, configuration=files)
    plane.tick("fleet_reconciler")  # the first tick needs health, which rests on a look
    usual, began, done = getswitchinterval(), perf_counter(), 0
    setswitchinterval(SWITCH_S)
    plane.start()
    try:
        while done < count and perf_counter() - began < PATIENCE_S:
            sleep(0.05)
            done = sum(one.what == "landed" for one in list(substrate.log))
        took = perf_counter() - began
    finally:
        plane.stop()
        setswitchinterval(usual)
    return done / took


def test_a_wave_beside_a_small_one(figures, tmp_path: Path) -> None:
    waves = {count: wave(tmp_path, count) for count in SIZES}
    for count, took in waves.items():
        relative = sum(took.values()) / sum(waves[SIZES[0]].values())
        row = {"Services": count, **took, "Total, relative": relative}
        figures("Scaling every service at once", {**row, "Running plane, per second": live_wave(tmp_path, count)})
