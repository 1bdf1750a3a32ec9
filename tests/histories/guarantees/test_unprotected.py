"""An update with data that gets no copy is announced up front, and asks once. On the simulated engine."""

import os
from dataclasses import replace

import pytest

from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.story import COMPOSE, SWARM, Story
from tests.histories.guarantees.test_quiet import WEB, release
from tests.web.console.world import User

NOTES = replace(WEB, name="notes", volume=True, rollout=(("snapshot", ()),))
REPLICATED = replace(NOTES, name="web", replicas=2)


@pytest.fixture
def world():
    with SimulatedWorld(Story(COMPOSE, (REPLICATED, NOTES), ())) as made:
        yield made.start(answers=False)


def waiting(world, number, *names, behaviour="good"):
    """Publish a release, and return the approvals that are pending once it could have ended."""
    release(world, behaviour, *names, number=number)
    world.wait(600)
    return world.get("/approvals?state=pending")["items"]


def versions(world, name="web"):
    return {run.build.number for run in world.runs(name)}


def test_the_first_message_says_it_all_and_is_not_repeated(world):
    world.wait(1200)
    [(_, message)] = world.phone
    assert message.title == "1 service is protected. 1 needs a word from you"
    assert "In web, /data gets no copy, since its update does not stop all replicas at once" in message.body
    assert "set rollout.snapshot: /data" in message.body
    for command in (("doctor",), ("snapshots", "list", "web")):
        assert "/data gets no copy" in " ".join(world.command(*command)[1].split())
    assert "/data is copied." in world.command("snapshots", "list", "notes")[1]


def test_a_protected_update_asks_nobody(world):
    assert (waiting(world, 2, "notes"), versions(world, "notes")) == ([], {2})


@pytest.mark.parametrize(("answer", "asks_again"), [((), True), (("--always",), False)], ids=["this time", "always"])
def test_an_update_waits_for_the_answer(world, answer, asks_again):
    [approval] = waiting(world, 2)
    assert ("/data gets no copy" in approval["reason"], versions(world)) == (True, {1})
    assert world.command("approvals", "grant", approval["id"], *answer)[0] == 0
    world.wait(900)
    assert versions(world) == {2}
    assert (bool(waiting(world, 3)), versions(world)) == (asks_again, {2 if asks_again else 3})


def test_an_answer_for_all_lets_a_waiting_update_go_ahead_and_can_be_withdrawn(world):
    assert waiting(world, 2)
    assert "web now go ahead without a copy of /data" in world.command("snapshots", "accept", "--all")[1]
    world.wait(900)
    assert (versions(world), world.get("/approvals?state=pending")["items"]) == ({2}, [])
    assert world.command("snapshots", "accept", "web", "--undo")[0] == 0
    assert waiting(world, 3)


def test_the_console_takes_the_answers_together(world):
    user = User(world.plane)
    user.shows(user.http.post("/login", data={"token": os.environ["FLEET_TOKEN"]}))
    assert "/data gets no copy" in user.open("/updates")
    assert "/data is copied" in user.open("/services/notes")
    user.open("/updates")
    user.press("Always")
    assert (waiting(world, 2), versions(world)) == ([], {2})


@pytest.mark.parametrize("story", [Story(COMPOSE, (REPLICATED,), ()), Story(SWARM, (replace(WEB, volume=True),), ())])
def test_a_failure_on_data_without_a_copy_is_not_undone_and_stays_open_for_a_person(story):
    with SimulatedWorld(story) as world:
        assert waiting(world.start(), 2, behaviour="late") == []
        world.wait(900)
        [incident] = world.get("/incidents")["items"]
        assert (versions(world), incident["resolved_at"], "/data had no copy" in str(incident)) == ({1}, None, True)
        assert [each.priority for _, each in world.phone].count("high") == 1
        assert "/data had no copy" in world.phone[-1][1].body
        assert "failed, went back" in world.command("updates")[1]
        assert world.command("rollout", "accept", "web")[0] == 0
        world.wait(300)
        assert all(each["resolved_at"] for each in world.get("/incidents")["items"])
