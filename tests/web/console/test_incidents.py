"""Every next step of an incident can be taken in the console."""

import json
import re

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.domain.incidents.model import Incident, IncidentKind, NextStep, Output
from fleetwarden.domain.next_steps import DECISIONS, Verb
from fleetwarden.testing.substrate import Delivery
from fleetwarden.web.console import formatting
from tests.web.console.world import outside_details, text_of

pytestmark = pytest.mark.slow


def seed(fleet, *steps, **fields):
    def put(tx):
        return tx.incidents.put(
            Incident(
                opened_at=tx.now(), kind=IncidentKind.DOWN, subject="web", title="web is down", steps=steps, **fields
            )
        )

    return f"/incidents/{fleet.plane.store.transact('seed', put).id}"


def test_one_press_approves_the_restart_and_no_link_does(fleet):
    fleet.policy(restart="approval_required")
    fleet.start(web={"group": "shop"})
    fleet.crash("web")
    other = fleet.user("approver:data")
    assert "You cannot approve this: it needs the role approver for group shop" in other.open("/incidents/INC-1")
    assert "/page/approvals" not in other.page
    user = fleet.user("approver:shop")
    for path in ("/", "/services/web", "/incidents", "/incidents/INC-1"):
        assert "Impact restarts #0" in user.open(path)
        assert user.form("Approve the restart")[1]["job_ids"] == "A-1"
    assert user.http.get("/page/approvals", params=user.form("Approve")[1]).status_code == 405
    assert len(fleet.pending()) == 1
    shown = user.press("Approve")
    assert "Restart replica 0 of web: approved" in shown
    assert ('id="step-' in user.page, "Blocked by" in shown) == (False, False)
    assert "is granted" not in user.open("/incidents")
    fleet.run(50)
    assert "Resolved" in user.open("/incidents/INC-1")
    assert user.follow("Download as Markdown").startswith("# web has recovered")
    assert "web has recovered" in user.open("/incidents")


def test_a_storm_is_cleared_and_only_the_requests_shown_are_approved(fleet):
    names = fleet.storm(30)
    user = fleet.user()
    assert "the circuit breaker is open" in user.open("/")
    assert 'id="warnings"' not in user.page
    user.press("clear the circuit breaker")
    fleet.run(40)
    user.open("/approvals")
    assert re.findall(r'<article class="item" id="A-(\d+)"', user.page) == [str(number) for number in range(1, 26)]
    assert len(re.search(r'name="job_ids" value="([^"]*)"', user.page)[1].split()) == 30
    assert user.page.index("Select all 30") < user.page.index("<article")
    user.open("/")
    fleet.policy(restart="approval_required", stop="approval_required")
    fleet.run(4)
    fleet.plane.proposing.propose(local_admin(), kind="stop_service", target=names[0], params={}, reason="later")
    assert "30 approved" in user.press("Approve all 30")
    assert [each.request.kind for each in fleet.pending()] == ["stop_service"]


def test_an_open_breaker_can_be_cleared_even_if_newer_incidents_hide_its_own(fleet):
    fleet.storm(6)
    for _ in range(5):
        seed(fleet, NextStep(verb=Verb.ROLL_BACK, label="Roll it back", command="", service="web"), failing=1)
    user = fleet.user("operator")
    assert "The circuit breaker was cleared" in user.press("clear the circuit breaker")
    assert "The circuit breaker is open" not in user.page


def test_an_incident_that_needs_a_person_comes_before_newer_ones_that_recover(fleet):
    fleet.spend_budget()
    for _ in range(5):
        seed(fleet)
    assert "break glass" in fleet.user().open("/")


def test_a_spent_budget_is_passed_by_an_administrator_with_a_reason(fleet):
    fleet.spend_budget()
    assert "it needs the role admin" in fleet.user("operator").open("/")
    user = fleet.user()
    assert "Break glass…" in user.open("/propose?kind=restart_service&target=web")
    assert "in the last 1 h" in text_of(user.page)
    user.open("/")
    user.follow("break glass")
    assert "reason" in user.press("Break glass")
    assert fleet.calls() == ["restart"]
    assert "Restarting web…" in user.press("Break glass", reason="the cause is fixed")
    fleet.run(4)
    assert fleet.calls() == ["restart"] * 2


