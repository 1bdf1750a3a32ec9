"""`policy suggest` over the ledger of a plane whose services crash."""

import json
import random
import subprocess

import pytest

from fleetwarden.app.auth.identity import local_admin
from tests.app.fleet.test_block_causes import served
from tests.app.site import site as site  # noqa: PLC0414

POLICY = """version: 1
defaults:  # ask first
  tier: approval_required
rules:
  - {kind: start_service, target: "*", tier: auto, blast_radius: {max_targets: 50, window_s: 1h}}
  - {kind: restart_service, target: vault, tier: approval_required, final: true}
  - {kind: restart_service, target: flaky, tier: auto}  # to be reviewed

# Who may approve.
options: {allow_self_approval: false}
"""
PASSES = ("fleet_reconciler", "worker", "action_executor", "deploy_watch")
WATCH = ", watch: {window_s: 6, poll_s: 2, grace_s: 1}"


def start(site, names):
    site.write("policy.yml", POLICY)
    site.declare(WATCH, names=names, replicas=1)
    for name in names:
        site.substrate.boot(name)
    site.restart()


def crash(site, name, *, answer="approved", relapse=False):
    """One crash, its repair and its watch. After a rejection or a relapse, the service recovers without the plane."""
    site.substrate.crash(name, 0)
    site.run(2, passes=PASSES)
    for approval in site.pending():
        site.clock.advance(600)
        site.plane.approving.answer(local_admin(), approval.id, decision=answer, reason="")
    site.run(4 if site.plane.store.read(lambda tx: tx.watches.running(name)) is None else 0, passes=PASSES)
    if relapse:
        site.substrate.crash(name, 0)
    site.run(30, step=3, passes=("deploy_watch",))
    if relapse or answer == "denied":
        site.substrate.boot(name)
    site.clock.advance(3 * 3600)


def suggest(shell, site, *options):
    site.stop()
    shell.setenv("FLEET_DATA_DIR", ".")
    ran = shell("--config", ".", "policy", "suggest", *options)
    assert ran.code == 0, ran
    return ran.out


def test_an_empty_ledger_is_too_little_evidence(shell, site):
    start(site, ["web"])
    assert suggest(shell, site).startswith("Too little evidence in 0 decisions")


def test_the_summary_does_not_count_earlier_edits_as_the_patch(shell, site):
    start(site, ["web", "db", "flaky"])
    crash(site, "db", answer="denied")
    for name in ["web"] * 10 + ["flaky"]:
        crash(site, name)
    site.write("policy.yml", POLICY.replace("target: flaky", "target: db"))
    report = json.loads(suggest(shell, site, "--json"))
    assert [report["replay"][name] for name in report["effect"]] == [11, 1, 1]
    assert report["effect"] == {"approvals_removed": 10, "tightened": 0, "rejected_allowed": 0}
    assert "removes 10 of 11 approvals" in report["summary"]
    assert "already allows 1" in report["summary"]


@pytest.mark.deep
def test_a_running_plane_analyses_once_for_the_command_and_the_console(shell, site):
    start(site, ["web"])
    for _ in range(10):
        crash(site, "web")
    token = site.plane.administration.create_token(local_admin(), name="a", roles=("viewer",), person="", for_s=None)
    shell.setenv("FLEET_TOKEN", token["secret"])
    with served(site.plane) as url:
        shell.setenv("FLEET_URL", url)
        ran = shell("policy", "suggest", "--json")
    assert ran.code == 0, ran
    report = json.loads(ran.out)
    assert report["replay"]["approvals_removed"] == 10
    site.clock.advance(60)
    assert site.plane.components.suggestions.latest(local_admin())["report"]["at"] == report["at"]


@pytest.mark.deep
def test_a_simulated_month(shell, site):
    good = [f"web-{number}" for number in range(6)] + ["api"]
    start(site, [*good, "db", "vault", "flaky", "batch", "rare"])
    events = [(name, {}) for name in good[:-1] * 28 + ["api"] * 22 + ["vault", "db"] * 10 + ["rare", "batch"] * 3]
    events += [("db", {"answer": "denied"})] * 2 + [("flaky", {"relapse": True}), ("batch", {"relapse": True})] * 4
    random.Random(1).shuffle(events)
    for name, event in events:
        crash(site, name, **event)
    report = json.loads(suggest(shell, site, "--json"))
    findings = {finding["target"]: finding for finding in report["findings"]}
    assert {name: finding["change"] for name, finding in findings.items()} == {
        **dict.fromkeys(("web-*", "api"), "loosen"),
        **dict.fromkeys(("db", "vault", "batch", "rare"), "keep"),
        "flaky": "tighten",
    }
    assert findings["rare"]["reason"].startswith("too little evidence")
    assert (findings["api"]["count"], findings["api"]["healthy"], findings["db"]["rejected"]) == (22, 22, 2)
    replay = report["replay"]
    assert replay["approvals_removed"] >= 0.8 * replay["approvals"]
    assert replay["rejected_allowed"] == 0

    output = suggest(shell, site)
    print(output)
    subprocess.run(["git", "apply"], input=output, text=True, cwd=site.folder, check=True)
    patched = (site.folder / "policy.yml").read_text().splitlines()
    assert [line for line in patched if line in POLICY.splitlines()] == POLICY.splitlines()
    counts = json.loads(shell("--config", ".", "policy", "replay", "policy.yml", "--json").out)["counts"]
    assert counts == {name: replay[name] for name in counts}
    assert json.loads(suggest(shell, site, "--json"))["patch"] is None
    site.restart()
    site.substrate.crash("web-0", 0)
    site.substrate.crash("db", 0)
    site.run()
    assert [approval.request.target for approval in site.pending()] == ["db"]
