"""The flags of a release history from 0.4.0 become states."""

import json
import sqlite3

import psycopg
import pytest

from fleetwarden.domain.lifecycles import Course, DataState
from fleetwarden.domain.releases.history import Rollback
from fleetwarden.store.factory import open_store
from fleetwarden.testing.system import FakeClock
from tests.store.migrations.test_schema import migrated_postgresql, migrated_sqlite

FAILED = {"phase": "failed", "failure": {"cause": "unhealthy", "at": 2, "text": "down"}}
KEPT = {**FAILED, "phase": "kept"}
CHECK = {"cause": "check", "at": 2, "text": "errors"}
COPIED = {"stopped_at": 1, "snapshot": "S1"}
CASES = [  # the fields in 0.4.0, and what the release says afterwards
    ({"phase": "passed", "verified": True}, {"verified": True, "data": DataState.IN_USE, "undone": False}),
    ({"phase": "unverified"}, {"verified": False}),
    ({**KEPT, "verified": True, "rejected": True}, {"verified": True}),
    ({**KEPT, "failure": CHECK, "verified": True}, {"verified": True}),
    ({**KEPT, "failure": CHECK, "rejected": True}, {"verified": False}),
    ({**FAILED, **COPIED}, {"data": DataState.IN_USE}),
    ({**FAILED, "undone": True, "migrated": True}, {"data": DataState.CHANGED, "undone": True}),
    ({**FAILED, **COPIED, "undone": True}, {"data": DataState.RESTORED, "undone": True}),
    ({**FAILED, **COPIED, "undone": True, "uncovered": True}, {"data": DataState.CHANGED}),
    ({**FAILED, **COPIED, "undone": True, "unrestored": "its data"}, {"data": DataState.CHANGED}),
    ({**FAILED, "left_alone": True, "application": "shop", "members": ["web"]}, {"application": "shop"}),
    (
        {**FAILED, "rollback_due": True, "rollback": {"key": "k", "attempt": 1, "decided": True}},
        {"rollback": Rollback(key="k", attempt=1, decided=True, displaced=True)},
    ),
    ({"phase": "unverified", "rollback_due": True}, {"rollback": None}),
]


def write_old_histories(run):
    common = {"revision": {"version": "1", "definition": ""}, "origin": "deploy", "at": 1}
    releases = [{"number": number, **common, **old} for number, (old, _) in enumerate(CASES)]
    documents = {"web": json.dumps({"service": "web", "releases": releases}), "new": '{"service":"new"}', "torn": "{"}
    for service, document in documents.items():
        run(f"INSERT INTO service_releases (service, is_open, document) VALUES ('{service}', 0, '{document}')")


def check(location):
    store = open_store(location, FakeClock())
    histories = store.read(lambda tx: tx.releases.these(["web", "new"]))
    shop = store.read(lambda tx: tx.applications.get("shop"))
    store.close()
    assert shop.course is Course.BACK
    assert histories["new"].releases == ()
    for release, (old, expected) in zip(histories["web"].releases, CASES, strict=True):
        assert {name: getattr(release, name) for name in expected} == expected, old


def test_on_sqlite_the_flags_become_states(tmp_path):
    path = tmp_path / "fleet.db"
    migrated_sqlite(path, "0022")
    connection = sqlite3.connect(path)
    write_old_histories(connection.execute)
    connection.commit()
    connection.close()
    migrated_sqlite(path)
    check(str(path))


@pytest.mark.needs("postgresql")
def test_on_postgresql_the_flags_become_states(postgresql):
    url = postgresql.url(postgresql.empty_database())
    migrated_postgresql(url, "0022")
    with psycopg.connect(url) as connection:
        write_old_histories(lambda statement: connection.execute(statement.encode()))
    migrated_postgresql(url)
    check(url)
