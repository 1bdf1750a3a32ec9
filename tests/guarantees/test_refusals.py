"""The engine rejects one write of a failing update with a snapshot, each write in turn."""

import math
from functools import cache
from itertools import count
from typing import NamedTuple

import pytest

from tests.guarantees.history import History
from tests.guarantees.simulated.engine import refusal
from tests.guarantees.simulated.world import SimulatedWorld
from tests.guarantees.test_examples import application

pytestmark = pytest.mark.deep


class RefusingWorld(SimulatedWorld):
    """From the release on, the write with this number is rejected."""

    def __init__(self, story, number):
        super().__init__(story)
        self.writes_left, self.refused, self.restored_at = number, "", math.inf

    def begin(self, event, build=None):
        request = self.managed.request

        def refusing(method, path, body, query):
            counts = method not in ("GET", "HEAD") and not path.endswith("/tag")  # any observation may renew a tag
            self.writes_left -= counts
            if counts and self.writes_left == 0:
                self.refused = f"{method} {path}"
                raise refusal(500, "internal error")
            if str(query.get("name")).startswith("fleetwarden-restore"):
                self.restored_at = self.managed.now()
            return request(method, path, body, query)

        self.managed.request = refusing
        super().begin(event, build)


class Result(NamedTuple):
    refused: str
    findings: list
    serving: list  # the builds' numbers
    crashes_after_restore: int


@cache
def results(job):
    story, found = application((3, "release", "web", 0, "crash"), job=job, snapshot=True), []
    for number in count(1):
        with RefusingWorld(story, number) as world:
            findings = History(story, world.start()).play()
            serving = [run.build.number for name in ("web", "queue") for run in world.runs(name) if run.ready]
            crashes = sum(at > world.restored_at for _, at in world.managed.applications["web"].crashes)
        found.append(Result(f"{number}: {world.refused}", findings, serving, crashes))
        if not world.refused:
            break
    assert number > 10
    assert world.restored_at < math.inf
    return found


def known_failure(job, reason):
    return pytest.param(job, marks=pytest.mark.xfail(reason=reason, raises=AssertionError))


@pytest.mark.parametrize("job", [False, True])
def test_the_failed_release_never_starts_on_the_restored_data(job):
    assert [each for each in results(job) if each.crashes_after_restore] == []


@pytest.mark.parametrize("job", [False, known_failure(True, "a job that cannot be removed keeps the failed image")])
def test_the_guarantees_hold(job):
    assert [each for each in results(job) if each.findings] == []


@pytest.mark.parametrize("job", [known_failure(False, "a rejected stop before the restore is not retried"), True])
def test_the_earlier_release_serves_again(job):
    assert [each for each in results(job) if each.serving != [1, 1]] == []
