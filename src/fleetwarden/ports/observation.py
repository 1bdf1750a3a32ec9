"""Observer port for reading the fleet's state.

An observer reads many services per call and never changes anything. A service that it could not read is omitted from
the result, never reported as down.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol, runtime_checkable

from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import Micros


class FleetObserver(Protocol):
    """Observes services in bulk. Must be thread-safe.

    `substrates` lists the supported substrates, such as "process"; "" covers services without a substrate block.
    """

    name: str
    substrates: frozenset[str]

    def observe(self, services: Sequence[Service], at: Micros) -> Mapping[str, ObservedService]:
        """Read the services from their substrates within 10 s.

        `at` is the store's time before the call. Each `observed_at` is `at`, or earlier for a cached reading, and never
        the response time. Unreadable and unsupported services are omitted. Raises Retryable if nothing could be read;
        the caller then treats all services as unobserved and retries on a later pass.
        """


@runtime_checkable
class RemoteObserver(Protocol):
    """Optional part of a `FleetObserver`, which tells a slow platform from one that is gone."""

    def is_answering(self, service: Service) -> bool:
        """Whether the service's platform has just answered any of the plane's calls. No I/O."""
