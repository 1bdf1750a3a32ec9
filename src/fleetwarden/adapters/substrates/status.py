"""Derive the status of a service from its replicas.  It is down only if none is ready or may yet become ready."""

from __future__ import annotations

from collections.abc import Sequence

from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, Presence, ServiceStatus

__all__ = ["roll_up"]


def roll_up(
    instances: Sequence[ObservedInstance], *, total: int, wanted: int, presence: Presence
) -> tuple[ServiceStatus, str]:
    """Status of a service from the instance of each of its `total` slots.  `wanted`: replicas asked for."""
    if total == 0:
        return _empty(wanted, presence)
    states = [one.status for one in instances]
    ready = states.count(InstanceStatus.UP)
    told = "; ".join(f"#{one.id} {one.detail or one.status.value}" for one in _worst(instances))
    if ready == total:
        return ServiceStatus.UP, told
    if all(state is InstanceStatus.UNKNOWN for state in states):
        return ServiceStatus.UNKNOWN, told
    if ready or any(state in (InstanceStatus.STARTING, InstanceStatus.UNKNOWN) for state in states):
        return ServiceStatus.DEGRADED, told
    return ServiceStatus.DOWN, told


def _empty(wanted: int, presence: Presence) -> tuple[ServiceStatus, str]:
    match presence:
        case Presence.STARTED:
            return ServiceStatus.UP, "scaled to zero"
        case Presence.STOPPED_BY_US:
            detail = "stopped"
        case Presence.NOT_SINCE_BOOT:
            detail = "not started since the machine booted"
        case _:
            detail = "never started"
    return (ServiceStatus.UP if wanted == 0 else ServiceStatus.DOWN), detail


def _worst(instances: Sequence[ObservedInstance]) -> list[ObservedInstance]:
    """Those that have something to say, at most three, the dead ones first."""
    order = [InstanceStatus.DOWN, InstanceStatus.UNKNOWN, InstanceStatus.STARTING, InstanceStatus.UP]
    telling = [one for one in instances if one.detail or one.status is not InstanceStatus.UP]
    return sorted(telling, key=lambda one: order.index(one.status))[:3]
