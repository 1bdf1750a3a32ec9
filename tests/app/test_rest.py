"""An idle plane on its own SQLite file rests, and any change ends the rest."""

from threading import Event

import pytest

from fleetwarden.adapters.system import SystemClock
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.controllers.runtime import rest
from fleetwarden.testing import FakeClock, FakeSubstrate
from tests.acceptance.cli.world import eventually


def test_a_pass_rests_until_a_change_wakes_it():
    clock, wake = FakeClock(), Event()
    resting = rest.Rest(clock, busy=lambda: False)
    assert resting.pause_s(wake, 1) == 1
    clock.advance(rest.AFTER_S)
    resting.committed("acquire_lease")
    assert (resting.pause_s(wake, 1), resting.pause_s(wake, 60), wake.is_set()) == (rest.PAUSE_S, 60, False)
    resting.committed("propose")
    assert (resting.pause_s(wake, 1), wake.is_set()) == (1, True)


def test_nothing_rests_during_an_outage():
    clock = FakeClock()
    resting = rest.Rest(clock, busy=lambda: True)
    clock.advance(10 * rest.AFTER_S)
    assert resting.pause_s(Event(), 1) == 1


@pytest.mark.slow
def test_an_idle_plane_rests_and_still_reports_an_outage_that_it_may_not_repair(tmp_path, monkeypatch):
    monkeypatch.setattr(rest, "AFTER_S", 6)  # longer than the interval of the periodic writes
    monkeypatch.setattr(rest, "PAUSE_S", 3600)  # so that only the end of the rest runs a pass
    substrate = FakeSubstrate(SystemClock())
    substrate.boot("web")
    (tmp_path / "fleet.yml").write_text("version: 1\nservices: [{name: web}]\n")
    (tmp_path / "policy.yml").write_text("version: 1\nrules: []\n")
    settings = {"FLEET_RECONCILER": "1", "FLEET_RECONCILER_INTERVAL": "1", "FLEET_DATA_DIR": str(tmp_path)}
    plane = Plane(load_settings(tmp_path, settings), actuators={"": substrate}, observers=[substrate])
    plane.start()
    try:
        eventually(lambda: plane.rest.active)
        recorder = plane.loop.states["service_faults"]
        eventually(lambda: plane.clock.monotonic() - recorder.last_ended > 2)
        substrate.crash("web", 0)
        eventually(lambda: "web" in plane.store.read(lambda tx: tx.faults.all()))
        assert not plane.rest.active
    finally:
        plane.stop()
