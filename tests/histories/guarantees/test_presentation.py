"""The console, the CLI and the messages in the middle of a release, on the simulated engine."""

import json
import os
import re
from contextlib import contextmanager
from dataclasses import replace

import pytest
from msgspec import Raw, structs

from fleetwarden.adapters.notifications.channel import AppriseService
from fleetwarden.adapters.substrates.docker import diagnosis
from fleetwarden.adapters.substrates.docker.compose.compose_files import ComposeFiles, Declared
from fleetwarden.cli.context import Call
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.domain.fleet import InstanceStatus, ServiceStatus
from tests.histories.guarantees.simulated.compose import Compose
from tests.histories.guarantees.simulated.engine import Registry
from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.story import COMPOSE, Event, Shape, Story, single
from tests.histories.guarantees.test_examples import WEB, application
from tests.histories.guarantees.world import Build
from tests.web.console.world import User

pytestmark = pytest.mark.slow


@contextmanager
def released(story, behaviour, kind="release", schema=0):
    with SimulatedWorld(story) as world:
        user = User(world.start().plane)
        user.shows(user.http.post("/login", data={"token": os.environ["FLEET_TOKEN"]}))
        world.begin(Event(0, kind, "web"), Build(2, behaviour, schema))
        yield world, user


def until(world, condition):
    for _ in range(600):
        if found := condition():
            return found
        world.wait(1)
    return pytest.fail(str([each["text"] for _, each in world.messages]))


def message(world, words):
    return until(world, lambda: next((each for _, each in world.messages if words in each["text"]), None))


def test_a_release_does_not_run_while_its_job_does():
    with released(application(job=True), "migrates") as (world, user):
        until(world, lambda: any(each.number == 2 for each in world.jobs()))
        shown = user.open("/services/web")
        assert (re.findall(r"(\S+) Running ", shown), "2.0 Is being rolled out" in shown) == (["1.0"], True)
        assert world.command("rollout", "status", "web")[1].startswith("web 2.0: ")
        assert "a job may migrate it" in str(world.get("/decisions?target=web"))


def test_an_incident_that_only_a_person_can_close_has_its_button():
    with released(application(job=True), "crash") as (world, user):
        incident = message(world, "Try it")["incident"]
        user.open(f"/incidents/{incident}")
        user.press("Accept the current state")
        until(world, lambda: world.get(f"/incidents/{incident}")["state"] == "resolved")
        assert "1.0 runs again" in world.get(f"/incidents/{incident}")["title"]  # its data may have been restored


@pytest.mark.deep
def test_a_reverted_deploy_leads_to_its_own_outcome():
    with released(single(COMPOSE, replace(WEB, released_by="follow")), "crash") as (world, user):
        [incident] = until(world, lambda: [each for each in world.get("/incidents")["items"] if each["progress"]])
        assert incident["progress"] == "Its earlier revision is starting again"
        code, shown = world.command(*incident["next_steps"][0]["command"].split()[1:])
        assert (code, "crashed" in shown, "Open the deploy" in user.open("/")) == (0, True, True)
        history = user.open("/services/web").partition("Versions")[2]
        assert ("crashed during its start" in history, "; the old container" in history) == (True, False)
        until(world, lambda: "Apply any fix" in world.command("updates")[1])
        assert "Apply any fix" in user.open("/services/web")


def test_a_failed_release_is_named_although_the_last_observation_fell_into_its_revert(monkeypatch):
    def between_containers(collector):
        seen = last(collector)["web"]
        failed = tuple(structs.replace(each, status=InstanceStatus.DOWN, version="other") for each in seen.instances)
        return {"web": seen if seen.ready else structs.replace(seen, status=ServiceStatus.UNKNOWN, instances=failed)}

    last = ObservationCollector.last
    monkeypatch.setattr(ObservationCollector, "last", lambda self: last(self) and between_containers(self))
    with released(single(COMPOSE, replace(WEB, released_by="follow")), "crash") as (world, _):
        [found] = until(world, lambda: world.get("/incidents")["items"])
        incident = world.get(f"/incidents/{found['id']}")
        assert (bool(re.fullmatch(r"web \S+ failed", incident["title"])), incident["output"]) == (True, None), incident


