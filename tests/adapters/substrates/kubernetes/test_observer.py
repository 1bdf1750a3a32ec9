"""Observation of real workloads, also through outages of the API."""

import json
from contextlib import suppress
from datetime import UTC, datetime
from threading import Event

import pytest

from fleetwarden.adapters.substrates.kubernetes import api, informer, readers
from fleetwarden.adapters.substrates.kubernetes.secrets import WITHHELD
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.fleet import InstanceStatus, Presence, ServiceStatus
from fleetwarden.ports.substrates import ReplicaUsage
from tests.kubernetes_rig.cluster import MISSING, V1, V2, until
from tests.kubernetes_rig.proxy import DROP

pytestmark = pytest.mark.needs("kubernetes")
GONE = 200, {"type": "ERROR", "object": {"kind": "Status", "code": 410, "message": "too old resource version"}}


def observed(bench, services):
    with suppress(Retryable):
        return bench.see_all(*services)
    return {}


def wait_for(bench, service, words):
    return until(lambda: words in (seen := bench.see(service)).detail and seen, lambda: bench.see(service))


@pytest.fixture
def pair(bench, kube):
    for name in ("web", "db"):
        kube.create(name, 0)
    return [bench.service(name, replicas=0) for name in ("web", "db")]


def test_lists_are_paged_and_later_passes_follow_the_watch(proxy, bench, kube, pair, monkeypatch):
    monkeypatch.setattr(api, "PAGE_SIZE", 1)
    assert until(lambda: observed(bench, pair))["web"].uid == kube.get()["metadata"]["uid"]
    assert any("continue=" in path for path in proxy.requests)
    proxy.requests.clear()
    kube.delete()
    uid = kube.create(replicas=1)["metadata"]["uid"]

    def current():
        seen = bench.see_all(*pair)["web"]
        return (seen.uid, seen.precondition, seen.ready) == (uid, kube.get()["metadata"]["resourceVersion"], 1)

    until(current)
    assert [path for path in proxy.requests if "watch=" not in path and "keda.sh" not in path] == []


@pytest.mark.parametrize(
    "fault", [DROP, GONE, (429, {}), (503, {}), (200, "html")], ids=["gap", "410", "429", "503", "junk"]
)
def test_an_outage_leaves_services_unobserved_and_loses_no_deletion(proxy, bench, kube, pair, fault):
    until(lambda: observed(bench, pair))
    proxy.before = lambda request: fault if fault is not GONE or "watch=" in request.path else None
    proxy.requests.clear()
    proxy.cut_watches()

    def unobserved():
        seen = observed(bench, pair)
        assert all(service.status is ServiceStatus.UP for service in seen.values())
        return not seen and any("deployments" in path for path in proxy.requests)

    until(unobserved)
    kube.delete("db")
    proxy.heal()
    seen = until(lambda: len(seen := observed(bench, pair)) == 2 and not seen["db"].uid and seen)
    assert (seen["web"].status, seen["db"].status) == (ServiceStatus.UP, ServiceStatus.UNKNOWN)
    assert "does not exist" in seen["db"].detail
    assert bench.act(Kind.RESTART, pair[0]).ok


def test_a_watch_lasts_minutes_and_a_silent_one_is_followed_by_a_list(proxy, bench, pair, monkeypatch):
    monkeypatch.setattr(informer, "SILENCE_S", 1.0)
    monkeypatch.setattr(informer, "SHORTEST_S", 0.5)
    until(lambda: observed(bench, pair))
    assert all(int(path.partition("timeoutSeconds=")[2]) >= 300 for path in proxy.requests if "watch=" in path)
    proxy.requests.clear()
    until(lambda: any("deployments?limit" in path for path in proxy.requests))
    proxy.before = lambda request: DROP
    assert until(lambda: not observed(bench, pair))


def test_a_throttled_watch_waits_as_long_as_the_server_asks(proxy, bench, pair, monkeypatch):
    pauses = []

    class Recording(Event):
        def wait(self, timeout=None):
            pauses.append(timeout)
            return super().wait(timeout)

    monkeypatch.setattr(informer, "Event", Recording)
    proxy.before = lambda request: (429, {}, {"Retry-After": "30"})
    assert not observed(bench, pair)
    until(lambda: 30 in pauses)
    assert informer.BACKOFF_S not in pauses


def test_the_writers_of_the_count_and_the_image_are_told_apart(bench, kube):
    kube.create(replicas=0)
    kube.kubectl("set", "image", "deployment/web", f"*={MISSING}")
    seen = bench.see(bench.service())
    assert (seen.version_writer, "kubectl-set" in seen.writer) == ("kubectl-set", False)


