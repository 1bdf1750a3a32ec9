"""Stories of releases with data that have once gone wrong."""

from dataclasses import replace
from unittest.mock import patch

import pytest

from fleetwarden.adapters.substrates.docker.observation.evidence import Capture
from fleetwarden.domain.errors import Retryable
from tests.histories.guarantees.history import History
from tests.histories.guarantees.simulated.compose import Compose
from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.story import COMPOSE, Event, Shape, Story
from tests.histories.guarantees.world import Build

pytestmark = pytest.mark.slow
DB, APP = Shape("db", volume=True), Shape("web", needs="db", released_by="follow")
WITH_SNAPSHOT = (
    Shape("web", volume=True, released_by="follow", rollout=(("snapshot", ("/data",)),)),
    Shape("queue", volume=True, probed_by="", released_by="follow", image_of="web"),
)


def wait_until(world, condition, within_s=600):
    for _ in range(within_s):
        if found := condition():
            return found
        world.wait(1)
    pytest.fail(f"still waiting: {world.get('/actions')}")


def builds(world, name="web"):
    return [run.build.number for run in world.runs(name) if run.ready]


def grant(world):
    [approval] = wait_until(world, lambda: world.get("/approvals?status=pending")["items"])
    assert world.command("approvals", "grant", approval["id"])[0] == 0


def rollbacks(world):
    return [each["state"] for each in world.get("/actions?kind=rollback_service")["items"]]


@pytest.mark.deep
@pytest.mark.parametrize("database_is_checked", [True, False])
def test_a_release_that_keeps_crashing_on_a_wrong_database_host_fails(database_is_checked):
    database = DB if database_is_checked else replace(DB, probed_by="")
    story = Story(COMPOSE, (database, APP), (Event(3, "release", "web", 0, "crash"),))
    with (
        patch.object(Compose, "get_containers_logs", return_value='could not translate host name "postgres"'),
        SimulatedWorld(story) as world,
    ):
        world.start().begin(story.events[0], Build(2, "crash"))
        world.wait(240)
        if not database_is_checked:
            [page] = [each["text"] for _, each in world.messages if each["severity"] == "critical"]
            assert all(words in page for words in ("crash loop", "could not translate host name", "A-1")), page
            assert builds(world) == []
            grant(world)
            world.wait(120)
        assert builds(world) == [1]


def test_output_that_cannot_be_read_in_time_rules_out_no_database_outage():
    story = Story(COMPOSE, (replace(DB, probed_by=""), APP), (Event(3, "release", "web", 0, "crash"),))
    with patch.object(Capture, "containers", side_effect=Retryable("too slow")), SimulatedWorld(story) as world:
        world.start().begin(story.events[0], Build(2, "crash"))
        world.wait(240)
        assert (builds(world), "its output could not be read" in str(world.get("/approvals"))) == ([], True)


def test_a_container_that_is_stopped_for_a_copy_keeps_the_policy_unless_stopped():
    story = Story(COMPOSE, WITH_SNAPSHOT, (Event(3, "release", "web", 0, "good"),))
    with SimulatedWorld(story) as world:
        world.start().begin(story.events[0], Build(2, "good"))
        wait_until(world, lambda: not world.runs("web"))
        stopped = [each for each in world.managed.containers if each.state == "exited"]
        assert {each.policy for each in stopped} == {"unless-stopped"}  # so `docker compose up` needs no plane


def test_a_rollback_that_has_begun_its_restore_refuses_an_abort_and_succeeds():
    story = Story(COMPOSE, WITH_SNAPSHOT, (Event(3, "release", "web", 0, "late"),))
    with SimulatedWorld(story) as world:
        world.start().begin(story.events[0], Build(2, "late"))
        grant(world)
        wait_until(world, lambda: [run.build.number for run in world.runs("web")] == [1])
        assert world.get("/services/web/rollout")["commands"] == []
        code, output = world.command("rollout", "abort", "web")
        assert (code, "cannot be aborted" in output) == (1, True), output
        world.wait(200)
        assert (rollbacks(world), builds(world), builds(world, "queue")) == (["succeeded"] * 2, [1], [1])


def test_a_member_that_is_still_rolling_out_joins_the_rollback_of_another():
    shapes = (replace(WITH_SNAPSHOT[0], replicas=3), WITH_SNAPSHOT[1])
    events = (
        Event(0, "rejected_write", value=(1, 300, "DELETE /containers/shop-web-2_fleetwarden-old")),
        Event(3, "release", "web", 0, "good"),
        Event(151, "rollout", "queue", value="abort"),
        Event(400, "restore", "web"),
    )
    with SimulatedWorld(story := Story(COMPOSE, shapes, events)) as world:
        history = History(story, world.start())
        assert not history.play(), history.oracle.trace()
        states = {(each["target"], each["kind"]): each for each in world.get("/actions")["items"]}
        assert states["queue", "rollback_service"]["started_at"] < states["web", "deploy_service"]["finished_at"]
        assert (rollbacks(world), builds(world), builds(world, "queue")) == (["succeeded"] * 2, [1] * 3, [1])


def test_a_tag_moves_although_the_docker_state_is_lost_during_the_update():
    after_the_stop = 28
    story = Story(
        COMPOSE, WITH_SNAPSHOT[:1], (Event(3, "release", "web", 0, "good"),), loses_state_at=(after_the_stop,)
    )
    with SimulatedWorld(story) as world:
        world.start().begin(story.events[0], Build(2))
        world.wait(200)
        assert (builds(world), world.edges > after_the_stop) == ([2], True)
        assert world.registry.images[world.managed.tags["localhost:5000/web:latest"]] == ("web", Build(2))


def test_the_restart_of_another_member_does_not_excuse_a_crash():
    web, queue = replace(WITH_SNAPSHOT[0], probed_by=""), replace(WITH_SNAPSHOT[1], needs="web")
    with SimulatedWorld(Story(COMPOSE, (web, queue), ())) as world:
        world.start().begin(Event(0, "release", "web"), Build(2))
        wait_until(world, lambda: [run.build.number for run in world.runs("queue")] == [2])
        world.begin(Event(0, "crash_all", "queue", 0, 1))
        [failed] = wait_until(world, lambda: world.get("/watches?state=failed")["items"])
        assert ("during its start" in failed["reason"], "dependency" in failed["reason"]) == (True, False), failed
        assert [each["service"] for each in world.get("/quarantines")["items"]] == ["queue"]
