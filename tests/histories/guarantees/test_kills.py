"""A plane that is killed at any write of an update runs no migration twice, and loses no data."""

import os
from itertools import count

import pytest

from tests.histories.guarantees.history import History
from tests.histories.guarantees.simulated.application import DAMAGED
from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.test_examples import application

pytestmark = pytest.mark.deep


class Killed(BaseException):
    pass


class KillingWorld(SimulatedWorld):
    """From the release on, each write to the engine has two edges. At one the plane is killed, and another starts."""

    def __init__(self, story, edge):
        super().__init__(story)
        self.edges_left, self.killed = edge, False

    def _start_plane(self):
        super()._start_plane()
        self.plane._take_over()

    def begin(self, event, build=None):
        self._transport.at_write = self._at_write
        super().begin(event, build)

    def _at_write(self, path):
        self.edges_left -= not path.endswith("/tag")  # any observation may renew a tag
        if self.edges_left == 0:
            self.edges_left, self.killed, self._writable, self.managed.powered = -1, True, False, False
            raise Killed

    def _run_passes(self, *, periodic):
        try:
            super()._run_passes(periodic=periodic)
        except Killed:
            lock, self.plane._liveness = self.plane._liveness, None
            os.close(lock._descriptor)  # as the kernel does
            self._stop_plane()
            self._writable = self.managed.powered = True
            self._start_plane()
        if self.managed.applications["web"].schema == DAMAGED:
            assert 0 in [each.get("schema") for each in self.managed.volumes.values()], "no complete copy is left"


@pytest.mark.parametrize(
    ("build", "job", "snapshot", "serving"),
    [("migrates", True, False, 2), ("good", True, True, 2), ("crash", True, True, 1), ("crash", False, True, 1)],
)
def test_an_update_ends_as_it_would_have(build, job, snapshot, serving):
    story = application((3, "release", "web", 0, build), job=job, snapshot=snapshot)
    for edge in count(1):
        with KillingWorld(story, edge) as world:
            history = History(story, world.start())
            findings, jobs = history.play(), world.jobs()
            builds = [run.build.number for name in ("web", "queue") for run in world.runs(name) if run.ready]
            assert (findings, len(set(jobs)), builds) == ([], len(jobs), [serving] * 2), (edge, history.oracle.trace())
        if not world.killed:
            break
    assert edge > 20
