"""What a quiet target hears of each ordinary story, on the simulated engine."""

from contextlib import contextmanager
from dataclasses import replace

import pytest

from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.controllers.notifications.records import StoredRecords
from fleetwarden.domain.messages import review
from tests.histories.guarantees import configuration
from tests.histories.guarantees.simulated.compose import Compose
from tests.histories.guarantees.simulated.engine import refusal
from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.story import COMPOSE, Event, Shape, Story
from tests.histories.guarantees.test_examples import application
from tests.histories.guarantees.world import Build

WEB = Shape("web", released_by="follow")
THREE = tuple(replace(WEB, name=name) for name in ("web", "queue", "worker"))


@contextmanager
def running(*shapes, story=None, phone=(), **policy):
    with SimulatedWorld(story or Story(COMPOSE, shapes, (), **policy)) as world:
        world.phone_options.update(phone)
        world.start().phone.clear()  # of the first message, which says what is protected
        yield world
        assert [each["exception"] for each in world.logs if "exception" in each] == []


def release(world, behaviour, *names, number=2):
    for name in names or ["web"]:
        world.begin(Event(0, "release", name), Build(number, behaviour))


@contextmanager
def during(world, kind, *names):
    events = [Event(0, kind, name, lasts_s=1) for name in names or [""]]
    for event in events:
        world.begin(event, None)
    yield
    for event in events:
        world.end(event)


def approve(world):
    """Let a fix start on data that has not been restored."""
    world.wait(120)
    [fix] = [each for each in world.get("/approvals?state=pending")["items"] if each["kind"] == "deploy_service"]
    assert world.command("approvals", "grant", fix["id"], "--reason", "a story")[0] == 0


def heard(world, seconds=900):
    world.wait(seconds)
    return [(message.priority, message.title) for _, message in world.phone]


def body(world, index=-1):
    return world.phone[index][1].body


def test_the_good_updates_of_a_poll_are_one_report_which_survives_a_restart():
    with running(*THREE) as world:
        release(world, "good", "web", "queue", "worker")
        assert heard(world, 200) == []
        with during(world, "plane_outage"):
            world.wait(5)
        assert heard(world) == [("low", "3 updated")]
        assert "web 1.0 → 2.0" in body(world).splitlines()
        assert sum("is done" in each["text"] for _, each in world.messages) == 3


def test_an_available_version_is_offered_once_with_its_command(monkeypatch):
    entry = configuration.entry
    notify_only = {"follow": {"track": "digest", "interval_s": 60, "notify_only": True}}
    monkeypatch.setattr(configuration, "entry", lambda *given, **more: entry(*given, **more) | notify_only)
    with running(WEB) as world:
        release(world, "good")
        assert heard(world) == [("low", "web: 2.0 is available")]
        assert "web 1.0 → 2.0 is available (fleetwarden updates deploy web)" in body(world)
        release(world, "slow")  # another image of the same version
        assert (len(heard(world)), len(world.messages)) == (1, 2)


def test_a_daily_report_waits_for_its_time():
    with running(WEB, phone={"report_at": "08:30"}) as world:  # the story begins at 08:00
        release(world, "good")
        assert heard(world, 1500) == []
        assert heard(world, 400) == [("low", "web is updated to 2.0")]


@pytest.mark.deep
def test_a_daily_report_leaves_out_an_update_that_was_rolled_back_meanwhile():
    with running(*THREE[:2], phone={"report_at": "08:30"}) as world:
        release(world, "good", "web", "queue")
        world.wait(900)
        assert world.command("rollback", "queue", "--reason", "a story")[0] == 0
        assert heard(world, 1000) == [("low", "web is updated to 2.0")]


@pytest.mark.parametrize("behaviour", ["crash", "late"])
def test_a_bad_update_that_is_undone_is_one_message_after_its_outcome(behaviour):
    with running(WEB) as world:
        release(world, behaviour)
        assert heard(world) == [("normal", "web is back up on 1.0, after 2.0 failed")]
        assert all(part in body(world) for part in ("the last line", "2.0 will not be tried again"))


@pytest.mark.slow
def test_a_fix_that_overtakes_a_restore_says_that_the_data_was_not_restored():
    with running(story=application(snapshot=True)) as world:
        release(world, "late")
        heard(world, 250)
        release(world, "good", number=3)
        approve(world)
        [resolve] = [
            index for index, (_, title) in enumerate(heard(world)) if "is up on 3.0, after 2.0 failed" in title
        ]
        assert "data is as the failed release left it" in body(world, resolve)
        assert "failed, then replaced" in world.command("updates")[1]
        before_failure = world.copies("web")[-1]
        for number in (4, 5):
            release(world, "good", number=number)
            world.wait(900)
        assert (len(world.copies("web")), world.copies("web")[-1]) == (3, before_failure)


