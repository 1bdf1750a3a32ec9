"""Copying a store to PostgreSQL with row comparison, and migrating from the last released schema."""

import sqlite3

import psycopg
import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.storage.operations import EpochOperations
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.errors import Conflict, Fenced, Misconfigured, NotFound, StoreUnavailable
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.ports.stores import Page
from fleetwarden.store import migrate
from fleetwarden.store.backup import postgresql
from fleetwarden.store.schema import REVISIONS
from fleetwarden.store.sqlite.lock import Ownership
from tests.store.backup.conftest import POSTGRESQL
from tests.store.records import carried_out, file_approval, request

needs_postgresql = pytest.mark.needs("postgresql")


@pytest.fixture
def pair(places):
    return places("sqlite"), places("postgresql")


def content(connection, table, dialect):
    names = [name for name in columns(connection, table, dialect) if name != "xact"]
    listed = ", ".join(f'"{name}"' for name in names)
    query = f'SELECT {listed} FROM "{table}"'
    found = connection.execute(query if dialect == "sqlite" else query.encode()).fetchall()
    return sorted(found, key=repr)


def columns(connection, table, dialect):
    if dialect == "sqlite":
        return [row[1] for row in connection.execute(f"PRAGMA table_info({table})")]
    query = "SELECT column_name FROM information_schema.columns WHERE table_name = %s ORDER BY ordinal_position"
    return [name for (name,) in connection.execute(query.encode(), [table])]


@needs_postgresql
def test_a_copy_has_every_row_of_every_table(pair):
    source, target = pair
    source.filled()
    result = source.storage.copy(target.url)
    with sqlite3.connect(source.database) as left, psycopg.connect(target.url) as right:
        for table in result["tables"]:
            rows = content(left, table, "sqlite")
            if table == "facts":
                rows = [row for row in rows if row[0] not in ("store.moved_to", "store.newest_time")]
                others = [row for row in content(right, table, "postgresql") if row[0] != "store.newest_time"]
            else:
                others = content(right, table, "postgresql")
            assert rows == others, table
    left.close()
    assert result["rows"] > 20
    assert result["ledger"]["sound"] is True


@needs_postgresql
def test_after_a_copy_open_actions_continue_only_in_the_target(pair):
    source, target = pair
    numbers = source.filled()
    source.storage.copy(target.url)
    store = target.open()
    states = [store.read(lambda tx, n=n: tx.outbox.get(numbers[n])).state for n in ("done", "running", "prepared")]
    assert states == [OutboxState.SUCCEEDED, OutboxState.RUNNING, OutboxState.PREPARED]
    assert store.read(lambda tx: tx.approvals.get(numbers["granted"])).status is ApprovalState.GRANTED
    assert store.read(lambda tx: tx.freezes.active()) == []
    [epoch] = store.read(lambda tx: tx.epochs.all())
    assert (epoch.kind, epoch.holds) == ("copied", False)
    with pytest.raises(Conflict, match="nothing to release"):
        EpochOperations(store).release(local_admin(), reason="x")

    old = LeaseFence(cadence="action_executor", shard="0", holder="old plane", token=numbers["token"])
    with pytest.raises(Fenced):
        store.read(lambda tx: tx.leases.check(old))
    fresh = store.transact("new", lambda tx: (carried_out(tx, request("new")).seq, file_approval(tx).seq))
    assert numbers["acting"] < fresh[0] < numbers["acting"] + 100
    assert numbers["begun"] < fresh[1] < numbers["begun"] + 100
    with pytest.raises(Misconfigured, match=r"was copied to PostgreSQL 127.0.0.1.*goes on in its place"):
        source.open()
    with pytest.raises(Misconfigured, match=r"was copied to .* already"):
        source.storage.copy(target.url)


@needs_postgresql
def test_returning_to_the_source_of_a_copy_starts_frozen(pair, tmp_path):
    source, target = pair
    source.filled()
    source.storage.copy(target.url)
    source.storage.back_up(tmp_path / "old.backup")
    source.storage.restore(tmp_path / "old.backup", replace=True)
    store = source.open()
    assert len(store.read(lambda tx: tx.freezes.active())) == 1


@needs_postgresql
def test_a_copy_into_a_store_with_rows_is_refused_and_changes_neither(pair):
    source, target = pair
    source.filled()
    other = target.open()
    other.transact("theirs", lambda tx: tx.facts.put("theirs", 1))
    with pytest.raises(Conflict, match="is not empty: facts has rows"):
        source.storage.copy(target.url)
    assert other.read(lambda tx: tx.facts.get("theirs")) == 1
    source.open().close()


@needs_postgresql
def test_a_copy_while_a_plane_holds_the_store_is_refused(pair):
    source, target = pair
    source.filled()
    held = Ownership(source.database, 1)
    try:
        with pytest.raises(Misconfigured, match="is in use by process"):
            source.storage.copy(target.url)
    finally:
        held.release()
    assert postgresql.revision_of(target.url) is None


@needs_postgresql
@pytest.mark.parametrize("stage", ["load", "arrived"])
def test_an_interrupted_copy_leaves_at_most_one_live_store_and_can_be_resumed(pair, monkeypatch, stage):
    source, target = pair
    numbers = source.filled()
    real = getattr(postgresql, stage)

    def cut(*given, **named):
        if stage == "load":
            real(*given, **named)
        raise KeyboardInterrupt

    monkeypatch.setattr(postgresql, stage, cut)
    with pytest.raises(KeyboardInterrupt):
        source.storage.copy(target.url)
    monkeypatch.undo()
    with pytest.raises(Misconfigured, match="is incomplete"):
        target.open()
    if stage == "arrived":
        with pytest.raises(Misconfigured, match="goes on in its place"):
            source.open()
    else:  # the source stays live, and its later writes are included in the copy
        store = source.open()
        store.transact("more", lambda tx: carried_out(tx, request("more")))
        store.close()
    source.storage.copy(target.url)
    store = target.open()
    assert store.read(lambda tx: tx.outbox.get(numbers["running"])).state is OutboxState.RUNNING
    targets = [record.request.target for record in store.read(lambda tx: tx.outbox.list(Page(limit=100)))]
    assert ("more" in targets) == (stage == "load")