@pytest.mark.deep
def test_a_service_page_does_not_link_to_itself_during_a_rollback():
    with released(single(COMPOSE, replace(WEB, released_by="follow")), "late") as (world, user):
        until(world, lambda: "Follow the rollback" in str(world.get("/incidents")))
        assert ["Open web" in user.open(page) for page in ("/", "/services/web")] == [True, False]


@pytest.mark.deep
def test_a_rollback_that_fails_leads_to_its_own_outcome():
    with released(single(COMPOSE, replace(WEB, released_by="hand")), "good") as (world, _):
        world.wait(60)
        world.begin(Event(0, "failing_starts", "web", 900, "crash"))
        command = message(world, "Its rollback has failed too")["command"]
        assert "rollback" in world.command(*command.split()[1:])[1]


def test_a_hang_in_a_wait_for_a_data_folder_offers_no_promotion_before_that_is_back():
    with released(single(COMPOSE, Shape("web", volume=True, bind=True, released_by="follow")), "good") as (world, _):
        world.begin(Event(0, "stray_data", "web", 900, "moved"))
        message(world, "the rollout waits")
        world.begin(Event(0, "hang", "web"))
        assert message(world, "folder back, and then promote")["command"] == "fleetwarden explain web"


def test_a_restored_revision_that_hangs_is_not_taken_for_the_failed_one():
    web = replace(WEB, released_by="hand", volume=True, rollout=(("snapshot", ()),))
    with released(single(COMPOSE, web), "crash") as (world, _):
        until(world, lambda: world.get("/quarantines")["items"])
        world.begin(Event(0, "recovery", "web", 0, 600))
        shown = until(world, lambda: [each for each in world.get("/incidents")["items"] if "left" in each["progress"]])
        assert shown[0]["progress"].startswith("Its earlier revision "), shown


def test_the_writes_at_stake_precede_every_way_to_approve_a_restore():
    with released(application(snapshot=True), "quits") as (world, user):
        page = message(world, "Approve the rollback")
        assert "Later writes are kept in a separate copy" in user.open("/").partition("Approve the rollback")[0]
        for shown in (page["text"], world.command("incidents", "show", page["incident"])[1]):
            assert "sets aside every write since" in shown.partition("Approve the rollback")[0], shown
        shown = world.command("approvals")[1]
        assert (shown.count("sets aside every write since"), "version 1.0" in shown) == (1, True), shown


@pytest.mark.deep
def test_the_rollback_of_a_healthy_release_offers_its_snapshot():
    web = replace(WEB, released_by="follow", volume=True, rollout=(("snapshot", ("/data",)),))
    with released(single(COMPOSE, web), "good") as (world, user):
        until(world, lambda: world.get("/watches?state=success")["items"])
        shown = user.open("/propose?kind=rollback_service&target=web")
        [offer] = re.findall(r"Risk it keeps data .*? fleetwarden (snapshots restore web \w+)", shown)
        assert offer in " ".join(world.command("rollback", "web")[1].split())
        assert world.command(*offer.split())[0] == 0
        until(world, lambda: [each.build.number for each in world.runs("web") if each.ready] == [1])
        assert re.findall(r"before a \w+ +(\S+)", world.command("snapshots", "list", "web")[1]) == ["2.0", "1.0"]
        until(world, lambda: not world.get("/approvals?state=pending")["items"])


