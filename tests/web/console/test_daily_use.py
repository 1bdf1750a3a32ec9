"""Actions are followed to their end, mistakes lose nothing, and no page is a dead end or says what is false."""

import json
import re

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.store.repositories.audit import activity

pytestmark = pytest.mark.slow
ADMIN = local_admin()


def request(fleet, kind, target, **params):
    return fleet.plane.proposing.propose(ADMIN, kind=f"{kind}_service", target=target, params=params, reason="test")


def freeze(fleet, scope="all", value=""):
    fleet.plane.administration.freeze(ADMIN, reason="audit", for_s=None, scope=scope, value=value)


def test_actions_are_followed_to_their_end_and_only_those_that_can_work_are_offered(fleet):
    fleet.start(web={"replicas": 2, "version": "1"})
    user = fleet.user()
    assert "Roll back" not in user.open("/services/web")
    user.follow("Restart…")
    assert "Restarting web…" in user.press("Restart")
    fleet.run(30)
    shown = user.open(str(user.url))
    assert ("Restarted web It has passed its watch" in shown, "Restarting" in shown) == (True, False)
    assert re.search("Requested by oncall1 .* Decided: allowed .* Run: done .* Verified", user.follow("Restarted web"))

    user.open("/propose?kind=scale_service&target=web&replicas=3&for=1h")
    user.press("Scale")
    assert fleet.run(10) == 3
    assert fleet.run(3610, step=1805) == fleet.run(10) == 2

    user.open("/propose?kind=stop_service&target=web")
    user.press("Stop")
    fleet.run(6)
    assert "Stopped by oncall1" in user.open("/services/web")
    assert set(re.findall(r"kind=(\w+)_service", user.page)) == {"start"}
    assert "oncall1 keeps web stopped until the override is cleared" in user.open("/activity?topic=journal")


def test_grants_during_a_freeze_stay_listed_and_a_card_keeps_its_reason(fleet):
    fleet.policy(restart="approval_required")
    fleet.start(**{name: {"group": "shop"} for name in "abcde"})
    for name in "abcde":
        request(fleet, "restart", name)
    freeze(fleet, "group", "shop")
    user = fleet.user()
    assert "Approve" in user.open("/records/A-5")
    user.open("/approvals")
    user.press("Reject selected", **{"job_id-A-5": "A-5", "reason-A-5": "not during the audit"})
    assert fleet.plane.lists.show(ADMIN, "approvals", "A-5")["votes"][0]["reason"] == "not during the audit"
    assert "4 requests could not begin yet" in user.press("Approve selected", job_ids="A-1 A-2 A-3 A-4")
    assert user.open("/inbox").count("approved, and held") == 4
    assert user.press("Withdraw").count("approved, and held") == 3
    assert "Unfreeze" not in fleet.user("operator:data").open("/freezes")
    user.open("/freezes")
    user.press("Unfreeze")
    fleet.run(12)
    assert fleet.calls() == ["restart"] * 3


def test_a_mistake_in_the_freeze_form_keeps_what_was_typed(fleet):
    fleet.start(web={})
    user = fleet.user()
    user.open("/freezes")
    assert "there is no service 'gone'" in user.press("Freeze", what="service:gone", reason="a move", **{"for": "2h"})
    assert ('maxlength="500" value="a move"' in user.page, 'value="2h" selected' in user.page) == (True, True)


def test_no_address_is_a_dead_end(fleet):
    fleet.start(web={})
    user = fleet.user()
    user.http.headers["Accept"] = "text/html"
    for path, status in {"/login": 200, "/help": 200, "/services/web/": 200, "/x": 404, "/services/x": 404}.items():
        assert ("Fleet Inbox Updates Activity Policy" in user.open(path), user.status) == (True, status), path
    assert user.http.get("/api/fleet/x").json()["code"] == "no_such_address"


def test_activity_is_filtered_loosely_and_paged_without_loss(fleet, monkeypatch):
    fleet.start(shop={"group": "front"}, db={})
    for name in ("shop", "db", "db", "db"):
        request(fleet, "restart", name)
        fleet.run(4)
    freeze(fleet, "group", "front")
    user = fleet.user("viewer")
    for text in ("Shop", "shop%20", "sho"):
        shown = user.open(f"/activity?target={text}")
        assert ["Restart shop" in shown, "froze group front" in shown, "Restart db" in shown] == [True, True, False]
    assert user.open("/activity?person=LOCAL").count("Restart db") == 3
    assert "Nothing matches" in user.open("/activity?person=%25")
    assert "Nothing matches" in user.open("/activity?until=2001-01-01")
    assert "Freeze of group front" in user.open("/records/F-1")

    whole = [each.record["id"] for each in fleet.plane.activity.page(ADMIN).events]
    monkeypatch.setattr(activity, "ROWS_MAX", 2)
    pages = [fleet.plane.activity.page(ADMIN, limit=3)]
    while pages[-1].next:
        pages.append(fleet.plane.activity.page(ADMIN, limit=3, cursor=pages[-1].next))
    assert sorted(each.record["id"] for page in pages for each in page.events) == sorted(whole)


def test_the_question_box_answers_for_a_person_and_for_repair_and_starts_no_analysis(fleet, monkeypatch):
    monkeypatch.setattr("fleetwarden.app.actions.suggestions.SuggestionOperations.latest", None)
    fleet.policy(restart={"source": "reconciler", "tier": "approval_required"})
    fleet.start(web={})
    request(fleet, "restart", "web")
    fleet.run(30)
    shown = fleet.user().open("/policy?kind=restart_service&target=web")
    assert re.search("You: allowed Rule .* Budget 98 of 99 left .* Automatic repair: approval required", shown), shown
    assert "Restarts of web 98 of 99 left in 1 h" in shown
    assert "by automatic repair need approval. At most 99 of a kind for each service in 1 h." in shown


def test_a_failed_deploy_offers_one_earlier_version_and_a_manual_rollback_is_named(fleet):
    fleet.start(shop={"replicas": 3, "version": "1.0"})
    fleet.run(30)
    fleet.services(shop={"replicas": 3, "version": "1.2"})
    fleet.run(8)
    user = fleet.user()
    user.open("/services/shop")
    assert set(re.findall(r"rollback_service&amp;target=shop&amp;version=([^&\"]+)", user.page)) == {"1.0"}
    request(fleet, "rollback", "shop", version="1.0")
    fleet.run(10)
    shown = user.open("/services/shop").partition("Versions")[2]
    assert ("rolled back" in shown, "not verified" in shown) == (True, False), shown


def test_the_restart_of_a_crashing_service_is_no_rollout_and_reddens_its_hour(fleet):
    fleet.start(web={"version": "1"})
    fleet.substrate.broken.add("1")
    fleet.crash("web", seconds=4)
    user = fleet.user()
    assert "no failure so far" not in user.open("/services/web")
    assert fleet.plane.strips.of(ADMIN, ["web"])["web"][-1] == "down"


def test_a_timed_scale_is_confirmed_in_one_step_and_ends_no_decision_of_another_person(fleet):
    policy = {"defaults": {"tier": "approval_required"}, "options": {"allow_self_approval": True}}
    fleet.write("policy.yml", json.dumps({"version": 1, **policy}))
    fleet.start(web={"replicas": 2})
    user, page = fleet.user(), "/propose?kind=scale_service&target=web&replicas=3&for=1h"
    assert "then the declared count applies again" in user.open(page)
    user.press("Scale")
    assert (fleet.run(10), list(fleet.pending())) == (3, [])
    assert "would end override" not in user.open(page)
    assert "would end override" in fleet.user().open(page)
