"""The interface between a plane and its components: the context they are built from, and their lifecycle."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from fleetwarden.app.settings import Settings
from fleetwarden.controllers.admission.gate import Gate
from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.reconciler.backoff import ProposalFilter
from fleetwarden.controllers.reconciler.controller import Reconciler
from fleetwarden.controllers.reconciler.trigger import ReconcileTrigger
from fleetwarden.controllers.runtime.readiness import Readiness
from fleetwarden.controllers.runtime.scheduler import Subscription, TickState
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.runtime.worker import Handler
from fleetwarden.domain.actions import ActionRequest, LeaseFence, Revision
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.health import FleetHealthEvidence
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.signals import ScalingSignalProvider
from fleetwarden.ports.stores import Store
from fleetwarden.ports.substrates import SnapshotKeeper
from fleetwarden.ports.system import Clock, IdSource, Notifier
from fleetwarden.ports.updates import ImageChange


@dataclass(frozen=True, slots=True, kw_only=True)
class ComponentContext:
    """The shared parts of a plane, complete before any component is built."""

    settings: Settings
    clock: Clock
    ids: IdSource
    store: Store
    configuration: ConfigurationSource
    observations: ObservationCollector
    is_answering: Callable[[Service], bool]  # see `RemoteObserver`
    captures: CaptureCollector
    readiness: Readiness
    health: Callable[[], FleetHealthEvidence]
    passes: Callable[[], Mapping[str, TickState]]
    stopped_services: Callable[[], Sequence[str]]  # see `RolloutController.stopped_services`
    gate: Gate
    deferrals: ProposalFilter
    wakes: Wakeups
    provider: ScalingSignalProvider
    is_prometheus_down: Callable[[], bool]
    push: ReconcileTrigger
    notifier: Notifier
    acting: frozenset[str]  # the substrates that really act
    holder: str
    reconciler: Reconciler
    by_hand: bool  # the caller runs the passes, on its own thread
    reconciler_lease: Callable[[], LeaseFence | None]  # for use within a pass
    refusal: Callable[[ActionRequest, Service], str | None]  # why no actuator here can execute a request
    image_changes: Callable[[Service, Collection[Revision]], Iterator[ImageChange]]  # see `ImagePlanner`
    expired_images: Callable[[Service], Iterator[ImageChange]]
    harmless_changes: Callable[[Service, str], tuple[str, ...] | None]
    probe_ports: Callable[[Service], bool]
    snapshot_keeper: Callable[[Service], SnapshotKeeper | None]


class Component:
    """A feature of the plane.  It overrides the hooks that it needs."""

    def subscriptions(self) -> Sequence[Subscription]:
        """Return its periodic passes."""
        return ()

    def handlers(self) -> Mapping[str, Handler]:
        """Return its work queue handlers, by kind of work."""
        return {}

    def warnings(self) -> Sequence[str]:
        """Return its lines for `status`."""
        return ()

    def refresh(self) -> None:
        """Reload the component's configuration file."""

    def close(self, *, wait: bool) -> None:
        """Release its threads; with `wait`, after the work in flight."""
