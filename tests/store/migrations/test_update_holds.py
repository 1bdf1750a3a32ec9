"""The pauses and skips of 0.5.0 become holds."""

import json
import sqlite3

import psycopg
import pytest

from fleetwarden.store.factory import open_store
from fleetwarden.testing.system import FakeClock
from tests.store.migrations.test_schema import migrated_postgresql, migrated_sqlite

SKIPS = [{"digest": "sha256:b", "number": "2.0", "by": "bob"}, {"digest": "sha256:a", "number": "", "by": "bob"}]
CHOICES = json.dumps({"web": {"paused_by": "zoë", "skips": SKIPS}, "db": {"paused_by": "admin"}})


def write_old_rows(run):
    run(f"INSERT INTO facts (name, value, at) VALUES ('update_choices', '{CHOICES}', 9)")
    run("""INSERT INTO service_releases (service, is_open, document) VALUES ('web', 0, '{"service":"web"}')""")


def check(location):
    store = open_store(location, FakeClock())
    holds, underived = store.read(lambda tx: (tx.updates.holds(), tx.facts.get("update_holds_underived")))
    store.close()
    assert [(each.service, each.cause, each.digest, each.version, each.author) for each in holds] == [
        ("db", "paused", "", "", "admin"),
        ("web", "paused", "", "", "zoë"),
        ("web", "skipped", "sha256:a", "", "bob"),
        ("web", "skipped", "sha256:b", "2.0", "bob"),
    ]
    assert underived is True


def test_on_sqlite_the_choices_become_holds(tmp_path):
    path = tmp_path / "fleet.db"
    migrated_sqlite(path, "0026")
    connection = sqlite3.connect(path)
    write_old_rows(connection.execute)
    connection.commit()
    connection.close()
    migrated_sqlite(path)
    check(str(path))


@pytest.mark.needs("postgresql")
def test_on_postgresql_the_choices_become_holds(postgresql):
    url = postgresql.url(postgresql.empty_database())
    migrated_postgresql(url, "0026")
    with psycopg.connect(url) as connection:
        write_old_rows(lambda statement: connection.execute(statement.encode()))
    migrated_postgresql(url)
    check(url)
