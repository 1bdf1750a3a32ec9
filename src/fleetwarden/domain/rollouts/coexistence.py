"""What other controllers see of a running rollout, and which of their actions may go ahead meanwhile. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord
from fleetwarden.domain.fleet import Inactive, InstanceStatus, ObservedInstance, ObservedService, ServiceStatus
from fleetwarden.domain.rollout_state import Rollout

__all__ = ["in_rollout", "may_proceed", "supersedes"]


def supersedes(request: ActionRequest) -> bool:
    """Whether the request ends a rollout: it stops the service, rolls it back, or repairs all its replicas."""
    repairs_all = request.kind == Kind.RESTART and "replica" not in request.params and not request.is_manual
    stops = request.kind == Kind.STOP or (request.kind == Kind.SCALE and request.params.get("replicas") == 0)
    return not request.dry_run and (repairs_all or stops or request.kind == Kind.ROLLBACK)


def may_proceed(request: ActionRequest, running: OutboxRecord) -> bool:
    """Whether the request may go ahead between two steps of the rollout."""
    rollout = running.rollout
    assert rollout is not None
    if rollout.stopped and str(request.params.get("replica")) not in rollout.replaced:  # its data may be incomplete
        return False
    if request.kind == Kind.RESTART:
        replica = request.params.get("replica")
        touched = rollout.replica if replica is None else str(replica) == rollout.replica
        fresh = (request.evidence.observed_at or 0) > rollout.replaced_at or (
            replica is not None and str(replica) not in rollout.replaced
        )
        # A plain restart takes failed replicas next, so a repair of one that it has yet to reach would be a second one.
        plain = running.request.kind == Kind.RESTART and not (rollout.release or rollout.paused_by or rollout.until)
        # If it is a repair itself, it is one attempt at all of them, and the next attempt follows its backoff.
        repeats = plain and (replica is None or str(replica) not in rollout.replaced or not rollout.ready_before)
        # Its end is due, and with it the verdict on the release. That decides between a rollback and a repair.
        ends = rollout.release and rollout.halt is not None and not (rollout.replica or rollout.waiting)
        return not (touched or repeats or ends) and fresh and (replica is not None or supersedes(request))
    if request.kind == Kind.ROLLBACK:  # only the rollout can judge its job
        return request.digest() != running.request_digest and not rollout.runs_job
    return supersedes(request) or (request.kind == Kind.SCALE and request.direction == "up")


def in_rollout(observed: ObservedService, running: OutboxRecord) -> ObservedService:
    """The observation without the failures that are only the intermediate states of a replacement."""
    assert running.rollout is not None
    name, observed = running.rollout.replica, replace(observed, stepping=running.rollout.release)
    if running.rollout.stopped:
        observed = _in_snapshot(observed, running.rollout, running.id)
    if not any(each.id == name and each.inactive is not Inactive.STOPPING for each in observed.instances):
        return observed

    def replaced(replica: ObservedInstance) -> ObservedInstance:
        status = replica.status if replica.status is InstanceStatus.UP else InstanceStatus.STARTING
        detail = (replica.protected and replica.detail) or "being replaced"
        return replace(replica, status=status, detail=detail, restart_due="", incurable=False, inactive=None)

    return replace(
        observed,
        instances=tuple(replaced(each) if each.id == name else each for each in observed.instances),
        status=ServiceStatus.DEGRADED if observed.status is ServiceStatus.DOWN else observed.status,
        detail=f"{running.id} is replacing {'#' * name.isdecimal()}{name}",
    )


def _in_snapshot(observed: ObservedService, rollout: Rollout, action: str) -> ObservedService:
    """Its replicas count as starting, and are expected to until the copy is over."""
    detail = f"stopped for the snapshot of {action}"

    def stopped(replica: ObservedInstance) -> ObservedInstance:
        if replica.status is InstanceStatus.UP or replica.id in rollout.replaced:
            return replica
        if replica.id != rollout.replica:
            replica = replace(replica, status=InstanceStatus.STARTING, detail=detail, inactive=None, restart_due="")
        since = replica.starting_since or rollout.stopped_at
        return replace(replica, starting_since=since, quiet_until=rollout.quiet_until)

    status = ServiceStatus.UP if observed.status is ServiceStatus.UP else ServiceStatus.DEGRADED
    detail = "; ".join(filter(None, (detail, rollout.waiting)))
    return replace(observed, instances=tuple(map(stopped, observed.instances)), status=status, detail=detail)
