"""A stop and a start are no way to a count that the policy would not scale to."""

from __future__ import annotations

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.domain.fleet import DesiredState
from fleetwarden.domain.policy.parser import read_policy
from fleetwarden.ports.desired import OverrideDraft
from tests.controllers.conftest import Bench

pytestmark = pytest.mark.req("AUT-12", "POL-1")


def override(bench: Bench, replicas: int | None, state: DesiredState | None = None) -> int:
    """How many replicas run afterwards."""
    draft = OverrideDraft(service="web", replicas=replicas, state=state, reason="", by="eve")
    bench.store.transact("override", lambda tx: tx.service_overrides.put(draft))
    bench.settle_down()
    return len(bench.substrate.instances("web"))


def stop_with_scaling(bench: Bench, tier: str) -> None:
    text = f"version: 1\ndefaults: {{tier: auto}}\nrules: [{{kind: scale_service, target: web, tier: {tier}}}]"
    bench.policy(read_policy(parse(text, "policy.yml"), text_digest="sha256:0"))
    assert override(bench, None, DesiredState.STOPPED) == 0


@pytest.mark.parametrize(("tier", "asked", "runs"), [("forbidden", 5, 0), ("forbidden", 2, 2), ("auto", 5, 5)])
def test_a_start_with_a_higher_count_needs_the_tier_of_scaling(bench: Bench, tier: str, asked: int, runs: int) -> None:
    stop_with_scaling(bench, tier)
    assert override(bench, asked) == runs


def test_it_is_asked_about_where_scaling_is_and_carried_out_once_granted(bench: Bench) -> None:
    stop_with_scaling(bench, "approval_required")
    assert override(bench, 5) == 0
    [asked] = bench.approvals()
    bench.desk.grant(asked.seq, by="ann", reason="")
    bench.settle_down()
    assert len(bench.substrate.instances("web")) == 5


def test_a_count_that_was_allowed_before_is_started_again(bench: Bench) -> None:
    assert override(bench, 5) == 5
    stop_with_scaling(bench, "forbidden")
    assert override(bench, 5) == 5
