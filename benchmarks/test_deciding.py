"""The time of one policy decision with its explanation, beside cedarpy and casbin on the same rules and requests.

The peers answer yes or no and evaluate no budgets, windows or sources.  Parsing the policy is not timed for any engine.
"""

from collections.abc import Callable, Sequence
from random import Random
from statistics import median
from timeit import repeat
from typing import Any

import pytest

from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.policy.engine import Situation, Verdict, decide
from fleetwarden.domain.policy.parser import read_policy

GENERAL_MAX = 50  # general globs, however many rules
KIND = "restart_service"
NOW = 1_796_212_800_000_000
ASKED = 200
CASBIN_MODEL = """
[request_definition]
r = act, obj
[policy_definition]
p = act, obj
[policy_effect]
e = some(where (p.eft == allow))
[matchers]
m = r.act == p.act && (r.obj == p.obj || globMatch(r.obj, p.obj))
"""


class Empty:
    """A ledger without uses."""

    def uses(self, *_: Any, **__: Any) -> Sequence[Any]:
        return ()

    def targets(self, *_: Any, **__: Any) -> Sequence[Any]:
        return ()


def patterns(count: int) -> list[tuple[str, str]]:
    """(pattern, a target that it takes)."""
    found = []
    for number in range(count):
        place = number % 20
        if place < 16:
            found.append((f"svc-{number}", f"svc-{number}"))
        elif place < 19 or number // 20 >= GENERAL_MAX:
            found.append((f"team{number}-*", f"team{number}-web"))
        else:
            found.append((f"*-{number}-?", f"shop-{number}-b"))
    return found


def microseconds_each(allowed: Callable[[], int], requests: int) -> float:
    """`allowed` decides all requests and counts those that it allows."""
    assert allowed() == requests
    return 1e6 * median(repeat(allowed, number=1, repeat=5)) / requests


def fleetwarden_us(count: int, targets: list[str]) -> float:
    rules = [
        {"kind": KIND, "target": pattern, "tier": "auto", "rate_limit": {"max": 3, "window_s": 600}}
        for pattern, _ in patterns(count)
    ]
    policy = read_policy(located({"version": 1, "rules": rules}, "policy.yml"), text_digest="sha256:bench")
    requests = [
        ActionRequest(kind=KIND, target=target, source="reconciler", requested_by="reconciler", key="k")
        for target in targets
    ]
    ledger, situation = Empty(), Situation()

    def run() -> int:
        return sum(decide(policy, (), request, ledger, situation, NOW).verdict is Verdict.ALLOW for request in requests)

    return microseconds_each(run, len(targets))


def cedarpy_us(count: int, targets: list[str]) -> float:
    cedarpy = pytest.importorskip("cedarpy", reason="cedarpy is not installed: make bench-deps")
    text = "\n".join(
        f'permit(principal, action == Action::"{KIND}", resource == Service::"{pattern}");'
        if "*" not in pattern
        else f'permit(principal, action == Action::"{KIND}", resource) when {{ context.target like "{pattern}" }};'
        for pattern, _ in patterns(count)
    ).replace("?", "*")  # its `like` has no single-character wildcard
    policies = cedarpy.PolicySet.from_str(text)
    requests = [
        {
            "principal": 'User::"reconciler"',
            "action": f'Action::"{KIND}"',
            "resource": f'Service::"{target}"',
            "context": {"target": target},
        }
        for target in targets
    ]
    return microseconds_each(
        lambda: sum(answer.allowed for answer in cedarpy.is_authorized_batch(requests, policies, [])), len(targets)
    )


def casbin_us(count: int, targets: list[str]) -> float:
    casbin = pytest.importorskip("casbin", reason="casbin is not installed: make bench-deps")
    model = casbin.Model()
    model.load_model_from_text(CASBIN_MODEL)
    enforcer = casbin.Enforcer(model)
    enforcer.add_policies([[KIND, pattern] for pattern, _ in patterns(count)])
    return microseconds_each(lambda: sum(enforcer.enforce(KIND, target) for target in targets), len(targets))


@pytest.mark.parametrize("count", [10, 10_000])
def test_a_decision(figures, count: int) -> None:
    targets = [target for _, target in Random(count).choices(patterns(count), k=ASKED)]
    few = targets if count < 1_000 else targets[:5]  # the peers take time in proportion to the rules
    row = {"Rules": count, "fleetwarden, µs": fleetwarden_us(count, targets)}
    figures("Policy decisions", row | {"cedarpy, µs": cedarpy_us(count, few), "casbin, µs": casbin_us(count, few)})
