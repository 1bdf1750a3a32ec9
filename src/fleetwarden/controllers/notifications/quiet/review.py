"""Go through a quiet target's agenda: tell the stories that have ended, and send the report."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from fleetwarden.controllers.notifications.quiet.target import QuietTarget
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.incidents.model import Incident
from fleetwarden.domain.lifecycles import FaultState, Phase
from fleetwarden.domain.notifications.grouping import Fields
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.domain.quiet import messages
from fleetwarden.domain.quiet.agenda import (
    DAY,
    OFFERED,
    REPEATED_REPAIRS,
    Ending,
    Topic,
    Waiting,
    is_report_due,
)
from fleetwarden.domain.reconciliation.overrides import ForeignState
from fleetwarden.domain.rollouts.report import warnings_of
from fleetwarden.domain.updates.model import UpdateState

__all__ = ["review"]

AGENDA_BYTES_MAX = 200_000  # a larger agenda would not fit the store, so everything on it is told at once


def review(target: QuietTarget) -> None:
    """Tell the stories that have ended or waited for long enough, and send the report if it is due."""
    is_full = len(msgspec.json.encode(target.agenda)) > AGENDA_BYTES_MAX
    deadline = target.now + DAY if is_full else target.now
    steps = {Ending.VERDICT: _verdict, Ending.OUTCOME: _outcome, Ending.STABILITY: _stability}
    for story in target.agenda.waiting:
        try:
            has_ended = story.ending in steps and steps[story.ending](target, story, story.is_overdue(deadline))
        except NotFound:  # its record has been pruned
            has_ended = True
        if has_ended:
            target.agenda = target.agenda.without(story)
    _stops(target, deadline)
    _report(target)


def _verdict(target: QuietTarget, story: Waiting, is_overdue: bool) -> bool:
    """Add an update to the report once it has its verdict. A failure is told by its incident."""
    record = target.tx.outbox.get(story.ref)
    release = target.records.release_of(record)
    if release is None or release.failure is not None or release.recalled:
        return True
    if release.is_open and not is_overdue:
        return False
    if release.phase is not Phase.CANCELLED:
        change = target.records.change(story.service, release)
        line = messages.update_line(story.service, change, release, warnings_of(record.rollout), target.now)
        target.agenda = target.agenda.with_line(line)
    return True


def _outcome(target: QuietTarget, story: Waiting, is_overdue: bool) -> bool:
    """Tell an incident that has not paged: in one message after its end, or as it stands if it lasts."""
    incident = target.tx.incidents.get(story.ref)
    if incident.merged_into is not None:
        wider = target.tx.incidents.get(incident.merged_into)
        if not target.was_told(wider):
            target.wait(Ending.OUTCOME, wider.subject, wider.seq)
        return True
    fields = Fields(kind=NoticeKind.INCIDENT, incident=incident.id, link=f"/incidents/{incident.id}")
    notice = target.notice(incident.subject, "error", fields)
    if incident.resolved_at is not None:
        facts = target.records.incident(incident)
        if facts.failed is not None and target.records.is_still_alerting(facts.failed.release):
            return False  # ready replicas show no recovery here, and the playbook pages if the alert lasts
        if facts.failed is not None or not _has_repair(target, incident):
            target.send(
                replace(notice, severity="warning"),
                messages.incident_ended(facts, was_told=False),
                target.names(incident),
            )
    elif is_overdue:
        target.announce(incident, replace(notice, key=incident.key))
    return is_overdue or incident.resolved_at is not None


def _has_repair(target: QuietTarget, incident: Incident) -> bool:
    """Whether the report will name a repair that was made during the incident."""
    services = {each.name for each in incident.services}
    pending = any(each.ending is Ending.STABILITY and each.service in services for each in target.agenda.waiting)
    return pending or any(line.topic is Topic.REPAIRED and line.service in services for line in target.agenda.lines)


def _stability(target: QuietTarget, story: Waiting, is_overdue: bool) -> bool:
    """Add a repair that has lasted to the report. Warn once of repeated repairs; further ones are routine."""
    if not is_overdue:
        return False
    fault = target.records.faults.get(story.service)
    if fault is not None and fault.state is FaultState.FAILING:  # it has not lasted; the next repair is reported
        return True
    request = target.tx.outbox.get(story.ref).request
    target.agenda = target.agenda.with_repair(story.service, story.at)
    count = len(target.agenda.repairs[story.service])
    if count == REPEATED_REPAIRS:
        fields = Fields(kind=NoticeKind.ACTION, command=f"fleetwarden logs {story.service}")
        target.send(target.notice(story.service, "warning", fields), messages.repeated_repairs(request), {})
    else:
        topic = Topic.REPAIRED if count < REPEATED_REPAIRS else Topic.ROUTINE
        target.agenda = target.agenda.with_line(messages.repair_line(request, story.at, target.zone, topic))
    return True


def _stops(target: QuietTarget, deadline: Micros) -> None:
    """Send one message for all stops by hand, once the oldest has lasted for long."""
    stories = [each for each in target.agenda.waiting if each.ending is Ending.START]
    if not stories:
        return
    held = {each.seq for each in target.tx.foreign.standing() if each.status is ForeignState.HELD}
    lasting = [each for each in stories if each.ref in held and target.service_of(each.service) is not None]
    if any(each.is_overdue(deadline) for each in lasting):
        text = messages.stops(sorted(each.service for each in lasting))
        target.send(target.notice("", "info", Fields(kind=NoticeKind.DRIFT)), text, {})
        lasting = []
    target.agenda = target.agenda.without(*(each for each in stories if each not in lasting))


def _report(target: QuietTarget) -> None:
    """Send the report if it is due, without the offers that have ended and the updates that were undone meanwhile."""
    if not target.agenda.lines:
        return
    updates = target.records.updates
    updating = any(each.state is UpdateState.UPDATING for each in updates.values())
    is_due = is_report_due(
        target.agenda, target.now, report_at=target.settings.report_at, zone=target.zone, updating=updating
    )
    if not is_due and len(msgspec.json.encode(target.agenda)) <= AGENDA_BYTES_MAX:
        return
    offered = {each.service for each in updates.values() if each.state in OFFERED and each.choice is None}
    lines = [line for line in target.agenda.lines if not line.image or line.service in offered]
    lines = [line for line in lines if not (line.release and target.records.is_undone(line.service, line.release))]
    if lines:
        fields = Fields(kind=NoticeKind.ACTION)
        if any(line.topic in (Topic.UPDATED, Topic.AVAILABLE, Topic.HELD) for line in lines):
            fields = Fields(kind=NoticeKind.UPDATE, link="/updates", command="fleetwarden updates")
        target.send(target.notice("", "info", fields), messages.report(lines), {})
    target.agenda = replace(target.agenda, lines=())
