"""Observe containers, Compose services and Swarm services, with one bulk read per endpoint."""

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path
from threading import Lock

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions.background import Background
from fleetwarden.adapters.substrates.docker.actions.followed_images import image_of_containers, image_of_swarm
from fleetwarden.adapters.substrates.docker.actions.images import (
    deployable,
    keep,
    pruned,
    record_defaults,
    record_source,
)
from fleetwarden.adapters.substrates.docker.actions.order import starts_first
from fleetwarden.adapters.substrates.docker.actions.restore_points import HEALTHY_AGE_S, UNHEALTHY_AGE_S, RestorePoints
from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError
from fleetwarden.adapters.substrates.docker.compose.compose_files import Declared
from fleetwarden.adapters.substrates.docker.compose.named_images import shell_variable
from fleetwarden.adapters.substrates.docker.data import protection_facts
from fleetwarden.adapters.substrates.docker.data.awaited_jobs import siblings, unrun_jobs
from fleetwarden.adapters.substrates.docker.data.crash_copies import CrashCopies
from fleetwarden.adapters.substrates.docker.data.snapshot_volumes import all_snapshots
from fleetwarden.adapters.substrates.docker.data.stored_copies import StoredCopies
from fleetwarden.adapters.substrates.docker.labels import COMPOSE, STACK
from fleetwarden.adapters.substrates.docker.observation.bind_sources import with_missing_source
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.observation.evidence import Capture
from fleetwarden.adapters.substrates.docker.observation.new_folders import FolderWatch
from fleetwarden.adapters.substrates.docker.revisions.revision_files import RENEW_S, remove_expired
from fleetwarden.adapters.substrates.docker.revisions.served_templates import ServedTemplate
from fleetwarden.adapters.substrates.docker.side_effects import side_effects, unconfirmed
from fleetwarden.adapters.substrates.docker.spec import DockerSpec, spec_of
from fleetwarden.adapters.substrates.docker.workloads.container import micros
from fleetwarden.adapters.substrates.docker.workloads.followers import followers_by_workload
from fleetwarden.adapters.substrates.docker.workloads.replicas import (
    Replica,
    observe_containers,
    observe_vanished,
    record_stable,
)
from fleetwarden.adapters.substrates.docker.workloads.state import STEADY, Vanished, state_file
from fleetwarden.adapters.substrates.docker.workloads.swarm import SwarmService, container_of, image_of, read_services
from fleetwarden.adapters.system import SystemClock
from fleetwarden.domain.fleet import Mode, ObservedInstance, ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.protection.record import Protection
from fleetwarden.domain.rollouts.snapshots import Snapshot
from fleetwarden.domain.specs.follow import FollowBlock
from fleetwarden.domain.specs.watch import WINDOW_S
from fleetwarden.ports.evidence import InstanceEvidence
from fleetwarden.ports.system import Clock

LOST_AFTER_S = 5.0
ANSWERS_WITHIN_S = 30.0  # an engine that has answered a call this recently is only slow
IMAGES_S = 4.0  # of a pass's 10 s. The images of the remaining workloads are kept by later passes, or before an action


