"""The cost of matching one alert to its workload, in fleets of 100 and 10,000 services that have no `match`."""

import json
import time

from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec
from fleetwarden.controllers.events.matching import EventMatcher
from fleetwarden.domain.fleet import Service
from fleetwarden.events import normalise
from fleetwarden.testing import FakeConfiguration, a_fleet

ALERTS, ROUNDS, NAMESPACES = 5_000, 15, 20


def a_workload(number):
    namespace, name = f"team{number % NAMESPACES}", f"app{number // NAMESPACES}"
    spec = KubernetesSpec(cluster="main", context="main", namespace=namespace, workload_kind="Deployment", name=name)
    return Service(name=f"{name}.{namespace}", spec=spec)


def crash_loop_of(service):
    labels = {
        "alertname": "KubePodCrashLooping",
        "severity": "critical",
        "namespace": service.spec.namespace,
        "pod": f"{service.spec.name}-6b7f9c8d5-x2k4p",
        "container": "app",
        "job": "kube-state-metrics",
    }
    return {"status": "firing", "labels": labels}


def prepared(size):
    """A matcher with its index built, and alerts that are spread over the whole fleet."""
    services = [a_workload(number) for number in range(size)]
    files = FakeConfiguration()
    files.declare(fleet=a_fleet(*services))
    meant = [services[number * 7919 % size] for number in range(ALERTS)]
    events = normalise(json.dumps({"version": "4", "alerts": [crash_loop_of(each) for each in meant]}).encode())
    matcher = EventMatcher(files)
    assert [event.service for event in matcher.placed(events)] == [each.name for each in meant]
    return matcher, events


def test_matching_an_alert(figures):
    fleets = {size: prepared(size) for size in (100, 10_000)}
    rounds = {size: [] for size in fleets}
    for _ in range(ROUNDS):
        for size, (matcher, events) in fleets.items():
            began = time.process_time()
            matcher.placed(events)
            rounds[size].append((time.process_time() - began) / ALERTS)
    for size, seconds in rounds.items():
        row = {"Services": size, "CPU per alert, µs": 1e6 * min(seconds), "Ratio": min(seconds) / min(rounds[100])}
        figures("Alert matching", row)
