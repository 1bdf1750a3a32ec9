"""An action that a person's command sets off is judged as that person's, and they cannot approve it."""

from contextlib import closing

import pytest

from fleetwarden.domain.actions import Tier
from fleetwarden.domain.fleet import DesiredState
from fleetwarden.domain.policy.approvers import Approvers
from fleetwarden.domain.policy.rules import RateLimit, Rule
from fleetwarden.testing import a_fleet, a_policy, a_service
from tests.acceptance.http.world import ApiSite

TEST = {"reason": "test"}


class Site:
    """A plane with the service `db`, a person `both` who operates and approves, and a `second` approver."""

    def __init__(self, world):
        self.world, self.admin = world, world.client()
        self.both = world.client_of(world.token("both", "operator", "approver", person="both"))
        self.second = world.client_of(world.token("second", "approver", person="second"))
        self.declare()

    def declare(self, **fields):
        self.world.configuration.declare(fleet=a_fleet(a_service("db", **{"replicas": 2, "version": "1"} | fields)))
        self.settle()

    def rules(self, tier, *rules):
        self.world.configuration.declare(policy=a_policy(tier, *rules))

    def settle(self, passes=4):
        for _ in range(passes):
            self.world.clock.advance(10)
            self.world.plane.tick("deploy_watch")
            self.world.look()

    def override(self, client, **fields):
        client.put("/services/db/override", json=fields | TEST).raise_for_status()

    def clear(self, client):
        client.delete("/services/db/override").raise_for_status()

    def abort(self, client):
        client.post("/services/db/rollout/abort", json=TEST).raise_for_status()

    def pending(self):
        self.settle()
        [approval] = self.admin.get("/approvals", params={"status": "pending"}).json()["items"]
        return approval

    def grant(self, client, approval):
        response = client.post("/approvals/grant", json={"job_id": approval["job_id"], "decision": "approved"})
        self.settle()
        return response

    def versions(self):
        return list(self.world.substrate.versions("db").values())

    def watched(self):
        self.settle(40)
        self.declare(version="2")


@pytest.fixture
def site(tmp_path):
    with closing(ApiSite(tmp_path, a_service("db", replicas=2, version="1"), tier=Tier.AUTO)) as world:
        yield Site(world)


def cleared_stop(site):
    site.override(site.admin, state="stopped")
    yield
    site.clear(site.both)


def cleared_count(site):
    site.override(site.admin, replicas=3)
    yield
    site.clear(site.both)


def replaced_stop(site):
    site.override(site.admin, state="stopped")
    yield
    site.override(site.both, replicas=2)


def shortened_stop(site):
    site.override(site.admin, state="stopped")
    yield
    site.override(site.both, state="stopped", for_s=1)


def cleared_and_briefly_repeated_stop(site):
    yield from cleared_stop(site)
    site.override(site.both, state="stopped", for_s=1)


def reverted_drift(site):
    site.world.substrate.scaled("db", 3, by="somebody")
    yield
    site.both.post("/services/db/reassert", json=TEST).raise_for_status()


def aborted_release(site):
    site.watched()
    yield
    site.abort(site.both)


def cleared_quarantine(site):
    site.watched()
    site.abort(site.admin)
    site.settle(40)
    yield
    site.both.post("/services/db/quarantine/clear", json=TEST).raise_for_status()


@pytest.mark.parametrize(
    "story",
    [
        cleared_stop,
        cleared_count,
        replaced_stop,
        shortened_stop,
        cleared_and_briefly_repeated_stop,
        reverted_drift,
        aborted_release,
        cleared_quarantine,
    ],
)
def test_one_person_does_not_pass_a_rule_that_needs_two(site, story):
    steps = story(site)
    next(steps)
    site.settle()
    site.rules(Tier.APPROVAL_REQUIRED)
    before = site.world.called()
    next(steps, None)
    approval = site.pending()
    assert (approval["requested_by"], site.grant(site.both, approval).json()["code"]) == ("both", "self_approval")
    assert site.world.called() == before
    site.grant(site.second, approval).raise_for_status()
    assert site.world.called() == [*before, f"{approval['kind']} db"]


