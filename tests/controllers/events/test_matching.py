"""An alert finds its workload without a `match`. The label sets are those of kube-prometheus's and cAdvisor's rules."""

import json

import pytest

from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec
from fleetwarden.app.diagnostics.checks import examine_store
from fleetwarden.controllers.events.matching import EventMatcher
from fleetwarden.domain.fleet import Service
from fleetwarden.events import normalise
from fleetwarden.testing import FakeConfiguration, a_fleet
from tests.store.conftest import sqlite

__all__ = ["sqlite"]  # the fixture

PROJECT, SERVICE = "container_label_com_docker_compose_project", "container_label_com_docker_compose_service"
STACK, SWARM = "container_label_com_docker_stack_namespace", "container_label_com_docker_swarm_service_name"
# The operator adds the exporter's own pod, container and service to every series that lacks those labels.
STATE_METRICS = {
    "job": "kube-state-metrics",
    "service": "monitoring-kube-state-metrics",
    "container": "kube-state-metrics",
    "pod": "kube-state-metrics-7f9c6d8b54-q8zrt",
    "instance": "10.42.0.9:8080",
}
CADVISOR = {"job": "cadvisor", "instance": "cadvisor:8080"}


def on_kubernetes(service, namespace, name, kind="Deployment", cluster="main", **more):
    spec = KubernetesSpec(cluster=cluster, context=cluster, namespace=namespace, workload_kind=kind, name=name)
    return Service(name=service, spec=spec, **more)


def on_docker(name, **block):
    return Service(name=name, spec=DockerSpec(**block))


LONG = "release-with-a-long-name-and-a-chart-with-a-much-longer-name"
FLEET = (
    on_kubernetes("long", "shop", LONG),
    on_kubernetes("shorter", "shop", LONG[:52]),
    on_kubernetes("feed", "shop", "feed"),
    on_kubernetes("orders", "shop", "orders"),
    on_kubernetes("orders-api", "shop", "orders-api"),
    on_kubernetes("web.shop", "shop", "web"),
    on_kubernetes("web.staging", "staging", "web"),
    on_kubernetes("db", "shop", "db", "StatefulSet"),
    on_kubernetes("exporter", "monitoring", "kube-state-metrics"),
    on_kubernetes("pay-east", "shop", "pay", cluster="east"),
    on_kubernetes("pay-west", "shop", "pay", cluster="west"),
    on_kubernetes("probed", "shop", "probed", match=((("target", "probed"),),)),
    on_docker("wiki", project="docs", service="wiki"),
    on_docker("cadvisor", project="docs", service="cadvisor"),
    on_docker("mail", swarm="office_mail"),
    on_docker("proxy", container="front-door"),
    Service(name="plain"),
)


def placed(name, labels, severity="critical"):
    alert = {"status": "firing", "labels": {"alertname": name, "severity": severity, **labels}}
    files = FakeConfiguration()
    files.declare(fleet=a_fleet(*FLEET))
    return EventMatcher(files).placed(normalise(json.dumps({"version": "4", "alerts": [alert]}).encode()))


def of_pod(namespace, pod, container="app"):
    return {**STATE_METRICS, "namespace": namespace, "pod": pod, "container": container}


