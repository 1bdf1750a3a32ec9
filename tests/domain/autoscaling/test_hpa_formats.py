"""Importing older HPA versions, several objects, and KEDA ScaledObjects."""

import copy
import json

import pytest
import yaml

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.signals.parser import read_signals_file
from tests.domain.autoscaling.test_hpa_import import SHOP, printed, read


def hpa(version, **spec):
    spec = {"scaleTargetRef": {"kind": "Deployment", "name": "shop"}, "maxReplicas": 7, **spec}
    return {"apiVersion": f"autoscaling/{version}", "kind": "HorizontalPodAutoscaler", "spec": spec}


def keda(*triggers, **spec):
    spec = {"scaleTargetRef": {"name": "shop"}, "triggers": list(triggers), **spec}
    return {"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject", "spec": spec}


def prometheus(query="sum(jobs)", **more):
    metadata = {"serverAddress": "http://127.0.0.1:9090", "query": query, "threshold": "20", **more}
    return {"type": "prometheus", "metadata": metadata}


def cron(start="0 8 * * 1-5", end="30 17 * * *"):
    return {
        "type": "cron",
        "metadata": {"timezone": "Europe/Berlin", "start": start, "end": end, "desiredReplicas": "4"},
    }


def convert(manifest):
    return read(json.dumps(manifest))


BETA1 = hpa(
    "v2beta1",
    metrics=[
        {"type": "Resource", "resource": {"name": "cpu", "targetAverageValue": "250m"}},
        {
            "type": "Object",
            "object": {"metricName": "hits", "target": {"kind": "Service", "name": "a"}, "targetValue": 9},
        },
    ],
)
FULL = keda(
    prometheus(activationThreshold="2.5", authModes="bearer"),
    {"type": "cpu", "metricType": "Utilization", "metadata": {"value": "60", "containerName": "app"}},
    {"type": "memory", "metadata": {"type": "AverageValue", "value": "1Gi"}},
    cron(),
    fallback={"replicas": 3},
    advanced={"horizontalPodAutoscalerConfig": {"behavior": {"scaleDown": {"stabilizationWindowSeconds": 30}}}},
)


@pytest.mark.parametrize(
    ("manifest", "targets"),
    [
        (hpa("v1", targetCPUUtilizationPercentage=55), {"cpu_utilization": 55}),
        (hpa("v2beta2", metrics=[]), {"cpu_utilization": 80}),
        (BETA1, {"substrate_cpu": 25, "hits": 9}),
        (FULL, {"shop_jobs": 20, "app_cpu_utilization": 60, "ram": 2**30}),
    ],
)
def test_each_format_yields_its_targets(manifest, targets):
    assert {signal.signal: signal.target for signal in printed(convert(manifest)).signals} == targets


def test_a_leftover_value_beside_an_average_value_is_only_noted():
    result = read(SHOP.replace("type: Value, value: 10k", 'type: AverageValue, averageValue: 5, value: "0"'))
    assert printed(result).signals[2].target == 5
    assert "target.value is not used" in result.text()


def test_documents_and_lists_share_one_valid_signals_file():
    listed = {"kind": "List", "items": [{"kind": "Service"}, FULL, yaml.safe_load(SHOP.replace("shop", "cart"))]}
    text = f"---\nkind: ConfigMap\ndata: !other x\n--- # next\n{SHOP}---\n{json.dumps(listed)}\n---\n"
    *_, last = documents = list(yaml.safe_load_all(read(text.replace("\n", "\r\n")).text()))
    assert [document.pop("scaling")["max"] for document in documents] == [10, 100, 10]
    assert len(read_signals_file(located(last, "signals.yml")).definitions) == 8


def test_keda_options_are_converted_or_named():
    result = convert({**FULL, "metadata": {"annotations": {"autoscaling.keda.sh/paused": "true"}}})
    block = printed(result)
    assert (block.min, block.max, block.activation, block.behavior.down.window_s, block.paused) == (
        0,
        100,
        2.5,
        30,
        True,
    )
    window = {"hours": "08:00-17:30", "zone": "Europe/Berlin", "days": ["mon", "tue", "wed", "thu", "fri"]}
    assert block.raw["schedules"] == [{"window": window, "min": 4}]
    assert "authModes is not converted" in result.text()


