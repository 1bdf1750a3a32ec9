"""Repairs on a real cluster, failures that are left alone, and rollouts that would break a quorum or a budget."""

import json
import time

import msgspec
import pytest

from fleetwarden.adapters.substrates.kubernetes.objects import Pod
from fleetwarden.domain.actions import Kind, Source
from fleetwarden.domain.fleet import InstanceStatus
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.reconciliation.planner import converge
from tests.adapters.substrates.kubernetes.test_actuator import STATEFUL, refused
from tests.kubernetes_rig.cluster import MISSING, V2, until, workload_spec

pytestmark = pytest.mark.needs("kubernetes")
PROBED = {
    "readinessProbe": {"httpGet": {"port": 8080}, "periodSeconds": 1, "failureThreshold": 2, "timeoutSeconds": 10}
}
RECREATE = {"strategy": {"type": "Recreate"}}


def hang(bench, service, *pods):
    for pod in pods:
        bench.kube.kubectl("exec", pod, "--", "rm", "/tmp/index.html")
    until(lambda: {pod.id for pod in bench.see(service).instances if pod.unready} >= set(pods))


def plan(bench, service):
    """The reconciler's plan once Kubernetes has had its time."""
    seen = bench.see(service)
    return converge(service, msgspec.structs.replace(seen, observed_at=seen.observed_at + 301 * SECOND))


def uids(kube):
    return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in kube.pods()}


def budget(kube, healthy, **spec):
    kube.apply("PodDisruptionBudget", "web", spec={"selector": {"matchLabels": {"app": "web"}}, **spec})

    def counted():
        found = kube.get("web", "PodDisruptionBudget")
        current = found["status"].get("observedGeneration") == found["metadata"]["generation"]
        return current and found["status"]["currentHealthy"] == healthy

    until(counted)


@pytest.mark.parametrize("role", ["current", "released"])
def test_only_the_unready_pod_is_replaced_and_within_its_budget(bench, kube, role):
    if role == "released":
        name = f"plane.{kube.name}"
        rules = [rule for rule in kube.get(name, "Role")["rules"] if rule["resources"] != ["events"]]
        kube.patch({"rules": rules}, name, "Role")
    kube.create(container=PROBED, **RECREATE)
    service, before = bench.declare(), uids(kube)
    hung, serving = before
    hang(bench, service, hung)
    assert converge(service, bench.see(service)).code == "self_healing"
    assert plan(bench, service).params == {"replica": hung}
    refused(bench, bench.call(Kind.RESTART, service, replica=serving), "bad_params", "is ready")
    budget(kube, 1, minAvailable=2)
    refused(bench, bench.call(Kind.RESTART, service, replica=hung), "not_drained", "AlwaysAllow")
    budget(kube, 1, minAvailable=1)
    call = bench.call(Kind.RESTART, service, replica=hung)
    assert bench.judge(call).done is False
    assert bench.actuator.actuate(call).ok
    assert bench.judge(call).done is True
    assert kube.settle()["metadata"]["generation"] == 1
    assert uids(kube).keys() & before.keys() == {serving}
    events = kube.kubectl("get", "events", "--field-selector", "source=fleetwarden")
    assert (f"evicted pod {hung}" in events) == (role == "current")


@pytest.mark.parametrize(
    ("container", "reason"),
    [
        ({"image": MISSING}, "ErrImageNeverPull"),
        ({"command": ["sh", "-c", "exit 3"], **PROBED}, "exit code 3"),
        ({"resources": {"requests": {"cpu": "9999"}}}, "Insufficient cpu"),
    ],
)
def test_what_a_restart_cannot_cure_is_reported_with_its_reason(bench, kube, container, reason):
    kube.create(replicas=1, container=container, wait=False)
    service = bench.declare()
    assert until(lambda: reason in (need := plan(bench, service)).reason and need).code == "incurable"


