"""Models of declared services and their observed state.

Three counts are kept distinct. The desired count comes from files, overrides and intents. The wanted count is the
substrate's setting, observed as `total` (for processes, all slots including dead ones). The ready count is the healthy
replicas. A missing observation is its own state, never zero or down.
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from functools import cached_property, lru_cache
from typing import ClassVar, Protocol, Self

import msgspec

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.contract.authority import Catalogue
from fleetwarden.domain.contract.parser import Declared, UnitSpec
from fleetwarden.domain.errors import Problem
from fleetwarden.domain.identifiers import JsonValue, Micros, digest
from fleetwarden.domain.images import RunningImage
from fleetwarden.domain.protection.record import Protection
from fleetwarden.domain.records import Record
from fleetwarden.domain.secrets.values import has_named_secret
from fleetwarden.domain.signals.busy_block import BusyBlock
from fleetwarden.domain.specs.follow import FollowBlock, Track
from fleetwarden.domain.specs.rollout import RolloutBlock
from fleetwarden.domain.specs.scaling import ScalingBlock
from fleetwarden.domain.specs.watch import WINDOW_S, WatchBlock


class DesiredState(StrEnum):
    RUNNING = "running"
    STOPPED = "stopped"


class Mode(StrEnum):
    """How a service is managed: observed only, simulated, or acted on."""

    OBSERVE = "observe"
    DRY_RUN = "dry_run"
    LIVE = "live"


class HealthKind(StrEnum):
    ALIVE = "alive"
    HTTP = "http"
    TCP = "tcp"
    COMMAND = "command"


class HealthCheck(Record):
    """An instance's health check.

    `http` needs status 200 to 399, `tcp` a connection, `command` exit code 0, and `alive` only a running
    process. `timeout_s` (0.1 to 60) is per probe. An instance that was up is down after `failures` (1 to 10)
    consecutive failures. A new instance counts as starting for `start_grace_s` (0 to 3600).
    """

    kind: HealthKind = HealthKind.ALIVE
    http: str = ""
    tcp: str = ""  # a port, or a placeholder such as {port}
    command: tuple[str, ...] = ()
    timeout_s: float = 2.0
    failures: int = 2
    start_grace_s: float = 30.0

    @property
    def target(self) -> tuple[str, str, tuple[str, ...]]:
        """The URL, port and command, without the thresholds."""
        return self.http, self.tcp, self.command


class VersionSpec(Record):
    """A service version. An empty `command` inherits the block's. Deploying an `irreversible` one cannot be undone."""

    command: tuple[str, ...] = ()
    irreversible: bool = False


class Capabilities(Record):
    """How a substrate behaves.  The core branches on these, never on a substrate's name."""

    sole_writer: bool = False  # only the plane can set count, version or state, so drift detection is off
    adopts: bool = False  # workloads are created elsewhere: an omitted `replicas` or `version` is left as found
    replica_restart: bool = False  # a restart can name any replica id; otherwise only a numeric one
    self_healing_s: float = 0.0  # it replaces failed replicas itself: repairs wait this long after `observed.since`
    async_rollout: bool = False  # a deploy succeeds once accepted, and `observed.version` is the version that is set
    progress_deadline_s: float = 0.0  # a watch outlasts a rollout that has started a replica this recently
    grows_in_rollout: bool = False  # it can add replicas while it rolls out, without harm to the rollout
    external_scaling: bool = False  # another autoscaler, such as HPA or KEDA, can own the count
    replicas_max: int = 100_000
    stepped: bool = False  # the plane replaces its replicas one by one, so a `rollout` block can set order and pace
    runs_images: bool = False  # its versions are image references, so a service can follow a registry
    resolves_tags: bool = False  # a deploy of a tag asks the registry itself
    guards_volumes: bool = False  # it copies no volume, so going back on one that a release could write needs approval
    hides_data: bool = False  # a replica can write anywhere, so the plane neither sees nor copies its data


INJECTED = Capabilities(external_scaling=True)  # of services without a substrate block


