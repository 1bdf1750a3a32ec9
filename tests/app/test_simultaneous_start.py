"""Planes that start together on an empty PostgreSQL database agree on what they create once."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from threading import Barrier

import pytest

from fleetwarden.adapters.system import SystemClock, SystemIds
from fleetwarden.app.assembly.options import fleet_id
from fleetwarden.app.auth.initial_token import first_admin_token
from fleetwarden.app.settings import load_settings
from fleetwarden.store.factory import open_store

pytestmark = pytest.mark.needs("postgresql")
PLANES = 8


@pytest.fixture
def store(postgresql):
    with closing(open_store(postgresql.url(postgresql.empty_database()), SystemClock())) as opened:
        barrier = Barrier(PLANES)
        together(lambda _: opened.read(lambda _: barrier.wait(60)))  # connect first, so that the writes overlap
        yield opened


def together(step):
    barrier = Barrier(PLANES)

    def run(number):
        barrier.wait(60)
        return step(number)

    with ThreadPoolExecutor(PLANES) as threads:
        return list(threads.map(run, range(PLANES)))


@pytest.mark.parametrize("environment", [{}, {"FLEET_ADMIN_TOKEN": "fw_" + "c" * 40}])
def test_one_admin_token_is_created(store, tmp_path, environment):
    settings = load_settings(tmp_path, environment)
    created = together(lambda number: first_admin_token(store, settings, f"fw_{number:040}"))
    assert (created.count(None), len(store.read(lambda tx: tx.tokens.all()))) == (PLANES - 1, 1)


def test_one_fleet_id_is_generated(store, tmp_path):
    settings = load_settings(tmp_path, {})
    assert len(set(together(lambda _: fleet_id(settings, store, SystemIds())))) == 1
