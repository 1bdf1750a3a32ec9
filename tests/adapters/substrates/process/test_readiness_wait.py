"""The wait for a new replica, on a machine where time passes between any two statements."""

import itertools
import os

import pytest

from fleetwarden.adapters.substrates.process.readiness import Prober, ReadinessWaiter
from fleetwarden.domain.fleet import ProcessSpec, Service
from fleetwarden.testing import FakeClock


@pytest.mark.parametrize("step", [0.1, 0.3, 0.6])
def test_a_live_process_without_a_probe_becomes_ready(step):
    clock = FakeClock()
    clock.monotonic, clock.wait = itertools.count(0, step).__next__, lambda *_: False
    service = Service(name="web", process=ProcessSpec(command=("sleep",), cwd="/"))
    assert ReadinessWaiter(clock, Prober({})).await_up(service, 0, os.getpid(), 60) is None
