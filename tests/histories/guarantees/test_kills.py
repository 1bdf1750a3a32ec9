"""A plane that is killed at any write of an update runs no migration twice, and loses no data."""

from dataclasses import replace
from itertools import count

import pytest

from tests.histories.guarantees.history import History
from tests.histories.guarantees.simulated.application import DAMAGED
from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.test_examples import application

pytestmark = pytest.mark.deep


class KillingWorld(SimulatedWorld):
    def __init__(self, story, edge):
        super().__init__(story)
        self.kills_at = (edge,)

    def _run_passes(self, *, periodic):
        super()._run_passes(periodic=periodic)
        if self.managed.applications["web"].schema == DAMAGED:
            assert 0 in [each.get("schema") for each in self.managed.volumes.values()], "no complete copy is left"


@pytest.mark.parametrize(
    ("build", "job", "snapshot", "serving"),
    [("migrates", True, False, 2), ("good", True, True, 2), ("crash", True, True, 1), ("crash", False, True, 1)],
)
def test_an_update_ends_as_it_would_have(build, job, snapshot, serving):
    """At both edges of every second write, the plane's Docker state is lost too."""
    whole = application((3, "release", "web", 0, build), job=job, snapshot=snapshot)
    for edge in count(1):
        story = replace(whole, loses_state_at=(edge,) if edge % 4 < 2 else ())
        with KillingWorld(story, edge) as world:
            history = History(story, world.start())
            findings, jobs = history.play(), world.jobs()
            builds = [run.build.number for name in ("web", "queue") for run in world.runs(name) if run.ready]
            assert (findings, len(set(jobs)), builds) == ([], len(jobs), [serving] * 2), (edge, history.oracle.trace())
        if world.edges < edge:
            break
    assert edge > 20
