"""A plane imports a large library only if it uses it."""

import subprocess
import sys

import pytest

PROGRAM = """
import sys
from pathlib import Path
import fleetwarden.cli, fleetwarden.web.server, fleetwarden.app.diagnostics.doctor
from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings

plane = Plane(load_settings(Path(), {"FLEET_RECONCILER": "1", "FLEET_AUTOSCALER": sys.argv[1], "FLEET_DATA_DIR": "."}))
for name in plane.loop.states:
    plane.tick(name)
assert not any(state.failures for state in plane.loop.states.values())
list(plane.metrics.collect())
plane.fleet.status(local_admin())
plane.stop()
optional = "cryptography", "numpy", "psycopg", "fleetwarden.adapters.signal_sources.replicas"
print("imported:", *(name for name in optional if name in sys.modules))
"""


@pytest.mark.parametrize(("autoscaler", "imported"), [("0", "imported:"), ("1", "imported: numpy")])
def test_numpy_is_imported_only_for_the_autoscaler(tmp_path, autoscaler, imported):
    (tmp_path / "fleet.yml").write_text("version: 1\nservices: [{name: web}]")
    command = [sys.executable, "-c", PROGRAM, autoscaler]
    ran = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert ran.stdout.splitlines()[-1:] == [imported], ran.stderr
