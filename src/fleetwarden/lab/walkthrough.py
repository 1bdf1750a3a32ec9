"""Step-by-step autoscaling demo that runs a real plane against fakes.

The autoscaler, policy, gate, executor and SQLite store are real; the clock, signals and replicas come from the test
kit. It never sleeps, uses the network or writes outside the given folder. Each step reports an expected and an actual
result, and any difference is a bug.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.logs import start_logging, stop_logging
from fleetwarden.app.settings import load_settings
from fleetwarden.domain.actions import ActionExecution
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.signals.model import Aggregation, Pair, Sample, SampleFault
from fleetwarden.ports.stores import Page
from fleetwarden.testing import FakeClock, FakeSignals, FakeSubstrate

TICK_S: Final = 15.0
COOLDOWN_S: Final = 300.0
JUST_US: Final[Micros] = 10_000  # before the end of a cooldown
TARGET, BUSY, QUIET = 60.0, 90.0, 40.0
REGISTRY: Final = f"""\
version: 1
services:
  - name: atlas
    replicas: 3
    scaling: {{min: 2, max: 4, signal: load, target: {TARGET:g}, scale_up_step: 2, cooldown_s: {COOLDOWN_S:g}}}
  - name: nervous
    replicas: 4
    scaling: &dips {{min: 1, max: 8, signal: load, target: {TARGET:g}, cooldown_s: 0, scale_up_step: 8,
                     scale_down_step: 8, scale_down_stabilization_samples: 1}}
  - name: calm
    replicas: 4
    scaling: {{<<: *dips, stabilization_window_s: 120}}
"""
POLICY: Final = """\
version: 1
rules:
  - {kind: "*_service", target: "*", tier: auto, rate_limit: {max: 1000, window_s: 3600},
     blast_radius: {max_targets: 1000, window_s: 3600}}
"""


class Step(NamedTuple):
    """One check. `at` is in seconds since the start."""

    chapter: str
    at: float
    what: str
    expected: str
    seen: str

    @property
    def ok(self) -> bool:
        return self.expected == self.seen


def walk(folder: Path, tell: Callable[[Step], None] = lambda _: None) -> list[Step]:
    """Run all steps, passing each to `tell`. `folder` must be empty and receives the files and the store."""
    (folder / "fleet.yml").write_text(REGISTRY, encoding="utf-8")
    (folder / "policy.yml").write_text(POLICY, encoding="utf-8")
    (folder / "data").mkdir()
    world = _World(folder, tell)
    with world.plane():
        _show_scale_up(world)
        _show_cooldown(world)
        _show_missing_sample(world)
    with world.plane():
        _show_plane_restart(world)
        _show_stabilization_window(world)
    return world.steps


class _World:
    """The fake clock, fleet and signals, which persist across plane restarts."""

    def __init__(self, folder: Path, tell: Callable[[Step], None]) -> None:
        self._folder = folder
        self._tell = tell
        self.clock = FakeClock()
        self._began = self.clock.now()
        self.fleet = FakeSubstrate(self.clock)
        self.values = {("atlas", "load"): TARGET, ("nervous", "load"): TARGET, ("calm", "load"): TARGET}
        self.signals = FakeSignals(self.values, aggregation=Aggregation.PER_REPLICA, unit="percent")
        for name, replicas in (("atlas", 3), ("nervous", 4), ("calm", 4)):
            self.fleet.boot(name, replicas)
        self.steps: list[Step] = []
        self._plane: Plane | None = None
        self._chapter = ""

    @contextmanager
    def plane(self) -> Iterator[None]:
        """Run a plane on the existing store for the duration of the block."""
        switches = {"FLEET_RECONCILER": "1", "FLEET_AUTOSCALER": "1", "FLEET_DATA_DIR": str(self._folder / "data")}
        settings = load_settings(self._folder, switches)
        start_logging(settings)
        self._plane = Plane(
            settings, actuators={"": self.fleet}, observers=[self.fleet], signals=self.signals, clock=self.clock
        )
        try:
            yield
        finally:
            self._plane.stop()
            self._plane = None
            stop_logging()

    def chapter(self, words: str) -> None:
        self._chapter = words

    def load(self, value: float, *services: str) -> None:
        for name in services or ("atlas",):
            self.signals.set(name, "load", value)

    def reading(self, service: str) -> str:
        """Return the service's signal value, or the reason why it has none."""
        pair = Pair(service=service, signal="load")
        found = self.signals.signal_values([pair], self.clock.now())[pair]
        return f"{found.value:g}" if isinstance(found, Sample) else found.fault.value

    def round(self, seconds: float = TICK_S) -> None:
        """Advance the clock, then observe, autoscale and execute."""
        assert self._plane is not None
        self.clock.advance(seconds)
        for cadence in ("fleet_reconciler", "fleet_autoscaler", "fleet_reconciler", "action_executor"):
            self._plane.tick(cadence)

    def count(self, name: str = "atlas") -> int:
        return len(self.fleet.instances(name))

    def code(self, name: str = "atlas") -> str:
        """Return the reason code of the last autoscaler tick."""
        assert self._plane is not None
        status = self._plane.autoscaling.evaluation_of(name)
        return "" if status is None else status.code

    def executions(self) -> list[ActionExecution]:
        assert self._plane is not None
        return list(self._plane.store.read(lambda tx: tx.executions.list(Page(target="atlas", limit=100))))

    def scaled_at(self) -> Micros:
        """When the count of `atlas` changed last, by the ledger."""
        return max(execution.at for execution in self.executions() if execution.ok)

    def until(self, moment: Micros) -> None:
        """Run rounds until exactly `moment`, leaving the last round to the caller."""
        while (left := (moment - self.clock.now()) / SECOND) > TICK_S:
            self.round()
        self.clock.advance(left)

    def check(self, what: str, expected: object, seen: object) -> None:
        at = (self.clock.now() - self._began) / SECOND
        step = Step(self._chapter, at, what, str(expected), str(seen))
        self.steps.append(step)
        self._tell(step)


