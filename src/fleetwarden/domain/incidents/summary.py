"""Make the title, the progress and the next steps of an incident from those of its faults."""

from collections.abc import Sequence

from msgspec.structs import replace

from fleetwarden.domain.failures import Failing
from fleetwarden.domain.incidents import suggestions
from fleetwarden.domain.incidents.grouping import Group, roots
from fleetwarden.domain.incidents.model import Fault, Handler, Incident, IncidentKind, NextStep
from fleetwarden.domain.incidents.notifying import new_outages, unannounced
from fleetwarden.domain.lifecycles import FaultState
from fleetwarden.domain.next_steps import APPROVALS, ROLLBACKS, Verb
from fleetwarden.domain.policy.circuit_breaker import Breaker
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.sentences import capitalised, listed, sentence

STEPS_MAX = 4
FEW_RECORDED_MAX = 250  # half of the services that an incident can list


def summarized(incident: Incident, group: Group) -> Incident:
    """Return the incident with its title, progress, obstacle and next steps."""
    # The root causes that still fail. Those that await a person's decision come first.
    failing_roots = sorted(roots(group.failing), key=lambda fault: not suggestions.decision_key(fault.steps))
    steps = _steps(group, failing_roots)
    if group.storms:
        breaker = next(iter(group.storms.values()))
        title, progress = _storm_title(incident, group, breaker), _storm_progress(group, breaker)
        return replace(incident, title=title, progress=progress, blocked_by="", steps=steps)
    title = _failure_title(incident, group, failing_roots) if group.failing else _ended_title(incident, group)
    return replace(
        incident, title=title, progress=_progress(failing_roots), blocked_by=_obstacle(failing_roots), steps=steps
    )


def notification_text(incident: Incident, group: Group) -> str:
    """Return the text of the notification that is due: the title, any news, the progress and the first step."""
    joined = [fault.service for fault in unannounced(incident, group)]
    down_again = new_outages(incident, group)
    if joined and incident.failing > 1:
        news = f"New in this incident: {listed(joined)}"
    elif down_again:
        news = f"This is a new outage of {listed(down_again)}"
    else:
        news = ""
    first_step = incident.steps[0].label if incident.steps else ""
    parts = (incident.title, news, capitalised(incident.progress), first_step)
    return " ".join(sentence(part) for part in parts if part)


def attributed_cause(fault: Fault) -> Reason | None:
    """Return the cause of a fault with its service's name.

    A lost observation gets no name, since its cause lies with the substrate and not with the service.
    """
    if fault.cause is None or fault.observer:
        return fault.cause
    return Failing.CAUSE_ON_SERVICE.of(service=fault.service, cause=fault.cause, output=fault.cause.output)


def recovery_title(incident: Incident) -> str:
    """Return the title of an incident whose services no longer fail."""
    if incident.affected <= 1:
        return f"{incident.subject} no longer fails" if incident.subject else "The storm is over"
    names = listed([each.name for each in incident.services], incident.affected)
    if all(each.withdrawn for each in incident.services):
        return f"{names} were stopped or removed"
    if incident.subject and incident.kind is IncidentKind.FAILED_RELEASE:
        return f"{names} no longer fail, after a failed release of {incident.subject}"
    if incident.subject and incident.kind is not IncidentKind.STORM:
        others = sum(each.name != incident.subject for each in incident.services)
        dependants = f"{others} dependants" if others > 1 else "dependant"
        return f"{incident.subject} and its {dependants} no longer fail"
    return f"{names} no longer fail"


def _storm_title(incident: Incident, group: Group, breaker: Breaker) -> str:
    """Return the title of a storm, with the services that fail.

    A breaker can open before most faults are recorded. Until then, the title uses the breaker's count and names.
    """
    names = [fault.service for fault in group.failing]
    few_recorded = len(incident.services) < min(breaker.unhealthy / 2, FEW_RECORDED_MAX)
    none_has_recovered = incident.failing == len(incident.services)
    if few_recorded and none_has_recovered:
        state = f"{breaker.unhealthy} services have failed ({listed(breaker.names, breaker.unhealthy)})"
    elif names:
        state = f"{_services_are(len(names))} failing ({listed(names)})"
    else:
        state = "its services have recovered"
    return f"Storm: {state}, and the circuit breaker is open"


def _storm_progress(group: Group, breaker: Breaker) -> str:
    """Say that repairs are paused. If fewer services fail now than opened the breaker, add how many had failed."""
    pause = "Automatic repairs are paused until the fleet has been stable for 5 minutes"
    if len(group.failing) < breaker.unhealthy:
        return f"{pause}, since {breaker.unhealthy} of {breaker.total} services failed"
    return pause


