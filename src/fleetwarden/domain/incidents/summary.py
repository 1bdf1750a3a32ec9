"""Make the title, the progress and the next steps of an incident from those of its faults."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from fleetwarden.domain.incidents import remedies
from fleetwarden.domain.incidents.grouping import Group, roots
from fleetwarden.domain.incidents.model import Fault, Handler, Incident, IncidentKind, NextStep, Remedy
from fleetwarden.domain.incidents.notifying import new_outages, unannounced
from fleetwarden.domain.lifecycles import FaultState
from fleetwarden.domain.policy.circuit_breaker import Breaker
from fleetwarden.domain.sentences import listed, sentence

__all__ = ["attributed_cause", "notification_text", "recovery_title", "summarized"]

STEPS_MAX = 4
FEW_RECORDED_MAX = 250  # half of the services that an incident can list


def summarized(incident: Incident, group: Group) -> Incident:
    """Return the incident with its title, progress, obstacle and next steps."""
    leading = sorted(roots(group.failing), key=lambda fault: not remedies.decision_key(fault.steps))
    steps = _steps(group, leading)
    if group.storms:
        breaker = next(iter(group.storms.values()))
        title, progress = _storm_title(incident, group, breaker), _storm_progress(group, breaker)
        return replace(incident, title=title, progress=progress, blocked_by="", steps=steps)
    title = _failure_title(incident, group, leading) if group.failing else _ended_title(incident, group)
    return replace(incident, title=title, progress=_progress(leading), blocked_by=_obstacle(leading), steps=steps)


def notification_text(incident: Incident, group: Group) -> str:
    """Return the text of the notification that is due: the title, any news, the progress and the first step."""
    joined, again = [fault.service for fault in unannounced(incident, group)], new_outages(incident, group)
    if joined and incident.failing > 1:
        news = f"New in this incident: {listed(joined)}"
    elif again:
        news = f"This is a new outage of {listed(again)}"
    else:
        news = ""
    first_step = incident.steps[0].label if incident.steps else ""
    return " ".join(sentence(part) for part in (incident.title, news, incident.progress, first_step) if part)


def attributed_cause(fault: Fault) -> str:
    """Return the cause of a fault after its service's name. A lost observation is not the service's own cause."""
    return f"{fault.service}: {fault.cause}" if fault.cause and not fault.observer else fault.cause


def recovery_title(incident: Incident) -> str:
    """Return the title of an incident whose services no longer fail."""
    if incident.affected <= 1:
        return f"{incident.subject} no longer fails" if incident.subject else "The storm is over"
    names = listed([each.name for each in incident.services], incident.affected)
    if all(each.withdrawn for each in incident.services):
        return f"{names} were stopped or removed"
    if incident.subject and incident.kind is not IncidentKind.STORM:
        others = sum(each.name != incident.subject for each in incident.services)
        dependants = f"{others} dependants" if others > 1 else "dependant"
        return f"{incident.subject} and its {dependants} no longer fail"
    return f"{names} no longer fail"


def _storm_title(incident: Incident, group: Group, breaker: Breaker) -> str:
    """Return the title of a storm. While the incident has few of the storm's services, it uses the breaker's list."""
    names = [fault.service for fault in group.failing]
    few_recorded = len(incident.services) < min(breaker.unhealthy / 2, FEW_RECORDED_MAX)
    if few_recorded and incident.failing == len(incident.services):
        state = f"{breaker.unhealthy} services have failed ({listed(breaker.names, breaker.unhealthy)})"
    elif names:
        state = f"{_services_are(len(names))} failing ({listed(names)})"
    else:
        state = "its services have recovered"
    return f"Storm: {state}, and the circuit breaker is open"


def _storm_progress(group: Group, breaker: Breaker) -> str:
    """Say that repairs are paused, and why if the title names fewer services than opened the breaker."""
    pause = "Automatic repairs are paused until the fleet has been stable for 5 minutes"
    if len(group.failing) < breaker.unhealthy:
        return f"{pause}, since {breaker.unhealthy} of {breaker.total} services failed"
    return pause


def _failure_title(incident: Incident, group: Group, leading: Sequence[Fault]) -> str:
    """Return the title of the only root cause that still fails, or else a list of the failing services."""
    failing = group.failing
    if len(leading) == 1:
        others = [fault.service for fault in failing if fault is not leading[0]]
        dependants = f"; {_services_are(len(others))} failing with it ({listed(others)})" if others else ""
        return leading[0].title + dependants
    names = listed([fault.service for fault in failing])
    if all(fault.state is FaultState.UNOBSERVED for fault in failing):
        return f"{len(failing)} services cannot be observed, so they are not repaired: {names}"
    shared = f" that depend on {incident.subject}" if incident.subject else ""
    return f"{len(failing)} services{shared} are failing: {names}"


def _ended_title(incident: Incident, group: Group) -> str:
    """Return the title of an incident whose faults have all ended. After a failed release, it says what runs now."""
    if incident.affected == 1:
        return group.faults[0].title
    if incident.kind is not IncidentKind.FAILED_RELEASE:
        return recovery_title(incident)
    for fault in group.faults:
        if fault.service == incident.subject:
            return fault.title
    had_ended = bool(group.incidents) and not group.incidents[0].failing
    return incident.title if had_ended else recovery_title(incident)


def _services_are(count: int) -> str:
    return "1 service is" if count == 1 else f"{count} services are"


def _progress(leading: Sequence[Fault]) -> str:
    """Return what the plane is doing about the root causes that still fail."""
    if len(leading) == 1:
        return leading[0].progress
    if leading and all(fault.handler is Handler.PLANE for fault in leading):
        return "The plane is repairing them"
    return ""


def _obstacle(leading: Sequence[Fault]) -> str:
    """Return what blocks the first root cause's repair. Among several causes, only if a person has to decide on it."""
    if len(leading) == 1 or (leading and remedies.decision_key(leading[0].steps)):
        return leading[0].blocked_by
    return ""


def _steps(group: Group, leading: Sequence[Fault]) -> tuple[NextStep, ...]:
    """Return the next steps: those of the only root cause, or else the first step of each."""
    if group.storms:
        firsts = [step for step in _first_steps(leading) if step.action is not Remedy.CLEAR_BREAKER]
        return (remedies.clear_breaker(), *_combined(firsts))[:STEPS_MAX]
    if not leading:
        return next((fault.steps for fault in group.faults if fault.steps), ())
    if len(leading) == 1:
        return leading[0].steps[:STEPS_MAX]
    return _combined(_first_steps(leading))[:STEPS_MAX]


def _first_steps(faults: Sequence[Fault]) -> list[NextStep]:
    return [fault.steps[0] for fault in faults if fault.steps]


def _combined(steps: Sequence[NextStep]) -> tuple[NextStep, ...]:
    """Combine the steps of several services: one for all approvals, one for a shared command, else one for each."""
    approvals = {step.ref for step in steps if step.action is Remedy.APPROVE}
    if len(approvals) > 1:
        others = [step for step in steps if step.action is not Remedy.APPROVE]
        return (remedies.approve_all(len(approvals)), *_named(others))
    if len(steps) > 1 and not approvals and len({step.command for step in steps}) == 1:
        return (steps[-1],)
    return _named(steps)


def _named(steps: Sequence[NextStep]) -> tuple[NextStep, ...]:
    """Return one step for each distinct command, with its service's name in the label."""
    distinct = {step.command: step for step in steps}
    return tuple(replace(step, label=f"{step.service}: {step.label}") for step in distinct.values())
