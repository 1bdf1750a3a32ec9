"""Convert the triggers and options of a KEDA ScaledObject."""

import re
from collections.abc import Iterable, Mapping

from fleetwarden.domain.autoscaling.hpa_metrics import Conversion, ImportedSignal, add_resource
from fleetwarden.domain.autoscaling.keda_queues import QUEUE_TRIGGERS, TriggerType
from fleetwarden.domain.parsing.nodes import Node, located
from fleetwarden.domain.parsing.values import quoted
from fleetwarden.domain.signals.model import Aggregation, SignalKind

_SOURCE = "set authentication and TLS on the source in signals.yml"
_NOT_CONVERTED = {
    "pollingInterval": "FLEET_AUTOSCALER_INTERVAL applies to all services; queues are polled each second at zero",
    "cooldownPeriod": "scaling to zero follows behavior.scaleDown",
    "initialCooldownPeriod": "scaling to zero follows behavior.scaleDown",
    "idleReplicaCount": "the service stays at min when idle",
    "restoreToOriginalReplicaCount": "a handover keeps the count",
    "useCachedMetrics": "every tick reads the source",
    "ignoreNullValues": "an empty result is no data, never zero",
    "timeout": "queries time out after 5 s",
    **dict.fromkeys(("authenticationRef", "authModes", "authMode", "unsafeSsl", "awsRegion", "identityOwner"), _SOURCE),
    **dict.fromkeys(("method", "keyParamName"), "a source sends a bearer token or a password, and no API key"),
    **dict.fromkeys(
        ("customHeaders", "cortexOrgID", "namespace", "queryParameters"), "check the source in signals.yml"
    ),
}
KEDA_FIELDS = ("minReplicaCount", "maxReplicaCount", "advanced", "fallback", *_NOT_CONVERTED)
_DAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
_CRON = re.compile(r"([0-5]?[0-9])\s+([01]?[0-9]|2[0-3])\s+[*?]\s+\*\s+(\S+)")
# In PromQL: strings, ranges, label lists, functions, keywords and numbers, which are skipped; then a metric selector.
_PROMQL = re.compile(
    r"""(?i)"[^"]*"|'[^']*'|\#.*|\[[^]]*]|\{[^}]*}|(?:by|without|on|ignoring|group_left|group_right)\s*\([^)]*\)"""
    r"|\w+(?=\s*\(|\s+(?:by|without)\b)|(?:and|or|unless|bool|offset|group_left|group_right)\b|[0-9][\w.]*"
    r"|(?P<metric>[a-z_:][\w:]*)(?P<labels>\s*\{[^{}]*})?"
)
_UNREACHABLE = 10**12


def convert_scaled_object(result: Conversion, spec: Mapping[str, Node]) -> Node | None:
    """Fill `result` from the fields of the spec, and return its HPA behavior."""
    for key, default in (("min", 0), ("max", 100)):
        result.scaling[key] = spec[f"{key}ReplicaCount"].plain() if f"{key}ReplicaCount" in spec else default
    _note_unconverted(result, "spec", spec)
    for label, trigger in result.items("spec.triggers", spec["triggers"]):
        _convert_trigger(result, label, trigger)
    if "schedules" in result.scaling and not result.signals:
        add_resource(result, "", located("memory", ""), "AverageValue", located(_UNREACHABLE, ""))
        result.notes.append("a scaling block needs a signal: its target is out of reach, so only the schedules count")
        result.scaling["activation"] = _UNREACHABLE
    elif result.scaling["min"] == 0 and not any(signal.query or signal.lookup for signal in result.signals):
        result.scaling["min"] = 1
        result.notes.append("min is 1, not 0: cpu and memory cannot wake a service that has no pods")
    elif result.scaling["min"] == 0 and any(signal.aggregation is Aggregation.PER_REPLICA for signal in result.signals):
        result.notes.append("unlike in KEDA, cpu and memory keep the last replica: to reach 0, remove their signals")
    if result.scaling["min"] != 0:
        result.scaling.pop("activation", None)
    if not result.signals and not result.problems:
        result.problem(spec["triggers"], "spec.triggers is empty")
    if "fallback" in spec:
        _fallback(result, spec)
    if "advanced" not in spec:
        return None
    config = "horizontalPodAutoscalerConfig"
    advanced = _read_keda_fields(result, "spec.advanced", spec["advanced"], (), (config, "scalingModifiers"))
    if "scalingModifiers" in advanced and advanced["scalingModifiers"].value:
        reason = "scalingModifiers cannot be converted; write the formula as one prometheus trigger"
        result.problem(advanced["scalingModifiers"], reason)
    if config not in advanced:
        return None
    return result.fields(f"spec.advanced.{config}", advanced[config], (), ("name", "behavior")).get("behavior")


