"""Runs a release's plane in a test's world, and then replaces that plane with today's."""

import signal
import sys
from functools import partial

from tests.compatibility.releases import RELEASES, checkout


def upgrade_from(release, world, tmp_path_factory, prelude=""):
    """Until the returned function is called, `world.up` starts the release's plane, and commands use its CLI.

    That plane first runs the Python of `prelude`.
    """
    program = [sys.executable, "-c", f"{prelude}\nfrom fleetwarden import cli; cli.main()", "up"]
    source = checkout(release, tmp_path_factory) / "src"
    world.env["PYTHONPATH"] = str(source)
    world.up = partial(world.start, program, until="Console ")

    def to_today(*, killed=False):
        assert f"fleetwarden {RELEASES[release]}" in world.planes[-1].text
        if killed:  # a plane that is asked to stop first waits for its rollout
            world.planes[-1].ends(signal.SIGKILL)
        else:
            assert world.planes[-1].ends(signal.SIGTERM) == 0
        del world.up, world.env["PYTHONPATH"]
        world.up()

    return to_today
