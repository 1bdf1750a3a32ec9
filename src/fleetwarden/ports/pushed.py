"""Storage for the latest pushed samples and each source's sequence high-water mark.

A sample replaces the previous one with the same source, service, unit and kind. There is no history, and samples never
enter a lifecycle, the ledger or a feed.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.signals.attestation import SentSample

type SampleKey = tuple[str, str, str, str]  # service, source, unit of scale, kind


class PushedSamples(Protocol):
    def marks(self, sources: Sequence[str]) -> Mapping[str, int]:
        """Return the highest accepted sequence number of each source that has one."""

    def sources(self) -> int:
        """Count the sources tracked for replay protection."""

    def advance(self, source: str, sequence: int) -> None:
        """Raise the source's high-water mark. It never decreases."""

    def put(self, sample: SentSample) -> None:
        """Store a sample unless a newer one exists with the same source, service, unit and kind."""

    def page(
        self, services: Sequence[str], after: tuple[str, str, str, str] | None, limit: int
    ) -> Sequence[SentSample]:
        """Return up to `limit` samples after the key `after`, or from the start if it is None.

        Ordered by (service, source, scale unit, kind) in the database's collation.
        """