def test_a_deploy_that_fails_after_a_rollback_is_not_blamed_on_that_rollback(monkeypatch):
    failures, facts_of = [], StoredRecords.facts_of

    def recording(records, incident):
        facts = facts_of(records, incident)
        failures.append(facts.failed)
        return facts

    with running(WEB) as world:
        release(world, "late")
        heard(world)
        monkeypatch.setattr(StoredRecords, "facts_of", recording)
        release(world, "crash", number=3)
        assert heard(world)[-1] == ("normal", "web is back up on 1.0, after 3.0 failed")
    assert {each.running_has_served for each in failures if each and each.version == "3.0"} == {False}


@pytest.mark.deep
def test_the_page_for_an_old_version_that_fails_on_data_without_a_copy_quotes_both_errors(monkeypatch):
    def logs(engine, name, *_):
        return f"FATAL: error of build {engine._named(name).process.build.number}"

    monkeypatch.setattr(Compose, "get_containers_logs", logs)
    database = "DATABASE_URL=postgres://elsewhere/app"
    with running(replace(WEB, volume=True, database=database, rollout=(("snapshot", ("/data",)),))) as world:
        release(world, "crash")
        while all(run.build.number == 1 for run in world.runs("web")):
            world.wait(1)
        with during(world, "failing_starts", "web"):
            assert heard(world, 400) == [
                ("high", "web is down: 2.0 failed, and 1.0 may not fit the data. Action needed"),
                ("normal", "web is down: 2.0 failed, and 1.0 fails too on its data. Action needed"),
            ]
        for words in ("error of build 2", "error of build 1", "had no copy"):
            assert words in body(world), body(world)
        assert ("equalled" in body(world), body(world).count("had no copy")) == (False, 1), body(world)
        priority, title = heard(world, 900)[-1]
        assert (priority, title.startswith("web is up, but 2.0 failed")) == ("normal", True), title


@pytest.mark.deep
def test_an_outage_of_a_registry_is_one_message():
    with running(*THREE) as world, during(world, "registry_outage"):
        [(_, title)] = heard(world, 3600)
        assert all(name in title for name in ("web", "queue", "worker", "cannot be checked"))


def test_a_target_without_output_gets_none():
    with running(WEB, phone={"output": False}) as world:
        release(world, "crash")
        assert (len(heard(world)), "the last line" in body(world)) == (1, False)


def test_a_restore_is_one_page_that_says_what_happens_to_the_data_and_one_resolve():
    with running(replace(WEB, volume=True, rollout=(("snapshot", ()),))) as world:
        release(world, "late")
        [(priority, title)] = heard(world, 250)  # before its crashes become an outage, which pages again
        assert (priority, title.endswith("2.0 failed. Go back to 1.0?")) == ("high", True)
        assert "The data of web returns to 08:0" in body(world)
        assert world.command("approvals", "grant", "A-1", "--reason", "a story")[0] == 0
        [_, (priority, title)] = heard(world)
        assert (priority, "is back up on 1.0" in title, "restored its data" in body(world)) == ("normal", True, True)
        assert world.phone[0][1].key == world.phone[1][1].key


def test_an_approval_is_one_message_although_it_expires_and_is_requested_again():
    with running(WEB, needs_approval=("deploy",)) as world:
        release(world, "good")
        world.wait(200)
        for _ in range(4):  # the reminder, the expiry, and a day until the next request
            with during(world, "plane_outage"):
                world.clock.advance(23.5 * 3600)
            world.wait(200)
        assert len(world.get("/approvals?state=pending")["items"]) == 1 < len(world.get("/approvals")["items"])
        assert heard(world, 60) == [("normal", "web is up. Update to 2.0?")]


@pytest.mark.deep
def test_repairs_are_lines_of_a_report_until_they_are_one_warning():
    with running(WEB) as world:
        for _ in range(5):
            world.begin(Event(0, "hang", "web"), None)
            world.wait(700)
        repaired = ("low", "web was restarted")
        assert heard(world) == [repaired, repaired, ("normal", "web has needed 3 restarts within a day (it is up)")]


def test_the_restart_of_a_hung_database_is_a_line_of_a_report():
    with running(replace(WEB, volume=True)) as world:
        world.begin(Event(0, "hang", "web"), None)
        assert heard(world, 700) == [("low", "web was restarted")]


def test_an_outage_is_one_page_and_one_resolve():
    with running(WEB) as world:
        with during(world, "failing_starts", "web"):
            [(priority, title)] = heard(world, 600)
        assert (priority, title.startswith("web is down")) == ("high", True)
        assert heard(world)[1:] == [("normal", "web is up again")]