class DockerFleetObserver:
    """A `FleetObserver` and `EvidenceSource` for services with a `docker:` block.

    `state_dir` keeps exit causes and revisions across restarts.  With `host`, services of other hosts are skipped.
    With `keep_images`, the images of live services' rollback targets are tagged, which is all that it changes,
    and their data folders are read.
    """

    name = substrate = DockerSpec.substrate
    substrates = frozenset({DockerSpec.substrate})

    def __init__(
        self,
        environment: Mapping[str, str] = os.environ,
        *,
        state_dir: Path | None = None,
        host: str | None = None,
        clock: Clock | None = None,
        on_change: Callable[[str], None] = lambda _: None,
        keep_images: bool = False,
        watch_window_s: float = WINDOW_S,
    ) -> None:
        self._watch_window_s = watch_window_s
        self._keep_images = keep_images
        self._environment = environment
        self._state_dir = state_dir
        self._host = host
        self._clock = clock or SystemClock()
        self._on_change = on_change
        self._lock = Lock()
        self._endpoints: dict[tuple[str, str], Endpoint] = {}
        self._restore_points: dict[Endpoint, RestorePoints] = {}
        self._folders: dict[Endpoint, FolderWatch] = {}
        self._background = Background()
        self._expire_at = self._clock.monotonic() + RENEW_S  # by then, the files of managed workloads are renewed
        self._failing_since: dict[str, Micros | None] = {}
        self._recorded_task: dict[str, str] = {}
        self.swarm_services: dict[str, SwarmService] = {}  # the latest read, by registry name

    def serves(self, service: Service) -> bool:
        spec = service.spec
        return isinstance(spec, DockerSpec) and (self._host is None or spec.host in ("", self._host))

    def endpoint(self, spec: DockerSpec) -> Endpoint:
        key = (spec.endpoint, spec.tls)
        with self._lock:
            if key not in self._endpoints:
                file = state_file(self._state_dir, *key) if self._state_dir else None
                engine = Engine(self._environment, *key)
                engine.acting = self._keep_images
                self._endpoints[key] = Endpoint(engine, self._clock, file, self._on_change, self._environment)
                self._endpoints[key].ports.window_s = self._watch_window_s
                self._restore_points[self._endpoints[key]] = RestorePoints(self._endpoints[key])
                self._folders[self._endpoints[key]] = FolderWatch(self._endpoints[key])
            return self._endpoints[key]

    def endpoints(self) -> list[Endpoint]:
        with self._lock:
            return list(self._endpoints.values())

    def unchanged_s(self, address: str) -> float:
        """See `EventWatcher.unchanged_s`. It is 0 for an engine on which nothing is observed."""
        with self._lock:
            known = (each for (at, _), each in self._endpoints.items() if at == address)
            return min((each.events.unchanged_s for each in known), default=0.0)

    def is_answering(self, service: Service) -> bool:
        """See `RemoteObserver`."""
        if not self.serves(service):
            return False
        endpoint = self.endpoint(spec_of(service))
        if endpoint.answered_at is None or endpoint.rejects_reads:
            return False
        return self._clock.monotonic() - endpoint.answered_at < ANSWERS_WITHIN_S

    def batches(self, services: Sequence[Service]) -> list[list[Service]]:
        """The served services, grouped by the bulk read that covers them."""
        groups: dict[object, list[Service]] = {}
        for service in filter(self.serves, services):
            spec = spec_of(service)
            groups.setdefault((spec.endpoint, spec.tls, bool(spec.swarm)), []).append(service)
        return list(groups.values())

    def observe(self, services: Sequence[Service], at: Micros) -> Mapping[str, ObservedService]:
        """Observe the services. If only some endpoints fail, their services are unknown, with the cause."""
        errors: list[EngineError] = []

        def read(batch: list[Service]) -> list[ObservedService]:
            spec = spec_of(batch[0])
            endpoint = self.endpoint(spec)
            try:
                found = list((self._observe_swarm if spec.swarm else self._containers)(endpoint, batch, at))
                endpoint.rejects_reads = False
            except EngineError as error:
                endpoint.rejects_reads = error.status is not None
                errors.append(error)
                found = [self._unknown(service, str(error), at) for service in batch]
            finally:
                endpoint.state.save()
            for service, observed in zip(batch, found, strict=True):
                if service.mode is not Mode.OBSERVE and not observed.missing:
                    endpoint.revision_files.renew(spec_of(service).selector)
            return found

        batches = self.batches(services)
        with ThreadPoolExecutor(len(batches) or 1, "docker-read") as pool:
            results = list(pool.map(read, batches) if len(batches) > 1 else map(read, batches))
        self._expire_files()
        if errors and len(errors) == len(batches):
            raise EngineError("; ".join(sorted({str(error) for error in errors})))
        return {observed.name: observed for result in results for observed in result}

    def capture(
        self, service: Service, only: frozenset[str] | None, *, lines_max: int, bytes_max: int
    ) -> Sequence[InstanceEvidence]:
        spec = spec_of(service)
        capture = Capture(self.endpoint(spec), only, lines_max, bytes_max)
        return list(capture.tasks(spec) if spec.swarm else capture.containers(spec))

    def close(self) -> None:
        for endpoint in list(self._endpoints.values()):
            endpoint.close()
        self._expire_files()  # a plane that no longer has Docker services never observes

    def _expire_files(self) -> None:
        if self._state_dir is not None and (now := self._clock.monotonic()) >= self._expire_at:
            self._expire_at = now + RENEW_S
            remove_expired(self._state_dir, self._clock.now())

    def _containers(self, endpoint: Endpoint, services: Sequence[Service], at: Micros) -> Iterator[ObservedService]:
        names = {spec_of(service).selector: service.name for service in services}
        endpoint.events.watch(names)
        endpoint.checks.declare(services)
        protection_facts.declare_sets(endpoint, services)
        found = endpoint.replicas(names, probe_at=at, observing=True)
        endpoint.ports.keep_up(services, found, (each.id for each in endpoint.listed))
        watched = self._watch_folders(endpoint, services, found)
        images_left_s, stored = IMAGES_S, cache(lambda: all_snapshots(endpoint.engine))
        followers = followers_by_workload(endpoint.listed)
        suspects = {
            name
            for service in services
            if service.depends_on
            and any(each.container.health == "unhealthy" for each in found[spec_of(service).selector])
            for name in (service.name, *service.depends_on)
        }
        for service in services:
            spec = spec_of(service)
            replicas = [with_missing_source(service, endpoint, each) for each in found[spec.selector]]
            crash_copies = CrashCopies(endpoint, self._background, service)
            if (absent := self._absence(endpoint, service, replicas, crash_copies.latest, at)) is not None:
                yield absent
                continue
            crash_copies.keep_up(replicas)
            self._keep_revision(endpoint, service, replicas)
            if images_left_s > 0:
                images_left_s -= self._record_images(endpoint, service, replicas, alone=len(services) == 1)
            endpoint.pruned[spec.selector] = pruned(endpoint, spec.selector, replicas) if len(services) == 1 else set()
            declared = _declared(endpoint, service, replicas, alone=len(services) == 1)
            endpoint.resolving[spec.selector] = declared is not None and declared.pending
            record = _protection_if_wanted(endpoint, service, replicas, alone=len(services) == 1)
            effects = side_effects(service, replicas, followers.get(spec.selector, ()), declared, endpoint, record)
            observed = observe_containers(
                service, replicas, endpoint.state, deployable(endpoint, service, replicas), effects, at
            )
            observed = endpoint.ports.applied(service, observed, replicas)
            if observed.presence is Presence.STOPPED_BY_OTHER and endpoint.awaits_compose(replicas[0].container):
                observed = self._unknown(service, "stopped while docker compose up recreates its project", at)
            risk = unconfirmed(service, replicas, declared, endpoint)
            observed = replace(observed, unconfirmed=risk, reading_files=endpoint.resolving[spec.selector])
            in_doubt = (each.container for each in replicas if each.never_ready or len(services) == 1)
            if any(map(endpoint.needs_volume, in_doubt)):
                observed = replace(observed, needs_volume=True)
            if starts_first(service, replicas[0].container, declared):
                observed = replace(observed, ready_in_rollout=observed.ready)
            if service.follow is not None:
                observed = _with_image(endpoint, spec, service.follow, observed, replicas)
            containers, age_s = [each.container for each in replicas], _restore_points_max_age_s(observed, services)
            points = self._restore_points[endpoint].of_containers(spec, containers, age_s)
            ephemeral = observed.ephemeral or crash_copies.latest is not None
            observed = replace(observed, restore_points=points, protection=record, ephemeral=ephemeral)
            observed = _with_snapshots(endpoint, service, observed, stored)
            self._free_room(endpoint, service)
            by_compose = labels.CONFIG_HASH in containers[0].labels
            observed = replace(observed, released_by="Docker Compose" if by_compose else "Docker")
            if spec.selector in watched:
                observed = self._folders[endpoint].applied(spec.selector, observed)
            observed = replace(observed, stopping=endpoint.finishing(spec.selector, replicas))
            yield _with_probes(endpoint, observed, replicas) if service.name in suspects else observed

    def _absence(
        self, endpoint: Endpoint, service: Service, replicas: Sequence[Replica], crash: Vanished | None, at: Micros
    ) -> ObservedService | None:
        """Return the observation of a workload without a container to judge, or None if it has one.

        A service that was removed after a `crash` is still down, so its incident and its copies stay in view.
        """
        spec = spec_of(service)
        if (vanished := endpoint.state.vanished(spec.selector)) is not None:
            if all(each.container.auto_remove and each.container.started_at < vanished.at for each in replicas):
                return observe_vanished(service, vanished, at)
            endpoint.state.record_vanished(spec.selector, None)
        if not replicas and crash is not None:
            return observe_vanished(service, crash, at)
        if not replicas:
            return replace(self._unknown(service, endpoint.not_found(spec), at), missing=True)
        return None

    def _free_room(self, endpoint: Endpoint, service: Service) -> None:
        """Give back the disk space that the service's copies have held for a restore during their releases."""
        selector = spec_of(service).selector
        spent = endpoint.state.spent_rooms(selector, self._clock.now())
        if spent and self._keep_images and selector not in endpoint.in_action():
            self._background.begin(
                selector, "room", lambda: StoredCopies(endpoint, service).free_room(spent), quick_s=0
            )

    def _watch_folders(
        self, endpoint: Endpoint, services: Sequence[Service], found: Mapping[str, Sequence[Replica]]
    ) -> set[str]:
        """Begin the reads that are due, and return the selectors whose folders are watched."""
        live = (each for each in services if self._keep_images and each.mode is Mode.LIVE)
        specs, watch = [spec_of(each) for each in live if not each.rollout.reversible], self._folders[endpoint]
        watched = [each.selector for each in specs if each.guard_folders]
        due = {selector: container for selector in watched if (container := watch.due(selector, found[selector]))}
        if due and not self._background.running(key := str(id(endpoint)), "folders"):
            self._background.begin(key, "folders", lambda: watch.read(due))
        return set(watched)

    def _keep_revision(self, endpoint: Endpoint, service: Service, replicas: Sequence[Replica]) -> None:
        selector, store = spec_of(service).selector, service.mode is not Mode.OBSERVE
        record_stable(endpoint.state, selector, replicas, self._clock.now())
        serving = {each.name: each.container for each in replicas if each.proves_revision and not each.leftover}
        endpoint.served.record(selector, serving, endpoint.state.revisions(selector), store=store)

    def _record_images(
        self, endpoint: Endpoint, service: Service, replicas: Sequence[Replica], *, alone: bool
    ) -> float:
        """Note their origins and defaults, and tag them for rollbacks. Return the seconds that this took."""
        began = self._clock.monotonic()
        record_source(endpoint, spec_of(service).selector)
        if self._keep_images and service.mode is Mode.LIVE:
            keep(endpoint, service)
        record_defaults(endpoint, replicas, retry=alone)
        return self._clock.monotonic() - began

    def _observe_swarm(self, endpoint: Endpoint, services: Sequence[Service], at: Micros) -> Iterator[ObservedService]:
        found = read_services(endpoint.engine, {spec_of(service).swarm for service in services}, endpoint.state)
        for service in services:
            spec = spec_of(service)
            if (swarm := found.get(spec.swarm)) is None:
                yield replace(self._unknown(service, endpoint.not_found(spec), at), missing=True)
                continue
            if self.swarm_services.get(service.name, swarm).template != swarm.template:
                self._failing_since.pop(service.name, None)  # Swarm gets its time again for another revision
            self.swarm_services[service.name] = swarm
            endpoint.state.record_swarm_names(spec.selector, swarm.names)
            self._record_image(endpoint, service, swarm)
            self._keep_template(endpoint, service, swarm)
            observed = swarm.observe(service, at, self._failing_since.get(service.name) or at)
            self._failing_since[service.name] = observed.since
            points = self._restore_points[endpoint].of_swarm(spec, swarm, _restore_points_max_age_s(observed, services))
            observed = replace(
                _with_start_periods(endpoint, observed, swarm),
                restore_points=points,
                released_by="Docker",
                protection=protection_facts.of_swarm(service, swarm.spec["TaskTemplate"]),
            )
            if service.follow is not None:
                stack = _application(spec, (swarm.spec.get("Labels") or {}).get(STACK, ""))
                observed = replace(observed, image=image_of_swarm(endpoint, swarm), application=stack)
            yield observed

    def _keep_template(self, endpoint: Endpoint, service: Service, swarm: SwarmService) -> None:
        selector, state, revision = spec_of(service).selector, endpoint.state, swarm.revision
        if tasks := list(filter(swarm.is_current, swarm.running)):
            state.record_revision(selector, revision, {})
            if any(self._clock.now() - micros(task["Status"]["Timestamp"]) >= STEADY for task in tasks):
                state.record_steady(selector, revision)
            image = "" if "@" in swarm.image else state.image(selector, revision.version)
            served = ServedTemplate(revision, swarm.spec["TaskTemplate"], image or swarm.image)
            store = service.mode is not Mode.OBSERVE
            endpoint.templates.record(selector, served, state.revisions(selector), store=store)
        if self._keep_images and service.mode is Mode.LIVE:
            local = {each.revision: each.image for each in endpoint.templates.of(selector) if each.is_local}
            endpoint.kept_images.keep(service, lambda each: local.get(each, ""))

    def _record_image(self, endpoint: Endpoint, service: Service, swarm: SwarmService) -> None:
        """Record the image that a Swarm service runs.

        Prefer the digest, which every node can pull, to a local task's image id, and that id to the bare tag.
        """
        tasks = [task for task in swarm.running if image_of(task["Spec"]) == swarm.image]
        if not tasks or self._recorded_task.get(service.name) == tasks[0]["ID"]:
            return
        local = (endpoint.inventory.inspect(container_of(task)) for task in tasks if "@" not in swarm.image)
        image = next((container.image_id for container in local if container), swarm.image)
        endpoint.state.record_image(spec_of(service).selector, swarm.version(swarm.image), image)
        self._recorded_task[service.name] = tasks[0]["ID"]

    def _unknown(self, service: Service, detail: str, at: Micros) -> ObservedService:
        self._failing_since.pop(service.name, None)
        return ObservedService(
            name=service.name, observed_at=at, source=self.name, status=ServiceStatus.UNKNOWN, detail=detail
        )


