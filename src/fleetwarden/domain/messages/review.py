"""Go through a quiet target's agenda: tell the stories that have ended, and send the report."""

import msgspec
from msgspec.structs import replace

from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents.model import Incident
from fleetwarden.domain.lifecycles import FaultState, Phase
from fleetwarden.domain.messages import lines
from fleetwarden.domain.messages.agenda import DAY, OFFERED, REPEATED_REPAIRS, Ending, Topic, Waiting, is_report_due
from fleetwarden.domain.messages.draft import Draft
from fleetwarden.domain.messages.model import IncidentEnded, Report
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.releases.versions import UNSAVED
from fleetwarden.domain.updates.model import UpdateState

AGENDA_BYTES_MAX = 200_000  # a larger agenda would not fit the store, so everything on it is told at once
OBSERVATION_AWAITED: Micros = 300 * SECOND  # after an incident, before a message says that its end is in doubt
STOPS_NAMED_MAX = 100
STOPS_IN_TITLE = 5
_ACTOR = "notifier"


def review(draft: Draft) -> None:
    """Tell the stories that have ended or waited for long enough, and send the report if it is due."""
    deadline = draft.now + DAY if _is_full(draft) else draft.now
    steps = {
        Ending.VERDICT: _verdict,
        Ending.OUTCOME: _outcome,
        Ending.NEW_STEP: _review_failed_fix,
        Ending.STABILITY: _stability,
    }
    for story in draft.agenda.waiting:
        if story not in draft.agenda.waiting:  # an incident has just told it
            continue
        try:
            has_ended = story.ending in steps and steps[story.ending](draft, story, story.is_overdue(deadline))
        except NotFound:  # its record has been pruned
            has_ended = True
        if has_ended:
            draft.agenda = draft.agenda.without(story)
    _review_manual_stops(draft, deadline)
    _report(draft)


def _is_full(draft: Draft) -> bool:
    return len(msgspec.json.encode(draft.agenda)) > AGENDA_BYTES_MAX


def _verdict(draft: Draft, story: Waiting, is_overdue: bool) -> bool:
    """Add an update to the report once it has its verdict, and its application no incident. That tells a failure."""
    action = draft.records.action(story.ref)
    release = draft.records.release_of(action)
    if release is None or release.failure is not None or release.recalled:
        return True
    application = {story.service, *draft.records.members_of(release)}
    if not is_overdue and (release.is_open or any(map(draft.records.is_covered, application))):
        return False
    if release.phase is not Phase.CANCELLED:
        change = draft.records.change(story.service, release)
        crashes = draft.records.watch(release.watch_seq).crashes if release.watch_seq else 0
        was_killed = action.outcome is not None and UNSAVED in action.outcome.evidence  # its notice is a warning
        was_warned = was_killed and draft.wants(story.service, "warning", NoticeKind.ACTION)
        line = lines.updated(action, release, change, crashes, draft.now, was_warned=was_warned)
        draft.agenda = draft.agenda.with_line(line)
    return True


def _outcome(draft: Draft, story: Waiting, is_overdue: bool) -> bool:
    """Tell an incident that has not paged: in one message after its end, or as it stands if it lasts."""
    incident = draft.records.incident(story.ref)
    if incident.merged_into is not None:
        wider = draft.records.incident(incident.merged_into)
        if not draft.has_alert(wider.key):
            draft.wait(Ending.OUTCOME, wider.subject, wider.seq)
        return True
    if incident.resolved_at is not None:
        is_recent = draft.now - incident.resolved_at < OBSERVATION_AWAITED
        if is_recent and any(draft.records.is_in_doubt(each.name) for each in incident.services):
            return False  # the next observation will tell
        has_failed_release = draft.records.has_failed_release(incident)
        if has_failed_release:  # its rollback has helped, and no restart
            draft.agenda = draft.agenda.without(*_repairs(draft, incident))
        if has_failed_release or not _has_repair(draft, incident):
            ended = IncidentEnded(incident=incident, was_told=False)
            draft.send(replace(draft.about(incident, "warning"), story=ended))
        return True
    if is_overdue:
        draft.announce(incident, draft.about(incident, "error"))
    return is_overdue


def _repairs(draft: Draft, incident: Incident) -> list[Waiting]:
    """Return the stories of the repairs of an incident's services."""
    services = {each.name for each in incident.services}
    return [each for each in draft.agenda.waiting if each.ending is Ending.STABILITY and each.service in services]


