"""Update an incident from its group of faults, and record that it was notified, resolved or merged."""

from msgspec.structs import replace

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents import summary
from fleetwarden.domain.incidents.grouping import Group, roots
from fleetwarden.domain.incidents.model import Affected, Entry, Fault, Incident, IncidentKind
from fleetwarden.domain.incidents.notifying import CRITICAL
from fleetwarden.domain.incidents.suggestions import decision_key, news_key
from fleetwarden.domain.lifecycles import FaultState
from fleetwarden.domain.next_steps import APPROVALS

ONSET: Micros = 15 * SECOND  # a failure at most this long before a breaker opened may represent the storm
STEADY: Micros = 60 * SECOND  # a person takes a service that has served this long to be repaired
SERVICES_MAX = 500
ENTRIES_FIRST, ENTRIES_LAST = 20, 40  # the lines of a long timeline that are kept


def advanced(group: Group, now: Micros) -> Incident:
    """Return the up-to-date incident of a group that has faults or open breakers. A new incident has seq 0."""
    starts = [fault.since for fault in group.faults] + [breaker.since for breaker in group.storms.values()]
    opened_at = min(starts)
    before = group.incidents[0] if group.incidents else Incident(opened_at=opened_at, kind=IncidentKind.DOWN, title="")
    after = _with_services(before, group, now)
    after = _with_relapses(after, group, now)
    after = _with_root_cause(after, group)
    after = summary.summarized(after, group)
    if after.title != before.title:
        is_new = not before.seq
        after = _logged(after, opened_at if is_new else now, after.title)
    new_decision = decision_key(after.steps) != decision_key(before.steps)
    # An approval is not logged as a block, because the timeline gets its approvals from the ledger.
    if after.blocked_by and new_decision and after.steps[0].verb not in APPROVALS:
        after = _logged(after, now, f"Blocked: {after.blocked_by}")
    return after


def _with_services(incident: Incident, group: Group, now: Micros) -> Incident:
    """Update the affected services, groups and storms. A service stays on the list after its fault is deleted."""
    # Start with the services listed so far as recovered, and then overwrite each one that still has a fault.
    services = {each.name: replace(each, failing=False) for known in group.incidents for each in known.services}
    for fault in group.faults:
        services[fault.service] = Affected(
            name=fault.service,
            group=fault.group,
            ready=fault.ready,
            total=fault.total,
            version=fault.version,
            failing=not fault.has_ended,
            withdrawn=fault.state is FaultState.WITHDRAWN,
        )
    affected = max(incident.affected, len(services))
    storm_groups = {scope.partition(":")[2] for scope in group.storms}  # a scope names its group after a colon
    groups = {*incident.groups, *(fault.group for fault in group.faults), *storm_groups}
    if incident.notified_at is not None and incident.announced is None:  # stored without the field `announced`
        incident = replace(incident, announced=tuple(each.name for each in incident.services))
    failing_first = sorted(services.values(), key=lambda each: not each.failing)
    has_grown = affected > incident.affected or not incident.seq  # a new incident has seq 0
    return replace(
        incident,
        services=tuple(failing_first[:SERVICES_MAX]),
        affected=affected,
        failing=len(group.failing),
        groups=tuple(sorted(groups)[:SERVICES_MAX]),
        storms=tuple(sorted(group.storms)),
        grew_at=now if has_grown else incident.grew_at,
    )


def _with_relapses(incident: Incident, group: Group, now: Micros) -> Incident:
    """Record since when each service has been serving, and which services went down again after serving steadily.

    Such a relapse is a new outage, and gets its own notification.
    """
    served_since = {name: since for each in group.incidents for name, since in each.serving.items()}
    started_at = {fault.service: fault.started_at for fault in group.faults}
    serving: dict[str, Micros] = {}
    for service in incident.services:
        if service.ready:
            # A later start of the replicas reveals a crash between two observations.
            serving[service.name] = max(served_since.get(service.name, now), started_at.get(service.name, 0))
    relapsed = {name for each in group.incidents for name in each.relapsed}
    for name, since in served_since.items():
        was_interrupted = serving.get(name) != since
        if was_interrupted and now - since >= STEADY:
            relapsed.add(name)
    return replace(incident, serving=serving, relapsed=tuple(sorted(relapsed)))


