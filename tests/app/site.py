"""A whole plane on real files and a real store, over a fake substrate and clock, stepped by hand."""

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.ports.stores import Page
from fleetwarden.testing import FakeClock, FakeSignals, FakeSubstrate
from tests.acceptance.cli.world import AUTO

PASSES = (
    "configuration", "configuration_monitor", "fleet_reconciler", "worker", "action_executor", "deploy_watch",
    "fleet_autoscaler", "service_faults", "incidents",
)  # fmt: skip


class Site:
    def __init__(self, folder):
        self.folder, self.clock, self.signals, self.plane = folder, FakeClock(), FakeSignals(), None
        self.substrate = FakeSubstrate(self.clock)
        self.environment = {"FLEET_RECONCILER": "1", "FLEET_AUTOSCALER": "1", "FLEET_DATA_DIR": str(folder)}
        self.write("policy.yml", AUTO)
        self.declare()

    @property
    def settings(self):
        return load_settings(self.folder, self.environment)

    def write(self, name, text):
        (self.folder / name).write_text(text)

    def declare(self, fields="", names=("web",), replicas=2):
        entries = ", ".join(f"{{name: {name}, replicas: {replicas}{fields}}}" for name in names)
        self.write("fleet.yml", f"version: 1\nservices: [{entries}]")

    def stop(self):
        if self.plane is not None:
            self.plane.stop()
        self.plane = None

    def restart(self, **parts):
        self.stop()
        parts = {"actuators": {"": self.substrate}, "observers": [self.substrate], "signals": self.signals} | parts
        self.plane = Plane(self.settings, clock=self.clock, **parts)
        return self.run()

    def run(self, seconds=10, *, step=2, passes=PASSES):
        """The number of replicas of `web` after that time."""
        for _ in range(seconds // step):
            self.clock.advance(step)
            for name in passes:
                if name in self.plane.loop.states:
                    self.plane.tick(name)
        return len(self.substrate.instances("web"))

    def propose(self, kind, **params):
        return self.plane.proposing.propose(
            local_admin(), kind=f"{kind}_service", target="web", params=params, reason="test"
        )

    def calls(self):
        return [effect.kind.removesuffix("_service") for effect in self.substrate.log if effect.what == "called"]

    def pending(self):
        return list(self.plane.store.read(lambda tx: tx.approvals.in_state(ApprovalState.PENDING)))

    def notifications(self, subject):
        entries = self.plane.store.read(lambda tx: tx.journal.list(Page(kind="notice", limit=500)))
        return [entry.severity for entry in entries if entry.subject == subject]


@pytest.fixture
def site(tmp_path):
    made = Site(tmp_path)
    yield made
    made.stop()