def _application(spec: DockerSpec, name: str) -> str:
    return name and f"{'stack' if spec.swarm else 'project'} {name} at {spec.endpoint} {spec.host}"


def _with_snapshots(
    endpoint: Endpoint,
    service: Service,
    observed: ObservedService,
    stored: Callable[[], Mapping[str, Sequence[Snapshot]]],
) -> ObservedService:
    """Add its copies, and those that are gone. A copy that the plane is removing lacks its volume for a moment."""
    selector, block = spec_of(service).selector, service.rollout.snapshot
    if not (endpoint.state.has_copies(selector) or (block is not None and block.paths)):
        return observed
    try:
        present = tuple(each.id for each in stored().get(selector, ()))
    except EngineError:  # a proxy may hide volumes
        return observed
    now_s, before = endpoint.clock.monotonic(), endpoint.absent_copies.get(selector, {})
    absent = {each: before.get(each, now_s) for each in endpoint.state.complete_copies(selector) if each not in present}
    endpoint.absent_copies[selector] = absent
    lost = tuple(each for each, since_s in absent.items() if now_s - since_s >= LOST_AFTER_S)
    return replace(observed, snapshots=present, lost_snapshots=lost)


def _protection_if_wanted(
    endpoint: Endpoint, service: Service, replicas: Sequence[Replica], *, alone: bool
) -> Protection | None:
    """Return the data protection record of a service that follows a registry or is healthy and read alone.

    The record needs every container of the engine inspected once, so a repair does not wait for it.
    """
    is_wanted = service.follow is not None or (alone and all(each.container.serving for each in replicas))
    return protection_facts.foreseen(endpoint, service, replicas) if is_wanted else None


