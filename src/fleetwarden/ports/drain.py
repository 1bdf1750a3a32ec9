"""Drain evidence: proof that replicas can be removed, required before every reduction of an orchestrated workload."""

from typing import Protocol

from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record


class DrainEvidence(Record):
    """An assessment of one reduction of one version of a workload."""

    resource_version: str
    observed_replicas: int
    remaining_replicas: int
    observed_at: Micros  # since the epoch
    drained: bool  # the surplus replicas can be removed
    stabilized: bool  # the remaining replicas can take the load
    quorum_safe: bool | None = None  # None: not assessed
    detail: str = ""  # the cause of a negative result, and the remedy


class DrainProvider(Protocol):
    """Supplies drain evidence.  Calls come from several threads, and may repeat for one action."""

    def evidence(self, service: Service, built_in: DrainEvidence, /) -> DrainEvidence | None:
        """Confirm, amend or replace the substrate's drain evidence within a few seconds; None refuses."""
