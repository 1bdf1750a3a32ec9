"""Releases by other tools are watched, and rolled back only with approval unless the service opts in."""

import math
from collections import Counter
from contextlib import closing

import pytest
from msgspec.structs import replace

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.rollout_state import Halt
from fleetwarden.domain.rollouts.views import View
from tests.histories.protocol.stepped_site import POLICY, CoarseClock, SteppedSite
from tests.histories.protocol.stepped_substrate import Behaviour, SteppedSubstrate


@pytest.fixture
def site(tmp_path):
    clock = CoarseClock()
    substrate = SteppedSubstrate(clock, "docker", creates=True)
    substrate.behaviours["app:bad"] = Behaviour(boot_s=math.inf)
    with closing(SteppedSite(tmp_path, substrate=substrate, clock=clock, DEPLOY_WATCH_WINDOW="60")) as made:
        made.write("policy.yml", POLICY + '  - {kind: restart_service, target: "web", tier: forbidden}\n')
        made.declare("web", process=None, version=None, replicas=None, docker={"container": "web"})
        compose_up(made, "app:1")
        yield made


def compose_up(site, image):
    site.substrate.launch("web", 0, Revision(version=image, definition=f"definition of {image}"))
    site.run(4, step=2)


def test_a_good_release_is_watched_and_left_alone(site):
    assert site.progress()["state"] == "none"
    compose_up(site, "app:2")
    assert site.progress()["state"] == "watching"
    assert site.reaches("succeeded", "failed", step=16)["state"] == "succeeded"
    assert site.records() == []


def test_one_approval_restores_the_stable_revision(site):
    compose_up(site, "app:bad")
    site.until(site.pending, step=5)
    site.run(120, step=30)
    [approval] = site.pending()
    assert site.records() == []
    assert "version app:1 was the last to be fully ready" in approval.request.reason
    site.plane.approving.answer(local_admin(), approval.id, decision="approved", reason="")
    site.until(lambda: site.substrate.serving("web") == ["app:1"], within_s=20)
    site.run(90, step=15)
    assert (len(site.records()), site.pending()) == (1, [])
    assert (site.progress()["state"], site.progress()["version"]) == ("failed", "app:bad")


def test_a_service_that_opts_in_is_rolled_back_once_without_approval(site):
    site.declare("web", rollout={"roll_back_external": True})
    compose_up(site, "app:bad")
    site.until(lambda: site.substrate.serving("web") == ["app:1"], step=5)
    site.run(10)
    assert site.pending() == []
    compose_up(site, "app:bad")
    site.until(site.pending, step=5)
    assert len(site.records("rollback")) == 1
    assert any("has applied it again" in notice for notice in site.notices())


@pytest.mark.parametrize(("image", "warnings"), [("app:bad", 1), ("app:2", 0)])
def test_a_rollout_without_a_ready_replica_is_reported_before_the_platform_gives_up(site, monkeypatch, image, warnings):
    site.declare("web", docker={"swarm": "web"})
    monkeypatch.setattr("tests.histories.protocol.stepped_substrate.READY_WITHIN_S", 600)
    observed = site.substrate._observed
    monkeypatch.setattr(site.substrate, "_observed", lambda *words: replace(observed(*words), rolling_out=True))
    compose_up(site, image)
    site.run(200, step=20)
    assert sum("has no ready replica of version" in notice for notice in site.notices()) == warnings
    assert site.progress()["state"] != "failed"


@pytest.mark.deep
def test_repairs_of_a_failed_release_wait_for_its_rollback_back_off_and_do_not_hide_it(site):
    site.write("policy.yml", POLICY)
    site.declare("web", docker={"compose": {"project": "web", "service": "web"}}, watch={"window_s": 300})
    for image in ("app:1", "app:bad"):
        for index in range(3):
            site.substrate.launch("web", index, Revision(version=image, definition=f"definition of {image}"))
            site.run(6, step=2)
    site.until(site.pending, step=3)
    site.run(20)
    repairs = len(site.records())
    site.run(200, step=10)
    assert len(site.records()) == repairs
    site.plane.approving.answer(local_admin(), site.pending()[0].id, decision="denied", reason="")
    site.run(500, step=3)
    requests = Counter(record.request_digest for record in site.records())
    assert 3 <= max(requests.values()) <= 7  # after 10 s, 20 s and so on
    assert site.progress()["state"] == "failed"


@pytest.mark.parametrize(("block", "restarted"), [({"swarm": "web"}, False), ({"container": "web"}, True)])
def test_a_swarm_service_is_not_restarted_while_its_rollback_waits(site, block, restarted):
    """The restart would become the previous specification, to which `docker service rollback` returns."""
    site.write("policy.yml", POLICY)
    site.declare("web", docker=block | ({"self_healing_s": 1} if "swarm" in block else {}))
    site.substrate.behaviours["app:brief"] = Behaviour(crash_s=20)
    compose_up(site, "app:brief")
    site.until(site.pending, step=3)
    site.run(10)
    before = len(site.records())
    site.run(120, step=10)
    assert (len(site.records()) > before) == restarted


def test_a_rollback_whose_pull_fails_is_proposed_again(site, monkeypatch):
    site.declare("web", rollout={"roll_back_external": True})
    with monkeypatch.context() as registry_down:
        registry_down.setattr(
            site.substrate, "view", lambda *_: View(failure=Halt(code="image_missing", reason=untyped("")))
        )
        compose_up(site, "app:bad")
        site.until(lambda: any(each.outcome for each in site.records("rollback")), step=5)
        site.run(30, step=10)
    site.until(lambda: site.substrate.serving("web") == ["app:1"], step=10)
    assert len(site.records("rollback")) == 2


def test_a_deploy_that_changes_nothing_condemns_nothing(site):
    site.propose("deploy", version="app:1")
    site.until(lambda: any(each.outcome for each in site.records("deploy")))
    site.substrate.healthy = False
    site.run(90, step=15)
    assert site.quarantined() == []


def test_a_release_within_the_start_period_of_its_health_check_is_not_failed(site, monkeypatch):
    site.substrate.behaviours["app:slow"] = Behaviour(boot_s=150)
    monkeypatch.setattr("tests.histories.protocol.stepped_substrate.READY_WITHIN_S", 200)
    compose_up(site, "app:slow")
    assert site.reaches("succeeded", "failed", step=16)["state"] == "succeeded"


def test_a_newer_release_withdraws_the_pending_rollback(site):
    compose_up(site, "app:bad")
    site.until(site.pending, step=5)
    compose_up(site, "app:3")
    assert site.pending() == []
    assert site.reaches("succeeded", "failed", step=16)["state"] == "succeeded"


def test_an_abort_of_a_healthy_release_asks_for_its_rollback(site):
    compose_up(site, "app:2")
    site.command("abort")
    site.until(site.pending, within_s=3)
    [approval] = site.pending()
    assert approval.request.params["version"] == "app:1"
    assert f"waits for approval {approval.id}" in site.progress()["message"]
    site.plane.approving.answer(local_admin(), approval.id, decision="denied", reason="it is fine")
    assert "was rejected" in site.progress()["message"]


def test_the_status_says_when_a_rollback_did_not_help(site):
    site.declare("web", rollout={"roll_back_external": True})
    compose_up(site, "app:bad")
    site.substrate.behaviours["app:1"] = Behaviour(crash_s=20)
    site.until(lambda: "its rollback did not help" in site.progress()["message"], within_s=120, step=8)
    assert site.progress()["version"] == "app:bad"
    assert not site.plane.store.read(lambda tx: tx.quarantines.active(None))