class SubstrateSpec(Protocol):
    """The parsed substrate block of a service.  Immutable and free of I/O.

    It may have an `application`: the name under which the console groups its service with others.
    """

    @property
    def substrate(self) -> str:
        """The name of its provider."""

    @property
    def capabilities(self) -> Capabilities: ...

    @property
    def host(self) -> str | None:
        """The host whose plane manages the service: "" if not placed yet, None if any plane may act."""

    @property
    def versions(self) -> Mapping[str, VersionSpec]:
        """The versions that can be deployed; empty if there is no such list."""

    @property
    def env(self) -> Mapping[str, str]:
        """Declared environment variables.  Values of secret ones are masked in captured output."""

    def identity(self, version: str, observed: ObservedService | None) -> Mapping[str, JsonValue]:
        """Return the facts that an approval is bound to, so that a change of them voids the approval.

        They include `host` unless that is None.
        """

    def definition(self, version: str) -> str:
        """Digest of everything that a replica of this version is started from, or "" if that is not declared here."""

    def with_host(self, host: str) -> Self:
        """A copy placed on `host`."""


class Upstream(Record):
    """A file that has one `line` for each ready replica, and the command that makes a proxy read it again."""

    file: str
    line: str = "server 127.0.0.1:{port};"
    reload: tuple[str, ...] = ()
    folder: str = "."  # where the command runs


class EnvFileSource(Record):
    """Where each start reads the variables of an unpinned `env_file`."""

    paths: tuple[str, ...]  # absolute; later files win
    overridden: tuple[str, ...] = ()  # the names that the declared `env` sets


class ProcessSpec(Record):
    """How a service runs as local processes.  Placeholders: {port} (first port + index), {index}, {version}, {name}.

    `versions` lists what can be deployed; empty: whatever version is declared, by the one `command`.
    """

    command: tuple[str, ...]
    port: int | None = None
    cwd: str = "."  # made absolute against the configuration folder when it is read
    env: Mapping[str, str] = {}
    host: str = ""  # empty: the host of the plane that first starts it
    health: HealthCheck = HealthCheck()
    stop_grace_s: float = 10.0  # SIGTERM, then SIGKILL after this long
    scale_down_grace_s: float | None = None  # takes the place of `stop_grace_s` in a scale-down
    versions: Mapping[str, VersionSpec] = {}
    stop_scope: str = "all"  # or "main": only the main process gets SIGTERM, and it stops its children itself
    upstream: Upstream | None = None
    env_file: Mapping[str, str] = {}  # the variables of those files that `env` does not override
    # True: they are in `env` too, and so part of a revision. False or None (not declared): each start gets these.
    pin_env_file: bool | None = None
    env_file_source: EnvFileSource | None = None

    # Stored approvals hold a digest of every field. Leave a new field out at its default, so that they stay valid.
    substrate: ClassVar[str] = "process"
    capabilities: ClassVar[Capabilities] = Capabilities(
        sole_writer=True, replicas_max=1_000, stepped=True, hides_data=True
    )

    def identity(self, version: str, observed: ObservedService | None) -> Mapping[str, JsonValue]:  # noqa: ARG002
        fields = msgspec.structs.asdict(self)
        if self.stop_scope == "all":
            del fields["stop_scope"]
        if self.upstream is None:
            del fields["upstream"]
        del fields["env_file"], fields["env_file_source"], fields["scale_down_grace_s"]
        if self.pin_env_file is not False:  # stored approvals have the field only where it is declared as false
            del fields["pin_env_file"]
        return {"host": self.host, "spec": digest([fields, version])}

    @property
    def variables(self) -> Mapping[str, str]:
        """The environment variables that a process is started with."""
        return self.env if self.pin_env_file else {**self.env, **self.env_file}

    def scaling_advice(self) -> list[tuple[str, str]]:
        words = {word.rpartition("/")[2] for word in self.command}
        if self.stop_scope == "main" or "worker" not in words or words.isdisjoint(("celery", "rq")):
            return []
        return [("a scale-down sends SIGTERM to the processes that run its jobs", "set process.stop_scope: main")]

    def keys_with_secrets(self) -> list[str]:
        assignments = [f"{name}={value}" for name, value in self.env.items() if name not in self.env_file]
        return [key for key, words in (("env", assignments), ("command", self.command)) if has_named_secret(words)]

    def definition(self, version: str) -> str:
        """Return the digest of the version's command, working directory, environment and port.

        Probes and the stop grace are left out, so that an edit of only these fields applies to running replicas.
        """
        return _definition(tuple(self.command_of(version)), self.cwd, tuple(self.env.items()), self.port)

    def pinned_definition(self, version: str) -> str:
        """The definition that the same command and variables have under `pin_env_file: true`."""
        return _definition(tuple(self.command_of(version)), self.cwd, tuple(self.variables.items()), self.port)

    def with_host(self, host: str) -> Self:
        return msgspec.structs.replace(self, host=host)

    def command_of(self, version: str) -> tuple[str, ...]:
        """The version's own command if it has one, else the block's."""
        listed = self.versions.get(version)
        return listed.command if listed is not None and listed.command else self.command