def test_a_bad_release_is_readable_and_its_quarantine_can_be_cleared(fleet):
    fleet.release(rollback="approval_required")
    user = fleet.user()
    assert re.search(r"Change 1\.2 → 1\.1", user.open("/incidents/INC-1"))
    user.open("/")
    user.press("Approve the rollback")
    fleet.run(60)
    assert "1.2 is in quarantine" in user.open("/services/shop")
    assert "The quarantine of shop 1.2 was cleared" in user.press("Clear the quarantine", reason="fixed")
    assert "in quarantine" not in outside_details(user.page)


def test_a_restart_that_died_at_once_is_not_done(fleet):
    fleet.start(web={"version": "1"})
    fleet.substrate.broken.add("1")
    fleet.crash("web", seconds=30)
    user = fleet.user()
    for path in ("/services/web/activity", "/activity", "/records/X-1"):
        assert "Failed afterwards" in user.open(path)
        assert 'badge good">Done' not in user.page


def test_a_freeze_is_lifted_from_the_incident(fleet):
    fleet.start(web={})
    fleet.plane.administration.freeze(local_admin(), reason="audit", for_s=None, scope="service", value="web")
    fleet.crash("web", seconds=40)
    user = fleet.user("operator")
    assert "The freeze was lifted" in user.press("Lift the freeze of service web")


def test_an_unknown_outcome_is_settled_from_the_incident(fleet):
    fleet.start(web={})
    fleet.substrate._deliver = lambda call: Delivery(lands=False)
    fleet.crash("web", seconds=4)
    user = fleet.user("operator")
    user.open(seed(fleet, NextStep(verb=Verb.SETTLE, label="Settle it", command="", service="web", ref="X-1")))
    assert "was settled as succeeded" in user.press("It succeeded", reason="checked")


@pytest.mark.parametrize(
    ("verb", "kind", "ref", "shown"),
    [
        (Verb.REQUEST, "restart_service", "1", "Restart replica 1 of web?"),
        (Verb.REQUEST, "scale_service", "", "Scale web to 2?"),
        (Verb.LOGS, "", "", "Secrets are masked"),
    ],
)
def test_a_step_leads_to_its_page(fleet, verb, kind, ref, shown):
    fleet.start(web={"replicas": 2})
    user = fleet.user("operator")
    user.open(seed(fleet, NextStep(verb=verb, label="the logs", command="", service="web", kind=kind, ref=ref)))
    assert shown in user.follow("the logs")
    assert fleet.calls() == []


@pytest.mark.parametrize(
    ("failed", "label", "shown"), [("2", "failed run's output", "no such column"), ("1", "the logs", "are masked")]
)
def test_the_logs_of_a_version_that_was_undone_are_the_incidents_output(fleet, failed, label, shown):
    fleet.start(web={"version": "1"})
    step = NextStep(verb=Verb.LOGS, label="Read its logs", command="", service="web")
    seed(fleet, step, output=Output(service="web", replica="0", version=failed, lines=("no such column",)))
    (user := fleet.user()).open("/incidents")
    assert shown in user.follow(label)


def test_steps_that_no_longer_apply_are_left_out_and_a_merged_incident_leads_on(fleet):
    fleet.start(web={})
    verbs = [Verb.LOGS, *(each for each in Verb if each in DECISIONS)]
    seed(fleet, *(NextStep(verb=each, label="Do `it`", command="", service="web") for each in verbs))
    user = fleet.user()
    assert "was merged into this one" in user.open(seed(fleet, merged_into=1, resolved_at=1))
    left = ["logs", "request", "break_glass", "roll_back", "roll_back_with_data", "abort"]
    assert re.findall(r'id="step-INC-1-(\w+)', user.page) == left


def test_a_stop_names_the_dependants(fleet):
    fleet.start(db={}, api={"depends_on": ["db"]}, web={"depends_on": ["api"]})
    assert "api and web depend on it" in fleet.user().open("/propose?kind=stop_service&target=db")


