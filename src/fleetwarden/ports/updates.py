"""Image registries, and storage for what they offer and for the state of the services that follow them."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.images import Reference
from fleetwarden.domain.updates.holds import Hold
from fleetwarden.domain.updates.model import Image, Repository, Update


class RegistryError(Retryable):
    """A failed request. `status` is None without a response, and `retry_after_s` is what the registry asked for."""

    def __init__(self, message: str, *, status: int | None = None, retry_after_s: float = 0.0) -> None:
        super().__init__(message)
        self.status = status
        self.retry_after_s = retry_after_s

    @property
    def transient(self) -> bool:
        return self.status is None or self.status == 429 or self.status >= 500


class ImageRegistry(Protocol):
    """Thread-safe. Every call ends within a bound, downloads no layer, and may raise RegistryError."""

    def tags(self, repository: Reference) -> Sequence[str]:
        """Return the repository's version tags.

        If a long listing fails or takes too long, the next call resumes where it stopped.
        """

    def digest(self, repository: Reference, tag: str) -> str:
        """The digest that the tag names now."""

    def image(self, repository: Reference, digest: str) -> Image: ...

    def close(self) -> None: ...


@dataclass(frozen=True, slots=True)
class ImageChange:
    """One write to an image store. `description` is an imperative, and `apply` raises FleetError if it fails."""

    description: str
    apply: Callable[[], None]
    removes: bool = False  # an image, so it waits until the release has passed its watch


class UpdateRecords(Protocol):
    """One row per repository, one per service, and one per hold."""

    def repositories(self) -> Mapping[str, Repository]: ...

    def put_repository(self, repository: Repository) -> None: ...

    def all(self) -> Mapping[str, Update]:
        """Return the update state of every service, by service name."""

    def get(self, service: str) -> Update | None: ...

    def put(self, update: Update) -> None: ...

    def forget(self, services: Collection[str], repositories: Collection[str]) -> None:
        """Delete their rows. A service's holds stay, since it may return, as after `compose down`."""

    def holds(self, service: str | None = None) -> Sequence[Hold]:
        """The holds of one service, or of all."""

    def put_hold(self, hold: Hold) -> None:
        """Store the hold, in place of one with the same service, cause and subject."""

    def delete_hold(self, hold: Hold) -> None: ...
