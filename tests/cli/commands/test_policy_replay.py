"""`policy replay` over the ledger of a plane."""

import json

import pytest

from fleetwarden.cli.commands.safety import policy_replay
from tests.app.site import site as site  # noqa: PLC0414

POLICY = """rules:
  - {kind: "*_service", target: web, tier: auto, rate_limit: {max: 2, window_s: 1h}}
  - {kind: stop_service, target: web, tier: forbidden}
"""


@pytest.mark.parametrize(
    ("candidate", "changes"),
    [
        (POLICY, []),
        (POLICY.replace("max: 2", "max: 3"), ["loosened restart_service"]),
        (POLICY.replace("max: 2", "max: 1"), ["tightened restart_service"]),
        (POLICY.replace("forbidden", "approval_required"), ["loosened stop_service", "loosened scale_service"]),
    ],
)
def test_changes_are_listed(shell, site, monkeypatch, candidate, changes):
    site.write("policy.yml", POLICY)
    site.restart()
    for kind in ("restart", "restart", "restart", "restart", "stop"):
        site.propose(kind)
        site.run()
    site.propose("scale", replicas=0)
    site.stop()
    site.write("new.yml", candidate)
    shell.setenv("FLEET_DATA_DIR", ".")
    monkeypatch.setattr(policy_replay, "PAGE", 3)
    ran = shell("--config", ".", "policy", "replay", "new.yml", "--tightened", "--check", "--json")
    result = json.loads(ran.out)
    assert [f"{item['change']} {item['kind']}" for item in result["changes"]] == changes
    assert sum(result["counts"].values()) == 7
    assert ran.code == ("loosened" in str(changes))


QUORUM = """rules:
  - {kind: stop_service, target: web, tier: approval_required, approvers: {teams: [dba], count: 2}}
  - {kind: deploy_service, target: "*", tier: auto, verified_on: {group: staging}}
  - {caller: bot, target: "*", tier: approval_required, max_pending: 2}
"""


@pytest.mark.parametrize(
    ("old", "new", "keys"),
    [
        ("count: 2", "count: 3", set()),
        ("teams: [dba], count: 2", "count: 1", {"approvers"}),
        ("[dba]", "[dba, dev]", {"approvers"}),
        ("rules:", "options: {allow_self_approval: true}\nrules:", {"allow_self_approval"}),
        (", verified_on: {group: staging}", "", {"verified_on"}),
        ("max_pending: 2", "max_pending: 3", {"max_pending"}),
    ],
)
def test_the_check_fails_on_a_loosening_that_changes_no_verdict(shell, site, old, new, keys):
    site.write("policy.yml", QUORUM)
    site.restart()
    site.propose("stop")
    site.stop()
    site.write("policy.yml", QUORUM.replace(old, new))
    shell.setenv("FLEET_DATA_DIR", ".")
    ran = shell("--config", ".", "policy", "replay", "policy.yml", "--check", "--json")
    assert ({each["key"] for each in json.loads(ran.out)["loosenings"]}, ran.code) == (keys, bool(keys))
