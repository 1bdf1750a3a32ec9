"""Observe workloads.

A pass over several services reads the watch caches.  A single service, as observed before a fence or a settlement, is
read from the API server.
"""

import math
import time
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

import msgspec

from fleetwarden.adapters.substrates.kubernetes.history import restore_points
from fleetwarden.adapters.substrates.kubernetes.objects import RESTARTED_AT, Pod, Workload
from fleetwarden.adapters.substrates.kubernetes.readers import CachedReader, Clusters, Reader
from fleetwarden.adapters.substrates.kubernetes.repair import check_budgets, is_cordoned
from fleetwarden.adapters.substrates.kubernetes.running_image import RunningImages
from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec, spec_of
from fleetwarden.adapters.substrates.kubernetes.status import observation
from fleetwarden.domain.errors import FleetError, NotFound, Refused, Retryable
from fleetwarden.domain.fleet import InstanceStatus, ObservedService, RestorePoint, Service, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros

FIRST_LIST_S = 6.0
NODE_READ_S = 10.0  # how often the node of an unready pod is read
# Cached readings are backdated by this much.  Otherwise another plane's write could look undone, and count as drift,
# while its watch event is still on the way.
WATCH_LAG_S = 2


class KubernetesFleetObserver:
    """See `FleetObserver`.  An outage leaves a service out; a permanent error makes it unknown, with the reason."""

    name = KubernetesSpec.substrate
    substrates = frozenset({KubernetesSpec.substrate})

    def __init__(self, clusters: Clusters) -> None:
        self._clusters = clusters
        self._failing: dict[str, dict[str, Micros]] = {}  # by service and pod: since when it has been down
        self._nodes: dict[tuple[CachedReader, str], tuple[float, bool]] = {}  # when it was read, and if it is cordoned
        self._images = RunningImages()
        self._points: dict[str, tuple[str, tuple[RestorePoint, ...]]] = {}  # by service, with the template's digest

    def observe(self, services: Sequence[Service], at: Micros) -> Mapping[str, ObservedService]:
        groups: dict[CachedReader, list[Service]] = defaultdict(list)
        for service in services:
            if isinstance(service.spec, KubernetesSpec):
                groups[self._clusters.cached(service.spec)].append(service)
        deadline = time.monotonic() + FIRST_LIST_S
        observed, outage = {}, None
        for cache, group in groups.items():
            cache.watch(group, deadline)
            for service in group:
                try:
                    observed[service.name] = self._service(service, cache, at, direct=len(services) == 1)
                except Refused as error:
                    observed[service.name] = ObservedService(
                        name=service.name,
                        observed_at=at,
                        source=self.name,
                        status=ServiceStatus.UNKNOWN,
                        detail=str(error),
                        missing=isinstance(error, NotFound),
                    )
                except Retryable as error:
                    outage = error
        if outage is not None and not observed:
            raise outage
        return observed

    def _service(self, service: Service, cache: CachedReader, at: Micros, *, direct: bool) -> ObservedService:
        spec = spec_of(service)
        reader = Reader(cache.api) if direct else cache
        workload = reader.workload(spec)
        written_at, written = self._clusters.written.get(spec, (-WATCH_LAG_S, workload))
        if written.metadata.uid == workload.metadata.uid and written.metadata.generation > workload.metadata.generation:
            workload = written  # the cache has not seen our own write yet
        if not direct and time.monotonic() - written_at > 2 * WATCH_LAG_S:
            at -= WATCH_LAG_S * SECOND
        if service.version and not workload.container(spec.container):
            names = ", ".join(workload.spec.template.images)
            raise Refused(f"{spec} has several containers", hint=f"set kubernetes.container to one of {names}")
        pods = reader.pods(spec, workload)
        cordoned = {pod.spec.node_name for pod in pods if pod.lost_readiness and self._is_node_cordoned(cache, pod)}
        observed = observation(service, workload, pods, at, cordoned)
        if service.scaling is not None:
            observed = msgspec.structs.replace(observed, stopping=len(cache.terminating(spec, workload)))
        protected = {pod.metadata.uid for pod in pods if pod.lost_readiness and _is_protected(cache, pod)}
        try:
            scalers = cache.scalers(spec)
        except FleetError:  # health is known all the same; the actuator refuses to scale
            scalers = None
        image = self._images.of(service, workload, pods, cache.api) if direct or service.follow is not None else None
        since = self._failing_since(observed, protected)
        points = self._restore_points(service, cache, workload, is_needed=direct or since is not None)
        return msgspec.structs.replace(observed, scalers=scalers, since=since, image=image, restore_points=points)

    def _restore_points(
        self, service: Service, cache: CachedReader, workload: Workload, *, is_needed: bool
    ) -> tuple[RestorePoint, ...]:
        """Return the workload's restore points, cached for each pod template.

        They are read only after a restart by kubectl, or after such a restart was undone.
        """
        template = workload.spec.template
        digest, points = self._points.get(service.name, ("", ()))
        if digest == template.digest:
            return points
        if not (points or (is_needed and RESTARTED_AT in template.metadata.annotations)):
            return ()
        try:
            found = restore_points(cache.api, spec_of(service), workload)
        except Refused:  # without that permission, no rollback could restore a template either
            found = ()
        except FleetError:
            found = None
        if found is not None:
            self._points[service.name] = template.digest, found
        return found or ()

    def _is_node_cordoned(self, cache: CachedReader, pod: Pod) -> bool:
        key, now = (cache, pod.spec.node_name), time.monotonic()
        read_at, cordoned = self._nodes.get(key, (-math.inf, False))
        if now - read_at > NODE_READ_S:
            with suppress(Retryable):  # the actuator checks again
                cordoned = is_cordoned(cache.api, pod.spec.node_name)
            self._nodes[key] = now, cordoned
        return cordoned

    def _failing_since(self, observed: ObservedService, protected: Collection[str]) -> Micros | None:
        """Return since when the next pod to repair, or else the first failed pod, has been down."""
        down = sorted(
            (pod for pod in observed.instances if pod.status is InstanceStatus.DOWN), key=lambda pod: pod.incurable
        )
        known = self._failing.pop(observed.name, {})
        if not down:
            return None
        states = [f"{pod.identity} {pod.incurable or pod.identity in protected}" for pod in down]
        keys = [pod.identity for pod in down] + states
        self._failing[observed.name] = since = {key: known.get(key, observed.observed_at) for key in keys}
        # A pod that could not be repaired until now gets a fifth of the wait again: its cause may just have gone.
        credit = int(0.8 * KubernetesSpec.capabilities.self_healing_s * SECOND)
        return max(since[down[0].identity], since[states[0]] - credit)


def _is_protected(cache: CachedReader, pod: Pod) -> bool:
    try:
        check_budgets(cache, pod)
    except FleetError:
        return True
    return False
