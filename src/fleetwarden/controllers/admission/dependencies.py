"""Rechecks a service's dependencies just before the side effect.

If one has gone down or come under repair since the proposal, a controller's request waits until it expires. Manual
requests are exempt, as at proposal time. The check uses commit 1's observation and the open records; an unobserved
dependency does not block.
"""

from __future__ import annotations

from collections.abc import Mapping

from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.reconciliation.dependencies import holds_up, repairs
from fleetwarden.ports.stores import Tx

__all__ = ["dependencies_of", "dependency_wait"]


def dependencies_of(service: Service, fleet: Mapping[str, Service]) -> list[Service]:
    """Return the service's declared direct dependencies."""
    return [fleet[name] for name in service.depends_on if name in fleet]


def dependency_wait(
    tx: Tx,
    request: ActionRequest,
    service: Service,
    fleet: Mapping[str, Service],
    seen: Mapping[str, ObservedService],
) -> str | None:
    """Return why this request must wait for a dependency, or None. `seen` holds their fresh observations."""
    if not service.depends_on or request.is_manual:
        return None
    return holds_up(service, request, fleet, seen, repairs(list(tx.outbox.open_of_each(service.depends_on).values())))
