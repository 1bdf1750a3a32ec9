"""What a request will do is shown wherever a person decides on it, and no decision covers more than that."""

from dataclasses import replace

import pytest

from tests.histories.guarantees.story import COMPOSE, Event, Shape, Story
from tests.histories.guarantees.test_presentation import message, released, until
from tests.histories.guarantees.world import Build

pytestmark = pytest.mark.slow
WEB = Shape("web", volume=True, released_by="follow", rollout=(("snapshot", ("/data",)),))
SHARED = Story(COMPOSE, (WEB, replace(WEB, name="queue", probed_by="", image_of="web")), ())


def pending(world):
    return until(world, lambda: world.get("/approvals?state=pending")["items"])


def test_every_way_to_approve_the_restore_of_an_application_names_all_its_data():
    with released(SHARED, "quits") as (world, user):
        incident = message(world, "Approve the rollback")["incident"]
        [approval] = pending(world)
        pages = [user.open(path) for path in ("/inbox", "/approvals", f"/incidents/{incident}")]
        for shown in (*pages, " ".join(world.command("approvals")[1].split())):
            assert "queue and web stop while the data is restored" in shown, shown
            assert "the data of queue and web returns to" in shown, shown
            assert "Later writes are kept in a separate copy" in shown, shown
        assert approval["evidence"]["effect"]["restores"] == ["queue", "web"]


def test_a_version_that_has_failed_says_so_when_it_is_offered_again():
    with released(replace(SHARED, shapes=(WEB,), needs_approval=("deploy",)), "crash") as (world, user):
        [first] = pending(world)
        world.command("approvals", "grant", first["id"], "--reason", "a test")
        until(world, lambda: world.get("/incidents?state=resolved")["items"])
        world.command("updates", "unhold", "web")
        [again] = pending(world)
        assert ("warning" in first["effect"], "this version failed here at" in user.open("/inbox")) == (False, True)
        assert again["params"] == first["params"]


def test_a_grant_does_not_cover_a_stop_that_was_not_shown():
    rolling = Shape("web", replicas=2, volume=True, released_by="file")
    with released(Story(COMPOSE, (rolling,), (), needs_approval=("deploy",)), "good") as (world, _):
        [shown] = pending(world)
        world.story = replace(world.story, shapes=(replace(rolling, rollout=WEB.rollout, declares_paths=True),))
        world.begin(Event(0, "release", "web"), Build(2, "good"))
        world.wait(15)
        world.command("approvals", "grant", shown["id"], "--reason", "a test")
        [again] = pending(world)
        assert ("stops" in shown["effect"], again["reason"]) == (False, "it would now also stop web")
        assert (again["effect"]["stops"], world.interruptions) == ("web stops while the data is copied", [])
        world.command("approvals", "grant", again["id"], "--reason", "a test")
        until(world, lambda: [run.build.number for run in world.runs("web")] == [2, 2])


@pytest.mark.deep
def test_the_restore_of_a_database_names_the_application_that_was_updated_since():
    database = replace(WEB, name="db", is_companion=True)
    with released(Story(COMPOSE, (database, replace(WEB, needs="db")), ()), "good") as (world, _):
        for name, number in (("db", 3), ("web", 4)):
            world.wait(90)
            world.begin(Event(0, "release", name), Build(number))
            until(world, lambda name=name, number=number: [run.build.number for run in world.runs(name)] == [number])
        world.wait(60)
        assert world.command("rollback", "db", "--with-data", "--reason", "a test")[0] == 0
        [approval] = pending(world)
        assert approval["effect"]["warning"] == "web was updated since, and may not work on the older data"
