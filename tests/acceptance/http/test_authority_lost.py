"""The store does not answer: every route says so, and none answers as if there were nothing."""

import itertools

import pytest

from fleetwarden.app.auth.identity import Role
from fleetwarden.web.console import pages
from tests.acceptance.http.test_roles import MATRIX, address
from tests.acceptance.http.world import ApiSite


@pytest.mark.parametrize("topic", ["approvals", "decisions", "executions", "actions", "work", "journal", "recover"])
@pytest.mark.parametrize("reads_before", [0, 1], ids=["at once", "after the token was read"])
def test_a_list_that_cannot_be_read_is_a_503_and_never_empty(world: ApiSite, topic: str, reads_before: int) -> None:
    world.ask_for_restart()
    world.store.breaks_after(reads_before)
    answer = world.client().get(f"/{topic}")
    assert answer.status_code == 503
    assert answer.json()["code"] == "store_unavailable"
    assert "items" not in answer.json()
    assert int(answer.headers["retry-after"]) > 0


def test_every_authenticated_route_is_a_503(world: ApiSite) -> None:
    client = world.client()
    world.store.breaks_after(0)
    for (method, path), (_, body) in MATRIX.items():
        assert client.request(method, address(path), json=body).status_code == 503, f"{method} {path}"


def test_a_change_that_is_not_committed_is_a_503_and_has_not_happened(world: ApiSite) -> None:
    job_id = world.ask_for_restart()
    for path, body in (
        ("/approvals/grant", {"job_id": job_id, "decision": "approved"}),
        ("/freeze", {"on": True}),
        ("/tokens", {"name": "fresh", "roles": ["viewer"]}),
        ("/shutdown", {"services": False}),
    ):
        world.store.breaks_after(1)
        assert world.client().post(path, json=body).status_code == 503, path
    world.store.breaks_after(None)
    client = world.client()
    assert client.get(f"/approvals/{job_id}").json()["status"] == "pending"
    assert client.get("/freeze").json()["frozen"] is False
    assert "fresh" not in client.get("/tokens").text
    assert not world.ended.is_set()


CONSOLE_PAGES = {
    "/": ["/"],
    "/services/{name}": ["/services/web"],
    "/services/{name}/logs": ["/services/web/logs"],
    "/propose": ["/propose?kind=restart_service&target=web"],
    "/services/{name}/logs/download": ["/services/web/logs/download"],
    "/incidents": ["/incidents"],
    "/incidents/{id}": ["/incidents/INC-1"],
    "/incidents/{id}/markdown": ["/incidents/INC-1/markdown"],
    "/approvals": ["/approvals"],
    "/activity": [f"/activity?topic={topic}" for topic in ("", "decisions")],
    "/records/{id}": ["/records/A-1", "/records/D-1", "/records/X-1"],
    "/policy": ["/policy", "/policy?target=web"],
    "/inbox": ["/inbox?follow=A-1"],
    "/help": ["/help"],
    "/services/{name}/activity": ["/services/web/activity"],
    "/services/{name}/policy": ["/services/web/policy"],
    "/services/{name}/snapshots/{id}": [],  # only containers have copies
    "/services/{name}/snapshots/{id}/download": [],
    "/freezes": ["/freezes"],
    "/updates": ["/updates"],
    "/help/{entry}": ["/help/failed-job"],
}


def test_a_console_page_is_a_503_if_any_one_of_its_reads_fails(world: ApiSite) -> None:
    assert set(CONSOLE_PAGES) == {route.path for route in pages.router.routes}
    job_id = world.ask_for_restart()
    world.plane.tick("service_faults")
    world.plane.tick("incidents")
    world.client().post("/approvals/grant", json={"job_id": job_id, "decision": "approved"})
    world.look()
    world.client().post("/actions", json={"kind": "stop_service", "target": "web", "reason": "retired"})
    browser = world.browser(Role.OPERATOR)
    assert "needs the role approver" in browser.page("approvals")
    for path in itertools.chain(*CONSOLE_PAGES.values()):
        for reads_before in itertools.count():
            world.store.breaks_after(reads_before, once=True)
            shown = browser.http.get(path)
            if not world.store.failures:
                break
            assert shown.status_code == 503, (path, reads_before)
            assert "the database does not answer" in shown.text
            assert "<table" not in shown.text
        assert (shown.status_code, reads_before >= 2) == (200, True), path  # the token, and the page's own data
    world.store.breaks_after(0)
    assert world.bare.get("/livez").status_code == 200
