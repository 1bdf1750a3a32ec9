"""Stories in which a restore sets writes aside, and later ones must not take them away."""

import pytest

from tests.histories.guarantees.history import History
from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.story import COMPOSE, Event, Shape, Story, generate, generate_rejections

pytestmark = pytest.mark.slow
WEB = Shape("web", volume=True, released_by="follow", rollout=(("snapshot", ("/data",)),))


def played(*events):
    """The builds that serve at the end, the copies that restores have set aside, and the messages."""
    with SimulatedWorld(story := Story(COMPOSE, (WEB,), events)) as world:
        history = History(story, world.start())
        assert history.play() == [], history.oracle.trace()
        copies = [each for each in world.get("/services/web/snapshots")["items"] if each["replaced"]]
        warnings = [each["told"] for each in world.get("/doctor")["findings"] if each["check"] == "snapshots"]
        browser = world.browser()
        assert all(each["id"] in browser.get("/services/web").text for each in copies)
        texts = [each["text"] for _, each in world.messages]
        return [run.build.number for run in world.runs("web") if run.ready], copies, texts, warnings


def release(at, build):
    return Event(at, "release", "web", 0, build)


def test_the_only_copy_of_a_releases_writes_outlasts_keep():
    crashes = (release(at, "crash") for at in (900, 1400, 1900))
    builds, copies, texts, warnings = played(release(3, "late"), Event(400, "restore", "web"), *crashes)
    assert (builds, [each["unique_writes"] for each in copies]) == ([1], [True] * 4)
    first = copies[-1]["id"]
    assert any(first in each for each in texts if "writes that exist nowhere else" in each)
    assert any(first in each for each in warnings)


def test_a_rollback_after_a_failed_fix_restores_the_copy_of_the_last_good_release():
    builds, copies, _, _ = played(release(3, "late"), release(500, "late"), Event(1000, "restore", "web"))
    assert (builds, len(copies)) == ([1], 1)


def test_the_stop_for_a_snapshot_does_not_excuse_a_release_that_keeps_exiting():
    crashes = (Event(at, "crash", "web", 0, 1) for at in (3, 50))
    builds, *_ = played(*crashes, release(200, "quits"), Event(700, "restore", "web"))
    assert builds == [1]


def test_general_stories_have_snapshots():
    stories = map(generate, range(32))
    assert any("snapshot" in dict(shape.rollout) for story in stories for shape in story.shapes)


def test_every_seed_gives_a_story_with_a_rejected_write():
    assert "rejected_write" in {each.kind for each in generate_rejections(770_999).events}
