"""Storage for the release history of each service."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.rollouts.releases import History

__all__ = ["ReleaseHistories"]


class ReleaseHistories(Protocol):
    def of(self, service: str) -> History:
        """It is empty for a service without a release."""

    def these(self, services: Sequence[str]) -> Mapping[str, History]:
        """By service, for those that have one."""

    def open(self, services: Sequence[str] | None = None) -> Mapping[str, History]:
        """By service, those with a release that may still move on."""

    def change(self, service: str, event: Callable[[History], History]) -> History:
        """Store the result of a pure function, which may be called twice. Changes of one service are serialised."""
