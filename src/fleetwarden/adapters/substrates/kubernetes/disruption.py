"""How many pods stay ready while Kubernetes rolls out a new pod template, and whether that is enough.

Kubernetes applies neither a PodDisruptionBudget nor a quorum to its own rollouts.
"""

from collections.abc import Sequence

from fleetwarden.adapters.substrates.kubernetes import drain
from fleetwarden.adapters.substrates.kubernetes.objects import Pod, Workload
from fleetwarden.adapters.substrates.kubernetes.readers import Reader
from fleetwarden.adapters.substrates.kubernetes.spec import STATEFUL_SET, KubernetesSpec
from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.errors import Refused


def check_rollout(reader: Reader, spec: KubernetesSpec, workload: Workload, request: ActionRequest) -> str:
    """Describe the disruption of a restart, deploy or rollback. Raises Refused if it is too great.

    A release may disrupt as much as it would a healthy workload, since there is no other way to make one.
    """
    pods = reader.pods(spec, workload)
    ready, healthy = sum(pod.ready for pod in pods), _fewest_if_healthy(spec, workload)
    fewest = fewest_ready(spec, workload, pods)
    if fewest < ready and (request.kind == Kind.RESTART or fewest < healthy):
        cannot = f"cannot replace the pods of {spec}"
        hint = "repair the pods that are not ready first" if fewest < healthy else "use kubectl to do it regardless"
        if fewest < (spec.quorum or 0) < workload.spec.replicas:
            message = f"{cannot}: {fewest} would stay ready, and kubernetes.quorum is {spec.quorum}"
            raise Refused(message, code="quorum_unsafe", hint=hint)
        for violation in drain.violations(reader, spec, workload, workload.spec.replicas, fewest):
            raise Refused(f"{cannot}: {violation}", code="not_drained", hint=hint)
        if not fewest and request.kind == Kind.RESTART and not request.is_manual:
            raise Refused(f"{cannot} without an outage", code="outage", hint="an operator can request it")
    hung = sum(pod.lost_readiness for pod in pods)
    if spec.workload_kind == STATEFUL_SET and request.kind == Kind.RESTART and hung > 1:  # they may still hold data
        message = f"cannot restart {spec}: it would delete its {hung} unready members at once"
        raise Refused(message, code="eviction_unsafe", hint="restart them one at a time, with --param replica=POD")
    if fewest or not ready:
        return f"at least {fewest} of {workload.spec.replicas} pods stay ready" if fewest else ""
    return "this is an outage: no pod is ready until a new one has started"


def fewest_ready(spec: KubernetesSpec, workload: Workload, pods: Sequence[Pod]) -> int:
    """The fewest pods that stay ready during a rollout."""
    ready = sum(pod.ready for pod in pods)
    fewest = min(ready, _fewest_if_healthy(spec, workload))
    skips = spec.workload_kind == STATEFUL_SET and _skips_unready(workload, pods)
    return max(0, min(fewest, ready - 1)) if skips else fewest


def _fewest_if_healthy(spec: KubernetesSpec, workload: Workload) -> int:
    total, strategy = workload.spec.replicas, workload.spec.update_strategy or workload.spec.strategy
    if strategy is None or strategy.type == "Recreate":
        return 0
    limits, stateful = strategy.rolling_update, spec.workload_kind == STATEFUL_SET
    unavailable = limits.max_unavailable
    if isinstance(unavailable, str):
        unavailable = int(unavailable.removesuffix("%")) * total // 100
    if stateful or limits.max_surge in (0, "0%"):
        unavailable = max(1, unavailable)
    return max(0, total - unavailable)


def _skips_unready(workload: Workload, pods: Sequence[Pod]) -> bool:
    """Whether a StatefulSet, which goes down from its highest ordinal, takes a ready pod while another is not."""
    highest = max((pod.ordinal for pod in pods if pod.ready), default=0)
    below = sum(pod.ready for pod in pods if pod.ordinal < highest)
    return workload.spec.pod_management_policy == "Parallel" and below < highest - workload.spec.ordinals.start
