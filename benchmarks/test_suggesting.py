"""`policy suggest` over 100,000 and 1,000,000 decisions: its peak memory must not follow the ledger."""

import json
import os
import resource
import subprocess
import sys

from benchmarks.test_console import PEAK
from fleetwarden.domain.actions import ActionRequest, Verdict
from fleetwarden.domain.policy.suggestions import APPROVALS_MIN
from fleetwarden.ports.stores import DecisionDraft
from tests.app.site import Site
from tests.cli.commands.test_policy_suggest import crash, start

NAMES = [f"s{number}" for number in range(100)]
BATCH = 1000


def draft(number):
    kind, verdict = ("start_service", Verdict.ALLOW) if number % 2 else ("restart_service", Verdict.QUEUE_APPROVAL)
    request = ActionRequest(
        kind=kind, target=NAMES[number // 2 % len(NAMES)], source="reconciler", requested_by="a", key=f"k{number}"
    )
    return DecisionDraft(
        request=request, verdict=verdict, code="tier", reason="a", rule="a", rule_source="a", policy_digest="a"
    )


def child_cpu_s():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(folder, size):
    site = Site(folder)
    try:
        start(site, ["web", *NAMES])
        for _ in range(APPROVALS_MIN):  # enough for a rule, so that the replay runs
            crash(site, "web")
        for first in range(0, size, BATCH):
            drafts = [draft(number) for number in range(first, first + BATCH)]
            site.plane.store.transact("fill", lambda tx, drafts=drafts: tx.decisions.append_many(drafts))
            site.clock.advance(3600)
    finally:
        site.stop()
    program, before = f"{PEAK}; from fleetwarden.cli import main; main()", child_cpu_s()
    command = [sys.executable, "-c", program, "--config", folder, "policy", "suggest", "--json"]
    output = subprocess.check_output(command, env=os.environ | site.environment, text=True)
    report, _ = json.JSONDecoder().raw_decode(output)
    assert report["replay"]["approvals"] == size // 2 + APPROVALS_MIN
    peak = int(output.split("VmHWM:")[1].split()[0]) / 1024
    return {"Decisions": size, "Peak MiB": peak, "CPU s": child_cpu_s() - before}


def test_memory_does_not_follow_the_ledger(figures, tmp_path_factory):
    small, large = (measure(tmp_path_factory.mktemp("suggest"), size) for size in (100_000, 1_000_000))
    for row in (small, large):
        figures("Policy suggestions", row)
    assert large["Peak MiB"] < 1.25 * small["Peak MiB"]
