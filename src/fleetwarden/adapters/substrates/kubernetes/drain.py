"""Built-in drain evidence, and the validation of any provider's evidence.

Kubernetes applies PodDisruptionBudgets to evictions only, so they are evaluated here for the state after a reduction.
"""

import math
from collections.abc import Iterator, Sequence

from fleetwarden.adapters.substrates.kubernetes.objects import BUDGETS, PODS, Pod, Workload, micros
from fleetwarden.adapters.substrates.kubernetes.readers import Reader
from fleetwarden.adapters.substrates.kubernetes.spec import STATEFUL_SET, KubernetesSpec
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.ports.drain import DrainEvidence

AGE_MAX_S = 30
SKEW_MAX_S = 5


def assess(reader: Reader, spec: KubernetesSpec, workload: Workload, remaining: int, now: Micros) -> DrainEvidence:
    """Build the built-in drain evidence for a scale-down to `remaining` replicas.

    A scale-down that removes no ready pod violates no budget and needs no stable window.
    """
    ready = [pod for pod in reader.pods(spec, workload) if pod.ready]
    kept = _remaining_ready_pods(spec, workload, ready, remaining)
    disruptive = len(kept) < len(ready)
    violated = list(violations(reader, spec, workload, remaining, len(kept))) if disruptive else []
    unstable = _why_unstable(spec, workload, kept, remaining, now) if disruptive and remaining else ""
    quorum_safe = None if spec.quorum is None else len(kept) >= spec.quorum
    minority = f"{len(kept)} ready pods would remain and kubernetes.quorum is {spec.quorum}; keep more, or lower it"
    return DrainEvidence(
        resource_version=workload.metadata.resource_version,
        observed_replicas=workload.spec.replicas,
        remaining_replicas=remaining,
        observed_at=now,
        drained=not violated,
        stabilized=not unstable,
        quorum_safe=quorum_safe,
        detail=minority if quorum_safe is False else violated[0] if violated else unstable,
    )


def _ready_since(pod: Pod) -> Micros:
    return micros(pod.condition("Ready").last_transition_time)


def _remaining_ready_pods(spec: KubernetesSpec, workload: Workload, ready: Sequence[Pod], remaining: int) -> list[Pod]:
    """Return the ready pods that remain after a scale-down.

    A StatefulSet removes its highest ordinals, and a Deployment removes unready pods first.
    """
    if spec.workload_kind == STATEFUL_SET:
        end = workload.spec.ordinals.start + remaining
        return [pod for pod in ready if pod.ordinal < end]
    return sorted(ready, key=_ready_since)[:remaining]


def _why_unstable(spec: KubernetesSpec, workload: Workload, kept: Sequence[Pod], remaining: int, now: Micros) -> str:
    if workload.rolling_out:
        return "a rollout is in progress; wait for it to finish, or roll it back"
    stable = sum(max(0, now - _ready_since(pod)) >= spec.stable_s * SECOND for pod in kept)
    if stable < remaining:
        return (
            f"{stable} of the {remaining} remaining pods have been ready for {spec.stable_s:g} s; "
            "wait, or lower kubernetes.stable_s"
        )
    return ""


def violations(reader: Reader, spec: KubernetesSpec, workload: Workload, remaining: int, ready: int) -> Iterator[str]:
    """Yield a message for each disruption budget that `ready` of `remaining` pods would violate."""
    for budget in reader.find(BUDGETS, spec.namespace):
        selector = budget.spec.selector
        if selector is None or not selector.matches(workload.spec.template.metadata.labels):
            continue
        covered = [pod for pod in reader.find(PODS, spec.namespace, selector=selector) if pod.active]
        others = [pod for pod in covered if pod.index != (spec.workload_kind, spec.name)]
        expected, healthy = remaining + len(others), ready + sum(pod.ready for pod in others)
        if budget.spec.max_unavailable is None:
            required = _pods(budget.spec.min_available or 0, expected)
        else:
            required = expected - _pods(budget.spec.max_unavailable, expected)
        if healthy < required:
            yield (
                f"PodDisruptionBudget {spec.namespace}/{budget.metadata.name} requires {required} ready pods and "
                f"{healthy} would remain; keep more replicas, or change the budget"
            )


def _pods(amount: int | str, expected: int) -> int:
    return amount if isinstance(amount, int) else math.ceil(int(amount.removesuffix("%")) * expected / 100)


def validate(evidence: object, spec: KubernetesSpec, workload: Workload, remaining: int, now: Micros) -> DrainEvidence:
    """Raise Refused unless the evidence is fresh, positive and about exactly this reduction."""

    def refused(code: str, reason: str) -> Refused:
        return Refused(f"cannot reduce {spec} from {workload.spec.replicas} to {remaining}: {reason}", code=code)

    if not isinstance(evidence, DrainEvidence):
        raise refused("drain_missing", "a reduction needs drain evidence; check why the drain provider returned none")
    subject = evidence.resource_version, evidence.observed_replicas, evidence.remaining_replicas
    if subject != (workload.metadata.resource_version, workload.spec.replicas, remaining):
        reason = "the drain evidence is for another resourceVersion or other counts; the provider must assess again"
        raise refused("drain_stale", reason)
    if not -SKEW_MAX_S * SECOND <= now - evidence.observed_at <= AGE_MAX_S * SECOND:
        reason = f"the drain evidence is not from the last {AGE_MAX_S} s; the provider must assess again"
        raise refused("drain_stale", reason)
    if spec.workload_kind == STATEFUL_SET and evidence.quorum_safe is None:
        reason = "a StatefulSet needs quorum evidence; set kubernetes.quorum to the ready pods it needs (0 for none)"
        raise refused("quorum_missing", reason)
    quorum_safe = spec.workload_kind != STATEFUL_SET or evidence.quorum_safe
    results = {"quorum_unsafe": quorum_safe, "not_drained": evidence.drained, "not_stabilized": evidence.stabilized}
    for code, result in results.items():
        if result is not True:
            raise refused(code, evidence.detail[:600] or "the drain provider objects; retry when it agrees")
    return evidence
