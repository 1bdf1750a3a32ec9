"""The open Docker substrate of one plane, and the settlement of unknown outcomes."""

from collections.abc import Collection, Iterator, Mapping, Sequence

from fleetwarden.adapters.substrates.docker.actions.followed_images import old_image_removals, tag_move
from fleetwarden.adapters.substrates.docker.actuator import DockerActuator
from fleetwarden.adapters.substrates.docker.client.engine import EngineError, require_sdk
from fleetwarden.adapters.substrates.docker.data import snapshot_volumes
from fleetwarden.adapters.substrates.docker.data.stored_copies import StoredCopies
from fleetwarden.adapters.substrates.docker.endpoints import endpoints
from fleetwarden.adapters.substrates.docker.observation.logs import read_logs
from fleetwarden.adapters.substrates.docker.observation.revision_settings import kept_settings
from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.adapters.substrates.docker.spec import CONTAINERS, LOCAL, spec_of
from fleetwarden.adapters.substrates.docker.stepper import DockerStepper
from fleetwarden.adapters.substrates.docker.usage import UsageMeter
from fleetwarden.adapters.substrates.docker.workloads.container import restarted_by_request
from fleetwarden.domain.actions import Kind, OutboxRecord, Revision
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.images import image_in
from fleetwarden.domain.reconciliation.recovery import Judgement, after_horizon, judge
from fleetwarden.domain.releases.differences import RevisionSettings
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.domain.rollouts.snapshots import Listing, Snapshot
from fleetwarden.domain.specs.rollout import SnapshotBlock
from fleetwarden.ports.evidence import LogQuery, RawLog
from fleetwarden.ports.substrates import ReplicaEndpoint, SubstrateContext, Usage
from fleetwarden.ports.updates import ImageChange