def _show_scale_up(world: _World) -> None:
    world.chapter("More load than the target")
    world.round()
    world.check("3 replicas at 60 of 60 each: the count stays", "3 (deadband)", f"{world.count()} ({world.code()})")
    world.load(BUSY)
    world.round()
    world.check("each at 90: 3 × 90 / 60 = 4.5, which is 5, and max says 4", 4, world.count())
    [done] = world.executions()
    world.check("executed once, after a decision of policy", "done, with a decision", _decided(done))


def _decided(done: ActionExecution) -> str:
    return f"{'done' if done.ok else 'failed'}, {'with' if done.decision_seq else 'without'} a decision"


def _show_cooldown(world: _World) -> None:
    world.chapter(f"Cooldown: {COOLDOWN_S:g} s after a change, to its very end")
    world.load(QUIET)
    for _ in range(3):
        world.round()
    actual = f"{world.count()} ({world.code()})"
    world.check("each at 40: 4 × 40 / 60 = 2.7, three samples in a row recommend 3", "4 (skip_cooldown)", actual)
    world.until(world.scaled_at() + round(COOLDOWN_S * SECOND) - JUST_US)
    world.round(0)
    actual = f"{world.count()} ({world.code()})"
    world.check("a hundredth of a second before the end", "4 (skip_cooldown)", actual)
    world.clock.advance(JUST_US / SECOND)
    world.round(0)
    world.check("at exactly the end it is over", 3, world.count())


def _show_missing_sample(world: _World) -> None:
    world.chapter("A missing sample is not zero")
    world.load(TARGET)
    world.until(world.scaled_at() + round(COOLDOWN_S * SECOND))
    world.load(10)
    world.round()
    world.round()
    world.check(
        "two samples recommend fewer; a third is required", "3 (stabilizing)", f"{world.count()} ({world.code()})"
    )
    world.signals.set_error("atlas", "load", SampleFault.MISSING, "nobody measured it")
    world.round()
    world.check("the third is missing: nothing moves", "3 (skip_metrics)", f"{world.count()} ({world.code()})")
    world.load(10)
    world.round()
    world.round()
    world.check("and the streak starts again", "3 (stabilizing)", f"{world.count()} ({world.code()})")
    world.round()
    world.check("three in a row", 2, world.count())
    world.values["calm", "load"] = 0.0  # no effect: FakeSignals copied this mapping
    actual = f"{world.reading('calm')}, {world.reading('nobody')}"
    world.check("signals keep what they were given; what has no value is missing, not 0", "60, missing", actual)


def _show_plane_restart(world: _World) -> None:
    world.chapter("A restart: another plane on the same store")
    end = world.scaled_at() + round(COOLDOWN_S * SECOND)
    world.load(BUSY)
    world.round()
    actual = f"{world.count()} ({world.code()})"
    world.check("each at 90, and the cooldown of the plane before still runs", "2 (skip_cooldown)", actual)
    world.until(end - JUST_US)
    world.round(0)
    world.check("to the same moment", "2 (skip_cooldown)", f"{world.count()} ({world.code()})")
    world.clock.advance(JUST_US / SECOND)
    world.round(0)
    world.check("2 × 90 / 60 = 3", 3, world.count())


def _show_stabilization_window(world: _World) -> None:
    world.chapter("A load that dips for one sample: without a stabilization window, and with one of 120 s")
    both = ("nervous", "calm")
    world.load(TARGET, *both)
    world.load(TARGET, "atlas")
    world.round()
    counts: dict[str, list[int]] = {name: [world.count(name)] for name in both}
    for value in (15.0, None, TARGET, TARGET):
        for name in both:
            total = 4 * (TARGET if value is None else value)  # total load, independent of the replica count
            world.load(total / world.count(name), name)
        world.round()
        for name in both:
            counts[name].append(world.count(name))
    world.check("without a window it falls and comes back", "4 1 4 4 4", " ".join(map(str, counts["nervous"])))
    world.check("with one it stays", "4 4 4 4 4", " ".join(map(str, counts["calm"])))
    for _ in range(12):
        for name in both:
            world.load(4 * 15 / world.count(name), name)
        world.round()
    world.check("where the load stays low, both follow it", "1 1", f"{world.count('nervous')} {world.count('calm')}")
