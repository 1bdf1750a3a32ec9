"""Which actions wait for work in progress before they begin, and until when. Pure."""

from typing import Final

from fleetwarden.domain.actions import ActionRequest, Kind, Source
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.busy.readings import Activity, activity_of, describe
from fleetwarden.domain.fleet import InstanceStatus, Service, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.releases.applications import application_of

IMPLIED_WAIT_S: Final = 900.0  # with a reading that nobody has declared: a balanced server is rarely idle
POLL_S: Final = 5.0


def is_wait(block: Block | None) -> bool:
    return block is not None and block.cause in (Cause.WORK, Cause.WORK_OVERDUE)


def follows_lowered_max(request: ActionRequest, service: Service) -> bool:
    is_over = service.scaling is not None and request.evidence.facts.get("total", 0) > service.scaling.max
    return request.source == Source.AUTOSCALER and is_over


def may_wait(request: ActionRequest, service: Service) -> bool:
    """Whether the request is an automatic scale-down, an automatic update or a planned restart."""
    facts = request.evidence.facts
    if request.dry_run:
        return False
    if request.source == Source.AUTOSCALER:
        return request.direction == "down" and not follows_lowered_max(request, service)
    is_own = request.source == Source.RECONCILER and request.requested_by == Source.RECONCILER
    if not (is_own or request.source == Source.FOLLOW):
        return False
    if request.kind == Kind.SCALE:
        return request.direction == "down"
    if request.kind == Kind.RESTART:
        return facts.get("status") == ServiceStatus.UP
    has_failures = any(each["status"] == InstanceStatus.DOWN for each in facts.get("instances", ()))
    return request.kind == Kind.DEPLOY and (service.capabilities.stepped or not has_failures)  # else it may be the fix


def is_in_the_way(activity: Activity, request: ActionRequest, service: Service) -> bool:
    """Whether the request cannot begin without cutting off work. Our own rollouts go on to check each replica."""
    if not activity.busy_count:
        return False
    if request.kind == Kind.SCALE:
        return bool(request.evidence.facts["total"] - request.params["replicas"] > activity.removable)
    if "replica" in request.params:
        return str(request.params["replica"]) in activity.busy or activity.busy_count > len(activity.busy)
    if (application := application_of(request)) is not None and application.names[0] != service.name:
        return False  # the release of its application has begun
    copies = request.kind == Kind.DEPLOY and (activity.is_copied or bool(service.rollout.declared_paths))
    return copies or not service.capabilities.stepped or not activity.idle_count


def awaited(request: ActionRequest, service: Service) -> Activity | None:
    """Return the work that the request has to wait for, or None."""
    activity = activity_of(request)
    return activity if activity and may_wait(request, service) and is_in_the_way(activity, request, service) else None


def limit_s(service: Service) -> float:
    return IMPLIED_WAIT_S if service.busy is None else service.busy.wait_s


def block_of(request: ActionRequest, service: Service, since: Micros, now: Micros) -> Block | None:
    """Return the block of a request that has waited `since` then. At its limit, only a declared reading still holds."""
    if (activity := awaited(request, service)) is None:
        return None
    until = since + round(limit_s(service) * SECOND)
    if now >= until and service.busy is None:
        return None
    what = describe(activity.busy, activity.busy_count) + (f"; {activity.caveat}" if activity.caveat else "")
    step = f"to go ahead now: {way_ahead(request)}"
    if now < until:
        limit = "it goes ahead" if service.busy is None else "you are notified"
        reason = f"{noun_of(request)} waits for the work of {what}, and at {rfc3339(until)} {limit}; {step}"
        return Block(cause=Cause.WORK, reason=reason, service=service.name, kind=request.kind, until=until)
    reason = f"{noun_of(request)} has waited since {rfc3339(since)} for the work of {what}; {step}"
    return Block(cause=Cause.WORK_OVERDUE, reason=reason, service=service.name, kind=request.kind)


def noun_of(request: ActionRequest) -> str:
    return {Kind.SCALE.value: "the scale-down", Kind.RESTART.value: "the restart"}.get(request.kind, "the update")


def way_ahead(request: ActionRequest) -> str:
    """Return the command with which a person does the same without waiting."""
    name, params = request.target, request.params
    if request.source == Source.FOLLOW:
        return command_of(Verb.DEPLOY_UPDATE, name)
    if request.kind == Kind.SCALE:
        command = command_of(Verb.SCALE, name, ref=str(params["replicas"]))
        return f"{command} --for 1m" if request.source == Source.AUTOSCALER else command  # autoscaling then resumes
    if request.kind == Kind.DEPLOY:
        return command_of(Verb.DEPLOY, name, ref=str(params["version"]))
    return command_of(Verb.REQUEST, name, kind=request.kind, replica=str(params.get("replica", "")))
