"""CPU and memory use from metrics.k8s.io, with one list per namespace."""

import re
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence

from fleetwarden.adapters.substrates.kubernetes.objects import METRICS, Pod, PodMetrics, micros
from fleetwarden.adapters.substrates.kubernetes.observer import FIRST_LIST_S
from fleetwarden.adapters.substrates.kubernetes.readers import CachedReader, Clusters
from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec, spec_of
from fleetwarden.domain.errors import FleetError, NotFound
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.parsing.quantities import parse_quantity
from fleetwarden.ports.substrates import ReplicaUsage, Usage

STARTUP: Micros = 300 * SECOND  # HPA's CPU initialization period
_DURATION = re.compile(r"([0-9.]+)(h|ms|m|s)")
_SECONDS = {"h": 3600, "m": 60, "s": 1, "ms": 0.001}


def measure(clusters: Clusters, services: Sequence[Service]) -> dict[str, Usage]:
    groups: dict[tuple[CachedReader, str], list[Service]] = defaultdict(list)
    for service in services:
        groups[clusters.cached(spec_of(service)), spec_of(service).namespace].append(service)
    measured: dict[str, Usage] = {}
    deadline = time.monotonic() + FIRST_LIST_S
    for (cache, namespace), group in groups.items():
        cache.watch(group, deadline)
        try:
            metrics = {item.metadata.name: item for item in cache.api.list(METRICS, namespace)[0]}
        except FleetError as error:
            absent = "the cluster does not serve metrics.k8s.io; install metrics-server"
            problem = absent if isinstance(error, NotFound) else str(error)
            measured |= {service.name: Usage(problem=problem) for service in group}
        else:
            measured |= {service.name: _service(cache, spec_of(service), metrics) for service in group}
    return measured


def _service(cache: CachedReader, spec: KubernetesSpec, metrics: Mapping[str, PodMetrics]) -> Usage:
    """Return the CPU and memory use of the workload's pods that have been ready.

    A starting pod's use says nothing about load; an overloaded pod's use does.
    """
    try:
        pods = [pod for pod in cache.pods(spec, cache.workload(spec)) if pod.ready or pod.lost_readiness]
        replicas = tuple(_replica_usage(pod, metrics.get(pod.metadata.name)) for pod in pods)
    except (FleetError, ValueError) as error:
        return Usage(problem=str(error))
    times = [micros(metrics[pod.metadata.name].timestamp) for pod in pods if pod.metadata.name in metrics]
    if not times:
        return Usage(problem=f"metrics.k8s.io has no sample for a ready pod of {spec}")
    return Usage(replicas=replicas, at=min(times))


def _replica_usage(pod: Pod, metrics: PodMetrics | None) -> ReplicaUsage:
    sidecars = [container for container in pod.spec.init_containers if container.restart_policy == "Always"]
    containers = (*pod.spec.containers, *sidecars)
    samples = {} if metrics is None else {container.name: container.usage for container in metrics.containers}
    used = [samples.get(container.name, {}) for container in containers]
    requested = [container.resources.requests for container in containers]
    whole_pod = [pod.spec.resources.requests]
    return ReplicaUsage(
        id=pod.metadata.name,
        cpu_percent=None if metrics is None or _covers_startup(pod, metrics) else _total(used, "cpu", 100),
        ram_bytes=_total(used, "memory", 1),
        cpu_request_percent=_total(whole_pod, "cpu", 100) or _total(requested, "cpu", 100),
        cpu_limit_percent=_total([pod.spec.resources.limits], "cpu", 100)
        or _total([container.resources.limits for container in containers], "cpu", 100),
        ram_request_bytes=_total(whole_pod, "memory", 1) or _total(requested, "memory", 1),
    )


def _covers_startup(pod: Pod, metrics: PodMetrics) -> bool:
    """Whether the sample's window began before a newly started pod became ready."""
    ready_at = micros(pod.condition("Ready").last_transition_time)
    runs = [run for found in pod.status.container_statuses if (run := found.state.running) is not None]
    started_at = max(micros(moment) for moment in (pod.status.start_time, *(run.started_at for run in runs)))
    window_s = sum(float(number) * _SECONDS[unit] for number, unit in _DURATION.findall(metrics.window))
    return pod.ready and ready_at < started_at + STARTUP and micros(metrics.timestamp) - window_s * SECOND < ready_at


def _total(containers: Sequence[Mapping[str, str]], resource: str, factor: int) -> float | None:
    """Sum a resource over all containers, times `factor`. None if a container has no value."""
    if not all(resource in values for values in containers):
        return None
    return float(factor * sum(parse_quantity(values[resource]) for values in containers))
