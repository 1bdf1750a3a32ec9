"""Update an incident from its group of faults, and record that it was notified, resolved or merged."""

from __future__ import annotations

from msgspec.structs import replace

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents import summary
from fleetwarden.domain.incidents.grouping import Group, roots
from fleetwarden.domain.incidents.model import Affected, Entry, Fault, Incident, IncidentKind, Remedy
from fleetwarden.domain.incidents.notifying import CRITICAL
from fleetwarden.domain.incidents.remedies import decision_key, news_key
from fleetwarden.domain.lifecycles import FaultState

__all__ = ["advanced", "merged", "notified", "resolved"]

ONSET: Micros = 15 * SECOND  # a failure this close to the opening of a breaker stands for its storm
STEADY: Micros = 60 * SECOND  # a person takes a service that has served this long to be repaired
SERVICES_MAX = 500
ENTRIES_FIRST, ENTRIES_LAST = 20, 40  # the lines of a long timeline that are kept


def advanced(group: Group, now: Micros) -> Incident:
    """Return the up-to-date incident of a group that has faults or open breakers. A new incident has seq 0."""
    opened_at = min([*(fault.since for fault in group.faults), *(breaker.since for breaker in group.storms.values())])
    before = group.incidents[0] if group.incidents else Incident(opened_at=opened_at, kind=IncidentKind.DOWN, title="")
    after = _with_services(before, group, now)
    after = _with_relapses(after, group, now)
    after = _with_root_cause(after, group)
    after = summary.summarized(after, group)
    if after.title != before.title:
        after = _logged(after, now if before.seq else opened_at, after.title)
    new_decision = decision_key(after.steps) != decision_key(before.steps)
    if after.blocked_by and new_decision and after.steps[0].action is not Remedy.APPROVE:
        after = _logged(after, now, f"Blocked: {after.blocked_by}")
    return after


def _with_services(incident: Incident, group: Group, now: Micros) -> Incident:
    """Update the affected services, groups and storms. A service stays on the list after its fault is deleted."""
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
    storm_groups = {scope.partition(":")[2] for scope in group.storms}
    groups = {*incident.groups, *(fault.group for fault in group.faults), *storm_groups}
    if incident.notified_at is not None and incident.announced is None:  # as an earlier release stored it
        incident = replace(incident, announced=tuple(each.name for each in incident.services))
    return replace(
        incident,
        services=tuple(sorted(services.values(), key=lambda each: not each.failing)[:SERVICES_MAX]),
        affected=affected,
        failing=len(group.failing),
        groups=tuple(sorted(groups)[:SERVICES_MAX]),
        storms=tuple(sorted(group.storms)),
        grew_at=now if affected > incident.affected or not incident.seq else incident.grew_at,
    )


def _with_relapses(incident: Incident, group: Group, now: Micros) -> Incident:
    """Note the services that go down again after serving steadily, since such an outage gets its own notification."""
    earlier = {name: since for each in group.incidents for name, since in each.serving.items()}
    starts = {fault.service: fault.started_at for fault in group.faults}  # a crash may fall between two observations
    ready = (each.name for each in incident.services if each.ready)
    serving = {name: max(earlier.get(name, now), starts.get(name, 0)) for name in ready}
    lost = {name for name, since in earlier.items() if serving.get(name) != since and now - since >= STEADY}
    relapsed = lost.union(*(each.relapsed for each in group.incidents))
    return replace(incident, serving=serving, relapsed=tuple(sorted(relapsed)))


def _with_root_cause(incident: Incident, group: Group) -> Incident:
    """Set the subject, the kind, the cause and the output of an incident."""
    causes = roots(group.faults)
    if group.storms or incident.kind is IncidentKind.STORM:
        storm = replace(incident, kind=IncidentKind.STORM)
        return replace(_with_cause_of_one(storm, group), subject="") if causes else storm
    if incident.subject and all(incident.subject in fault.needs for fault in causes):
        return incident  # the root cause has recovered before its dependants, and stays on the record
    explains_all = incident.affected == len(group.faults) or incident.subject == causes[0].service
    if len(causes) == 1 and explains_all:
        return _with_subject(incident, causes[0])
    awaited = {fault.waits_for for fault in causes}  # a dependency may not have failed its own health check yet
    subject = awaited.pop() if len(awaited) == 1 else ""
    return replace(_with_cause_of_one(incident, group), subject=subject, kind=_kind_of_several(incident, group))


def _with_subject(incident: Incident, root: Fault) -> Incident:
    """Make one fault the root cause. An incident keeps its worst kind while that service is only degraded."""
    same_subject = bool(incident.seq) and incident.subject == root.service
    if root.failed_version is not None:
        kind = IncidentKind.FAILED_RELEASE
    elif same_subject and root.kind is IncidentKind.DEGRADED and incident.kind is not IncidentKind.FAILED_RELEASE:
        kind = incident.kind
    else:
        kind = root.kind
    return replace(
        incident, subject=root.service, kind=kind, cause=root.cause, output=root.output, release=root.release
    )


def _kind_of_several(incident: Incident, group: Group) -> IncidentKind:
    """Return the kind of an incident with several root causes: DOWN if any of them was down."""
    if any(fault.was_down for fault in roots(group.faults)):
        return IncidentKind.DOWN
    example = _example(incident, group)
    return incident.kind if example is None else example.kind


def _with_cause_of_one(incident: Incident, group: Group) -> Incident:
    """Give an incident with several root causes the cause and the output of one, under that service's name."""
    example = _example(incident, group)
    if example is None:
        return incident
    return replace(incident, cause=summary.attributed_cause(example), output=example.output)


def _example(incident: Incident, group: Group) -> Fault | None:
    """Return the fault that stands for several root causes: one that still fails, so that it fits the title.

    Return None if all have ended, and the incident already has such a cause.
    """
    candidates = roots(group.failing)
    if not candidates:
        if incident.cause and not incident.subject:
            return None
        candidates = roots(group.faults)
    if group.storms:  # an earlier failure may have joined the storm
        onset = min(breaker.since for breaker in group.storms.values()) - ONSET
        candidates = [fault for fault in candidates if fault.since >= onset] or candidates
    return next((fault for fault in candidates if fault.observer), candidates[0])  # a lost engine explains the rest


def notified(incident: Incident, group: Group, severity: str, now: Micros) -> Incident:
    """Record a notification, and what it has told people."""
    before = set(incident.announced or ())
    after = replace(
        incident,
        notified_at=now,
        paged_at=now if severity == CRITICAL else incident.paged_at,
        notified_of=news_key(incident.steps),
        notified_unobserved=group.is_unobserved,
        announced=tuple(each.name for each in incident.services if each.failing or each.name in before),
        relapsed=(),
    )
    return _logged(after, now, f"Notified as {severity}")


def resolved(incident: Incident, now: Micros) -> Incident:
    """Close an incident that has no fault and no open breaker left."""
    title = summary.recovery_title(incident) if incident.failing or incident.storms else incident.title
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