def test_an_abort_does_not_pass_a_final_rule_and_a_rejection(site):
    site.watched()
    site.rules(Tier.AUTO, Rule(kind="rollback_service", source="operator", tier=Tier.APPROVAL_REQUIRED, final=True))
    site.both.post("/actions", json={"kind": "rollback_service", "target": "db"} | TEST).raise_for_status()
    site.second.post("/approvals/reject", json={"job_id": site.pending()["job_id"]} | TEST).raise_for_status()
    site.abort(site.both)
    approval = site.pending()
    assert (approval["kind"], approval["requested_by"], site.versions()) == ("rollback_service", "both", ["2", "2"])
    assert "operator" in str(site.admin.get("/services/db/explain").json())
    site.grant(site.second, approval)
    assert site.versions() == ["1", "1"]


def test_the_rollback_of_a_release_that_fails_by_itself_is_the_controllers(site):
    site.watched()
    site.rules(Tier.AUTO, Rule(source="operator", tier=Tier.FORBIDDEN, final=True))
    for _ in range(8):
        for index, version in site.world.substrate.versions("db").items():
            if version == "2":
                site.world.substrate.crash("db", index)
        site.settle(1)
    assert site.versions() == ["1", "1"]


def test_a_repair_after_a_lifted_freeze_is_the_controllers(site):
    site.rules(Tier.APPROVAL_REQUIRED)
    site.both.post("/freeze", json={"on": True}).raise_for_status()
    site.world.substrate.crash("db", 0)
    site.both.post("/freeze", json={"on": False}).raise_for_status()
    assert site.pending()["requested_by"] == "reconciler"


@pytest.mark.parametrize("has_acted", [True, False])
def test_later_edits_of_the_files_have_no_author(site, has_acted):
    site.override(site.admin, state="stopped")
    site.settle(4 if has_acted else 0)
    site.clear(site.both)
    site.settle()
    site.declare(desired=DesiredState.STOPPED)
    site.rules(Tier.APPROVAL_REQUIRED)
    site.declare()
    assert site.pending()["requested_by"] == "reconciler"


def test_the_end_of_a_temporary_override_is_the_controllers(site):
    site.rules(Tier.AUTO, Rule(kind="scale_service", direction="down", source="operator", tier=Tier.FORBIDDEN))
    site.override(site.both, replicas=3, for_s=60)
    site.settle(10)
    assert site.world.called()[-2:] == ["scale_service db"] * 2
    assert len(site.versions()) == 2


def test_the_action_needs_the_approvers_of_its_controller_and_of_its_author(site):
    site.watched()
    site.rules(
        Tier.AUTO,
        Rule(source="operator", tier=Tier.APPROVAL_REQUIRED, approvers=Approvers(teams=("leads",))),
        Rule(source="deploy_watch", tier=Tier.APPROVAL_REQUIRED, approvers=Approvers(teams=("dba",))),
    )
    site.abort(site.both)
    needed = site.pending()["needed"]
    assert [part["teams"] for part in (needed, *needed["also"])] == [["dba"], ["leads"]]


def test_the_action_spends_the_budget_of_its_author(site):
    site.rules(Tier.AUTO, Rule(caller="both", tier=Tier.AUTO, rate_limit=RateLimit(max=1, window_s=3600)))
    for _ in range(2):
        site.world.substrate.scaled("db", 3, by="somebody")
        site.settle()
        site.both.post("/services/db/reassert", json=TEST).raise_for_status()
        site.settle()
    assert (site.world.called().count("scale_service db"), len(site.versions())) == (1, 3)


def test_an_override_that_0_4_0_stored_keeps_its_author(site):
    site.override(site.both, replicas=3)
    stored = {"override": "O-1", "person": "both", "token": "both", "teams": ["ext"], "aliases": [], "effects": []}
    site.world.store.transact("test", lambda tx: tx.facts.put("override_author:db", stored))
    site.rules(Tier.AUTO, Rule(team="ext", tier=Tier.FORBIDDEN))
    site.settle()
    assert len(site.versions()) == 2