@needs_postgresql
def test_a_corrupted_row_rolls_back_the_whole_copy(pair, monkeypatch):
    source, target = pair
    source.filled()
    real = postgresql._load_table

    def changed(left, right, table):
        real(left, right, table)
        if table.table == "decisions":
            right.execute(b"UPDATE decisions SET reason = 'another' WHERE seq = 2")

    monkeypatch.setattr(postgresql, "_load_table", changed)
    with pytest.raises(StoreUnavailable, match="nothing was kept: decisions: the content of its rows differs"):
        source.storage.copy(target.url)
    assert source.open().read(lambda tx: tx.epochs.moved_to()) == ""
    with psycopg.connect(target.url) as connection:
        assert connection.execute("SELECT count(*) FROM decisions").fetchone() == (0,)


def test_copy_supports_only_sqlite_to_postgresql(places):
    place = places("sqlite")
    with pytest.raises(Misconfigured, match="copied to PostgreSQL"):
        place.storage.copy("sqlite:///elsewhere.db")


_ASKED = (
    '{"kind":"restart_service","target":"web","params":{},"source":"r","requested_by":"r","reason":"",'
    '"dry_run":false,"key":"k"}'
)
OLD_ROWS = (
    f"""INSERT INTO decisions (at, kind, target, source, key, dry_run, request, request_digest, verdict, code, reason,
        rule, rule_source, policy_digest, numbers, waives) VALUES (1, 'restart_service', 'web', 'r', 'k', 0, '{_ASKED}',
        'd', 'allow', '', 'why', '', '', '', '{{}}', '[]')""",
    """INSERT INTO journal (at, topic, actor, subject, severity, summary, detail)
       VALUES (2, 'notice', 'plane', '', 'info', 'of old', '{}')""",
    """INSERT INTO tokens (name, live_name, secret_digest, roles, person, created_at)
       VALUES ('ana', 'ana', 'sha256:1', '["admin"]', 'Ana', 3)""",
    """INSERT INTO facts (name, value, at) VALUES ('fleet_id', '"f"', 4)""",
    "INSERT INTO freezes (scope, value, owner, reason, at, lifted_by) VALUES ('all', '', 'ana', 'lunch', 5, '')",
)


@pytest.fixture(params=["sqlite", POSTGRESQL])
def released(request, places):
    """A store of the last released schema, with rows in it."""
    place = places(request.param)
    if request.param == "sqlite":
        connection = sqlite3.connect(place.database, isolation_level=None)
        migrate.migrate("sqlite", lambda: connection, to="0001")
        for statement in OLD_ROWS:
            connection.execute(statement)
        connection.close()
    else:
        migrate.migrate("postgresql+psycopg", lambda: psycopg.connect(place.url), to="0001")
        with psycopg.connect(place.url) as server:
            for statement in OLD_ROWS:
                server.execute(statement.encode())
    return place


def test_the_last_released_schema_is_backed_up_and_migrated_with_its_data(released, places):
    assert released.storage.schema() == {
        "schema": "0001",
        "newest": REVISIONS[-1],
        "outdated": True,
        "newer": False,
    }
    result = released.storage.migrate()
    assert (result["schema"], result["newest"], result["migrated"]) == ("0001", REVISIONS[-1], True)
    store = released.open()
    assert store.read(lambda tx: tx.decisions.get(1)).reason == "why"
    assert [token.name for token in store.read(lambda tx: tx.tokens.all())] == ["ana"]
    assert [freeze.reason for freeze in store.read(lambda tx: tx.freezes.active())] == ["lunch"]
    assert store.read(lambda tx: tx.facts.get("fleet_id")) == "f"
    store.close()

    again = places("sqlite")  # the backup has the old schema, and can be restored anywhere
    restored = again.storage.restore(again.folder / result["backup"], replace=False)
    assert restored["schema"] == "0001"
    assert again.open().read(lambda tx: tx.decisions.get(1)).reason == "why"

    assert released.storage.schema()["outdated"] is False
    assert released.storage.migrate()["backup"] is None


def test_a_start_on_an_older_schema_backs_it_up_first(released):
    store, backup = released.storage.open()
    store.close()
    assert backup is not None
    assert backup.parent == released.folder / "data" / "backups"
    assert backup.name.startswith(f"before-schema-{REVISIONS[-1]}-from-0001-")


def test_a_newer_schema_is_neither_migrated_nor_opened(places):
    place = places("sqlite")
    place.filled()
    with sqlite3.connect(place.database) as connection:
        connection.execute("UPDATE fleetwarden_schema SET version_num = '9999'")
    connection.close()
    assert place.storage.schema()["newer"] is True
    for act in (place.storage.migrate, place.open):
        with pytest.raises(Misconfigured, match="has schema 9999"):
            act()
    assert place.storage.schema()["schema"] == "9999"


def test_querying_the_schema_of_a_missing_store_creates_nothing(places):
    place = places("sqlite")
    assert place.storage.schema()["schema"] is None
    with pytest.raises(NotFound):
        place.storage.migrate()
    assert not place.database.exists()
