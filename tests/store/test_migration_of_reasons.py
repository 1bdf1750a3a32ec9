"""Schema 0030 keeps the words of stored sentences, and moves the output that they quote out of them."""

import importlib
import json

import msgspec
import pytest
import sqlalchemy as sa
from alembic.migration import MigrationContext
from alembic.operations import Operations

from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.failures import Note
from fleetwarden.domain.reasons import Reason, Untyped
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.wording.outputs import in_full, with_output
from fleetwarden.wording.speaker import say

MIGRATION = importlib.import_module("fleetwarden.store.migrations.versions.0030_reasons")
TABLES = {
    "outbox": "seq INTEGER, rollout TEXT, outcome TEXT",
    "service_releases": "service TEXT, document TEXT",
    "service_faults": "service TEXT, document TEXT",
    "incidents": "seq INTEGER, document TEXT",
    "deploy_watches": "seq INTEGER, reason TEXT",
    "quarantines": "seq INTEGER, reason TEXT",
}


def migrated(name, *values):
    """The row of a table after the migration."""
    with sa.create_engine("sqlite://", poolclass=sa.NullPool).connect() as connection:
        for table, columns in TABLES.items():
            connection.exec_driver_sql(f"CREATE TABLE {table} ({columns})")
        connection.execute(sa.Table(name, sa.MetaData(), autoload_with=connection).insert().values(values))
        with Operations.context(MigrationContext.configure(connection)):
            MIGRATION.upgrade()
        return connection.execute(sa.select(sa.text("*")).select_from(sa.table(name))).one()


@pytest.mark.parametrize("text", ["web-1 crashed; last output: no customer 17", "health check failed: no customer 17"])
def test_a_sentence_keeps_its_output_only_for_readers_who_may_see_it(text):
    _, words, of_watch = migrated("deploy_watches", 1, text)
    _, incident = migrated("incidents", 1, json.dumps({"cause": text}))
    _, history = migrated("service_releases", "web", json.dumps({"releases": [{"failure": {"text": text}}, {}]}))
    stored = (
        json.loads(of_watch),
        json.loads(incident)["cause"],
        json.loads(history)["releases"][0]["failure"]["reason"],
    )
    for reason in (msgspec.convert(each, Reason) for each in stored):
        assert (in_full(reason), say(reason)) == (text, words)
    assert "customer" not in words


def test_a_rollout_keeps_its_notes_and_its_halt_takes_their_output():
    notes = ["its data stays as the release left it", "the old container of web-1 was kept", "a hook failed"]
    old = {"halt": {"code": "not_up", "reason": "web-1 crashed"}, "notes": ["last output: no customer 17", *notes]}
    detail = "web-1 crashed; last output: no customer 17; a hook failed"
    _, rollout, outcome = migrated("outbox", 1, json.dumps(old), json.dumps({"ok": False, "detail": detail}))
    rollout, outcome = msgspec.json.decode(rollout, type=Rollout), msgspec.json.decode(outcome, type=Outcome)
    assert [each.code for each in rollout.notes] == [Note.DATA_STAYS, Note.OLD_CONTAINER_KEPT, Untyped.TEXT]
    assert list(map(say, rollout.notes)) == notes
    assert rollout.halt.reason == Untyped.TEXT.of(text="web-1 crashed", output="no customer 17")
    assert (outcome.detail, with_output(outcome.detail, outcome.output)) == ("web-1 crashed", detail)
