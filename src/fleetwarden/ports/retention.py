"""Ports for retention: deleting old rows, and the files that sealed ledger ranges are archived to."""

from collections.abc import Iterable, Sequence
from typing import Protocol

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.ledger import Seal
from fleetwarden.ports.ledger import LedgerItem


class Retention(Protocol):
    """Finds and deletes expired rows. A ledger row expires only once it is archived, and no row while it is needed."""

    def archived(self) -> Seal | None:
        """The last archived seal."""

    def first_seal_since(self, after: int, at: Micros) -> Seal | None:
        """The first seal past position `after` that is dated `at` or later."""

    def mark_archived(self, seal: Seal) -> None:
        """Record that everything up to `seal` is archived, and delete the seals before it."""

    def tables(self) -> Sequence[str]:
        """Return the tables with expiring rows, each before the tables that it refers to."""

    def expired(self, table: str, before: Micros, *, after: int, limit: int) -> Sequence[int]:
        """The ids above `after` of rows that ended before `before` and are no longer needed, in order."""

    def delete(self, table: str, before: Micros, ids: Sequence[int]) -> int:
        """Delete these rows, with their dependent rows, if they are still expired; return their number."""

    def sweep(self, before: Micros, *, limit: int) -> int:
        """Delete up to `limit` each of stale pushed samples and replaced registry texts, and return their number.

        The caller holds the admission lock, under which texts are stored.
        """


class LedgerArchive(Protocol):
    """Durable storage for sealed ranges, outside the store."""

    def write(self, previous: Seal | None, last: Seal, items: Iterable[LedgerItem]) -> None:
        """Store the export items that follow `previous`, up to `last`. Raises StoreUnavailable."""
