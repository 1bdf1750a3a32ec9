"""Read a workload and the objects around it, either from the API server or from watch caches."""

import time
from collections.abc import Callable, Collection, Mapping
from threading import Lock
from typing import Any

from fleetwarden.adapters.substrates.kubernetes.api import Api
from fleetwarden.adapters.substrates.kubernetes.informer import Informer
from fleetwarden.adapters.substrates.kubernetes.objects import (
    BUDGETS,
    PODS,
    SCALERS,
    WORKLOADS,
    Object,
    Pod,
    Resource,
    Selector,
    Workload,
)
from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec, spec_of
from fleetwarden.domain.errors import NotFound, Refused, Retryable
from fleetwarden.domain.fleet import Service

_RELATED: tuple[Resource[Any], ...] = (PODS, BUDGETS, *SCALERS.values())
NAMESPACES_MAX = 8  # with more, one cluster-wide watch per resource is used if RBAC allows it


class Reader:
    """Reads from the API server.  All methods raise Refused or Retryable."""

    def __init__(self, api: Api) -> None:
        self.api = api

    def find[T: Object](
        self,
        resource: Resource[T],
        namespace: str,
        index: tuple[str, str] | None = None,
        selector: Selector | None = None,
    ) -> list[T]:
        items, _ = self.api.list(resource, namespace, "" if selector is None else str(selector))
        return [item for item in items if index in (None, item.index)]

    def _get(self, spec: KubernetesSpec) -> Workload | None:
        try:
            return self.api.get(WORKLOADS[spec.workload_kind], spec.namespace, spec.name)
        except NotFound:
            return None

    def workload(self, spec: KubernetesSpec) -> Workload:
        """Read the workload. Raises NotFound if it is absent, or Refused if it does not match `spec`."""
        workload = self._get(spec)
        if workload is None or workload.metadata.deletion_timestamp is not None:
            raise NotFound(
                f"{spec} does not exist in cluster {spec.cluster!r}",
                hint="create it, or correct namespace, workload_kind and name",
            )
        if spec.uid and workload.metadata.uid != spec.uid:
            raise Refused(
                f"{spec} was recreated: its uid is {workload.metadata.uid}, not {spec.uid}",
                code="recreated",
                hint="update or remove kubernetes.uid",
            )
        if spec.container and spec.container not in (images := workload.spec.template.images):
            hint = f"set kubernetes.container to one of {', '.join(images)}"
            raise Refused(f"{spec} has no container {spec.container!r}", code="unknown_container", hint=hint)
        return workload

    def pods(self, spec: KubernetesSpec, workload: Workload) -> list[Pod]:
        """Return the workload's active pods, oldest first."""
        pods = self.find(PODS, spec.namespace, (spec.workload_kind, spec.name), workload.spec.selector)
        return sorted((pod for pod in pods if pod.active), key=_age)

    def terminating(self, spec: KubernetesSpec, workload: Workload) -> list[Pod]:
        pods = self.find(PODS, spec.namespace, (spec.workload_kind, spec.name), workload.spec.selector)
        return [pod for pod in pods if pod.metadata.deletion_timestamp is not None]

    def scalers(self, spec: KubernetesSpec) -> dict[str, str]:
        """Return the autoscalers that target the workload, by controller mode.

        KEDA's own HPA is covered by its ScaledObject.
        """
        found: dict[str, str] = {}
        for mode, resource in SCALERS.items():
            for scaler in self.find(resource, spec.namespace, (spec.workload_kind, spec.name)):
                if not (found and any(owner.kind == "ScaledObject" for owner in scaler.metadata.owner_references)):
                    found[mode] = f"{resource.kind} {spec.namespace}/{scaler.metadata.name}"
        return found


def _age(pod: Pod) -> tuple[float, str]:
    started = pod.status.start_time
    return float("inf") if started is None else started.timestamp(), pod.metadata.name


