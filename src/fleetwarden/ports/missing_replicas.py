"""Tracks services with missing replicas, so that each shortfall is notified once.

A row is written once the shortfall has persisted, updated on notification and removed on recovery. Rows are not
evidence and policy never reads them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record

__all__ = ["MissingReplicas", "MissingRow"]


class MissingRow(Record):
    """A shortfall observed continuously from `since`. `told_at` is the notification time, if any."""

    service: str
    since: Micros
    told_at: Micros | None = None


class MissingReplicas(Protocol):
    def put(self, row: MissingRow) -> None:
        """Replace the service's row."""

    def forget(self, services: Sequence[str]) -> None:
        """Delete the rows of services that no longer have a shortfall."""

    def all(self) -> Mapping[str, MissingRow]:
        """Return the rows by service."""