@pytest.mark.parametrize(
    ("name", "labels", "service"),
    [
        ("KubePodCrashLooping", of_pod("shop", "orders-6b7f9c8d5-x2k4p"), "orders"),
        ("KubePodCrashLooping", of_pod("shop", "orders-api-6b7f9c8d5-x2k4p"), "orders-api"),
        ("KubePodCrashLooping", of_pod("shop", "orders-6b7f9c8d5-x2k4p", "feed"), "orders"),
        ("KubePodCrashLooping", of_pod("dev", "feed-6b7f9c8d5-x2k4p", "feed"), None),
        ("KubePodCrashLooping", of_pod("dev", "wiki-6b7f9c8d5-x2k4p", "wiki"), None),
        ("KubePodCrashLooping", of_pod("shop", "orders-29384756-x2k4p"), None),  # of a CronJob
        ("KubePodCrashLooping", of_pod("shop", "orders-backup-x2k4p"), None),  # of a Job or DaemonSet
        ("KubePodCrashLooping", of_pod("shop", "feed-migrate-x7k2p", "feed"), None),
        ("KubePodCrashLooping", of_pod("shop", "feed-canary-7d9f8b6c54-abcde", "feed"), None),
        ("KubePodCrashLooping", of_pod("shop", "sessions-db-master-0", "db"), None),
        ("KubePodCrashLooping", of_pod("shop", "api-7d9f8b6c54-abcde", "db"), None),  # a sidecar
        ("Restarts", {"deployment": "api", "container": "feed"}, None),
        ("Restarts", {"pod": "feed-7d9f8b6c54-abcde", "container": "feed"}, "feed"),
        ("Restarts", {"namespace": "shop", "container": "feed"}, "feed"),
        ("KubePodCrashLooping", of_pod("shop", f"{LONG[:58]}x2k4p"), "long"),
        ("KubePodCrashLooping", of_pod("shop", f"{LONG[:52]}-6b7f9x2k4p"), "shorter"),
        ("KubeHpaMaxedOut", {**STATE_METRICS, "namespace": "shop", "horizontalpodautoscaler": "web"}, "web.shop"),
        ("Errors", {"namespace": "shop", "service": "ingress-metrics", "exported_service": "web"}, "web.shop"),
        ("Errors", {"service": "ingress-metrics", "exported_service": "plain"}, "plain"),
        ("KubePodNotReady", {"namespace": "shop", "pod": "db-2"}, "db"),
        (
            "KubeContainerWaiting",
            {"namespace": "staging", "pod": "web-58d4c7b9f6-9hs2l", "container": "a"},
            "web.staging",
        ),
        ("CPUThrottlingHigh", {"namespace": "shop", "pod": "web-58d4c7b9f6-9hs2l", "container": "a"}, "web.shop"),
        (
            "KubeDeploymentReplicasMismatch",
            {**STATE_METRICS, "namespace": "staging", "deployment": "web"},
            "web.staging",
        ),
        ("KubeDeploymentRolloutStuck", {**STATE_METRICS, "namespace": "dev", "deployment": "feed"}, None),
        ("KubeDeploymentRolloutStuck", {**STATE_METRICS, "namespace": "monitoring", "deployment": "grafana"}, None),
        ("KubeStatefulSetReplicasMismatch", {**STATE_METRICS, "namespace": "shop", "statefulset": "db"}, "db"),
        ("KubeDaemonSetRolloutStuck", {**STATE_METRICS, "namespace": "monitoring", "daemonset": "agent"}, None),
        ("KubeJobFailed", {**STATE_METRICS, "namespace": "monitoring", "job_name": "feed"}, None),
        ("TargetDown", {"namespace": "staging", "job": "web", "service": "web"}, "web.staging"),
        ("TargetDown", {"namespace": "dev", "job": "feed", "service": "feed"}, None),
        ("Renamed", {"namespace": "monitoring", "exported_namespace": "shop", "deployment": "web"}, "web.shop"),
        ("TwoClusters", {"namespace": "shop", "deployment": "pay", "cluster": "west"}, "pay-west"),
        ("TwoClusters", {"namespace": "shop", "deployment": "pay"}, None),
        ("ProbeFailed", {"namespace": "monitoring", "target": "probed"}, "probed"),
        ("ByName", {"service": "feed"}, "feed"),
        ("ByName", {"service": "plain", "namespace": "dev"}, "plain"),
        ("ByName", {"service": "plain", "name": "front-door"}, "plain"),
        ("ContainerKilled", {**CADVISOR, PROJECT: "docs", SERVICE: "wiki", "name": "own-name"}, "wiki"),
        ("ContainerKilled", {**CADVISOR, PROJECT: "other", SERVICE: "wiki", "name": "other-wiki-1"}, None),
        ("ContainerKilled", {**CADVISOR, PROJECT: "docs", SERVICE: "unmanaged"}, None),
        ("ContainerKilled", {**CADVISOR, PROJECT: "other", SERVICE: "feed"}, None),
        ("ContainerKilled", {**CADVISOR, PROJECT: "edge", SERVICE: "nginx", "name": "front-door"}, "proxy"),
        ("ContainerKilled", {**CADVISOR, PROJECT: "other", SERVICE: "proxy", "name": "other-proxy-1"}, None),
        ("ContainerKilled", {**CADVISOR, STACK: "office", SWARM: "office_mail"}, "mail"),
        ("ContainerKilled", {**CADVISOR, STACK: "test", SWARM: "test_mail", "service": "mail"}, None),
        ("ContainerHighCpuUtilization", {**CADVISOR, "name": "docs-wiki-2"}, "wiki"),
        ("ContainerHighMemoryUsage", {"instance": "cadvisor:8080", "name": "docs_wiki_1"}, "wiki"),
        ("ContainerHighMemoryUsage", {"instance": "cadvisor:8080", "name": "other-wiki-1"}, None),
        ("ContainerHighMemoryUsage", {"name": "office_mail.1.k3u0cdrzl5w1yb8n2m4x7q9ej"}, "mail"),
        ("ContainerHighMemoryUsage", {"name": "front-door"}, "proxy"),
    ],
)
def test_an_alert_finds_its_workload_and_never_a_namesake(name, labels, service):
    [event] = placed(name, labels)
    assert event.service == service


def test_the_labels_of_the_workload_survive_among_many_others():
    many = {f"container_label_a{number}": "x" for number in range(100)}
    [event] = placed("ContainerKilled", {**many, PROJECT: "docs", SERVICE: "wiki"})
    assert event.service == "wiki"


def test_doctor_counts_the_alerts_of_the_last_day_that_matched_nothing(sqlite):
    store = sqlite.open()

    def findings():
        return [each.told for each in examine_store(store, sqlite.clock) if each.check == "alerts"]

    events = [
        *placed("KubePodCrashLooping", of_pod("dev", "feed-6b7f9c8d5-x2k4p"), "warning"),
        *placed("NodeDown", {"node": "a"}),
        *placed("Watchdog", {}, "none"),
        *placed("ServiceDown", {"service": "feed"}),
    ]
    store.transact("events", lambda tx: tx.events.put(events))
    assert findings() == [
        "2 alerts of the last 24 hours matched no service, such as NodeDown (E-2), KubePodCrashLooping (E-1)"
    ]
    sqlite.clock.advance(86_401)
    assert findings() == []