@pytest.mark.parametrize("source", ["tokenFile", "exec"])
def test_an_expired_token_leaves_services_unobserved_until_it_is_renewed(proxy, bench, kube, pair, tmp_path, source):
    credential = tmp_path / "credential"

    def issue(token):
        staged = tmp_path / "staged"
        staged.write_text(token if source == "tokenFile" else json.dumps({"status": {"token": token}}))
        staged.replace(credential)  # atomically: the watches read it at any moment

    issue(kube.token)
    plugin = {"apiVersion": "client.authentication.k8s.io/v1", "command": "cat", "args": [str(credential)]}
    kube.write_kubeconfig(server=proxy.url, user={source: plugin if source == "exec" else "credential"})
    until(lambda: observed(bench, pair))
    proxy.before = lambda request: (401, {}) if kube.token in request.headers["Authorization"] else None
    proxy.cut_watches()
    until(lambda: not observed(bench, pair))
    with pytest.raises(Retryable, match="renew the credentials"):
        bench.see(pair[0])
    issue(kube.new_token())
    assert until(lambda: observed(bench, pair).get("web")).status is ServiceStatus.UP


@pytest.mark.parametrize("wide", [True, False])
def test_many_namespaces_share_one_watch_where_rbac_allows_it(proxy, bench, kube, pair, monkeypatch, wide):
    monkeypatch.setattr(readers, "NAMESPACES_MAX", 0)
    if wide:
        kube.delete(f"plane.{kube.name}", "RoleBinding")
        kube.grant("rbac.mode=observe,rbac.clusterWide=true")
    assert until(lambda: observed(bench, pair))["web"].status is ServiceStatus.UP
    assert any("/namespaces/" in path for path in proxy.requests) is not wide


def test_a_broken_rollout_is_never_up_and_its_surge_pod_is_not_counted(bench, kube):
    kube.create(replicas=1)
    kube.patch({"spec": {"progressDeadlineSeconds": 1}})
    service, other = bench.declare(), bench.declare("other")
    assert bench.act(Kind.DEPLOY, service, version=MISSING).ok
    accepted = bench.see_all(service, other)["web"]
    assert (accepted.status, accepted.version) == (ServiceStatus.DEGRADED, MISSING)
    wait_for(bench, service, "ErrImageNeverPull")
    seen = wait_for(bench, service, "ProgressDeadlineExceeded")
    assert (seen.status, seen.ready, seen.total, seen.rolling_out) == (ServiceStatus.DEGRADED, 1, 1, False)
    assert {pod.version: pod.status for pod in seen.instances} == {V1: InstanceStatus.UP, MISSING: InstanceStatus.DOWN}
    kube.kubectl("rollout", "undo", "deployment/web")
    kube.settle()
    assert (bench.see(service).status, bench.see(service).version) == (ServiceStatus.UP, V1)


@pytest.mark.parametrize(
    ("may_read", "shown"), [("true", "production *** ***"), ("false", WITHHELD)], ids=["masked", "withheld"]
)
def test_the_values_of_a_pods_secrets_are_not_shown(bench, kube, may_read, shown):
    kube.grant(f"rbac.mode=act,rbac.readSecrets={may_read}")
    kube.apply("Secret", "whole", stringData={"A": "u7Hq2LmX9p", "STAGE": "production"})
    kube.apply("Secret", "single", stringData={"b": "Zk3j W8sPq1"})
    container = {
        "command": ["sh", "-c", "echo $STAGE $A $B; exit 3"],
        "envFrom": [{"secretRef": {"name": "whole"}}],
        "env": [{"name": "B", "valueFrom": {"secretKeyRef": {"name": "single", "key": "b"}}}],
    }
    kube.create(replicas=1, container=container, wait=False)
    service = bench.declare()

    def logged():
        pods = bench.substrate.evidence.capture(service, None, lines_max=10, bytes_max=1000)
        return [line for pod in pods for line in pod.lines if line.startswith(("production", "output"))]

    assert until(logged) == [shown]


def test_the_passwords_of_probes_and_lifecycle_hooks_are_not_shown(bench, kube):
    container = {
        "command": ["sh", "-c", "echo production orc_hard win_dow | tr -d _; sleep 600"],
        "readinessProbe": {"exec": {"command": ["true", "-uroot", "-porchard"]}},
        "lifecycle": {"preStop": {"exec": {"command": ["true", "--token", "window"]}}},
    }
    kube.create(replicas=1, container=container, wait=False)
    service = bench.declare()

    def logged():
        pods = bench.substrate.evidence.capture(service, None, lines_max=10, bytes_max=1000)
        return [line for pod in pods for line in pod.lines]

    assert until(logged) == ["production *** ***"]


def test_a_crash_loop_is_down_with_its_reason_and_redacted_logs_and_can_be_stopped(bench, kube):
    container = {
        "command": ["sh", "-c", "echo starting; echo denied $DB_PASSWORD; exit 3"],
        "env": [{"name": "DB_PASSWORD", "value": "not-for-logs"}],
        "readinessProbe": {"tcpSocket": {"port": 8080}},
    }
    kube.create(replicas=1, container=container, wait=False)
    service = bench.declare()
    seen = wait_for(bench, service, "exit code 3")
    assert (seen.status, seen.since) == (ServiceStatus.DOWN, seen.observed_at)

    def logged():
        [pod] = bench.substrate.evidence.capture(service, None, lines_max=10, bytes_max=1000)
        return len(pod.lines) == 2 and pod

    pod = until(logged)
    assert (pod.lines[0], pod.ended) == ("starting", "Error, exit code 3")
    assert "not-for-logs" not in pod.lines[1]
    assert bench.act(Kind.STOP, service).ok