def test_the_fleet_is_sorted_and_filtered_by_group(fleet):
    fleet.start(a={"group": "y"}, b={}, c={"group": "x"})
    user = fleet.user("viewer")
    for query, names in {"sort=group": "cab", "sort=-name": "cba", "group=x": "c"}.items():
        user.open(f"/?{query}")
        assert "".join(re.findall(r'id="service-(\w+)"', user.page)) == names
    assert "invalid sort" in user.open("/?sort=age")


def test_a_confirmed_rollback_names_the_revision_of_its_preview(fleet):
    fleet.policy(rollback="approval_required")
    fleet.start(web={"version": "latest"})
    user = fleet.user()
    user.open("/propose?kind=rollback_service&target=web&version=latest&definition=sha256:02e2ba3c")
    user.press("Request approval", reason="the tag has moved")
    assert [each.request.params for each in fleet.pending()] == [{"version": "latest", "definition": "sha256:02e2ba3c"}]


def rejected_rollback(fleet, **options):
    fleet.release(rollback="approval_required")
    policy = json.loads((fleet.folder / "policy.yml").read_text())
    fleet.write("policy.yml", json.dumps({**policy, "options": options}))
    user = fleet.user()
    user.open("/incidents/INC-1")
    assert "Select all" not in user.follow("Review")
    assert "shop: the rollback to 1.1 was rejected" in user.press("Reject")
    assert user.url.path == "/incidents/INC-1"
    fleet.run(10)
    user.open("/incidents/INC-1")
    user.follow("Roll back to 1.1")
    return user


def test_a_person_who_may_approve_requests_and_approves_a_rollback_in_one_press(fleet):
    user = rejected_rollback(fleet, allow_self_approval=True)
    assert "Roll back shop to 1.1: approved" in user.press("Roll back")
    assert 'id="step-' not in user.page
    assert "Approved by oncall1" in user.follow("Roll back shop to 1.1: approved")
    fleet.run(10)
    assert fleet.calls()[-1] == "rollback"


def test_without_self_approval_a_request_becomes_the_step_and_waits_for_another_person(fleet):
    user = rejected_rollback(fleet)
    assert "your confirmation gives it" not in user.page
    shown = user.press("Request approval", approve="yes")
    assert "The request was made, but not approved" in shown
    shown = user.open("/incidents/INC-1")
    assert ("Approve the rollback to 1.1" in shown, "Roll back to 1.1" in shown) == (True, False)
    fleet.run(10)
    assert ("rollback" in fleet.calls(), len(fleet.pending())) == (False, 1)


def test_the_service_page_states_each_action_and_approval_once(fleet):
    fleet.release(deploy="auto_notify", rollback="approval_required")
    user = fleet.user()
    history = user.open("/services/shop/activity")
    assert (history.count("Deploy shop 1.2"), history.count("Roll back shop to 1.1")) == (1, 1)
    user.open("/services/shop")
    shown = outside_details(user.page)
    assert (shown.count("Approve the rollback"), "Roll back shop to 1.1?" in shown) == (1, False)
    assert (shown.count("did not come up"), user.page.count('class="primary">Approve')) == (1, 1)


def test_the_change_of_a_moved_tag_names_the_earlier_image():
    params = {"version": "latest", "definition": "sha256:02e2ba3c55+abc"}
    request = {"kind": "rollback_service", "params": params, "evidence": {"version": "latest"}}
    assert formatting.change(request) == "an earlier image or definition (02e2ba3c) of version latest"


def test_the_change_of_a_moved_tag_has_both_images_where_the_running_one_is_known():
    params = {"version": "shop:latest", "definition": "sha256:02e2ba3c55aa+abc"}
    running = {"version": "shop:latest", "definition": "sha256:62b3f94c11bb+abc"}
    request = {"kind": "rollback_service", "params": params, "evidence": {"instances": [running]}}
    assert formatting.change(request) == "shop:latest@62b3f94c11bb → shop:latest@02e2ba3c55aa"