@lru_cache(maxsize=16_384)  # every reconciler pass compares each replica's definition with the declared one
def _definition(command: tuple[str, ...], cwd: str, env: tuple[tuple[str, str], ...], port: int | None) -> str:
    return digest([command, cwd, dict(env), port])[:23]


class ScalingError(Record):
    """An error in a `scaling:` block, with its location. `field` is "" for the block as a whole."""

    field: str
    reason: str
    line: int
    file: str = ""


class Drift(StrEnum):
    """How an external change has become a service's desired value."""

    HELD = "held"  # until a person decides
    ADOPTED = "adopted"


class ValueOrigin(Record):
    """The origin of a value that is not from the files, such as `override O-3 of ada`, and its author."""

    words: str
    person: str = ""
    drift: Drift | None = None  # None for an override


class Service(Record):
    """One service as declared, override layer applied.

    `source` is the file and line that declares it, and where it is overridden.  `scaling_error` set means that its
    block is invalid: without `scaling` beside it the count is static; with one, the count is held under the last valid
    block.
    """

    name: str
    group: str = ""
    owner: str = ""  # the owning team and default approver
    mode: Mode = Mode.LIVE
    desired: DesiredState = DesiredState.RUNNING
    replicas: int = 1
    version: str = ""
    spec: SubstrateSpec | None = None  # its substrate block
    replicas_unmanaged: bool = False  # `replicas` is not enforced: omitted for an adopted workload, or delegated
    delegated_to: str = ""  # the external controller mode that its substrate block names
    scaling: ScalingBlock | None = None
    scaling_error: ScalingError | None = None
    removed_scaling: ScalingBlock | None = None  # the block that the last edit removed, unless by `scaling: null`
    source: str = ""
    depends_on: tuple[str, ...] = ()  # must be up before it is started or repaired
    match: tuple[tuple[tuple[str, str], ...], ...] = ()  # labels of events about it, see `domain.events.matching`
    watch: WatchBlock | None = None  # overrides the default watch settings
    rollout: RolloutBlock = RolloutBlock()
    follow: FollowBlock | None = None
    busy: BusyBlock | None = None
    invalid_labels: tuple[str, ...] = ()  # the problem of each
    unfollowed: Track | None = None  # the track that those keep it from following
    unit: UnitSpec | None = None  # its `unit:` block; derived records are in the fleet's catalogue
    # What follows is layered on at run time, never declared: see `domain.reconciliation.overrides`.
    override: str = ""  # id of the active override
    declared_replicas: int | None = None  # the count underneath an override or held drift
    declared_state: DesiredState | None = None  # likewise for `desired`
    count_origin: ValueOrigin | None = None  # origin of a pinned count, which takes precedence over autoscaling
    state_origin: ValueOrigin | None = None
    placed: bool = False  # its host comes from a stored placement, not the files
    held: str = ""  # describes held drift and the commands that resolve it
    paused: str = ""  # why nothing is proposed for it at all
    rolled_back: str = ""  # why the declared version is not deployed: it was rolled back from
    quarantined: str = ""  # why nothing deploys the declared version: it failed its watch
    aside: Mapping[str, str] = {}  # its quarantined versions, with reasons
    failed_revisions: tuple[Revision, ...] = ()  # the quarantined revisions of those versions

    @property
    def substrate(self) -> str:
        """The name of the service's substrate, or "" if an injected observer and actuator serve it."""
        return "" if self.spec is None else self.spec.substrate

    @property
    def process(self) -> ProcessSpec | None:
        """The service's substrate block if it runs as local processes. Only that substrate reads the block."""
        return self.spec if isinstance(self.spec, ProcessSpec) else None

    @property
    def application(self) -> str:
        """The service's Compose project, Swarm stack or namespace, or ""."""
        return str(getattr(self.spec, "application", ""))

    def quarantine_of(self, revision: Revision) -> str:
        """Why this revision is in quarantine, or ""."""
        reason = self.aside.get(revision.version, "")
        if not reason or not self.failed_revisions:
            return reason
        equivalents, spec = [revision], self.spec
        # Unpinning `env_file` changes the digest but not what runs, so it must not release a failed revision again.
        if isinstance(spec, ProcessSpec) and revision.definition == spec.definition(revision.version):
            equivalents.append(Revision(version=revision.version, definition=spec.pinned_definition(revision.version)))
        marked = any(each.matches(failed) for each in equivalents for failed in self.failed_revisions)
        return reason if marked else ""

    def with_spec(self, spec: SubstrateSpec) -> Service:
        """A copy with this substrate block."""
        return msgspec.structs.replace(self, spec=spec)

    @property
    def capabilities(self) -> Capabilities:
        return INJECTED if (spec := self.spec) is None else spec.capabilities

    @property
    def host(self) -> str | None:
        """See `SubstrateSpec.host`."""
        return None if (spec := self.spec) is None else spec.host

    @property
    def versions(self) -> Mapping[str, VersionSpec]:
        """See `SubstrateSpec.versions`."""
        return {} if (spec := self.spec) is None else spec.versions

    @property
    def controller_mode(self) -> str:
        """The writer of its replica count: `native` or an external autoscaler."""
        return self.delegated_to or ("native" if self.scaling is None else self.scaling.controller_mode)

    def with_controller_mode(self, mode: str) -> Service:
        """Return a copy with this controller mode, whose declared replica count is no longer enforced."""
        scaling = None if self.scaling is None else msgspec.structs.replace(self.scaling, controller_mode=mode)
        delegated_to = "" if mode == "native" else mode
        return msgspec.structs.replace(self, scaling=scaling, delegated_to=delegated_to, replicas_unmanaged=True)

    @property
    def count_as_found(self) -> bool:
        """Whether no file, override or autoscaler sets its replica count."""
        return self.replicas_unmanaged and self.count_origin is None and self.scaling is None

    @property
    def start_grace_s(self) -> float:
        """The time for a new replica to pass its declared health check; 0 if there is none."""
        health = HealthCheck() if self.process is None else self.process.health
        return 0.0 if health.kind is HealthKind.ALIVE else health.start_grace_s

    @property
    def lacks_health_check(self) -> bool:
        """Whether its declaration shows that it has no health check. On a platform, only an observation shows that."""
        return self.process is not None and self.process.health.kind is HealthKind.ALIVE

    @property
    def wanted(self) -> int:
        """The desired replica count, or 0 if the service should be stopped."""
        return self.replicas if self.desired is DesiredState.RUNNING else 0


