"""A request must be allowed under every kind that it implies."""

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.domain.fleet import DesiredState
from fleetwarden.domain.policy.parser import read_policy
from fleetwarden.ports.desired import OverrideDraft
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled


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


@pytest.mark.parametrize(("tier", "asked", "runs"), [("forbidden", 5, 2), ("forbidden", 2, 2), ("auto", 5, 5)])
def test_a_start_with_a_higher_count_needs_the_tier_of_scaling(bench: Bench, tier: str, asked: int, runs: int) -> None:
    stop_with_scaling(bench, tier)
    assert override(bench, asked) == runs


def test_it_starts_as_it_last_ran_and_the_scale_waits_for_its_own_approval(bench: Bench) -> None:
    stop_with_scaling(bench, "approval_required")
    assert override(bench, 5) == 2
    [asked] = bench.approvals()
    assert asked.request.kind == "scale_service"
    bench.approval_service.grant(asked.seq, by="ann", reason="")
    bench.settle_down()
    assert len(bench.substrate.instances("web")) == 5


def test_a_count_that_was_allowed_before_is_started_again(bench: Bench) -> None:
    assert override(bench, 5) == 5
    stop_with_scaling(bench, "forbidden")
    assert override(bench, 5) == 5


def policy(*rules, default="auto"):
    text = (
        f"version: 1\ndefaults: {{tier: {default}}}\nrules: [{', '.join(f'{{target: web, {rule}}}' for rule in rules)}]"
    )
    return read_policy(parse(text, "policy.yml"), text_digest="sha256:0")


def test_a_grant_does_not_start_a_count_that_has_been_forbidden_since(bench):
    stop_with_scaling(bench, "approval_required")
    override(bench, 9)
    bench.policy(policy("kind: scale_service, tier: forbidden"))
    bench.approval_service.grant(bench.approvals()[0].seq, by="ann", reason="")
    bench.settle_down()
    assert (len(bench.substrate.instances("web")), bench.approvals()[0].status) == (2, "voided")


def test_the_implied_kind_is_checked_again_at_the_fence(bench):
    stop_with_scaling(bench, "forbidden")
    draft = OverrideDraft(service="web", replicas=9, state=None, reason="", by="eve")
    bench.store.transact("override", lambda tx: tx.service_overrides.put(draft))
    bench.policy(policy())
    assert bench.look().prepared
    bench.policy(policy("kind: scale_service, tier: forbidden"))
    bench.act()
    assert not bench.substrate.instances("web")


def test_the_rate_limit_of_the_implied_kind_applies(bench):
    stop_with_scaling(bench, "auto, rate_limit: {max: 0, window_s: 60}")
    assert override(bench, 9) == 2


@pytest.mark.parametrize(
    ("rule", "default", "left"),
    [
        ("kind: stop_service, tier: forbidden", "auto", 2),
        ("kind: stop_service, tier: approval_required", "auto", 2),
        ("kind: noop, tier: auto", "forbidden", 2),
        ("kind: noop, tier: auto", "approval_required", 2),
        ("kind: stop_service, tier: auto", "approval_required", 0),
    ],
)
def test_scaling_to_zero_needs_the_tier_of_a_stop(bench, rule, default, left):
    bench.policy(policy("kind: scale_service, tier: auto", rule, default=default))
    assert override(bench, 0) == left


@pytest.mark.parametrize(("kind", "counts"), [("stop_service", (2, 2)), ("start_service", (0, 0))])
def test_a_freeze_of_a_kind_holds_a_scale_that_implies_it(bench, kind, counts):
    bench.store.transact(
        "freeze", lambda tx: tx.freezes.add(scope="kind", value=kind, owner="k", reason="", until=None)
    )
    assert (override(bench, 0), override(bench, 2)) == counts


def test_scaling_from_zero_answers_to_an_explicit_start_rule(bench):
    bench.policy(policy("kind: start_service, tier: forbidden"))
    assert (override(bench, 0), override(bench, 2)) == (0, 0)


def test_the_autoscaler_reaches_its_minimum_of_zero_although_a_stop_is_forbidden(bench):
    world = Scaling(
        bench, scaled(min=0, scale_down_stabilization_samples=1), policy=policy("kind: stop_service, tier: forbidden")
    )
    world.load(0)
    world.round()
    assert world.count() == 0
