"""A plane that is wired by the four setters, run as its own program."""

import sys
from pathlib import Path

from tests.acceptance.cli.world import eventually, world_in

SETTINGS = """\
FLEET_RECONCILER=1
FLEET_RECONCILER_INTERVAL=0.5
FLEET_AUTOSCALER=1
FLEET_AUTOSCALER_INTERVAL=1
FLEET_DATA_DIR=data
FLEET_HTTP_PORT=0
"""
OVERLAY = """\
version: 1
services:
  - {name: web, scaling: {max: 9, signal: jobs, target: 10, scale_up_step: 9}}
  - {name: delegated, scaling: {min: 2, max: 9, signal: jobs, target: 1, controller_mode: external_hpa}}
"""


def test_it_scales_heals_and_notifies_and_leaves_a_delegated_count_alone(tmp_path):
    for name, text in {"web.count": "1", "delegated.count": "8", "delegated.down": "", "notifications": ""}.items():
        (tmp_path / name).write_text(text)
    with world_in(tmp_path) as world:
        world.write(".env", SETTINGS)
        world.write("fleet.yml", "version: 1\nservices: [{name: web}, {name: delegated}]")
        world.write("policy.yml", 'version: 1\nrules: [{kind: "*_service", target: "*", tier: auto_notify}]')
        world.write("desired-state.yml", OVERLAY)
        plane = world.start([sys.executable, str(Path(__file__).with_name("custom_plane.py")), "up"], until="Console ")
        expected = ["restart_service delegated", "scale_service web"]
        notices = ("delegated: the restart", "web: scaling to 5")
        eventually(lambda: all(text in (tmp_path / "notifications").read_text() for text in notices), plane.text)
        eventually(lambda: [intent["state"] for intent in world.ask("/intents")["items"]] == ["verified"])
        eventually(lambda: world.ask("/services/delegated")["status"] == "up")
        assert "dry run" not in plane.text
    assert sorted((tmp_path / "calls").read_text().splitlines()) == expected
    assert [(tmp_path / f"{name}.count").read_text() for name in ("web", "delegated")] == ["5", "8"]
