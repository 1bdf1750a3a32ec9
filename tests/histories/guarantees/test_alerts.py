"""An alert is part of a service's state: in its views, its watches, the choice of its rollback and its incident."""

import json
from contextlib import contextmanager
from dataclasses import replace

import pytest

from tests.histories.guarantees.configuration import PLAYBOOK
from tests.histories.guarantees.simulated.monitoring import RUNBOOK, payload
from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.story import COMPOSE, SWARM, Event, Shape, single
from tests.histories.guarantees.world import Build

pytestmark = pytest.mark.slow
WEB = Shape("web", released_by="hand", rollout=(("roll_back_external", True),))
BAD, ALSO_BAD, CRASH, FIX = Build(2, "errors"), Build(3, "errors"), Build(4, "crash"), Build(5)


@contextmanager
def running(shape=WEB, platform=SWARM, **story):
    with SimulatedWorld(single(platform, shape, **story)) as world:
        yield world.start()


def release(world, build, *, wait_s):
    world.begin(Event(0, "outside_release", "web"), build)
    world.wait(wait_s)


def builds(world):
    return {run.build for run in world.runs("web")}


def pages(world):
    return [each["text"] for _, each in world.messages if each["severity"] == "critical"]


def resolves(world):
    return [each["summary"] for _, each in world.messages if each["resolved"]]


def watches(world):
    return [each["status"] for each in world.get("/watches")["items"]]


def test_every_view_names_a_firing_alert_until_it_resolves():
    with running() as world:
        world.send_alert(payload("web", "firing", began := world.now()))
        world.wait(20)
        view = world.get("/services/web")
        assert (view["status"], view["availability"], view["observed"]["status"]) == ("degraded", "alerting", "up")
        assert [(each["name"], each["state"]) for each in view["alerts"]] == [("HighErrorRate", "firing")]
        browser = world.browser()
        texts = [world.command("status")[1], world.command("explain", "web")[1]]
        for text in (*texts, browser.get("/services/web").text):
            assert "the alert HighErrorRate fires" in " ".join(text.split())
            assert "as declared" not in text
        assert "The alert HighErrorRate fires" in browser.get("/?state=degraded").text
        assert [RUNBOOK in text and "requests fail" in text for text in pages(world)] == [True]
        world.send_alert(payload("web", "resolved", began))
        view = world.get("/services/web")
        assert (view["status"], view["alerts"], world.get("/events?state=firing")["items"]) == ("up", [], [])


def test_a_release_is_verified_only_once_its_alert_has_resolved():
    with running() as world:
        release(world, FIX, wait_s=60)
        world.send_alert(payload("web", "firing", began := world.now()))
        world.wait(400)
        assert (watches(world), world.get("/services/web/rollout")["state"]) == (["unobserved"], "unverified")
        world.send_alert(payload("web", "resolved", began))
        world.wait(340)
        assert (watches(world), builds(world)) == (["success", "unobserved"], {FIX})


def test_an_update_under_an_alert_is_not_listed_as_updated():
    with running(Shape("web", released_by="follow"), COMPOSE) as world:
        world.begin(Event(0, "release", "web"), FIX)
        while not watches(world):
            world.wait(20)
        world.send_alert(payload("web", "firing", world.now()))
        world.wait(400)
        assert "not verified, alert fired" in world.command("updates")[1]


def test_an_alert_that_fired_before_a_release_does_not_count_against_it():
    with running() as world:
        world.send_alert(payload("web", "firing", world.now() - 600))
        release(world, FIX, wait_s=340)
        assert watches(world) == ["success"]


def test_a_failed_revision_that_returns_pages_keeps_its_incident_and_is_no_way_back():
    with running(monitoring="playbook") as world:
        release(world, BAD, wait_s=0)
        while builds(world) != {Build()} or not world.get("/actions")["items"]:
            world.wait(5)
        world.wait(5)
        release(world, BAD, wait_s=30)
        [page] = pages(world)
        assert "has applied it again" in page
        world.wait(400)
        [incident] = world.get("/incidents")["items"]
        assert (incident["state"], resolves(world), "success" in watches(world)) == ("open", [], False)
        assert ("HighErrorRate fires" in incident["title"], RUNBOOK in incident["cause"]) == (True, True)
        assert "the remedy was undone" in pages(world)[1]
        release(world, CRASH, wait_s=300)
        assert builds(world) == {Build()}


@pytest.mark.deep
def test_an_incident_stays_open_while_its_revision_is_watched_again():
    with running(replace(WEB, rollout=(), probed_by="", listens=True), COMPOSE) as world:
        world.begin(Event(0, "release", "web"), FIX)
        world.wait(400)
        release(world, BAD, wait_s=400)
        assert world.command("approvals", "grant", "A-1")[0] == 0
        world.wait(20)
        assert builds(world) == {FIX}
        release(world, BAD, wait_s=200)
        [incident] = world.get("/incidents")["items"]
        assert (resolves(world), "was applied again" in incident["title"]) == ([], True)