def _failure_title(incident: Incident, group: Group, failing_roots: Sequence[Fault]) -> str:
    """Return the title of the only root cause that still fails, or else a list of the failing services."""
    failing = group.failing
    if len(failing_roots) == 1:
        others = [fault.service for fault in failing if fault is not failing_roots[0]]
        dependants = f"; {_services_are(len(others))} failing with it ({listed(others)})" if others else ""
        return failing_roots[0].title + dependants
    names = listed([fault.service for fault in failing])
    if all(fault.state is FaultState.UNOBSERVED for fault in failing):
        return f"{len(failing)} services cannot be observed, so they are not repaired: {names}"
    shared = f" that depend on {incident.subject}" if incident.subject else ""
    return f"{len(failing)} services{shared} are failing: {names}"


def _ended_title(incident: Incident, group: Group) -> str:
    """Return the title of an incident whose faults have all ended.

    For a single service or a failed release, use the fault's own title, which says what runs now.
    """
    if incident.affected == 1:
        return group.faults[0].title
    if incident.kind is not IncidentKind.FAILED_RELEASE:
        return recovery_title(incident)
    for fault in group.faults:
        if fault.service == incident.subject:
            return fault.title
    # The subject's fault is already deleted. Keep the title if it was written after the recovery.
    had_ended = bool(group.incidents) and not group.incidents[0].failing
    return incident.title if had_ended else recovery_title(incident)


def _services_are(count: int) -> str:
    """Return "1 service is" or "N services are"."""
    return "1 service is" if count == 1 else f"{count} services are"


def _progress(failing_roots: Sequence[Fault]) -> str:
    """Return what the plane is doing about the root causes that still fail."""
    if len(failing_roots) == 1:
        return failing_roots[0].progress
    if failing_roots and all(fault.handler is Handler.PLANE for fault in failing_roots):
        return "They are starting" if all(each.only_starts for each in failing_roots) else "The plane is repairing them"
    return ""


def _obstacle(failing_roots: Sequence[Fault]) -> str:
    """Return what blocks the repair of the first root cause, or "".

    If there are several root causes, report the block only if it requires a decision from a person.
    """
    if not failing_roots:
        return ""
    first = failing_roots[0]
    if len(failing_roots) == 1 or suggestions.decision_key(first.steps):
        return first.blocked_by
    return ""


def _steps(group: Group, failing_roots: Sequence[Fault]) -> tuple[NextStep, ...]:
    """Return the next steps of an incident: all steps of its only root cause, or else the first step of each.

    Rollbacks follow those first steps, since services that were updated together may fail together.
    In a storm, clearing the circuit breaker comes first.
    """
    if group.storms:
        firsts = [step for step in _first_steps(failing_roots) if step.verb is not Verb.CLEAR_BREAKER]
        return (suggestions.clear_breaker(), *_combine_steps(firsts))[:STEPS_MAX]
    if not failing_roots:  # every fault has ended, but one may have left a step, such as reading its logs
        return next((fault.steps for fault in group.faults if fault.steps), ())
    if len(failing_roots) == 1:
        return failing_roots[0].steps[:STEPS_MAX]
    rollbacks = [step for fault in failing_roots for step in fault.steps[1:] if step.verb in ROLLBACKS]
    return (*_combine_steps(_first_steps(failing_roots))[:STEPS_MAX], *_named(rollbacks)[:STEPS_MAX])


def _first_steps(faults: Sequence[Fault]) -> list[NextStep]:
    """Return the first step of each fault that has any steps."""
    return [fault.steps[0] for fault in faults if fault.steps]


def _combine_steps(steps: Sequence[NextStep]) -> tuple[NextStep, ...]:
    """Shorten a list of steps from several services.

    Several approvals become one step. If all steps have the same command, one step stands for all. Every other step
    gets its service's name in its label.
    """
    approvals = {step.ref for step in steps if step.verb in APPROVALS}
    if len(approvals) > 1:
        others = [step for step in steps if step.verb not in APPROVALS]
        return (suggestions.approve_all(len(approvals)), *_named(others))
    share_one_command = len(steps) > 1 and len({step.command for step in steps}) == 1
    if share_one_command and not approvals:
        return (steps[-1],)
    return _named(steps)


def _named(steps: Sequence[NextStep]) -> tuple[NextStep, ...]:
    """Return one step for each distinct command, with its service's name in the label."""
    distinct = {step.command: step for step in steps}
    return tuple(replace(step, label=f"{step.service}: {step.label}") for step in distinct.values())
