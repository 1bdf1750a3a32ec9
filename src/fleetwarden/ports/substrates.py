"""The substrate seam: everything that the plane needs in order to manage one kind of workload.

A provider is built in or registered in the entry-point group `fleetwarden.substrates`.  Every command that reads
fleet.yml imports every provider, so a provider imports its client library no earlier than `open`.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Never, Protocol, runtime_checkable

from fleetwarden.domain.actions import OutboxRecord, Revision
from fleetwarden.domain.errors import FleetError, Retryable
from fleetwarden.domain.fleet import Fleet, ObservedService, Service
from fleetwarden.domain.reconciliation.recovery import Judgement
from fleetwarden.domain.registry.labels import LabelRequests
from fleetwarden.domain.registry.substrates import SubstrateParser
from fleetwarden.domain.releases.differences import RevisionSettings
from fleetwarden.domain.rollouts.snapshots import Listing, Snapshot
from fleetwarden.domain.specs.watch import WINDOW_S
from fleetwarden.ports.actuation import FleetActuator
from fleetwarden.ports.drain import DrainProvider
from fleetwarden.ports.evidence import EvidenceSource
from fleetwarden.ports.observation import FleetObserver
from fleetwarden.ports.system import Clock
from fleetwarden.ports.updates import ImageChange


class Advice(str):
    """A finding of `diagnose` that is only a warning."""

    __slots__ = ()

    @property
    def service(self) -> str:
        """The service that the advice is about: such advice begins with the service's name and a colon."""
        return self.partition(": ")[0]


class KeepAdvice(Advice):
    """How to keep the release that a service runs. It is not shown if that release has failed."""

    __slots__ = ()


class ApprovalAdvice(Advice):
    """Why every update of a service requires approval, whatever the policy allows."""

    __slots__ = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class SubstrateContext:
    """The plane that opens a substrate."""

    clock: Clock
    fleet_id: str  # stable across restarts
    host: str
    data_dir: Path
    store_url: str = field(default="", repr=False)  # to recognise the store among the workloads
    environment: Mapping[str, str]  # holds the substrate's own settings, such as DOCKER_HOST
    acting: bool  # FLEET_ACTUATOR names this substrate
    on_change: Callable[[str], None]  # call from any thread with a service's name when a replica may have failed
    drain_provider: DrainProvider | None = None  # from `set_drain_provider`
    watch_window_s: float = WINDOW_S  # the default of `watch.window_s`


class Substrate(Protocol):
    """An open substrate.  Calls come from several threads at once."""

    @property
    def observer(self) -> FleetObserver: ...

    @property
    def actuator(self) -> FleetActuator: ...

    @property
    def evidence(self) -> EvidenceSource | None: ...

    def judge(self, record: OutboxRecord, observed: ObservedService, /) -> Judgement:
        """Decide from an observation whether an action with an unknown outcome took effect.

        `fleetwarden.substrates.judge` implements the rules that all substrates share.
        """

    def unmanaged(self, known: Collection[str], /) -> Mapping[str, int]:
        """Count the live replicas that this fleet started for services not in `known`."""

    def close(self) -> None:
        """Release threads and connections.  Workloads keep running."""


class SubstrateProvider(SubstrateParser, Protocol):
    """Parses, checks and opens one substrate."""

    def check_count(self, service: Service, count: int, fleet: Fleet, /) -> None:
        """Raise Misconfigured if a manually requested replica count cannot work."""

    def diagnose(self, services: Sequence[Service], environment: Mapping[str, str], /) -> Sequence[str]:
        """For `doctor`: the problems that would keep a plane on this machine from managing these services."""

    def open(self, context: SubstrateContext, /) -> Substrate:
        """Build the substrate without contacting it: an outage is for the observer to report.

        Raises Misconfigured if it cannot work on this machine; the plane then warns and falls back to a dry run.
        """


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicaUsage:
    """The resource use of one running replica.  None means not measured."""

    cpu_percent: float | None = None  # 100 is one core
    ram_bytes: float | None = None
    cpu_request_percent: float | None = None  # the replica's resource requests, where the substrate has them
    ram_request_bytes: float | None = None
    cpu_limit_percent: float | None = None
    id: str = field(default="", compare=False)  # as observed; the console shows usage only for replicas that it names


