"""The routes and the console's card of a rollout, over a real plane."""

import re
from contextlib import closing

import pytest
from starlette.testclient import TestClient

from tests.histories.protocol.stepped_site import SteppedSite

ROLLOUT = "/api/fleet/services/web/rollout"


@pytest.fixture
def site(tmp_path):
    with closing(SteppedSite(tmp_path)) as made:
        made.running(replicas=3, group="shop", rollout={"order": "start-first", "steps": [1]})
        made.declare("web", version="2")
        made.reaches("paused")
        yield made


def test_a_viewer_follows_a_rollout_and_only_an_operator_of_its_group_steers_it(site):
    viewer = site.client("viewer")
    shown = viewer.get(ROLLOUT).json()
    assert [shown[key] for key in ("state", "done", "version", "updated", "total")] == ["paused", False, "2", 1, 3]
    assert [(each["version"], each["ready"]) for each in shown["revisions"]] == [("2", 1), ("1", 2)]
    assert viewer.get(ROLLOUT, headers={"Authorization": ""}).status_code == 401
    for client in (viewer, site.client("approver"), site.client("operator:billing")):
        for command in ("pause", "resume", "promote", "abort"):
            assert client.post(f"{ROLLOUT}/{command}", json={}).status_code == 403
    assert viewer.get(ROLLOUT).json() == shown
    assert site.client("operator:shop").post(f"{ROLLOUT}/pause", json={"reason": "lunch"}).status_code == 200
    assert viewer.get(ROLLOUT).json()["commands"] == ["resume", "abort"]
    assert "lunch" in site.notices()[-1]


def test_a_command_that_is_malformed_or_does_not_apply_changes_nothing(site):
    operator, before = site.client("operator"), site.rollout()

    def refusal(command, **body):
        response = operator.post(f"{ROLLOUT}/{command}", json=body)
        return response.status_code, response.json()["code"]

    assert refusal("resume") == (409, "not_paused")
    assert {refusal("skip")[0], refusal("pause", full=True)[0], refusal("promote", full="yes")[0]} <= {400, 422}
    assert operator.post(ROLLOUT.replace("web", "wob") + "/abort", json={}).status_code == 404
    assert site.rollout() == before
    site.command("promote")
    site.reaches("watching")
    assert refusal("pause") == (409, "no_steps")
    site.reaches("succeeded", step=100)
    assert refusal("abort") == (409, "no_rollout")


def test_the_console_shows_the_progress_and_gives_its_buttons_to_operators(site, monkeypatch):
    def card(role):
        browser = TestClient(site.app, base_url="http://127.0.0.1:8800")
        browser.post("/login", data={"token": site.token(role)})
        return browser, re.search(r'id="rollout".*?</article>', browser.get("/services/web").text, re.DOTALL)[0]

    storm = "storm since 2026-12-26T15:47:24.114146Z: 3 of 6 services of the fleet are unhealthy"
    monkeypatch.setattr("fleetwarden.app.fleet.status.storm_warnings", lambda _: [storm])
    browser, shown = card("viewer")
    fleet = browser.get("/").text
    for text in (">2, 1<", "Rollout paused", "storm since"):
        assert text in fleet
    assert not re.search(r"\d\dT\d\d:", re.sub(r"<[^>]*>", "", fleet))
    assert "1 of 3 updated" in shown
    assert "<button" not in shown
    browser, shown = card("operator")
    assert re.findall(r'name="command" value="(\w+)"', shown) == ["pause", "promote", "abort"]
    kinds = re.findall(r"kind=(\w+)_service", browser.get("/services/web").text)
    assert set(kinds) == {"stop", "scale", "rollback"}
    form = {"form_secret": re.search(r'name="form_secret" value="([^"]+)"', shown)[1], "target": "web"}
    assert "is aborted" in browser.post("/page/rollout", data=form | {"command": "abort"}).text
    assert site.reaches("failed")["version"] == "2"
