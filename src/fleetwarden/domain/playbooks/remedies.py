"""What marks a request as a playbook's remedy, and how far a remedy may raise a replica count. Pure.

A remedy is an action that an alert justifies although the service may look healthy: a rollback, a rolling restart or
more replicas. It is needed for as long as its alert fires.
"""

import msgspec

from fleetwarden.domain.actions import REMEDY, ActionRequest
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.records import Record


class Remedy(Record, omit_defaults=True):
    """The origin and terms of a remedy, as stored in the evidence of its request."""

    event: int
    playbook: str
    release: int = 0  # the number of the release that a rollback takes back
    for_s: float = 0.0  # how long added replicas stay


def remedy_of(request: ActionRequest) -> Remedy | None:
    """Return the remedy that the request stands for, or None for any other request."""
    return msgspec.convert(request.evidence.facts[REMEDY], Remedy) if request.is_remedy else None


def with_remedy(request: ActionRequest, remedy: Remedy) -> ActionRequest:
    """Return the request, marked as this remedy."""
    return request.with_fact(REMEDY, msgspec.to_builtins(remedy))


def count_limit(service: Service) -> int:
    """Return the most replicas that a remedy may give the service."""
    block = service.scaling
    if block is None:
        return service.capabilities.replicas_max
    return block.max if block.cost is None else min(block.max, block.cost.affordable)
