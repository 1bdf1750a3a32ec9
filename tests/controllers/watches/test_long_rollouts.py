"""Between its steps, a rollout follows the declaration and the policy in force."""

import pytest
from msgspec.structs import replace

from fleetwarden.app.auth.identity import Caller, Forbidden
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts.steps import next_step
from fleetwarden.domain.rollouts.views import Copy, Life, Replica, Situation, View
from tests.histories.protocol.stepped_site import POLICY, PROCESS

CANARY = {"steps": [1], "pause_s": 120}
TWO_LEADS = "tier: approval_required, approvers: {teams: [leads], count: 2}"


def paused(site):
    site.running(rollout=CANARY)
    site.declare("web", version="2")
    site.reaches("paused")


def deploys(site, rule):
    site.write("policy.yml", POLICY + f'  - {{kind: deploy_service, target: "web", {rule}}}\n')


def promote(site, person, role, *teams, full=False):
    caller = Caller(person=person, token=person, roles=(role,), teams=teams)
    return site.plane.components.rollout_control.command(caller, "web", "promote", full=full)["message"]


def test_a_return_to_the_stable_version_never_pauses(site):
    paused(site)
    site.command("promote", full=True)
    site.reaches("watching")
    site.run(4, step=2)
    site.declare("web", version="1")
    site.until(lambda: site.substrate.serving("web") == ["1"] * 4, within_s=60)


def test_a_withdrawn_edit_halts_and_is_taken_back(site):
    site.running(rollout=CANARY)

    def definitions():
        return {slot.main.revision.definition for slot in site.substrate.slots["web"].values()}

    before = definitions()
    site.declare("web", process=PROCESS | {"env": {"FLAG": "new"}})
    site.propose("restart")
    site.reaches("paused")
    site.declare("web", process=PROCESS)
    site.until(lambda: definitions() == before, within_s=100, step=5)
    assert site.quarantined() == []


@pytest.mark.parametrize(
    "rule", ["tier: approval_required", 'tier: auto, final: true, maintenance_window: "03:00-03:01"'], ids=str
)
def test_a_step_that_now_requires_approval_waits_for_it(site, rule):
    paused(site)
    deploys(site, rule)
    site.run(300, step=20)
    assert len(site.substrate.reached("web", "2")) == 1
    assert sum("approve: fleetwarden rollout promote web" in notice for notice in site.notices()) == 1
    with pytest.raises(Forbidden):
        promote(site, "operator", "operator")
    promote(site, "approver", "approver")
    site.reaches("watching")


def test_only_the_approvers_of_a_deploy_skip_its_steps(site):
    paused(site)
    deploys(site, TWO_LEADS)
    with pytest.raises(Forbidden):
        promote(site, "operator", "operator", "leads", full=True)
    with pytest.raises(Refused, match="team leads"):
        promote(site, "outsider", "approver", full=True)
    for _ in range(2):
        assert "1 of 2 required approvers" in promote(site, "first", "approver", "leads", full=True)
    site.run(20)
    assert len(site.substrate.reached("web", "2")) == 1
    assert "without further pauses" in promote(site, "second", "approver", "leads", full=True)
    site.until(lambda: site.substrate.serving("web") == ["2"] * 4, within_s=60)


def test_a_vote_for_one_step_is_no_vote_to_skip_all(site):
    paused(site)
    deploys(site, TWO_LEADS)
    promote(site, "first", "approver", "leads")
    assert "1 of 2 required approvers" in promote(site, "second", "approver", "leads", full=True)


def test_observe_mode_holds_a_rollout_in_its_step(site):
    paused(site)
    for mode in ("observe", None):
        site.declare("web", mode=mode)
        site.run(20)
    assert (site.progress()["state"], len(site.substrate.reached("web", "2"))) == ("paused", 1)


def test_a_rollback_to_the_canary_is_judged_as_a_deploy(site):
    paused(site)
    deploys(site, TWO_LEADS)
    with pytest.raises(Refused, match="deploy"):
        site.propose("rollback", version="2")


def test_no_next_replica_is_replaced_while_the_latest_probe_of_the_canary_has_failed():
    ready = Copy(life=Life.READY, identity="a")
    replicas = Replica(id="0", old=replace(ready, failing=True), current=True), Replica(id="1", old=ready)
    rollout = Rollout(release=True, total=2, replaced={"0": "a"})
    after, step = next_step(rollout, View(replicas=replicas), Situation(now=10**9))
    assert (step, after.wait.text) == (None, "the latest probe of #0 has failed")


def test_a_crash_of_the_stable_replicas_does_not_end_a_pause(site):
    paused(site)
    for index in (1, 2, 3):
        site.substrate.crash(site.substrate.slots["web"][index].main)
    site.run(40, step=2)
    assert sorted(site.substrate.serving("web")) == list("1112")