def test_a_service_that_is_only_unobserved_is_not_called_down():
    with running(WEB) as world, during(world, "engine_outage"):
        assert ("high", "web cannot be observed, and may be down. Action needed") in heard(world, 300)


@pytest.mark.parametrize(
    ("answers_for_s", "status", "paged_by"), [(900, None, (280, 360)), (100, None, (110, 180)), (900, 403, (40, 100))]
)
def test_a_late_observation_is_paged_later_while_the_engine_answers_other_calls(
    monkeypatch, answers_for_s, status, paged_by
):
    with running(*THREE) as world:
        answers_until = world.now() + answers_for_s

        def read_too_slowly(_, endpoint, *__):
            if world.now() < answers_until:
                endpoint.engine.on_answer()
            raise refusal(status, "timed out")

        monkeypatch.setattr(DockerFleetObserver, "_containers", read_too_slowly)
        assert heard(world, paged_by[0]) == []
        page = ("high", "queue, web and worker cannot be observed, and may be down. Action needed")
        assert heard(world, paged_by[1] - paged_by[0]) == [page]


def test_a_change_of_a_person_that_works_is_silent():
    with running(Shape("web", released_by="hand"), replace(WEB, name="queue")) as world:
        release(world, "good")
        world.begin(Event(0, "edit", "queue"), None)
        world.wait(400)
        assert world.command("rollback", "web", "--reason", "a story")[0] == 0
        assert (heard(world), bool(world.messages)) == ([], True)


def test_a_rollback_by_a_person_is_not_followed_by_an_offer_of_the_same_version():
    with running(WEB) as world:
        release(world, "good")
        world.wait(600)
        assert world.command("rollback", "web", "--reason", "a story")[0] == 0
        assert heard(world) == [("low", "web is updated to 2.0")]


@pytest.mark.deep
def test_stops_by_hand_are_silent_for_an_hour_and_then_one_message_without_a_command():
    with running(*THREE) as world:
        with during(world, "stop", "web", "queue", "worker"):
            world.wait(90)
        assert heard(world, 300) == []
        with during(world, "stop", "web", "queue"):
            assert heard(world, 3500) == []
            assert heard(world, 400) == [("low", "queue and web are still stopped by hand. No action needed")]
        assert ("adopt" in body(world), len(heard(world, 300))) == (False, 1)


def test_an_agenda_that_would_not_fit_the_store_is_told_at_once(monkeypatch):
    monkeypatch.setattr(review, "AGENDA_BYTES_MAX", 10)
    with running(WEB, phone={"report_at": "07:00"}) as world:
        release(world, "good")
        assert heard(world, 200) == [("low", "web is updated to 2.0")]


@pytest.mark.deep
def test_a_report_names_the_restarts_around_a_gap_in_the_observations():
    with running(WEB) as world:
        world.begin(Event(0, "hang", "web"), None)
        world.wait(120)
        with during(world, "engine_outage"):
            world.wait(170)
        assert ("low", "web was restarted") in heard(world)


@pytest.mark.parametrize("keeps_observation", [True, False])
def test_a_resolve_does_not_call_a_service_up_that_has_gone_out_of_sight(keeps_observation, monkeypatch):
    with running(WEB) as world:
        with during(world, "failing_starts", "web"):
            world.wait(100)
        while world.get("/incidents")["items"][0]["state"] != "recovering":
            world.wait(5)
        if not keeps_observation:  # as when the observer itself fails
            router = world.plane.components.notifications.router
            monkeypatch.setattr(router, "_surroundings", router._surroundings._replace(seen=lambda _: None))
            monkeypatch.setattr(StoredRecords, "faults", {})
        with during(world, "engine_outage"):
            assert heard(world, 50)[-1] == ("normal", "web had recovered, but is not seen to serve now")


def test_the_outcome_of_a_failed_update_waits_for_an_observation(monkeypatch):
    with running(WEB) as world:
        release(world, "crash")
        while not world.get("/incidents")["items"]:
            world.wait(1)
        router = world.plane.components.notifications.router
        with monkeypatch.context() as patch:  # as when each observation takes too long
            patch.setattr(router, "_surroundings", router._surroundings._replace(seen=lambda _: None))
            while not world.get("/incidents?state=resolved")["items"]:
                world.wait(5)
            assert heard(world, 30) == []
        assert heard(world, 60) == [("normal", "web is back up on 1.0, after 2.0 failed")]


def test_many_updates_with_one_reason_share_a_line():
    names = [f"s{number}" for number in range(7)]
    with running(*(replace(WEB, name=name) for name in names)) as world:
        world.command("freeze", "on", "--reason", "an audit")
        release(world, "good", *names)
        heard(world, 400)
        for shown in (body(world), world.command("updates")[1]):
            assert (shown.count("an audit"), "s0, s1, s2 and 4 more" in shown) == (1, True), shown