def test_a_container_that_recovers_within_its_startup_probe_is_starting(bench, kube):
    script = "test -e /data/crashed || { touch /data/crashed; exit 1; }; exec sleep 9999"
    probe = {"tcpSocket": {"port": 8080}, "periodSeconds": 10, "failureThreshold": 180}
    mounts = [{"name": "data", "mountPath": "/data"}]
    spec = workload_spec("web", 1, {"command": ["sh", "-c", script], "startupProbe": probe, "volumeMounts": mounts})
    spec["template"]["spec"]["volumes"] = [{"name": "data", "emptyDir": {}}]
    kube.create(replicas=1, kind=STATEFUL, wait=False, template=spec["template"])

    def replaying():
        statuses = [status for pod in kube.pods() for status in pod["status"].get("containerStatuses", ())]
        return any(status["restartCount"] and "running" in status["state"] for status in statuses)

    until(replaying)
    service = bench.declare(kind=STATEFUL)
    assert (bench.see(service).instances[0].status, plan(bench, service).code) == (InstanceStatus.STARTING, "starting")


def test_no_rollout_takes_a_parallel_stateful_set_below_its_quorum(bench, kube):
    kube.create(replicas=3, kind=STATEFUL, container=PROBED, podManagementPolicy="Parallel")
    service, before = bench.declare(kind=STATEFUL, quorum=2), uids(kube)
    hang(bench, service, "web-0")
    refused(bench, bench.call(Kind.RESTART, service), "quorum_unsafe", "1 would stay ready")
    refused(bench, bench.call(Kind.DEPLOY, service, version=V2), "quorum_unsafe")
    assert bench.act(Kind.RESTART, service, **plan(bench, service).params).ok
    until(lambda: uids(kube).get("web-0", before["web-0"]) != before["web-0"])
    kube.settle(kind=STATEFUL)
    assert {name for name, uid in uids(kube).items() if uid != before[name]} == {"web-0"}
    assert "at least 2 of 3 pods stay ready" in bench.act(Kind.DEPLOY, service, version=V2).detail


@pytest.mark.deep
def test_an_ordered_stateful_set_is_repaired_from_its_lowest_ordinal(bench, kube):
    kube.create(kind=STATEFUL, container=PROBED)
    service = bench.declare(kind=STATEFUL)
    hang(bench, service, "web-0", "web-1")
    assert plan(bench, service).params == {"replica": "web-0"}
    refused(bench, bench.call(Kind.RESTART, service, replica="web-1"), "eviction_unsafe", "until web-0 is ready")
    refused(bench, bench.call(Kind.RESTART, service), "eviction_unsafe", "2 unready")
    kube.kubectl("exec", "web-0", "--", "sh", "-c", "echo 1 >/tmp/index.html")
    bench.at += 600 * SECOND
    until(lambda: bench.see(service).ready == 1)
    seen = bench.see(service)
    assert seen.observed_at - seen.since >= 240 * SECOND, "most of web-1's wait has been served"


@pytest.mark.deep
def test_a_pod_that_only_a_readiness_gate_holds_is_not_evicted(bench, kube):
    spec = workload_spec("web", 1)
    spec["template"]["spec"]["readinessGates"] = [{"conditionType": "lb.example/registered"}]
    kube.create(replicas=1, template=spec["template"], wait=False)
    service, [pod] = bench.declare(), until(lambda: uids(kube))

    def set_gate(status):
        patch = {"status": {"conditions": [{"type": "lb.example/registered", "status": status}]}}
        kube.kubectl("patch", "pod", pod, "--subresource=status", "--patch", json.dumps(patch))

    set_gate("True")
    until(lambda: bench.see(service).ready == 1)
    time.sleep(1)  # the API keeps times in whole seconds
    set_gate("False")
    assert "lb.example/registered" in until(lambda: (need := plan(bench, service)).code == "incurable" and need).reason


def test_a_restart_that_stops_every_pod_needs_an_operator_and_says_so(bench, kube):
    kube.create(**RECREATE)
    service = bench.declare()
    call = bench.call(Kind.RESTART, service)
    automatic = msgspec.structs.replace(call, request=msgspec.structs.replace(call.request, source=Source.RECONCILER))
    refused(bench, automatic, "outage")
    budget(kube, 2, minAvailable=1)
    refused(bench, call, "not_drained", "requires 1 ready pods")
    kube.delete("web", "PodDisruptionBudget")
    assert "this is an outage" in bench.actuator.actuate(call).detail


