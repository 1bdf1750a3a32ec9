"""`doctor` lists the corrections since the release that the store was upgraded from."""

import sqlite3
from contextlib import closing

import pytest

from fleetwarden.app.diagnostics.upgrades import note_release
from fleetwarden.domain.actions import Tier
from fleetwarden.store import migrate
from fleetwarden.store.factory import open_store
from fleetwarden.testing import FakeClock, a_service
from tests.acceptance.http.world import World


def store_of_schema(folder, schema):
    """As a plane of a release that did not record itself has left it."""
    with closing(sqlite3.connect(folder / "fleet.db", isolation_level=None)) as connection:
        migrate.migrate("sqlite", lambda: connection, to=schema)
        connection.execute("""INSERT INTO facts (name, value, at) VALUES ('fleet_id', '"old"', 0)""")


def corrections(folder):
    with closing(World(folder, a_service("web", version="1"), tier=Tier.AUTO)) as world:
        findings = world.client().get("/doctor").json()["findings"]
    return {each["told"].split()[0] for each in findings if each["check"] == "upgrade"}


@pytest.mark.parametrize(
    ("schema", "listed"),
    [
        ("0015", {"held_release", "restart_before_rollback", "silent_outage", "unauthored_action"}),
        ("0016", {"restart_before_rollback", "silent_outage", "unauthored_action"}),
        ("0021", {"silent_outage", "unauthored_action"}),
        ("0022", {"unauthored_action"}),
    ],
)
def test_doctor_lists_only_later_corrections(tmp_path, schema, listed):
    store_of_schema(tmp_path, schema)
    one_of_each_release = {"held_release", "restart_before_rollback", "silent_outage", "unauthored_action"}
    assert corrections(tmp_path) & one_of_each_release == listed


def test_each_upgrade_remembers_the_release_before_it(tmp_path):
    with closing(open_store(f"sqlite:///{tmp_path / 'fleet.db'}", FakeClock())) as store:
        previous = [note_release(store, version) for version in ("0.5.0.dev0", "0.5.0", "0.10.0", "0.10.0")]
    assert previous == [None, None, "0.5.0", "0.5.0"]
