"""The only repair on Kubernetes: evict a pod that runs, but has lost readiness and stays unready.

The kubelet restarts containers that exit or fail a liveness probe, and a new pod cures neither a missing image nor
missing capacity. Evicting such pods would only lose their progress or their place on a node.
"""

import re
from collections.abc import Sequence
from typing import Any

from fleetwarden.adapters.substrates.kubernetes.api import WRITE_TIMEOUT_S, Api
from fleetwarden.adapters.substrates.kubernetes.objects import BUDGETS, PODS, Pod, Workload
from fleetwarden.adapters.substrates.kubernetes.readers import Reader
from fleetwarden.adapters.substrates.kubernetes.spec import STATEFUL_SET, KubernetesSpec
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.identifiers import SECOND, Micros

_NEEDS_ROOM = re.compile("Insufficient|Too many pods")  # which an eviction would free
FAILOVER: Micros = 60 * SECOND


def why_not_evict(spec: KubernetesSpec, workload: Workload, pod: Pod, pods: Sequence[Pod]) -> str:
    """Return why evicting this pod, which has lost readiness, would do harm, or ""."""
    if spec.workload_kind != STATEFUL_SET:
        return ""
    if pod.revision != workload.status.update_revision:
        return "its replacement could run another revision"
    if workload.spec.pod_management_policy != "Parallel":
        ready = {other.ordinal for other in pods if other.ready}
        for ordinal in range(workload.spec.ordinals.start, pod.ordinal):
            if ordinal not in ready:
                return f"it would not be replaced until {spec.name}-{ordinal} is ready"
    running = sum(other.ready or other.lost_readiness for other in pods if other is not pod)
    if running < min(spec.quorum or 0, workload.spec.replicas - 1):
        return f"{running} other members run, and kubernetes.quorum is {spec.quorum}"
    return ""


def why_not_automatically(workload: Workload, pod: Pod, pods: Sequence[Pod]) -> str:
    """Why only an operator may evict this pod, which has lost readiness, or "". `pods` are oldest first."""
    if pod.node_lost:
        return f"its node {pod.spec.node_name} is not ready"
    if all(container.ready for container in pod.status.container_statuses):  # as when a readiness gate fails
        ready = pod.condition("Ready")
        detail = ": ".join(filter(None, (ready.reason, ready.message[:150])))
        return f"its containers are ready ({detail})"
    for other in pods:
        if other.unschedulable and not _NEEDS_ROOM.search(other.condition("PodScheduled").message):
            return f"{other.metadata.name} finds no node, so a replacement might not either"
        if _took_over(other, pod):
            return f"{other.metadata.name} became ready in its place, so it may be a standby (see kubernetes.active)"
    if workload.spec.update_strategy is not None and workload.spec.update_strategy.type == "OnDelete":
        how = f"restart with --param replica={pod.metadata.name}, if its PodDisruptionBudget allows that"
        return f"under updateStrategy OnDelete only an operator replaces pods ({how})"
    for other in pods[pods.index(pod) + 1 :]:
        if other.revision == pod.revision and not (other.ready or other.lost_readiness or other.unschedulable):
            return f"the newer pod {other.metadata.name} is not ready either"
    return ""


def _took_over(other: Pod, pod: Pod) -> bool:
    """Whether `other` had long been running unready, and became ready as `pod` lost readiness: a failover."""
    waited = other.ready and other.readiness_since - (other.running_since or 0) > FAILOVER
    return waited and abs(other.readiness_since - pod.readiness_since) <= FAILOVER


def check_eviction(reader: Reader, spec: KubernetesSpec, workload: Workload, name: str, *, manual: bool) -> Pod:
    """Return the pod to evict. An operator may name any that is not ready. Raises Refused."""
    pods = reader.pods(spec, workload)
    pod = next((found for found in pods if found.metadata.name == name), None)
    if pod is None:
        raise Refused(f"{spec} has no pod {name}", code="no_such_replica", hint="`fleetwarden explain` lists its pods")
    if pod.ready:
        hint = "restart the whole service, or use kubectl delete pod"
        raise Refused(f"pod {name} is ready, and is not restarted alone", code="bad_params", hint=hint)
    harm = "" if manual else "it is not running"
    if pod.lost_readiness:
        harm = why_not_evict(spec, workload, pod, pods) or (
            "" if manual else why_not_automatically(workload, pod, pods)
        )
    if harm:
        raise Refused(f"pod {name} is not evicted: {harm}", code="eviction_unsafe", hint="fix that first")
    check_budgets(reader, pod)
    return pod


def check_budgets(reader: Reader, pod: Pod) -> None:
    """Refuse as the API server would. Raises Refused."""
    if pod.status.phase == "Pending":
        return
    name, found = pod.metadata.name, reader.find(BUDGETS, pod.metadata.namespace)
    budgets = [
        each for each in found if each.spec.selector is not None and each.spec.selector.matches(pod.metadata.labels)
    ]
    if len(budgets) > 1:
        names = " and ".join(each.metadata.name for each in budgets[:2])
        message = f"pod {name} is not evicted: the PodDisruptionBudgets {names} both select it"
        raise Refused(message, code="not_drained", hint="Kubernetes allows only one")
    for budget in budgets:
        status = budget.status
        allowed = status.current_healthy >= status.desired_healthy > 0 or status.disruptions_allowed
        if not allowed and budget.spec.unhealthy_pod_eviction_policy != "AlwaysAllow":
            raise Refused(
                f"pod {name} is not evicted: PodDisruptionBudget "
                f"{pod.metadata.namespace}/{budget.metadata.name} requires "
                f"{max(1, status.desired_healthy)} ready pods and has {status.current_healthy}",
                code="not_drained",
                hint="set its unhealthyPodEvictionPolicy to AlwaysAllow",
            )


def is_cordoned(api: Api, node: str) -> bool:
    """Whether the node is cordoned. False if the role may not read nodes. Raises Retryable."""
    try:
        return bool(api.request("GET", f"/api/v1/nodes/{node}").json().get("spec", {}).get("unschedulable"))
    except Refused:
        return False


def check_node(api: Api, pod: Pod) -> None:
    """Refuse to evict from a cordoned node, since the pod could not return there."""
    if is_cordoned(api, pod.spec.node_name):
        message = f"pod {pod.metadata.name} is not evicted: its node {pod.spec.node_name} is cordoned"
        raise Refused(message, code="eviction_unsafe", hint="uncordon the node, or request the restart")


def evict(api: Api, pod: Pod) -> None:
    """Evict exactly this pod in this state, or delete it if the role may not evict. Raises as `Api.request`."""
    found = pod.metadata
    options = {"preconditions": {"uid": found.uid, "resourceVersion": found.resource_version}}
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": found.name}}
    limits: dict[str, Any] = {"params": {"timeout": f"{WRITE_TIMEOUT_S:g}s"}, "timeout": WRITE_TIMEOUT_S}
    path = PODS.path(found.namespace, found.name)
    try:
        api.request("POST", f"{path}/eviction", json={**eviction, "deleteOptions": options}, **limits)
    except Refused as error:
        if error.code != "missing_permission":
            raise
        api.request("DELETE", path, json=options, **limits)
