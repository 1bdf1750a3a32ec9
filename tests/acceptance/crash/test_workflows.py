"""The real plane, killed with SIGKILL during a playbook, a failing watch, an external action and a scale intent.

Each workflow runs once without a kill, and once per kill point. The quick depth kills on one side of every third step
and the full depth on both sides of each; databases alternate.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from typing import NamedTuple

import pytest

from tests.acceptance.crash.assertions import checked
from tests.acceptance.crash.audit import gather
from tests.acceptance.crash.depth import FULL, KINDS, on
from tests.acceptance.crash.scenarios import ANYWHERE, stage
from tests.acceptance.crash.stories import STORIES, Story
from tests.acceptance.crash.world import CrashSite

SIDES = ("before", "after")


class Death(NamedTuple):
    """A plane of that story on that database dies at `kill`."""

    story: Story
    kill: str
    database: str


def deaths(*, full: bool) -> Iterator[Death]:
    places = [(story, place) for story in STORIES for place in story.deaths]
    for number, (story, place) in enumerate(places if full else places[::3]):
        step, _, passing = place.partition("#")
        for side in (0, 1) if full else (number // 2 % 2,):
            yield Death(story, f"{step}.{SIDES[side]}#{passing or 1}", KINDS[(number + side) % 2])


def parameters() -> list[object]:
    return [
        pytest.param(
            case, id=f"{case.database}-{case.story.name.replace(' ', '_')}-{case.kill}", marks=on(case.database)
        )
        for case in deaths(full=FULL)
    ]


def told_once() -> list[object]:
    return [
        pytest.param(story, KINDS[number % 2], id=story.name.replace(" ", "_"), marks=on(KINDS[number % 2]))
        for number, story in enumerate(STORIES)
    ]


@pytest.mark.parametrize("death", parameters())
def test_the_next_plane_resumes_in_the_original_window_and_repeats_nothing(
    death: Death, make_world: Callable[..., CrashSite]
) -> None:
    world = make_world(death.database, **death.story.settings)
    world.run_on(stage(death.story, world), [*death.story.kills, death.kill, None])
    checked(world, death.story)


@pytest.mark.deep
@pytest.mark.parametrize(("story", "database"), told_once())
def test_an_uninterrupted_workflow_passes_its_listed_kill_points(
    story: Story, database: str, make_world: Callable[..., CrashSite]
) -> None:
    world = make_world(database, **story.settings)
    world.run_on(stage(story, world), [None])
    passed = {place.partition("#")[0].rpartition(".")[0] for place in world.trace(world.runs)}
    assert passed - ANYWHERE == set(story.passes) - ANYWHERE
    assert {place.partition("#")[0] for place in story.deaths} <= passed
    facts = gather(world, story.declared, **story.facts)
    assert Counter(row["state"] for row in facts.tables["outbox"]) == story.expects
    checked(world, story)


def test_the_quick_depth_covers_every_workflow_both_sides_and_both_databases() -> None:
    chosen = list(deaths(full=False))
    assert {case.story.name for case in chosen} == {story.name for story in STORIES}
    assert {case.database for case in chosen} == set(KINDS)
    assert {case.kill.partition("#")[0].rpartition(".")[2] for case in chosen} == set(SIDES)