@pytest.mark.parametrize("build", [1, pytest.param(2, marks=pytest.mark.deep)])
def test_an_approved_rollback_that_hangs_on_later_data_can_be_aborted_and_followed_by_a_restore(build):
    web = replace(WEB, released_by="follow", volume=True, rollout=(("snapshot", ("/data",)),))
    with released(single(COMPOSE, web), "good") as (world, user):
        until(world, lambda: world.get("/watches?state=success")["items"])
        world.begin(hang := Event(0, "failing_starts", "web", 900, "mute"))
        world.command("rollback", "web")
        world.command("approvals", "grant", "A-1")
        user.open(f"/incidents/{message(world, 'abort the rollback')['incident']}")
        world.end(hang)
        user.press("Abort the rollout")
        if build == 1:
            until(world, lambda: not world.get("/actions?state=running")["items"])
            _before_rollback, copy = world.get("/services/web/snapshots")["items"]
            assert (ran := world.command("snapshots", "restore", "web", copy["id"]))[0] == 0, ran
        until(world, lambda: [each.build.number for each in world.runs("web") if each.ready] == [build])


def test_a_restore_that_is_undone_brings_back_the_job_and_the_need_for_approval():
    story = application(job=True, snapshot=True)
    with released(replace(story, shapes=story.shapes[:-1]), "migrates") as (world, _):
        until(world, lambda: world.get("/watches?state=success")["items"])
        for build in (1, 2):
            world.command("snapshots", "restore", "web", world.get("/services/web/snapshots")["items"][0]["id"])
            world.wait(120)
            assert [each.number for name in ("web", "migrate") for each in world.installed(name)] == [build] * 2
        assert "may have migrated" in " ".join(world.command("rollback", "web", "1.0")[1].split())


def test_an_update_that_never_serves_is_aborted_from_its_incident():
    with released(single(COMPOSE, replace(WEB, released_by="follow", volume=True)), "mute") as (world, user):
        user.open(f"/incidents/{message(world, 'Its new version 2.0 has not')['incident']}")
        user.press("Abort the rollout")
        until(world, lambda: [each.build.number for each in world.runs("web") if each.ready] == [1])


def test_the_link_of_an_outdated_approval_leads_to_its_successor():
    story = single(COMPOSE, replace(WEB, released_by="follow"), needs_approval=("deploy",))
    with released(story, "good") as (world, user):
        message(world, "(A-1)")
        world.begin(Event(0, "release", "web"), Build(3))
        message(world, "(A-2)")
        ended, _, pending = user.open("/approvals?id=A-1").partition("Pending now")
        assert "Deploy web 2.0: superseded it is no longer the newest image" in ended
        assert re.match(r" Deploy web 3.0\? .* Reject Approve ", pending), pending
        assert "it is no longer the newest image" in user.open("/records/A-1")
        assert all("There is no such request" in user.open(f"/approvals?id={each}") for each in ("A-9", "typo"))


@pytest.mark.deep
def test_a_rollback_takes_the_short_name_of_an_image_without_a_version_label(monkeypatch):
    labelled = Registry.image
    monkeypatch.setattr(Registry, "image", lambda *words: structs.replace(labelled(*words), version=""))
    with released(single(COMPOSE, replace(WEB, released_by="follow")), "good") as (world, _):
        until(world, lambda: world.get("/watches?state=success")["items"])
        assert (ran := world.command("rollback", "web", "web:latest"))[0] == 0, ran
        until(world, lambda: [each.build.number for each in world.runs("web") if each.ready] == [1])


@pytest.mark.deep
def test_commands_show_and_take_short_names():
    with released(single(COMPOSE, replace(WEB, released_by="follow")), "good") as (world, user):
        until(world, lambda: world.get("/watches?state=success")["items"])
        for words in (["updates"], ["explain", "web"], ["versions", "web"]):
            shown = world.command(*words)[1].partition("NAME")[0]
            assert (" 2.0" in shown, "@" in shown) == (True, False), shown
        shown = user.open("/services/web")
        assert "the tag 1.0" not in shown
        assert re.search(r" 1\.0 Found running .* Roll back…", shown), shown
        assert ["move the tag" in str(each) for each in (user.page, world.get("/journal"))] == [False, True]
        assert world.command("rollback", "web", "1.0")[0] == 0
        until(world, lambda: [each.build.number for each in world.runs("web") if each.ready] == [1])
        world.wait(20)
        shown = world.command("deploy", "web", "2.0")[1]
        assert ("version 2.0" in shown, "sha256" in shown) == (True, False), shown


