"""What a host's plane sees, published for the planes of other hosts, and what those have published, read back.

Every plane looks at its own host, whether it leads or stands by, and dates what it publishes with the store's time at
which the look began.  Nothing is invented: what was not seen is not published, and what was published is as old as it
says.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

import structlog

from fleetwarden.controllers.cluster.placement import PlacedConfiguration
from fleetwarden.controllers.observation.collector import Observation, ObservationCollector
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.ports.stores import Store, Tx

__all__ = ["CADENCE", "Publisher", "published_elsewhere"]

log = structlog.get_logger(__name__)
CADENCE = "host_observer"
LEADER = "fleet_reconciler"


def published_elsewhere(host: str) -> Callable[[Tx, Sequence[Service]], Mapping[str, ObservedService]]:
    """Observations of services on other hosts, as published by the planes of those hosts."""

    def read(tx: Tx, services: Sequence[Service]) -> Mapping[str, ObservedService]:
        owners = {one.name: one.host for one in services if one.host is not None}
        if all(owner in ("", host) for owner in owners.values()):
            return {}
        known = tx.hosts.seen(besides=host)
        return {name: known[owner, name] for name, owner in owners.items() if (owner, name) in known}

    return read


class Publisher:
    """Looks at the whole fleet as this plane can, and publishes what is on its host.

    `looked` hears of each look (health rests on it).
    """

    def __init__(
        self,
        store: Store,
        configuration: PlacedConfiguration,
        sightings: ObservationCollector,
        wakes: Wakeups,
        looked: Callable[[Sequence[Service], Observation], None],
        *,
        host: str,
        holder: str,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._sightings = sightings
        self._wakes = wakes
        self._looked = looked
        self._host = host
        self._holder = holder

    def run(self) -> bool:
        """One look; returns whether it published anything new but dates.  Raises StoreUnavailable."""
        self._configuration.learn()
        configuration = self._configuration.current()
        services = list(configuration.last_good_fleet.services.values())
        look = self._sightings.look(services)
        self._looked(services, look)
        own = {one.name: look.seen[one.name] for one in services if one.host == self._host and one.name in look.seen}
        changed = self._store.transact("publish", lambda tx: self._publish(tx, look, own))
        if changed is None:
            log.info("a later look is published already", host=self._host)
        return bool(changed)

    def _publish(self, tx: Tx, look: Observation, own: Mapping[str, ObservedService]) -> bool | None:
        for name, one in sorted(own.items()):  # in one order, as two planes of a host may lock the same rows
            if one.existing:
                self._configuration.runs_here(tx, name)
        changed = tx.hosts.publish(self._host, self._holder, look.at, own)
        if changed:
            tx.after_commit(self._wakes.waker(LEADER))
        return changed
