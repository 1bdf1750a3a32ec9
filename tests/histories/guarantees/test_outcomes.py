"""A failed release has one story: which member failed and why, what runs now, who did what, and where the data is."""

from dataclasses import replace

import pytest

from tests.histories.guarantees.story import Event
from tests.histories.guarantees.test_effects import SHARED, WEB, pending
from tests.histories.guarantees.test_presentation import released, until

pytestmark = pytest.mark.slow
ALONE = replace(SHARED, shapes=(WEB,))
WITH_DEPENDANT = replace(SHARED, shapes=(WEB, replace(SHARED.shape("queue"), needs="web")))


@pytest.mark.deep
@pytest.mark.parametrize(
    "story", [pytest.param(SHARED, marks=pytest.mark.deep), WITH_DEPENDANT], ids=["equals", "a dependant"]
)
def test_the_incident_of_an_application_keeps_the_member_that_has_crashed(story):
    with released(story, "good") as (world, user):
        until(world, lambda: len(world.get("/watches?state=running")["items"]) == 2)
        for _ in range(2):
            world.wait(25)
            world.begin(Event(0, "crash_all", "queue", 0, 1))
        [approval] = pending(world)
        assert "Waiting for approval Roll back queue to 1.0?" in user.open("/updates")
        world.command("approvals", "grant", approval["id"], "--reason", "a test")
        until(world, lambda: world.get("/incidents/INC-1")["outcome"]["later_writes"])
        user.open("/inbox")
        copy_page = user.follow("Later writes of web")
        until(world, lambda: world.get("/incidents?state=resolved")["items"])
        [incident] = [world.get(f"/incidents/{each['id']}") for each in world.get("/incidents")["items"]]
        outcome = incident["outcome"]
        assert (incident["service"], incident["output"]["service"], outcome["service"]) == ("queue",) * 3
        assert incident["title"].startswith("queue 2.0 failed and 1.0 runs again")
        assert (outcome["runs"], outcome["approved_by"]) == ({"queue": "1.0", "web": "1.0"}, ["a"])
        [failure] = [each for each in incident["tried"] if "then failed" in each["text"] and "queue:" in each["text"]]
        assert failure["at"][:18] >= incident["opened_at"][:18]
        until(world, lambda: "Lift holds" in user.open("/updates"))
        held = user.open("/updates").partition("1 failed")[2].partition("Today")[0]
        assert (held.count("it failed on queue"), "Lift holds" in held) == (1, True), held
        for shown in (user.open("/incidents/INC-1/markdown"), user.open("/updates"), user.open("/incidents/INC-1")):
            assert ("shop-queue-1 crashed" in shown, "rollback approved by a" in shown) == (True, True), shown
        assert (bool(user.follow("Open the copy with the later writes of web")), user.status) == (True, 200)
        later_writes = outcome["later_writes"]["web"]
        user.open("/services/web")
        assert (later_writes in copy_page, f'/services/web/snapshots/{later_writes}"' in user.page) == (True, True)
        user.open(f"/records/{failure['ref']}")
        assert "queue 2.0 failed" in user.follow("See the incident")


@pytest.mark.deep
def test_a_persons_own_restore_of_an_application_opens_no_incident():
    with released(SHARED, "good") as (world, _):
        until(world, lambda: len(world.get("/watches?state=success")["items"]) == 2)
        assert world.command("rollback", "web", "--with-data", "--reason", "a test")[0] == 0
        [approval] = pending(world)
        assert world.command("approvals", "grant", approval["id"], "--reason", "a test")[0] == 0
        world.wait(300)
        assert [[run.build.number for run in world.runs(name)] for name in ("web", "queue")] == [[1], [1]]
        assert world.get("/incidents")["items"] == []
        assert [each["text"] for _, each in world.messages if "halted" in each["text"]] == []


def test_a_rollback_that_fails_is_reported_as_such_and_its_update_stays():
    with released(ALONE, "good", schema=1) as (world, user):
        until(world, lambda: world.get("/watches?state=success")["items"])
        assert world.command("rollback", "web", "--keep-data", "--reason", "a test")[0] == 0
        until(world, lambda: [each for _, each in world.phone if "the rollback to 1.0 failed" in each.title])
        shown = user.open("/updates")
        assert ("Rollback failed" in shown, "olled back" in shown + world.command("updates")[1]) == (True, False), shown
        [title] = [each.title for _, each in world.phone if "the rollback to 1.0 failed" in each.title]
        versions, page = world.command("versions", "web")[1], user.open("/services/web")
        assert ("is down" in title, "rolled back" in versions, "Restored by" in page) == (False,) * 3, (title, versions)
