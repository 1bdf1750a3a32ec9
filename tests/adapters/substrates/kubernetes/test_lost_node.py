"""The pods of a node that has stopped reporting say nothing about their release."""

import json
from datetime import datetime

import msgspec
import pytest

from fleetwarden.adapters.substrates.kubernetes.objects import Pod, Workload
from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec
from fleetwarden.adapters.substrates.kubernetes.status import observation
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.watches.surroundings import Streak, after_observation
from fleetwarden.domain.watches.watch import DeployWatch, WatchStatus, probe_observation, verdict
from tests.adapters.substrates.kubernetes.test_usage import at

NOW = int(datetime.fromisoformat(at(100)).timestamp()) * SECOND
SPEC = KubernetesSpec(cluster="", context="", namespace="shop", workload_kind="Deployment", name="web")
WEB = Service(name="web", spec=SPEC)
CONTAINERS = {"containers": [{"name": "main", "image": "web:2"}]}
LOST = {"container_ready": True}  # the node controller changes only the pod's condition, and gives no reason
GATED = {"container_ready": True, "reason": "ReadinessGatesNotReady"}
HUNG = {"container_ready": False, "reason": "ContainersNotReady"}


def unready_pod(name, container_ready, reason=""):
    container = {"name": "main", "ready": container_ready, "state": {"running": {"startedAt": at(1)}}}
    condition = {"type": "Ready", "status": "False", "reason": reason, "lastTransitionTime": at(90)}
    status = {"startTime": at(0), "conditions": [condition], "containerStatuses": [container]}
    return msgspec.convert(
        {"metadata": {"name": name}, "spec": {"nodeName": "n1", **CONTAINERS}, "status": status}, Pod
    )


def observed(*pods):
    count = len(pods)
    spec = {"replicas": count, "selector": {}, "template": {"metadata": {}, "spec": CONTAINERS}}
    body = {"metadata": {"name": "web"}, "spec": spec, "status": {"replicas": count, "updatedReplicas": count}}
    workload = msgspec.json.decode(json.dumps(body), type=Workload)
    return observation(WEB, workload, [unready_pod(f"web-{index}", **each) for index, each in enumerate(pods)], NOW)


def verdict_after(seen, deadline):
    times = {"started": 0, "settled": 0, "grace_until": 0, "deadline": deadline}
    release = {"kind": "deploy_service", "source": "test", "version": "web:2", "changes_version": True}
    watch = DeployWatch(seq=1, service="web", action_seq=1, made=2, usable=1, healthy=1, **times, **release)
    ends = verdict(msgspec.structs.replace(watch, probes=(probe_observation(watch, seen, NOW),)), NOW)
    return ends and ends.status


@pytest.mark.parametrize(
    ("pods", "deadline", "status"),
    [
        ([LOST, LOST], NOW + SECOND, None),
        ([LOST, LOST], NOW, WatchStatus.UNOBSERVED),
        ([LOST, HUNG], NOW + SECOND, WatchStatus.FAILED),
        ([GATED], NOW + SECOND, WatchStatus.FAILED),
    ],
)
def test_only_a_lost_node_excuses_a_release_whose_pods_are_not_ready(pods, deadline, status):
    assert verdict_after(observed(*pods), deadline) == status


@pytest.mark.parametrize(("pod", "failures"), [(LOST, 0), (HUNG, 1)])
def test_a_dependant_on_a_lost_node_does_not_count_against_a_release(pod, failures):
    assert after_observation(Streak(worked_at=0), WEB, {"web": observed(pod)}, NOW).failures == failures


def test_the_reason_names_the_node_or_the_gate():
    assert [each.detail for each in observed(LOST, GATED).instances] == [
        "no longer ready, and its node n1 is not ready",
        "no longer ready, and its containers are ready (ReadinessGatesNotReady)",
    ]