def _fallback(result: Conversion, spec: Mapping[str, Node]) -> None:
    """Convert the count for a failing trigger. Here it is a minimum, so it never removes a replica."""
    keys = result.fields("spec.fallback", spec["fallback"], ("replicas",), ("failureThreshold", "behavior"))
    if not keys:
        return
    behavior = keys["behavior"].text if "behavior" in keys else "static"
    if behavior not in ("static", "currentReplicasIfHigher") or keys["replicas"].value == 0:
        result.notes.append("spec.fallback is not converted: it adds no replica, and without data the count is kept")
        return
    replicas, most = keys["replicas"].plain(), result.scaling["max"]
    fallback = {"replicas": min(replicas, most) if isinstance(replicas, int) and isinstance(most, int) else replicas}
    if "failureThreshold" in keys:
        poll_s = result.quantity("spec.pollingInterval", spec["pollingInterval"]) if "pollingInterval" in spec else 30
        fallback["after_s"] = poll_s * result.quantity("spec.fallback.failureThreshold", keys["failureThreshold"])
    if _ignores_empty_results(spec["triggers"]):
        fallback["ignore_empty"] = True
    result.scaling["fallback"] = fallback
    if behavior == "static":
        result.notes.append("unlike in KEDA, fallback never lowers the count")


def _ignores_empty_results(triggers: Node) -> bool:
    """Whether KEDA would not count an empty result of a prometheus trigger as a failure, which is its default."""
    for trigger in triggers.items() if triggers.is_list else ():
        kind, metadata = (trigger.get(key) if trigger.mapping else None for key in ("type", "metadata"))
        if kind is not None and kind.text == "prometheus" and metadata is not None and metadata.mapping:
            ignores = metadata.get("ignoreNullValues")
            if ignores is None or ignores.text.lower() != "false":
                return True
    return False


def _note_unconverted(result: Conversion, label: str, keys: Iterable[str]) -> None:
    result.notes += [f"{label}.{key} is not converted: {_NOT_CONVERTED[key]}" for key in keys if key in _NOT_CONVERTED]


def _read_keda_fields(
    result: Conversion, label: str, node: Node, required: Iterable[str], optional: Iterable[str]
) -> dict[str, Node]:
    keys = result.fields(label, node, required, (*optional, *_NOT_CONVERTED))
    _note_unconverted(result, label, keys)
    return keys


def _convert_trigger(result: Conversion, label: str, node: Node) -> None:
    if not (trigger := _read_keda_fields(result, label, node, ("type", "metadata"), ("name", "metricType"))):
        return
    kind = trigger["type"]
    if kind.text == "prometheus":
        _convert_prometheus_trigger(result, f"{label}.metadata", trigger)
    elif kind.text == "cron":
        _convert_cron_trigger(result, f"{label}.metadata", trigger["metadata"])
    elif kind.text in QUEUE_TRIGGERS:
        _convert_queue_trigger(result, f"{label}.metadata", trigger, QUEUE_TRIGGERS[kind.text])
    elif kind.text not in ("cpu", "memory"):
        known = ", ".join(("prometheus", *QUEUE_TRIGGERS, "cpu", "memory"))
        remedy = f"expected {known} or cron. Remove the trigger, and add its metric as a signal"
        result.problem(kind, f"{label}: type {quoted(kind)} cannot be converted; {remedy}")
    elif keys := result.fields(f"{label}.metadata", trigger["metadata"], ("value",), ("type", "containerName")):
        target_type = trigger.get("metricType") or keys.get("type")
        if target_type is None or target_type.text not in ("Utilization", "AverageValue"):
            result.problem(target_type or node, f"{label}.metricType: expected Utilization or AverageValue")
        else:
            container = keys["containerName"] if "containerName" in keys and keys["containerName"].text else None
            add_resource(result, label, kind, target_type.text, keys["value"], container)


def _as_total(result: Conversion, label: str, trigger: Mapping[str, Node], threshold: Node | None) -> None:
    """Check that the trigger's value is divided among the replicas, and take its activation threshold."""
    if "metricType" in trigger and trigger["metricType"].text != "AverageValue":
        reason = "only metricType AverageValue is converted; define a per_replica signal for this query in signals.yml"
        result.problem(trigger["metricType"], reason)
    activation = 0 if threshold is None else result.quantity(label, threshold)
    if result.scaling.setdefault("activation", activation) != activation:
        result.scaling["activation"] = min(activation, result.scaling["activation"])
        result.notes.append("a service has one activation threshold: the lowest is used")


