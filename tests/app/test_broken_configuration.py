"""A broken or missing file neither loosens the policy nor shrinks a service, also across a restart of the plane."""

import msgspec
import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.ports.stores import Page
from fleetwarden.testing import FakeClock, FakeSignals, FakeSubstrate
from tests.acceptance.cli.world import AUTO

FORBID_STOP = AUTO + "  - {kind: stop_service, target: web, tier: forbidden}\n"
TYPO = "  - {kind: noop, target: x, teir: auto}\n"
SCALING = ", scaling: {min: 2, max: 9, signal: q, target: 10, scale_up_step: 9%s}"


class Site:
    def __init__(self, folder):
        self.folder, self.clock, self.signals, self.plane = folder, FakeClock(), FakeSignals(), None
        self.substrate = FakeSubstrate(self.clock)
        self.write("policy.yml", AUTO)
        self.declare()

    def write(self, name, text):
        (self.folder / name).write_text(text)

    def declare(self, fields=""):
        self.write("fleet.yml", f"version: 1\nservices: [{{name: web, replicas: 2{fields}}}]")

    def stop(self):
        if self.plane is not None:
            self.plane.stop()
        self.plane = None

    def restart(self, **parts):
        self.stop()
        written = {"FLEET_RECONCILER": "1", "FLEET_AUTOSCALER": "1", "FLEET_DATA_DIR": str(self.folder)}
        parts |= {"actuators": {"": self.substrate}, "observers": [self.substrate], "signals": self.signals}
        self.plane = Plane(load_settings(self.folder, written), clock=self.clock, **parts)
        return self.run()

    def run(self, seconds=10):
        """The number of replicas after that time."""
        for _ in range(seconds // 2):
            self.clock.advance(2)
            for name in (
                "configuration",
                "configuration_monitor",
                "fleet_reconciler",
                "action_executor",
                "fleet_autoscaler",
            ):
                self.plane.tick(name)
        return len(self.substrate.instances("web"))

    def notifications(self, subject):
        entries = self.plane.store.read(lambda tx: tx.journal.list(Page(limit=500)))
        return [entry.severity for entry in entries if (entry.topic, entry.subject) == ("notice", subject)]


@pytest.fixture
def site(tmp_path):
    made = Site(tmp_path)
    yield made
    made.stop()


@pytest.mark.req("POL-14")
def test_the_last_good_policy_survives_a_typo_and_a_restart_even_if_it_never_decided_anything(site):
    site.restart()
    site.write("policy.yml", FORBID_STOP)
    site.run()
    site.write("policy.yml", FORBID_STOP + TYPO)
    site.restart()
    answer = site.plane.proposing.propose(local_admin(), kind="stop_service", target="web", params={}, reason="test")
    assert (answer["decision"], site.notifications("policy")) == ("deny", ["error"])
    site.write("policy.yml", AUTO)
    site.declare(", desired: stopped")
    assert site.run() == 0


@pytest.mark.req("POL-14")
def test_a_first_start_with_an_invalid_policy_is_refused_and_releases_the_store(site):
    site.write("policy.yml", FORBID_STOP + TYPO)
    with pytest.raises(Misconfigured) as refusal:
        site.restart()
    assert "teir" in str(refusal.value.problems)
    site.write("policy.yml", FORBID_STOP)
    assert site.restart() == 2


def test_a_broken_registry_is_notified_once(site):
    site.restart()
    site.write("fleet.yml", "services: [")
    site.run()
    site.write("policy.yml", FORBID_STOP)
    assert (site.run(), site.notifications("registry")) == (2, ["critical"])


@pytest.mark.req("REC-2")
def test_a_missing_override_file_applies_for_a_minute_each_time(site):
    site.restart()
    for _ in range(2):
        site.write("desired-state.yml", "version: 1\nservices: [{name: web, replicas: 4}]")
        site.run()
        (site.folder / "desired-state.yml").unlink()
        assert site.run(50) == 4
        assert any("is missing" in warning for warning in site.plane.fleet.warnings())
    assert site.run(20) == 2


@pytest.mark.req("AUT-25")
def test_a_scaling_typo_and_a_restart_keep_the_autoscaled_count(site):
    site.declare(SCALING % "")
    site.signals.set("web", "q", 50)
    assert site.restart() == 5
    site.declare(SCALING % ", cooldwn_s: 5")
    assert (site.restart(), site.notifications("registry")) == (5, ["error"])


@pytest.mark.req("AUT-1", "AUT-25")
@pytest.mark.parametrize(
    ("mode", "valid"), [("external_hpa", True), ("keda", True), ("hpa, cooldwn_s: 5", False), ("hpaa", False)]
)
def test_a_block_that_names_another_writer_never_resets_the_count(site, mode, valid):
    site.substrate.boot("web", 8)
    site.declare(SCALING % f", controller_mode: {mode}")
    site.signals.set("web", "q", 90)
    assert site.restart() == 8
    assert (site.plane.configuration.current().fleet.services["web"].scaling is not None) is valid


@pytest.mark.req("ASC-7")
@pytest.mark.parametrize(("ready", "count"), [(False, 2), (True, 5)])
def test_injected_health_can_block_autoscaling_alone(site, ready, count):
    site.restart()
    health = msgspec.structs.replace(site.plane.supervision.evidence(), autoscaling_ready=ready)
    site.declare(SCALING % "")
    site.signals.set("web", "q", 50)
    assert site.restart(health=lambda: health) == count
