"""The open Kubernetes substrate of one plane."""

import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress

from fleetwarden.adapters.substrates.kubernetes import events
from fleetwarden.adapters.substrates.kubernetes.actuator import KubernetesActuator
from fleetwarden.adapters.substrates.kubernetes.endpoints import endpoints
from fleetwarden.adapters.substrates.kubernetes.history import kept_settings
from fleetwarden.adapters.substrates.kubernetes.kubeconfig import require_client
from fleetwarden.adapters.substrates.kubernetes.logs import PodLogs
from fleetwarden.adapters.substrates.kubernetes.observer import KubernetesFleetObserver
from fleetwarden.adapters.substrates.kubernetes.pod_choice import PodRights
from fleetwarden.adapters.substrates.kubernetes.readers import Clusters
from fleetwarden.adapters.substrates.kubernetes.spec import spec_of
from fleetwarden.adapters.substrates.kubernetes.usage import measure
from fleetwarden.domain.actions import OutboxRecord, Revision
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.reconciliation import recovery
from fleetwarden.domain.reconciliation.recovery import Judgement
from fleetwarden.domain.releases.differences import RevisionSettings
from fleetwarden.ports.evidence import LogQuery, RawLog
from fleetwarden.ports.substrates import ReplicaEndpoint, SubstrateContext, Usage
from fleetwarden.ports.workload_events import WorkloadEvent


class KubernetesSubstrate:
    """See `Substrate` and `UsageSource`.  No kubeconfig is read until a Kubernetes service is observed."""

    def __init__(self, context: SubstrateContext) -> None:
        if context.acting:
            require_client()
        self._clusters = Clusters(context.environment, context.on_change)
        self.observer = KubernetesFleetObserver(self._clusters)
        self.actuator = KubernetesActuator(
            context.clock, self._clusters, context.drain_provider, store_url=context.store_url
        )
        self._rights = PodRights(self._clusters) if context.acting else None
        self.evidence = PodLogs(self._clusters)

    def judge(self, record: OutboxRecord, observed: ObservedService) -> Judgement:
        """Decide from an observation whether an action with an unknown outcome took effect.

        A patch is atomic and records its key. Without the key, only an unchanged generation proves a failure.
        """
        request = record.request
        if request.dry_run or record.started_at is None or observed.observed_at < record.started_at:
            return recovery.judge(record, observed)
        evidence = {"observed_at": observed.observed_at, "resource_version": observed.precondition}
        if observed.uid != request.identity.get("uid"):
            reason = "the workload was recreated: settle this action manually" if observed.uid else observed.detail
            return Judgement(done=None, by_person=True, reason=reason)
        if "replica" in request.params:
            return _judge_eviction(record, observed, evidence)
        if observed.action_key == record.key:
            return Judgement(done=True, reason="the workload carries this action's key", evidence=evidence)
        if not recovery.after_horizon(record, observed.observed_at):
            return Judgement(done=None, reason="the write is not visible yet, and may still be applied")
        if observed.generation != request.evidence.facts.get("generation"):
            reason = "another client has changed the workload and may have removed our key: settle this action manually"
            return Judgement(done=None, by_person=True, reason=reason)
        return Judgement(done=False, code="not_done", reason="the workload is unchanged", evidence=evidence)

    def usage(self, services: Sequence[Service]) -> Mapping[str, Usage]:
        return measure(self._clusters, services)

    def endpoints(self, services: Sequence[Service]) -> Mapping[str, Sequence[ReplicaEndpoint] | FleetError]:
        return endpoints(self._clusters, services)

    def why_no_choice(self, service: Service) -> str:
        return "" if self._rights is None else self._rights.why_no_choice(service)

    def record_event(self, service: Service, event: WorkloadEvent) -> None:
        spec = spec_of(service)
        with suppress(FleetError):  # the workload is gone, or its cluster does not answer
            cache = self._clusters.cached(spec)
            cache.watch([service], time.monotonic() + events.TIMEOUT_S)
            events.record(cache.api, spec, cache.workload(spec), event)

    def settings_of(self, service: Service, revisions: Collection[Revision]) -> Mapping[Revision, RevisionSettings]:
        spec = spec_of(service)
        reader = self._clusters.direct(spec)
        return kept_settings(reader.api, spec, reader.workload(spec), revisions)

    def read_logs(self, service: Service, query: LogQuery) -> Iterator[RawLog]:
        return PodLogs(self._clusters).read_logs(service, query)

    def unmanaged(self, _known: Collection[str]) -> Mapping[str, int]:
        """Return no leftover workloads, because the plane creates none on Kubernetes."""
        return {}

    def close(self) -> None:
        self._clusters.close()


def _judge_eviction(record: OutboxRecord, observed: ObservedService, evidence: Mapping[str, JsonValue]) -> Judgement:
    """Decide whether an eviction took effect: it names the pod's uid, so it is done once that pod is gone."""
    name, listed = record.request.params["replica"], record.request.evidence.facts.get("instances", ())
    uid = next((pod.get("identity") for pod in listed if pod.get("id") == name), None)
    if all(pod.id != name or uid not in (None, pod.identity) for pod in observed.instances):
        return Judgement(done=True, reason=f"pod {name} is gone", evidence=evidence)
    if not recovery.after_horizon(record, observed.observed_at):
        return Judgement(done=None, reason="the eviction is not visible yet, and may still be applied")
    return Judgement(done=False, code="not_done", reason=f"pod {name} still exists", evidence=evidence)
