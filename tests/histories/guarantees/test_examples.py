"""Stories whose right result is more exact than the guarantees. Each also has to satisfy the oracle."""

import json
import os
import re
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from fleetwarden.adapters.substrates.docker import observer, stepper
from fleetwarden.adapters.substrates.docker.compose import compose_files
from fleetwarden.domain.errors import Refused
from tests.histories.guarantees import configuration
from tests.histories.guarantees.history import History
from tests.histories.guarantees.simulated.compose import Compose
from tests.histories.guarantees.simulated.engine import refusal
from tests.histories.guarantees.simulated.world import SimulatedWorld, play
from tests.histories.guarantees.stored import stories
from tests.histories.guarantees.story import (
    COMPOSE,
    FOREVER,
    PROCESS,
    SWARM,
    Event,
    Shape,
    Story,
    generate,
    single,
)
from tests.histories.guarantees.world import Build
from tests.web.console.world import User

pytestmark = pytest.mark.deep
WEB, APP, DB = Shape("web"), Shape("web", needs="db"), Shape("db", volume=True)


def outcome(story, *, waived=()):
    """What happened to the story's last service, before any step that a person took at the end."""
    name = story.shapes[-1].name
    with SimulatedWorld(story) as world:
        history = History(story, world.start())
        assert {each.rule for each in history.play()} == set(waived), history.oracle.trace()
        actions = [each for each in reversed(world.get("/actions?limit=500")["items"]) if each["started_at"]]
        return SimpleNamespace(
            actions=[each["kind"].removesuffix("_service") for each in actions if each["kind"] != "start_service"],
            messages=[each for _, each in world.messages],
            pages=[each["text"] for _, each in world.messages if each["severity"] == "critical"],
            serving=[run.build.behaviour for run in world.runs(name) if run.ready],
            builds=[run.build.number for run in world.runs(name) if run.ready],
            stopped_after_s=[each.at - each.started_at for each in world.interruptions if each.phase != "serving"],
            service=world.get(f"/services/{name}"),
            watches=[each["status"] for each in reversed(world.get("/watches")["items"])],
        )


@pytest.mark.parametrize(
    ("released_by", "kind", "actions"),
    [("follow", "release", ["deploy"]), ("hand", "outside_release", [])],
)
def test_a_long_migration_is_paged_and_completes(released_by, kind, actions):
    result = outcome(single(COMPOSE, replace(APP, released_by=released_by), (3, kind, 0, "migrates")))
    assert (result.serving, result.actions, result.watches) == (["migrates"], actions, ["success"])
    [page] = result.pages
    assert "may be migrating" in page
    assert "roll it back" in page


def test_the_watch_of_a_good_release_does_not_advise_a_rollback_while_the_next_one_migrates():
    shape = replace(DB, probed_by="plane", released_by="hand")
    result = outcome(single(COMPOSE, shape, (3, "release", 0, "good"), (260, "release", 0, "migrates")))
    assert result.serving == ["migrates"]
    assert [each["text"] for each in result.messages if "go back now" in each["text"]] == []


def test_a_migration_beside_the_old_container_completes_without_a_page():
    result = outcome(single(COMPOSE, replace(APP, rollout=(("order", "start-first"),)), (3, "release", 0, "migrates")))
    assert (result.serving, result.actions, result.pages) == (["migrates"], ["deploy"], [])


@pytest.mark.parametrize("platform", [PROCESS, COMPOSE])
def test_a_service_grows_with_its_stable_revision_in_the_pause_of_a_rollout(platform):
    shape = Shape("web", 2, pause_s=600, autoscaled=True)
    result = outcome(single(platform, shape, (3, "release", 0, "good"), (37, "load", 0, 60)))
    assert (result.actions, result.serving) == (["deploy", "scale"], ["good"] * 6)


@pytest.mark.parametrize(
    ("kinds", "more"),
    [
        (("release", "release"), ((130, "vote", 0, "reject"), (140, "clear"))),
        (("outside_release", "release"), ((130, "vote", 0, "reject"),)),
        (("outside_release", "outside_release"), ((130, "vote", 0, "grant"), (300, "revert", 0, "again"))),
    ],
    ids=["cleared", "rejected", "released again"],
)
def test_a_release_that_crashed_once_and_then_ran_well_is_the_next_rollback_target(kinds, more):
    events = (
        (3, kinds[0], 0, "good"),
        (90, "crash", 0, 1),
        *more,
        (1400, kinds[1], 0, "late"),
        (1700, "vote", 0, "grant"),
    )
    result = outcome(single(COMPOSE, Shape("web", released_by="hand"), *events, needs_approval=("rollback",)))
    assert result.builds == [2]


def test_a_rollout_that_a_stop_by_hand_has_cancelled_ends_on_one_revision():
    shape = Shape("web", 3, released_by="hand", pause_s=600)
    assert outcome(single(COMPOSE, shape, (3, "release", 0, "good"), (40, "stop", 30))).builds == [1, 1, 1]


def test_the_incident_of_a_failed_canary_has_its_cause():
    result = outcome(single(PROCESS, Shape("web", 3, pause_s=600), (3, "release", 0, "late")))
    causes = {each["text"].partition("Cause: ")[2].partition("\n")[0] for each in result.messages} - {""}
    assert causes
    assert all("failed after its replacement" in cause for cause in causes), causes


def test_the_page_names_a_failed_update_when_the_restored_container_fails_too():
    events = (3, "release", 0, "crash"), (10, "failing_starts", 400)
    [page, *_] = outcome(single(COMPOSE, Shape("web"), *events)).pages
    assert "2-crash-0 failed" in page


@pytest.mark.parametrize("kind", ["recovery", "replay"])
def test_a_recovery_is_not_restarted(kind):
    result = outcome(single(COMPOSE, DB, (3, kind, 0, 400)))
    assert (result.serving, result.actions, len(result.pages)) == (["good"], [], 1)


def test_a_database_that_hangs_after_it_was_ready_is_restarted_at_once():
    result = outcome(single(COMPOSE, DB, (3, "hang")))
    assert (result.serving, result.actions, result.pages) == (["good"], ["restart"], [])


