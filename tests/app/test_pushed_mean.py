"""Whether a pushed per-replica value describes one replica or all."""

from contextlib import closing
from datetime import UTC, datetime

import pytest
import yaml
from starlette.testclient import TestClient

from fleetwarden.app.auth.initial_token import first_admin_token
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.testing import FakeClock, FakeIds, FakeSubstrate
from fleetwarden.web.application import create_app

pytestmark = pytest.mark.slow

ADMIN = "fake-admin-token-not-a-secret"
ROUND_S = 30
SETTINGS = {
    "FLEET_ADMIN_TOKEN": ADMIN,
    "FLEET_RECONCILER": "1",
    "FLEET_RECONCILER_INTERVAL": str(ROUND_S),
    "FLEET_AUTOSCALER": "1",
    "FLEET_AUTOSCALER_INTERVAL": str(ROUND_S),
}
SCALING = {"min": 1, "max": 8, "signal": "busy", "target": 50, "scale_up_step": 8, "scale_down_step": 8}
MEASURE = {"kind": "queue", "unit": "items", "aggregation": "per_replica"}


class PushedFleet:
    """A plane whose service `web` has four replicas, and scales on a pushed signal."""

    def __init__(self, folder, signal):
        files = {
            "fleet": {"services": [{"name": "web", "process": {"command": ["sleep", "1"]}, "scaling": SCALING}]},
            "policy": {"rules": [{"kind": "*_service", "target": "*", "tier": "auto"}]},
            "signals": {"signals": {"busy": {"source": "pushed"} | MEASURE | signal}},
        }
        for name, document in files.items():
            (folder / f"{name}.yml").write_text(yaml.safe_dump({"version": 1} | document))
        (folder / "data").mkdir(mode=0o700)
        self.clock = FakeClock()
        self.substrate = FakeSubstrate(self.clock, "process")
        self.plane = Plane(
            load_settings(folder, SETTINGS | {"FLEET_DATA_DIR": str(folder / "data")}),
            actuators={"process": self.substrate},
            observers=[self.substrate],
            clock=self.clock,
            ids=FakeIds(),
        )
        first_admin_token(self.plane.store, self.plane.settings, "")
        app = create_app(self.plane, on_shutdown=lambda: None)
        self.client = TestClient(app, headers={"Authorization": f"Bearer {ADMIN}"})
        self.substrate.boot("web", 4)

    def push(self, sender, share_of_target):
        sample = MEASURE | {
            "source": sender,
            "service": "web",
            "value": share_of_target * SCALING["target"],
            "sampled_at": datetime.fromtimestamp(self.clock.now() / 1e6, UTC).isoformat(),
        }
        response = self.client.post("/api/fleet/signals", json={"samples": [sample]})
        assert response.is_success, response.text

    def run_every_pass(self):
        for name in (*self.plane.loop.states, "worker", "action_executor"):
            self.clock.advance(0.001)
            self.plane.tick(name)
            assert not self.plane.loop.states[name].error, name

    def close(self):
        self.client.close()
        self.plane.stop()


@pytest.mark.parametrize(
    ("declared", "earlier", "sender", "share", "count"),
    [
        ({}, "", "collector-1", 2, 8),
        ({}, "", "collector", 0.1, 1),
        ({}, "proxy/1.0", "proxy/1.1", 2, 8),
        ({}, "", "web-2", 2, 4),
        ({}, "", "replica-0/1.0", 0.1, 4),
        ({}, "a", "b", 0.1, 4),
        ({"aggregated": False}, "", "collector", 2, 4),
        ({"aggregated": True}, "a", "web-2", 2, 8),
    ],
)
def test_the_only_sender_reports_the_mean_unless_it_names_a_replica(tmp_path, declared, earlier, sender, share, count):
    with closing(PushedFleet(tmp_path, declared)) as fleet:
        if earlier:
            fleet.push(earlier, 1)
            fleet.clock.advance(3600)
        for _ in range(5):
            fleet.clock.advance(ROUND_S)
            fleet.push(sender, share)
            fleet.run_every_pass()
    assert list(fleet.substrate.instances("web").values()) == [True] * count
