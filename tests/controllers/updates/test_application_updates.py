"""Policy on the services of a set, which take one release together."""

import json

import pytest
from msgspec.structs import replace

from fleetwarden.app.auth.identity import Forbidden
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.updates.sets import Target, lagging
from tests.controllers.updates.test_updates import ADMIN, LIMITS, fleet  # noqa: F401 (a fixture)


@pytest.fixture
def shop(fleet):  # noqa: F811
    def start(*rules, names=("a", "b"), **more):
        fleet.policy(*rules)
        fleet.start(*names, set="shop", **more)
        fleet.run()
        fleet.push("2")
        fleet.run(12)
        return fleet

    return start


def grant(site, person, team):
    [approval] = site.pending()
    voter = replace(ADMIN, person=person, teams=(team,))
    site.plane.approving.answer(voter, approval.job_id, decision="approved", reason="test")
    site.run(12)


def test_one_approval_needs_the_approvers_of_every_member(shop):
    site = shop(
        *({"target": name, "tier": "approval_required", "approvers": {"teams": [name]}} for name in "bc"), names="abc"
    )
    grant(site, "first", "b")
    assert site.deployed() == []
    grant(site, "second", "c")
    assert (site.deployed(), site.pending()) == (["a", "b", "c"], [])


def test_an_approval_covers_no_member_whose_rule_has_since_named_other_approvers(shop):
    site = shop({"target": "b", "tier": "approval_required"})
    site.policy({"target": "b", "tier": "approval_required", "approvers": {"teams": ["leads"]}})
    site.run()
    with pytest.raises(Exception, match="leads"):
        grant(site, "first", "other")
    assert site.deployed() == []


def test_a_member_that_policy_forbids_holds_all(shop):
    site = shop({"target": "b", "tier": "forbidden"})
    assert (site.deployed(), site.state("a")[0]) == ([], "held")
    assert site.state("a")[1].startswith("it moves with b: ")


def test_more_members_than_the_blast_radius_need_one_approval(shop):
    site = shop({"tier": "auto", "blast_radius": {"max_targets": 2, "window_s": 3600}}, names="abc")
    assert site.deployed() == []
    grant(site, "first", "any")
    assert (site.deployed(), site.pending()) == (["a", "b", "c"], [])


def test_a_rejection_holds_every_member(shop):
    site = shop({"target": "b", "tier": "approval_required"})
    site.answer("denied")
    site.run(12)
    assert (site.deployed(), site.pending(), site.state("b")[0]) == ([], [], "held")


def test_a_member_that_awaits_verification_on_another_follows_its_verdict(shop):
    site = shop({"target": "b", "tier": "auto", "verified_on": {"target": "a"}})
    site.run(20)
    assert (site.deployed(), site.pending()) == (["a", "b"], [])


def test_a_member_that_is_only_observed_holds_nobody(shop):
    assert shop(entries={"a": {"mode": "observe"}}).deployed() == ["b"]


@pytest.mark.parametrize(
    ("api", "ui", "reason"),
    [
        (((1, 2), True), ((1, 1), True), "ui has no version 1.2 yet"),
        (((1, 2), True), ((1, 2), False), ""),
        (((1, 2), True), ((), False), "ui has no new image yet"),
        (((), True), ((), True), ""),
    ],
)
def test_a_set_compares_versions_or_else_needs_a_new_image_of_each(api, ui, reason):
    targets = [Target(service=name, version=version, new=new) for name, (version, new) in (("api", api), ("ui", ui))]
    assert lagging(targets) == reason


def test_a_label_that_a_new_image_has_kept_does_not_show_that_a_set_is_complete():
    api = Target(service="api", version=(24, 4, 1), new=True, is_rebuilt=True)
    assert lagging([api, Target(service="ui", version=(24, 4, 1), new=False)]) == "ui has no new image yet"