@pytest.mark.deep
def test_a_version_has_its_name_before_the_first_update_and_after_compose_up(monkeypatch):
    def labelled(engine, name, *_, inspect=Compose.get_images_json):
        image = inspect(engine, name)
        if name:
            image["Config"]["Labels"] = {
                "org.opencontainers.image.version": engine.registry.image("", image["Id"]).version
            }
        return image

    monkeypatch.setattr(Compose, "get_images_json", labelled)
    with SimulatedWorld(single(COMPOSE, replace(WEB, released_by="follow"))) as world:
        assert list(world.start().get("/services/web")["version_names"].values()) == ["1.0"]
        world.begin(Event(0, "outside_release", "web"), Build(2))
        world.wait(40)
        assert list(world.get("/services/web")["version_names"].values()) == ["2.0"]


@pytest.mark.deep
@pytest.mark.parametrize(
    ("labelled", "old", "new"),
    [(True, "1.0", "2.0"), (False, r"latest \(as of [\d-]+\)", r"latest \(as of [\d :-]+ UTC\)")],
    ids=["with labels", "without"],
)
def test_images_under_one_tag_have_names_of_their_own(monkeypatch, labelled, old, new):
    def create(engine, name, body, query, original=Compose.post_containers_create):
        version = engine.registry.image("", engine.image_id(body["Image"])).version
        body["Labels"]["org.opencontainers.image.version"] = version * labelled
        return original(engine, name, body, query)

    monkeypatch.setattr(Compose, "post_containers_create", create)
    with released(single(COMPOSE, replace(WEB, released_by="follow")), "crash", "outside_release") as (world, user):
        world.managed.registry.available = False  # so only the containers have labels
        page = message(world, "Approve the rollback")
        assert re.match(rf"web {new}\w* failed.* rollback to (web:)?{old}", page["text"]), page
        assert re.match(f"web {new}", world.command("rollout", "status", "web")[1])
        assert world.command(*(["rollback", "web", old] if labelled else page["command"].split()[1:]))[0] == 0
        assert re.search(rf"{new}\w* failed and (web:)?{old}\w* runs again", message(world, "Resolved")["text"])
        assert re.search(rf"{old}\w* Running .*{new}\w* Released by another", user.open("/services/web"), re.DOTALL)


def test_each_rollback_of_a_pulled_image_moves_its_tag_back():
    with SimulatedWorld(single(COMPOSE, replace(WEB, released_by="follow"))) as world:
        good = world.start().managed.of("web")[0].image
        for _ in range(2):
            world.begin(Event(0, "outside_release", "web"), Build(2, "crash"))
            [approval] = until(world, lambda: world.get("/approvals?state=pending")["items"])
            world.command("approvals", "grant", approval["id"])
            until(world, lambda: world.managed.tags["localhost:5000/web:latest"] == good)


def test_a_crash_during_the_watch_of_a_good_release_is_not_blamed_on_that_one():
    db, web, migrate, _ = (story := application(job=True)).shapes
    shapes = (db, replace(web, released_by="hand"), replace(migrate, released_by="hand"))
    with released(replace(story, shapes=shapes), "good") as (world, _):
        until(world, lambda: world.get("/watches")["items"])
        world.wait(20)
        world.begin(Event(0, "release", "web"), Build(3, "crash"))
        [incident] = until(world, lambda: world.get("/incidents")["items"])
        assert re.match(r"web \S*3\S* failed", incident["title"]), incident