@dataclass(frozen=True, slots=True, kw_only=True)
class Usage:
    """The resource use of a service, or the `problem` that prevents measuring it."""

    replicas: tuple[ReplicaUsage, ...] = ()
    at: int = 0  # the time of the oldest measurement, in microseconds since the epoch
    problem: str = ""


@runtime_checkable
class UsageSource(Protocol):
    """Optional part of a `Substrate`: supplies the built-in `cpu` and `ram` signals."""

    def usage(self, services: Sequence[Service], /) -> Mapping[str, Usage]:
        """Measure the services, by name.  A rate may need two calls before it has a value."""


@runtime_checkable
class ReplicaUsageSource(Protocol):
    """Optional part of a `UsageSource` whose rates span the time between two calls."""

    def replica_usage(self, services: Sequence[Service], /) -> Mapping[str, Usage]:
        """Measure services for the console, without shortening the interval that `usage` averages over."""


def _unsupported(*_: object) -> Never:
    raise Retryable("its substrate does not support this reading")


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicaEndpoint:
    """How to read the metrics page of one ready replica. Its functions are called from other threads."""

    id: str  # as observed
    run: str  # tells it from its replacements, whose counters begin anew
    ports: Callable[[], Sequence[int]]  # those that may serve the page, the likeliest first
    get: Callable[[int, str], bytes]  # the page at a port and path of this replica only; raises FleetError
    path: str = "/metrics"
    # For the reading of its work in progress:
    get_json: Callable[[int, str], bytes] = _unsupported  # like `get`
    run_command: Callable[[Sequence[str], float], bytes] = _unsupported  # its output within that many seconds
    has_process: Callable[[str, int], bool] = _unsupported  # given the host name and pid that a process reports


@runtime_checkable
class EndpointSource(Protocol):
    """Optional part of a `Substrate`: supplies the signal source `replicas`."""

    def endpoints(self, services: Sequence[Service], /) -> Mapping[str, Sequence[ReplicaEndpoint] | FleetError]:
        """Return each service's ready replicas, or the error that hides them. It is called every few seconds."""


@runtime_checkable
class ReplicaChooser(Protocol):
    """Optional part of an `EndpointSource` whose platform may not let it choose the replicas of a scale-down."""

    def why_no_choice(self, service: Service, /) -> str:
        """Return the cause and its remedy, or "" if it can choose. Raises FleetError."""


@runtime_checkable
class ImagePlanner(Protocol):
    """Optional part of a `Substrate` that pulls the updates of services which follow a registry."""

    def image_changes(self, verified: Service, released: Collection[Revision], /) -> Iterator[ImageChange]:
        """Yield the move of its tag and the removals of its old updates. Each is applied before the next is read.

        It is called once the latest release is fully ready, and again when that has passed its watch. `released` has
        the revisions that the service has run.

        Raises FleetError to be retried.
        """

    def expired_images(self, service: Service, /) -> Iterator[ImageChange]:
        """Yield the removals of images that it kept for any live service's rollbacks, and no longer needs.

        It is called often, so it must be quick when there is none. Raises FleetError.
        """


@runtime_checkable
class ChangeWatcher(Protocol):
    """Optional part of a `Substrate` that hears of changes, so that discovery is repeated less often without any."""

    def unchanged_s(self, source: str, options: Mapping[str, str], /) -> float:
        """For how long the workloads of a `Discoverer.discover` call have not changed, or 0 if that is unknown."""