def test_each_restart_doubles_the_allowance_also_across_a_restart_of_the_plane():
    shape = replace(DB, rollout=(("start_allowance_s", "2m"),))
    result = outcome(single(COMPOSE, shape, (3, "recovery", 0, 400), (200, "plane_outage", 5)), waived=["killed_start"])
    assert (result.serving, [int(each // 120) for each in result.stopped_after_s]) == (["good"], [1, 2])


def test_a_release_that_outlasts_its_allowance_waits_for_a_person():
    result = outcome(single(COMPOSE, APP, (3, "release", 0, "mute")))
    assert (result.stopped_after_s, len(result.pages)) == ([], 1)


def accept_data_without_copy(world, *names):
    """The incident of a failed release stays open until a person accepts the database, which had no copy."""
    [incident] = world.get("/incidents?state=open")["items"]
    assert "The server db had no copy" in incident["progress"]
    for name in names:
        world.command("rollout", "accept", name)
    world.wait(60)


@pytest.mark.parametrize("command", [("rollout", "abort", "web"), ("rollback", "web")])
def test_a_person_can_take_a_release_back_within_its_allowance(command):
    with SimulatedWorld(story := single(COMPOSE, APP, (3, "release", 0, "mute"))) as world:
        History(story, world.start())._begin(story.events[0])
        world.wait(120)
        assert world.command(*command)[0] == 0
        world.wait(600)
        assert [(run.build.number, run.ready) for run in world.runs("web")] == [(1, True)]
        if "abort" in command:
            accept_data_without_copy(world, "web")
        assert world.get("/incidents?state=open")["items"] == []


@pytest.mark.parametrize("platform", [COMPOSE, SWARM])
def test_messages_call_each_image_by_its_version(platform):
    shape = replace(WEB, released_by="follow", rollout=(("reversible", False),))
    result = outcome(single(platform, shape, (3, "release", 0, "crash"), (200, "vote", 0, "grant")))
    texts = "\n".join(each["text"] for each in result.messages)
    assert ("web 2.0 failed" in texts, "the rollback to 1.0" in texts, "localhost" in texts) == (True, True, False), (
        texts
    )


def test_a_reversible_release_is_taken_back_when_its_health_check_fails():
    result = outcome(single(COMPOSE, replace(APP, rollout=(("reversible", True),)), (3, "release", 0, "mute")))
    assert result.serving == ["good"]


@pytest.mark.parametrize("platform", [PROCESS, COMPOSE, SWARM])
def test_an_irreversible_release_is_taken_back_only_with_approval(platform):
    shape = replace(WEB, rollout=(("reversible", False),))
    result = outcome(single(platform, shape, (3, "release", 0, "crash"), (200, "vote", 0, "grant")))
    assert "Approve the rollback" in result.pages[0]
    assert (result.serving, result.actions[-1]) == (["good"], "rollback")


@pytest.mark.parametrize("platform", [PROCESS, COMPOSE, SWARM])
def test_a_bad_release_that_is_taken_back_at_once_is_reported_without_a_page(platform):
    result = outcome(single(platform, WEB, (3, "release", 0, "crash")))
    assert (result.serving, result.pages) == (["good"], [])
    assert any(each["severity"] == "error" and "2-crash" in each["text"] for each in result.messages)


@pytest.mark.parametrize(
    ("replicas", "per_hour", "lasts_s", "attempts"), [(1, 3, 5, 2), (1, 3, 60, 3), (3, 3, 60, 3), (3, 20, 60, 4)]
)
def test_a_short_fault_is_repaired_within_the_rate_limit(replicas, per_hour, lasts_s, attempts):
    result = outcome(
        single(PROCESS, Shape("web", replicas), (3, "failing_starts", lasts_s), restarts_per_hour=per_hour)
    )
    assert (result.serving, result.actions) == (["good"] * replicas, ["restart"] * attempts)


@pytest.mark.parametrize("platform", [PROCESS, COMPOSE])
@pytest.mark.parametrize("lasts_s", [5, 60])
def test_the_replicas_of_a_paused_rollout_do_not_spend_the_rate_limit_at_once(platform, lasts_s):
    events = (3, "release", 0, "good"), (71, "failing_starts", lasts_s)
    shape = Shape("web", 3, restart_policy=False, pause_s=600)
    assert outcome(single(platform, shape, *events, restarts_per_hour=3)).serving


def test_an_outage_in_a_paused_rollout_pages_for_its_approval():
    events = (3, "release", 0, "good"), (40, "rollout", 0, "pause"), (60, "crash_all", 0, 137)
    result = outcome(single(PROCESS, Shape("web", 3, pause_s=600), *events, needs_approval=("restart",)))
    assert "0 of 3 ready. Approve the restart" in result.pages[0]


def test_services_without_a_node_share_one_page_with_swarms_reason():
    shapes = tuple(Shape(f"app{number}") for number in range(5))
    result = outcome(Story(SWARM, shapes, tuple(Event(3, "no_capacity", each.name, FOREVER) for each in shapes)))
    [page] = result.pages
    assert "no suitable node" in page
    assert "no suitable node" in result.service["reason"]
    assert result.actions == []


def test_an_outage_that_begins_in_a_storm_is_paged_by_name():
    shapes = tuple(Shape(f"app{number}") for number in range(3))
    events = (*(Event(3, "failing_starts", each.name, FOREVER) for each in shapes), Event(200, "crash", "web", 0, 1))
    assert any("New in this incident: web" in page for page in outcome(Story(PROCESS, (*shapes, WEB), events)).pages)


def test_a_swarm_release_that_keeps_exiting_with_0_is_rolled_back():
    result = outcome(single(SWARM, WEB, (3, "release", 0, "quits")))
    assert (result.serving, result.watches) == (["good"], ["failed", "success"])


@pytest.mark.parametrize(("released_by", "kind"), [("follow", "release"), ("hand", "outside_release")])
def test_a_worker_that_has_always_exited_with_0_passes_its_watch(released_by, kind):
    worker = Shape("worker", probed_by="", released_by=released_by)
    result = outcome(single(COMPOSE, worker, (3, "recycling", FOREVER), (100, kind, 0, "good")))
    assert (result.watches, result.pages) == (["success"], [])


def test_the_first_release_that_exits_with_0_is_kept_once_its_rollback_is_rejected():
    worker = Shape("worker", probed_by="", released_by="hand")
    events = (3, "outside_release", 0, "good"), (5, "recycling", FOREVER), (200, "vote", 0, "reject")
    first, *_, last = outcome(single(COMPOSE, worker, *events)).watches
    assert (first, last) == ("failed", "success")


def test_the_rollback_of_such_a_worker_passes_its_watch():
    worker = Shape("worker", probed_by="", released_by="follow")
    result = outcome(single(COMPOSE, worker, (3, "recycling", FOREVER), (100, "release", 0, "times_out")))
    assert (result.serving, result.watches) == (["good"], ["failed", "success"])


def test_a_crash_of_such_a_worker_still_fails_its_watch():
    worker = Shape("worker", probed_by="", released_by="follow")
    events = (3, "recycling", FOREVER), (100, "release", 0, "good"), (260, "crash", 0, 1)
    assert outcome(single(COMPOSE, worker, *events)).watches[0] == "failed"


def test_a_release_that_quits_does_not_excuse_the_next_one():
    worker = Shape("worker", probed_by="", released_by="hand")
    events = (3, "outside_release", 0, "quits"), (150, "outside_release", 0, "quits")
    assert outcome(single(COMPOSE, worker, *events)).watches[:2] == ["failed", "failed"]


def test_a_release_is_not_blamed_for_a_database_that_a_reboot_has_left_down():
    story = single(COMPOSE, replace(APP, released_by="follow"), (3, "release", 0, "migrates"), (250, "power_cut", 200))
    story = replace(story, shapes=(replace(DB, restart_policy=False), *story.shapes[1:]))
    result = outcome(story)
    assert ("rollback" in result.actions, "failed" in result.watches) == (False, False)


@pytest.mark.parametrize("lasts_s", [100, 400])
@pytest.mark.parametrize("failure", ["crash", "times_out"])
def test_a_release_that_exits_without_its_database_gets_time_to_come_back(failure, lasts_s):
    web = replace(APP, probed_by="", released_by="follow")
    story = single(COMPOSE, web, (3, "release", 0, "migrates"), (150, "failing_starts", lasts_s + 8, failure))
    result = outcome(replace(story, events=(story.events[0], Event(150, "stop", "db", lasts_s), story.events[1])))
    assert (result.actions, result.serving, "failed" in result.watches) == (["deploy"], ["migrates"], False)
    assert not any("Roll it back now" in page for page in result.pages)


@pytest.mark.parametrize("unseen", [(140, "plane_outage", 120), (140, "engine_outage", 400)])
def test_it_gets_that_time_also_if_the_plane_did_not_see_the_outage(unseen):
    web, back = replace(APP, probed_by="", released_by="follow"), unseen[0] + unseen[2]
    story = single(
        COMPOSE, web, (3, "release", 0, "migrates"), unseen, (150, "failing_starts", back - 130, "times_out")
    )
    events = sorted((*story.events, Event(back - 20, "crash", "db", 0, 137)), key=lambda each: each.at)
    result = outcome(replace(story, events=tuple(events)))
    assert (result.actions, result.serving, "failed" in result.watches) == (["deploy"], ["migrates"], False)


def test_an_unpaused_database_is_left_alone():
    result = outcome(single(COMPOSE, DB, (3, "pause", 8)))
    assert (result.actions, result.pages) == ([], [])


def test_a_deploy_goes_on_after_a_pause_of_its_new_container():
    result = outcome(single(COMPOSE, WEB, (3, "release", 0, "good"), (12, "pause", 200)))
    assert (result.serving, result.actions, result.watches) == (["good"], ["deploy"], ["success"])


def test_a_lost_route_restarts_nothing_and_names_the_network():
    result = outcome(single(COMPOSE, replace(WEB, probed_by="plane"), (3, "lost_route", FOREVER)))
    [page] = result.pages
    assert "web cannot be observed" in page
    assert "the network shop_default" in page
    assert (result.actions, result.service["status"]) == ([], "unknown")


def test_a_presumed_job_is_not_up_and_is_reported_once():
    result = outcome(single(COMPOSE, replace(APP, probed_by="", restart_policy=False), (3, "crash", 0, 0)))
    assert [each["severity"] for each in result.messages] == ["warning"]
    assert (result.actions, result.service["status"], result.service["availability"]) == ([], "unknown", "presumed_job")


def test_a_container_that_exited_unobserved_is_paged_as_down_with_its_restart():
    result = outcome(single(COMPOSE, replace(WEB, restart_policy=False), (3, "plane_outage", 400), (9, "crash", 0, 1)))
    [page] = result.pages
    assert page.startswith("web is down")
    assert "restart it" in page
    assert result.actions == []


def test_an_update_asks_for_no_approval_because_compose_answered_just_after_the_observation(monkeypatch):
    """Each observation sees the files as unresolved, and the check that follows it as resolved."""
    block = Compose.block
    monkeypatch.setattr(Compose, "block", lambda *given: {"docker": block(*given)["docker"] | {"trust_clone": False}})
    monkeypatch.setattr(compose_files.ComposeFiles, "_resolve", lambda *_: compose_files.Declared())
    with SimulatedWorld(story := single(COMPOSE, replace(WEB, released_by="follow"), (3, "release"))) as world:
        world.start().begin(story.events[0], Build(2))
        with patch.object(observer, "_declared", lambda *_, **__: compose_files._PENDING):
            world.wait(120)
        world.wait(120)
        assert (world.get("/approvals")["items"], [run.build for run in world.runs("web")]) == ([], [Build(2)])


def test_a_root_cause_that_joins_after_its_dependant_does_not_page_again():
    result = outcome(Story(COMPOSE, (replace(DB, start_period_s=150), APP), (Event(3, "release", "db", 0, "mute"),)))
    assert len(result.pages) == 1
    assert any("New in this incident: db" in each["text"] for each in result.messages)


def test_a_release_that_served_and_now_keeps_crashing_in_its_start_is_rolled_back():
    crashes = ((at, "recovery", 0, 45) for at in range(61, 200, 15))
    with SimulatedWorld(story := single(COMPOSE, DB, (3, "release", 0, "good"), *crashes)) as world:
        history, began = History(story, world.start()), world.now()
        for event in story.events:
            world.wait(began + event.at - world.now())
            history._begin(event)
        assert world.get("/actions?kind=rollback_service")["items"]


def test_an_abort_of_an_irreversible_release_asks_for_its_rollback_at_once():
    events = (3, "release", 0, "mute"), (100, "rollout", 0, "abort"), (140, "vote", 0, "grant")
    assert outcome(single(COMPOSE, replace(WEB, rollout=(("reversible", False),)), *events)).serving == ["good"]


def test_a_version_withdrawn_in_its_start_never_replaces_the_old_container():
    story = single(
        COMPOSE, replace(APP, rollout=(("order", "start-first"),)), (3, "release", 0, "migrates"), (40, "revert")
    )
    result = outcome(story)
    assert (result.serving, result.actions) == (["good"], ["deploy"])


def test_a_dependant_is_left_alone_when_its_recovering_database_goes_out_of_reach():
    events = Event(3, "recovery", "db", 0, 400), Event(200, "lost_route", "db", FOREVER)
    assert outcome(Story(COMPOSE, (replace(DB, probed_by="plane"), APP), events)).actions == []


def test_the_restart_offered_for_a_start_breaks_glass_if_the_rate_limit_is_spent():
    result = outcome(single(COMPOSE, replace(DB, restart_policy=False), (3, "recovery", 0, 400), restarts_per_hour=1))
    assert "--break-glass" in result.pages[0]


@pytest.mark.parametrize("shape", [replace(WEB, probed_by=""), replace(DB, start_period_s=900)], ids=["worker", "db"])
def test_a_crash_loop_whose_runs_reset_dockers_backoff_is_paged(shape):
    result = outcome(single(COMPOSE, shape, (3, "failing_starts", FOREVER, "times_out")))
    assert "crash loop: exited with code 1" in result.pages[0]
    assert (result.actions, result.service["status"]) == ([], "down")


def test_a_swarm_crash_loop_without_a_health_check_is_never_shown_as_recovered():
    story = single(SWARM, replace(WEB, probed_by=""), (3, "failing_starts", FOREVER, "times_out"))
    result = outcome(story)
    assert (len(result.pages), result.service["status"]) == (1, "down")


def test_a_replay_is_paged_without_waiting_for_the_start_period():
    [page] = outcome(single(COMPOSE, replace(DB, start_period_s=600), (700, "replay", 0, 400))).pages
    assert "It is recovering data" in page


def test_a_check_that_can_no_longer_run_is_no_pass():
    with SimulatedWorld(single(COMPOSE, replace(WEB, probed_by="plane"))) as world:
        world.start().managed.of("web")[0].address = ""
        world.wait(120)
        [page] = [each["text"] for _, each in world.messages]
        assert ("no IP address" in page, world.interruptions) == (True, [])


def test_a_database_that_hangs_after_a_replay_is_restarted():
    [age_s] = outcome(single(COMPOSE, DB, (3, "replay", 0, 45), (200, "hang"))).stopped_after_s
    assert 200 < age_s < 400


def test_a_migration_after_some_quick_exits_completes():
    events = (3, "failing_starts", 12), (4, "outside_release", 0, "migrates")
    story = single(COMPOSE, replace(APP, released_by="hand"), *events)
    with SimulatedWorld(story) as world:
        History(story, world.start()).play()
        assert [each for each in world.interruptions if each.phase == "starting"] == []


def test_a_migration_through_a_connection_pooler_completes():
    shapes = DB, Shape("pooler", needs="db"), Shape("web", needs="pooler")
    assert outcome(Story(COMPOSE, shapes, (Event(3, "release", "web", 0, "migrates"),))).serving == ["migrates"]


def test_a_repair_beside_a_replica_that_was_stopped_by_hand_ends_its_incident():
    with SimulatedWorld(story := single(COMPOSE, Shape("web", 2), (30, "hang"))) as world:
        world.start().managed.of("web")[1].stop()
        world.begin(story.events[0])
        world.wait(600)
        assert [run.ready for run in world.runs("web")] == [True]
        assert world.get("/incidents?state=open")["items"] == []
        assert [each["text"] for _, each in world.messages if each["severity"] == "critical"] == []


@pytest.mark.parametrize("probed_by", ["platform", ""])
def test_a_worker_that_exits_with_0_by_design_is_not_reported(probed_by):
    with SimulatedWorld(story := single(COMPOSE, replace(WEB, probed_by=probed_by), (0, "crash", 0, 0))) as world:
        world.start()
        for _ in range(15):
            world.begin(story.events[0])
            world.wait(25)
        assert world.messages == []


def test_a_migration_that_crashes_while_its_database_restarts_is_not_taken_back():
    fault = Event(20, "recovery", "db", 0, 45), Event(21, "failing_starts", "web", 45)
    result = outcome(Story(COMPOSE, (DB, APP), (Event(3, "release", "web", 0, "migrates"), *fault)))
    assert (result.serving, result.actions) == (["migrates"], ["deploy"])


def test_an_invalid_entry_does_not_page_and_its_service_is_still_repaired():
    result = outcome(single(PROCESS, WEB, (3, "invalid_entry", 200), (60, "crash", 0)))
    assert (result.pages, result.actions[-1]) == ([], "restart")
    assert any("did you mean 'replicas'" in str(each) for each in result.messages)


def test_a_deploy_goes_on_after_a_reboot_and_gives_the_old_container_its_time_to_stop(monkeypatch):
    timeouts, stop = [], Compose.post_containers_stop
    monkeypatch.setattr(
        Compose, "post_containers_stop", lambda *given: (timeouts.append(given[3]["t"]), stop(*given))[1]
    )
    result = outcome(single(COMPOSE, DB, (3, "release", 0, "good"), (3, "power_cut", 200)))
    assert (result.serving, result.watches, timeouts) == (["good"], ["success"], [90, 90])


def test_a_container_that_a_reboot_removes_is_paged():
    [page] = outcome(single(COMPOSE, replace(WEB, restart_policy=False, auto_remove=True), (3, "power_cut", 200))).pages
    assert "ended unobserved and was removed" in page
    assert "Its container and logs are gone: run it again" in page


def test_a_container_that_an_engine_restart_removes_is_paged():
    shape = replace(WEB, restart_policy=False, auto_remove=True)
    [page] = outcome(single(COMPOSE, shape, (3, "engine_outage", 20, "restart"))).pages
    assert "ended in a shutdown of the engine and was removed" in page


def test_a_service_that_is_down_when_its_engine_returns_gets_a_message_of_its_own():
    shape = replace(WEB, restart_policy=False, auto_remove=True)
    first, second = outcome(single(COMPOSE, shape, (3, "engine_outage", 120, "restart"))).messages
    assert ("cannot be observed" in first["text"], "run it again" in second["text"]) == (True, True)


def test_a_slow_stop_by_hand_in_a_deploy_is_no_outage():
    assert outcome(single(COMPOSE, DB, (3, "release", 0, "mute"), (12, "slow_stop", FOREVER))).pages == []


def test_a_dependant_is_left_alone_while_its_database_is_stopping():
    assert outcome(Story(COMPOSE, (DB, APP), (Event(3, "slow_stop", "db", 200),))).actions == []


@pytest.mark.parametrize("platform", [COMPOSE, SWARM])
def test_a_migrated_release_that_serves_again_after_one_crash_is_kept(platform):
    events = (3, "release", 0, "migrates"), (200, "crash", 0, 1)
    result = outcome(single(platform, replace(APP, start_period_s=150), *events))
    assert (result.serving, result.actions) == (["migrates"], ["deploy"])
    assert any("may not work with its data" in each["text"] for each in result.messages)
    assert not [page for page in result.pages if "rollback" in page]


@pytest.mark.parametrize("platform", [COMPOSE, SWARM])
def test_a_release_with_data_that_crashes_again_is_rolled_back_unasked(platform):
    result = outcome(single(platform, APP, (3, "release", 0, "late")))
    assert (result.serving, result.actions) == (["good"], ["deploy", "rollback"])
    assert any("Its data stays as the release left it" in each["text"] for each in result.messages)


@pytest.mark.parametrize(("database_probed_by", "asks"), [("platform", False), ("plane", False), ("", True)])
def test_a_database_error_makes_the_rollback_ask_unless_the_database_passes_a_health_check(database_probed_by, asks):
    story = Story(COMPOSE, (replace(DB, probed_by=database_probed_by), APP), (Event(3, "release", "web", 0, "late"),))
    with (
        patch.object(Compose, "get_containers_logs", return_value='could not translate host name "postgres"'),
        SimulatedWorld(story) as world,
    ):
        world.start().begin(story.events[0], Build(2, "late"))
        world.wait(400)
        asked = "its database was unavailable" in str(world.get("/approvals"))
        assert (asked, [run.build.number for run in world.runs("web")]) == (asks, [2 if asks else 1])


@pytest.mark.parametrize("released_by", ["follow", "file"])
@pytest.mark.parametrize(("output", "build"), [("unknown format", 3), ("[7] LOG:  redo in progress", 1)])
def test_a_fix_waits_for_a_revision_on_converted_data_only_if_that_reports_a_recovery(released_by, output, build):
    story = single(COMPOSE, Shape("web", volume=True, released_by=released_by), (3, "release", 0, "crash"))
    with patch.object(Compose, "get_containers_logs", return_value=output), SimulatedWorld(story) as world:
        world.start().begin(story.events[0], Build(2, "crash", 1))
        application = world.managed.applications["web"]
        application.schema, application.failure = 1, "mute"  # the old revision then runs, and never becomes ready
        while not world.get("/quarantines")["items"]:
            world.wait(5)
        world.wait(5)
        assert [(run.build.number, run.ready) for run in world.runs("web")] == [(1, False)]
        world.begin(story.events[0], Build(3, "good", 1))
        world.wait(75)  # the registry is polled once a minute
        assert [run.build.number for run in world.runs("web")] == [build]


def test_a_reversible_release_is_rolled_back_after_one_crash():
    shape = replace(APP, rollout=(("reversible", True),))
    assert outcome(single(COMPOSE, shape, (3, "release", 0, "good"), (100, "crash", 0, 1))).builds == [1]


@pytest.mark.parametrize(("platform", "fails_at"), [(COMPOSE, 90), (COMPOSE, 250), (SWARM, 250)])
def test_a_service_whose_rollback_does_not_start_takes_the_next_image(platform, fails_at):
    events = (3, "release", 0, "migrates"), (fails_at, "failing_starts", 150), (500, "release", 0, "good")
    assert outcome(single(platform, replace(APP, released_by="follow", start_period_s=150), *events)).builds == [3]


def test_an_image_that_is_withdrawn_in_a_pause_reaches_no_further_replica():
    shape = Shape("web", 3, released_by="follow", pause_s=600)
    story = single(COMPOSE, shape, (3, "release", 0, "good"), (200, "revert"))
    with SimulatedWorld(story) as world:
        assert History(story, world.start()).play() == []
        assert [stop.build.number for stop in world.interruptions] == [1, 2]
        assert [run.build.number for run in world.runs("web")] == [1, 1, 1]


def test_an_update_that_is_stuck_in_its_start_gives_way_to_a_newer_image_after_its_allowance():
    events = (3, "release", 0, "mute"), (300, "release", 0, "good")
    assert outcome(single(COMPOSE, replace(APP, released_by="follow"), *events)).builds == [3]


def test_a_rule_that_forbids_rollbacks_keeps_the_old_container_off_the_data():
    with SimulatedWorld(story := single(COMPOSE, APP, (3, "release", 0, "crash"))) as world:
        policy = json.loads((file := world.start().folder / "policy.yml").read_text())
        next(rule for rule in policy["rules"] if rule["kind"] == "rollback_service")["tier"] = "forbidden"
        with patch.object(configuration, "write", partial(_write_with_policy, configuration.write, file, policy)):
            world.begin(story.events[0], Build(2, "crash"))
        world.wait(300)
        assert {each.config["Image"][-9:] for each in world.managed.of("web")} == {"2-crash-0"}
        assert any(each["severity"] == "critical" for _, each in world.messages)


def _write_with_policy(write, file, policy, *arguments, **options):
    write(*arguments, **options)
    file.write_text(json.dumps(policy))


def test_a_tag_moves_while_another_service_is_in_a_rollout():
    shapes = Shape("api", 2, pause_s=600), Shape("web", released_by="follow")
    events = Event(3, "release", "api", 0, "good"), Event(3, "release", "web", 0, "good")
    with SimulatedWorld(Story(COMPOSE, shapes, events)) as world:
        for event in events:
            (world if world.plane else world.start()).begin(event, Build(2))
        world.wait(200)
        assert world.get("/services/api/rollout")["state"] == "paused"
        assert world.registry.images[world.managed.tags["localhost:5000/web:latest"]] == ("web", Build(2))


def test_a_swarm_release_that_was_never_ready_is_not_restarted_while_its_rollback_waits():
    story = single(SWARM, replace(WEB, released_by="hand"), (3, "outside_release", 0, "crash"))
    result = outcome(story)
    assert result.actions == []
    assert "Approve the rollback" in result.pages[0]


def test_no_message_offers_a_rollback_while_one_is_under_way():
    events = (3, "release", 0, "crash"), (4, "failing_starts", 60)
    texts = [each["text"] for each in outcome(single(SWARM, WEB, *events)).messages if each["key"].count("INC")]
    assert texts
    assert not [text for text in texts if "Roll back to" in text or "is not restarting" in text]


def test_a_lack_of_nodes_in_the_watch_of_a_good_release_is_not_blamed_on_it():
    result = outcome(single(SWARM, WEB, (3, "release", 0, "good"), (100, "no_capacity", 150)))
    assert "no suitable node" in result.pages[0]
    assert ("oll it back" in result.pages[0], result.builds) == (False, [2])


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
@pytest.mark.parametrize("released_by", ["file", "hand", "follow"])
def test_a_migration_that_a_person_stops_and_starts_goes_on(order, released_by):
    shape = replace(APP, released_by=released_by, rollout=(("order", order),))
    assert outcome(single(COMPOSE, shape, (3, "release", 0, "migrates"), (80, "stop", 200))).serving == ["migrates"]


def test_an_update_that_compose_undoes_in_its_migration_is_deployed_again():
    with SimulatedWorld(story := single(COMPOSE, replace(APP, released_by="follow"), (3, "release"))) as world:
        world.start().begin(story.events[0], Build(2, "migrates", 1))
        world.wait(90)
        old, new = world.managed.of("web")
        new.stop()
        world.wait(5)
        world.managed.delete_containers(new.id, None, {})
        old.start()
        world.wait(400)
        assert [(run.build.number, run.ready) for run in world.runs("web")] == [(2, True)]
        assert [(each.name, each.policy) for each in world.managed.of("web")] == [("shop-web-1", "unless-stopped")]


def test_a_withdrawn_canary_that_has_migrated_is_not_taken_back_unasked():
    shape = replace(APP, replicas=3, released_by="follow", pause_s=600)
    with SimulatedWorld(story := single(COMPOSE, shape, (3, "release"))) as world:
        world.start().begin(story.events[0], Build(2, "migrates", 1))
        world.wait(200)
        world.begin(story.events[0], Build())
        world.wait(300)
        assert sorted(run.build.number for run in world.runs("web") if run.ready) == [1, 1, 2]
        assert "may not work with its data" in str(world.get("/approvals?state=pending"))


def test_a_second_rollback_goes_no_further_back_after_the_first_has_failed():
    with SimulatedWorld(story := single(COMPOSE, replace(APP, released_by="follow"), (3, "release"))) as world:
        world.start()
        for build in Build(2), Build(3, "migrates", 1):
            world.begin(story.events[0], build)
            world.wait(600)
        world.command("rollback", "web", "--reason", "a story")
        world.wait(200)
        code, output = world.command("rollback", "web", "--reason", "a story")
        assert (code != 0, "only if you name it" in output) == (True, True), output
        assert not [each for _, each in world.messages if "docker tag" in each["text"] or "it back now" in each["text"]]


def test_at_most_four_swarm_services_are_updated_at_once():
    shapes = tuple(Shape(f"app{number}", 3, released_by="follow") for number in range(8))
    with SimulatedWorld(Story(SWARM, shapes, ())) as world:
        world.start()
        for shape in shapes:
            world.registry.push(shape, Build(2))
        counts = []
        for _ in range(60):
            world.wait(5)
            counts.append(sum(each.update_state == "updating" for each in world.managed.services.values()))
        assert max(counts) == 4
        assert {run.build for shape in shapes for run in world.runs(shape.name)} == {Build(2)}


@pytest.mark.parametrize("seed", [64646, 65306, 66036])
def test_a_restart_is_not_wasted_on_a_new_version_or_on_outdated_probes_of_a_dependency(seed):
    assert play(generate(seed))[0] == []


def application(*events, job=False, snapshot=False, **policy):
    """A web service and its queue, which follow one image. The outcome is that of the queue."""
    rollout = (("jobs", "run"),) * job
    web = replace(APP, released_by="follow", volume=snapshot, rollout=rollout + (("snapshot", ("/data",)),) * snapshot)
    queue = replace(web, name="queue", probed_by="", image_of="web", rollout=rollout)
    migrate = replace(queue, name="migrate", job=True, restart_policy=False, rollout=())
    return Story(COMPOSE, (DB, web, *[migrate] * job, queue), tuple(Event(*each) for each in events), **policy)


@pytest.mark.parametrize(("job", "pages"), [(False, 1), (True, 0)])
def test_a_queue_takes_an_image_right_after_the_migration(job, pages):
    result = outcome(application((3, "release", "web", 0, "migrates"), job=job))
    assert (result.serving, result.actions, len(result.pages)) == (["migrates"], ["deploy"] * 2, pages)


def test_the_console_shows_the_steps_of_a_release():
    story = application((3, "release", "web", 0, "good"), job=True, snapshot=True)
    with SimulatedWorld(story) as world:
        assert not History(story, world.start()).play()
        user = User(world.plane)
        user.shows(user.http.post("/login", data={"token": os.environ["FLEET_TOKEN"]}))
        shown = user.open("/services/web").partition("Versions and their data")[2]
    assert re.match(r" 2\.0 Running .* ✓ snapshot · ✓ job migrate · ✓ replicas 1/1 · ✓ verified 1\.0 Found", shown), (
        shown
    )


def test_a_held_update_is_notified_by_its_name():
    story = single(COMPOSE, replace(WEB, released_by="follow"), (3, "freeze", FOREVER), (20, "release", 0, "good"))
    assert [each["text"] for each in outcome(story).messages if each["text"].startswith("web: 2.0 is available")]


def test_a_freeze_between_a_migration_and_its_replicas_pages():
    result = outcome(application((3, "release", "web", 0, "migrates"), (60, "freeze", "", 400), job=True))
    assert "its old replicas may fail on the migrated data" in result.pages[0]
    assert result.builds == [2]


def test_members_that_have_stopped_for_a_snapshot_do_not_wait_for_each_other():
    story = application((3, "release", "web", 0, "quits"), snapshot=True)
    shapes = tuple(replace(each, replicas=2) if each.name == "web" else each for each in story.shapes)
    assert any("Approve the rollback" in each["text"] for each in outcome(replace(story, shapes=shapes)).messages)


def test_one_approval_takes_back_every_member_after_a_job():
    result = outcome(
        application(
            (3, "release", "web", 0, "late"),
            (300, "vote", "web", 0, "grant"),
            (301, "vote", "queue", 0, "grant"),
            job=True,
        )
    )
    assert (result.builds, result.actions.count("rollback")) == ([1], 2)
    assert {(page.partition(",")[0], "approvals grant A-1" in page) for page in result.pages} == {
        ("web 2.0 failed", True)
    }
    assert not any("A-2" in each["text"] for each in result.messages)


def test_a_revert_after_a_job_keeps_its_incident_until_a_newer_release():
    story = application((3, "release", "web", 0, "crash"), (400, "release", "web", 0, "good"), job=True)
    db, web, migrate, _ = story.shapes
    result = outcome(replace(story, shapes=(db, replace(web, replicas=2), migrate)))
    [told, resolved] = [each["text"] for each in result.messages if "of 2 ready" in each["text"]]
    assert "runs on data that its job may have changed" in told
    assert ("fleetwarden executions show X-" in told, "rollout accept" in told) == (True, False)
    assert [told] == result.pages
    assert "has replaced it" in resolved


@pytest.mark.parametrize("member", ["web", "queue"])
def test_an_abort_during_a_job_reports_the_old_code_on_the_migrated_data(member):
    result = outcome(application((3, "release", "web", 0, "migrates"), (70, "rollout", member, 0, "abort"), job=True))
    assert [each["severity"] for each in result.messages if "its job may have changed" in each["text"]] == ["critical"]
    assert not [each["text"] for each in result.messages if each["text"].startswith("Resolved")]


@pytest.mark.parametrize("member", ["web", "queue"])
def test_a_rollback_during_a_job_is_not_followed_by_the_same_job(member):
    story = application((3, "release", "web", 0, "migrates"), (70, "rollback", member), job=True)
    with SimulatedWorld(story) as world:
        history = History(story, world.start())
        assert history.play() == [], history.oracle.trace()
        assert [each.number for each in world.jobs()].count(2) == 1, history.oracle.trace()
        told = any("its job may have changed" in each["text"] for _, each in world.messages)
        assert ([run.build.number for run in world.runs("web")], told) == (([2], False), ([1], True))[member == "queue"]


def test_a_rollback_of_one_member_halts_the_rollout_of_another():
    story = application((3, "release", "web", 0, "good"), (100, "rollback", "queue"), (160, "restore", "web"))
    db, web, queue = story.shapes
    result = outcome(replace(story, shapes=(db, replace(web, replicas=2, pause_s=120), queue)))
    assert (result.builds, result.actions) == ([1], ["deploy"] * 2 + ["rollback"] * 2)


def test_old_code_that_fails_only_later_on_migrated_data_takes_its_fix_at_once():
    db, web, migrate, _ = application(job=True).shapes
    with SimulatedWorld(Story(COMPOSE, (db, replace(web, replicas=2), migrate), ())) as world:
        world.start().begin(Event(0, "release", "web"), Build(2, "crash"))
        world.wait(100)
        world.begin(Event(0, "failing_starts", "web", FOREVER), None)
        world.wait(70)
        [at_once, page] = [each["text"] for _, each in world.messages if each["severity"] == "critical"]
        assert ("Try it" in at_once, "This is a new outage" in page) == (True, True)
        assert ("its job may have changed" in page, "Release a fix, or restore the backup" in page) == (True, True), (
            page
        )
        world.begin(Event(0, "release", "web"), Build(3))
        world.wait(90)
        assert len(world.get("/actions?kind=deploy_service")["items"]) == 2, world.get("/updates")


@pytest.mark.parametrize("web_alone_first", [False, pytest.param(True, marks=pytest.mark.deep)])
def test_a_fix_that_the_rate_limit_delays_is_notified_with_a_command_that_works(web_alone_first):
    with SimulatedWorld(application(job=True)) as world:
        policy = json.loads((file := world.start().folder / "policy.yml").read_text())
        next(rule for rule in policy["rules"] if rule["kind"] == "deploy_service")["rate_limit"]["max"] = 1
        file.write_text(json.dumps(policy))
        world.begin(Event(0, "release", "web"), Build(2, "late"))
        world.wait(300)
        world.begin(Event(0, "release", "web"), Build(3))
        world.wait(200)
        assert [each["severity"] for _, each in world.messages if "may be the fix" in each["text"]] == ["error"] * 2
        updates = {each["service"]: each for each in world.get("/updates")["items"]}
        alone = f"fleetwarden deploy web {updates['web']['available']} --break-glass --reason test"
        for deploy in [*[alone] * web_alone_first, updates["queue"]["command"]]:
            assert world.command(*deploy.split()[1:])[0] == 0
            for approval in world.get("/approvals?state=pending&kind=deploy_service")["items"]:
                world.command("approvals", "grant", approval["id"])
            world.wait(200)
            behind = any("web runs it already" in each["text"] for _, each in world.messages)
        assert [run.build.number for name in ("web", "queue") for run in world.runs(name)] == [3, 3]
        assert behind == web_alone_first


def test_a_member_that_went_first_and_serves_is_not_taken_back_unasked():
    crashes = [(at, "crash", "queue", 0, 1) for at in (90, 130)]
    result = outcome(application((3, "release", "web", 0, "good"), *crashes))
    assert result.actions.count("rollback") == 1
    assert any("web is to go back with its application" in each["text"] for each in result.messages)


@pytest.mark.parametrize("at", range(20, 90, 10))
def test_nothing_starts_on_half_a_restore_after_a_power_cut(at):
    events = (3, "release", "web", 0, "crash"), (at, "power_cut", "", 200), (500, "vote", "web", 0, "grant")
    assert outcome(application(*events, snapshot=True)).builds == [1]


def test_a_service_that_stays_down_takes_a_newer_image():
    events = (3, "hang"), (99, "release", 0, "good")
    assert outcome(
        single(COMPOSE, replace(WEB, released_by="follow"), *events, needs_approval=("restart",))
    ).builds == [2]


def test_an_image_that_does_not_end_an_outage_is_tried_again_afterwards():
    events = (3, "failing_starts", 600), (20, "release", 0, "good")
    result = outcome(single(COMPOSE, replace(WEB, released_by="follow"), *events))
    assert (result.builds, result.actions.count("deploy")) == ([2], 2)


def test_a_declared_version_that_cannot_be_pulled_keeps_its_incident():
    result = outcome(single(COMPOSE, WEB, (3, "registry_outage", FOREVER), (20, "release", 0, "good")))
    [page] = result.pages
    assert "web cannot be deployed" in page
    assert not any(each["resolved"] for each in result.messages)


@pytest.mark.parametrize(("then", "build"), [((250, "power_cut", 72), 2), ((250, "release", 0, "good"), 3)])
def test_a_start_after_one_crash_does_not_advise_the_rollback_of_a_migration(then, build):
    events = (3, "release", 0, "migrates"), (150, "crash", 0, 1), then
    result = outcome(single(COMPOSE, replace(APP, released_by="follow"), *events))
    assert result.builds == [build]
    assert not [each["text"] for each in result.messages if "Approve the rollback" in each["text"]]


def test_a_queue_that_has_started_after_a_job_goes_back_with_a_member_that_never_serves():
    story = application((3, "release", "web", 0, "mute"), job=True)
    db, web, *others = story.shapes
    web = replace(web, rollout=(*web.rollout, ("order", "start-first")))
    with SimulatedWorld(story := replace(story, shapes=(db, web, *others))) as world:
        history = History(story, world.start())
        assert history.play() == [], history.oracle.trace()
        assert [run.build.number for name in ("web", "queue") for run in world.runs(name)] == [1, 1]


def test_an_image_that_swarm_has_failed_to_pull_twice_waits_for_a_person():
    def deploys():
        return sum(each["kind"] == "deploy_service" for each in world.get("/actions")["items"])

    shape = replace(WEB, released_by="follow")
    with SimulatedWorld(single(SWARM, shape)) as world:
        world.start().managed.has_layers = False
        world.begin(Event(0, "release", "web"), Build(2))
        world.wait(4000)
        assert (deploys(), "then run fleetwarden updates check" in str(world.get("/updates"))) == (2, True)
        world.managed.has_layers = True
        world.command("updates", "check")
        world.wait(120)
        assert [run.build.number for run in world.runs("web") if run.ready] == [2]


def test_no_member_migrates_while_the_one_with_the_snapshot_is_stopped():
    events = (3, "stop", "web", 400), (70, "release", "web", 0, "migrates")
    story = application(*events, job=True, snapshot=True)
    story = replace(story, shapes=tuple(replace(each, declares_paths=True) for each in story.shapes))
    with SimulatedWorld(story) as world:
        history = History(story, world.start())
        assert history.play() == [], history.oracle.trace()
        assert [each.get("schema") for each in world.managed.volumes.values()] == [0]
        assert [run.build.number for name in ("web", "queue") for run in world.runs(name)] == [2, 2]


def test_a_newer_image_does_not_end_a_rollout_halfway_after_its_job():
    events = (3, "release", "web", 0, "migrates"), (34, "plane_outage", "", 100), (90, "release", "web", 0, "good")
    story = application(*events, job=True)
    db, web, *others = story.shapes
    result = outcome(replace(story, shapes=(db, replace(web, replicas=3), *others)))
    assert (result.builds, [each["text"] for each in result.messages if "cancelled" in each["text"]]) == ([3], [])


def test_members_that_go_back_to_different_releases_keep_an_incident_until_a_person_accepts_that():
    with SimulatedWorld(story := stories("applications")[955]) as world:
        history = History(story, world.start())
        assert history.play() == [], history.oracle.trace()
        [incident] = world.get("/incidents?state=open")["items"]
        assert "runs a different version than queue" in incident["title"]
        assert any("a different version than queue" in each["text"] for _, each in world.messages)
        assert world.command("rollout", "accept", "web")[0] == 0
        world.wait(400)
        assert world.get("/incidents?state=open")["items"] == []


def test_an_update_is_not_proposed_until_its_dependency_is_back():
    shapes = (DB, replace(APP, probed_by="", released_by="follow"))
    events = (Event(3, "recovery", "db", 0, 400), Event(20, "release", "web", 0, "good"))
    with SimulatedWorld(story := Story(COMPOSE, shapes, events)) as world:
        history = History(story, world.start())
        assert history.play() == [], history.oracle.trace()
        deploys = [each["state"] for each in world.get("/actions")["items"] if each["kind"] == "deploy_service"]
        assert deploys == ["succeeded"]


@pytest.mark.parametrize("restart_at", [400, 425, 440])
def test_a_crash_loop_without_a_health_check_is_not_resolved_by_a_restart_of_the_engine(restart_at):
    events = (3, "failing_starts", FOREVER, "late"), (restart_at, "engine_outage", 20, "restart")
    result = outcome(single(COMPOSE, Shape("worker", probed_by=""), *events))
    assert len(result.pages) == 1


def test_a_restart_by_hand_during_a_migration_starts_no_second_database():
    result = outcome(single(COMPOSE, DB, (3, "release", 0, "migrates"), (41, "stop", 1)))
    assert result.serving == ["migrates"]


@pytest.mark.parametrize("by_hand", [False, True])
def test_the_snapshot_of_the_stable_revision_is_restored_after_a_failed_fix(by_hand):
    events = (3, "release", "web", 0, "late"), (400, "release", "web", 0, "late" if by_hand else "crash")
    events += ((800, "vote", "web", 0, "reject"), (820, "rollback", "web")) * by_hand
    events += (900, "vote", "web", 0, "grant"), (901, "vote", "queue", 0, "grant")
    story = application(*events, snapshot=True)
    story = replace(story, shapes=(replace(DB, is_companion=True), *story.shapes[1:]))
    with SimulatedWorld(story) as world:
        history = History(story, world.start())
        assert history.play() == [], history.oracle.trace()
        builds = [run.build.number for name in ("web", "queue") for run in world.runs(name)]
        assert builds == [1, 1], history.oracle.trace()
        [rollback] = world.get("/actions?kind=rollback_service&target=web")["items"]
        assert rollback["params"]["snapshot"] == world.get("/services/web/snapshots")["items"][-1]["id"]


@pytest.mark.parametrize("member", ["web", "queue"])
@pytest.mark.parametrize(("build", "granted"), [("good", "queue web queue"), ("late", "web"), ("late", "queue web")])
def test_the_rollback_of_any_member_takes_back_all_and_the_data_if_they_fail(member, build, granted):
    times = (300, 340, 450) if build == "good" else (300, 500)  # the others follow a healthy member within its watch
    votes = ((at, "vote", name, 0, "grant") for at, name in zip(times, granted.split(), strict=False))
    story = application((3, "release", "web", 0, build), (200, "rollback", member), *votes, snapshot=True)
    with SimulatedWorld(story) as world:
        history = History(story, world.start())
        assert history.play() == [], history.oracle.trace()
        rollbacks = world.get("/actions?kind=rollback_service")["items"]
        assert [each["state"] for each in rollbacks] == ["succeeded"] * 2, history.oracle.trace()
        assert sum("snapshot" in each["params"] for each in rollbacks) == (build == "late")
        assert [run.build.number for name in ("web", "queue") for run in world.runs(name)] == [1, 1]
        assert world.get("/approvals?state=pending")["items"] == [], history.oracle.trace()
        assert "has no ready replica" not in str(world.messages), history.oracle.trace()
        assert ("if that passes first" in str(world.get("/approvals")["items"])) == (build == "good")
        assert build == "good" or "its data stays as the release left it" not in str(world.get("/approvals")["items"])


def test_the_rollback_of_one_member_after_the_watch_names_those_that_stay():
    with SimulatedWorld(application()) as world:
        world.start().begin(Event(0, "release", "web"), Build(2))
        world.wait(600)
        code, output = world.command("rollback", "queue", "--reason", "a story")
        assert (code, "goes back without web" in " ".join(output.split())) == (0, True), output


@pytest.mark.parametrize("member", ["", "web", "queue"])
def test_an_approved_restore_takes_back_a_member_whose_fix_is_waiting(member):
    with SimulatedWorld(application(snapshot=True)) as world:
        world.start().begin(Event(0, "release", "web"), Build(2))
        world.wait(120)
        world.begin(failure := Event(0, "failing_starts", "web", 400), None)
        world.wait(100)
        with patch.object(stepper.Backups, "risk", return_value="it has a risk"):
            world.begin(Event(0, "release", "web"), Build(3))
            world.wait(90)
            [fix] = (
                each for each in world.get("/approvals?state=pending")["items"] if each["kind"] == "deploy_service"
            )
            assert world.command("approvals", "grant", fix["id"])[0] == 0
            world.wait(60)
            assert len(world.get("/actions?kind=deploy_service&state=running")["items"]) == 2
            assert not member or world.command("rollback", member, "--reason", "a story")[0] == 0
            assert world.command("approvals", "grant", world.get("/approvals?state=pending")["items"][0]["id"])[0] == 0
            world.end(failure)
            world.wait(200)
        rollbacks = world.get("/actions?kind=rollback_service")["items"]
        assert [each["state"] for each in rollbacks] == ["succeeded"] * 2
        assert [run.build.number for name in ("web", "queue") for run in world.runs(name)] == [1, 1]


def test_a_restore_asks_to_stop_a_member_that_has_gone_back_alone():
    with SimulatedWorld(application(snapshot=True)) as world:
        world.start().begin(Event(0, "release", "web"), Build(2, "late"))
        world.wait(200)
        assert world.command("rollback", "queue", "localhost:5000/web:latest", "--reason", "a story")[0] == 0
        assert world.command("approvals", "grant", "A-2")[0] == 0
        world.wait(60)
        assert world.command("approvals", "grant", "A-1")[0] == 0
        world.wait(120)
        assert any("shop-queue-1 can write to its data" in each["text"] for _, each in world.messages)


def test_an_image_that_was_deployed_by_another_tag_and_rolled_back_does_not_return_as_an_update():
    with SimulatedWorld(single(COMPOSE, web := replace(WEB, released_by="follow"))) as world:
        world.start().registry.push(replace(web, released_by="hand"), Build(2))
        assert world.command("deploy", "web", f"localhost:5000/web:{Build(2).tag}")[0] == 0
        world.wait(400)
        world.registry.push(web, Build(2))
        assert world.command("rollback", "web")[0] == 0
        world.wait(900)
        assert [run.build.number for run in world.runs("web")] == [1]
        assert world.get("/updates")["items"][0]["reason"] == "2.0 was rolled back on web"


def test_a_fix_for_one_member_ends_no_incident_while_another_is_behind_its_job():
    story = application((3, "release", "web", 0, "crash"), job=True)
    with SimulatedWorld(story) as world:
        world.start().begin(story.events[0], Build(2, "crash"))
        world.wait(200)
        policy = json.loads((file := world.folder / "policy.yml").read_text())
        next(rule for rule in policy["rules"] if rule["kind"] == "deploy_service")["rate_limit"]["max"] = 1
        file.write_text(json.dumps(policy))
        world.begin(Event(0, "release", "web"), Build(3))
        world.wait(100)
        fix = next(each["available"] for each in world.get("/updates")["items"] if each["service"] == "web")
        code, output = world.command("deploy", "web", fix, "--break-glass", "--reason", "a story")
        assert code == 0, output
        for approval in world.get("/approvals?state=pending")["items"]:
            world.command("approvals", "grant", approval["id"])
        world.wait(600)
        assert [run.build.number for name in ("web", "queue") for run in world.runs(name)] == [3, 1]
        [incident] = world.get("/incidents?state=open")["items"]
        assert "a different version than queue" in incident["title"]


def test_the_rollback_of_a_rollout_that_has_stopped_for_a_snapshot_names_the_way_back():
    with SimulatedWorld(application(snapshot=True)) as world:
        world.start().begin(Event(0, "release", "web"), Build(2, "mute"))
        world.wait(200)
        code, output = world.command("rollback", "web", "--reason", "a story")
        assert (bool(code), "fleetwarden rollout abort web" in output) == (True, True), output


def test_the_fix_of_a_release_that_ran_without_being_ready_keeps_its_writes():
    result = outcome(application((3, "release", "web", 0, "mute"), (400, "release", "web", 0, "good"), snapshot=True))
    assert result.builds == [3]
    assert not any("restored its data" in each["text"] for each in result.messages)


def test_a_slow_start_survives_an_observation_that_overtakes_the_view_of_its_rollout():
    seen, awaited = {}, stepper._Steps._awaited

    def late(steps, container):
        earlier, seen[container.id] = seen.get(container.id, container), container
        return awaited(steps, earlier if container.health == "healthy" and earlier.alive else container)

    with patch.object(stepper._Steps, "_awaited", late):
        result = outcome(single(COMPOSE, APP, (3, "release", 0, "migrates")))
    assert (result.serving, result.actions) == (["migrates"], ["deploy"])


@pytest.mark.parametrize("member", ["web", "queue"])
def test_the_restore_after_an_abort_requires_approval_and_takes_every_member_back(member):
    events = (3, "release", "web", 0, "mute"), (90, "rollout", member, 0, "abort")
    events += (300, "vote", "web", 0, "grant"), (301, "vote", "queue", 0, "grant")
    result = outcome(application(*events, snapshot=True))
    assert (result.builds, result.actions.count("rollback")) == ([1], 2)


@pytest.mark.parametrize(
    ("statuses", "held_by"),
    [([None], "is in no volume"), ([None, 500], "did not list its changed files"), ([403], "")],
)
def test_a_failed_search_for_a_database_outside_volumes_is_not_taken_for_none(statuses, held_by):
    replies = [*(refusal(each, "no list") for each in statuses), [{"Path": "/app/db.sqlite3", "Kind": 1}]]
    with (
        patch.object(Compose, "get_containers_changes", side_effect=replies),
        SimulatedWorld(single(COMPOSE, replace(WEB, released_by="follow"))) as world,
    ):
        world.start().begin(Event(0, "release", "web"), Build(2))
        world.wait(200)
        assert [run.build.number for run in world.runs("web")] == [1 if held_by else 2]
        assert any(held_by in each["text"] for _, each in world.messages)


@pytest.mark.parametrize("at", [60, 350])
def test_a_rollback_whose_snapshot_was_pruned_is_not_offered(at):
    story = application((3, "release", "web", 0, "late"), (at, "volume_prune", "web"), snapshot=True)
    with SimulatedWorld(story) as world:
        history = History(story, world.start())
        assert history.play() == [], history.oracle.trace()
        [incident] = world.get("/incidents?state=open")["items"]
        assert "was removed" in world.get(f"/incidents/{incident['id']}")["next_steps"][0]["label"]
        code, output = world.command("rollback", "web", "--reason", "a story")
        assert (bool(code), "was removed" in output, world.get("/approvals?state=pending")["items"]) == (True, True, [])


@pytest.mark.parametrize(("needs", "mounts"), [("db", True), ("", True), ("", False)])
def test_a_snapshot_undoes_a_job_only_if_that_mounts_it_and_no_dependency_has_data(needs, mounts):
    story = application((3, "release", "web", 0, "crash"), job=True, snapshot=True)
    shapes = (replace(each, needs=needs, replicas=1 + (each.name == "web")) for each in story.shapes[1:])
    shapes, elsewhere = (replace(each, volume=mounts or not each.job) for each in shapes), bool(needs or not mounts)
    with SimulatedWorld(story := replace(story, shapes=(*[DB] * bool(needs), *shapes))) as world:
        history = History(story, world.start())
        assert history.play() == [], history.oracle.trace()
        assert any("had no copy" in each["text"] for _, each in world.messages) == elsewhere, history.oracle.trace()
        assert len(world.get("/incidents?state=open")["items"]) == elsewhere, history.oracle.trace()
        assert not any("data stays as the release left it" in each["text"] for _, each in world.messages)


@pytest.mark.parametrize(
    ("variable", "covered"),
    [("DATABASE_URL=/data/app.db", True), ("DATABASE_URL_FILE=/run/secrets/db", False), ("DB_HOST=/data/pg", False)],
)
def test_a_snapshot_does_not_cover_a_database_server_that_is_named_by_a_file(variable, covered):
    story = application((3, "release", "web", 0, "crash"), job=True, snapshot=True)
    story = replace(story, shapes=tuple(replace(each, needs="") for each in story.shapes[1:]))
    with patch.object(Compose, "environment", return_value=[variable]), SimulatedWorld(story) as world:
        world.start().begin(Event(0, "release", "web"), Build(2, "crash"))
        world.wait(600)
        assert (world.get("/incidents?state=open")["items"] == []) == covered


def test_a_release_that_has_run_while_no_plane_watched_is_not_restored_unasked():
    events = (3, "release", "web", 0, "late"), (50, "plane_outage", "", 100)
    story = application(*events, snapshot=True)
    with SimulatedWorld(story) as world:
        history = History(story, world.start())
        assert history.play() == [], history.oracle.trace()
        assert not any("restored its data" in each["text"] for _, each in world.messages), history.oracle.trace()
        assert any("Approve the rollback" in each["text"] for _, each in world.messages), history.oracle.trace()


@pytest.mark.parametrize("snapshot", [False, True])
def test_a_member_does_not_go_back_to_a_release_that_failed_on_another(snapshot):
    crashes = ((at, "crash_all", "web", 0, 1) for at in (130, 160, 700, 730))
    releases = ((at, "release", "web", 0, "good") for at in (3, 200))
    votes = ((800 + at, "vote", name, 0, "grant") for at, name in enumerate(("web", "queue")))
    events = sorted((*crashes, *releases, *votes, (420, "crash_all", "web", 0, 1), (450, "crash_all", "web", 0, 1)))
    assert outcome(application(*events, job=True, snapshot=snapshot)).builds == [1]


def test_an_application_goes_on_if_compose_is_slow_for_the_plane_that_takes_over_after_its_job():
    events = (3, "release", "web", 0, "migrates"), (60, "plane_outage", "", 45)
    check, slow = stepper.guards.check_containers, iter(range(3))

    def pending(request, *more):
        if request.target == "queue" and world.now() > began + 100 and next(slow, None) is not None:
            raise Refused("docker compose config has not answered yet", code="not_ready")
        return check(request, *more)

    with SimulatedWorld(story := application(*events, job=True)) as world:
        history, began = History(story, world.start()), world.now()
        world.enter_context(patch.object(stepper.guards, "check_containers", pending))
        assert history.play() == [], history.oracle.trace()
        assert [each["state"] for each in world.get("/actions?kind=deploy_service")["items"]] == ["succeeded"] * 2
        assert next(slow, None) is None
