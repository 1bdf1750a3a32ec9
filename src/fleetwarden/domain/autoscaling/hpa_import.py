"""Convert a HorizontalPodAutoscaler or a KEDA ScaledObject to a `scaling:` block and its signals.

Every field that affects the count is converted, named in a note, or rejected with its line.
"""

from collections.abc import Collection, Iterator, Mapping

from fleetwarden.domain.autoscaling.hpa_keda import KEDA_FIELDS, convert_scaled_object
from fleetwarden.domain.autoscaling.hpa_metrics import Conversion, ImportedSignal, add_metric, add_resource
from fleetwarden.domain.autoscaling.parser import read_block
from fleetwarden.domain.fleet import ScalingError
from fleetwarden.domain.identifiers import JsonValue, name_problem
from fleetwarden.domain.parsing.nodes import Node, located
from fleetwarden.domain.records import Record

VERSIONS = {
    "HorizontalPodAutoscaler": ("autoscaling/v1", "autoscaling/v2beta1", "autoscaling/v2beta2", "autoscaling/v2"),
    "ScaledObject": ("keda.sh/v1alpha1",),
}
_V1_TARGET = "targetCPUUtilizationPercentage"
_V1_ANNOTATIONS = ("autoscaling.alpha.kubernetes.io/metrics", "autoscaling.alpha.kubernetes.io/behavior")
_BETA1_TARGETS = {
    "targetValue": ("Value", "value"),
    "targetAverageUtilization": ("Utilization", "averageUtilization"),
    "targetAverageValue": ("AverageValue", "averageValue"),
    "averageValue": ("AverageValue", "averageValue"),
}
_BETA1_METRIC = {"metricName": "name", "selector": "selector", "metricSelector": "selector"}
_PAUSED_DIRECTIONS = {
    "autoscaling.keda.sh/paused-scale-in": "scaleDown",
    "autoscaling.keda.sh/paused-scale-out": "scaleUp",
}
_RULES = ("stabilizationWindowSeconds", "selectPolicy", "policies", "tolerance")


class ImportedHpa(Record):
    """The `scaling:` block, signals and notes converted from the autoscaler of the workload `service`."""

    service: str
    scaling: Mapping[str, JsonValue]
    signals: tuple[ImportedSignal, ...]
    notes: tuple[str, ...]
    namespace: str = ""


def _at(node: Node | None, *path: str) -> Node | None:
    for key in path:
        node = node.get(key) if node is not None and node.mapping else None
    return node


def autoscalers(document: Node) -> Iterator[Node]:
    """The document if it is an autoscaler, or the autoscalers in a List."""
    kind, items = _at(document, "kind"), _at(document, "items")
    if kind is not None and kind.text in VERSIONS:
        yield document
    elif items is not None and items.is_list:
        for item in items.items():
            yield from autoscalers(item)


def import_hpa(node: Node, taken: Collection[str] = ()) -> ImportedHpa:
    """Convert one result of `autoscalers`, avoiding the signal names in `taken`.  Raises Misconfigured."""
    result, failure = Conversion(taken), f"{node.file} cannot be imported"
    top = result.fields("object", node, ("apiVersion", "kind", "spec"), ("metadata", "status"))
    if top and top["apiVersion"].text not in (versions := VERSIONS[top["kind"].text]):
        result.problem(top["apiVersion"], f"unsupported apiVersion; expected {', '.join(versions)}")
    result.raise_if_any(failure)
    version, keda = top["apiVersion"].text, top["kind"].text == "ScaledObject"
    optional = ("minReplicas", *((_V1_TARGET,) if version == "autoscaling/v1" else ("metrics", "behavior")))
    required = ("scaleTargetRef", "triggers" if keda else "maxReplicas")
    if not (spec := result.fields("spec", top["spec"], required, KEDA_FIELDS if keda else optional)):
        result.raise_if_any(failure)
    _convert_target_ref(result, spec["scaleTargetRef"], _at(node, "metadata", "namespace"))
    behavior = convert_scaled_object(result, spec) if keda else _convert_hpa(result, spec, version)
    targets = [{"signal": signal.name, "target": signal.target} for signal in result.signals]
    result.scaling |= targets[0] if len(targets) == 1 else {"signals": targets}
    result.scaling |= {"cooldown_s": 0, "behavior": {} if behavior is None else _convert_behavior(result, behavior)}
    _convert_annotations(result, _at(node, "metadata", "annotations"), version)
    result.raise_if_any(failure)
    block = read_block(located(result.scaling, node.file), external_scaling=True)
    if isinstance(block, ScalingError):
        result.problem(top["spec"], f"the resulting scaling block is invalid: {block.field}: {block.reason}")
    result.raise_if_any(failure)
    notes = (*result.notes, "cooldown_s is 0 because HPA has no cooldown; behavior limits the rate")
    namespace = _at(node, "metadata", "namespace")
    return ImportedHpa(
        service=result.service,
        scaling=result.scaling,
        signals=tuple(result.signals),
        notes=notes,
        namespace="" if namespace is None else namespace.text,
    )


