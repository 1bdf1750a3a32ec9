"""The work for one service does not grow with the fleet."""

import cProfile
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


def calls(function, *arguments):
    """Count the function calls, which unlike time do not depend on the machine."""
    profile = cProfile.Profile()
    profile.runcall(function, *arguments)
    return sum(entry.callcount for entry in profile.getstats())


def test_a_crash_makes_about_as_many_calls_in_a_large_fleet_as_in_a_small_one(tmp_path):
    def cost(size):
        with closing(LoneCrash(tmp_path / str(size), size)) as fleet:
            fleet.crash("s0")
            return calls(fleet.crash, "s2")

    assert cost(1_000) < 1.1 * cost(100)
