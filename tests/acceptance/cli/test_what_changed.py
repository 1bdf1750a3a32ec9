"""The releases of a real process with their differences, and the filters of its log."""

from datetime import UTC, datetime, timedelta

import pytest

from tests.acceptance.cli.world import eventually

REGISTRY = """\
services:
  web:
    version: "{version}"
    process: {{command: tail -n 999 -f lines, env: {{POOL: "{pool}", DB_PASSWORD: {password}}}}}
  plain:
    process: {{command: [sh, -c, "echo no time here; exec sleep 1000"]}}
"""


@pytest.mark.deep
def test_versions_shows_what_a_release_changed_and_logs_are_filtered_by_text_and_time(world):
    now = datetime.now(UTC)
    old = [f"{now - timedelta(hours=2):%FT%TZ} {text}" for text in ["ERROR early"] + ["served"] * 300]
    world.write("lines", "\n".join([*old, f"{now:%F %T},120 ERROR late", "  in moonlight", ""]))
    world.write("fleet.yml", REGISTRY.format(version="1.0", pool=20, password="moonlight"))
    world.up(until="Try:")
    world.wait_until_up("web", "plain")

    def lines(query):
        return [line.rpartition(" ")[2] for line in world.ask(f"/services/web/logs?{query}")["instances"][0]["lines"]]

    recent = f"since={now - timedelta(minutes=5):%FT%TZ}"
    eventually(lambda: lines("contains=error") == ["early", "late"])
    assert (lines(recent), lines(f"{recent}&contains=error"), lines("contains=moonlight")) == (
        ["late", "***"],
        ["late"],
        [],
    )
    eventually(lambda: "time filter does not apply" in str(world.ask(f"/services/plain/logs?{recent}")["problem"]))

    eventually(lambda: world.ask("/services/web/releases")["items"])
    world.write("fleet.yml", REGISTRY.format(version="1.1", pool=2, password="daylight"))
    eventually(lambda: world.ask("/services/web/releases")["items"][0]["changes"])
    shown = world.run("versions", "web").out
    assert ("env.POOL: 20 → 2" in shown, "env.DB_PASSWORD: *** → ***" in shown, "light" in shown) == (True, True, False)
