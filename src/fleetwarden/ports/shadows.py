"""Storage for shadow evaluations, as runs of equal verdicts with limited retention.

A run is written only when it starts and ends. Runs are used in reports, never in decisions.
"""

from collections.abc import Mapping, Sequence
from typing import Final, Protocol

from fleetwarden.domain.autoscaling.shadow import ShadowRun
from fleetwarden.domain.identifiers import SECOND, Micros

SHADOW_KEPT: Micros = 30 * 86_400 * SECOND
RUNS_MAX: Final = 50_000  # per service; one verdict a minute for 30 days is 43,200


class Shadows(Protocol):
    def begin(self, run: ShadowRun) -> ShadowRun:
        """Open a service's next run and drop the oldest beyond RUNS_MAX. Raises Conflict if a run is open."""

    def end(self, service: str, until: Micros) -> None:
        """Close the open run, if any, at `until` or at its start, whichever is later."""

    def open(self) -> Mapping[str, ShadowRun]:
        """Return the open runs, by service."""

    def of(self, service: str, *, since: Micros = 0, after: int = 0, limit: int = 5_000) -> Sequence[ShadowRun]:
        """Return a service's runs that did not end before `since`, oldest first, after number `after`."""

    def prune(self, before: Micros, *, limit: int = 5_000) -> int:
        """Delete up to `limit` runs that ended before the given time, and return the count."""

    def oldest(self) -> Micros | None:
        """Return the earliest end time of any run, or None if none has ended."""