def test_the_output_of_a_late_crash_outlasts_its_rollback(monkeypatch):
    def logs(engine, name, *_):
        failed = engine.registry.images[engine._named(name).image][1].number == 2
        return Raw(b"FATAL: no workers\n" * failed + b"listening again")

    monkeypatch.setattr(Compose, "get_containers_logs", logs)
    with released(single(COMPOSE, replace(WEB, released_by="follow")), "good") as (world, _):
        until(world, lambda: world.get("/watches")["items"])
        world.wait(40)
        world.begin(Event(0, "crash_all", "web", 0, 1))
        assert message(world, "Last output")["output"] == "FATAL: no workers"
        assert message(world, "Last output")["command"] == "fleetwarden rollout status web"
        assert world.get(f"/incidents/{message(world, 'runs again')['incident']}")["output"]["lines"]


def test_a_failure_after_an_accepted_release_does_not_name_it():
    with released(application(job=True), "crash") as (world, _):
        path = f"/incidents/{message(world, 'Try it')['incident']}"
        world.command("rollout", "accept", "web")
        until(world, lambda: world.get(path)["state"] == "recovering")
        world.begin(Event(0, "failing_starts", "web", 100, "crash"))
        until(world, lambda: world.get(path)["state"] == "open")
        assert ("2.0" in world.get(path)["title"], world.get(path)["kind"]) == (False, "down")


def test_a_request_for_approval_has_one_reason():
    with released(single(COMPOSE, replace(WEB, released_by="follow"), needs_approval=("deploy",)), "good") as (
        world,
        _,
    ):
        expected = "web: the deploy of 2.0 waits for approval: a new image is available (1.0 → 2.0) (A-1)"
        assert message(world, "waits for approval")["summary"] == expected


@contextmanager
def with_targets(story, monkeypatch):
    """`phone` is quiet by its destination, and `low` is sent no incident."""
    monkeypatch.setattr(AppriseService, "send", lambda *_: None)
    url = {"url": "gotify://127.0.0.1:9/token"}
    targets = {"loud": url | {"quiet": False}, "phone": url, "low": url}
    routes = [{"to": ["loud", "phone"]}, {"to": ["low"], "severity": ["warning"]}]
    with SimulatedWorld(story) as world:
        (world.start().folder / "notify.yml").write_text(json.dumps({"targets": targets, "routes": routes}))
        world.wait(40)
        yield world


def delivery_states(world, kind):
    world.wait(40)
    return {each["target"]: each["state"] for each in world.get("/messages")["items"] if each["route_kind"] == kind}


def test_a_phone_hears_of_a_verdict_only_if_no_incident_will_tell_it(monkeypatch):
    with with_targets(single(COMPOSE, replace(WEB, released_by="hand")), monkeypatch) as world:
        world.begin(Event(0, "release", "web"), Build(2, "crash"))
        until(world, lambda: world.get("/quarantines")["items"])
        assert delivery_states(world, "watch") == {"loud": "delivered", "low": "delivered"}


@pytest.mark.deep
def test_a_phone_gets_no_second_message_about_a_storm(monkeypatch):
    shapes = tuple(Shape(name, restart_policy=False) for name in ("web", "queue", "worker", "cache"))
    with with_targets(Story(COMPOSE, shapes, ()), monkeypatch) as world:
        for shape in shapes:
            world.begin(Event(0, "failing_starts", shape.name, 400))
        until(world, lambda: any(each["kind"] == "storm" for each in world.get("/incidents")["items"]))
        assert delivery_states(world, "storm") == {"loud": "delivered", "low": "delivered"}


@pytest.mark.deep
@pytest.mark.parametrize("lasts_s", [12, 100])
def test_a_quiet_target_gets_no_warning_about_a_short_stop_by_hand(monkeypatch, lasts_s):
    with with_targets(single(COMPOSE, replace(WEB, released_by="hand")), monkeypatch) as world:
        world.begin(stop := Event(0, "stop", "web", lasts_s))
        world.wait(lasts_s)
        world.end(stop)
        assert delivery_states(world, "drift") == {"loud": "delivered"}


