"""The soak's own instrument: what it records of real replicas, without a plane."""

import signal
import tempfile
from pathlib import Path
from threading import Event as Flag

import pytest

from tests.acceptance.cli.world import eventually
from tests.histories.guarantees.soak.world import FLEETS
from tests.histories.guarantees.story import PROCESS, Event, Shape, single
from tests.histories.guarantees.world import Build

WEB = Shape("web")


@pytest.fixture
def fleet():
    with (
        tempfile.TemporaryDirectory(dir="/tmp") as folder,  # socket paths must be short
        FLEETS[PROCESS](single(PROCESS, WEB), None, Path(folder, "fleet"), None, Flag()) as made,
    ):
        made.create()
        yield made


def start(fleet, build):
    starts = fleet.control.starts["web"]
    fleet.up(WEB, build)
    eventually(lambda: fleet.control.starts["web"] > starts)
    return fleet.children["web"][0]


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 0), (signal.SIGKILL, -signal.SIGKILL)])
def test_a_stop_during_a_migration_is_recorded_and_a_staged_crash_is_not(fleet, number, code):
    crashed = start(fleet, Build())
    fleet.begin(Event(0, "crash", "web", value=137))
    assert crashed.wait() == 137

    migrating = start(fleet, build := Build(2, "migrates", 1))
    migrating.send_signal(number)
    assert migrating.wait() == code
    eventually(lambda: fleet.control.interruptions)
    assert [(each.phase, each.build) for each in fleet.control.interruptions] == [("starting", build)]


def test_an_older_build_exits_on_a_newer_schema(fleet):
    start(fleet, Build(2, "migrates", 1))
    assert start(fleet, Build()).wait(60) == 1