def _convert_queue_trigger(result: Conversion, label: str, trigger: Mapping[str, Node], kind: TriggerType) -> None:
    optional = (*kind.optional, *kind.targets, kind.activation, "metricName")
    required = (*kind.required, *(kind.targets if kind.target is None else ()))
    if not (keys := _read_keda_fields(result, label, trigger["metadata"], required, optional)):
        return
    try:
        queue = kind.convert({key: node.text for key, node in keys.items() if node.text or key in required})
    except ValueError as error:
        result.problem(trigger["metadata"], f"{label}: {error}")
        return
    _as_total(result, label, trigger, keys.get(kind.activation))
    named = trigger.get("name") or keys.get("metricName")
    name = result.signal_name(f"{result.service}_{named.text if named else queue.name}")
    queue.with_secret_file(f"{result.service}-{trigger['type'].text}.password")
    result.notes += [f"{name}: {note}" for note in queue.notes]
    result.notes += [f"{name}: set the user of its source" for key in keys if key == "usernameFromEnv"]
    target = next((keys[key] for key in kind.targets if key in keys), located(kind.target, ""))
    result.signals.append(
        ImportedSignal(
            name=name,
            kind=SignalKind.QUEUE,
            unit="items",
            aggregation=Aggregation.FLEET_TOTAL,
            target=result.quantity(f"{label} target", target),
            about=f"{trigger['type'].text} trigger of {result.service}",
            source=queue.source.pop("url"),
            source_keys=queue.source,
            lookup=queue.lookup,
        )
    )


def _convert_prometheus_trigger(result: Conversion, label: str, trigger: Mapping[str, Node]) -> None:
    required, optional = ("serverAddress", "query", "threshold"), ("metricName", "activationThreshold")
    if not (keys := _read_keda_fields(result, label, trigger["metadata"], required, optional)):
        return
    _as_total(result, label, trigger, keys.get("activationThreshold"))
    query = keys["query"].text.strip()
    scraped = (match[0] for match in _PROMQL.finditer(query[:4096]) if match["metric"] and ":" not in match["metric"])
    if (age_of := " ".join(next(scraped, "up").split())) == "up":
        result.notes.append(f"{label}.query names no scraped metric: set age_of to the one behind it, in place of up")
    named = trigger.get("name") or keys.get("metricName")
    result.signals.append(
        ImportedSignal(
            name=result.signal_name(f"{result.service}_{named.text if named else age_of.partition('{')[0].strip()}"),
            kind=SignalKind.REQUEST,
            unit="items",
            aggregation=Aggregation.FLEET_TOTAL,
            target=result.quantity(f"{label}.threshold", keys["threshold"]),
            about=f"prometheus trigger of {result.service}",
            source=keys["serverAddress"].text,
            query=query,
            age_of=age_of,
        )
    )


def _convert_cron_trigger(result: Conversion, label: str, node: Node) -> None:
    if not (keys := result.fields(label, node, ("timezone", "start", "end", "desiredReplicas"))):
        return
    try:
        (start, days), (end, end_days) = _parse_weekly_cron(keys["start"].text), _parse_weekly_cron(keys["end"].text)
        if not {(day + (end <= start)) % 7 for day in days} <= end_days:
            raise ValueError("it lasts longer than a day")
    except ValueError as error:
        result.problem(keys["start"], f"{label}: cannot convert the window: {error}; write it under scaling.schedules")
        return
    window = {"hours": f"{start}-{end}", "zone": keys["timezone"].text}
    weekdays = {"days": [_DAYS[day] for day in sorted(days)]} if len(days) < 7 else {}
    count, limit = result.quantity(f"{label}.desiredReplicas", keys["desiredReplicas"]), result.scaling["max"]
    schedule = {"window": {**window, **weekdays}, "min": min(count, limit) if type(limit) is int else count}
    result.scaling.setdefault("schedules", []).append(schedule)


def _parse_weekly_cron(expression: str) -> tuple[str, set[int]]:
    """The time of day and the weekdays (0 is Sunday) of a cron expression.  Raises ValueError."""
    problem = ValueError(f"{expression[:60]!r} is not of the form MINUTE HOUR * * WEEKDAYS")
    if (match := _CRON.fullmatch(expression.strip().lower())) is None:
        raise problem
    weekdays = "0-6" if match[3] in ("*", "?") else match[3]
    days: set[int] = set()
    for part in re.sub("|".join(_DAYS), lambda name: str(_DAYS.index(name[0])), weekdays).split(","):
        if not re.fullmatch(r"[0-7](-[0-7])?", part) or part[0] > part[-1]:
            raise problem
        days |= {day % 7 for day in range(int(part[0]), int(part[-1]) + 1)}
    return f"{int(match[2]):02}:{int(match[1]):02}", days