class DockerSubstrate:
    """See `Substrate`.  An engine is first contacted when one of its services is observed."""

    def __init__(self, context: SubstrateContext) -> None:
        if context.acting:
            require_sdk()
        self.observer = self.evidence = DockerFleetObserver(
            context.environment,
            state_dir=context.data_dir / "docker",
            host=context.host,
            clock=context.clock,
            on_change=context.on_change,
            keep_images=context.acting,
            watch_window_s=context.watch_window_s,
        )
        self.actuator = DockerActuator(self.observer, store_url=context.store_url)
        self.stepper = DockerStepper(self.observer, store_url=context.store_url)
        self._meter, self._console_meter = UsageMeter(self.observer), UsageMeter(self.observer)

    def usage(self, services: Sequence[Service]) -> Mapping[str, Usage]:
        return self._meter.usage(services)

    def replica_usage(self, services: Sequence[Service]) -> Mapping[str, Usage]:
        return self._console_meter.usage(services)

    def endpoints(self, services: Sequence[Service]) -> Mapping[str, Sequence[ReplicaEndpoint] | FleetError]:
        return endpoints(self.observer, services)

    def settings_of(self, service: Service, revisions: Collection[Revision]) -> Mapping[Revision, RevisionSettings]:
        spec = spec_of(service)
        return kept_settings(self.observer.endpoint(spec), spec, revisions) if self.observer.serves(service) else {}

    def read_logs(self, service: Service, query: LogQuery) -> Iterator[RawLog]:
        spec = spec_of(service)
        return read_logs(self.observer.endpoint(spec), spec, query)

    def unchanged_s(self, source: str, options: Mapping[str, str]) -> float:
        return self.observer.unchanged_s(options.get("endpoint", LOCAL)) if source == "docker" else 0.0

    def image_changes(self, verified: Service, released: Collection[Revision]) -> Iterator[ImageChange]:
        spec = spec_of(verified)
        if spec.swarm:
            return
        try:
            yield from tag_move(self.observer.endpoint(spec), spec.selector, released)
            yield from old_image_removals(self.observer.endpoint(spec), spec.selector)
        except EngineError as error:
            if error.status not in (401, 403):  # a proxy hides images
                raise

    def expired_images(self, service: Service) -> Iterator[ImageChange]:
        return self.observer.endpoint(spec_of(service)).kept_images.removals(service)

    def probe_ports(self, service: Service) -> bool:
        if not self.observer.serves(service):
            return False
        spec = spec_of(service)
        endpoint = self.observer.endpoint(spec)
        newest = max(endpoint.last.get(spec.selector, ()), key=lambda each: each.container.created_at, default=None)
        return newest is not None and endpoint.ports.ask(service, newest.container)

    def keeps_snapshots(self, service: Service) -> bool:
        return self.observer.serves(service) and not spec_of(service).swarm

    def snapshots(self, service: Service) -> Sequence[Snapshot]:
        return snapshot_volumes.described(self.observer.endpoint(spec_of(service)), spec_of(service))

    def remove_snapshot(self, service: Service, snapshot: Snapshot) -> None:
        spec, block = spec_of(service), service.rollout.snapshot or SnapshotBlock()
        snapshot_volumes.remove(self.observer.endpoint(spec), spec.selector, snapshot, block.image)

    def take_snapshot(self, service: Service, snapshot: str) -> None:
        self._copies(service).take(snapshot)

    def harmless_changes(self, service: Service, snapshot: str) -> tuple[str, ...] | None:
        return self._copies(service).harmless_changes(snapshot)

    def snapshot_files(self, service: Service, snapshot: Snapshot, path: str) -> Listing:
        return self._copies(service).files(snapshot, path)

    def export_snapshot(self, service: Service, snapshot: Snapshot, path: str) -> Iterator[bytes]:
        return self._copies(service).export(snapshot, path)

    def _copies(self, service: Service) -> StoredCopies:
        return StoredCopies(self.observer.endpoint(spec_of(service)), service)

    def judge(self, record: OutboxRecord, observed: ObservedService) -> Judgement:
        request = record.request
        if request.dry_run or not observed.uid:  # no uid: unreachable or not found
            return judge(record, None)
        if observed.precondition and "replica" not in request.params:
            if observed.action_key == record.key:
                return Judgement(done=True, reason="the Swarm service carries this action's key")
            return _failed(record, observed, "not_done", "the Swarm service does not carry this action's key")
        targets = [seen for seen in observed.instances if str(request.params.get("replica", seen.id)) == seen.id]
        for replica in targets:
            if replica.interrupted:
                return _failed(record, observed, "interrupted", f"{replica.id}: {replica.detail}")
        version = request.params.get("version")
        if request.kind in ROLLOUTS and version == observed.version == request.evidence.facts.get("version"):
            before = {image_in(seen.get("definition", "")) for seen in request.evidence.facts.get("instances", ())}
            after = {image_in(replica.definition) for replica in targets}
            if len(after) == 1 and after != before and "" not in before:
                return Judgement(done=True, reason=f"every replica now runs image {after.pop()}")
        judgement = judge(record, observed, CONTAINERS)
        if judgement.done and request.kind == Kind.RESTART and not observed.precondition:
            runs = {seen["id"]: seen["identity"] for seen in request.evidence.facts.get("instances", ())}
            for replica in targets:
                if not restarted_by_request(runs.get(replica.id, ""), replica.identity):
                    reason = f"{replica.id} was recreated, or restarted by its restart policy: settle this manually"
                    return Judgement(done=None, by_person=True, reason=reason)
        return judgement

    def unmanaged(self, _known: Collection[str]) -> Mapping[str, int]:
        """Return nothing, since replicas that the plane adds belong to a Compose project or Swarm service."""
        return {}

    def close(self) -> None:
        self.observer.close()


def _failed(record: OutboxRecord, observed: ObservedService, code: str, reason: str) -> Judgement:
    if after_horizon(record, observed.observed_at):
        return Judgement(done=False, code=code, reason=reason)
    return Judgement(done=None, reason=f"{reason}, and a write may still land")
