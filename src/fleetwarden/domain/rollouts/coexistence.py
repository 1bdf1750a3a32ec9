"""What other controllers see of a running rollout, and which of their actions may go ahead meanwhile. Pure."""

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord
from fleetwarden.domain.fleet import Inactive, InstanceStatus, ObservedInstance, ObservedService, ServiceStatus
from fleetwarden.domain.identifiers import show_replica
from fleetwarden.domain.rollout_state import Rollout


def supersedes(request: ActionRequest) -> bool:
    """Whether the request ends a rollout: it stops the service, rolls it back, or repairs all its replicas."""
    repairs_all = request.kind == Kind.RESTART and "replica" not in request.params
    repairs_all = repairs_all and not (request.is_manual or request.is_remedy)
    stops = request.kind == Kind.STOP or (request.kind == Kind.SCALE and request.params.get("replicas") == 0)
    return not request.dry_run and (repairs_all or stops or request.kind == Kind.ROLLBACK)


def may_proceed(request: ActionRequest, running: OutboxRecord) -> bool:
    """Whether the request may go ahead between two steps of the running rollout."""
    rollout = running.rollout
    assert rollout is not None
    is_for_replaced_replica = str(request.params.get("replica")) in rollout.replaced
    if rollout.stopped and not is_for_replaced_replica:  # a stopped replica must not start on incomplete data
        return False
    if request.kind == Kind.RESTART:
        return _may_restart(request, rollout)
    if request.kind == Kind.ROLLBACK:
        repeats_running_action = request.digest() == running.request_digest
        # A rollback ends the rollout, and only the rollout can record the result of its running job.
        return not repeats_running_action and not rollout.runs_job
    return supersedes(request) or (request.kind == Kind.SCALE and request.direction == "up")


def _may_restart(request: ActionRequest, rollout: Rollout) -> bool:
    """Whether a restart of one replica, or a repair of all replicas, may go ahead during the rollout."""
    is_about_to_end = rollout.halt is not None and rollout.replacement is None and rollout.wait is None
    if rollout.release and is_about_to_end:  # the verdict on the release decides between a rollback and a repair
        return False
    # A plain rolling restart takes failed replicas next, unless it is paused, so a repair would restart them twice.
    restarts_next = rollout.kind == Kind.RESTART and not (rollout.release or rollout.paused_by or rollout.until)
    # An observation from before the latest replacement may show a failure that the replacement has ended.
    is_fresh = (request.evidence.observed_at or 0) > rollout.replaced_at
    if request.params.get("replica") is None:  # the request is for all replicas
        return supersedes(request) and is_fresh and rollout.replacement is None and not restarts_next
    replica = str(request.params["replica"])
    if replica == rollout.replica:
        return False
    if replica not in rollout.replaced:
        return not restarts_next
    # A restart of a service without a ready replica is itself a repair, whose next attempt follows its backoff.
    rollout_is_repair = restarts_next and not rollout.ready_before
    return is_fresh and not rollout_is_repair


def in_rollout(observed: ObservedService, running: OutboxRecord) -> ObservedService:
    """Return the observation without the failures that the running rollout causes on purpose.

    A replica that is being replaced, or is stopped for a snapshot, is shown as starting instead of down.
    """
    assert running.rollout is not None
    name = running.rollout.replica
    observed = replace(observed, stepping=running.rollout.release)
    if running.rollout.stopped:
        observed = _in_snapshot(observed, running.rollout, running.id)
    shows_replacement = any(each.id == name and each.inactive is not Inactive.STOPPING for each in observed.instances)
    if not shows_replacement:
        return observed

    def as_being_replaced(replica: ObservedInstance) -> ObservedInstance:
        status = replica.status if replica.status is InstanceStatus.UP else InstanceStatus.STARTING
        keeps_detail = replica.protected and replica.detail  # a replica in its start allowance keeps its own text
        detail = replica.detail if keeps_detail else "being replaced"
        output = replica.output if keeps_detail else ""
        return replace(
            replica, status=status, detail=detail, output=output, restart_due="", incurable=False, inactive=None
        )

    return replace(
        observed,
        instances=tuple(as_being_replaced(each) if each.id == name else each for each in observed.instances),
        status=ServiceStatus.DEGRADED if observed.status is ServiceStatus.DOWN else observed.status,
        detail=f"{running.id} is replacing {show_replica(name)}",
    )


def _in_snapshot(observed: ObservedService, rollout: Rollout, action: str) -> ObservedService:
    """Show the replicas that are stopped for a snapshot as starting, so that the stop counts as no outage."""
    detail = f"stopped for the snapshot of {action}"

    def stopped(replica: ObservedInstance) -> ObservedInstance:
        if replica.status is InstanceStatus.UP or replica.id in rollout.replaced:
            return replica
        if replica.id != rollout.replica:  # `in_rollout` sets the status of the replica that is being replaced
            replica = replace(replica, status=InstanceStatus.STARTING, detail=detail, inactive=None, restart_due="")
        since = replica.starting_since or rollout.stopped_at
        return replace(replica, starting_since=since, quiet_until=rollout.quiet_until)

    status = ServiceStatus.UP if observed.status is ServiceStatus.UP else ServiceStatus.DEGRADED
    if rollout.wait is not None:
        detail = f"{detail}; {rollout.wait.text}"
    return replace(observed, instances=tuple(map(stopped, observed.instances)), status=status, detail=detail)
