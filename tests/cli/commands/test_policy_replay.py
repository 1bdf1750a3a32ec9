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
