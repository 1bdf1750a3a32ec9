"""Policy on the services of a set, which take one release together."""

import pytest
from msgspec.structs import replace

from fleetwarden.domain.updates.sets import Target, lagging
from tests.app.test_updates import ADMIN, fleet  # noqa: F401 (a fixture)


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
