"""The digest that a workload's pods run, and the platforms of their nodes."""

import platform
import time
from collections.abc import Sequence

from fleetwarden.adapters.substrates.kubernetes.api import Api
from fleetwarden.adapters.substrates.kubernetes.objects import Pod, Workload
from fleetwarden.adapters.substrates.kubernetes.spec import spec_of
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.images import RunningImage, architecture, parse_reference

NODES_KEPT_S = 3_600.0


class RunningImages:
    """Finds the image digest that a workload's pods run, and the platforms of their nodes.

    Without permission to read nodes, a pod's platform is that of its node selector, or else the plane's own.
    """

    def __init__(self) -> None:
        self._nodes: dict[tuple[Api, str], str] = {}
        self._cleared_at = time.monotonic()

    def of(self, service: Service, workload: Workload, pods: Sequence[Pod], api: Api) -> RunningImage | None:
        """Return the workload's running image, with the digest of its oldest ready pod.

        Returns None if the service has no `follow` and the image came from no registry.
        """
        name = workload.container(spec_of(service).container)
        own = parse_reference(workload.spec.template.images.get(name, ""))
        ready = sorted((pod for pod in pods if pod.ready), key=lambda pod: pod.running_since or 0)
        ids = (each.image_id for pod in ready for each in pod.status.container_statuses if each.name == name)
        pulled = (parse_reference(each.rpartition("://")[2]) for each in ids)
        # A mirror may stand in for the registry, under any name. An imported image has a made-up repository.
        digests = tuple(
            each.digest for each in pulled if each and own and each.digest and "/import-" not in each.repository
        )
        if service.follow is None:
            return RunningImage(digests=digests[:1]) if digests else None
        platforms = {self._node_platform(api, pod) for pod in pods if pod.spec.node_name}
        return RunningImage(digests=digests[:1], platforms=tuple(sorted(platforms)))

    def _node_platform(self, api: Api, pod: Pod) -> str:
        if time.monotonic() - self._cleared_at > NODES_KEPT_S:
            self._nodes, self._cleared_at = {}, time.monotonic()
        key, selector = (api, pod.spec.node_name), pod.spec.node_selector
        if (known := self._nodes.get(key)) is None:
            try:
                info = api.request("GET", f"/api/v1/nodes/{key[1]}").json()["status"]["nodeInfo"]
                known = f"{info['operatingSystem']}/{info['architecture']}"
            except FleetError, KeyError:
                known = ""
            self._nodes[key] = known
        assumed = selector.get("kubernetes.io/arch") or architecture(platform.machine())
        return known or f"{selector.get('kubernetes.io/os', 'linux')}/{assumed}"
