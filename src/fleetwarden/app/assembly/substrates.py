"""Builds a plane's observers and actuators from the settings.

A selected substrate that cannot work on this machine falls back to a dry run, and `status` shows the reason for as long
as the plane runs.
"""

import os
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial

import structlog

from fleetwarden.adapters.deadlines import DeadlineEvidence
from fleetwarden.app.plugins.injection import injected
from fleetwarden.app.plugins.substrates import providers
from fleetwarden.app.settings import Settings
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.errors import Misconfigured, Retryable
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.releases.differences import RevisionSettings
from fleetwarden.ports.actuation import FleetActuator, Stepper
from fleetwarden.ports.evidence import EvidenceSource, LogReader
from fleetwarden.ports.substrates import (
    ChangeWatcher,
    EndpointSource,
    ImageKeeper,
    ImagePlanner,
    PortProber,
    RevisionReader,
    SnapshotKeeper,
    Substrate,
    SubstrateContext,
    UsageSource,
)
from fleetwarden.ports.system import Clock
from fleetwarden.ports.updates import ImageChange
from fleetwarden.ports.workload_events import EventRecorder

log = structlog.get_logger(__name__)


class Substrates:
    """Opens every substrate that the configuration can use.

    `on_change` is called with a service's name when a replica may have failed.
    `actuators` holds only substrates that may act; `fallbacks` says why others do not.
    """

    def __init__(self, settings: Settings, clock: Clock, fleet_id: str, on_change: Callable[[str], None]) -> None:
        self.fallbacks: list[str] = []
        self._open: dict[str, Substrate] = {}
        self.actuators: dict[str, FleetActuator] = {}
        for name, provider in providers(self.fallbacks.append).items():
            if settings.generated and not (name in settings.fleet_actuator or hasattr(provider, "opt_in_sources")):
                continue
            context = SubstrateContext(
                clock=clock,
                fleet_id=fleet_id,
                host=settings.fleet_host,
                data_dir=settings.fleet_data_dir,
                store_url=settings.store_url,
                environment={**os.environ, **settings.client_variables},
                acting=name in settings.fleet_actuator,
                on_change=on_change,
                drain_provider=injected().drain_provider,
                watch_window_s=settings.deploy_watch_window,
            )
            try:
                self._open[name] = provider.open(context)
            except Misconfigured as error:
                log.error("substrate unavailable", substrate=name, reason=str(error))
                if context.acting:
                    self.fallbacks.append(
                        f"the {name} substrate is unavailable, so nothing acts on it (dry run): {error}"
                    )
                continue
            if context.acting:
                self.actuators[name] = self._open[name].actuator
        self.observers = tuple(substrate.observer for substrate in self._open.values())
        self.evidence = tuple(substrate.evidence for substrate in self._open.values())
        self.usage = {name: substrate for name, substrate in self._open.items() if isinstance(substrate, UsageSource)}
        self.endpoints = {name: each for name, each in self._open.items() if isinstance(each, EndpointSource)}
        acting = {name: self._open[name] for name in self.actuators}
        self.recorders = {name: each for name, each in acting.items() if isinstance(each, EventRecorder)}
        self.steppers: dict[str, Stepper] = {
            name: stepper for name in self.actuators if (stepper := getattr(self._open[name], "stepper", None))
        }
        self.judges = {name: substrate.judge for name, substrate in self._open.items()}

    def unmanaged(self, known: Collection[str]) -> Mapping[str, int]:
        """Count the live replicas of services that are no longer in the registry."""
        return {name: count for substrate in self._open.values() for name, count in substrate.unmanaged(known).items()}

    def unchanged_s(self, source: str, options: Mapping[str, str]) -> float:
        """See `ChangeWatcher`."""
        watchers = (each for each in self._open.values() if isinstance(each, ChangeWatcher))
        return max((each.unchanged_s(source, options) for each in watchers), default=0.0)

    def image_changes(self, verified: Service, released: Collection[Revision]) -> Iterator[ImageChange]:
        """See `ImagePlanner`. Only substrates that may act are asked."""
        substrate: object = self._open[verified.substrate] if verified.substrate in self.actuators else None
        if isinstance(substrate, ImagePlanner):
            yield from substrate.image_changes(verified, released)
        elif isinstance(substrate, ImageKeeper):
            yield ImageChange("move its tag and remove its old images", partial(_tidy, substrate, verified))

    def probe_ports(self, service: Service) -> bool:
        """See `PortProber`."""
        substrate: object = self._open[service.substrate] if service.substrate in self.actuators else None
        return isinstance(substrate, PortProber) and substrate.probe_ports(service)

    def snapshot_keeper(self, service: Service) -> SnapshotKeeper | None:
        substrate: object = self._open[service.substrate] if service.substrate in self.actuators else None
        return substrate if isinstance(substrate, SnapshotKeeper) and substrate.keeps_snapshots(service) else None

    def settings_of(self, service: Service, revisions: Collection[Revision]) -> Mapping[Revision, RevisionSettings]:
        """See `RevisionReader`."""
        substrate: object = self._open.get(service.substrate)
        return substrate.settings_of(service, revisions) if isinstance(substrate, RevisionReader) else {}

    def log_reader(self, service: Service) -> LogReader | None:
        substrate: object = self._open.get(service.substrate)
        return substrate if isinstance(substrate, LogReader) else None

    def expired_images(self, service: Service) -> Iterator[ImageChange]:
        substrate: object = self._open[service.substrate] if service.substrate in self.actuators else None
        if isinstance(substrate, ImagePlanner):
            yield from substrate.expired_images(service)

    def close(self) -> None:
        for substrate in self._open.values():
            substrate.close()


def _tidy(keeper: ImageKeeper, verified: Service) -> None:
    if not keeper.tidy_images([verified]):
        raise Retryable("its substrate has not finished")


def evidence_of(parts: Iterable[object], clock: Clock | None, bound_s: float = 1.0) -> dict[str, EvidenceSource]:
    """Return the parts that are evidence sources, by substrate. If `clock` is given, they time out after `bound_s`."""
    found = [part for part in parts if isinstance(part, EvidenceSource)]
    return {each.substrate: each if clock is None else DeadlineEvidence(clock, each, bound_s=bound_s) for each in found}
