"""One crash in a large fleet, on a whole plane whose passes run only when they are woken."""

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.domain.watches.watch import WatchStatus
from fleetwarden.ports.stores import Page
from fleetwarden.testing import FakeClock, FakeSubstrate

POLICY = """version: 1
rules: [{kind: "*_service", target: "*", tier: auto, blast_radius: {max_targets: 99, window_s: 60}}]
"""
WATCH_S, POLL_S = 300, 15


class CountingSubstrate(FakeSubstrate):
    observed = 0

    def observe(self, services, at):
        self.observed += len(services)
        return super().observe(services, at)


class LoneCrash:
    """Services `s0`, `s1`, … in groups of ten. Each odd one depends on the one before, and the last has an override."""

    def __init__(self, folder, size, policy=POLICY, **settings):
        folder.mkdir()
        self.clock = FakeClock()
        self.substrate = CountingSubstrate(self.clock)
        lines = []
        for number in range(size):
            self.substrate.boot(f"s{number}")
            needs = f", depends_on: [s{number - 1}]" * (number % 2)
            lines.append(f"  - {{name: s{number}, group: g{number // 10}{needs}}}\n")
        groups = "  g0: {min_healthy: 5}\n" + "".join(f"  g{number}: {{}}\n" for number in range(1, size // 10))
        (folder / "fleet.yml").write_text(f"version: 1\ngroups:\n{groups}services:\n" + "".join(lines))
        (folder / "policy.yml").write_text(policy)
        settings |= {"FLEET_RECONCILER": "1", "FLEET_RECONCILER_INTERVAL": "3600", "FLEET_DATA_DIR": str(folder)}
        parts = {"actuators": {"": self.substrate}, "observers": [self.substrate], "clock": self.clock}
        self.plane = Plane(load_settings(folder, settings), **parts)
        self.plane.overrides.put_override(
            local_admin(), f"s{size - 1}", replicas=1, state=None, for_s=None, reason="test"
        )
        if self.plane.neighbours is not None:
            self.plane.neighbours.register("folder")
            self.plane.neighbours.start(list(self.plane.loop.states))
        for name in self.plane.loop.states:
            self.plane.wakes.wake(name)
        self._run_woken()

    def close(self):
        self.plane.stop()

    def repair(self, name):
        """Crash a service and run until its repair is settled. Return how many services were observed."""
        before = self.substrate.observed
        self.clock.advance(1)
        self.substrate.crash(name, 0)
        self.plane.push.ended(name)
        self._run_woken()
        assert self.plane.reconciler.status_of(name).code == "as_declared"
        return self.substrate.observed - before

    def crash(self, name):
        """Like `repair`, but run until the repair's watch has passed. PostgreSQL's clock cannot be advanced to that."""
        before = self.substrate.observed
        self.repair(name)
        self.poll_watches()
        [watch] = self.plane.store.read(lambda tx: tx.watches.list(Page(target=name, limit=9)))
        assert watch.status is WatchStatus.SUCCESS
        return self.substrate.observed - before

    def poll_watches(self):
        """Run the watcher for as long as a watch lasts."""
        for _ in range(WATCH_S // POLL_S + 1):
            self.clock.advance(POLL_S)
            self.plane.wakes.wake("deploy_watch")
            self._run_woken()

    def _run_woken(self):
        states, event = self.plane.loop.states, self.plane.wakes.event
        while woken := [name for name in states if event(name).is_set()]:
            for name in woken:
                event(name).clear()
                self.clock.advance(0.001)
                self.plane.tick(name)
                assert not states[name].error
