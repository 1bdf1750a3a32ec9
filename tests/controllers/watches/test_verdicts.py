"""Every running revision gets a verdict, a failure ends on one revision, and a release that recovers is kept."""

import math

import pytest
from msgspec.structs import replace

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.ports.pages import Page
from tests.histories.protocol.stepped_site import POLICY
from tests.histories.protocol.stepped_substrate import Behaviour

CANARY = {"steps": [2], "pause_s": 600}
ASKS = POLICY + '  - {kind: rollback_service, target: "web", tier: approval_required}\n'
ERRORS = {"signal": "errors", "max": 0.01}


def serves(site, *versions):
    site.until(lambda: sorted(site.substrate.serving("web")) == list(versions) and not site.rollout(), step=5)


def answer(site, decision):
    site.plane.approving.answer(local_admin(), site.pending()[0].id, decision=decision, reason="")


def failed_release(site, **watch):
    """Version 2 serves on one replica, has failed its watch, and its rollback awaits approval."""
    site.write("policy.yml", ASKS)
    site.running(replicas=1, watch={"window_s": 60, "poll_s": 5, "grace_s": 5, **watch})
    site.declare("web", version="2")
    site.reaches("watching")
    site.run(10)
    if not watch:
        site.substrate.crash(site.substrate.slots["web"][0].main)
    site.until(site.pending, step=3)


def test_a_release_that_recovers_is_kept_and_becomes_the_rollback_target(site):
    failed_release(site)
    assert any("web 2 failed after its deploy" in notice for notice in site.notices())
    site.until(lambda: not site.pending(), step=5)
    assert (site.quarantined(), site.progress()["state"]) == ([], "succeeded")
    site.substrate.behaviours["3"] = Behaviour(crash_s=20)
    site.declare("web", version="3")
    site.until(site.pending, step=5)
    assert site.pending()[0].request.params == {"version": "2"}


def test_a_release_that_still_fails_its_check_is_kept_only_by_a_person(site):
    site.signals.value = lambda _, version: 0.5 * (version == "2")
    failed_release(site, checks=[ERRORS])
    site.run(200, step=10)
    assert (len(site.pending()), site.progress()["state"]) == (1, "failed")
    answer(site, "denied")
    site.until(lambda: any("is kept" in notice for notice in site.notices()), step=5)
    assert site.quarantined() == ["2"]
    site.plane.components.quarantining.clear(local_admin(), "web", reason="the errors are known")
    assert site.progress()["state"] == "succeeded"


def test_a_declared_version_that_cannot_be_pulled_is_neither_quarantined_nor_deployed_in_a_loop(site):
    observed = site.substrate._observed
    site.running(replicas=1)
    site.declare("web", version="2")
    site.reaches("watching")
    site.run(20)
    site.substrate._observed = lambda name, at: replace(observed(name, at), pull_error="no such image")
    site.substrate.crash(site.substrate.slots["web"][0].main)
    site.tick(15, ("deploy_watch",))
    site.run(120)
    assert (site.substrate.serving("web"), site.quarantined(), len(site.records("deploy"))) == (["1"], [], 1)


def test_a_watch_that_no_plane_has_attended_keeps_no_release(site):
    failed_release(site)
    site.until(lambda: any(each.kind == "recovery" for each in site.store.read(lambda tx: tx.watches.list(Page()))))
    site.run(6, step=3)
    site.tick(60)
    assert (len(site.pending()), site.quarantined()) == (1, ["2"])
    site.until(lambda: not site.quarantined(), step=5)


def test_an_aborted_release_is_not_kept_for_being_healthy(site):
    site.write("policy.yml", ASKS)
    site.running(replicas=1, watch={"window_s": 60})
    site.declare("web", version="2")
    site.reaches("watching")
    site.command("abort")
    site.run(200, step=10)
    assert (len(site.pending()), site.quarantined()) == (1, ["2"])


@pytest.mark.parametrize("third", [Behaviour(boot_s=math.inf), Behaviour(crash_s=20)], ids=["never ready", "crashes"])
def test_a_rollback_passes_over_an_earlier_release_without_a_verdict(site, third):
    site.substrate.behaviours |= {"2": Behaviour(crash_s=100), "3": third}
    site.running(replicas=1)
    site.declare("web", version="2")
    site.reaches("watching")
    site.declare("web", version="3")
    site.until(lambda: site.quarantined() == ["3"], step=5)
    serves(site, "1")
    assert len(site.records("rollback")) == 1


