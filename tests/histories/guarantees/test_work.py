"""Automatic actions wait for work in progress, keep the guarantees meanwhile, and tell of every wait that runs out."""

import os
import re
from dataclasses import replace
from unittest.mock import patch

import pytest

from fleetwarden.domain.busy import waits
from tests.histories.guarantees import work
from tests.histories.guarantees.story import COMPOSE, PROCESS, SWARM, Event, Shape, Story
from tests.histories.guarantees.work import BusyWorld, Episode
from tests.histories.guarantees.world import Build
from tests.web.console.world import User

MEDIA = Shape("media", volume=True, released_by="follow", rollout=(("snapshot", ("/data",)),))
# In 5201, a person's `docker compose up` starts a failed build again. In 5263, a container without a restart policy
# is killed while its engine is unreachable, so it gets no update. The oracle blames the plane for both.
FAIL_WITHOUT_WORK_TOO = (5201, 5263)
pytestmark = pytest.mark.slow


def started(world):
    world.start()
    world.began_at = world.now()
    return world


def texts(world):
    return " ".join(each["text"] for _, each in world.messages)


def builds(world, name):
    return {run.build.number for run in world.runs(name)}


def release(world, name):
    world.begin(Event(0, "release", name, value="good"), Build(2))


@pytest.mark.parametrize(
    ("platform", "shape"),
    [(COMPOSE, MEDIA), pytest.param(SWARM, Shape("media", 2, released_by="follow"), marks=pytest.mark.deep)],
    ids=["a copied container", "Swarm"],
)
def test_a_server_that_streams_is_updated_afterwards(platform, shape):
    with BusyWorld(Story(platform, (shape,), ()), [Episode("media", 0, 400, "first")]) as world:
        release(started(world), "media")
        world.wait(390)
        [update] = world.get("/updates")["items"]
        assert (update["state"], builds(world, "media"), world.interruptions) == ("held", {1}, [])
        assert texts(world).count("fleetwarden updates deploy media") == 1
        replica = "media.1" if platform == SWARM else "shop-media-1"
        assert f"for the work of {replica}" in world.get("/services/media")["reason"]
        world.wait(200)
        assert builds(world, "media") == {2}


def test_a_person_who_deploys_a_waiting_update_is_told_what_that_cuts():
    with BusyWorld(Story(COMPOSE, (MEDIA,), ()), [Episode("media", 0, 400, "first")]) as world:
        release(started(world), "media")
        world.wait(60)
        output = " ".join(world.command("updates", "deploy", "media")[1].split())
        assert "does not wait for the work of shop-media-1 (1 in progress)" in output


def test_an_overdue_wait_without_a_reading_gives_the_cause():
    story = Story(PROCESS, (Shape("web", released_by="file"),), ())
    with BusyWorld(story, [Episode("web", 0, 9999, "fails")]) as world:
        release(started(world), "web")
        world.wait(500)
        assert ("no answer within 2 s" in texts(world), "still busy" in texts(world)) == (True, False)


def test_the_console_shows_the_busy_replica_and_what_a_restart_would_cut():
    with BusyWorld(Story(COMPOSE, (Shape("web", 2),), ()), [Episode("web", 0, 400, "first")]) as world:
        started(world).wait(20)
        user = User(world.plane)
        user.shows(user.http.post("/login", data={"token": os.environ["FLEET_TOKEN"]}))
        assert re.search(r"shop-web-1 .*busy with 1.*shop-web-2 .*idle", user.open("/services/web"))
        preview = user.open("/propose?kind=restart_service&target=web")
        assert "does not wait for the work of shop-web-1 (1 in progress)" in preview


def test_an_approved_update_waits_in_its_rollout_until_a_person_promotes_it():
    story = Story(COMPOSE, (MEDIA,), (), needs_approval=("deploy",))
    with BusyWorld(story, [Episode("media", 0, 9999, "all")]) as world:
        release(started(world), "media")
        world.wait(100)
        [approval] = world.get("/approvals?state=pending")["items"]
        world.command("approvals", "grant", approval["id"], "--reason", "a story")
        world.wait(200)
        assert world.interruptions == []
        assert "fleetwarden rollout promote media" in texts(world)
        assert "no longer waits for the work of" in world.command("rollout", "promote", "media")[1]
        world.wait(100)
        assert builds(world, "media") == {2}


@pytest.mark.parametrize("platform", [PROCESS, pytest.param(COMPOSE, marks=pytest.mark.deep)])
def test_an_implied_wait_ends_after_15_minutes_also_across_a_restart_and_says_what_it_cuts(platform):
    with BusyWorld(Story(platform, (Shape("web", autoscaled=True),), ()), [Episode("web", 0, 9999, "all")]) as world:
        started(world).signals.set("web", "jobs", 20)
        world.wait(100)
        world.signals.set("web", "jobs", 10)
        world.wait(700)
        world.begin(restart := Event(0, "plane_outage", lasts_s=1))
        world.end(restart)
        world.wait(100)
        assert len(world.runs("web")) == 2
        world.wait(400)
        assert len(world.runs("web")) == 1
        assert texts(world).count("cuts off the work of") == 1


@pytest.mark.deep
def test_the_oracle_finds_a_plane_that_does_not_wait():
    story = Story(COMPOSE, (replace(MEDIA, released_by="file"),), (Event(10, "release", "media", value="good"),))
    with patch.object(waits, "may_wait", lambda *_: False):
        assert [each.rule for each in work.play(story, [Episode("media", 0, 260, "all")])[0]] == ["cut_work"]


@pytest.mark.deep
@pytest.mark.parametrize("first", range(5000, 5300, 50))
def test_the_guarantees_hold_beside_work_in_progress(first):
    for seed in range(first, first + 50):
        findings, trace, _ = work.play_seed(seed)
        replay = f"play it: python -m tests.histories.guarantees.work {seed}"
        assert bool(findings) == (seed in FAIL_WITHOUT_WORK_TOO), f"{trace}\n{replay}"