def _restore_points_max_age_s(observed: ObservedService, batch: Sequence[Service]) -> float:
    """Return how old a service's restore points may be: 0 if it is observed alone, as before an action."""
    if len(batch) == 1:
        return 0.0
    return HEALTHY_AGE_S if observed.status is ServiceStatus.UP else UNHEALTHY_AGE_S


def _declared(endpoint: Endpoint, service: Service, replicas: Sequence[Replica], *, alone: bool) -> Declared | None:
    """Return the service's Compose declaration, resolving the files only where an action may follow.

    A repair waits only for the files, not for the further examination.
    """
    first = replicas[0].container
    deploys = any(service.version not in ("", each.container.version) for each in replicas)
    if (deploys and endpoint.compose.known(first) is None) or (
        alone and all(each.container.serving for each in replicas)
    ):
        endpoint.examine(spec_of(service), replicas)
    return endpoint.compose.declared(first) if alone else endpoint.compose.known(first)


def _with_image(
    endpoint: Endpoint, spec: DockerSpec, follow: FollowBlock, observed: ObservedService, replicas: Sequence[Replica]
) -> ObservedService:
    """Add what the updates of a service depend on: its image, the one that its files name, and its project."""
    first = replicas[0].container
    named = endpoint.named_images.of(first)
    return replace(
        observed,
        image=image_of_containers(endpoint, replicas),
        named_image=named or "",
        shell_variable=shell_variable(first, named or ""),
        reading_files=observed.reading_files or named is None,
        application=_application(spec, first.labels.get(f"{COMPOSE}project", "")),
        siblings=siblings(first, endpoint),
        unrun_jobs=unrun_jobs(first, endpoint) if follow.set else (),
    )


def _with_start_periods(endpoint: Endpoint, observed: ObservedService, swarm: SwarmService) -> ObservedService:
    """Add the start period of each starting task, from its container.

    A health check that a task inherits from its image shows only in its container, and so only on this node.
    """

    def completed(replica: ObservedInstance) -> ObservedInstance:
        container_id = container_of(swarm.slots[replica.id][0]) if replica.starting_since else ""
        container = endpoint.inventory.inspect(container_id) if container_id else None
        return replica if container is None else replace(replica, start_period_s=container.start_period_s)

    return replace(observed, instances=tuple(map(completed, observed.instances)))


def _with_probes(endpoint: Endpoint, observed: ObservedService, replicas: Sequence[Replica]) -> ObservedService:
    """Add the latest probes, which tell a dependant's own failure from that of its dependency."""
    checked = (each.container for each in replicas if each.container.health and each.container.state == "running")
    probed = {each.name: fresh.probed for each in checked if (fresh := endpoint.inventory.inspect(each.id))}
    instances = tuple(replace(instance, probed=probed.get(instance.id)) for instance in observed.instances)
    return replace(observed, instances=instances)
