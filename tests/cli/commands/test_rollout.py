"""`fleetwarden rollout` against a real plane, whose clock advances between two polls."""

import json
import re
from contextlib import closing

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.cli.client import PlaneClient
from fleetwarden.cli.commands.changes import rollout
from tests.histories.protocol.stepped_site import POLICY, SteppedSite
from tests.histories.protocol.stepped_substrate import Behaviour


@pytest.fixture
def site(tmp_path, shell, monkeypatch):
    (tmp_path / "plane").mkdir()
    with closing(SteppedSite(tmp_path / "plane", DEPLOY_WATCH_WINDOW="40")) as made:
        client = made.client("operator")

        def exchange(_client, method, target, sent, _headers):
            response = client.request(method, target, content=sent, headers={"Content-Type": "application/json"})
            made.tick(5)
            return response.status_code, response.content, None

        monkeypatch.setattr(PlaneClient, "_exchange", exchange)
        monkeypatch.setattr(rollout, "POLL_S", 0)
        shell.setenv("FLEET_URL", "http://127.0.0.1:8800")
        shell.setenv("FLEET_TOKEN", "unused")
        made.running(replicas=2, rollout={"order": "start-first", "steps": [1], "pause_s": 40})
        made.declare("web", version="2")
        yield made


def test_watch_follows_a_release_from_before_its_proposal_to_its_success(site, shell):
    ran = shell("rollout", "status", "web", "--watch")
    states = [line.split(": ")[1].split(",")[0] for line in ran.out.splitlines() if line.startswith("web")]
    assert (ran.code, [each for each in states if each != "progressing"]) == (
        0,
        ["pending", "paused", "watching", "succeeded"],
    )
    assert site.substrate.serving("web") == ["2", "2"]


def test_watch_exits_1_if_the_release_fails_and_still_does_after_its_rollback(site, shell):
    site.write("policy.yml", POLICY + '  - {kind: rollback_service, target: "web", tier: approval_required}\n')
    site.substrate.behaviours["2"] = Behaviour(crash_s=20)
    ran = shell("rollout", "status", "web", "--watch")
    assert ran.code == 1
    assert re.search(r"its rollback waits for approval A-1: .* approvals grant A-1$", ran.out)
    ran = shell("rollout", "status", "web", "--watch", "--json")
    assert (ran.code, json.loads(ran.out.splitlines()[-1])["state"]) == (1, "failed")
    site.plane.approving.answer(local_admin(), "A-1", decision="approved", reason="")
    site.run(100, step=10)
    ran = shell("rollout", "status", "web", "--watch")
    assert (ran.code, site.substrate.serving("web")) == (1, ["1", "1"])
    assert ran.out.startswith("web 2: failed")


def test_watch_exits_1_at_its_timeout(site, shell, monkeypatch):
    monkeypatch.setattr("fleetwarden.cli.commands.changes.rollout.system_clock", lambda: site.clock)
    ran = shell("rollout", "status", "web", "--watch", "--timeout", "20s")
    assert ran.code == 1
    assert "has not ended after 20 s" in ran.out + ran.err
    assert shell("rollout", "status", "web", "--timeout", "20s").code == 2


def test_an_operator_pauses_resumes_promotes_and_aborts(site, shell):
    site.reaches("paused")
    summary = "paused, 1 of 2 updated: waiting for its next step (until "
    assert f"web 2: {summary}" in shell("rollout", "status", "web").out
    assert re.search(rf"web .* 2, 1 .*: paused \(X-2\) +rollout {re.escape(summary)}[^TZ]+\n", shell("status").out)
    assert shell("rollout", "pause", "web").code == 0
    ran = shell("rollout", "status", "web")
    assert "paused by" in ran.out
    assert "rollout resume web" in ran.out
    ran = shell("rollout", "promote", "web")
    assert ran.code != 0
    assert "rollout resume web" in ran.err
    assert "goes on" in shell("rollout", "resume", "web").out
    assert "next step" in shell("rollout", "promote", "web").out
    site.reaches("watching")
    assert "its rollback is proposed" in shell("rollout", "abort", "web", "--reason", "orders fail").out
    assert "orders fail" in site.records("rollback")[0].request.reason
