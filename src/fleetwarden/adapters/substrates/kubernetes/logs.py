"""Capture pod logs and exit reasons as evidence."""

from __future__ import annotations

from collections.abc import Sequence

from fleetwarden.adapters.substrates.kubernetes.objects import PODS, Pod, Workload
from fleetwarden.adapters.substrates.kubernetes.readers import Clusters
from fleetwarden.adapters.substrates.kubernetes.secrets import WITHHELD, PodSecrets
from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec, spec_of
from fleetwarden.adapters.substrates.kubernetes.status import last_exit, replica
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.redaction import redacted_tail, unmasked_tail
from fleetwarden.ports.evidence import READ_BYTES_MAX, InstanceEvidence

__all__ = ["PodLogs"]

PODS_MAX = 10


class PodLogs:
    """See `EvidenceSource`.  Failing pods come first, and the failing container of each is read."""

    substrate = KubernetesSpec.substrate

    def __init__(self, clusters: Clusters) -> None:
        self._clusters = clusters

    def capture(
        self, service: Service, only: frozenset[str] | None, *, lines_max: int, bytes_max: int
    ) -> Sequence[InstanceEvidence]:
        spec = spec_of(service)
        reader = self._clusters.direct(spec)
        workload = reader.workload(spec)
        pods = [pod for pod in reader.pods(spec, workload) if only is None or pod.metadata.name in only]
        pods.sort(key=lambda pod: pod.ready)
        secrets = PodSecrets(reader.api, spec.namespace)
        return [self._evidence(spec, workload, pod, secrets, lines_max, bytes_max) for pod in pods[:PODS_MAX]]

    def _evidence(
        self, spec: KubernetesSpec, workload: Workload, pod: Pod, secrets: PodSecrets, lines_max: int, bytes_max: int
    ) -> InstanceEvidence:
        main = workload.container(spec.container)
        statuses = (*pod.status.init_container_statuses, *pod.status.container_statuses)
        failing = next((status for status in statuses if not status.ready), None)
        name = (main or pod.spec.containers[0].name) if failing is None else failing.name
        ended = "" if failing is None else last_exit(failing)
        previous = bool(ended) and failing is not None and failing.state.running is not None
        params = {"container": name, "previous": previous, "tailLines": lines_max + 1, "limitBytes": READ_BYTES_MAX}
        try:
            path = PODS.path(spec.namespace, f"{pod.metadata.name}/log")
            output = self._clusters.direct(spec).api.request("GET", path, params=params, timeout=2).content
        except FleetError:  # the container never started, or pods/log is not granted
            output = b""
        truncated = len(output) >= READ_BYTES_MAX
        # `limitBytes` cuts the end. A partial last line is dropped: half a secret would not be recognised.
        lines = output.decode(errors="replace").splitlines()[: -1 if truncated else None]
        containers = (*pod.spec.init_containers, *pod.spec.containers)
        env = {variable.name: variable.value for found in containers if found.name == name for variable in found.env}
        known = secrets.of(pod) if lines else {}
        kept, cut = redacted_tail(lines, env | (known or {}), lines_max, bytes_max)
        observed = replica(pod, workload, main)
        return InstanceEvidence(
            id=observed.id,
            status=observed.status.value,
            version=observed.version,
            started_at=observed.started_at,
            ended=ended,
            lines=(WITHHELD,) if known is None else kept,
            partly_masked=kept if known is None else (),
            unmasked=unmasked_tail(lines, len(kept)),
            cut=truncated or cut,
        )