class Selector(Record):
    """An entry of `discover:`.  `template` has the name prefix, group, mode and owner of the services that it adds.

    `settings` are further keys of their entries, which win over a workload's labels.
    """

    query: tuple[str, tuple[tuple[str, str], ...]]  # the source and its options
    template: Service
    file: str
    line: int
    settings: Mapping[str, JsonValue] = {}
    default_window_s: float = WINDOW_S  # of a watch, which a label may only lengthen


class InvalidEntry(Record):
    """The readable part of a rejected entry whose service is live and should run."""

    group: str
    problem: str


class FleetIndex:
    """Reverse lookups over a registry, so that work on one service does not scan the others."""

    def __init__(self, services: Mapping[str, Service]) -> None:
        self.dependants: dict[str, list[str]] = {}  # by dependency
        self.members: dict[str, list[str]] = {}  # by group
        self.unfollowed = {name: service.unfollowed for name, service in services.items() if service.unfollowed}
        self.watched = [name for name, service in services.items() if service.watch is not None]
        self.followers = [name for name, service in services.items() if service.follow is not None]
        for name, service in services.items():
            for dependency in service.depends_on:
                self.dependants.setdefault(dependency, []).append(name)
            if service.group:
                self.members.setdefault(service.group, []).append(name)


class Fleet(Record, dict=True):
    """All services of one configuration snapshot.

    If `error` is set, the registry is unusable and nothing may be reconciled. `problems` covers individually rejected
    entries, whose services are in `rejected` and are not acted on. Services in `unit_problems` violate the scaling
    contract, so their counts are pinned but they are otherwise managed.
    """

    services: Mapping[str, Service] = {}
    selectors: tuple[Selector, ...] = ()
    groups: Mapping[str, Mode | None] = {}
    min_healthy: Mapping[str, int] = {}  # by group: how many of its services must stay healthy
    problems: tuple[Problem, ...] = ()
    warnings: tuple[Problem, ...] = ()
    rejected: tuple[str, ...] = ()
    kept: tuple[str, ...] = ()  # entries that are invalid too, but whose last valid version is in force
    digest: str = ""
    error: str = ""
    outdated: bool = False  # newer files are invalid (see `problems`), and this is their last good content
    handovers: Mapping[str, str] = {}  # by service: the controller mode that replaces the declared one
    minimums: tuple[str, ...] = ()  # the ids of the overrides with which playbooks have raised minimums
    catalogue: Catalogue = Catalogue()  # the scaling contract of all elastic services
    unit_problems: Mapping[str, str] = {}  # contract violations by service
    contract: Declared = Declared()  # the part of the catalogue that the file declares
    invalid: Mapping[str, InvalidEntry] = {}  # those of `rejected` that should be managed

    @cached_property
    def index(self) -> FleetIndex:
        """The index of the fleet's services, built on first use."""
        return FleetIndex(self.services)

    def overlaid(self, changed: Mapping[str, Service], *, minimums: tuple[str, ...] = ()) -> Fleet:
        """Replace some services by others with the same group, dependencies, watch and follow. It shares the index."""
        fleet = msgspec.structs.replace(self, services={**self.services, **changed}, minimums=minimums or self.minimums)
        vars(fleet)["index"] = self.index
        return fleet