def test_a_failure_during_an_earlier_rollout_ends_on_one_revision(site):
    site.substrate.behaviours["3"] = Behaviour(boot_s=math.inf)
    site.running(rollout=CANARY)
    site.declare("web", version="2")
    site.reaches("paused")
    site.declare("web", version="3")
    site.until(site.quarantined, step=5)
    serves(site, *"1111")
    assert site.quarantined() == ["3"]


def test_a_watch_that_ends_unobserved_is_followed_by_another(site):
    site.running(replicas=1, watch={"window_s": 60})
    site.declare("web", version="2")
    site.reaches("watching")
    site.declare("web", desired="stopped")
    site.reaches("unverified", step=10)
    site.declare("web", desired=None)
    assert site.reaches("succeeded", "failed", step=10)["state"] == "succeeded"


def test_a_forbidden_rollout_is_taken_back_without_blaming_its_version(site):
    site.running(rollout=CANARY)
    site.declare("web", version="2")
    site.reaches("paused")
    site.write("policy.yml", POLICY + '  - {kind: deploy_service, target: "web", tier: forbidden}\n')
    serves(site, *"1111")
    assert site.quarantined() == []
    assert any("forbid" in notice for notice in site.notices())
    site.write("policy.yml", POLICY)
    site.reaches("paused", step=5)


def test_a_restart_on_request_of_a_new_replica_condemns_nothing(site):
    site.running(rollout=CANARY)
    site.declare("web", version="2")
    site.reaches("paused")
    site.run(70, step=10)
    site.propose("restart", replica=0)
    site.run(90, step=5)
    assert (site.progress()["state"], site.quarantined()) == ("paused", [])


def test_a_new_replica_whose_repair_comes_long_after_a_shared_outage_condemns_nothing(site):
    site.running(rollout=CANARY | {"steps": [1]}, replicas=2)
    site.declare("web", version="2")
    site.reaches("paused")
    site.write("policy.yml", POLICY + '  - {kind: restart_service, target: "web", tier: forbidden}\n')
    site.substrate.healthy = False
    site.run(20)
    site.substrate.crash(site.substrate.slots["web"][0].main)
    site.run(20)
    site.substrate.healthy = True
    site.run(120, step=10)
    site.write("policy.yml", POLICY)
    serves(site, *"22")
    assert site.quarantined() == []


def test_a_second_rollback_does_not_bring_back_the_version_that_the_first_one_left(site):
    site.running(replicas=1)
    for version in "23":
        site.declare("web", version=version)
        serves(site, version)
    for version in "21":
        site.propose("rollback", version=version)
        serves(site, version)
    site.run(30, step=10)
    assert site.substrate.serving("web") == ["1"]


def test_a_fix_that_the_rollback_of_an_earlier_release_has_interrupted_is_deployed_again(site):
    site.substrate.behaviours["2"] = Behaviour(crash_s=60)
    site.running(replicas=3)
    site.declare("web", version="2")
    site.reaches("watching")
    site.declare("web", version="3", rollout={"steps": [1], "pause_s": 200})
    site.until(site.quarantined, step=5)
    serves(site, *"333")


def test_a_withdrawn_canary_whose_successor_is_rejected_is_taken_back(site):
    site.running(rollout=CANARY, watch={"window_s": 30})
    site.declare("web", version="2")
    site.reaches("paused")
    site.write("policy.yml", POLICY + '  - {kind: deploy_service, target: "web", tier: approval_required}\n')
    site.declare("web", version="3")
    site.until(site.pending)
    answer(site, "denied")
    serves(site, *"1111")


@pytest.mark.parametrize(("tier", "first"), [("auto", "deploy_service"), ("approval_required", "restart_service")])
def test_a_declared_fix_goes_before_restarts_of_a_failed_revision(site, tier, first):
    failed_release(site)
    site.until(lambda: site.substrate.serving("web"))
    site.write("policy.yml", ASKS + f'  - {{kind: deploy_service, target: "web", tier: {tier}}}\n')
    before = len(site.records())
    site.substrate.crash(site.substrate.slots["web"][0].main)
    site.declare("web", version="3")
    site.until(lambda: site.records()[before:], step=2)
    assert site.records()[before].request.kind == first
