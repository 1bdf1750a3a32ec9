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
        """The incident of each of these services that has a fault; 0 if it has none yet."""

    def assign(self, services: Sequence[str], incident: int) -> None: ...


class Incidents(Protocol):
    def put(self, incident: Incident) -> Incident:
        """Insert one with seq 0, or else replace it."""

    def get(self, seq: int) -> Incident:
        """Raises NotFound."""

    def open(self) -> Sequence[Incident]:
        """Oldest first."""

    def list(self, page: Page) -> Sequence[Incident]:
        """Newest first: `state` is open or resolved, and `target` filters by root cause."""

    def covering(self, services: Sequence[str]) -> Collection[str]:
        """Those of the services that an incident reports on, or is about to."""

    def prune(self, before: Micros, *, keep: int) -> int:
        """Delete resolved incidents that opened before `before` or are not among the newest `keep`."""