@pytest.mark.deep
def test_a_former_leader_is_not_evicted_and_declared_standbys_are_no_failure(bench, kube, monkeypatch):
    kube.create(container=PROBED)
    service, (leader, standby) = bench.declare(), uids(kube)
    hang(bench, service, standby)
    assert plan(bench, service).params == {"replica": standby}
    kube.kubectl("exec", standby, "--", "sh", "-c", "echo 1 >/tmp/index.html")
    hang(bench, service, leader)
    until(lambda: bench.see(service).ready == 1)
    monkeypatch.setattr(Pod, "running_since", property(lambda pod: 1))  # both have run for long
    assert f"{standby} became ready in its place" in plan(bench, service).reason
    declared = bench.declare(active=1)
    assert (bench.see(declared).status, plan(bench, declared).code) == ("up", "as_declared")
    hang(bench, service, standby)
    assert bench.see(declared).status == "down"


@pytest.mark.deep
def test_under_on_delete_only_an_operator_evicts_and_the_outage_lasts_until_a_pod_is_ready(bench, kube):
    script = "test -e /data/broken || echo 1 >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"
    mounts = [{"name": "data", "mountPath": "/data"}]
    spec = workload_spec("web", 2, {"command": ["sh", "-c", script], "volumeMounts": mounts, **PROBED})
    spec["template"]["spec"]["volumes"] = [{"name": "data", "hostPath": {"path": f"/tmp/{kube.name}"}}]
    spec["template"]["spec"]["terminationGracePeriodSeconds"] = 1
    kube.create(kind=STATEFUL, template=spec["template"], updateStrategy={"type": "OnDelete"}, wait=False)
    service = bench.declare(kind=STATEFUL)
    until(lambda: bench.see(service).ready == 2)
    kube.kubectl("exec", "web-0", "--", "touch", "/data/broken")
    hang(bench, service, "web-0", "web-1")
    assert "OnDelete only an operator replaces pods (restart with --param replica=web-" in plan(bench, service).reason
    before = uids(kube)["web-0"]
    assert bench.act(Kind.RESTART, service, replica="web-0").ok
    until(lambda: uids(kube).get("web-0", before) != before)
    assert bench.see(service).status == "down"
    bench.at = (int(time.time()) + 700) * SECOND
    until(lambda: "never ready" in bench.see(service).detail)


@pytest.mark.deep
def test_no_pod_is_evicted_where_its_replacement_could_not_run(proxy, bench, kube):
    kube.create(replicas=1, container=PROBED)
    service, [pod] = bench.declare(), uids(kube)
    hang(bench, service, pod)
    proxy.before = lambda request: (200, {"spec": {"unschedulable": True}}) if "/nodes/" in request.path else None
    call = bench.call(Kind.RESTART, service, replica=pod)
    automatic = msgspec.structs.replace(call, request=msgspec.structs.replace(call.request, source=Source.RECONCILER))
    assert "is cordoned" in bench.actuator.actuate(automatic).detail
    assert until(lambda: "is cordoned" in (need := plan(bench, service)).reason and need).code == "incurable"
    kube.patch({"spec": {"template": {"spec": {"nodeSelector": {"pool": "absent"}}}}})
    until(lambda: "finds no node" in plan(bench, service).reason)
    assert pod in uids(kube)


@pytest.mark.deep
def test_an_eviction_that_the_api_server_would_refuse_for_its_budgets_is_not_tried(bench, kube):
    kube.create(replicas=1, container=PROBED)
    service, [pod] = bench.declare(), uids(kube)
    hang(bench, service, pod)
    budget(kube, 0, maxUnavailable=1)
    refused(bench, bench.call(Kind.RESTART, service, replica=pod), "not_drained", "requires 1 ready pods and has 0")
    kube.apply("PodDisruptionBudget", "other", spec={"selector": {}, "minAvailable": 0})
    refused(bench, bench.call(Kind.RESTART, service, replica=pod), "not_drained", "both select it")


def test_no_budget_protects_a_pending_pod(bench, kube):
    kube.create(replicas=1, container={"resources": {"requests": {"cpu": "1000"}}}, wait=False)
    service, [pod] = bench.declare(), until(lambda: uids(kube))
    budget(kube, 0, minAvailable=1)
    assert bench.act(Kind.RESTART, service, replica=pod).ok
    until(lambda: pod not in uids(kube))
