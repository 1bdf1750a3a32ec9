"""Observe-only mode: with the reconciler off, observe services and execute approved actions.

Observations feed status and health, and playbook requests run once approved. Nothing is proposed here. With several
planes, each already observes its own host and the lease holder turns grants into work, exactly once per grant.
"""

from collections.abc import Callable, Sequence

from fleetwarden.controllers.observation.collector import Observation, ObservationCollector
from fleetwarden.controllers.reconciler.controller import Reconciler
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.fleet import Service
from fleetwarden.ports.configuration import ConfigurationSource

OBSERVATION = "observation"
GRANTS = "grants"
GRANTS_EVERY_S = 1.0


class ObserveOnlyMode:
    """Runs observe-only mode. `looked` receives each observation; `pausing` says whether new actions must wait."""

    def __init__(
        self,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        reconciler: Reconciler,
        *,
        looked: Callable[[Sequence[Service], Observation], None],
        pausing: Callable[[], bool],
    ) -> None:
        self._configuration = configuration
        self._observations = observations
        self._reconciler = reconciler
        self._looked = looked
        self._pausing = pausing

    def subscriptions(self, interval_s: float | None) -> Sequence[Subscription]:
        """Return the periodic passes. `interval_s` is the observation interval, or None if another pass observes."""
        grants = Subscription(name=GRANTS, interval_s=GRANTS_EVERY_S, run=self._drain, vital=False)
        if interval_s is None:
            return [grants]
        return [Subscription(name=OBSERVATION, interval_s=interval_s, run=self._observe, leased=False), grants]

    def _observe(self, _: LeaseFence | None) -> int:
        services = list(self._configuration.current().last_good_fleet.services.values())
        observation = self._observations.observe(services)
        self._looked(services, observation)
        return len(observation.seen)

    def _drain(self, fence: LeaseFence | None) -> int:
        assert fence is not None
        return 0 if self._pausing() else self._reconciler.drain(fence)
