"""Decide what becomes of a notice that is routed to a quiet target.

A notice only says that a record has changed. That record decides the result: a message now, a story on the agenda, or
nothing. A notice that belongs to no story is passed on.
"""

from __future__ import annotations

from msgspec.structs import replace

from fleetwarden.controllers.notifications.quiet.target import QuietTarget
from fleetwarden.domain.actions import ActionApproval, Kind, OutboxRecord, Source
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.identifiers import parse_id
from fleetwarden.domain.incidents.model import Incident, IncidentKind
from fleetwarden.domain.incidents.situation import is_repair
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.notifications.grouping import CRITICAL, RoutedNotice
from fleetwarden.domain.notifications.kinds import UNCOVERED, NoticeKind
from fleetwarden.domain.policy.approvers import describe_needed
from fleetwarden.domain.quiet import messages
from fleetwarden.domain.quiet.agenda import (
    OFFERED,
    Ending,
)
from fleetwarden.domain.reconciliation.overrides import ForeignField, ForeignState
from fleetwarden.domain.rollouts.watch import WatchStatus
from fleetwarden.ports.pages import Page
from fleetwarden.ports.stores import JournalEntry

__all__ = ["take"]

_REPEATING = (Source.FOLLOW, Source.RECONCILER, Source.AUTOSCALER)  # they ask again when an approval has expired
_DELAYED = (IncidentKind.DEGRADED, IncidentKind.UNOBSERVED)  # these have waited before their first notice


def take(target: QuietTarget, entry: JournalEntry, notice: RoutedNotice, *, gets_incidents: bool) -> None:
    """Handle a notice. `gets_incidents` says whether the routes also send this target the service's incidents."""
    try:
        is_handled = _handle(target, entry, notice, gets_incidents=gets_incidents)
    except NotFound:  # its record has been pruned
        is_handled = False
    if not is_handled:
        state = "" if notice.fields.kind == NoticeKind.ALERT else target.records.condition(notice.subject)
        target.outgoing.append(replace(notice, fields=replace(notice.fields, condition=state)))


def _handle(target: QuietTarget, entry: JournalEntry, notice: RoutedNotice, *, gets_incidents: bool) -> bool:
    """Act on a notice that belongs to a story, and return whether it does."""
    if entry.detail.get(UNCOVERED):
        return False
    match notice.fields.kind:
        case NoticeKind.INCIDENT if notice.fields.incident:
            return _incident(target, notice)
        case NoticeKind.ACTION:
            return _action(target, entry, notice, gets_incidents=gets_incidents)
        case NoticeKind.APPROVAL if notice.fields.approval:
            return _approval(target, entry, notice)
        case NoticeKind.UPDATE if notice.severity == "info":
            return _offer(target, notice.subject)
        case NoticeKind.DRIFT if not notice.key:
            return _drift(target, entry)
        case NoticeKind.ROLLOUT:
            return _rollout(target, entry, notice)
        case NoticeKind.WATCH:
            return _is_told_otherwise(target, entry, gets_incidents=gets_incidents)
        case NoticeKind.NOT_PLACED | NoticeKind.NOT_CONVERGED if not notice.fields.resolved:
            return target.is_in_told_incident(notice.subject)
        case NoticeKind.REPEATED_FAILURE | NoticeKind.STORM:  # each has an incident
            return gets_incidents
        case _:
            return False


def _incident(target: QuietTarget, notice: RoutedNotice) -> bool:
    """Page at once. Let an incident that the plane is handling end first, and repeat one only for a new step."""
    incident = target.tx.incidents.get(parse_id("INC", notice.fields.incident))
    was_told = target.was_told(incident)
    if notice.fields.resolved:
        target.agenda = target.agenda.with_advice(incident.id, None)
        if was_told:
            target.send(
                notice,
                messages.incident_ended(target.records.incident(incident), was_told=True),
                target.names(incident),
            )
    elif incident.resolved_at is None and _is_news(target, incident, notice, was_told=was_told):
        target.announce(incident, notice)
    elif not was_told:
        target.wait(Ending.OUTCOME, incident.subject, incident.seq)
    return True


def _is_news(target: QuietTarget, incident: Incident, notice: RoutedNotice, *, was_told: bool) -> bool:
    """Whether a notice about an open incident is worth a message now."""
    if notice.severity == CRITICAL:
        return True
    if was_told:
        return notice.fields.command != target.agenda.advised.get(incident.id)
    return incident.kind in _DELAYED


def _action(target: QuietTarget, entry: JournalEntry, notice: RoutedNotice, *, gets_incidents: bool) -> bool:
    """Put an action that has worked on the agenda, and leave a failure to its incident."""
    if "state" not in entry.detail:  # the action has only begun
        return notice.severity == "info"
    record = target.tx.outbox.get(parse_id("X", str(entry.detail.get("action"))))
    request = record.request
    if record.state is OutboxState.SUCCEEDED:
        _succeeded(target, record)
    elif record.state is OutboxState.SIMULATED:
        _routine(target, record, "was simulated")
    if record.state is not OutboxState.FAILED or notice.severity == "info":
        return notice.severity == "info"
    if is_repair(request) and not request.is_remedy:  # it is tried again, and an incident reports a lasting failure
        return gets_incidents
    release = target.records.release_of(record)
    if release is None:
        return False
    return gets_incidents and (release.failure is not None or bool(target.tx.incidents.covering(release.members)))


