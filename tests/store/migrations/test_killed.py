"""SIGKILL during a migration leaves the store unchanged and the backup complete, and the next start succeeds."""

import sqlite3
import subprocess
import sys
from pathlib import Path

import psycopg
import pytest

from fleetwarden.app.settings import load_settings
from fleetwarden.app.storage.operations import FOLDER, Storage
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.store.backup.archive import read_manifest
from fleetwarden.store.migrate import HEAD
from fleetwarden.store.schema import VERSION_TABLE
from fleetwarden.testing.system import FakeClock
from tests.store.migrations.test_schema import migrated_postgresql, migrated_sqlite
from tests.store.migrations.test_teams import counts_on, older

ROOT = Path(__file__).resolve().parents[3]
OLD = "0005"
FILE = "fleet.db"
# The child's kill points: during the migrations, just before their commit, or
# when the pre-migration backup is written but not yet renamed into place.
SCRIPT = """
import os, sys
from pathlib import Path
import sqlalchemy as sa
from fleetwarden.app.settings import load_settings
from fleetwarden.app.storage.operations import Storage
from fleetwarden.store import migrate as revisions
from fleetwarden.store.backup import archive as backups
from fleetwarden.testing.system import FakeClock

folder, url, where = Path(sys.argv[1]), sys.argv[2], sys.argv[3]
seen, moving = 0, False

def end():
    os.kill(os.getpid(), 9)

@sa.event.listens_for(sa.engine.Engine, "before_cursor_execute")
def statement(connection, cursor, text, parameters, context, executemany):
    global seen
    if moving and text.lstrip().upper().startswith(("CREATE", "ALTER", "INSERT", "UPDATE", "DROP")):
        seen += 1
        if where.isdigit() and seen == int(where):
            end()

real = revisions.migrate

def migrate(*arguments, **named):
    global moving
    moving = arguments[0].startswith("postgresql") == url.startswith("postgresql")  # not the making of the backup
    if moving and where == "commit":
        sa.event.listen(sa.engine.Engine, "commit", lambda connection: end())
    real(*arguments, **named)

revisions.migrate = migrate
if where == "backup":
    backups.fsync_path = lambda path: end()
settings = load_settings(folder, {"FLEET_DATA_DIR": str(folder / "data"), "FLEET_STORE_URL": url})
Storage(settings, FakeClock()).open()
"""


def killed(folder: Path, url: str, where: str) -> subprocess.CompletedProcess[str]:
    arguments = [sys.executable, "-c", SCRIPT, str(folder), url, where]
    return subprocess.run(arguments, cwd=ROOT, check=False, capture_output=True, text=True, timeout=120)


def goes_on(folder: Path, url: str) -> None:
    """Check that an uninterrupted start migrates the schema and keeps the rows."""
    settings = load_settings(folder, {"FLEET_DATA_DIR": str(folder / "data"), "FLEET_STORE_URL": url})
    clock = FakeClock()
    clock.advance(60)
    storage = Storage(settings, clock)
    assert storage.schema()["schema"] == OLD
    store, backup = storage.open()
    assert backup is not None
    assert storage.schema()["schema"] == HEAD
    counts_on(store)
    store.close()
    kept = sorted((folder / "data" / FOLDER).glob("*.backup"))
    assert backup in kept
    assert {read_manifest(item).revision for item in kept if item.stat().st_size} == {OLD}


def folder_of(tmp_path: Path) -> Path:
    (tmp_path / "data").mkdir(mode=0o700)
    return tmp_path


@pytest.mark.parametrize("where", ["20", "commit"])
@pytest.mark.slow
def test_on_sqlite_a_killed_migration_leaves_the_store_and_the_backup_whole(tmp_path: Path, where: str) -> None:
    folder = folder_of(tmp_path)
    path = folder / "data" / FILE
    migrated_sqlite(path, OLD)
    connection = sqlite3.connect(path)
    older(connection.execute)
    connection.commit()
    connection.close()
    assert killed(folder, str(path), where).returncode == -9
    connection = sqlite3.connect(path)
    assert connection.execute(f"SELECT version_num FROM {VERSION_TABLE}").fetchone() == (OLD,)
    assert connection.execute("PRAGMA integrity_check").fetchone() == ("ok",)
    connection.close()
    [backup] = (folder / "data" / FOLDER).glob("*.backup")
    assert read_manifest(backup).tables["approvals"].rows == 1
    goes_on(folder, str(path))


@pytest.mark.needs("postgresql")
@pytest.mark.parametrize("where", ["20", "commit"])
@pytest.mark.slow
def test_on_postgresql_a_killed_migration_leaves_the_store_and_the_backup_whole(tmp_path, postgresql, where):
    folder, url = folder_of(tmp_path), postgresql.url(postgresql.empty_database())
    migrated_postgresql(url, OLD)
    with psycopg.connect(url) as connection:
        older(lambda statement: connection.execute(statement.encode()))
    assert killed(folder, url, where).returncode == -9
    with psycopg.connect(url) as connection:
        assert connection.execute(f"SELECT version_num FROM {VERSION_TABLE}".encode()).fetchone() == (OLD,)
    [backup] = (folder / "data" / FOLDER).glob("*.backup")
    assert read_manifest(backup).tables["approvals"].rows == 1
    goes_on(folder, url)


@pytest.mark.slow
def test_a_kill_during_the_backup_changes_nothing_and_the_partial_file_is_rejected(tmp_path) -> None:
    folder = folder_of(tmp_path)
    path = folder / "data" / FILE
    migrated_sqlite(path, OLD)
    connection = sqlite3.connect(path)
    older(connection.execute)
    connection.commit()
    connection.close()
    assert killed(folder, str(path), "backup").returncode == -9
    [torso] = (folder / "data" / FOLDER).glob("*.backup")
    with pytest.raises(Misconfigured, match="is not a backup"):
        read_manifest(torso)
    goes_on(folder, str(path))
