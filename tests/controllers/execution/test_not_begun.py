"""An action whose call certainly did not begin is fenced again, and costs its service nothing."""

import msgspec
import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.domain.actions import Kind, Source
from fleetwarden.domain.errors import NotCalled
from fleetwarden.domain.policy.parser import read_policy
from fleetwarden.ports.desired import OverrideDraft
from fleetwarden.testing import a_request, a_service

ONCE = "rate_limit: {max: 1, window_s: 3600}"


def allow(bench, defaults, rules=""):
    bench.policy(
        read_policy(parse(f"version: 1\ndefaults: {{{defaults}}}\nrules: [{rules}]", "policy.yml"), text_digest="0")
    )


def slow_commits(bench, times):
    real, left = bench.store.transact, [times]

    def slow(name, fn):
        done = real(name, fn)
        if name == "commit_1" and left[0] and any(record.state == "running" for record in bench.records()):
            left[0] -= 1
            bench.clock.advance(2.5)
        return done

    bench.store.transact = slow


def run(bench, seconds=8):
    for _ in range(seconds):
        bench.settle_down(1)
        bench.clock.advance(1)


def test_a_repair_that_missed_its_start_window_runs_with_its_only_budget_slot(bench):
    allow(bench, f"tier: auto, {ONCE}")
    slow_commits(bench, 2)
    bench.substrate.crash("web", 1)
    bench.settle_down(1)
    assert ([record.state for record in bench.records()], bench.calls()) == (["prepared"], 0)
    run(bench, 10)
    assert [execution.state for execution in bench.executions()] == ["executed"]
    assert (bench.substrate.instances("web"), bench.calls()) == ({0: True, 1: True}, 1)
    assert sum("did not start" in notice for notice in bench.notices()) == 1


def test_a_granted_action_that_missed_its_start_window_keeps_its_grant(bench):
    allow(bench, f"tier: approval_required, {ONCE}")
    slow_commits(bench, 1)
    bench.substrate.crash("web", 1)
    bench.look()
    bench.approval_service.grant(bench.approvals()[0].seq, by="ann", reason="")
    run(bench)
    assert ([approval.status for approval in bench.approvals()], bench.calls()) == (["closed"], 1)


def test_an_implied_kind_is_charged_once_and_does_not_block_the_second_fence(bench):
    allow(bench, f"tier: auto, {ONCE}", "{kind: stop_service, target: web, tier: auto}")
    slow_commits(bench, 1)
    draft = OverrideDraft(service="web", replicas=0, state=None, reason="", by="eve")
    bench.store.transact("override", lambda tx: tx.service_overrides.put(draft))
    run(bench)
    assert not bench.substrate.instances("web")
    assert len(bench.store.read(lambda tx: tx.decisions.uses(Kind.STOP, "web", 0, dry_run=False, limit=9))) == 1


def test_an_unreachable_substrate_uses_no_budget_and_causes_no_backoff(bench):
    allow(bench, f"tier: auto, {ONCE}")
    actuate = bench.substrate.actuate

    def unreachable(_):
        raise NotCalled("cannot reach the engine")

    bench.substrate.actuate = unreachable
    bench.substrate.crash("web", 1)
    run(bench, 70)  # beyond the first authorisation's lifetime
    assert "cannot reach the engine" in bench.reconciler.status_of("web").reason
    bench.substrate.actuate = actuate
    run(bench)
    assert [execution.state for execution in bench.executions()] == ["executed"]


@pytest.mark.parametrize(
    ("defaults", "break_glass", "result"),
    [
        (f"tier: auto, {ONCE}", False, "denied"),
        (f"tier: auto, {ONCE}", True, "prepared"),
        (f"tier: approval_required, {ONCE}", True, "queued"),
        (f"tier: forbidden, {ONCE}", True, "denied"),
        ("tier: auto, rate_limit: {max: 0, window_s: 60}", True, "denied"),
    ],
)
def test_break_glass_passes_a_spent_rate_limit_and_nothing_stricter(bench, defaults, break_glass, result):
    bench.substrate.crash("web", 1)
    run(bench, 2)
    allow(bench, defaults)
    request = a_request(a_service("web", replicas=2), source=Source.OPERATOR, key="by hand")
    [admission] = bench.gate.admit([msgspec.structs.replace(request, break_glass=break_glass)], fence=None)
    run(bench, 2)
    assert (admission.answer, bench.calls()) == (result, 2 if result == "prepared" else 1)
    if result == "prepared":
        assert admission.decision.numbers["rate"]["break_glass"]
        assert any("break-glass" in notice and "past its rate limit" in notice for notice in bench.notices())
