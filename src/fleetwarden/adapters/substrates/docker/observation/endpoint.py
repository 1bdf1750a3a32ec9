"""One engine with its event stream and stored state, and the replicas of the container workloads on it."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from threading import Lock
from typing import NamedTuple

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client.engine import Engine
from fleetwarden.adapters.substrates.docker.compose.compose_files import ComposeFiles
from fleetwarden.adapters.substrates.docker.compose.named_images import NamedImages
from fleetwarden.adapters.substrates.docker.compose.project_cache import CACHE
from fleetwarden.adapters.substrates.docker.observation.checks import ExternalChecks
from fleetwarden.adapters.substrates.docker.observation.events import EventWatcher
from fleetwarden.adapters.substrates.docker.observation.lost_networks import disconnection
from fleetwarden.adapters.substrates.docker.observation.port_probes import PortProbes
from fleetwarden.adapters.substrates.docker.observation.recovering import is_recovering
from fleetwarden.adapters.substrates.docker.observation.running_rollouts import RunningRollouts
from fleetwarden.adapters.substrates.docker.observation.secrets import container_variables
from fleetwarden.adapters.substrates.docker.revisions.kept_images import KeptImages
from fleetwarden.adapters.substrates.docker.revisions.revision_files import RevisionFiles
from fleetwarden.adapters.substrates.docker.revisions.served import Served, ServedRevisions
from fleetwarden.adapters.substrates.docker.revisions.served_templates import ServedTemplates
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads import followers
from fleetwarden.adapters.substrates.docker.workloads.container import UNFINISHED, Container, ExitCause
from fleetwarden.adapters.substrates.docker.workloads.departures import Departures
from fleetwarden.adapters.substrates.docker.workloads.inventory import Inventory, Listed, jobs_among
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState
from fleetwarden.domain.availability.crash_loops import RUNS_JUDGED, is_crash_loop, typical_s
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import Inactive, InstanceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.protection.layout import Examination, Host
from fleetwarden.domain.protection.record import Protection
from fleetwarden.ports.system import Clock

ROLLING_S = 15.0
EVENT_LAG_S = 60.0
PROBE_OVERLAP: Micros = 2 * SECOND  # a probe that began just before a stop signal may fail because of it
COMPOSE_UP: Micros = 300 * SECOND
COMPOSE_STEP: Micros = 15 * SECOND  # for Compose to go on after it has created a container or a job has ended
FUTILE_FOR: Micros = 1800 * SECOND  # so that a hidden cause costs at most two restarts an hour


class KnownLayout(NamedTuple):
    """The latest result of `data.layout` for the container list, and the records derived from it."""

    host: Host
    listed: Sequence[Listed] | None
    states: Mapping[str, object]  # by container id: what a description depends on and may change
    records: dict[object, Protection]


class Endpoint:
    """One Docker engine, with its event stream, stored state and replicas.

    `listed`, `healers` and `last` keep the latest read, for checks that may do no I/O.
    """

    def __init__(
        self,
        engine: Engine,
        clock: Clock,
        state_file: Path | None,
        on_change: Callable[[str], None],
        environment: Mapping[str, str],
    ) -> None:
        self.engine = engine
        self.clock = clock
        self.answered_at: float | None = None  # monotonic; of any call
        self.rejects_reads = False  # the engine has answered its latest observation with an error
        engine.on_answer = self._note_answer
        self.state = EndpointState(state_file)
        self.rollouts = RunningRollouts()
        self.checks = ExternalChecks(self.state, clock, environment)
        self.ports = PortProbes(engine, self.state, clock, lambda: self.inventory, on_change, self._wake_for)
        self.compose = ComposeFiles(environment, state_file and state_file.parent / CACHE)
        self.named_images = NamedImages(self.compose)
        self.revision_files = RevisionFiles(state_file, clock)
        self.served = ServedRevisions(engine, self.compose, self.revision_files)
        self.templates = ServedTemplates(self.revision_files)
        self.pruned: dict[str, set[str]] = {}  # by selector, as of its latest read alone
        self.uninspectable: set[str] = set()  # the ids of images whose defaults are unknown
        self.measured: set[str] = set()  # the volumes of snapshots whose size the engine was asked for
        self.attempted_copies: set[str] = set()  # the ids of those that this plane has begun after a crash
        self.absent_copies: dict[str, dict[str, float]] = {}  # by selector and id: since when one lacks its volume
        self.resolving: dict[str, bool] = {}  # by selector: its latest observation lacked its Compose files
        self.sharers: dict[str, str] = {}  # by selector: a container that shares a namespace with it
        self.sets: dict[str, str] = {}  # by the selector of each service that follows a registry: its set, or ""
        self.layout = KnownLayout(Host(()), None, {}, {})
        self.examined: dict[str, tuple[str, Mapping[str, Examination]]] = {}  # by selector, with the key of its rollout
        self.unended_commands: dict[str, tuple[str, float]] = {}  # by container: a reading's exec, and when it began
        self._rolling: dict[str, float] = {}  # by selector: until when a replacement counts as in progress
        self.inventory = Inventory(engine, self._with_health, self.state.version_of)
        self.events = EventWatcher(engine, self.inventory, self.state, clock, on_change, self.rollouts.wake_for)
        self.departures = Departures(engine, self.inventory, self.state, clock)
        self.removed: dict[str, list[Container]] = {}  # by selector: those of a scale-down that still exist
        self.kept_images = KeptImages(engine, self.state, clock, self.events.tag_epoch)
        self.listed: Sequence[Listed] = ()
        self._by_project: Mapping[str, Sequence[Listed]] = {}  # `listed`, by Compose project
        self._jobs: Collection[DockerSpec] = ()
        self.healers: Sequence[Container] = ()
        self.last: dict[str, Sequence[Replica]] = {}
        self._kept_until: dict[str, float] = {}
        self._lock = Lock()
        self.addressing = Lock()  # held while placeholders occupy addresses
        self.stopping: set[str] = set()  # the ids of the containers that the plane is stopping or restarting
        self._acting: list[set[str]] = []  # for each action in progress, the selectors of its containers

    def _note_answer(self) -> None:
        self.answered_at = self.clock.monotonic()

    def _wake_for(self, container: Container) -> None:
        self.rollouts.wake_for(container.name, container.labels)

    def _with_health(self, container: Container) -> Container:
        return self.ports.applied_to(self.checks.applied_to(container))

    def replicas(
        self, selectors: Collection[str], *, probe_at: Micros | None = None, observing: bool = False
    ) -> Mapping[str, Sequence[Replica]]:
        """The replicas of each selector, in the order of their numbers. With `probe_at`, declared checks run first.

        An action reads its workload alone and is not `observing`, so it gets the whole list unless it is a rollout.
        """
        acting, remembered = self.in_action(), self.state.container_ids()
        self.listed = listed = self._list(selectors, acting, observing=observing)
        self._by_project, self._jobs = _by_project(listed), jobs_among(listed)
        self._forget_absent(remembered.difference(entry.id for entry in listed))
        self.healers = [healer for entry in listed if entry.is_healer and (healer := self.inventory.details(entry))]
        groups: dict[str, list[Container]] = {selector: [] for selector in selectors}
        for entry in (each for each in listed if not labels.is_on_trial(each.name, each.labels or {})):
            for spec in labels.specs_of(entry.name, entry.labels or {}):
                if (group := groups.get(spec.selector)) is not None and (container := self.inventory.details(entry)):
                    group.append(container)
                    if container.auto_remove and container.alive and not (container.interactive or spec in self._jobs):
                        self.state.expect_removal(container, spec.selector)
        groups = {selector: self._without_removed(selector, group) for selector, group in groups.items()}
        for container_id in self._kept_until:
            if groups.get(self.state.history(container_id).auto_removed_as[0]) == []:
                self.state.record_removal(container_id, self.clock.now())
        if probe_at is not None and self.probe(list(groups.values()), probe_at):
            groups = {selector: list(map(self.checks.applied_to, group)) for selector, group in groups.items()}
        acting |= self.in_action()
        found = {
            selector: self._pair_into_replicas(group, acting=selector in acting) for selector, group in groups.items()
        }
        self.last.update(found)
        return found

    def _without_removed(self, selector: str, containers: list[Container]) -> list[Container]:
        """Filter out the containers that a scale-down has removed, even if they are still finishing work."""
        kept, removed = list[Container](), list[Container]()
        for container in containers:
            cause = self.departures.cause_of(container)
            (removed if cause is ExitCause.REMOVED else kept).append(container)
            if cause is ExitCause.REMOVED or (
                cause is not None and container.alive and container.id not in self.stopping
            ):
                self.departures.resume(container)
        self.removed[selector] = removed
        return kept

    def finishing(self, selector: str, replicas: Sequence[Replica]) -> int:
        """Count the containers that a scale-down has taken, and that still run."""
        taken = (*self.removed.get(selector, ()), *(each.container for each in replicas if each.parked))
        return sum(each.alive for each in taken)

    def _list(self, selectors: Collection[str], acting: set[str], *, observing: bool) -> Sequence[Listed]:
        """Return the engine's containers, by the cheapest read that is fresh enough for these workloads."""
        if len(selectors) == 1 and (spec := self.rollouts.spec_of(*selectors)) is not None:
            return self.inventory.list_for_rollout(spec)
        if observing and acting.isdisjoint(selectors) and all(map(self.last.get, selectors)):
            own = [replica.container.id for selector in selectors for replica in self.last[selector]]
            if (listed := self.inventory.list_for_repair(own)) is not None:
                return listed
        idle = len(selectors) > 1 and self.events.quiet and not acting
        return self.inventory.confirmed_list() if idle else self.inventory.list()

    def _forget_absent(self, absent: Collection[str]) -> None:
        """Forget the state of containers that no longer exist.

        A container that the engine removed by itself is kept briefly, because its exit event may still arrive.
        """
        now = self.clock.monotonic()
        removed = (each for each in absent if self.state.history(each).auto_removed_run >= 0)
        self._kept_until = kept = {each: self._kept_until.get(each, now + EVENT_LAG_S) for each in removed}
        self.state.forget([each for each in absent if kept.get(each, now) <= now])

    def probe(self, by_service: Sequence[Sequence[Container]], at: Micros) -> bool:
        """Run the declared health checks of these containers, and return whether there were any."""
        checked = [container for containers in by_service for container in containers if container.probed_by_plane]
        shared = {each.id: owner.address for each in checked if (owner := self._namespace_owners(each).get("network"))}
        if checked:
            self.checks.probe(by_service, shared, at)
        return bool(checked)

    def replicas_of(self, spec: DockerSpec, *, observed: bool = False) -> Sequence[Replica]:
        """Return one workload's replicas.

        With `observed`, reuse the observation that the caller has just made, since a list is the engine's slowest read.
        """
        known = self.last.get(spec.selector, ()) if observed else ()
        if known and all(replica.leftover is None for replica in known):
            return known
        return self.replicas([spec.selector])[spec.selector]

    def replica(self, container: Container, leftover: Container | None = None, *, acting: bool = False) -> Replica:
        """Evaluate a container's state and history, and return it as a replica with a status."""
        cause = self.departures.cause_of(container) or self.state.exit_cause(container, self.clock.now())
        declared = any(spec in self._jobs for spec in labels.specs_of(container.name, container.labels))
        # A replacement suspends the old container's restart policy and stops it, which does not make that a job.
        by_itself = cause is not ExitCause.INTERRUPTED and not (leftover is not None and leftover.restarts)
        job = declared or (by_itself and container.ended_like_a_job and self._others_restart(container))
        status, detail = own_state = container.status(cause, job=job)
        lost, cannot_start = followers.shared_namespaces(container, self._namespace_owners(container))
        on_request_only, restart_due = container.on_request_only(cause, job=job), ""
        starting_since, history = self._starting_since(container), self.state.history(container.id)
        earlier = history.ended_runs(checked=bool(container.health))[: (restarts := history.restarts(container))]
        endless = restarts > RUNS_JUDGED and not container.retries_max
        unproven = container.state == "running" and container.health != "healthy" and endless
        age = self.clock.now() - container.started_at
        if looping := unproven and status is not InstanceStatus.UNKNOWN and is_crash_loop(earlier, age):
            status, detail = InstanceStatus.DOWN, f"crash loop: exited with code {history.exit_code}"
        elif status is InstanceStatus.DOWN and container.failed_before(history.unpaused_at):
            status, detail = InstanceStatus.STARTING, "not probed since its pause"
            self.inventory.invalidate(container.id)  # no event announces another failure
        if starting_since is not None and not on_request_only:
            on_request_only = self._futile_restart_reason(container)
        halfway = container.unstarted or (container.state == "exited" and cause is ExitCause.INTERRUPTED)
        interrupted = halfway and not (acting or container.start_error)
        exempt = acting or job or cause is ExitCause.STOPPED
        container, cut_off = (container, "") if exempt else self._disconnection(container)
        if acting:
            if cause is ExitCause.INTERRUPTED or container.state == "created":
                status, detail = InstanceStatus.STARTING, "an action is in progress"
        elif leftover is not None and cause is not ExitCause.STOPPED and container.state != "paused":
            interrupted = True
            status, detail = InstanceStatus.DOWN, f"{UNFINISHED}: a restart completes or reverts its replacement"
        elif status is InstanceStatus.UNKNOWN and not job and self._abandoned(container):
            status, detail = InstanceStatus.DOWN, "docker compose up created it and did not start it"
            on_request_only = "Compose gave up on one of its dependencies"
        elif cut_off or (lost and container.state == "running" and status is not InstanceStatus.UNKNOWN):
            status, detail, restart_due = InstanceStatus.DOWN, lost or cut_off, lost
        elif container.state == "running" and status is not InstanceStatus.UNKNOWN and not (job or cannot_start):
            needed = {spec: self.containers_of(spec) for spec in labels.restarts_after(container.labels)}
            restart_due = followers.restarted_dependency(container, needed, self.state, self.clock.now())
        inactive = container.inactive(cause, job=job, declared=declared) if status is InstanceStatus.UNKNOWN else None
        if status is InstanceStatus.UNKNOWN and container.state == "running" and cause is ExitCause.STOPPED:
            failed_before = container.probed is not None and container.probed[0] < history.signalled_at - PROBE_OVERLAP
            inactive = None if failed_before else Inactive.STOPPING  # another healer's restart ends no outage
        if inactive is Inactive.PRESUMED_JOB:
            detail = f"{container.exit_description}, and may be a job; if so, label it {labels.JOB}=true"
        # A stop resets the count of crashes, but the engine keeps that of restarts until the next start.
        restarted_cleanly = container.alive and container.restart_count > history.crashes + 1
        secrets = partial(container_variables, self.engine, self.compose, container, fresh=False)
        is_down_by_itself = status is InstanceStatus.DOWN and (status, detail) == own_state
        return Replica(
            container=container,
            leftover=leftover,
            cause=cause,
            status=status,
            detail=detail,
            output=container.failed_probe_line(secrets) if is_down_by_itself else "",
            on_request_only=on_request_only,
            cannot_start=cannot_start,
            restart_due=restart_due,
            job=job,
            cut_off=bool(cut_off) or container.disconnected,
            inactive=inactive,
            interrupted=interrupted,
            starting_since=None if lost or looping or cut_off else starting_since,
            reports_recovery=self._reports_recovery(container, starting_since),
            incurable=bool(looping or cut_off or container.state == "restarting") and leftover is None,
            crashed_after_s=typical_s(earlier),
            crashes=min(history.crashes, container.restart_count) if earlier and container.restart_count else None,
            resumed=history.resumed_run == container.started_at,
            recycles=restarted_cleanly and any(run.recycled for run in earlier),
        )

    def _disconnection(self, container: Container) -> tuple[Container, str]:
        if container.state != "running" or (owner := self._namespace_owners(container).get("network")) is None:
            return disconnection(container, self._served_as(container))
        reason = disconnection(owner, self._served_as(owner))[1]
        return container, reason and f"shares the network of {owner.name}, which {reason}"

    def _served_as(self, container: Container) -> Iterator[Served]:
        """Yield the served revisions of the container's workload, the stable revision first."""
        for selector in (spec.selector for spec in labels.specs_of(container.name, container.labels)):
            yield from filter(None, (self.served.get(selector, each) for each in self.state.revisions(selector)))

    def needs_volume(self, container: Container) -> bool:
        """Whether it names a database, or a Compose service that it depends on, also indirectly, may hold data."""
        return any(each.has_volume for each in self.dependencies_of(container)) or container.names_database

    def dependencies_of(self, container: Container) -> Iterator[Container]:
        needed = list(labels.dependencies(container.labels))
        for each in (each for spec in needed for each in self.containers_of(spec)):  # grows while it is walked
            yield each
            needed.extend(spec for spec in labels.dependencies(each.labels) if spec not in needed)

    def _reports_recovery(self, container: Container, starting_since: Micros | None) -> bool:
        """Whether a container that is not ready yet says that it is recovering its data."""
        if starting_since is None or not container.has_volume:
            return False
        return starting_since > container.started_at or is_recovering(self.engine, container)

    def _starting_since(self, container: Container) -> Micros | None:
        """Return when the container's run or recovery began, or None if it has been healthy since.

        Healthy runs are recorded, because the engine keeps only five probes.
        """
        since = max(container.started_at, self.state.history(container.id).recovering_since)
        if container.health == "healthy":
            self.state.advance(container.id, "healthy_run", since)
        elif container.was_healthy:
            self.state.advance(container.id, "healthy_run", container.started_at)
        if container.state != "running" or not container.health:
            return None
        if (healthy_at := self.state.history(container.id).healthy_run) < since:
            return since
        if container.health == "unhealthy" and container.has_volume and is_recovering(self.engine, container):
            since = max(healthy_at + 1, container.probed[0] if container.probed else self.clock.now())
            self.state.advance(container.id, "recovering_since", since)
            return since
        return None

    @contextmanager
    def acting_on(self, spec: DockerSpec, replicas: Sequence[Replica]) -> Iterator[None]:
        """Mark the workload as being changed by an action for the duration of the block.

        Its intermediate states are then not failures, and no other action may change it. A second service can select
        the same container: by its name instead of its Compose service, or the reverse.
        """
        aliases = {alias for replica in replicas for alias in labels.specs_of(replica.name, replica.container.labels)}
        selectors = {spec.selector, *(alias.selector for alias in aliases)}
        with self._lock:
            if any(spec.selector in other for other in self._acting):
                reason = f"another action is changing {spec.selector}; check that only one service selects it"
                raise Refused(reason, code="target_changed")
            self._acting.append(selectors)
        try:
            yield
        finally:
            with self._lock:
                self._acting.remove(selectors)

    def in_rollout(self, spec: DockerSpec, *, active: bool) -> None:
        """Mark or unmark the workload as being changed by a rollout, like `acting_on`.

        The mark expires, so a rollout repeats this call for as long as it is replacing a replica.
        """
        with self._lock:
            self._rolling.pop(spec.selector, None)
            if active:
                self._rolling[spec.selector] = self.clock.monotonic() + ROLLING_S

    def examine(self, spec: DockerSpec, replicas: Sequence[Replica]) -> None:
        """Find out what the checks of a deploy need, which is too slow for every pass."""
        self.compose.declared(replicas[0].container)
        own = {name for each in replicas for name in (each.container.id, each.container.name)}
        project = replicas[0].container.labels.get(f"{labels.COMPOSE}project")
        near = (each for each in self.listed if (each.labels or {}).get(f"{labels.COMPOSE}project") in (None, project))
        others = filter(None, (self.inventory.details(each) for each in near if each.id not in own))
        self.sharers[spec.selector] = next((each.name for each in others if own & {*each.namespaces.values()}), "")

    def in_action(self) -> set[str]:
        with self._lock:
            now = self.clock.monotonic()
            return {selector for selector, until in self._rolling.items() if until > now}.union(*self._acting)

    def not_found(self, spec: DockerSpec) -> str:
        command = "docker service ls" if spec.swarm else "docker ps --all"
        return f"{spec.selector} not found at {self.engine.address}; check the name with {command}"

    def close(self) -> None:
        self.departures.close()
        self.served.close()
        self.checks.close()
        self.ports.polls.close()
        self.events.close()
        self.engine.close()

    def _pair_into_replicas(self, containers: Sequence[Container], *, acting: bool) -> list[Replica]:
        """Group containers into replicas.

        A container and its replacement are one replica, and the replacement counts once it has taken over.
        """
        # While Compose recreates a replica, the second container's name is prefixed with a short id.
        names = {container.name for container in containers}
        single = {each.id: each for each in containers if not (each.name[12:13] == "_" and each.name[13:] in names)}
        replicas = []
        for new in containers:
            if (old := single.pop(new.labels.get(labels.REPLACES, ""), None)) is not None:
                single.pop(new.id, None)
                took_over = new.started_at and (new.serving or not old.serving)
                replicas.append(self.replica(*((new, old) if took_over else (old, new)), acting=acting))
        # Inspections are not simultaneous: of two containers with one name, the older has been removed since.
        named = {each.name: each for each in sorted(single.values(), key=lambda each: each.created_at)}
        for container in named.values():
            pausing = None if container.alive else self.rollouts.pausing(container.id)
            replica = Replica.paused_by(pausing, container) if pausing else self.replica(container, acting=acting)
            replicas.append(replica)
        return sorted(replicas, key=lambda replica: (replica.container.number, replica.container.name))

    def _namespace_owners(self, container: Container) -> dict[str, Container | None]:
        """Return the owner of each namespace that the container shares, or None for a removed owner."""
        entries = {name: followers.owner_among(self.listed, owner) for name, owner in container.namespaces.items()}
        return {name: self.inventory.details(entry) if entry else None for name, entry in entries.items()}

    def _futile_restart_reason(self, container: Container) -> str:
        """Why a container that has been unhealthy since the plane restarted it is left alone for a while, or ""."""
        started = container.started_at
        if not 0 <= self.state.history(container.id).own_run < started:
            return ""
        if container.health != "unhealthy" or container.restart_count or self.clock.now() - started > FUTILE_FOR:
            return ""
        needed = (each for spec in labels.dependencies(container.labels) for each in self.containers_of(spec))
        if unchecked := [each.name for each in needed if each.state == "running" and not each.health]:
            cause = ", ".join(unchecked[:10]) + f" or one of {len(unchecked) - 10} more" * (len(unchecked) > 10)
            return f"a restart has not helped; the cause may be its dependency {cause}, which has no health check"
        return ""

    def _others_restart(self, container: Container) -> bool:
        """Whether its Compose project uses restart policies, so that its own lack of one is deliberate."""
        return any(other.restarts for other in self._project_of(container))

    def awaits_compose(self, container: Container) -> bool:
        """Whether `compose up` has stopped it for the sake of a container that it has just created and is starting."""
        since = max(container.started_at, self.clock.now() - COMPOSE_UP)
        new = (
            each for each in self._project_of(container) if each.created_at > since and labels.ACTION not in each.labels
        )
        return container.state != "paused" and any(each.state == "created" or each.health == "starting" for each in new)

    def _abandoned(self, container: Container) -> bool:
        """Whether `compose up` has created it, and has ended or has nothing left to wait for."""
        if container.state != "created" or container.is_reset_job or not labels.dependencies(container.labels):
            return False
        others, now = list(self._project_of(container)), self.clock.now()
        started = [each for each in others if each.started_at >= container.created_at]
        jobs = (each for each in others if any(spec in self._jobs for spec in labels.specs_of(each.name, each.labels)))
        awaited = any(each.health == "starting" and each.alive and not each.restart_count for each in others)
        awaited = awaited or any(each.state == "running" for each in jobs)
        changed_at = max(
            (max(each.created_at, each.finished_at * (not each.restart_count)) for each in others), default=0
        )
        failed = any(each.health == "unhealthy" or each.restart_count or each.exit_code for each in others)
        return bool(started or failed) and not awaited and now - changed_at > COMPOSE_STEP

    def _project_of(self, container: Container) -> Iterator[Container]:
        return filter(None, map(self.inventory.details, self._listed_beside(container)))

    def _listed_beside(self, container: Container) -> Sequence[Listed]:
        """Return the entries of the container's Compose project."""
        return self._by_project.get(container.labels.get(f"{labels.COMPOSE}project", ""), ())

    def may_pass_for_a_job(self, container: Container) -> bool:
        """Whether an early exit would be taken for the end of a job, although nothing declares it as one."""
        declared = any(spec in self._jobs for spec in labels.specs_of(container.name, container.labels))
        server = container.restarts or container.health or labels.is_server(container.labels)
        return not (declared or server) and self._others_restart(container)

    def project_of(self, container: Container) -> dict[str, list[Container]]:
        """Return the containers of this container's Compose project, by service."""
        found = defaultdict[str, list[Container]](list)
        for entry in self._listed_beside(container):
            spec = labels.specs_of(entry.name, entry.labels or {})[-1]
            if spec.service and (details := self.inventory.details(entry)):
                found[spec.service].append(details)
        return dict(found)

    def containers_of(self, spec: DockerSpec) -> list[Container]:
        service = f"{labels.COMPOSE}service"
        named = (entry for entry in self.listed if (entry.labels or {}).get(service) == spec.service)
        entries = (entry for entry in named if spec in labels.specs_of(entry.name, entry.labels or {}))
        return list(filter(None, map(self.inventory.details, entries)))


def _by_project(listed: Sequence[Listed]) -> dict[str, list[Listed]]:
    found: dict[str, list[Listed]] = {}
    for entry in listed:
        if project := (entry.labels or {}).get(f"{labels.COMPOSE}project"):
            found.setdefault(project, []).append(entry)
    return found
