"""The recorded data of each release.  On a failure, fix the product, never the recording."""

import gzip
import subprocess
import sys
from pathlib import Path

import pytest

from tests.compatibility import stored
from tests.compatibility.releases import RELEASES

HERE = Path(__file__).resolve().parent


def check(recording, *options):
    command = [sys.executable, "-m", "tests.compatibility.stored", "check", HERE / recording, *options]
    done = subprocess.run(command, cwd=HERE.parents[1], capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.slow
def test_the_released_sqlite_store_backup_and_ledger_export_open_whole(release):
    assert "0 losses in" in check(release)


@pytest.mark.needs("postgresql")
def test_the_released_postgresql_store_opens_whole(postgresql):
    """The dump is `pg_dump --inserts --no-owner` of the recorded store after the release's own `db copy`."""
    database = postgresql.empty_database()
    with postgresql.connect(database) as connection:
        connection.execute(gzip.decompress((HERE / "84207a2-postgresql.sql.gz").read_bytes()))
    assert "0 losses in" in check("84207a2", "--postgresql", postgresql.url(database))


def test_the_check_reports_a_lost_row():
    assert list(stored.losses([{"id": 1}, {"id": 2}], [{"id": 1, "new": True}], "rows")) == ["rows 2: gone"]
