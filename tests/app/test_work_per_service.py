"""The work for one service does not grow with the fleet."""

from contextlib import closing

import pytest

from tests.app.lone_crash import LoneCrash


def observed(folder, size):
    with closing(LoneCrash(folder / str(size), size)) as fleet:
        return fleet.crash("s0"), fleet.crash("s11")


@pytest.mark.parametrize("size", [500, pytest.param(10_000, marks=pytest.mark.slow)])
def test_a_crash_observes_as_many_services_in_a_large_fleet_as_in_a_small_one(tmp_path, size):
    small = observed(tmp_path, 100)
    assert observed(tmp_path, size) == small
    assert max(small) < 100


@pytest.mark.needs("postgresql")
def test_a_shared_store_adds_no_observation_of_the_fleet(tmp_path, postgresql):
    with (
        closing(LoneCrash(tmp_path / "shared", 500, FLEET_STORE_URL=postgresql.url(postgresql.database()))) as shared,
        closing(LoneCrash(tmp_path / "alone", 100)) as alone,
    ):
        assert shared.repair("s0") == alone.repair("s0")
