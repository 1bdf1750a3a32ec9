"""Choose the pods that a Deployment's scale-down removes, by their deletion cost."""

import time
from collections.abc import Sequence
from threading import Event
from typing import Any, Final

from fleetwarden.adapters.substrates.kubernetes.objects import DELETION_COST, PODS, Pod, Workload
from fleetwarden.adapters.substrates.kubernetes.readers import Clusters, Reader
from fleetwarden.adapters.substrates.kubernetes.spec import STATEFUL_SET, spec_of
from fleetwarden.domain.busy.choice import is_idle, stop_order
from fleetwarden.domain.busy.readings import amounts_of, describe
from fleetwarden.domain.busy.waits import may_wait
from fleetwarden.domain.errors import FleetError, NotFound, Refused
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.sentences import listed
from fleetwarden.ports.actuation import ActuationCall
from fleetwarden.ports.system import Clock

FIRST: Final = "-2147483647"  # the lowest cost, by which the plane also knows its own annotations
REMOVAL_WAIT_S: Final = 5.0
RIGHTS_KEPT_S: Final = 60.0


class PodRights:
    """Finds out by a dry run whether the plane may annotate a workload's pods."""

    def __init__(self, clusters: Clusters) -> None:
        self._clusters = clusters
        self._known: dict[str, tuple[float, str]] = {}

    def why_no_choice(self, service: Service) -> str:
        """See `ReplicaChooser`."""
        spec, (at_s, obstacle) = spec_of(service), self._known.get(service.name, (-RIGHTS_KEPT_S, ""))
        if spec.workload_kind == STATEFUL_SET or time.monotonic() - at_s < RIGHTS_KEPT_S:
            return obstacle
        cache = self._clusters.cached(spec)
        for pod in cache.pods(spec, cache.workload(spec))[:1]:
            try:
                cache.api.patch(PODS, spec.namespace, pod.metadata.name, _cost(pod, FIRST), dry_run=True)
                obstacle = ""
            except NotFound:
                return obstacle
            except Refused:
                obstacle = "the plane may not patch its pods, so a scale-down needs all of them idle"
            self._known[service.name] = time.monotonic(), obstacle
        return obstacle


def mark(call: ActuationCall, reader: Reader, workload: Workload, count: int) -> Sequence[Pod]:
    """Give the least busy pods the lowest cost. Return all pods, or none if the plane has nothing to choose by.

    Raises Refused if that fails, and the scale-down might then cut off work for which it has to wait.
    """
    spec, observed = spec_of(call.service), call.observed
    if observed is None or not 0 < count < workload.spec.replicas:
        return ()
    if all(each.busy is None and each.cpu_percent is None for each in observed.instances):
        return ()
    pods = reader.pods(spec, workload)
    if spec.workload_kind == STATEFUL_SET or observed.no_choice:
        return pods
    chosen = {each.id for each in stop_order(observed)[: max(0, len(observed.instances) - count)]}
    try:
        for pod in pods:
            if (goes := pod.metadata.name in chosen) != (pod.metadata.annotations.deletion_cost == FIRST):
                reader.api.patch(PODS, spec.namespace, pod.metadata.name, _cost(pod, FIRST if goes else None))
    except FleetError as error:
        if observed.busy_source and may_wait(call.request, call.service) and not all(map(is_idle, observed.instances)):
            raise Refused(f"cannot mark the idle pods of {spec}: {error}", code="not_drained") from error
    return pods


def removed(call: ActuationCall, reader: Reader, workload: Workload, before: Sequence[Pod], clock: Clock) -> str:
    """Say which pods the controller has removed, since it treats their cost only as a preference."""
    assert call.observed is not None
    names, until = {pod.metadata.name for pod in before}, min(call.deadline, clock.monotonic() + REMOVAL_WAIT_S)
    try:
        while len(left := reader.pods(spec_of(call.service), workload)) > workload.spec.replicas:
            if clock.monotonic() >= until:
                break
            clock.wait(Event(), 0.1)
    except FleetError:
        return ""
    gone = sorted(names.difference(pod.metadata.name for pod in left))
    cut = [each for each in call.observed.instances if each.id in gone and each.busy]
    busy = f", which cuts off the work of {describe(amounts_of(cut))}" if cut else ""
    return f"; Kubernetes removes {listed(gone)}{busy}" if gone else ""


def _cost(pod: Pod, cost: str | None) -> dict[str, Any]:
    return {"metadata": {"uid": pod.metadata.uid, "annotations": {DELETION_COST: cost}}}
