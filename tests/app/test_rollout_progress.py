"""The wording of a rollout's state, in its progress and in its service's status."""

from contextlib import closing

import pytest

from fleetwarden.app.auth.identity import Caller, local_admin
from fleetwarden.domain.errors import Conflict, Refused
from tests.histories.protocol.stepped_site import POLICY, SteppedSite
from tests.histories.protocol.stepped_substrate import Behaviour


@pytest.fixture
def site(tmp_path):
    with closing(SteppedSite(tmp_path, DEPLOY_WATCH_WINDOW="40")) as made:
        made.running(replicas=2, rollout={"steps": [1]})
        made.declare("web", version="2")
        made.reaches("paused")
        yield made


def reason(site):
    return site.plane.fleet.service(local_admin(), "web")["reason"]


def test_an_operators_pause_has_no_end_time_and_cannot_be_promoted(site):
    site.command("pause")
    assert (site.progress()["until"], site.progress()["commands"]) == (None, ["resume", "abort"])
    assert reason(site) == "rollout paused, 1 of 2 updated: paused by local admin"
    with pytest.raises(Conflict, match="fleetwarden rollout resume web"):
        site.command("promote")
    site.command("resume")
    assert reason(site) == "rollout progressing, 1 of 2 updated: replacing replicas"


def test_the_status_keeps_a_blocked_repair_beside_the_rollout(site):
    site.write("policy.yml", POLICY + '  - {kind: restart_service, target: "web", tier: forbidden}\n')
    site.command("pause")
    site.substrate.crash(site.substrate.slots["web"][1].copies[0])
    site.until(lambda: "forbidden" in reason(site), within_s=20)
    assert "rollout paused, 1 of 2 updated" in reason(site)


def test_a_rollback_has_succeeded_only_after_its_watch(site):
    site.command("abort")
    site.until(lambda: site.progress()["message"].endswith("it was rolled back, and watch V-3 is running"), within_s=20)
    site.until(lambda: site.progress()["message"].endswith("its rollback has succeeded"), within_s=90, step=15)
    site.plane.components.quarantining.clear(local_admin(), "web", reason="fixed")
    assert site.notices()[-1] == "web: local admin cleared the quarantine of version 2: fixed"


def test_a_rollback_did_not_help_if_the_watch_of_a_repair_after_it_fails(site):
    site.command("abort")
    site.substrate.behaviours["1"] = Behaviour(crash_s=20)
    site.until(lambda: "its rollback did not help" in site.progress()["message"], within_s=120, step=5)


def test_a_failed_release_is_done_even_if_a_freeze_defers_its_rollback(site):
    site.command("abort")
    site.freeze()
    assert not site.reaches("failed")["done"]
    site.run(20, step=10)
    assert (site.progress()["done"], site.records("rollback")) == (True, [])


def test_an_abort_halts_at_once_and_its_rollback_is_its_callers(site):
    site.write("policy.yml", POLICY + "  - {target: web, source: operator, tier: approval_required, final: true}\n")
    site.command("abort")
    site.until(site.pending, within_s=10)
    with pytest.raises(Refused, match="local admin has made this request"):
        site.plane.approving.answer(local_admin(), "A-1", decision="approved", reason="checked")
    assert site.records("rollback") == []


@pytest.mark.parametrize(("decision", "text"), [("denied", "was rejected (A-1)"), ("approved", "is approved (A-1)")])
def test_a_decided_approval_is_no_longer_awaited(site, decision, text):
    site.write("policy.yml", POLICY + '  - {kind: rollback_service, target: "web", tier: approval_required}\n')
    site.command("abort")
    site.until(site.pending, within_s=10)
    second = Caller(person="ada", token="ada", roles=("approver",))
    site.plane.approving.answer(second, "A-1", decision=decision, reason="checked")
    assert site.progress()["message"].endswith(f"its rollback {text}")
