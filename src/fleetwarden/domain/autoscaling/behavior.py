"""Parser for the HPA `behavior:` field, with the names, bounds and defaults of autoscaling/v2.

The field can be copied from an HPA unchanged. Omitted values get the HPA defaults, and values that HPA rejects are
rejected.
"""

from contextlib import suppress

from fleetwarden.domain.autoscaling.fields import PartProblem, read_mapping
from fleetwarden.domain.parsing.nodes import Node
from fleetwarden.domain.parsing.quantities import parse_quantity
from fleetwarden.domain.parsing.values import problem_of_number, problem_of_whole, quoted
from fleetwarden.domain.specs.scaling import HPA_BEHAVIOR, Behavior, PolicyType, RatePolicy, Rules, Select

_RULES = ("policies", "selectPolicy", "stabilizationWindowSeconds", "tolerance")
POLICIES_MAX = 16
TOLERANCE_MAX = 1000


def read_behavior(node: Node) -> Behavior:
    """Parse a `behavior:` block. Raises PartProblem."""
    keys = read_mapping(node, "behavior", ("scaleUp", "scaleDown"))
    up, down = HPA_BEHAVIOR.up, HPA_BEHAVIOR.down
    return Behavior(
        up=_read_rules(keys["scaleUp"], "behavior.scaleUp", up) if "scaleUp" in keys else up,
        down=_read_rules(keys["scaleDown"], "behavior.scaleDown", down) if "scaleDown" in keys else down,
    )


def _read_rules(node: Node, field: str, default: Rules) -> Rules:
    keys = read_mapping(node, field, _RULES)
    select, window, tolerance = default.select, default.window_s, default.tolerance
    if "selectPolicy" in keys:
        select_node = keys["selectPolicy"]
        if select_node.value not in list(Select):
            raise PartProblem(
                select_node, f"{field}.selectPolicy", f"{quoted(select_node)} is not one of Max, Min, Disabled"
            )
        select = Select(select_node.value)
    if "stabilizationWindowSeconds" in keys:
        select_node = keys["stabilizationWindowSeconds"]
        if problem := problem_of_whole(select_node, 0, 3600):
            raise PartProblem(select_node, f"{field}.stabilizationWindowSeconds", problem)
        window = int(select_node.value)
    if "tolerance" in keys:
        tolerance = _read_tolerance(keys["tolerance"], f"{field}.tolerance")
    policies = _policies(keys["policies"], f"{field}.policies") if "policies" in keys else default.policies
    return Rules(policies=policies, select=select, window_s=window, tolerance=tolerance)


def _read_tolerance(node: Node, field: str) -> float:
    """Parse a tolerance: a number, or a Kubernetes quantity (a cluster prints 0.05 as 50m)."""
    if isinstance(node.value, str):
        with suppress(ValueError):
            node = Node(float(parse_quantity(node.value)), node.file, node.line, text=node.text)
    if problem := problem_of_number(node, 0, TOLERANCE_MAX):
        raise PartProblem(node, field, problem)
    return float(node.value)


def _policies(node: Node, field: str) -> tuple[RatePolicy, ...]:
    if not node.is_list or not 1 <= len(node.items()) <= POLICIES_MAX:
        raise PartProblem(node, field, f"{quoted(node)}: expected a list of 1 to {POLICIES_MAX} policies")
    return tuple(_read_rate_policy(item, f"{field}[{place}]") for place, item in enumerate(node.items()))


def _read_rate_policy(node: Node, field: str) -> RatePolicy:
    keys = read_mapping(node, field, ("type", "value", "periodSeconds"), ("type", "value", "periodSeconds"))
    if keys["type"].value not in list(PolicyType):
        raise PartProblem(keys["type"], f"{field}.type", f"{quoted(keys['type'])} is not one of Pods, Percent")
    for name, high in (("value", 2_147_483_647), ("periodSeconds", 1800)):
        if problem := problem_of_whole(keys[name], 1, high):
            raise PartProblem(keys[name], f"{field}.{name}", problem)
    return RatePolicy(
        type=PolicyType(keys["type"].value), value=int(keys["value"].value), period_s=int(keys["periodSeconds"].value)
    )