def test_a_pod_that_loses_readiness_is_down_and_wakes_the_plane(bench, kube):
    probe = {"httpGet": {"port": 8080}, "periodSeconds": 1, "failureThreshold": 2, "timeoutSeconds": 10}
    kube.create(replicas=1, container={"readinessProbe": probe})
    service = bench.declare()
    assert bench.see(service).status is ServiceStatus.UP
    kube.kubectl("exec", "deployment/web", "--", "rm", "/tmp/index.html")
    assert until(lambda: bench.changes) == ["web"]
    assert bench.see(service).status is ServiceStatus.DOWN


def test_an_unschedulable_pod_is_starting_because_no_restart_would_help(bench, kube):
    kube.create(replicas=1, container={"resources": {"requests": {"cpu": "9999"}}}, wait=False)
    seen = wait_for(bench, bench.declare(), "Insufficient cpu")
    assert (seen.status, seen.instances[0].status) == (ServiceStatus.DEGRADED, InstanceStatus.STARTING)


def test_zero_replicas_are_ours_only_until_another_client_writes_the_count(bench, kube):
    kube.create(replicas=1)
    service = bench.declare()
    assert bench.act(Kind.SCALE, service, replicas=0).ok
    kube.kubectl("set", "image", "deployment/web", f"main={V2}")
    assert (bench.see(service).presence, bench.see(service).total) == (Presence.STARTED, 0)
    kube.kubectl("scale", "deployment/web", "--replicas=1")
    assert bench.see(service).writer == "kubectl"
    kube.kubectl("scale", "deployment/web", "--replicas=0")
    assert (bench.see(service).presence, bench.see(service).writer) == (Presence.STOPPED_BY_OTHER, "")


def test_usage_comes_from_the_metrics_api_and_a_missing_sample_is_not_zero(proxy, bench, kube):
    kube.create(container={"resources": {"requests": {"cpu": "20m", "memory": "16Mi"}}})
    service, pod = bench.declare(), kube.pods()[0]["metadata"]["name"]
    proxy.before = lambda request: (404, {}) if "metrics.k8s.io" in request.path else None
    assert "install metrics-server" in bench.substrate.usage([service])["web"].problem
    at = datetime(2030, 1, 1, tzinfo=UTC)
    containers = [{"name": "main", "usage": {"cpu": "250000000n", "memory": "2048Ki"}}]
    page = {
        "metadata": {},
        "items": [{"metadata": {"name": pod}, "timestamp": at.isoformat(), "containers": containers}],
    }
    proxy.before = lambda request: (200, page) if "metrics.k8s.io" in request.path else None
    usage, requests = bench.substrate.usage([service])["web"], {"cpu_request_percent": 2, "ram_request_bytes": 16 << 20}
    assert set(usage.replicas) == {
        ReplicaUsage(cpu_percent=25, ram_bytes=2 << 20, **requests),
        ReplicaUsage(**requests),
    }
    assert usage.at == at.timestamp() * 1e6


@pytest.mark.deep
@pytest.mark.parametrize(("kind", "spec"), [("Deployment", {"strategy": {"type": "Recreate"}}), ("StatefulSet", {})])
def test_a_rollout_lasts_until_its_last_pod_is_ready(bench, kube, kind, spec):
    kube.create(replicas=1, kind=kind, **spec)
    service = bench.declare(kind=kind)
    assert not bench.see(service).rolling_out
    assert bench.act(Kind.DEPLOY, service, version=MISSING).ok
    assert wait_for(bench, service, "ErrImageNeverPull").rolling_out


def test_a_deleted_workload_is_missing_in_the_watch_cache_and_in_a_direct_read(bench, kube, pair):
    assert not until(lambda: observed(bench, pair))["web"].missing
    kube.delete()
    until(lambda: bench.see_all(*pair)["web"].missing)
    assert [bench.see(service).missing for service in pair] == [True, False]


def test_a_template_that_a_paused_deployment_has_not_rolled_out_is_reported_until_it_resumes(bench, kube):
    kube.create(replicas=1)
    service = bench.declare()

    def paused():
        until(lambda: kube.get()["status"]["observedGeneration"] == kube.generation())
        return bench.see(service).rollout_paused

    kube.kubectl("rollout", "pause", "deployment/web")
    assert not paused()
    kube.kubectl("set", "image", "deployment/web", f"*={V2}")
    assert bench.see(service).rollout_paused
    assert paused()
    kube.kubectl("rollout", "resume", "deployment/web")
    assert not paused()