@runtime_checkable
class PortProber(Protocol):
    """Optional part of a `Substrate` that can see how replicas answer on their ports."""

    def probe_ports(self, service: Service, /) -> bool:
        """Begin a probe unless one is recent. Return whether observations still lack its answer. This never waits."""


@runtime_checkable
class RevisionReader(Protocol):
    """Optional part of a `Substrate` that keeps what its revisions were started from."""

    def settings_of(self, service: Service, revisions: Collection[Revision], /) -> Mapping[Revision, RevisionSettings]:
        """Return the settings of those revisions that it still keeps. They are not masked. Raises FleetError."""


@runtime_checkable
class SnapshotKeeper(Protocol):
    """Optional part of a `Substrate` whose rollouts can copy data. Its calls may raise Retryable."""

    def keeps_snapshots(self, service: Service, /) -> bool: ...

    def snapshots(self, service: Service, /) -> Sequence[Snapshot]:
        """Return the service's snapshots, newest first."""

    def remove_snapshot(self, service: Service, snapshot: Snapshot, /) -> None: ...

    def take_snapshot(self, service: Service, snapshot: str, /) -> None:
        """Begin a copy with this id, without stopping the service. The list shows when it is complete or has failed."""

    def harmless_changes(self, service: Service, snapshot: str, /) -> tuple[str, ...] | None:
        """Compare the live data with a copy. This takes a bounded time, and never raises.

        Return the places that differ, if those are only logs and caches without a database, or other writers' files.
        Otherwise, or if that is unknown, return None.
        """

    def snapshot_files(self, service: Service, snapshot: Snapshot, path: str, /) -> Listing:
        """List a folder of a copy, by its absolute path in the service. Raises NotFound."""

    def export_snapshot(self, service: Service, snapshot: Snapshot, path: str, /) -> Iterator[bytes]:
        """Return a file or folder of a copy as a tar stream. Raises NotFound before the stream begins."""


@runtime_checkable
class ImageKeeper(Protocol):
    """A simpler `ImagePlanner`, whose changes for one service are recorded as one."""

    def tidy_images(self, verified: Sequence[Service], /) -> bool:
        """Move the tags of these services to the images that they run, and remove old updates. False to be retried."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Discovery:
    """Existing workloads as entries for `services:` in fleet.yml.

    A selector names each workload once, and recognises it afterwards by its id in `ids`, or else by its block.
    `origin` identifies the source if it differs between hosts, as a local engine does. `labels` has, by entry name,
    the labels or annotations that begin with `fleetwarden.` and are settings, without that prefix.
    """

    services: tuple[Mapping[str, object], ...] = ()
    notes: tuple[str, ...] = ()  # workloads that were skipped, with the reason
    ids: Mapping[str, str] = field(default_factory=dict)  # by entry name; unique within the origin
    origin: str = ""
    variables: Mapping[str, str] = field(default_factory=dict)  # for `.env`, so that a plane reaches the same source
    labels: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    images: Mapping[str, str] = field(default_factory=dict)  # by entry name: the reference that it runs
    requests: Mapping[str, LabelRequests] = field(default_factory=dict)  # by entry name
    dormant: Collection[str] = ()  # the names of entries that a selector keeps, and does not add
    all_selector: Mapping[str, str] | None = None  # the options of a selector for all workloads, which `init` writes
    machine: str = ""  # differs between two machines that report the same origin; it may change at a reboot


@runtime_checkable
class Discoverer(Protocol):
    """Optional part of a `SubstrateProvider`: serves `discover` and `init --from`."""

    @property
    def discovers(self) -> Collection[str]:
        """The names accepted on the command line."""

    def discover(self, name: str, environment: Mapping[str, str], options: Mapping[str, str], /) -> Discovery:
        """List workloads without changing any.

        `options` holds the flags that were given, out of `endpoint`, `context`, `namespace` and `selector`.  Raises
        Misconfigured for one that does not apply.
        """
