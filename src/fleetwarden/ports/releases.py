"""Storage for the release history of each service, and for the releases of applications."""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.releases.application_release import ApplicationRelease
from fleetwarden.domain.releases.history import History


class ReleaseHistories(Protocol):
    def of(self, service: str) -> History:
        """Return the service's release history, which is empty if it has no release."""

    def these(self, services: Sequence[str] | None) -> Mapping[str, History]:
        """Return the stored histories of these services, by service. None selects all services."""

    def open(self, services: Sequence[str] | None = None) -> Mapping[str, History]:
        """Return the histories with a release that may still change phase, by service."""

    def change(self, service: str, event: Callable[[History], History]) -> History:
        """Store the result of a pure function, which may be called twice. Changes of one service are serialised."""


class ApplicationReleases(Protocol):
    def get(self, key: str) -> ApplicationRelease | None:
        """Return the record of the application's release with this id, if there is one."""

    def put(self, record: ApplicationRelease) -> None:
        """Store the record, in place of one with the same id."""

    def forget(self, first_member: str, *, keep: Collection[str]) -> None:
        """Delete the records in which this service goes first, but for those with the ids in `keep`."""
