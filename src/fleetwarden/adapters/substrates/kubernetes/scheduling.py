"""Whether any node would accept the successor of a pod that a rollout stops first.

Only cordons, taints, the node selector and required node affinity are evaluated. Capacity, volumes and the affinity
between pods are not, so a node that passes here may still be rejected by the scheduler.
"""

from fleetwarden.adapters.substrates.kubernetes.disruption import fewest_ready
from fleetwarden.adapters.substrates.kubernetes.objects import NODES, Node, Pod, Taint, Workload
from fleetwarden.adapters.substrates.kubernetes.readers import Reader
from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec
from fleetwarden.domain.errors import Refused

_CORDON = Taint(key="node.kubernetes.io/unschedulable", effect="NoSchedule")


def check_schedulable(reader: Reader, spec: KubernetesSpec, workload: Workload) -> None:
    """Raise Refused if a rollout would stop a pod first and no node could run its replacement.

    The check passes if the role may not read nodes. May also raise Retryable.
    """
    pods = reader.pods(spec, workload)
    ready = [pod for pod in pods if pod.ready]
    # The pods stand in for the template, because admission adds tolerations and selectors to them.
    if fewest_ready(spec, workload, pods) >= len(ready) or workload.rolling_out or workload.spec.template.names_node:
        return
    pod = ready[-1]
    try:
        obstacle = _why_node_rejects_pod(pod, reader.api.get(NODES, "", pod.spec.node_name))
        if not obstacle or not all(_why_node_rejects_pod(pod, node) for node in reader.api.list(NODES, "", "")[0]):
            return
    except Refused:
        return
    raise Refused(
        f"{spec} stops a pod before its successor starts, and no node would accept that successor "
        f"({pod.spec.node_name} {obstacle}); make a suitable node schedulable, as with kubectl uncordon",
        code="unschedulable",
    )


def _why_node_rejects_pod(pod: Pod, node: Node) -> str:
    for taint in (*[_CORDON] * node.spec.unschedulable, *node.spec.taints):
        if taint.effect != "PreferNoSchedule" and not any(each.tolerates(taint) for each in pod.spec.tolerations):
            return "is cordoned" if taint.key == _CORDON.key else f"has the taint {taint.key}"
    selected = pod.spec.node_selector.items() <= node.metadata.labels.items()
    return "" if selected and pod.spec.affinity.admits(node) else "no longer matches its node selector or affinity"
