"""Planes on different hosts: each sees and changes only the processes of its own, and hears of others by the store.

The history keeps one substrate for all processes, and this module knows on which host each service really is.  On any
other host the service looks as if it had never been started, as it does to the real observer.
"""

from __future__ import annotations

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
from tests.simulation.weather import HOSTS

if TYPE_CHECKING:
    from tests.simulation.history import History
    from tests.simulation.plane import SimPlane

__all__ = ["HostOf", "Hosts", "LocalProcesses"]

LOOK_EVERY_S = 10.0
UNPIN_CHANCE = 0.15
LOST_RINGS = 0.2


class Hosts:
    """`busy`: whether this history has hosts.  `where`: the host on which a service's processes really are."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._rng = Random(history.plan.seed ^ 0x4057)
        self.busy = history.plan.hosts
        plan = history.plan
        running = [one for one, count in zip(plan.services, plan.started, strict=True) if count]
        self.where = {one.name: one.process.host for one in running if one.process is not None}
        self.declared = {one.name: one.process.host for one in plan.services if one.process is not None}
        self.reported: set[str] = set()  # services that their host has published as running

    def vacant(self) -> str:
        """The host of the next plane: the one with the fewest.  Of three planes two share a host."""
        taken = [one.host for one in self._history.planes]
        return min(HOSTS, key=taken.count) if self.busy else ""

    def silence_s(self) -> float:
        """How long it takes until a killed plane is replaced: at times longer than leases and authorisations live."""
        return self._rng.choice((0.0, 0.0, 20.0, 70.0)) if self.busy else 0.0

    def ring(self, caller: SimPlane, name: str) -> None:
        """A wake-up reaches the other planes, or is lost."""
        for plane in self._history.planes:
            if plane is not caller and self._rng.random() >= LOST_RINGS:
                plane.wakes.heard(name)

    def act(self) -> bool:
        """Perhaps a person takes `host:` off a service that is known to run; returns whether."""
        files = self._history.files
        if not self.busy or self._rng.random() >= UNPIN_CHANCE or not self.reported or files.current().fleet.error:
            return False
        service = files.current().fleet.services[self._rng.choice(sorted(self.reported))]
        assert service.process is not None
        unpinned = msgspec.structs.replace(service.process, host="")
        files.declare_service(msgspec.structs.replace(service, process=unpinned))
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
        mine = [one for one in services if self.serves(one)]
        seen = self._all.observe(mine, at)
        absent = [one for one in mine if self._history.hosts.where.get(one.name, self._host) != self._host]
        return {**seen, **self._none.observe(absent, at)}

    def refusal(self, request: ActionRequest, service: Service) -> str | None:
        return self._all.refusal(request, service) if self.serves(service) else "wrong_host"

    def actuate(self, call: ActuationCall) -> Outcome:
        self._history.hosts.where.setdefault(call.request.target, self._host)
        return self._all.actuate(call)


class HostOf:
    """What one plane has because there are other hosts, put together as the product does it."""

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
            plane.store, self.files, plane.sightings, plane.wakes, lambda *_: None, host=plane.host, holder=plane.name
        )

        def publish(_: object) -> None:
            publisher.run()
            hosts, seen = plane.history.hosts, plane.history.engine.read(lambda tx: tx.hosts.seen(besides=""))
            hosts.reported |= {name for (_, name), one in seen.items() if one.existing}

        return [Subscription(name=HOST_OBSERVER, interval_s=LOOK_EVERY_S, run=publish, leased=False)]

    def connect(self) -> None:
        """Ring the other planes, and listen to them."""
        plane = self._plane
        names = [one.name for one in plane.subscriptions]
        plane.wakes.connect(lambda name: plane.history.hosts.ring(plane, name), {LEADER: (HOST_OBSERVER,)}, names)
