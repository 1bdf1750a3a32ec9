"""Checks for `doctor`: connection, identity, permissions and competing autoscalers."""

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing

from fleetwarden.adapters.substrates.kubernetes.api import Api, decode
from fleetwarden.adapters.substrates.kubernetes.objects import BUDGETS, WORKLOADS
from fleetwarden.adapters.substrates.kubernetes.readers import CachedReader, Clusters
from fleetwarden.adapters.substrates.kubernetes.secrets import WITHHELD, PodSecrets
from fleetwarden.adapters.substrates.kubernetes.spec import spec_of
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.reconciliation.ownership import writer_conflict
from fleetwarden.ports.substrates import Advice

WAIT_S = 20


def diagnose(services: Sequence[Service], environment: Mapping[str, str]) -> list[str]:
    affected: dict[str, list[str]] = {}  # by problem
    acting = any(name in environment.get("FLEET_ACTUATOR", "") for name in ("kubernetes", "k8s"))
    with closing(Clusters(environment)) as clusters:
        for service in services:
            cache = clusters.cached(spec_of(service))
            for problem in _service_problems(cache, service, acting=acting and service.mode is Mode.LIVE):
                affected.setdefault(problem, []).append(service.name)
    return [
        type(problem)(f"{names[0]}{f' and {len(names) - 1} more' if names[1:] else ''}: {problem}")
        for problem, names in affected.items()
    ]


def _service_problems(cache: CachedReader, service: Service, *, acting: bool) -> Iterator[str]:
    spec = spec_of(service)
    try:
        cache.api.context()
        cache.watch([service], time.monotonic() + WAIT_S)
        pods = cache.pods(spec, cache.workload(spec))
        if acting and pods and PodSecrets(cache.api, spec.namespace).of(pods[-1]) is None:
            yield Advice(WITHHELD)
        cache.find(BUDGETS, spec.namespace)
        if conflict := writer_conflict(service, cache.scalers(spec)):
            yield conflict
        workload = {"resource": WORKLOADS[spec.workload_kind].plural, "namespace": spec.namespace, "name": spec.name}
        if acting and not _may(cache.api, verb="patch", group="apps", **workload):
            yield f"no permission to patch {spec.workload_kind}s in {spec.namespace}; set the chart's rbac.mode to act"
        elif acting and not _may(cache.api, verb="list", resource="nodes"):
            yield Advice("no permission to read nodes, so a pod may be stopped on a cordoned one; set rbac.readNodes")
    except FleetError as error:
        yield str(error)


def _may(api: Api, **attributes: str) -> bool:
    review = {"spec": {"resourceAttributes": attributes}}
    response = api.request("POST", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", json=review)
    return bool(decode(response.content, dict).get("status", {}).get("allowed"))
