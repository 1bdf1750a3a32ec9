"""The store is lost while an update has stopped a service for its snapshot."""

import re
import sqlite3
from contextlib import closing

import pytest

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_snapshots import notes  # noqa: F401 (a fixture)
from tests.acceptance.containers.test_updates import registry  # noqa: F401 (a fixture)
from tests.live.recovery.waiting import wait_for
from tests.registries import SERVES
from tests.webhook import webhook  # noqa: F401 (a fixture)

# ruff: noqa: F811 - the fixtures above
pytestmark = [pytest.mark.deep, pytest.mark.needs("docker"), pytest.mark.needs("registry")]
STOPS_SLOWLY = "trap 'echo stopping' TERM; echo 1 >/tmp/index.html; httpd -p 8080 -h /tmp; while :; do sleep 0.2; done"


def test_the_page_has_the_command_that_starts_the_service(world, rig, notes, webhook):
    world.write("notify.yml", f'targets: {{a: {{url: "{webhook.url}/"}}}}\nroutes: [{{to: [a]}}]')
    notes.up(None, command=STOPS_SLOWLY, grace="10s")
    notes.push(SERVES)
    eventually(lambda: "stopping" in rig.docker("logs", "shop-web-1"))
    [database] = world.data.glob("*.db")
    with closing(sqlite3.connect(database, timeout=30)) as blocker:
        blocker.execute("BEGIN IMMEDIATE")
        [page] = wait_for(lambda: webhook.messages("plane:store"), lambda: world.planes[-1].text)
        assert rig.inspect(".State.Status", "shop-web-1") == ["exited"]
        [command] = re.findall("shop-web is stopped for a snapshot. To start it, run `(.*)`", page["cause"])
        rig.shell([command], world.folder)
        eventually(lambda: rig.answers("shop-web-1"))
