"""Advance an incident from its group of faults, and decide when to notify.

An incident notifies once when it is due, again under the same key if a person has something new to do or after four
hours, and once when it is resolved.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents import remedies
from fleetwarden.domain.incidents.grouping import Group
from fleetwarden.domain.incidents.model import Affected, Entry, Fault, Incident, IncidentKind, NextStep, Remedy
from fleetwarden.domain.sentences import listed

__all__ = [
    "CRITICAL",
    "REMIND_AFTER",
    "advanced",
    "merged",
    "new_outages",
    "notified",
    "resolved",
    "severity_due",
    "unannounced",
]

CRITICAL, ERROR = "critical", "error"
GATHER: Micros = 3 * SECOND  # without a new service, before the first notification
GATHER_MAX: Micros = 30 * SECOND
ONSET: Micros = 15 * SECOND  # a failure this close to the opening of a breaker stands for its storm
UPDATE_AFTER: Micros = 60 * SECOND
STEADY: Micros = 60 * SECOND  # a person takes a service that has served this long to be repaired
JOINED_AFTER: Micros = 9 * SECOND  # between the notifications of outages that join an incident
PAGE_AGAIN_AFTER: Micros = 900 * SECOND  # an earlier update is only an error: the person is still awake
REMIND_AFTER: Micros = 4 * 3600 * SECOND
WIDE = 3  # so many services without a ready replica are notified at once: as an error while they are being repaired
SERVICES_MAX = 500
STEPS_MAX = 4
_OWN_CHOICE = (Remedy.ROLL_BACK, Remedy.PROPOSE)  # these follow a rejection, of which the person knows
ENTRIES_FIRST, ENTRIES_LAST = 20, 40


def advanced(group: Group, now: Micros) -> Incident:
    """The incident of a group that has faults or open breakers; with seq 0 if it is new."""
    opened_at = min([*(fault.since for fault in group.faults), *(breaker.since for breaker in group.storms.values())])
    before = group.incidents[0] if group.incidents else Incident(opened_at=opened_at, kind=IncidentKind.DOWN, title="")
    failing = [fault for fault in group.faults if fault.healthy_since is None]
    leading = sorted(_roots(failing), key=lambda fault: _asks(fault.steps) == "")
    after = _with_cause(_with_relapses(_with_services(before, group, now), group, now), group)
    lead = leading[0] if leading else None
    after = replace(
        after,
        title=_title(after, group, failing, leading),
        storms=tuple(sorted(group.storms)),
        steps=_steps(group, leading),
        progress=_progress(leading),
        blocked_by="" if lead is None or (leading[1:] and _asks(lead.steps) == "") else lead.blocked_by,
    )
    if group.storms:
        breaker = next(iter(group.storms.values()))
        pause = "Automatic repairs are paused until the fleet has been stable for 5 minutes"
        onset = f", since {breaker.unhealthy} of {breaker.total} services failed" * (len(failing) < breaker.unhealthy)
        after = replace(after, blocked_by="", progress=pause + onset)
    if after.title != before.title:
        after = _logged(after, now if before.seq else opened_at, after.title)
    if after.blocked_by and _asks(after.steps) != _asks(before.steps) and after.steps[0].action is not Remedy.APPROVE:
        after = _logged(after, now, f"Blocked: {after.blocked_by}")
    return after


def _progress(leading: Sequence[Fault]) -> str:
    if leading[1:]:
        return "The plane is repairing them" if all(map(_is_in_repair, leading)) else ""
    return leading[0].progress if leading else ""


def _roots(faults: Sequence[Fault]) -> list[Fault]:
    """Those that depend on none of the others. One member speaks for the release of an application."""
    names = {fault.service for fault in faults}
    roots = [fault for fault in faults if names.isdisjoint(fault.needs)]
    by_urgency = sorted(roots, key=lambda fault: (not _asks(fault.steps), not fault.steps, bool(fault.ready)))
    speakers = {fault.application: fault for fault in reversed(by_urgency)}
    return [fault for fault in roots if not fault.application or speakers[fault.application] is fault]


def _with_services(incident: Incident, group: Group, now: Micros) -> Incident:
    services = {each.name: replace(each, failing=False) for known in group.incidents for each in known.services}
    for fault in group.faults:
        services[fault.service] = Affected(
            name=fault.service,
            group=fault.group,
            ready=fault.ready,
            total=fault.total,
            version=fault.version,
            failing=fault.healthy_since is None,
            withdrawn=fault.withdrawn,
        )
    affected = max(incident.affected, len(services))
    scopes = {scope.partition(":")[2] for scope in group.storms}
    if incident.notified_at is not None and incident.announced is None:  # as an earlier release stored it
        incident = replace(incident, announced=tuple(each.name for each in incident.services))
    return replace(
        incident,
        services=tuple(sorted(services.values(), key=lambda each: not each.failing)[:SERVICES_MAX]),
        affected=affected,
        failing=sum(fault.healthy_since is None for fault in group.faults),
        groups=tuple(sorted({*incident.groups, *(fault.group for fault in group.faults), *scopes})[:SERVICES_MAX]),
        grew_at=now if affected > incident.affected or not incident.seq else incident.grew_at,
    )


def _with_relapses(incident: Incident, group: Group, now: Micros) -> Incident:
    """An incident may outlast an outage, and its notifications do not stand for the next one."""
    earlier = {name: since for each in group.incidents for name, since in each.serving.items()}
    starts = {fault.service: fault.started_at for fault in group.faults}  # a crash may fall between two observations
    ready = (each.name for each in incident.services if each.ready)
    serving = {name: max(earlier.get(name, now), starts.get(name, 0)) for name in ready}
    lost = {name for name, since in earlier.items() if serving.get(name) != since and now - since >= STEADY}
    relapsed = lost.union(*(each.relapsed for each in group.incidents))
    return replace(incident, serving=serving, relapsed=tuple(sorted(relapsed)))


def _with_cause(incident: Incident, group: Group) -> Incident:
    """The root cause stays on the record when its service recovers before the others."""
    roots = _roots(group.faults)
    stormy = bool(group.storms) or incident.kind is IncidentKind.STORM
    if not roots:
        return replace(incident, kind=IncidentKind.STORM)
    root = roots[0]
    if incident.subject and not stormy and all(incident.subject in fault.needs for fault in roots):
        return incident
    single = len(roots) == 1 and (incident.affected == len(group.faults) or incident.subject == root.service)
    if single and not stormy:
        worst = incident.seq and incident.subject == root.service and root.kind is IncidentKind.DEGRADED
        kind = incident.kind if worst and incident.kind is not IncidentKind.FAILED_RELEASE else root.kind
        kind = kind if root.failed_version is None else IncidentKind.FAILED_RELEASE
        return replace(
            incident, subject=root.service, kind=kind, cause=root.cause, output=root.output, release=root.release
        )
    if group.storms and incident.paged_at is None:  # an earlier failure may have joined it first
        onset = min(breaker.since for breaker in group.storms.values()) - ONSET
        roots = [fault for fault in roots if fault.since >= onset] or roots
        root, incident = roots[0], replace(incident, cause="", output=None)
    awaited = {fault.waits_for for fault in roots}
    cause = incident.cause if incident.seq and not incident.subject else ""
    cause = next((fault.cause for fault in roots if fault.observer), cause)  # a lost engine explains the rest
    failing = [fault for fault in roots if fault.healthy_since is None]
    was_unobserved = incident.notified_unobserved or incident.kind is IncidentKind.UNOBSERVED
    was_unobserved = was_unobserved or any(fault.observer for fault in roots)
    if failing and was_unobserved and not any(fault.observer for fault in failing):
        root, cause = failing[0], ""  # the engine is back
    cause = cause or (root.cause if root.observer or not root.cause else f"{root.service}: {root.cause}")
    outputs = (fault.output for fault in roots if fault.output and cause.startswith(f"{fault.service}: "))
    same = cause == incident.cause or cause.startswith(f"{incident.subject}: ")
    return replace(
        incident,
        subject=awaited.pop() if len(awaited) == 1 and not stormy else "",
        kind=IncidentKind.STORM if stormy else IncidentKind.DOWN if root.was_down else root.kind,
        cause=cause,
        output=(incident.output if same else None) or next(outputs, None),  # that of the service in its cause
    )


def _title(incident: Incident, group: Group, failing: Sequence[Fault], leading: Sequence[Fault]) -> str:
    names = listed([fault.service for fault in failing])
    if group.storms:
        breaker = next(iter(group.storms.values()))
        state = f"{_services(len(failing))} failing ({names})" if failing else "its services have recovered"
        if incident.failing == len(incident.services) < min(breaker.unhealthy, SERVICES_MAX) / 2:
            # The others are not recorded yet, or have incidents of their own.
            state = f"{breaker.unhealthy} services have failed ({listed(breaker.names, breaker.unhealthy)})"
        return f"Storm: {state}, and the circuit breaker is open"
    if len(leading) == 1:
        others = [fault.service for fault in failing if fault is not leading[0]]
        dependants = f"; {_services(len(others))} failing with it ({listed(others)})" if others else ""
        return leading[0].title + dependants
    if failing and all(fault.observer for fault in failing):
        return f"{len(failing)} services cannot be observed, so they are not repaired: {names}"
    if failing:
        shared = f" that depend on {incident.subject}" if incident.subject else ""
        return f"{len(failing)} services{shared} are failing: {names}"
    if incident.affected == 1:
        return group.faults[0].title
    if incident.kind is not IncidentKind.FAILED_RELEASE:
        return _recovered(incident)
    # The end of a failed release says which version runs now.
    own = (fault.title for fault in group.faults if fault.service == incident.subject)
    settled = bool(group.incidents) and not group.incidents[0].failing
    return next(own, incident.title if settled else _recovered(incident))


def _recovered(incident: Incident) -> str:
    if incident.affected <= 1:
        return f"{incident.subject} no longer fails" if incident.subject else "The storm is over"
    if all(each.withdrawn for each in incident.services):
        return f"{listed([each.name for each in incident.services], incident.affected)} were stopped or removed"
    others = sum(each.name != incident.subject for each in incident.services)
    if incident.subject and incident.kind is not IncidentKind.STORM:
        return f"{incident.subject} and its {f'{others} dependants' if others > 1 else 'dependant'} no longer fail"
    return f"{listed([each.name for each in incident.services], incident.affected)} no longer fail"


def _services(count: int) -> str:
    return "1 service is" if count == 1 else f"{count} services are"


def _steps(group: Group, leading: Sequence[Fault]) -> tuple[NextStep, ...]:
    steps = [remedies.clear_breaker()] if group.storms else []
    if len(leading) == 1 and not group.storms:
        return leading[0].steps[:STEPS_MAX]
    if not leading:
        return tuple(steps or next((fault.steps for fault in group.faults if fault.steps), ()))
    firsts = [fault.steps[0] for fault in leading if fault.steps]
    approvals = list({step.ref for step in firsts if step.action is Remedy.APPROVE})
    if approvals[1:]:
        steps.append(remedies.approve_all(len(approvals)))
        firsts = [step for step in firsts if step.action is not Remedy.APPROVE]
    distinct = {step.command: step for step in firsts if not (group.storms and step.action is Remedy.CLEAR_BREAKER)}
    if len(distinct) == 1 and not approvals and firsts[1:]:  # one remedy for all
        return (*steps, *distinct.values())
    steps += [replace(step, label=f"{step.service}: {step.label}") for step in list(distinct.values())[:STEPS_MAX]]
    return tuple(steps[:STEPS_MAX])


def _asks(steps: Sequence[NextStep]) -> str:
    """The identity of what only a person can do, or ""."""
    return _news(steps) if steps and steps[0].action is not Remedy.INSPECT else ""


def _news(steps: Sequence[NextStep]) -> str:
    """The same, also for advice that is worth a notification."""
    told = steps and (steps[0].action is not Remedy.INSPECT or steps[0].ref)
    return f"{steps[0].action}:{steps[0].ref}" if told else ""


def _logged(incident: Incident, at: Micros, text: str) -> Incident:
    entries = (*incident.entries, Entry(at=at, text=text))
    if len(entries) > ENTRIES_FIRST + ENTRIES_LAST:
        entries = (*entries[:ENTRIES_FIRST], *entries[-ENTRIES_LAST:])
    return replace(incident, entries=entries)


def severity_due(incident: Incident, group: Group, now: Micros) -> str:
    """The severity of the notification to send now, or ""."""
    managed = [fault for fault in group.faults if fault.managed]
    due = [fault for fault in managed if fault.notify_at is not None and fault.notify_at <= now]
    down = sum(not (fault.ready or fault.observer) and fault.healthy_since is None for fault in managed)
    waits = any(fault.frozen or _awaits_rollback_decision(fault, now) for fault in managed)
    wide = bool(group.storms) or (down >= WIDE and not waits)
    if not (due or wide):
        return ""
    stuck = bool(group.storms) or (wide and not _is_being_repaired(group))
    severity = CRITICAL if stuck or any(fault.critical for fault in due) else ERROR
    overdue = any(fault.overdue for fault in due)
    if incident.notified_at is None:
        unexplained = all(fault.waits_for for fault in _roots(group.faults)) and not (group.storms or overdue)
        gathering = now - incident.grew_at < GATHER or unexplained
        opened_at = min((fault.opens_at for fault in group.faults if fault.opens_at <= now), default=0)
        began_at = max([incident.opened_at, opened_at, *(breaker.since for breaker in group.storms.values())])
        gathering = gathering or now - began_at < GATHER * bool(group.storms)
        return "" if gathering and now - began_at < GATHER_MAX else severity
    if severity == CRITICAL and incident.paged_at is None:
        # A repair that was announced gets its time, also if a change of leader hides its outcome for a moment.
        repairing = wide and not (group.storms or overdue) and now - incident.notified_at < UPDATE_AFTER
        return "" if repairing else severity
    if (joined := unannounced(incident, group)) and now - incident.notified_at >= JOINED_AFTER:
        announced = set(incident.announced or ())
        causes = {name for fault in group.faults if fault.service in announced for name in fault.needs}
        explained = all(fault.service in causes or announced.intersection(fault.needs) for fault in joined)
        return ERROR if explained else severity
    reminder = now - incident.notified_at >= REMIND_AFTER and (incident.failing or incident.storms)
    if reminder or new_outages(incident, group):
        return severity
    news = _news(incident.steps) not in ("", incident.notified_of)
    unanswered = incident.notified_of.startswith(Remedy.APPROVE) and not any(fault.declined for fault in group.faults)
    expired = news and unanswered and incident.steps[0].action is Remedy.ROLL_BACK and not incident.progress
    news = news and (expired or incident.steps[0].action not in _OWN_CHOICE)
    news = news and (incident.steps[0].action is not Remedy.CLEAR_BREAKER or bool(group.storms))
    news = news and not any(fault.requested == incident.steps[0].ref != "" for fault in group.faults)
    if not (news or _turns_out_down(incident, group)) or now - incident.notified_at < UPDATE_AFTER:
        return ""
    return ERROR if incident.paged_at is not None and now - incident.paged_at < PAGE_AGAIN_AFTER else severity


def _is_unobserved(group: Group) -> bool:
    return any(fault.observer and fault.healthy_since is None for fault in group.faults)


def _turns_out_down(incident: Incident, group: Group) -> bool:
    """Whether its services can be observed again, and one has a failure that the plane is not repairing."""
    failing = _roots([fault for fault in group.faults if fault.managed and fault.healthy_since is None])
    return incident.notified_unobserved and not _is_unobserved(group) and not all(map(_is_in_repair, failing))


def unannounced(incident: Incident, group: Group) -> list[Fault]:
    """The overdue outages that have joined the incident since its notifications."""
    if incident.notified_at is None:
        return []
    missing = {each.name for each in incident.services}.difference(incident.announced or ())
    return [fault for fault in group.faults if fault.overdue and fault.service in missing]


def new_outages(incident: Incident, group: Group) -> list[str]:
    """The services with an overdue outage that have served steadily since an earlier notification."""
    overdue = (fault.service for fault in group.faults if fault.managed and fault.overdue)
    return [name for name in overdue if name in incident.relapsed and incident.notified_at is not None]


def _awaits_rollback_decision(fault: Fault, now: Micros) -> bool:
    """Its release has just failed. Within seconds it is known whether a person is needed, and for what."""
    undecided = fault.kind is IncidentKind.FAILED_RELEASE and not (fault.critical or fault.progress)
    return undecided and fault.notify_at is not None and now < fault.notify_at


def _is_being_repaired(group: Group) -> bool:
    """Whether the plane can repair every root cause that still fails without a person."""
    roots = _roots([fault for fault in group.faults if fault.healthy_since is None])
    return all(fault.waits_for or _is_in_repair(fault) for fault in roots)


def _is_in_repair(fault: Fault) -> bool:
    """Its `progress` may also say why the plane leaves it alone."""
    return bool(fault.progress) and not (fault.blocked_by or _asks(fault.steps))


def notified(incident: Incident, group: Group, severity: str, now: Micros) -> Incident:
    paged_at = now if severity == CRITICAL else incident.paged_at
    after = replace(incident, notified_at=now, notified_of=_news(incident.steps), paged_at=paged_at)
    after = replace(after, notified_unobserved=_is_unobserved(group), relapsed=())
    before = set(incident.announced or ())
    after = replace(after, announced=tuple(each.name for each in after.services if each.failing or each.name in before))
    return _logged(after, now, f"Notified as {severity}")


def resolved(incident: Incident, now: Micros) -> Incident:
    title = _recovered(incident) if incident.failing or incident.storms else incident.title
    return _logged(_closed(incident, title, now), now, "Resolved")


def merged(incident: Incident, into: Incident, now: Micros) -> Incident:
    after = replace(_closed(incident, incident.title, now), merged_into=into.seq)
    return _logged(after, now, f"Merged into {into.id}")


def _closed(incident: Incident, title: str, now: Micros) -> Incident:
    services = tuple(replace(each, failing=False) for each in incident.services)
    return replace(
        incident,
        resolved_at=now,
        title=title,
        services=services,
        failing=0,
        storms=(),
        steps=(),
        progress="",
        blocked_by="",
    )
