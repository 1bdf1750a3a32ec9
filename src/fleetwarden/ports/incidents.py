"""Ports for the faults of services and for incidents."""

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.incidents.model import Fault, Incident
from fleetwarden.ports.pages import Page


class Faults(Protocol):
    """One row for each failing service. Its reconciler writes the fault, and the leader assigns the incident."""

    def all(self) -> Mapping[str, Fault]: ...

    def put(self, fault: Fault) -> None:
        """Write the service's fault, keeping its incident."""

    def forget(self, services: Sequence[str]) -> None: ...

    def assigned(self, services: Sequence[str] | None = None) -> Mapping[str, int]:
        """Map each of these services that has a fault to its incident, or to 0 if it has no incident yet."""

    def assign(self, services: Sequence[str], incident: int) -> None: ...


class Incidents(Protocol):
    def put(self, incident: Incident) -> Incident:
        """Insert the incident if its seq is 0, or else replace the stored incident."""

    def get(self, seq: int) -> Incident:
        """Return the incident, or raise NotFound."""

    def open(self) -> Sequence[Incident]:
        """Return the open incidents, oldest first."""

    def list(self, page: Page) -> Sequence[Incident]:
        """Return a page of incidents, newest first. `state` is open or resolved; `target` is a root cause."""

    def covering(self, services: Sequence[str]) -> Collection[str]:
        """Return the services among these that an incident reports on, or is about to report on."""

    def prune(self, before: Micros, *, keep: int) -> int:
        """Delete resolved incidents that opened before `before` or are not among the newest `keep`."""