def test_a_rollback_passes_over_a_release_that_was_replaced_in_its_watch():
    with running(monitoring="playbook") as world:
        release(world, BAD, wait_s=25)
        release(world, ALSO_BAD, wait_s=200)
        assert (builds(world), len(world.get("/actions")["items"])) == ({Build()}, 1)
        decisions = str(world.get("/decisions")["items"])
        assert ("passes over a later, unverified release" in decisions, "the last to be" in decisions) == (True, False)


def test_a_persons_request_for_approval_says_that_an_alert_fires():
    with running(needs_approval=("restart",)) as world:
        world.send_alert(payload("web", "firing", world.now()))
        world.wait(20)
        world.command("restart", "web", "--reason", "it fails")
        world.wait(60)
        titles = [each.title for _, each in world.phone]
        assert "web is up, but the alert HighErrorRate fires. Approve the restart?" in titles


def test_a_release_that_answers_500_to_the_port_probe_is_not_up_and_has_not_passed_every_check():
    with running(Shape("web", probed_by="", listens=True), COMPOSE, needs_approval=("rollback",)) as world:
        world.begin(Event(0, "release", "web"), BAD)
        world.wait(400)
        [watch], view = world.get("/watches")["items"], world.get("/services/web")
        assert (watch["status"], watch["healthy"] < watch["looks"]) == ("failed", True)
        assert (view["status"], view["availability"]) == ("degraded", "not_answering")


@contextmanager
def awaiting_approval():
    """The rollback for an alert waits for approval. Yields the world, and the time at which the alert began."""
    with running(needs_approval=("rollback",)) as world:
        (world.folder / "playbooks.yml").write_text(json.dumps({"playbooks": [PLAYBOOK]}))
        release(world, BAD, wait_s=60)
        world.send_alert(payload("web", "firing", began := world.now()))
        world.wait(30)
        assert len(world.get("/approvals?state=pending")["items"]) == len(pages(world)) == 1
        yield world, began


def test_whoever_was_paged_for_an_approval_hears_that_its_alert_has_resolved():
    with awaiting_approval() as (world, began):
        world.send_alert(payload("web", "resolved", began))
        world.wait(30)
        [asked, closed] = [each for _, each in world.messages if each["kind"] == "alert"]
        assert (closed["key"], closed["resolved"]) == (asked["key"], True)
        assert "approval A-1 is no longer needed" in closed["summary"]
        assert world.get("/approvals?state=pending")["items"] == []


def expires_while_prometheus_is_down(world, began, monkeypatch):
    intake = world.plane.components.events
    monkeypatch.setattr(intake, "parts", replace(intake.parts, is_prometheus_down=lambda: True))
    world.send_alert(payload("web", "resolved", began))


def falls_silent(world, *_):
    world.clock.advance(12.5 * 3600)
    world.wait(30)
    assert len(world.get("/approvals?state=pending")["items"]) == 1
    world.clock.advance(3600)


@pytest.mark.parametrize("lose", [expires_while_prometheus_is_down, falls_silent])
def test_an_alert_that_is_lost_is_not_called_resolved(lose, monkeypatch):
    with awaiting_approval() as (world, began):
        lose(world, began, monkeypatch)
        world.wait(30)
        assert "its remedy is withdrawn: the alert has not been heard of since" in pages(world)[-1]
        assert (world.get("/approvals?state=pending")["items"], resolves(world)) == ([], [])
        assert [each["state"] for each in world.get("/services/web")["alerts"]] == ["unheard"]


def test_the_incident_of_an_alert_whose_series_has_vanished_stays_open_until_a_person_dismisses_the_alert():
    grafana = {"version": "1", "orgId": 1}
    with running() as world:
        (world.folder / "playbooks.yml").write_text(json.dumps({"playbooks": [PLAYBOOK | {"on": ["grafana"]}]}))
        release(world, BAD, wait_s=60)
        world.send_alert(payload("web", "firing", began := world.now()) | grafana)
        world.wait(60)
        world.send_alert(payload("web", "resolved", began, grafana_state_reason="MissingSeries") | grafana)
        world.wait(400)
        [incident] = world.get("/incidents?state=open")["items"]
        assert (builds(world), world.get("/events/E-1")["remediation_status"]) == ({Build()}, "failed")
        assert "nothing shows whether the remedy has helped" in pages(world)[0]
        assert incident["next_steps"][0]["command"].startswith("fleetwarden events dismiss web")
        assert world.command("events", "dismiss", "web", "--reason", "it serves")[0] == 0
        world.wait(60)
        assert (world.get("/incidents?state=open")["items"], world.get("/services/web")["alerts"]) == ([], [])
        assert world.command("events", "dismiss", "web", "--reason", "again")[0] != 0


def test_a_rollback_that_a_person_has_requested_is_withdrawn_once_a_fix_runs():
    with running(platform=COMPOSE, needs_approval=("rollback",)) as world:
        release(world, BAD, wait_s=60)
        world.command("rollback", "web", "--reason", "errors")
        assert len(world.get("/approvals?state=pending")["items"]) == 1
        release(world, FIX, wait_s=90)
        assert world.get("/approvals?state=pending")["items"] == []
        assert any("is withdrawn" in each["text"] for _, each in world.messages)
