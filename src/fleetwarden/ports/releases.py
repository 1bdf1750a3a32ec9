"""Storage for the revisions of workloads that other tools can release too. One row per service."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.rollouts.releases import Releases

__all__ = ["ReleaseHistory"]


class ReleaseHistory(Protocol):
    def all(self, services: Sequence[str] | None = None) -> Mapping[str, Releases]:
        """By service, optionally limited to `services`."""

    def of(self, service: str) -> Releases:
        """The service's record, which is empty if there is no row."""

    def put(self, releases: Releases) -> None: ...
