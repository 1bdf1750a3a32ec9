"""Placement of host-bound services when several planes share a fleet.

Without a declared host, the first plane to start the service claims it, in the transaction that authorises the action.
Until then every plane treats it as local so that the leader can start it; only one claim succeeds. A service running on
its declared host is recorded too, so it stays there if `host:` is removed.

A declared host wins, unless another host still reports the service's processes, since the move would start a second
copy. There is no automatic failover, because an unresponsive host may still be running the service.
"""

import math
from collections.abc import Mapping
from itertools import count

import msgspec

from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.stores import Store, Tx


class PlacedConfiguration:
    """A configuration source in which every host-bound service has its host.

    `host` is this plane's. A host that has published nothing for `max_age_s` no longer keeps a service from moving.
    """

    def __init__(self, source: ConfigurationSource, store: Store, *, host: str, max_age_s: float = math.inf) -> None:
        self._max_age_s = max_age_s
        self._source = source
        self._store = store
        self._host = host
        self._placed: Mapping[str, str] = {}
        self._reads, self._newest = count(1), 0
        self._known: tuple[Configuration, Mapping[str, str], Configuration] | None = None

    def current(self) -> Configuration:
        """See ConfigurationSource.  Reads no store: placements are those that `learn` last read."""
        declared, placed, known = self._source.current(), self._placed, self._known
        if known is None or known[0] is not declared or known[1] is not placed:
            fleet, last_good = (
                self._with_hosts(registry, placed) for registry in (declared.fleet, declared.last_good_fleet)
            )
            resolved = msgspec.structs.replace(declared, fleet=fleet, last_good_fleet=last_good)
            known = self._known = (declared, placed, resolved)
        return known[2]

    def _with_hosts(self, fleet: Fleet, placed: Mapping[str, str]) -> Fleet:
        services = {name: self._with_host(service, placed) for name, service in fleet.services.items()}
        return msgspec.structs.replace(fleet, services=services)

    def _with_host(self, service: Service, placed: Mapping[str, str]) -> Service:
        if service.spec is None or not (service.host == "" or _is_moving(service, placed)):
            return service
        spec = service.spec.with_host(placed.get(service.name, self._host))
        return msgspec.structs.replace(service.with_spec(spec), placed=service.name in placed)

    def refresh(self) -> bool:
        """See ConfigurationSource; placements count as part of the snapshot.  Raises StoreUnavailable."""
        changed = self._source.refresh()
        return self.learn() or changed

    def freeze_file(self) -> str:
        return self._source.freeze_file()

    def learn(self) -> bool:
        """Read the placements; returns whether they changed.  Raises StoreUnavailable."""
        number = next(self._reads)
        placed = self._store.read(self._binding_placements)
        if number < self._newest:  # another thread has applied a later read
            return False
        self._newest = number
        if placed == self._placed:
            return False
        self._placed = placed
        return True

    def _binding_placements(self, tx: Tx) -> Mapping[str, str]:
        """Return the placements, without those of the services that are free to move to their declared host."""
        placed = tx.placements.all()
        if not (moving := self._moving(placed)):
            return placed
        current = (
            (host, name)
            for (host, name), seen in tx.hosts.seen(besides="").items()
            if seen.existing and tx.now() - seen.observed_at <= self._max_age_s * SECOND
        )
        free = moving.keys() - {name for host, name in current if placed.get(name) == host}
        return {name: host for name, host in placed.items() if name not in free}

    def _moving(self, placed: Mapping[str, str]) -> dict[str, Service]:
        services = self._source.current().last_good_fleet.services
        return {name: services[name] for name in placed if name in services and _is_moving(services[name], placed)}

    def warnings(self) -> list[str]:
        """Name each service that has to stop before it can move."""
        placed = self._placed
        return [
            f"{name} is declared for host {service.host}, but stays on {placed[name]} while it runs there: "
            "to move it, set desired: stopped until it has stopped"
            for name, service in self._moving(placed).items()
        ]

    def is_here(self, service: Service) -> bool:
        """Whether the service is placed on this host or is not host-bound."""
        return service.host in (None, "", self._host)

    def runs_here(self, tx: Tx, name: str) -> None:
        """Record that a service has processes on this host.  Only a declared host takes it from another one."""
        declared = self._source.current().last_good_fleet.services.get(name)
        if declared is None or declared.host is None or self._placed.get(name) == self._host:
            return
        if declared.host == self._host:
            tx.placements.move(name, self._host)
        elif not declared.host:
            tx.placements.claim(name, self._host)

    def claim(self, tx: Tx, request: ActionRequest) -> str | None:
        """Claim the request's placement in its authorising transaction. Return the reason on failure."""
        declared = self._source.current().last_good_fleet.services.get(request.target)
        host = str(request.identity.get("host", ""))
        if request.dry_run or not host or declared is None or declared.host != "":
            return None
        owner = tx.placements.claim(request.target, host)
        return None if owner == host else f"{request.target} belongs to host {owner} now"


def _is_moving(declared: Service, placed: Mapping[str, str]) -> bool:
    """Whether it was started on another host than its declared one. An adopted workload only gets another manager."""
    is_elsewhere = bool(declared.host) and placed.get(declared.name, declared.host) != declared.host
    return is_elsewhere and not declared.capabilities.adopts