class CachedReader(Reader):
    """Reads from informers, without any request."""

    def __init__(self, api: Api, on_change: Callable[[str], None]) -> None:
        super().__init__(api)
        self._on_change = on_change
        self._lock = Lock()
        self._informers: dict[tuple[str, str], Informer[Any]] = {}  # by kind and namespace; "" is cluster-wide
        self._services: dict[tuple[str, str, str], str] = {}

    def watch(self, services: Collection[Service], deadline: float) -> None:
        """Start the informers that these services need, and wait for their first list."""
        wanted = {}
        for service in services:
            spec = spec_of(service)
            self._services[spec.namespace, spec.workload_kind, spec.name] = service.name
            wanted[spec.namespace, spec.workload_kind] = WORKLOADS[spec.workload_kind]
        needed = {
            (resource, namespace) for (namespace, _), workloads in wanted.items() for resource in (workloads, *_RELATED)
        }
        if len({namespace for namespace, _ in wanted}) > NAMESPACES_MAX:
            self._start_informers({(resource, "") for resource, _ in needed}, deadline)
        self._start_informers(needed, deadline)

    def _start_informers(self, needed: Collection[tuple[Resource[Any], str]], deadline: float) -> None:
        informers = []
        with self._lock:
            for resource, namespace in needed:
                if (informer := self._informer(resource, namespace)) is None:
                    informer = Informer(self.api, resource, namespace, self._updated)
                    self._informers[resource.kind, namespace] = informer
                informers.append(informer)
        for informer in informers:
            informer.attempted.wait(max(0.0, deadline - time.monotonic()))

    def _informer[T: Object](self, resource: Resource[T], namespace: str) -> Informer[T] | None:
        if (own := self._informers.get((resource.kind, namespace))) is not None:
            return own
        wide = self._informers.get((resource.kind, ""))
        return None if wide is None or isinstance(wide.error, Refused) else wide

    def _updated(self, old: Object, new: Object) -> None:
        lost = isinstance(old, Pod) and isinstance(new, Pod) and old.ready and new.active and not new.ready
        if lost and (service := self._services.get((new.metadata.namespace, *new.index))):
            self._on_change(service)

    def find[T: Object](
        self,
        resource: Resource[T],
        namespace: str,
        index: tuple[str, str] | None = None,
        selector: Selector | None = None,
    ) -> list[T]:
        if (informer := self._informer(resource, namespace)) is None:
            raise Retryable(f"{resource.plural} in namespace {namespace} are not watched yet")
        items = informer.find(namespace, index)
        return items if selector is None else [item for item in items if selector.matches(item.metadata.labels)]

    def _get(self, spec: KubernetesSpec) -> Workload | None:
        return next(iter(self.find(WORKLOADS[spec.workload_kind], spec.namespace, ("", spec.name))), None)

    def close(self) -> None:
        deadline = time.monotonic() + 5
        with self._lock:
            for informer in self._informers.values():
                informer.stop()
            for informer in self._informers.values():
                informer.thread.join(max(0.0, deadline - time.monotonic()))
        self.api.close()


class Clusters:
    """The readers of all declared contexts, created on first use."""

    def __init__(self, environment: Mapping[str, str], on_change: Callable[[str], None] = lambda _: None) -> None:
        self.environment = environment
        self._on_change = on_change
        self._readers: dict[tuple[str, str], CachedReader] = {}
        self.written: dict[KubernetesSpec, tuple[float, Workload]] = {}  # our last write: monotonic time and result

    def cached(self, spec: KubernetesSpec) -> CachedReader:
        key = spec.context, spec.cluster
        if key not in self._readers:
            self._readers.setdefault(key, CachedReader(Api(self.environment, *key), self._on_change))
        return self._readers[key]

    def direct(self, spec: KubernetesSpec) -> Reader:
        return Reader(self.cached(spec).api)

    def close(self) -> None:
        for reader in list(self._readers.values()):
            reader.close()
