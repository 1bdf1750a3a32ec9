"""Pool allocations: each elastic unit's replica count after its last successful change.

A pool's allocation is the sum of its units' rows. A unit without a row uses its declared count. Rows are written only
in the transaction that records a successful change.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol


class Allocations(Protocol):
    def put(self, service: str, units: int) -> None:
        """Set the allocation of the service's unit at `tx.now()`. Raises Refused for a negative count."""

    def all(self, services: Sequence[str] | None = None) -> Mapping[str, int]:
        """Return allocations by service, optionally limited to `services`."""
