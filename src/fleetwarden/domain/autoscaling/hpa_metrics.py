"""Convert an autoscaling/v2 metric to a signal.

An AverageValue target on an Object or External metric divides the value by the replicas, so it is a fleet total.
Every other target is a ratio that multiplies the count, as a per-replica value does.
"""

import json
import re
from collections.abc import Collection, Iterable, Mapping
from decimal import Decimal
from itertools import count

from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.quantities import parse_quantity
from fleetwarden.domain.parsing.values import quoted
from fleetwarden.domain.records import Record
from fleetwarden.domain.signals.builtin import SUBSTRATE_CPU
from fleetwarden.domain.signals.model import Aggregation, SignalKind
from fleetwarden.domain.signals.parser import LOCAL, PUSHED

_METRICS = {  # by type: its key, the required keys below it, and its target types
    "Resource": ("resource", ("name", "target"), ("Utilization", "AverageValue")),
    "ContainerResource": ("containerResource", ("name", "container", "target"), ("Utilization", "AverageValue")),
    "Pods": ("pods", ("metric", "target"), ("AverageValue",)),
    "Object": ("object", ("describedObject", "metric", "target"), ("Value", "AverageValue")),
    "External": ("external", ("metric", "target"), ("Value", "AverageValue")),
}
_TARGETS = {"Utilization": "averageUtilization", "AverageValue": "averageValue", "Value": "value"}
_RESOURCES = {"cpu": (SignalKind.CPU, "percent", 100), "memory": (SignalKind.RAM, "bytes", 1)}


class ImportedSignal(Record):
    """A signal and its target.  `source` is `local` for a built-in one, `pushed`, or the URL of a server.

    `source_keys` are that server's other keys in `signals.yml`, and `lookup` the signal's own if it is no Prometheus.
    """

    name: str
    kind: SignalKind
    unit: str
    aggregation: Aggregation
    target: float
    about: str
    source: str = PUSHED
    query: str = ""
    age_of: str = ""
    source_keys: Mapping[str, JsonValue] = {}
    lookup: Mapping[str, JsonValue] = {}


class Conversion(Findings):
    """The results and problems of converting one object.  `taken`: signal names that are in use."""

    def __init__(self, taken: Collection[str]) -> None:
        super().__init__()
        self._taken = taken
        self.service = ""
        self.scaling: dict[str, JsonValue] = {}
        self.signals: list[ImportedSignal] = []
        self.notes: list[str] = []

    def fields(self, label: str, node: Node, required: Iterable[str], optional: Iterable[str] = ()) -> dict[str, Node]:
        """Return a mapping's non-null entries, or {} after reporting a missing required key."""
        if not node.mapping:
            self.problem(node, f"{label} must be a mapping, not {node.shape}")
            return {}
        keys = {key: value for key, value in self.keys(node, (*required, *optional)).items() if value.value is not None}
        missing = [key for key in required if key not in keys]
        for key in missing:
            self.problem(node, f"{label}.{key} is missing")
        return {} if missing else keys

    def items(self, label: str, node: Node) -> list[tuple[str, Node]]:
        """The items of a list, each with its label."""
        if not node.is_list:
            self.problem(node, f"{label} must be a list, not {node.shape}")
            return []
        return [(f"{label}[{index}]", item) for index, item in enumerate(node.items())]

    def quantity(self, label: str, node: Node, factor: int = 1) -> float:
        try:
            value = parse_quantity(node.text) * factor
        except ValueError as error:
            self.problem(node, f"{label}: {error}")
            value = Decimal(1)
        return int(value) if value == value.to_integral_value() else float(value)

    def signal_name(self, metric: str) -> str:
        """Derive a valid, unused signal name from a metric's name."""
        base = re.sub(r"[^A-Za-z0-9_.:-]", "_", metric)[:120]
        base = base if base[:1].isalnum() else f"m{base}"
        taken = {*self._taken, *(signal.name for signal in self.signals)}
        name = next(name for number in count(1) if (name := f"{base}_{number}" if number > 1 else base) not in taken)
        if name != metric:
            self.notes.append(f"the metric {metric} is called {name} here")
        return name

    def pushed_kind(self, node: Node, preferred: SignalKind) -> SignalKind:
        """Choose a kind that no other pushed signal of the service has: `preferred`, if it is free.

        Pushed samples are matched by kind, so each pushed signal needs its own.
        """
        used = {signal.kind for signal in self.signals if signal.source == PUSHED}
        free = [kind for kind in (preferred, SignalKind.QUEUE, *reversed(SignalKind)) if kind not in used]
        if not free:
            self.problem(node, f"at most {len(SignalKind)} custom metrics can be imported for one service")
        return free[0] if free else preferred