class ServiceStatus(StrEnum):
    UP = "up"
    DEGRADED = "degraded"
    DOWN = "down"
    UNKNOWN = "unknown"


class InstanceStatus(StrEnum):
    STARTING = "starting"
    UP = "up"
    DOWN = "down"
    UNKNOWN = "unknown"


class Inactive(StrEnum):
    """Why a replica is neither ready nor known to have failed. Its status is unknown."""

    COMPLETED = "completed"  # a declared job
    PRESUMED_JOB = "presumed_job"  # it exited with 0, and is configured like a job
    CREATED_JOB = "created_job"  # a declared job that has not been started
    STANDBY = "standby"
    STOPPED = "stopped"  # or paused, by a person
    STOPPING = "stopping"  # at a person's request, and within its timeout
    UNEXPLAINED_EXIT = "unexplained_exit"  # nothing shows whether it crashed or was stopped


class Presence(StrEnum):
    """Whether the service has been started, which distinguishes a start from a restart."""

    STARTED = "started"
    NEVER_STARTED = "never_started"
    NOT_SINCE_BOOT = "not_since_boot"
    STOPPED_BY_US = "stopped_by_us"
    STOPPED_BY_OTHER = "stopped_by_other"  # stopped externally; not a crash or kill


class ObservedInstance(Record, gc=False):  # 10,000 per pass, and never in a reference cycle
    """One slot. `key` is the outbox key of the action that started its instance, used to settle outcomes."""

    id: str  # opaque, and stable across a restart of the replica: a slot index, a container name
    status: InstanceStatus
    pid: int | None = None
    port: int | None = None
    version: str = ""
    started_at: Micros | None = None
    identity: str = ""  # distinguishes this instance from its replacements
    key: str = ""
    definition: str = ""  # digest of the definition that it was started by, where known; see `domain.releases.versions`
    detail: str = ""  # e.g. "exited with code 1", "exit unknown", "HTTP 503"
    output: str = ""  # the last line of the failed health check that `detail` reports, redacted
    unready: bool = False  # down only because it lost readiness while it kept running, as under overload
    incurable: bool = False  # not ready for a reason, given in `detail`, that a restart cannot cure
    check_unproven: bool = False  # down only by a health check that has never passed, and so may be wrong
    restart_due: str = ""  # why it has to restart although it may be up: a dependency that it follows has restarted
    # Where known: when the first and the last of its consecutive failed (if down) or passed probes began; 0 for none.
    probed: tuple[Micros, Micros] | None = None
    restarts: int = 0  # by the platform, after a crash
    crashes: int | None = None  # those of its `restarts` that followed no clean exit, where known
    crashed_after_s: float | None = None  # the median length of the last runs that crashed, where known
    start_grace_s: float = 0.0  # while it starts: how long the platform's own health check allows for that
    outdated: bool = False  # the platform is replacing it by a replica of its current template
    inactive: Inactive | None = None
    starting_since: Micros | None = None  # the start of its run or recovery, until it has been ready
    stopping: bool = False  # another tool has asked it to exit, whether or not it had failed before
    interrupted: bool = False  # an action has left it halfway
    recovering: bool = False  # its data, within a run that has been ready
    reports_recovery: bool = False  # its probe or its log says that it is recovering its data, also in a start
    start_period_s: float = 0.0  # the time for a start that its user has declared to the platform
    resumed: bool = False  # the plane has begun this run, after it copied the data for the release of a dependant
    unchecked: bool = False  # no health check of it is known, so it may be up as soon as it runs
    left_exited: bool = False  # it is no job, has exited, and is restarted only on request
    disconnected: bool = False  # down for a lost network, which says nothing about its revision
    node_lost: bool = False  # down only because its node is not ready, which says nothing about its revision
    lacks_data: bool = False  # down, and its next start would be without its data folder
    version_label: str = ""  # of its image
    ports: Mapping[int, int] | None = None  # as in `Listening`, if the port probe has an answer from this run
    unanswered: str = ""  # how a port that had answered keeps failing, although the replica counts as ready
    removal_rank: int | None = None  # where the platform has an order: a scale-down takes the lowest first
    # What follows is set by the plane, never by an observer: see `domain.busy` and `domain.availability.allowance`.
    busy: float | None = None  # the number of things that it has in progress; None if that is unknown
    busy_problem: str = ""  # why it is unknown, although the service has a reading
    cpu_percent: float | None = None  # measured only just before a scale-down without a reading
    quiet_until: Micros = 0  # it is stopped for a snapshot, which is no outage before then
    allowance_s: float = 0.0
    protected: bool = False  # only a person may have it stopped
    yields_to_fix: bool = False  # its allowance holds no deploy, since it was put back on data that has changed


