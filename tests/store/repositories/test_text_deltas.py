"""An edit of a large text costs about its own size, and every version stays readable."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fleetwarden.domain.errors import StoreUnavailable
from fleetwarden.ledger_verifier import of_sqlite
from fleetwarden.store.factory import open_store
from fleetwarden.store.repositories.audit import config_snapshots
from fleetwarden.store.repositories.audit.text_deltas import applied, delta_of
from fleetwarden.store.urls import sqlite_path
from fleetwarden.testing import FakeClock

TEXTS = st.text('ab,\n"☃😀', max_size=40)


def versions(count):
    """A fleet.yml, after each of so many changes, additions and removals of a line."""
    random = Random(1)
    lines = [line for name in range(300) for line in (f"- name: s☃{name}\n", "  version: 1\n", "  replicas: 2\n")]
    for number in range(count):
        place = random.randrange(len(lines))
        lines[place : place + random.randint(0, 1)] = [f"  version: {number + 2}\n"] * (number % 4 > 0)
        yield "".join(lines)


def keep(store, body):
    return store.transact("keep", lambda tx: tx.texts.keep(kind="registry", name="fleet.yml", body=body))


@given(TEXTS, TEXTS)
def test_a_delta_restores_any_text(text, base):
    assert applied(delta_of(text, base), base) == text


def test_every_version_is_read_and_exported_whole(store, database, monkeypatch):
    monkeypatch.setattr(config_snapshots, "DELTA_MAX", 200)
    monkeypatch.setattr(config_snapshots, "CHAIN_MAX", 4)
    kept = {keep(store, body): body for body in versions(40)}
    assert {digest: store.read(lambda tx, digest=digest: tx.texts.get(digest)).body for digest in kept} == kept
    assert {text.digest: text.body for text in store.read(lambda tx: tx.texts.after("", 99))} == kept
    if database.dialect == "sqlite":
        items = of_sqlite(sqlite_path(database.url))
        assert {item["digest"]: item["body"] for item in items if item["type"] == "text"} == kept


@pytest.fixture
def sqlite(tmp_path):
    store = open_store(str(tmp_path / "fleet.db"), FakeClock(), synchronous_off=True)
    yield store
    store.close()


def test_only_the_first_version_is_stored_whole(sqlite):
    for body in versions(200):
        keep(sqlite, body)
    sizes = [size for (size,) in sqlite._connection.execute("SELECT length(body) FROM texts ORDER BY at")]
    assert max(sizes[1:]) <= config_snapshots.DELTA_MAX < sizes[0]


def test_a_text_whose_base_is_lost_is_reported_as_damaged(sqlite):
    _, second = (keep(sqlite, body) for body in versions(2))
    sqlite._connection.execute("DELETE FROM texts WHERE base IS NULL")
    with pytest.raises(StoreUnavailable, match="cannot be read"):
        sqlite.read(lambda tx: tx.texts.get(second))
