"""The fields that each member's release had in 0.5.0 become one record of the application's release."""

import json
import sqlite3

from fleetwarden.domain.lifecycles import Course
from fleetwarden.store.factory import open_store
from fleetwarden.testing.system import FakeClock
from tests.store.migrations.test_schema import migrated_sqlite

OF_SHOP = {"application": "shop", "members": ["web", "worker"]}
RELEASES = {
    "web": {**OF_SHOP, "phase": "rolled_back", "failure": {"cause": "unhealthy", "at": 2, "text": "down"}},
    "worker": {**OF_SHOP, "phase": "passed", "follows": ["web"]},
    "cron": {"phase": "passed", "action_seq": 7, "catches_up": ["web"]},
}


def test_releases_whose_actions_were_pruned_still_make_their_record(tmp_path):
    migrated_sqlite(path := tmp_path / "fleet.db", "0025")
    connection = sqlite3.connect(path)
    for service, fields in RELEASES.items():
        release = {"number": 1, "revision": {"version": "2"}, "origin": "follow", "at": 1, **fields}
        document = json.dumps({"service": service, "releases": [release]})
        connection.execute("INSERT INTO service_releases VALUES (?, 0, ?)", (service, document))
    connection.commit()
    connection.close()
    migrated_sqlite(path)
    store = open_store(str(path), FakeClock())
    shop, cron = store.read(lambda tx: [tx.applications.get(key) for key in ("shop", "X-7")])
    store.close()
    members = [(each.name, each.version, each.after) for each in shop.application.members]
    assert (members, shop.course) == ([("web", "2", ()), ("worker", "2", ("web",))], Course.BACK)
    assert (cron.application.names, cron.ahead, cron.course) == (("cron",), ("web",), Course.FORWARD)