class Listening(Record):
    """How a revision has answered the port probe. See `domain.watches.serving`."""

    revision: Revision
    ports: Mapping[int, int]  # those that it listens on, each with the status of `GET /`, or 0 without HTTP
    published: tuple[int, ...] = ()

    @property
    def awaited(self) -> tuple[int, ...]:
        """The ports of which a replacement replica must open at least one. If empty, any port will do."""
        return tuple(port for port in self.published if port in self.ports)


class RestorePoint(Record, gc=False):
    """The effect of a rollback to a revision. See `domain.releases.restoring`.

    One whose definition is a prefix of a running revision's stands for all others with that prefix that are not listed.
    """

    revision: Revision
    obstacle: str = ""  # why it cannot be made, with the next step
    note: str = ""  # what it restores besides the version, or leaves as it is
    is_futile: bool = False  # it would start what runs already, as `obstacle` explains


def probe_output(replicas: Iterable[ObservedInstance]) -> str:
    """Return the output of a failed health check, if such checks explain all of these replicas that are not up."""
    outputs = [each.output for each in replicas if each.status is not InstanceStatus.UP]
    return outputs[0] if outputs and all(outputs) else ""


class ObservedService(Record, gc=False):
    """An observation of one service, from a read that began at `observed_at`."""

    name: str
    observed_at: Micros
    source: str  # the observer's name
    status: ServiceStatus
    presence: Presence = Presence.STARTED
    ready: int = 0
    existing: int = 0  # instances that live
    stopping: int = 0  # replicas that a scale-down has removed, and that are still finishing their work
    total: int = 0  # wanted count: slots made, dead ones included
    version: str = ""  # of all that live; where there is no slot, the one that ran last, where known
    instances: tuple[ObservedInstance, ...] = ()
    stop_key: str = ""  # outbox key of the stop that emptied it, where known
    detail: str = ""
    since: Micros | None = None  # since when it has this status, where known
    writer: str = ""  # who last set its wanted count, version or stop, where known
    version_writer: str | None = None  # who last set its version, where that is known separately
    released_by: str = ""  # the other tool that last changed the definition of its replicas, where known
    synced_by: str = ""  # the GitOps controller that owns the workload, if one does
    uid: str = ""  # changes when the workload is deleted and created again under the same name
    created_at: Micros | None = None  # of the workload with that uid, where known
    generation: int | None = None  # rises with each change of the workload's specification
    precondition: str = ""  # opaque token for a conditional write, passed to the actuator in `ActuationCall.observed`
    template: str = ""  # digest of the definition of its replicas, where that is kept outside the registry
    action_key: str = ""  # outbox key of our last write, where the workload records it
    reverted: str = ""  # set if the substrate has undone its latest rollout, with the reason
    rolling_out: bool = False  # the substrate is replacing its replicas
    scalers: Mapping[str, str] | None = None  # external autoscalers that target it, by controller mode; None: unknown
    stopped_from: int | None = None  # its count before our stop, where the workload records it
    revisions: tuple[Revision, ...] = ()  # those that the substrate has stored, the last one started first
    recycling: tuple[Revision, ...] = ()  # those of them whose replicas have repeatedly exited with 0 after serving
    listened: tuple[Listening, ...] = ()  # the best answer of each that the port probe has seen
    deployable: tuple[Revision, ...] = ()  # what a deploy of their version would run now, where the substrate decides
    withheld: str = ""  # the declared definition that its last start left out
    ready_in_rollout: int | None = None  # the fewest replicas that stay ready while all are replaced, where known
    side_effects: Mapping[str, tuple[str, ...]] = {}  # by kind of action: what else it would lose or change
    unconfirmed: str = ""  # what a deploy might lose that the substrate cannot check, so that it requires approval
    missing: bool = False  # the substrate has answered, and has no such workload
    stepping: bool = False  # the plane is rolling it out, so its replicas are repaired one by one
    warning: str = ""  # a problem that its status does not show
    image: RunningImage | None = None  # always reported for a service that follows a registry
    # For such a service: the image that its own files name now, such as its Compose file, or "" if that is unknown.
    named_image: str = ""
    shell_variable: str = ""  # if that image has the default of a variable: how to make the files name the running tag
    reading_files: bool = False  # its Compose files are still being resolved
    application: str = ""  # identifies its Compose project or Swarm stack
    siblings: tuple[str, ...] = ()  # the selectors of the other workloads there that run its image
    unrun_jobs: tuple[str, ...] = ()  # in a set: those of the awaited jobs of other images that have yet to run
    job: bool = False  # it is meant to end
    released_with_other: bool = False  # the deploy of a service that awaits this job has brought its revision
    has_volume: bool = False  # its replicas can write to a volume or bind mount
    needs_volume: bool = False  # it depends on a workload that can, or names a database
    ephemeral: bool = False  # its platform removes it when it ends, or has done so after a crash at `since`
    restore_points: tuple[RestorePoint, ...] = ()  # the latest first, where the substrate checks them
    snapshots: tuple[str, ...] | None = None  # the ids of the stored copies of its data, where those are known
    lost_snapshots: tuple[str, ...] = ()  # the ids of the copies that something other than the plane has removed
    protection: Protection | None = None  # of its data in a deploy, as far as its configuration shows, where known
    rollout_paused: bool = False  # its template has not reached all replicas, and will not until a person resumes it
    pull_error: str = ""  # the remedy and the cause, if its latest rollout fails only because an image cannot be pulled
    busy_source: str = ""  # where the readings of its replicas' work come from; "" if it has none
    no_choice: str = ""  # why the plane cannot choose the replicas of a scale-down, although its platform allows that
    lost_data_at: Micros | None = None  # it seems to have started then without its data, as `warning` explains

    @property
    def follows_dependency(self) -> bool:
        """Whether replicas are due for a restart because a dependency has restarted, and none has failed otherwise."""
        own_failure = any(each.status is InstanceStatus.DOWN and not each.restart_due for each in self.instances)
        return not own_failure and any(each.restart_due for each in self.instances)