def _succeeded(target: QuietTarget, record: OutboxRecord) -> None:
    """Begin the story of a successful action. A person's own change has none, whatever executed that change."""
    request = record.request
    if request.source == Source.FOLLOW:
        target.wait(Ending.VERDICT, request.target, record.seq)
    elif request.is_manual or target.records.release_of(record) is not None:
        return
    elif request.kind == Kind.RESTART:
        if not target.is_in_told_incident(request.target):
            target.wait(Ending.STABILITY, request.target, record.seq)
    elif request.source != Source.RECONCILER:
        _routine(target, record, "is done")


def _routine(target: QuietTarget, record: OutboxRecord, result: str) -> None:
    target.agenda = target.agenda.with_line(messages.routine_line(record.request, result, target.now))


def _approval(target: QuietTarget, entry: JournalEntry, notice: RoutedNotice) -> bool:
    """Ask once. An approval that the plane requests again whenever it expires gets no reminder."""
    approval = target.tx.approvals.get(parse_id("A", notice.fields.approval))
    request = approval.request
    is_repeated = request.source in _REPEATING
    if "decision" not in entry.detail:  # a reminder, or the end of the approval
        return is_repeated and approval.status in (ApprovalState.PENDING, ApprovalState.EXPIRED)
    if not (is_repeated and _renews_expired(target, approval)):
        state, snapshot = target.records.condition(request.target), target.records.snapshot_of(request)
        text = messages.approval(approval, state, snapshot, target.zone, describe_needed(approval.needed))
        names, notes = target.records.requested(request)
        target.send(notice, replace(text, details=(*text.details, f"Notes: {notes}")) if notes else text, names)
    return True


def _renews_expired(target: QuietTarget, approval: ActionApproval) -> bool:
    """Whether the service's previous approval was for the same request, and has expired."""
    earlier = target.tx.approvals.list(Page(target=approval.request.target, before=approval.seq, limit=1))
    return any(each.status is ApprovalState.EXPIRED and each.digest == approval.digest for each in earlier)


def _offer(target: QuietTarget, service: str) -> bool:
    """Add an available or held version to the report, unless a report has offered that version."""
    update = target.records.updates.get(service)
    if update is None or update.state not in OFFERED:
        return True
    change = target.records.offer(update)
    offer = f"{change.before} {update.version_label or change.after}"  # the same for a rebuild of that version
    if target.agenda.offered.get(service) != offer:
        line = messages.offer_line(update, change, target.now)
        target.agenda = target.agenda.with_line(line).with_offer(service, offer)
    return True


def _drift(target: QuietTarget, entry: JournalEntry) -> bool:
    """Give a stop by hand time to end, where no file declares that the service has to run."""
    if entry.detail.get("status") == ForeignState.AGREED:
        return True
    service = target.service_of(entry.subject)
    if entry.detail.get("field") != ForeignField.STATE or (service is not None and not service.count_as_found):
        return False
    target.wait(Ending.START, entry.subject, parse_id("C", str(entry.detail.get("change"))))
    return True


def _rollout(target: QuietTarget, entry: JournalEntry, notice: RoutedNotice) -> bool:
    """Report a rollout that waits for a person. A person's command, or a release by another tool, is no news."""
    if "action" not in entry.detail:
        return notice.severity == "info"
    if not target.is_in_told_incident(notice.subject):
        request = target.tx.outbox.get(parse_id("X", str(entry.detail["action"]))).request
        explanation = notice.summary.removeprefix(f"{notice.subject}: ")
        text = messages.stalled_rollout(request, target.records.condition(notice.subject), explanation)
        target.send(notice, text, target.records.names(notice.subject))
    return True


def _is_told_otherwise(target: QuietTarget, entry: JournalEntry, *, gets_incidents: bool) -> bool:
    """Whether an incident tells what a watch reports, or the watch has found no failure.

    An alert that was open before a fix began does not tell that the fix has failed too.
    """
    if "watch" not in entry.detail:
        return False
    watch = target.tx.watches.get(parse_id("V", str(entry.detail["watch"])))
    if watch.status is WatchStatus.FAILED:
        incident = target.told_incident(watch.service)
        is_release = watch.kind in (Kind.DEPLOY, Kind.ROLLBACK)
        is_failed_fix = is_release and incident is not None and incident.opened_at < watch.started
        return gets_incidents and watch.kind != Kind.SCALE and not is_failed_fix
    if watch.status is WatchStatus.RUNNING:  # the release is slow to start
        return target.is_in_told_incident(watch.service)
    return watch.status is WatchStatus.UNOBSERVED and not watch.findings.unchecked