def add_metric(result: Conversion, label: str, node: Node) -> None:
    kind = node.get("type") if node.mapping else None
    if kind is None or kind.text not in _METRICS:
        result.problem(kind or node, f"{label}.type: expected one of {', '.join(_METRICS)}")
        return
    key, required, allowed = _METRICS[kind.text]
    outer, label = result.fields(label, node, ("type", key)), f"{label}.{key}"
    keys = outer and result.fields(label, outer[key], required)
    target = keys and result.fields(f"{label}.target", keys["target"], ("type",), _TARGETS.values())
    if not target:
        return
    if (target_type := target["type"].text) not in allowed:
        result.problem(target["type"], f"{label}.target.type: expected {' or '.join(allowed)} for {kind.text}")
        return
    if (value := target.get(_TARGETS[target_type])) is None:
        result.problem(keys["target"], f"{label}.target.{_TARGETS[target_type]} is missing")
        return
    for other in sorted(target.keys() - {"type", _TARGETS[target_type]}):
        result.notes.append(f"{label}.target.{other} is not used: the target's type is {target_type}")
    if "metric" in keys:
        _add_custom(result, label, keys, value, total=target_type == "AverageValue" and kind.text != "Pods")
    else:
        add_resource(result, label, keys["name"], target_type, value, keys.get("container"))


def add_resource(
    result: Conversion, label: str, resource: Node, target_type: str, value: Node, container: Node | None = None
) -> None:
    """Convert a CPU or memory metric to a signal, and add it to `result`.

    Whole pods are measured by built-in signals; a single container needs a signal that the user pushes.
    """
    if resource.text not in _RESOURCES:
        result.problem(resource, f"{label}.name: {quoted(resource)} is not supported; expected cpu or memory")
        return
    kind, unit, factor = _RESOURCES[resource.text]
    name, scale = kind.value, "bytes" if unit == "bytes" else "percent of a core"
    if target_type == "Utilization":
        name, unit, factor, scale = f"{name}_utilization", "percent", 1, "percent of requests"
    about = (
        f"mean {resource.text} use of {'the pods' if container is None else f'container {container.text}'} in {scale}"
    )
    if container is not None:
        name, kind = result.signal_name(f"{container.text}_{name}"), result.pushed_kind(container, kind)
    else:
        name = SUBSTRATE_CPU if name == "cpu" else name
        result.notes.append(f"{name} is built in: {about}, from metrics.k8s.io")
    result.signals.append(
        ImportedSignal(
            name=name,
            kind=kind,
            unit=unit,
            aggregation=Aggregation.PER_REPLICA,
            target=result.quantity(f"{label} target", value, factor),
            about=about,
            source=LOCAL if container is None else PUSHED,
        )
    )


def _add_custom(result: Conversion, label: str, keys: Mapping[str, Node], value: Node, *, total: bool) -> None:
    if not (metric := result.fields(f"{label}.metric", keys["metric"], ("name",), ("selector",))):
        return
    name = about = metric["name"].text
    if "describedObject" in keys:
        subject = result.fields(f"{label}.describedObject", keys["describedObject"], ("kind", "name"), ("apiVersion",))
        about += f" of {subject['kind'].text} {subject['name'].text}" if subject else ""
    if "selector" in metric:
        selector = json.dumps(metric["selector"].plain(), separators=(",", ":"))
        result.notes.append(f"apply the selector of {name} when you measure it: {selector}")
    result.signals.append(
        ImportedSignal(
            name=result.signal_name(name),
            kind=result.pushed_kind(keys["metric"], SignalKind.REQUEST),
            unit="items",
            aggregation=Aggregation.FLEET_TOTAL if total else Aggregation.PER_REPLICA,
            target=result.quantity(f"{label} target", value),
            about=f"{about}, {'mean over the pods' if label.endswith('.pods') else 'not divided by the replicas'}",
        )
    )
