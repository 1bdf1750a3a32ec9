"""Parsers for the compound fields of a `scaling:` block: steps, signals, schedules and cost.

The first error invalidates the whole block.
"""

import re
from collections.abc import Callable
from decimal import Decimal

from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import close, described, problem_of_number, problem_of_whole, quoted
from fleetwarden.domain.specs.scaling import CostCeiling, Fallback, Schedule, SignalTarget, Step
from fleetwarden.domain.specs.windows import read_window

SCHEDULES_MAX = 32
_MONEY = re.compile(r"[0-9]{1,9}(?:\.[0-9]{1,9})?")


class PartProblem(Exception):
    """An invalid field of a block, with its location."""

    def __init__(self, node: Node, field: str, reason: str) -> None:
        super().__init__(reason)
        self.node = node
        self.field = field
        self.reason = reason


def read_mapping(node: Node, field: str, known: tuple[str, ...], needed: tuple[str, ...] = ()) -> dict[str, Node]:
    """Return a nested mapping's entries. Raises PartProblem for an unknown, duplicate or missing key."""
    if not node.mapping:
        raise PartProblem(node, field, f"{described(node)}, expected a mapping")
    found: dict[str, Node] = {}
    for key, value in node.fields():
        name = str(key.value)
        if name not in known:
            raise PartProblem(key, f"{field}.{name}", f"unknown key{close(name, known)}")
        if name in found:
            raise PartProblem(key, f"{field}.{name}", "appears twice")
        found[name] = value
    for name in needed:
        if name not in found:
            raise PartProblem(node, f"{field}.{name}", "is missing")
    return found


def read_step(field: str, node: Node) -> Step:
    """Convert an already validated step, such as `3` or `"25%"`, to a Step."""
    if isinstance(node.value, str):
        return Step(amount=int(node.value[:-1]), percent=True)
    assert type(node.value) is int, field
    return Step(amount=node.value)


def read_signals(
    node: Node, *, most: int, signal: Callable[[Node], str | None], target: Callable[[Node], str | None]
) -> tuple[SignalTarget, ...]:
    """Parse `[{signal: queue_depth, target: 100}, {signal: cpu, target: 60}]`. The highest recommendation wins."""
    items = node.items()
    if not 1 <= len(items) <= most:
        raise PartProblem(node, "signals", f"{len(items)} signals, expected 1 to {most}")
    found: dict[str, SignalTarget] = {}
    for place, item in enumerate(items):
        field = f"signals[{place}]"
        keys = read_mapping(item, field, ("signal", "target"), ("signal", "target"))
        for name, check in (("signal", signal), ("target", target)):
            if problem := check(keys[name]):
                raise PartProblem(keys[name], f"{field}.{name}", problem)
        name = keys["signal"].value
        if name in found:
            raise PartProblem(item, field, f"signal {name!r} appears twice")
        found[name] = SignalTarget(signal=name, target=float(keys["target"].value))
    return tuple(found.values())


def read_schedules(node: Node, *, low: int, high: int) -> tuple[Schedule, ...]:
    """Parse `schedules`, the minimum counts by time of day: `[{window: "08:00-18:00", min: 4}]`.

    Windows are written as in a policy file.
    """
    items = node.items()
    if not 1 <= len(items) <= SCHEDULES_MAX:
        raise PartProblem(node, "schedules", f"{len(items)} schedules, expected 1 to {SCHEDULES_MAX}")
    found = []
    for place, item in enumerate(items):
        field = f"schedules[{place}]"
        keys = read_mapping(item, field, ("window", "min"), ("window", "min"))
        if problem := problem_of_whole(keys["min"], low, high):
            raise PartProblem(keys["min"], f"{field}.min", f"{problem} (between min and max of the block)")
        findings = Findings()
        window = read_window(keys["window"], findings)
        if window is None:
            raise PartProblem(keys["window"], f"{field}.window", findings.problems[0].reason)
        found.append(Schedule(window=window, min=int(keys["min"].value)))
    return tuple(found)


def read_fallback(node: Node, *, high: int) -> Fallback:
    """Parse `{replicas: 4, after_s: 60}`. `high` is the block's maximum."""
    keys = read_mapping(node, "fallback", ("replicas", "after_s", "ignore_empty"), ("replicas",))
    if problem := problem_of_whole(keys["replicas"], 1, high):
        raise PartProblem(keys["replicas"], "fallback.replicas", f"{problem} (the upper limit is max)")
    if "ignore_empty" in keys and not isinstance(keys["ignore_empty"].value, bool):
        raise PartProblem(keys["ignore_empty"], "fallback.ignore_empty", "expected true or false")
    ignore_empty = "ignore_empty" in keys and keys["ignore_empty"].value
    if "after_s" not in keys:
        return Fallback(replicas=keys["replicas"].value, ignore_empty=ignore_empty)
    if problem := problem_of_number(keys["after_s"], 0, 86_400):
        raise PartProblem(keys["after_s"], "fallback.after_s", problem)
    return Fallback(replicas=keys["replicas"].value, after_s=float(keys["after_s"].value), ignore_empty=ignore_empty)


def read_cost(node: Node) -> CostCeiling:
    """Parse `{per_replica_hour: "0.12", ceiling_per_hour: "3.00"}` as decimals."""
    keys = read_mapping(
        node, "cost", ("per_replica_hour", "ceiling_per_hour"), ("per_replica_hour", "ceiling_per_hour")
    )
    price, ceiling = (_read_money(keys[name], f"cost.{name}") for name in ("per_replica_hour", "ceiling_per_hour"))
    if price <= 0:
        raise PartProblem(
            keys["per_replica_hour"], "cost.per_replica_hour", "must be above 0; omit cost if there is none"
        )
    return CostCeiling(per_replica_hour=price, ceiling_per_hour=ceiling)


def _read_money(node: Node, field: str) -> Decimal:
    text = node.text if type(node.value) in (int, float) else node.value
    if not isinstance(text, str) or not _MONEY.fullmatch(text):
        raise PartProblem(
            node, field, f'{quoted(node)} is not a valid amount such as "0.12", 0 to 999,999,999.999999999'
        )
    return Decimal(text)
