"""The README's failed update: a migration damages a real PostgreSQL, and the data comes back."""

import json

import pytest

from tests.acceptance.containers.test_own_databases import BIN, MIGRATES, SQL, shop  # noqa: F401 (a fixture)
from tests.acceptance.containers.test_updates import registry  # noqa: F401 (a fixture)
from tests.acceptance.manual.transcripts import Step, transcript
from tests.live.recovery.waiting import wait_for
from tests.ntfy import ntfy  # noqa: F401 (a fixture)

# ruff: noqa: F811 - the fixtures above
pytestmark = [pytest.mark.deep, pytest.mark.needs("docker", "registry", "postgresql", "ntfy")]


def test_the_message_and_the_rows_are_as_the_readme_shows(world, rig, shop, ntfy):
    targets = {"phone": {"url": ntfy.url("oncall")}}
    world.write("notify.yml", json.dumps({"version": 1, "targets": targets, "routes": [{"to": ["phone"]}]}))
    shop.up()
    assert shop.update(f"{MIGRATES}; {SQL} 'update notes set tags = 0'") == ["failed"]
    wait_for(lambda: ntfy.messages("oncall"), lambda: world.run("incidents").out)
    [message] = ntfy.messages("oncall")
    local = {"psql -U shop": f"{BIN}/psql -h 127.0.0.1 -d postgres -U shop"}
    with transcript("README.md#when-an-update-fails", world.shell, local) as page:
        received = f"{message['title']}\n{message['message']}"
        assert Step("", page.block("is back up").splitlines()).missing_from(received) == [], received
        page.run()
