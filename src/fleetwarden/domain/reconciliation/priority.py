"""The priority of a request, wherever requests queue: those that restore a service go before planned changes."""

from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.fleet import Presence, ServiceStatus


def is_urgent(request: ActionRequest) -> bool:
    """Whether it is a rollback, or restarts or starts a service that has run before and is not up."""
    facts = request.evidence.facts
    failing = facts.get("status") != ServiceStatus.UP and facts.get("presence") != Presence.NEVER_STARTED
    return request.kind == Kind.ROLLBACK or (request.kind in (Kind.RESTART, Kind.START) and failing)