def test_a_service_that_gets_the_image_later_is_not_promised_the_open_approval(fleet, monkeypatch):  # noqa: F811
    seen = fleet.substrate._seen
    monkeypatch.setattr(fleet.substrate, "_seen", lambda service, at: replace(seen(service, at), application="shop"))
    fleet.policy({"tier": "approval_required"})
    fleet.start("a", "b")
    fleet.substrate.pulled[f"{fleet.image}:late"] = fleet.registry.push("shop", "late", "first")
    fleet.substrate.boot("b", version=f"{fleet.image}:late")
    fleet.run()
    fleet.push("2")
    fleet.run(12)
    [approval] = fleet.pending()
    fleet.push("2", "late")
    fleet.run(12)
    assert fleet.state("b") == (
        "waiting",
        f"it follows the update of a, whose approval {approval.id} does not include it",
    )
    assert not fleet.updates()["b"]["command"]


def deploy_now(site, name, caller=ADMIN, key=None, **params):
    params = {"update": True, **params}
    return site.plane.proposing.propose(caller, kind="deploy_service", target=name, params=params, reason="t", key=key)


def one_user(site, *, self_approval=True):
    """Write the policy of FLEET_AUTO=update, with update hours that never come in a test."""
    rules = [
        {"kind": "*_service", "target": "*", "tier": "approval_required", **LIMITS},
        {"kind": "rollback_service", "target": "*", "tier": "auto", **LIMITS},
        {"kind": "deploy_service", "source": "follow", "target": "*", "tier": "auto", **LIMITS}
        | {"maintenance_window": "03:00-03:01"},
    ]
    site.write(
        "policy.yml", json.dumps({"version": 1, "rules": rules, "options": {"allow_self_approval": self_approval}})
    )


@pytest.mark.parametrize("settings", [{}, {"notify_only": True}])
def test_a_sole_user_deploys_the_whole_application_at_once_past_its_window_and_a_pause(fleet, settings):  # noqa: F811
    one_user(fleet)
    fleet.start("a", "b", set="shop", **settings)
    fleet.plane.components.updates.choices.pause(ADMIN, "b")
    new = fleet.push("2")
    fleet.run()
    preview = fleet.plane.proposing.preview(ADMIN, kind="deploy_service", target="b", params={"update": True})
    assert (fleet.deployed(), preview["effect"]["with"]) == ([], "it updates b too")
    first = deploy_now(fleet, "b", key="once", version=new)
    assert (first["approval_id"], deploy_now(fleet, "b", key="once")["action_id"]) == (None, first["action_id"])
    fleet.run(12)
    assert (fleet.deployed(new), fleet.pending()) == (["a", "b"], [])


@pytest.mark.parametrize(("role", "self_approval"), [("operator", True), ("admin", False)])
def test_one_approval_covers_the_deploy_of_a_person_who_could_not_approve_it(fleet, role, self_approval):  # noqa: F811
    one_user(fleet, self_approval=self_approval)
    fleet.start("a", "b", set="shop")
    fleet.push("2")
    fleet.run()
    assert deploy_now(fleet, "a", replace(ADMIN, roles=(role,)))["decision"] == "queue_approval"
    grant(fleet, "another", "any")
    assert (fleet.deployed(), fleet.pending()) == (["a", "b"], [])


def test_a_deploy_of_an_update_needs_the_role_for_each_member_and_the_offered_image(fleet):  # noqa: F811
    fleet.start("a", "b", set="shop", notify_only=True, entries={"a": {"group": "staging"}})
    fleet.push("2")
    fleet.run()
    with pytest.raises(Forbidden, match="without a group"):
        deploy_now(fleet, "a", replace(ADMIN, roles=("operator:staging",)))
    with pytest.raises(Refused, match="another image"):
        deploy_now(fleet, "a", version=f"{fleet.image}:other")


def test_a_deploy_of_a_version_moves_one_service_and_its_preview_names_the_others(fleet):  # noqa: F811
    fleet.start("a", "b", set="shop", notify_only=True)
    action = {"kind": "deploy_service", "target": "a", "params": {"version": fleet.push("2")}}
    fleet.run()
    assert "it leaves b of its application behind" in fleet.plane.proposing.preview(ADMIN, **action)["impact"]
    fleet.plane.proposing.propose(ADMIN, **action, reason="test")
    fleet.run()
    assert fleet.deployed() == ["a"]
