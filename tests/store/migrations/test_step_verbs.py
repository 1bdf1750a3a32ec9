"""Schema 0033 gives each next step a verb in place of its action."""

import importlib
import json

import msgspec
import pytest
import sqlalchemy as sa
from alembic.migration import MigrationContext
from alembic.operations import Operations

from fleetwarden.domain.incidents.model import Incident
from fleetwarden.domain.incidents.suggestions import news_key

MIGRATION = importlib.import_module("fleetwarden.store.migrations.versions.0033_step_verbs")


def migrated(document):
    with sa.create_engine("sqlite://", poolclass=sa.NullPool).connect() as connection:
        run = connection.exec_driver_sql
        run("CREATE TABLE incidents AS SELECT 1 AS seq, ? AS document", (document,))
        run("CREATE TABLE service_faults AS SELECT 'web' AS service, ? AS document", (document,))
        with Operations.context(MigrationContext.configure(connection)):
            MIGRATION.upgrade()
        [stored] = run("SELECT document FROM incidents UNION SELECT document FROM service_faults").scalars()
        return stored


@pytest.mark.parametrize(
    ("action", "command", "ref", "verb"),
    [
        ("approve", "approvals grant A-1", "A-1", "grant"),
        ("approve", "approvals list", "", "grant_all"),
        ("roll_back", "rollback web --reason …", "", "roll_back"),
        ("resolve_drift", "reassert web", "", "reassert"),
        ("inspect", "updates", "migrated", "list_updates"),
    ],
)
def test_a_step_that_was_notified_is_no_news_after_the_upgrade(action, command, ref, verb):
    step = {"action": action, "label": "Do it", "command": f"fleetwarden {command}", "ref": ref}
    stored = {"opened_at": 1, "kind": "down", "title": "web is down", "steps": [step], "notified_of": f"{action}:{ref}"}
    incident = msgspec.json.decode(migrated(json.dumps(stored)), type=Incident)
    assert (incident.steps[0].verb, incident.notified_of) == (verb, news_key(incident.steps))


def test_a_damaged_row_stays_as_it_is():
    assert migrated("{") == "{"