@pytest.mark.parametrize(
    ("fallback", "converted"),
    [
        ({"replicas": 3, "failureThreshold": 4}, {"replicas": 3, "after_s": 120}),
        ({"replicas": 300, "behavior": "currentReplicasIfHigher"}, {"replicas": 100}),
        ({"replicas": 3, "behavior": "currentReplicasIfLower"}, None),
    ],
)
def test_a_fallback_is_converted_where_it_can_add_replicas(fallback, converted):
    result = convert(keda(prometheus(ignoreNullValues="false"), fallback=fallback))
    assert printed(result).raw.get("fallback") == converted
    assert ("fallback is not converted" in result.text()) is (converted is None)


def test_a_fallback_ignores_an_empty_result_as_keda_does_by_default():
    assert printed(convert(keda(prometheus(), fallback={"replicas": 6}))).fallback.ignore_empty


@pytest.mark.parametrize(("annotation", "direction"), [("in", "scaleDown"), ("out", "scaleUp")])
def test_a_paused_direction_leaves_the_other_one_free(annotation, direction):
    annotations = {f"autoscaling.keda.sh/paused-scale-{annotation}": "true"}
    block = printed(convert({**keda(prometheus()), "metadata": {"annotations": annotations}}))
    assert (block.paused, block.raw["behavior"]) == (False, {direction: {"selectPolicy": "Disabled"}})


def test_a_night_window_may_end_on_the_next_day():
    [schedule] = printed(convert(keda(cron("0 22 * * SAT,SUN", "0 6 * * 0-1")))).raw["schedules"]
    assert (schedule["window"]["hours"], schedule["window"]["days"]) == ("22:00-06:00", ["sun", "sat"])


@pytest.mark.parametrize(
    ("query", "age_of"),
    [
        ('sum by (job) (rate(orders_total{job="a b"}[2m])) or vector(0)', 'orders_total{job="a b"}'),
        ("1e3 * histogram_quantile(0.9, sum(rate(online_bucket[1m])) by (le))", "online_bucket"),
        ('job:hits:rate5m{job="x"} offset 5m', "up"),
    ],
)
def test_a_query_is_dated_by_its_first_scraped_metric(query, age_of):
    assert convert(keda(prometheus(query))).items[0].signals[0].age_of == age_of


@pytest.mark.parametrize(
    ("manifest", "message"),
    [
        (keda(prometheus(), {"type": "kafka", "metadata": {}}), "kafka.* cannot be converted"),
        (keda(cron("0 8 * * 1", "0 17 * * 5")), "longer than a day"),
        (keda(cron("*/5 * * * *")), "MINUTE HOUR"),
        (keda({**prometheus(), "metricType": "Value"}), "per_replica"),
        (keda(prometheus(), advanced={"scalingModifiers": {"formula": "a"}}), "scalingModifiers"),
        (keda(), "triggers is empty"),
        ({**hpa("v1"), "metadata": {"annotations": {"autoscaling.alpha.kubernetes.io/metrics": "[]"}}}, "hpa.v2"),
    ],
)
def test_an_unconvertible_part_is_named(manifest, message):
    with pytest.raises(Misconfigured, match=message):
        convert(manifest)


def mutations(value):
    yield from (None, [], {}, "", "x", -1, True, [[1]])
    for key in value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        for mutated in mutations(value[key]):
            changed = copy.copy(value)
            changed[key] = mutated
            yield changed


@pytest.mark.parametrize("manifest", [FULL, BETA1, yaml.safe_load(SHOP)], ids=["keda", "v2beta1", "v2"])
def test_a_wrong_value_anywhere_is_rejected_or_yields_a_valid_block(manifest):
    for mutated in mutations(manifest):
        try:
            result = convert(mutated)
        except Misconfigured:
            continue
        assert printed(result).signals
