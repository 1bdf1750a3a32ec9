"""Port for reading each service's last scale time from the ledger, for cooldowns."""

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.identifiers import Micros


class Cooldowns(Protocol):
    """Read-only. The caller must first rebuild missing execution rows from the outbox, in the same transaction."""

    def last_scales(self, services: Sequence[str]) -> Mapping[str, Micros]:
        """Return the time of each service's latest successful `scale_service`, excluding dry runs.

        Latest is by timestamp, not row order. Uses one bounded query and omits services that were never scaled.
        """
