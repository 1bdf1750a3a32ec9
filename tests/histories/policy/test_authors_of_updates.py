"""The author of a command is followed through image updates, and to the other members of an application."""

import pytest

from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.story import Event
from tests.histories.guarantees.test_examples import application
from tests.histories.guarantees.world import Build

pytestmark = pytest.mark.slow


def requesters(world, kind):
    """By service, whether a person is the requester of its latest allowed action of this kind."""
    decisions = reversed(world.get(f"/decisions?kind={kind}")["items"])
    return {each["target"]: bool(each["token"]) for each in decisions if each["action_id"]}


@pytest.mark.parametrize("command", [("rollout", "abort", "web"), ("rollback", "web", "--reason", "test")])
def test_who_takes_back_one_member_is_the_author_of_the_others_rollbacks(command):
    with SimulatedWorld(application()) as world:
        world.start().begin(Event(0, "release", "web"), Build(2))
        world.wait(200)
        assert requesters(world, "deploy_service") == {"web": False, "queue": False}
        assert world.command(*command)[0] == 0
        world.wait(300)
        assert requesters(world, "rollback_service") == {"web": True, "queue": True}


def test_who_clears_a_quarantine_is_the_author_of_each_update_that_it_blocked():
    with SimulatedWorld(application()) as world:
        world.start().begin(Event(0, "release", "web"), Build(2))
        world.wait(200)
        world.command("rollout", "abort", "web")
        world.wait(600)
        assert world.command("quarantine", "clear", "web", "--reason", "test")[0] == 0
        world.wait(300)
        assert requesters(world, "deploy_service") == {"web": True, "queue": True}


@pytest.mark.parametrize(
    ("build", "outcome"),
    [(Build(2), "updated"), pytest.param(Build(2, "crash"), "undone_in_part", marks=pytest.mark.deep)],
)
def test_who_deploys_a_paused_update_moves_its_whole_application_and_is_the_requester_of_each_part(build, outcome):
    with SimulatedWorld(application(job=True, snapshot=True)) as world:
        world.start().command("updates", "pause", "web")
        world.begin(Event(0, "release", "web"), build)
        world.wait(200)
        assert world.command("updates", "deploy", "queue")[0] == 0
        world.wait(700)
        assert requesters(world, "deploy_service") == {"web": True, "queue": True}
        updates = world.get("/updates")
        running = {each["running"] for each in updates["items"] if each["service"] in ("web", "queue")}
        assert (len(running), {each["service"]: each["outcome"] for each in updates["recent"]}["web"]) == (1, outcome)
