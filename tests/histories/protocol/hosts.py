"""Planes on different hosts: each observes and changes only its own processes.

The history has one substrate for all processes, and this module tracks each service's real host. On any other host the
service appears never started, as it does to the real observer.
"""

from collections.abc import Mapping, Sequence
from random import Random
from typing import TYPE_CHECKING, Any

import msgspec

from fleetwarden.controllers.cluster.placement import PlacedConfiguration
from fleetwarden.controllers.cluster.publisher import CADENCE as HOST_OBSERVER
from fleetwarden.controllers.cluster.publisher import LEADER, Publisher
from fleetwarden.controllers.runtime.heartbeat import Heartbeat
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.domain.actions import ActionRequest, Outcome
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import Micros
from fleetwarden.ports.actuation import ActuationCall
from fleetwarden.testing import FakeSubstrate
from tests.histories.protocol.features import HOSTS

if TYPE_CHECKING:
    from tests.histories.protocol.history import History
    from tests.histories.protocol.plane import SimPlane

__all__ = ["HostParts", "Hosts", "LocalProcesses"]

POLL_S = 10.0
UNPIN_CHANCE = 0.15
LOST_RINGS = 0.2


class Hosts:
    """`busy`: whether this history has hosts.  `where`: the host on which a service's processes really are."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._rng = Random(history.plan.seed ^ 0x4057)
        self.busy = history.plan.hosts
        plan = history.plan
        running = [entry for entry, count in zip(plan.services, plan.started, strict=True) if count]
        self.where = {entry.name: entry.process.host for entry in running if entry.process is not None}
        self.declared = {service.name: service.process.host for service in plan.services if service.process is not None}
        self.reported: set[str] = set()  # services that their host has published as running

    def vacant(self) -> str:
        """The host with the fewest planes. Of three planes, two share a host."""
        taken = [plane.host for plane in self._history.planes]
        return min(HOSTS, key=taken.count) if self.busy else ""

    def silence_s(self) -> float:
        """The delay before a killed plane is replaced, sometimes longer than leases and authorisations last."""
        return self._rng.choice((0.0, 0.0, 20.0, 70.0)) if self.busy else 0.0

    def ring(self, caller: SimPlane, name: str) -> None:
        """Deliver a wake-up to the other planes, or lose it."""
        for plane in self._history.planes:
            if plane is not caller and self._rng.random() >= LOST_RINGS:
                plane.wakes.heard(name)

    def act(self) -> bool:
        """Maybe remove `host:` from a running service; return whether it was removed."""
        files = self._history.files
        if not self.busy or self._rng.random() >= UNPIN_CHANCE or not self.reported or files.current().fleet.error:
            return False
        service = files.current().fleet.services[self._rng.choice(sorted(self.reported))]
        assert service.process is not None
        unpinned = msgspec.structs.replace(service.process, host="")
        files.declare_service(msgspec.structs.replace(service, spec=unpinned))
        self._history.journal.line(f"{service.name} has no declared host from here on")
        self._history.wake()
        return True


class LocalProcesses:
    """Observer and actuator of one host's processes."""

    def __init__(self, history: History, host: str) -> None:
        self._history, self._host = history, host
        self._all = history.substrates["process"]
        self._none = FakeSubstrate(history.clock, "process")

    def __getattr__(self, name: str) -> Any:
        return getattr(self._all, name)

    def serves(self, service: Service) -> bool:
        return service.process is not None and service.process.host in ("", self._host)

    def observe(self, services: Sequence[Service], at: Micros) -> Mapping[str, ObservedService]:
        mine = [service for service in services if self.serves(service)]
        seen = self._all.observe(mine, at)
        absent = [service for service in mine if self._history.hosts.where.get(service.name, self._host) != self._host]
        return {**seen, **self._none.observe(absent, at)}

    def refusal(self, request: ActionRequest, service: Service) -> str | None:
        return self._all.refusal(request, service) if self.serves(service) else "wrong_host"

    def actuate(self, call: ActuationCall) -> Outcome:
        self._history.hosts.where.setdefault(call.request.target, self._host)
        return self._all.actuate(call)


class HostParts:
    """One plane's multi-host components, wired as in the product."""

    def __init__(self, plane: SimPlane) -> None:
        self._plane, history = plane, plane.history
        self.files = PlacedConfiguration(history.files, plane.store, host=plane.host)
        self.processes: Any = LocalProcesses(history, plane.host)
        self.heartbeat = Heartbeat(plane.store, plane.wakes, holder=plane.name, ttl_s=history.plan.lease_ttl_s)
        self.files._placed = history.engine.read(lambda tx: tx.placements.all())
        plane.store._at_once("host", lambda tx: tx.hosts.register(plane.host, plane.host, plane.name))
        history.journal.event("on_host", plane=plane.name, host=plane.host)

    def subscriptions(self) -> list[Subscription]:
        plane = self._plane
        publisher = Publisher(
            plane.store,
            self.files,
            plane.observations,
            plane.wakes,
            lambda *_: None,
            host=plane.host,
            holder=plane.name,
        )

        def publish(_: object) -> None:
            publisher.run()
            hosts, seen = plane.history.hosts, plane.history.engine.read(lambda tx: tx.hosts.seen(besides=""))
            hosts.reported |= {name for (_, name), entry in seen.items() if entry.existing}

        return [Subscription(name=HOST_OBSERVER, interval_s=POLL_S, run=publish, leased=False)]

    def connect(self) -> None:
        """Connect the wake-ups of this plane with the others."""
        plane = self._plane
        names = [subscription.name for subscription in plane.subscriptions]
        plane.wakes.connect(lambda name: plane.history.hosts.ring(plane, name), {LEADER: (HOST_OBSERVER,)}, names)
