"""Derive the status of a service from its replicas.  It is down only if none is ready or may yet become ready."""

from collections.abc import Sequence

from fleetwarden.domain.fleet import Inactive, InstanceStatus, ObservedInstance, Presence, ServiceStatus
from fleetwarden.domain.identifiers import describe_replicas

_BY_DESIGN = (Inactive.COMPLETED, Inactive.STANDBY)


def roll_up(
    instances: Sequence[ObservedInstance], *, total: int, wanted: int, presence: Presence
) -> tuple[ServiceStatus, str]:
    """Derive a service's status from the instances in its `total` slots. `wanted` is the desired count."""
    if total == 0:
        return _status_without_replicas(wanted, presence)
    states = [instance.status for instance in instances]
    ready = states.count(InstanceStatus.UP)
    detail = describe_replicas(
        (instance.id, instance.detail or instance.status.value) for instance in _worst(instances)
    )
    if ready + sum(instance.inactive in _BY_DESIGN for instance in instances) == total:
        return ServiceStatus.UP, detail
    if all(state is InstanceStatus.UNKNOWN for state in states):
        return ServiceStatus.UNKNOWN, detail
    if ready or any(state in (InstanceStatus.STARTING, InstanceStatus.UNKNOWN) for state in states):
        return ServiceStatus.DEGRADED, detail
    return ServiceStatus.DOWN, detail


def _status_without_replicas(wanted: int, presence: Presence) -> tuple[ServiceStatus, str]:
    match presence:
        case Presence.STARTED:
            return ServiceStatus.UP, "scaled to zero"
        case Presence.STOPPED_BY_US:
            detail = "stopped"
        case Presence.NOT_SINCE_BOOT:
            detail = "not started since its machine or engine restarted"
        case _:
            detail = "never started"
    return (ServiceStatus.UP if wanted == 0 else ServiceStatus.DOWN), detail


def _worst(instances: Sequence[ObservedInstance]) -> list[ObservedInstance]:
    """Return up to three instances that are not up or have a detail, worst first."""
    order = [InstanceStatus.DOWN, InstanceStatus.UNKNOWN, InstanceStatus.STARTING, InstanceStatus.UP]
    notable = [instance for instance in instances if instance.detail or instance.status is not InstanceStatus.UP]
    return sorted(notable, key=lambda instance: order.index(instance.status))[:3]
