"""The replicas of a container or Compose service, and the observation that follows from them."""

from collections.abc import Mapping, Sequence

from fleetwarden.adapters.substrates.docker.labels import AWAITED_BY, REPLACES, replica_name
from fleetwarden.adapters.substrates.docker.spec import DockerSpec, spec_of
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause
from fleetwarden.adapters.substrates.docker.workloads.state import STEADY, EndpointState, Vanished
from fleetwarden.adapters.substrates.status import roll_up
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import (
    Inactive,
    InstanceStatus,
    ObservedInstance,
    ObservedService,
    Presence,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.image_versions import own_labels
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Rollout


class Replica(Record):
    container: Container
    leftover: Container | None  # the other container of an unfinished replacement
    cause: ExitCause
    status: InstanceStatus
    detail: str
    output: str = ""  # see `ObservedInstance`
    on_request_only: str = ""  # why the plane does not restart it by itself
    cannot_start: str = ""  # why a start would fail, with the remedy
    restart_due: str = ""  # see `ObservedInstance`
    job: bool = False
    cut_off: bool = False  # see `lost_networks`
    inactive: Inactive | None = None
    starting_since: Micros | None = None  # see `ObservedInstance`
    reports_recovery: bool = False  # see `ObservedInstance`
    interrupted: bool = False  # see `ObservedInstance`
    incurable: bool = False  # a restart would only reset the backoff of its crash loop, or leave it without a network
    lacks_data: bool = False
    crashed_after_s: float | None = None  # see `ObservedInstance`
    crashes: int | None = None  # see `ObservedInstance`
    quiet_until: Micros = 0  # see `ObservedInstance`
    resumed: bool = False  # see `ObservedInstance`
    recycles: bool = False  # it has repeatedly exited with 0 after serving

    @classmethod
    def paused_by(cls, rollout: Rollout, container: Container) -> Replica:
        """Return a companion that the rollout has stopped and will start again. That stop is no outage."""
        return cls(
            container=container,
            leftover=None,
            cause=ExitCause.INTERRUPTED,
            status=InstanceStatus.STARTING,
            detail="stopped while its data is copied or restored with its application",
            starting_since=rollout.stopped_at,
            quiet_until=rollout.quiet_until,
        )

    @property
    def never_ready(self) -> bool:
        return self.starting_since is not None

    @property
    def proves_revision(self) -> bool:
        return self.container.serving and not self.cut_off

    @property
    def completed(self) -> bool:
        return self.inactive in (Inactive.COMPLETED, Inactive.PRESUMED_JOB)

    @property
    def untouchable(self) -> bool:
        """Whether not even a person's restart applies to it: it was stopped or paused, or another tool is at work."""
        unreachable = self.container.state == "running" and self.container.health == "unreachable"
        ended = self.completed or self.inactive is Inactive.UNEXPLAINED_EXIT
        return self.status is InstanceStatus.UNKNOWN and not (ended or unreachable)

    @property
    def name(self) -> str:
        return replica_name(self.container.name)

    @property
    def settled(self) -> Container:
        """The replica's container or, during a replacement, the old container."""
        replaces = self.leftover is not None and self.container.labels.get(REPLACES) == self.leftover.id
        return self.leftover if self.leftover is not None and replaces else self.container

    @property
    def newest(self) -> Container:
        return self.leftover if self.leftover is not None and self.settled is self.container else self.container

    @property
    def parked(self) -> bool:
        """Whether the plane stopped it on purpose.  It then does not count as a replica."""
        is_stopped = self.cause is ExitCause.STOPPED_BY_US and not self.container.alive
        return is_stopped or self.cause is ExitCause.SCALED_TO_ZERO

    @property
    def held(self) -> bool:
        """Whether the plane leaves its repair to a person."""
        return self.status is InstanceStatus.DOWN and bool(self.on_request_only or self.cannot_start)

    @property
    def stopped_by_other(self) -> bool:
        return self.container.state == "paused" or (self.cause is ExitCause.STOPPED and not self.container.alive)


def record_stable(state: EndpointState, selector: str, found: Sequence[Replica], now: Micros) -> None:
    """Record a revision that serves, unless the stable one still has a replica: its rollout is then incomplete."""
    stable = state.revisions(selector)[:1]
    serving = [replica.container for replica in found if replica.proves_revision]
    if serving and not any(replica.container.revision in stable or replica.leftover for replica in found):
        oldest = min(serving, key=lambda container: container.created_at)
        state.record_image(selector, oldest.version, oldest.image_id)
        state.record_revision(selector, oldest.revision, oldest.settings)
    for revision in {container.revision for container in serving if now - container.started_at >= STEADY}:
        state.record_steady(selector, revision)
    for revision in {replica.container.revision for replica in found if replica.recycles}:
        state.record_recycling(selector, revision)


def _stored(served: Sequence[Revision], found: Sequence[Replica]) -> tuple[Revision, ...]:
    """Return the revisions of parked containers, which a start would run, then those that have served.

    A candidate that runs beside the stable revision is omitted, even if it has served before.
    """
    present = {replica.container.revision for replica in found}
    candidates = present.difference(served[:1]) if present.intersection(served[:1]) else set()
    parked = [replica.container.revision for replica in found if replica.parked]
    return tuple(revision for revision in dict.fromkeys([*parked, *served]) if revision not in candidates)


def _version_label(container: Container) -> str:
    return own_labels(container.labels, container.env, container.version).best()


def _instance(replica: Replica) -> ObservedInstance:
    return ObservedInstance(
        id=replica.name,
        status=replica.status,
        detail=replica.detail,
        output=replica.output,
        version=replica.container.version,
        definition=replica.container.revision.definition,
        started_at=replica.container.started_at or None,
        identity=replica.container.identity,
        check_unproven=replica.container.fails_unproven_check,
        restart_due=replica.restart_due,
        restarts=replica.container.restart_count,
        crashes=replica.crashes,
        crashed_after_s=replica.crashed_after_s,
        start_grace_s=replica.container.startup_s if replica.container.in_first_start else 0.0,
        incurable=replica.status is InstanceStatus.DOWN and replica.incurable,
        disconnected=replica.status is InstanceStatus.DOWN and replica.cut_off,
        lacks_data=replica.lacks_data,
        version_label=_version_label(replica.container),
        inactive=replica.inactive,
        stopping=replica.container.state == "running" and replica.cause is ExitCause.STOPPED,
        interrupted=replica.interrupted,
        starting_since=replica.starting_since,
        quiet_until=replica.quiet_until,
        recovering=replica.container.alive and (replica.starting_since or 0) > replica.container.started_at,
        reports_recovery=replica.reports_recovery,
        start_period_s=replica.container.start_period_s,
        resumed=replica.resumed,
        unchecked=not replica.container.health,
        left_exited=replica.container.state == "exited" and bool(replica.on_request_only) and not replica.job,
    )


def _awaits_start(replica: Replica) -> bool:
    shut_down = replica.cause is ExitCause.ENGINE_SHUTDOWN and not replica.container.alive
    return shut_down and not replica.on_request_only and replica.leftover is None


def observe_vanished(service: Service, container: Vanished, at: Micros) -> ObservedService:
    """Build the observation of a service whose container has vanished.

    Nothing is left to restart, so only a person can help.
    """
    failed = container.exit_code != 0 or container.by_shutdown or bool(container.container)
    how = "ended unobserved" if container.exit_code is None else f"exited with code {container.exit_code}"
    how = "ended in a shutdown of the engine" if container.by_shutdown else how
    fate = "was removed, since it was run with --rm; run it again"
    if container.container:
        remedy = "recreate it, and restore that copy if its volume is gone"
        fate = f"was removed. Its data was copied before that: {remedy} (fleetwarden snapshots list {service.name})"
    replica = ObservedInstance(
        id=container.name,
        status=InstanceStatus.DOWN if failed else InstanceStatus.UNKNOWN,
        detail=f"{how} and {fate}",
        version=service.version,
        incurable=failed,
        inactive=None if failed else Inactive.PRESUMED_JOB,
    )
    status, detail = roll_up([replica], total=1, wanted=service.wanted, presence=Presence.STARTED)
    return ObservedService(
        name=service.name,
        observed_at=at,
        source=DockerSpec.substrate,
        status=status,
        total=1,
        instances=(replica,),
        detail=detail,
        since=container.at,
        ephemeral=failed,
    )


def observe_containers(
    service: Service,
    found: Sequence[Replica],
    state: EndpointState,
    deployable: Sequence[Revision],
    side_effects: Mapping[str, tuple[str, ...]],
    at: Micros,
) -> ObservedService:
    """Build a service's observation from its replicas. `found` must not be empty."""
    # The planner repairs the first failed replica, so one that is held must not come before the others.
    replicas = sorted((replica for replica in found if not replica.parked), key=lambda replica: replica.held)
    instances = tuple(map(_instance, replicas))
    presence, stop_key = Presence.STARTED, ""
    if not replicas and found[0].cause is ExitCause.STOPPED_BY_US:
        presence, stop_key = Presence.STOPPED_BY_US, state.history(found[0].container.id).own_key
    status, detail = roll_up(instances, total=len(instances), wanted=service.wanted, presence=presence)
    if replicas and all(replica.stopped_by_other for replica in replicas):
        status, presence = ServiceStatus.DOWN, Presence.STOPPED_BY_OTHER
    elif replicas and all(_awaits_start(replica) for replica in replicas):
        presence = Presence.NOT_SINCE_BOOT  # not a failure, so many at once are no storm
    elif status is ServiceStatus.DOWN and any(replica.leftover and replica.container.serving for replica in replicas):
        status = ServiceStatus.DEGRADED
    ready = sum(replica.status is InstanceStatus.UP for replica in replicas)
    stored = _stored(state.revisions(spec_of(service).selector), found)
    versions = {replica.container.version for replica in replicas} or {stored[0].version}
    return ObservedService(
        name=service.name,
        observed_at=at,
        source=DockerSpec.substrate,
        status=status,
        presence=presence,
        ready=ready,
        ready_in_rollout=max(0, ready - 1),
        existing=sum(replica.container.state in ("running", "restarting") for replica in replicas),
        total=len(replicas),
        version=versions.pop() if len(versions) == 1 else "",
        instances=instances,
        stop_key=stop_key,
        stopped_from=len(found) if presence is Presence.STOPPED_BY_US else None,
        detail=detail,
        uid=found[0].settled.id,  # a completed recreate changes it, added replicas do not
        revisions=stored,
        recycling=state.recycling(spec_of(service).selector),
        deployable=tuple(deployable),
        side_effects=side_effects,
        job=found[0].job,
        released_with_other=AWAITED_BY in found[0].container.labels,
        has_volume=any(replica.container.has_volume for replica in found),
        needs_volume=found[0].container.names_database,
        ephemeral=found[0].container.auto_remove,
    )
