"""Two pages that speak of one thing agree, and name the person who did it."""

import re

import pytest
from msgspec.structs import replace

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.controllers.state import concerns
from fleetwarden.domain.concerns import Concern, Topic
from fleetwarden.domain.errors import Conflict
from fleetwarden.domain.reasons import untyped


def restart(fleet, name):
    fleet.plane.proposing.propose(local_admin(), kind="restart_service", target=name, params={}, reason="a stale cache")
    fleet.run(10)


def test_the_question_box_names_its_rule_and_agrees_with_the_budgets(fleet):
    fleet.policy(restart={"tier": "auto", "blast_radius": {"max_targets": 3, "window_s": 3600}})
    fleet.start(db={}, shop={})
    restart(fleet, "db")
    restart(fleet, "shop")
    shown = fleet.user().open("/policy?kind=restart_service&target=shop")
    assert re.findall(r"(\d) of 3 services left", shown) == ["1"] * 3
    assert "Rule Restarts of any service run without approval." in shown


def test_a_spent_budget_is_listed_however_many_were_used_after_it(fleet):
    limits = {"rate_limit": {"max": 2, "window_s": 3600}, "blast_radius": {"max_targets": 99, "window_s": 3600}}
    fleet.policy(restart={"tier": "auto", **limits})
    names = [f"s{number:02}" for number in range(15)]
    fleet.start(**{name: {} for name in names})
    for name in (names[0], *names):
        restart(fleet, name)
    shown = fleet.user().open("/policy")
    assert ("Restarts of s00 0 of 2 left" in shown, "These are the most used" in shown) == (True, True)


def test_activity_finds_an_action_by_its_approver_and_quotes_no_requester_for_a_rejection(fleet):
    fleet.policy(restart="approval_required")
    fleet.start(db={}, shop={})
    user = fleet.user()
    for name, answer in (("db", "Approve:"), ("shop", "Reject:")):
        restart(fleet, name)
        user.open("/approvals")
        user.press(answer)
        fleet.run(10)
    assert "Restart db" in user.open("/activity?topic=restarts&person=oncall1")
    assert "Restart db" not in user.open("/activity?topic=restarts&person=nobody")
    assert user.open("/activity").count("a stale cache") == 1


def test_two_freezes_of_one_service_are_named_once(fleet):
    fleet.start(web={}, db={})
    for name in ("ada", "bob"):
        caller = replace(local_admin(), person=name)
        fleet.plane.administration.freeze(caller, reason="", for_s=None, scope="service", value="web")
    assert "Partly frozen: service web." in fleet.user().open("/").replace(" .", ".")


def test_a_request_for_a_busy_service_names_the_action_in_words(fleet):
    fleet.policy(restart="auto", stop="auto")
    fleet.start(cache={})
    fleet.plane.proposing.propose(local_admin(), kind="restart_service", target="cache", params={}, reason="a test")
    with pytest.raises(Conflict, match=r"the restart of cache is about to begin \(X-1\)"):
        fleet.plane.proposing.propose(local_admin(), kind="stop_service", target="cache", params={}, reason="a test")


def test_a_warning_without_a_step_has_a_title_in_words_and_a_button(fleet):
    fleet.start(worker={})
    concern = Concern(topic=Topic.SHORTFALL, name="worker", subject="worker", reason=untyped("it is at its max"))
    fleet.plane.store.transact("a test", lambda tx: concerns.report(tx, concern))
    user = fleet.user()
    assert "worker: too few replicas for its load" in user.open("/inbox")
    assert (bool(user.follow("Open worker")), user.status) == (True, 200)


def test_a_start_that_is_done_does_not_read_as_never_started(fleet):
    fleet.policy(start="auto")
    fleet.start(web={})
    fleet.services(web={}, worker={})
    fleet.run(20)
    shown = fleet.user().open("/activity")
    assert ("Start worker" in shown, "never started" in shown) == (True, False)


def test_a_row_of_the_updates_tells_who_deployed_from_who_rolled_back(fleet):
    fleet.policy(deploy="auto", rollback="auto")
    fleet.start(web={"version": "1.0"})
    fleet.run(30)
    fleet.services(web={"version": "1.1"})
    fleet.run(30)
    user = fleet.user()
    user.open("/propose?kind=rollback_service&target=web&version=1.0")
    user.press("Roll back")
    fleet.run(30)
    assert "1.0 → 1.1 Rolled back · rolled back by oncall1" in user.open("/updates")
