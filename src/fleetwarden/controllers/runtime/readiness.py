"""Per-service readiness check that every controller makes before acting.

Converging a service, executing a grant or starting a call requires its dependencies to be healthy; unrelated ones are
ignored. Blocked work is deferred, not cancelled: an authorisation waits until it expires, and a work item is retried.
"""

from collections.abc import Callable

from fleetwarden.controllers.observation.health import DependencyHealthMonitor
from fleetwarden.controllers.runtime.worker import Handler, Step
from fleetwarden.domain.health import trouble
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import WorkItem

RETRY_S = 5.0


class Readiness:
    """Checks dependency health for a service's substrate."""

    def __init__(self, supervision: DependencyHealthMonitor, configuration: ConfigurationSource) -> None:
        self._health = supervision
        self._configuration = configuration

    def why_not(self, substrate: str) -> str | None:
        """Return why actions on this substrate are blocked, or None."""
        return trouble(self._health.envelopes().of(substrate)) or None

    def of(self, target: str) -> str | None:
        """Return why actions on this service are blocked, or None. An unknown service uses fleet-wide health."""
        return self.for_all()(target)

    def for_all(self) -> Callable[[str], str | None]:
        """Return a function like `of` that checks many services against one health snapshot."""
        envelopes = self._health.envelopes()
        services = self._configuration.current().last_good_fleet.services

        def answer(target: str) -> str | None:
            service = services.get(target)
            return trouble(envelopes.whole if service is None else envelopes.of(service.substrate)) or None

        return answer

    def gated(self, handler: Handler) -> Handler:
        """Wrap a handler to defer items while their target's dependencies are unhealthy."""

        def run(item: WorkItem) -> Step:
            reason = self.of(item.target)
            return handler(item) if reason is None else Step.later(RETRY_S, reason)

        return run