def _with_root_cause(incident: Incident, group: Group) -> Incident:
    """Return the incident as attributed to its root cause. Its `subject` is the service to blame, or "" for several."""
    causes = roots(group.faults)
    if group.storms or incident.kind is IncidentKind.STORM:
        storm = replace(incident, kind=IncidentKind.STORM)
        return replace(_with_cause_of_one(storm, group), subject="") if causes else storm
    if all(fault.application and not fault.has_failed_release for fault in causes):  # they only follow another member
        applications = {fault.application for fault in causes}
        failed = [fault for fault in group.faults if fault.has_failed_release and fault.application in applications]
        if failed and len(applications) == 1:
            return _with_subject(incident, failed[0])
        if incident.kind is IncidentKind.FAILED_RELEASE and incident.subject not in ("", *_names(group)):
            return incident  # the failed member has recovered first, and stays on the record
    if incident.subject and all(incident.subject in fault.needs for fault in causes):
        return incident  # the root cause has recovered before its dependants, and stays on the record
    # A fault that is merely the last one left did not cause the others, unless it is the subject already.
    explains_all = incident.affected == len(group.faults) or incident.subject == causes[0].service
    if len(causes) == 1 and explains_all:
        return _with_subject(incident, causes[0])
    # If all root causes wait for the same dependency, that is the subject, although it has no fault of its own yet.
    awaited = {fault.waits_for for fault in causes}
    subject = awaited.pop() if len(awaited) == 1 else ""
    return replace(_with_cause_of_one(incident, group), subject=subject, kind=_kind_of_several(incident, group))


def _names(group: Group) -> list[str]:
    return [fault.service for fault in group.faults]


def _with_subject(incident: Incident, root: Fault) -> Incident:
    """Make one fault the root cause, and copy its kind, cause, output and release to the incident."""
    same_subject = bool(incident.seq) and incident.subject == root.service
    is_now_degraded = same_subject and root.kind is IncidentKind.DEGRADED
    if root.failed_version is not None:  # a release has caused the fault
        kind = IncidentKind.FAILED_RELEASE
    elif is_now_degraded and incident.kind is not IncidentKind.FAILED_RELEASE:
        kind = incident.kind  # an outage is still recorded as one after some replicas are back
    else:
        kind = root.kind
    return replace(
        incident, subject=root.service, kind=kind, cause=root.cause, output=root.output, release=root.release
    )


def _kind_of_several(incident: Incident, group: Group) -> IncidentKind:
    """Return the kind of an incident with several root causes: DOWN if any was down, or else the example's kind."""
    if any(fault.was_down for fault in roots(group.faults)):
        return IncidentKind.DOWN
    example = _example(incident, group)
    return incident.kind if example is None else example.kind


def _with_cause_of_one(incident: Incident, group: Group) -> Incident:
    """Copy the cause and the output of one example fault to an incident that has several root causes."""
    example = _example(incident, group)
    if example is None:
        return incident
    return replace(incident, cause=summary.attributed_cause(example), output=example.output)


def _example(incident: Incident, group: Group) -> Fault | None:
    """Choose the fault whose cause is shown for an incident with several root causes.

    Prefer a fault that still fails, since the title names the failing services. Return None if all faults have ended
    and the incident already shows an example, so that the example stays.
    """
    candidates = roots(group.failing)
    if not candidates:
        shows_example = bool(incident.cause) and not incident.subject
        if shows_example:
            return None
        candidates = roots(group.faults)
    if group.storms:  # prefer a fault that began with the storm to an older one that has only joined the incident
        onset = min(breaker.since for breaker in group.storms.values()) - ONSET
        candidates = [fault for fault in candidates if fault.since >= onset] or candidates
    unobserved = [fault for fault in candidates if fault.observer]  # an unreachable engine explains the other faults
    return unobserved[0] if unobserved else candidates[0]


def notified(incident: Incident, group: Group, severity: str, now: Micros) -> Incident:
    """Record that a notification was sent, with the services and the next step that the notification named."""
    announced_before = set(incident.announced or ())
    after = replace(
        incident,
        notified_at=now,
        paged_at=now if severity == CRITICAL else incident.paged_at,
        notified_of=news_key(incident.steps),
        notified_unobserved=group.is_unobserved,
        announced=tuple(each.name for each in incident.services if each.failing or each.name in announced_before),
        relapsed=tuple(sorted(incident.serving)),
    )
    return _logged(after, now, f"Raised as {severity}")


def resolved(incident: Incident, now: Micros) -> Incident:
    """Close an incident that has no fault and no open breaker left."""
    title_reports_failure = bool(incident.failing or incident.storms)
    title = summary.recovery_title(incident) if title_reports_failure else incident.title
    return _logged(_closed(incident, title, now), now, "Resolved")


def merged(incident: Incident, into: Incident, now: Micros) -> Incident:
    """Close an incident whose faults have joined another."""
    after = replace(_closed(incident, incident.title, now), merged_into=into.seq)
    return _logged(after, now, f"Merged into {into.id}")


def _closed(incident: Incident, title: str, now: Micros) -> Incident:
    """Return the incident with its final title, and with nothing left failing or to do."""
    return replace(
        incident,
        resolved_at=now,
        title=title,
        services=tuple(replace(each, failing=False) for each in incident.services),
        failing=0,
        storms=(),
        steps=(),
        progress="",
        blocked_by="",
    )


def _logged(incident: Incident, at: Micros, text: str) -> Incident:
    """Add a line to the timeline, and drop the middle of a long one."""
    entries = (*incident.entries, Entry(at=at, text=text))
    if len(entries) > ENTRIES_FIRST + ENTRIES_LAST:
        entries = (*entries[:ENTRIES_FIRST], *entries[-ENTRIES_LAST:])
    return replace(incident, entries=entries)