def _convert_target_ref(result: Conversion, node: Node, namespace: Node | None) -> None:
    keys = result.fields("spec.scaleTargetRef", node, ("name",), ("apiVersion", "kind", "envSourceContainerName"))
    if not keys:
        return
    result.service, kind = keys["name"].text, keys["kind"].text if "kind" in keys else "Deployment"
    if problem := name_problem(result.service):
        result.problem(keys["name"], f"spec.scaleTargetRef.name: {problem}")
    place = "" if namespace is None else f" in namespace {namespace.text}"
    caveat = "" if kind in ("Deployment", "StatefulSet") else "; fleetwarden cannot manage that kind"
    result.notes.append(f"it scales {kind} {result.service}{place}{caveat}")
    if kind == "StatefulSet":
        result.notes.append("set kubernetes.quorum: 0 if it needs no quorum; without that, every scale-down is refused")


def _convert_hpa(result: Conversion, spec: Mapping[str, Node], version: str) -> Node | None:
    result.scaling["min"] = spec["minReplicas"].plain() if "minReplicas" in spec else 1
    result.scaling["max"] = spec["maxReplicas"].plain()
    metrics = result.items("spec.metrics", spec["metrics"]) if "metrics" in spec else []
    for label, metric in metrics:
        add_metric(result, label, _from_beta1(metric) if version == "autoscaling/v2beta1" else metric)
    if not metrics:
        add_resource(result, "spec", located("cpu", ""), "Utilization", spec.get(_V1_TARGET, located(80, "")))
        if _V1_TARGET not in spec:
            result.notes.append("no metrics: HPA's default, 80 % of the CPU requested")
    return spec.get("behavior")


def _from_beta1(node: Node) -> Node:
    """Regroup the flat fields of a v2beta1 metric under `metric` and `target`."""
    metric = node.plain()
    for body in metric.values() if node.mapping else ():
        if not isinstance(body, dict):
            continue
        if "metricName" in body:
            body["metric"] = {new: body.pop(old) for old, new in _BETA1_METRIC.items() if old in body}
            body.update({"describedObject": body.pop("target")} if "target" in body else {})
        for old, (kind, new) in _BETA1_TARGETS.items():
            if old in body:
                body["target"] = {"type": kind, new: body.pop(old)}
    return located(metric, node.file, node.line)


def _convert_annotations(result: Conversion, node: Node | None, version: str) -> None:
    for key, value in node.pairs() if node is not None and node.mapping else ():
        if key.text in _V1_ANNOTATIONS and version == "autoscaling/v1":
            remedy = "import the output of kubectl get hpa.v2.autoscaling NAME -o yaml"
            result.problem(key, f"annotation {key.text} holds fields of autoscaling/v2; {remedy}")
        elif value.text == "false":
            continue
        elif direction := _PAUSED_DIRECTIONS.get(key.text):
            result.scaling["behavior"].setdefault(direction, {})["selectPolicy"] = "Disabled"
            result.notes.append(f"{key.text} became behavior.{direction}.selectPolicy: Disabled")
        elif key.text.startswith("autoscaling.keda.sh/paused"):
            result.scaling["paused"] = True
            result.notes.append(f"{key.text} became paused: true, which keeps the current count")


def _convert_behavior(result: Conversion, node: Node) -> dict[str, JsonValue]:
    behavior: dict[str, JsonValue] = {}
    for direction, rules in result.fields("behavior", node, (), ("scaleUp", "scaleDown")).items():
        behavior[direction] = {
            key: result.quantity(f"behavior.{direction}.{key}", value) if key == "tolerance" else value.plain()
            for key, value in result.fields(f"behavior.{direction}", rules, (), _RULES).items()
        }
    return behavior
