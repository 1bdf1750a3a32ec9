"""Shares observations between planes on different hosts.

Every plane, leader or standby, observes its own host and publishes the result with the store's time at the start of the
observation. Unobserved services are not published.
"""

import math
from collections.abc import Callable, Mapping, Sequence

import structlog

from fleetwarden.controllers.cluster.placement import PlacedConfiguration
from fleetwarden.controllers.observation.collector import Observation, ObservationCollector
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state.hosts import publish_profile
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.hosts import HostProfile
from fleetwarden.domain.identifiers import digest
from fleetwarden.domain.registry.catalog import key_of
from fleetwarden.domain.secrets.redaction import redact
from fleetwarden.domain.sentences import clipped
from fleetwarden.ports.stores import Store, Tx

log = structlog.get_logger(__name__)
CADENCE = "host_observer"
LEADER = "fleet_reconciler"
PROBLEM_MAX = 500


def published_elsewhere(host: str) -> Callable[[Tx, Sequence[Service]], Mapping[str, ObservedService]]:
    """Return a reader of the observations that other hosts' planes publish for their services."""

    def read(tx: Tx, services: Sequence[Service]) -> Mapping[str, ObservedService]:
        owners = {service.name: service.host for service in services if service.host is not None}
        if all(owner in ("", host) for owner in owners.values()):
            return {}
        known = tx.hosts.seen(besides=host)
        return {name: known[owner, name] for name, owner in owners.items() if (owner, name) in known}

    return read


class Publisher:
    """Observes the fleet and publishes this host's services. `looked` receives each observation, for health.

    Within `fleet_every_s` of observing the whole fleet, or with `host_only`, a pass observes only this host's services.
    `url` and `update_first` are settings for the host's profile.
    """

    def __init__(
        self,
        store: Store,
        configuration: PlacedConfiguration,
        observations: ObservationCollector,
        wakes: Wakeups,
        looked: Callable[[Sequence[Service], Observation], None],
        *,
        host: str,
        holder: str,
        monotonic: Callable[[], float] = float,
        fleet_every_s: float = 0.0,
        url: str = "",
        update_first: str = "",
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._wakes = wakes
        self._looked = looked
        self._host = host
        self._holder = holder
        self._monotonic = monotonic
        self._fleet_every_s = fleet_every_s
        self._fleet_at = -math.inf
        self._url = url
        self._update_first = update_first

    def run(self, *, host_only: bool = False) -> bool:
        """Observe and publish. Return whether anything but timestamps changed. Raises StoreUnavailable."""
        self._configuration.learn()
        configuration = self._configuration.current()
        services = list(configuration.last_good_fleet.services.values())
        now = self._monotonic()
        if not host_only and now - self._fleet_at >= self._fleet_every_s:
            observation = self._observations.observe(services)
            self._looked(services, observation)
            self._fleet_at = now
        elif (services := [service for service in services if service.host == self._host]) or host_only:
            observation = self._observations.observe(services)
        else:
            return False
        own = {
            service.name: observation.seen[service.name]
            for service in services
            if service.host == self._host and service.name in observation.seen
        }
        changed = self._store.transact("publish", lambda tx: self._publish(tx, observation, own))
        if changed is None:
            log.info("a newer observation is already published", host=self._host)
        return bool(changed)

    def _host_profile(self, observation: Observation) -> HostProfile:
        configuration = self._configuration.current()
        selectors = configuration.last_good_fleet.selectors
        return HostProfile(
            selectors=digest([(key_of(each), each.template.mode, each.settings) for each in selectors]),
            policy=configuration.policy.digest,
            update_first=self._update_first,
            url=self._url,
            problem=clipped(redact("; ".join(observation.failed.values())), PROBLEM_MAX),
        )

    def _publish(self, tx: Tx, observation: Observation, own: Mapping[str, ObservedService]) -> bool | None:
        for name, observed in sorted(own.items()):  # consistent lock order between two planes on one host
            if observed.existing:
                self._configuration.runs_here(tx, name)
        changed = tx.hosts.publish(self._host, self._holder, observation.at, own)
        if changed is not None:
            publish_profile(tx, self._host, self._host_profile(observation))
        if changed:
            tx.after_commit(self._wakes.waker(LEADER))
        return changed