def _has_repair(draft: Draft, incident: Incident) -> bool:
    """Whether the report will name a repair that was made during the incident."""
    reported = {line.service for line in draft.agenda.lines if line.topic is Topic.REPAIRED}
    return bool(_repairs(draft, incident)) or any(each.name in reported for each in incident.services)


def _review_failed_fix(draft: Draft, story: Waiting, is_overdue: bool) -> bool:
    """Notify that a fix has failed once the wait is overdue, and return whether the wait is over.

    Nothing is sent if the incident has been notified again meanwhile, or nothing fails any more.
    """
    incident = draft.records.incident(story.ref)
    if incident.failing and is_overdue:
        draft.announce(incident, draft.about(incident, "error"))
    return is_overdue or incident.resolved_at is not None


def _stability(draft: Draft, story: Waiting, is_overdue: bool) -> bool:
    """Add a repair that has lasted to the report. Warn once of repeated repairs; further ones are routine."""
    if not is_overdue:
        return False
    service, fault = story.service, draft.records.faults.get(story.service)
    if fault is not None and fault.state is FaultState.FAILING:  # it has not lasted; the next repair is reported
        return True
    request = draft.records.action(story.ref).request
    draft.agenda = draft.agenda.with_repair(service, story.at)
    count = len(draft.agenda.repairs[service])
    if count == REPEATED_REPAIRS:
        warning = Notice(
            kind=NoticeKind.ACTION,
            reason=NoticeCode.REPAIRS_REPEATED.of(service=service, count=count, cause=request.reason),
            actor=_ACTOR,
            subject=service,
            severity="warning",
            command=command_of(Verb.LOGS, service),
        )
        if draft.is_routed(warning) or draft.wants(service, "info", NoticeKind.ACTION):
            draft.tell(warning)
    elif draft.wants(service, "info", NoticeKind.ACTION):
        topic = Topic.REPAIRED if count < REPEATED_REPAIRS else Topic.ROUTINE
        draft.agenda = draft.agenda.with_line(lines.repaired(request, story.at, topic))
    return True


def _review_manual_stops(draft: Draft, deadline: Micros) -> None:
    """Send one message for all services that were stopped by hand, once the oldest stop is overdue."""
    stories = [each for each in draft.agenda.waiting if each.ending is Ending.START]
    if not stories:
        return
    held = draft.records.held_drift()
    lasting = [each for each in stories if each.ref in held and draft.records.service(each.service) is not None]
    if any(each.is_overdue(deadline) for each in lasting):
        names = tuple(sorted(each.service for each in lasting))
        code = NoticeCode.ONE_STILL_STOPPED if len(names) == 1 else NoticeCode.SEVERAL_STILL_STOPPED
        whole_list = ", ".join(names[:STOPS_NAMED_MAX]) if len(names) > STOPS_IN_TITLE else ""
        draft.tell(Notice(kind=NoticeKind.DRIFT, reason=code.of(services=names, all=whole_list), actor=_ACTOR))
        lasting = []
    draft.agenda = draft.agenda.without(*(each for each in stories if each not in lasting))


def _report(draft: Draft) -> None:
    """Send the report if it is due, without the offers that have ended and the updates that were undone meanwhile."""
    if not draft.agenda.lines:
        return
    updates, recipient = draft.records.updates.values(), draft.recipient
    updating = any(each.state is UpdateState.UPDATING for each in updates)
    is_due = is_report_due(
        draft.agenda, draft.now, report_at=recipient.report_at, zone=recipient.zone, updating=updating
    )
    if not (is_due or _is_full(draft)):
        return
    offered = {each.service for each in updates if each.state in OFFERED and each.choice is None}
    kept = [line for line in draft.agenda.lines if not line.image or line.service in offered]
    kept = [line for line in kept if not (line.release and draft.records.is_undone(line.service, line.release))]
    passed_over = {each.service for each in updates if each.passed_over}
    kept = [line for line in kept if line.reason.code != lines.Line.LINE_PASSED_OVER or line.service in passed_over]
    if kept:
        notice = Notice(kind=NoticeKind.ACTION, reason=kept[0].reason, actor=_ACTOR)
        if any(line.topic in (Topic.UPDATED, Topic.AVAILABLE, Topic.HELD) for line in kept):
            notice = replace(notice, kind=NoticeKind.UPDATE, link="/updates", command=command_of(Verb.LIST_UPDATES))
        draft.tell(notice, Report(lines=tuple(kept)))
    draft.agenda = replace(draft.agenda, lines=())
