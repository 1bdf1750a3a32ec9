"""Reach the metrics pages of pods: directly from within the cluster, and otherwise through the API server's proxy.

Outside the cluster, a pod's address has no route, or is that of a stranger.
"""

import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import closing
from functools import partial

import httpx2

from fleetwarden.adapters.substrates.health import metrics_pages
from fleetwarden.adapters.substrates.health.port_requests import may_speak_http
from fleetwarden.adapters.substrates.kubernetes.api import Api
from fleetwarden.adapters.substrates.kubernetes.kubeconfig import IN_CLUSTER
from fleetwarden.adapters.substrates.kubernetes.objects import Pod
from fleetwarden.adapters.substrates.kubernetes.observer import FIRST_LIST_S
from fleetwarden.adapters.substrates.kubernetes.readers import CachedReader, Clusters
from fleetwarden.adapters.substrates.kubernetes.spec import spec_of
from fleetwarden.domain.errors import FleetError, Retryable
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.signals.scrapes import is_page_path
from fleetwarden.ports.substrates import ReplicaEndpoint

HOST_NAME_MAX = 63


def endpoints(clusters: Clusters, services: Sequence[Service]) -> Mapping[str, Sequence[ReplicaEndpoint] | FleetError]:
    """Return the metrics endpoints of each service's ready pods, or the error that prevents that.

    A pod that has lost its readiness counts too, since overload can cause that.
    """
    groups: dict[CachedReader, list[Service]] = defaultdict(list)
    for service in services:
        groups[clusters.cached(spec_of(service))].append(service)
    found: dict[str, Sequence[ReplicaEndpoint] | FleetError] = {}
    deadline = time.monotonic() + FIRST_LIST_S
    for cache, group in groups.items():
        cache.watch(group, deadline)
        for service in group:
            spec = spec_of(service)
            try:
                pods = [pod for pod in cache.pods(spec, cache.workload(spec)) if pod.ready or pod.lost_readiness]
            except FleetError as error:
                found[service.name] = error
            else:
                found[service.name] = [
                    _pod_endpoint(cache.api, pod, is_inside=spec.cluster == IN_CLUSTER) for pod in pods
                ]
    return found


def _pod_endpoint(api: Api, pod: Pod, *, is_inside: bool) -> ReplicaEndpoint:
    path = pod.metadata.annotations.metrics_path
    is_direct = is_inside and bool(pod.status.pod_ip)
    get = partial(metrics_pages.get_page, pod.status.pod_ip) if is_direct else partial(_get_through_proxy, api, pod)
    return ReplicaEndpoint(
        id=pod.metadata.name,
        run=pod.metadata.uid,
        ports=partial(_metrics_ports, pod),
        get=get,
        get_json=partial(get, form=metrics_pages.JSON),
        has_process=lambda host, _pid: host == pod.metadata.name[:HOST_NAME_MAX].rstrip("-."),
        path=path if is_page_path(path) else "/metrics",
    )


def _metrics_ports(pod: Pod) -> Sequence[int]:
    """Return the ports to try: that of Prometheus's annotation, or else the declared ports.

    Any port that is named for metrics comes first.
    """
    declared = [port for each in pod.spec.containers for port in each.ports if port.protocol == "TCP"]
    annotated = pod.metadata.annotations.metrics_port
    if annotated.isdecimal() and 0 < int(annotated) < 2**16 and not pod.spec.host_network:
        return [int(annotated)]
    declared.sort(key=lambda port: "metrics" not in port.name)
    numbers = [port.container_port for port in declared if may_speak_http(port.container_port)]
    return numbers or (() if pod.spec.host_network else metrics_pages.USUAL_PORTS)  # a node has other programs' ports


def _get_through_proxy(
    api: Api, pod: Pod, port: int, path: str, form: metrics_pages.Form = metrics_pages.METRICS
) -> bytes:
    url = f"/api/v1/namespaces/{pod.metadata.namespace}/pods/{pod.metadata.name}:{port}/proxy{path}"
    options = {"headers": form.headers, "timeout": metrics_pages.TIMEOUT_S}
    with closing(api.request("GET", url, stream=True, **options)) as response:
        try:
            return metrics_pages.read_page(response.headers.get("Content-Type", ""), response.iter_bytes(), form)
        except httpx2.HTTPError as error:
            raise Retryable(f"the page was cut off: {error}") from error