@pytest.mark.deep
def test_a_quiet_target_gets_no_message_of_its_own_about_a_missing_verdict(monkeypatch):
    with with_targets(single(COMPOSE, replace(WEB, released_by="hand")), monkeypatch) as world:
        world.begin(Event(0, "release", "web"), Build(2, "good"))
        world.wait(100)
        world.begin(Event(0, "disconnect", "web", 900))
        world.wait(300)
        assert delivery_states(world, "watch") == {"loud": "delivered"}


@pytest.mark.deep
def test_a_later_page_of_a_storm_omits_the_cause_of_a_service_that_has_recovered():
    shapes = tuple(Shape(name) for name in ("cache", "queue", "web", "worker"))
    with SimulatedWorld(Story(COMPOSE, shapes, ())) as world:
        *first, last = (Event(0, "disconnect", shape.name, 900) for shape in shapes)
        world.start()
        for each in first:
            world.begin(each)
        assert message(world, "Storm: ")["cause"].startswith("cache: ")
        world.end(first[0])
        world.begin(last)
        assert "cache" not in message(world, "New in this incident: worker")["text"]


def local_doctor(world, monkeypatch):
    monkeypatch.setattr(ComposeFiles, "declared", lambda *_, **__: Declared(image="web:0.9"))
    monkeypatch.setattr(diagnosis, "_has_changed_tag", lambda *_: True)  # as on a version track
    monkeypatch.setattr(Call, "names_a_plane", False)  # as on the plane's own host
    monkeypatch.setattr(Call, "remote_if_ready", lambda _: world)
    return lambda: world.command("doctor", "--config", str(world.folder))[1]


def test_doctor_names_an_incident_and_does_not_advise_keeping_its_release(monkeypatch):
    story = single(COMPOSE, replace(WEB, released_by="follow"), needs_approval=("rollback",))
    with released(story, "good") as (world, user):
        until(world, lambda: world.get("/watches")["items"])
        doctor = local_doctor(world, monkeypatch)
        assert "once it has passed its watch" in doctor()
        user.open("/services/web")
        user.press("Abort")
        message(world, "Approve the rollback")
        shown = doctor()
        texts = ("once it has passed its watch", "incidents show INC-1", "web runs 2.0, which is in quarantine (Q-1)")
        assert [each in shown for each in texts] == [False, True, True], shown


@pytest.mark.deep
def test_doctor_does_not_advise_keeping_a_release_that_fails_after_its_watch(monkeypatch):
    with released(single(COMPOSE, replace(WEB, released_by="follow")), "good") as (world, _):
        until(world, lambda: any(each["status"] != "running" for each in world.get("/watches")["items"]))
        doctor = local_doctor(world, monkeypatch)
        assert "once it has passed its watch" in doctor()
        world.begin(Event(0, "failing_starts", "web", 3600, "late"))
        until(world, lambda: world.get("/incidents")["items"] and any(each.ready for each in world.runs("web")))
        assert [each in doctor() for each in ("once it has passed its watch", "incidents show INC-1")] == [False, True]


@pytest.mark.deep
@pytest.mark.parametrize(("restart_policy", "run_s"), [(True, 60), (True, 400), (False, 60)])
def test_doctor_does_not_advise_keeping_a_release_between_its_crashes(monkeypatch, restart_policy, run_s):
    monkeypatch.setattr(Compose, "get_containers_logs", lambda *_: Raw(b"panic: no lease\nstarting"))
    web = replace(WEB, released_by="follow", restart_policy=restart_policy)
    with released(single(COMPOSE, web), "good") as (world, _):
        until(world, lambda: world.get("/watches?state=success")["items"])
        for _ in range(7):
            world.begin(Event(0, "crash_all", "web", 0, 1))
            world.wait(run_s)
        until(world, lambda: any(each.ready for each in world.runs("web")))
        world.wait(20)
        shown = local_doctor(world, monkeypatch)()
        assert ("stayed healthy" in shown, "failed repeatedly" in shown) == (False, run_s == 60), shown
        if restart_policy and run_s == 60:
            assert message(world, "crash loop")["output"] == "panic: no lease"
