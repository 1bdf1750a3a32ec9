"""Port for the readings of work in progress."""

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.busy.readings import Readings
from fleetwarden.domain.fleet import Service


class BusyReader(Protocol):
    """Thread-safe. It never raises: a failed or late reading is a problem in the result."""

    def read(self, services: Sequence[Service], *, fresh: bool) -> Mapping[str, Readings]:
        """Return the readings of those services that have any.

        With `fresh`, every reading begins after this call, which may take a few seconds. Otherwise the call returns
        within a fraction of a second, with readings that may be some seconds old.
        """

    def cpu_percent(self, service: Service) -> Mapping[str, float | None]:
        """Measure the current CPU use of the service's replicas, by replica id. This takes about a second."""
