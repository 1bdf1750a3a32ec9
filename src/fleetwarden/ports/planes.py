"""Ports for several planes sharing a store: service placement, hosts and published observations.

A process service belongs to one host, and only a plane on that host observes or acts on it. That plane publishes its
observations for the leader, stamped with the store's time when each began. Stale observations are ignored, and a
missing one never means down.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record


class Placements(Protocol):
    """Host assignments for services with no declared host: where each last ran or was first started."""

    def claim(self, service: str, host: str) -> str:
        """Assign the service to `host` if it is unassigned, and return its host."""

    def move(self, service: str, host: str) -> None:
        """Assign the service to `host` unconditionally."""

    def release(self, service: str, host: str) -> None:
        """Make the service unassigned if it is assigned to `host`."""

    def all(self) -> Mapping[str, str]:
        """Return the host of each service."""


class Host(Record):
    """A host of this fleet.

    `folder` is the id of the data folder that tracks its processes. `looked_at` is the store's time when its latest
    published observation began, or None before the first.
    """

    host: str
    folder: str
    holder: str
    looked_at: Micros | None = None


class Hosts(Protocol):
    """Registered hosts and their latest observations."""

    def register(self, host: str, folder: str, holder: str) -> Host:
        """Register the host if it is new. Returns the stored row, whose folder the caller must compare."""

    def publish(self, host: str, holder: str, looked_at: Micros, seen: Mapping[str, ObservedService]) -> bool | None:
        """Replace the host's observations with those begun at `looked_at`.

        Services absent from `seen` become unobserved. Returns whether anything other than timestamps changed, or None,
        without writing, if a later observation is already stored. Raises NotFound for an unregistered host.
        """

    def remove(self, host: str) -> None:
        """Forget the host and its observations."""

    def seen(self, *, besides: str) -> Mapping[tuple[str, str], ObservedService]:
        """Return the latest observations of all other hosts, with original timestamps, by (host, service)."""

    def all(self) -> Sequence[Host]:
        """Return all hosts, ordered by name."""


class Bell(Protocol):
    """Wake-up channel between planes. It carries only names; a lost wake-up delays work until the next poll."""

    def ring(self, name: str) -> None:
        """Wake the named controller in all other planes. Never blocks or raises."""

    def start(self, heard: Callable[[str], None]) -> None:
        """Start listening. Calls `heard(name)` per wake-up, and `heard("")` if some may have been missed."""

    def close(self) -> None:
        """Close the channel."""
