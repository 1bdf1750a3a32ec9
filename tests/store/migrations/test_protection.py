"""Schema 0031 turns the flag `uncovered` into a record of protection."""

import importlib
import json

import msgspec
import pytest
import sqlalchemy as sa
from alembic.migration import MigrationContext
from alembic.operations import Operations

from fleetwarden.domain.releases.history import History
from fleetwarden.domain.rollout_state import Rollout

MIGRATION = importlib.import_module("fleetwarden.store.migrations.versions.0031_protection")


def migrated(rollout, history):
    with sa.create_engine("sqlite://", poolclass=sa.NullPool).connect() as connection:
        run = connection.exec_driver_sql
        run("CREATE TABLE outbox AS SELECT 1 AS seq, ? AS rollout", (rollout,))
        run("CREATE TABLE service_releases AS SELECT 'web' AS service, ? AS document", (history,))
        with Operations.context(MigrationContext.configure(connection)):
            MIGRATION.upgrade()
        return run("SELECT rollout, document FROM outbox, service_releases").one()


@pytest.mark.parametrize("uncovered", [False, True])
def test_a_restored_release_is_undone_only_if_its_snapshot_had_all_the_data(uncovered):
    facts = {"stopped_at": 5, "data": "restored", "uncovered": uncovered}
    release = facts | {"number": 2, "revision": {"version": "2"}, "origin": "deploy", "phase": "rolled_back", "at": 9}
    documents = facts | {"paths": ["/data"]}, {"service": "web", "releases": [release]}
    rollout, history = migrated(*map(json.dumps, documents))
    rollout, [release] = msgspec.json.decode(rollout, type=Rollout), msgspec.json.decode(history, type=History).releases
    assert rollout.protection.paths == ("/data",)
    assert [bool(each) for each in (rollout.gaps, rollout.left, release.gaps, release.left)] == [uncovered] * 4


def test_a_damaged_row_stays_as_it_is():
    assert tuple(migrated("{", "[]")) == ("{", "[]")
