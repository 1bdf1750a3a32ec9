"""0.4.0 leaves open incidents with faults in each state. Today's code goes on with them, and repeats no message."""

import os
import subprocess
import sys

import pytest

from fleetwarden.domain.identifiers import SECOND
from fleetwarden.store.factory import open_store
from tests.compatibility.releases import checkout
from tests.controllers.incidents.test_incidents import OnCall

pytestmark = pytest.mark.slow
RELEASE = "0f54cea1"
# It runs in the release's source tree, and prints the time at which its plane stops.
STORY = """
import pathlib, sys
from tests.app.test_incidents import ADMIN, OnCall

fleet = OnCall(pathlib.Path(sys.argv[1]))
fleet.environment["FLEET_STORM_MIN"] = "50"
fleet.policy(restart="approval_required", rollback="approval_required")
services = {"down": {}, "frozen": {}, "back": {}, "shop": {"version": "1"}}
fleet.start(gone={}, **services)
fleet.plane.administration.freeze(ADMIN, reason="audit", for_s=None, scope="service", value="frozen")
services["shop"] = {"version": "2"}
fleet.substrate.broken.add("2")
fleet.services(gone={}, **services)
for names in (["back", "gone"], ["down", "frozen"]):
    for name in names:
        fleet.substrate.crash(name, 0)
    fleet.run(70)
fleet.substrate.revive("back", 0)
fleet.services(**services)
fleet.run(4)
fleet.stop()
print(fleet.clock.now())
"""


@pytest.fixture
def fleet(tmp_path, tmp_path_factory):
    """A site on the store that the release has left, with its replicas as they were. No plane runs yet."""
    made, source = OnCall(tmp_path), checkout(RELEASE, tmp_path_factory, "tests")
    environment = {**os.environ, "PYTHONPATH": f"{source / 'src'}{os.pathsep}{source}"}
    output = subprocess.check_output([sys.executable, "-c", STORY, tmp_path], cwd=source, env=environment, text=True)
    made.clock.advance((int(output.split()[-1]) - made.clock.now()) / SECOND)
    made.environment["FLEET_STORM_MIN"] = "50"
    for name, version in (("down", ""), ("frozen", ""), ("back", ""), ("shop", "2")):
        made.substrate.boot(name, 1, version=version)
    for name in ("down", "frozen", "shop"):
        made.substrate.crash(name, 0)
    yield made
    made.stop()


def test_its_open_incidents_go_on_under_their_keys(fleet):
    store = open_store(str(fleet.folder / "fleetwarden.db"), fleet.clock)
    faults, before = store.read(lambda tx: (tx.faults.all(), tx.incidents.open()))
    store.close()
    assert {name: (each.state, each.reason, each.release_state) for name, each in faults.items()} == {
        "down": ("failing", "overdue_outage", "none"),
        "frozen": ("failing", "frozen", "none"),
        "shop": ("failing", "overdue_outage", "failed"),
        "back": ("recovering", None, "none"),
        "gone": ("withdrawn", None, "none"),
    }
    keys = {each.subject: each.key for each in before}
    upgraded_at = fleet.clock.now()
    fleet.restart()
    fleet.run(50)
    fleet.substrate.revive("down", 0)
    fleet.run(50)
    sent = [(each.detail["key"], each.summary) for each in fleet.notices() if each.at > upgraded_at]
    assert sent == [
        (keys["gone"], "Resolved: gone is no longer declared"),
        (keys["back"], "Resolved: back has recovered, 1 of 1 ready"),
        (keys["down"], "Resolved: down has recovered, 1 of 1 ready"),
    ]
    assert {each["key"] for each in fleet.incidents() if each["state"] == "open"} == {keys["frozen"], keys["shop"]}
