"""Capture pod logs, exit reasons and warning events as evidence."""

from collections.abc import Iterator, Sequence
from contextlib import closing

import httpx2
from msgspec.structs import replace

from fleetwarden.adapters.substrates.kubernetes.api import Api
from fleetwarden.adapters.substrates.kubernetes.objects import PODS, Pod, Workload
from fleetwarden.adapters.substrates.kubernetes.readers import Clusters
from fleetwarden.adapters.substrates.kubernetes.secrets import WITHHELD, PodSecrets
from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec, spec_of
from fleetwarden.adapters.substrates.kubernetes.status import last_exit, replica
from fleetwarden.adapters.substrates.kubernetes.warnings import quoted, warnings_of
from fleetwarden.adapters.substrates.log_streams import timed_lines
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.domain.secrets.redaction import redacted_tail, unmasked_tail
from fleetwarden.ports.evidence import READ_BYTES_MAX, InstanceEvidence, LogQuery, RawLog

PODS_MAX = 10


class PodLogs:
    """See `EvidenceSource`.  Failing pods come first, and the failing container of each is read."""

    substrate = KubernetesSpec.substrate

    def __init__(self, clusters: Clusters) -> None:
        self._clusters = clusters

    def capture(
        self, service: Service, only: frozenset[str] | None, *, lines_max: int, bytes_max: int
    ) -> Sequence[InstanceEvidence]:
        return [each.evidence(lines_max, bytes_max) for each in self._pod_logs_unready_first(service, only)[:PODS_MAX]]

    def read_logs(self, service: Service, query: LogQuery) -> Iterator[RawLog]:
        """See `LogReader`."""
        return (
            each.raw(query)
            for each in self._pod_logs_unready_first(service, frozenset({query.replica}) if query.replica else None)
        )

    def _pod_logs_unready_first(self, service: Service, only: frozenset[str] | None) -> list[_PodLog]:
        spec = spec_of(service)
        reader = self._clusters.direct(spec)
        workload = reader.workload(spec)
        pods = [pod for pod in reader.pods(spec, workload) if only is None or pod.metadata.name in only]
        pods.sort(key=lambda pod: pod.ready)
        secrets = PodSecrets(reader.api, spec.namespace)
        return [_PodLog(reader.api, spec, workload, pod, secrets) for pod in pods]


class _PodLog:
    """The log of a pod's failing container, or else of its main one."""

    def __init__(self, api: Api, spec: KubernetesSpec, workload: Workload, pod: Pod, secrets: PodSecrets) -> None:
        main = workload.container(spec.container)
        statuses = (*pod.status.init_container_statuses, *pod.status.container_statuses)
        failing = next((status for status in statuses if not status.ready), None)
        name = (main or pod.spec.containers[0].name) if failing is None else failing.name
        ended = "" if failing is None else last_exit(failing)
        previous = bool(ended) and failing is not None and failing.state.running is not None
        containers = (*pod.spec.init_containers, *pod.spec.containers)
        observed = replica(pod, workload, main)
        self._api, self._pod, self._secrets = api, pod, secrets
        self._path = PODS.path(spec.namespace, f"{pod.metadata.name}/log")
        self._params = {"container": name, "previous": previous}
        self._env = {each.name: each.value for found in containers if found.name == name for each in found.env}
        self._replica = InstanceEvidence(
            id=observed.id,
            status=observed.status.value,
            version=observed.version,
            started_at=observed.started_at,
            ended=ended,
        )

    def evidence(self, lines_max: int, bytes_max: int) -> InstanceEvidence:
        """Return the pod's redacted log tail and warning events."""
        params = self._params | {"tailLines": lines_max + 1, "limitBytes": READ_BYTES_MAX}
        try:
            output = self._api.request("GET", self._path, params=params, timeout=2).content
        except FleetError:  # the container never started, or pods/log is not granted
            output = b""
        truncated = len(output) >= READ_BYTES_MAX
        # `limitBytes` cuts the end. A partial last line is dropped: half a secret would not be recognised.
        lines = output.decode(errors="replace").splitlines()[: -1 if truncated else None]
        known = self._secrets.of(self._pod) if lines else {}
        kept, cut = redacted_tail(lines, self._env | (known or {}), lines_max, bytes_max)
        return replace(
            self._with_warnings(),
            lines=(WITHHELD,) if known is None else kept,
            partly_masked=kept if known is None else (),
            unmasked=unmasked_tail(lines, len(kept)),
            cut=truncated or cut,
        )

    def raw(self, query: LogQuery) -> RawLog:
        """Read the pod's log lines, with timestamps and not yet redacted."""
        params = self._params | {"tailLines": query.lines_max + 1, "timestamps": True}
        if query.since is not None:
            params["sinceTime"] = rfc3339(query.since)
        try:
            with closing(self._api.request("GET", self._path, params=params, stream=True)) as response:
                found = timed_lines(response.iter_bytes())
        except (FleetError, httpx2.HTTPError) as error:
            return RawLog(replica=self._with_warnings(), problem=str(error))
        return RawLog(
            replica=self._with_warnings(),
            env=self._env,
            secrets=lambda _: self._secrets.of(self._pod),
            **found._asdict(),
        )

    def _with_warnings(self) -> InstanceEvidence:
        events = [] if self._pod.ready else warnings_of(self._api, self._pod)
        known = self._secrets.of(self._pod) if events else {}
        return replace(self._replica, warnings=quoted(events, None if known is None else self._env | known))
