"""Updates fleet conditions from an observation: circuit breakers and group health.

A pass records them before proposing anything, and the gate reads them.
"""

from fleetwarden.controllers.observation.circuit_breaker import CircuitBreaker
from fleetwarden.controllers.observation.collector import Observation
from fleetwarden.controllers.observation.group_health import GroupHealth
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.policy.circuit_breaker import StormLimits
from fleetwarden.ports.stores import Store


class Condition:
    """Updates fleet conditions. A healthy observation is valid for `max_age_s`."""

    def __init__(self, store: Store, *, limits: StormLimits | None = None, max_age_s: float = 240.0) -> None:
        self._storms = CircuitBreaker(store, limits=limits or StormLimits())
        self._groups = GroupHealth(store, max_age_s=max_age_s)

    def run(self, fleet: Fleet, observation: Observation, fence: LeaseFence) -> None:
        """Apply a full or partial observation. Raises Fenced or StoreUnavailable."""
        if fleet.error:
            return
        self._storms.run(fleet, observation, fence)
        self._groups.run(fleet, observation, fence)
