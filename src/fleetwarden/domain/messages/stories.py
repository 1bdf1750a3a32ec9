"""Decide what becomes of a notice for a quiet target.

A notice only says that a record has changed. That record decides the result: a message now, a story on the agenda, or
nothing. A notice that belongs to no story is sent as it is.
"""

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionApproval, Kind, OutboxRecord, Source
from fleetwarden.domain.concerns import Found
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.identifiers import parse_id
from fleetwarden.domain.image_versions import without_build
from fleetwarden.domain.incidents.model import Incident, IncidentKind
from fleetwarden.domain.incidents.situation import is_repair
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.messages import lines
from fleetwarden.domain.messages.agenda import OFFERED, Ending
from fleetwarden.domain.messages.draft import Draft
from fleetwarden.domain.messages.grouping import CRITICAL
from fleetwarden.domain.messages.model import ApprovalAsked, IncidentEnded, Message
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.reasons import Untyped
from fleetwarden.domain.reconciliation.overrides import ForeignField

_REPEATING = (Source.FOLLOW, Source.RECONCILER, Source.AUTOSCALER)  # they ask again when an approval has expired
_DELAYED = (IncidentKind.DEGRADED, IncidentKind.UNOBSERVED)  # these have waited before their first notice
_WORKED = (NoticeCode.ACTION_DONE, NoticeCode.ACTION_DONE_IN_PART, NoticeCode.ACTION_SIMULATED)
_PART_OF_NOTIFIED_INCIDENT = frozenset(
    {
        Found.REPLICAS_MISSING,
        Found.RESTART_WAITS,
        Found.ROLLOUT_WAITS,
        NoticeCode.SCALING_NOT_CONVERGED,
        NoticeCode.WATCH_OVERDUE,
    }
)
_ALONE = frozenset(
    {
        NoticeCode.ACTION_LEFT_REMOVED,
        NoticeCode.ACTION_SIDE_EFFECT,
        NoticeCode.ALERT_ON_HEALTHY_SERVICE,
        NoticeCode.DOWNGRADED_OUTSIDE,
        NoticeCode.FAILED_RELEASE_RETURNED,
        Untyped.TEXT,
    }
)
_NO_NEWS = frozenset(
    {
        NoticeCode.ACTION_BEGUN,
        NoticeCode.ACTION_WOULD_BEGIN,
        NoticeCode.ACTION_CANCELLED,
        NoticeCode.ACTION_POSTPONED,
        NoticeCode.DRIFT_AGREED,
        NoticeCode.QUARANTINE_CLEARED,
        NoticeCode.RELEASE_KEPT,
        NoticeCode.RELEASED_OUTSIDE,
        NoticeCode.ROLLOUT_COMMANDED,
    }
)


def stands_alone(notice: Notice) -> bool:
    """Whether the notice needs its own message. Its service is gone or looks healthy, and so has no incident."""
    return notice.reason.code in _ALONE


def begins_report_line(notice: Notice) -> bool:
    """Whether the notice reports an action that has worked. The routes then select the message that it leads to."""
    return notice.reason.code in _WORKED


def take(draft: Draft, message: Message) -> bool:
    """Handle a notice that belongs to a story, and return whether it needs no message of its own."""
    try:
        return _handle_by_code(draft, message)
    except NotFound:  # its record has been pruned
        return False


def _handle_by_code(draft: Draft, message: Message) -> bool:  # noqa: C901, PLR0912 - one row for each code
    notice = message.notice
    if notice.kind is NoticeKind.INCIDENT and notice.fact("id"):
        return _handle_incident(draft, message)
    match notice.reason.code:
        case code if code in _NO_NEWS:
            return True
        case code if code in _WORKED:
            _worked(draft, _action_of(draft, notice))
            return notice.severity == "info"
        case NoticeCode.ACTION_FAILED:
            return _is_failure_left_to_incident(draft, _action_of(draft, notice))
        case NoticeCode.ACTION_KEEPS_FAILING | NoticeCode.SCALING_KEEPS_FAILING:
            return _gets_incidents(draft, notice.subject)
        case (
            NoticeCode.STORM_BEGUN | NoticeCode.STORM_ENDED | NoticeCode.STORM_CLEARED
        ):  # each storm is an incident too
            return draft.is_routed(replace(notice, kind=NoticeKind.INCIDENT, severity="error"))
        case NoticeCode.APPROVAL_REQUESTED:
            return _ask_once(draft, message)
        case NoticeCode.APPROVAL_EXPIRES | NoticeCode.APPROVAL_EXPIRED:
            return _approval_of(draft, notice).request.source in _REPEATING
        case Found.UPDATE_AVAILABLE | Found.UPDATE_HELD | Found.NOT_UPDATED if notice.severity == "info":
            return _offer(draft, notice.subject)
        case NoticeCode.DRIFT_KEPT | NoticeCode.DRIFT_OF_AUTOSCALED_COUNT:
            return _drift(draft, message)
        case (
            NoticeCode.WATCH_FAILED
            | NoticeCode.WATCH_OF_ROLLBACK_FAILED
            | NoticeCode.WATCH_FOLLOWED_UP
            | NoticeCode.WATCH_NOT_FOLLOWED_UP
        ):
            return (
                _handle_failed_watch(draft, notice)
                if "watch" in notice.facts
                else _gets_incidents(draft, notice.subject)
            )
        case NoticeCode.CALLED_BACK:
            return _handle_recalled_member(draft, notice.subject)
        case NoticeCode.DOWNGRADED_OUTSIDE | NoticeCode.RELEASED_OUTSIDE_UNDOING:
            return _merge_undone_updates(draft, message)
        case Found.CANNOT_POLL:
            return _merge_poll_failures(draft, notice)
        case NoticeCode.WATCH_NOT_JUDGED | NoticeCode.WATCH_NOT_VERIFIED:
            watch = draft.records.watch(parse_id("V", notice.fact("watch")))
            return not watch.findings.unchecked or draft.notified_incident(notice.subject) is not None
        case code if code in _PART_OF_NOTIFIED_INCIDENT:
            return draft.notified_incident(notice.subject) is not None
    return False


def _action_of(draft: Draft, notice: Notice) -> OutboxRecord:
    return draft.records.action(parse_id("X", notice.fact("action")))


def _approval_of(draft: Draft, notice: Notice) -> ActionApproval:
    return draft.records.approval(parse_id("A", notice.fact("approval")))


def _gets_incidents(draft: Draft, service: str) -> bool:
    return draft.wants(service, "error", NoticeKind.INCIDENT)


def _handle_incident(draft: Draft, message: Message) -> bool:
    """Notify a quiet target of an incident, or defer the notification.

    A page is sent at once. An incident that the plane is handling may end first, and an incident is repeated only for a
    new step.
    """
    incident = draft.records.incident(parse_id("INC", message.notice.fact("id")))
    if message.notice.closed:
        draft.agenda = draft.agenda.with_advice(incident.id, None)
        draft.send(replace(message, story=IncidentEnded(incident=incident, was_told=True)))
    elif incident.resolved_at is None and _is_news(draft, incident, message.notice):
        draft.announce(incident, message)
    elif not draft.has_alert(incident.key):
        draft.wait(Ending.OUTCOME, incident.subject, incident.seq)
    return True


def _is_news(draft: Draft, incident: Incident, notice: Notice) -> bool:
    """Whether a notice about an open incident is worth a message now."""
    if notice.severity == CRITICAL:
        return True
    if draft.has_alert(incident.key):
        return notice.command != draft.agenda.advised.get(incident.id)
    return incident.kind in _DELAYED


def _worked(draft: Draft, action: OutboxRecord) -> None:
    """Begin the story of an action that has worked. A person's own change has none, whatever executed that change."""
    request, service = action.request, action.request.target
    if action.state is OutboxState.SIMULATED:
        _routine(draft, action)
    elif request.source == Source.FOLLOW:
        if draft.wants(service, "info", NoticeKind.UPDATE, NoticeKind.ACTION):
            draft.wait(Ending.VERDICT, service, action.seq)
    elif request.is_manual or draft.records.release_of(action) is not None:
        return
    elif request.kind == Kind.RESTART:
        incident = draft.notified_incident(service)
        if incident is None or incident.kind is IncidentKind.UNOBSERVED or service not in (incident.announced or ()):
            draft.wait(Ending.STABILITY, service, action.seq)
    elif request.source != Source.RECONCILER:
        _routine(draft, action)


def _routine(draft: Draft, action: OutboxRecord) -> None:
    if draft.wants(action.request.target, "info", NoticeKind.ACTION):
        draft.agenda = draft.agenda.with_line(lines.routine(action, draft.now))


def _is_failure_left_to_incident(draft: Draft, action: OutboxRecord) -> bool:
    """Whether an incident tells of a failed action, or will if the failure lasts."""
    request = action.request
    is_rollback_by_hand = request.kind == Kind.ROLLBACK and request.is_manual  # no incident has that as its cause
    if is_rollback_by_hand or not _gets_incidents(draft, request.target):
        return False
    if is_repair(request) and not request.is_remedy:  # it is tried again
        return True
    release = draft.records.release_of(action)
    if release is None:
        is_retried = request.kind == Kind.SCALE and not request.is_manual
        return is_retried and draft.notified_incident(request.target) is not None
    return release.failure is not None or any(map(draft.records.is_covered, draft.records.members_of(release)))


def _ask_once(draft: Draft, message: Message) -> bool:
    """Ask for an approval, unless the plane only asks again for one that has expired."""
    approval = _approval_of(draft, message.notice)
    earlier = draft.records.approval_before(approval) if approval.request.source in _REPEATING else None
    if earlier is None or earlier.status is not ApprovalState.EXPIRED or earlier.digest != approval.digest:
        draft.send(replace(message, story=ApprovalAsked(approval=approval)))
    return True


def _offer(draft: Draft, service: str) -> bool:
    """Add an available or held version to the report, unless a report has offered that version."""
    update = draft.records.updates.get(service)
    if update is None:
        return True
    if update.state not in OFFERED:
        if update.passed_over and not update.available:
            draft.agenda = draft.agenda.with_line(lines.passed_over(update, draft.now))
        return True
    change = draft.records.offer(update)
    offer = f"{change.before} {without_build(update.version_label or change.after)}"  # the same for a rebuild
    if draft.agenda.offered.get(service) != offer:
        draft.agenda = draft.agenda.with_line(lines.offered(update, change, draft.now)).with_offer(service, offer)
    return True


def _drift(draft: Draft, message: Message) -> bool:
    """Give a stop by hand an hour to end, unless a file declares that the service runs. Tell other drift that lasts."""
    notice, service = message.notice, draft.records.service(message.notice.subject)
    if notice.fact("field") == ForeignField.STATE and (service is None or service.count_as_found):
        draft.wait(Ending.START, notice.subject, parse_id("C", notice.fact("change")))
    else:
        draft.send(replace(message, notice=replace(notice, awaits=notice.fact("change"))))
    return True


def _merge_undone_updates(draft: Draft, message: Message) -> bool:
    """Merge the notice into an earlier one about an undone update, and return whether there was one.

    One command may revert the updates of several services.
    """
    notice = message.notice
    for place, earlier in enumerate(draft.messages):
        reason = earlier.notice.reason
        is_joined = reason.code == NoticeCode.SEVERAL_UNDONE_OUTSIDE
        if earlier.notice.severity == notice.severity and (is_joined or reason.code == notice.reason.code):
            services, each = reason.args.get("services"), reason.args.get("each")
            if not (isinstance(services, tuple) and isinstance(each, tuple)):
                services, each = (earlier.notice.subject,), (reason,)
            joined = NoticeCode.SEVERAL_UNDONE_OUTSIDE.of(
                services=(*services, notice.subject), each=(*each, notice.reason)
            )
            draft.messages[place] = replace(earlier, notice=replace(earlier.notice, subject="", ref="", reason=joined))
            return True
    return False


def _merge_poll_failures(draft: Draft, notice: Notice) -> bool:
    """Merge the notice into an earlier one about a failed poll, and return whether there was one.

    One outage of a registry fails the polls of all its repositories. The first cause stands for the others.
    """
    for place, earlier in enumerate(draft.messages):
        if (reason := earlier.notice.reason).code == Found.CANNOT_POLL:
            names = f"{reason.args['repository']}, {notice.reason.args['repository']}"
            joined = Found.CANNOT_POLL.of(repository=names, why=reason.args.get("why"))
            draft.messages[place] = replace(earlier, notice=replace(earlier.notice, reason=joined))
            return True
    return False


def _handle_recalled_member(draft: Draft, service: str) -> bool:
    """Leave the notice of a member's rollback to its incident, and return whether that is possible.

    An incident that was already notified is notified again with its new step.
    """
    if not _gets_incidents(draft, service):
        return False
    if (incident := draft.notified_incident(service)) is not None:
        draft.wait(Ending.NEW_STEP, service, incident.seq)
    return True


def _handle_failed_watch(draft: Draft, notice: Notice) -> bool:
    """Leave the notice of a failed watch to its incident, and return whether that is possible.

    An incident that was notified before a fix began is notified again if the fix fails.
    """
    watch = draft.records.watch(parse_id("V", notice.fact("watch")))
    if watch.kind == Kind.SCALE or not _gets_incidents(draft, watch.service):
        return False
    incident = draft.notified_incident(watch.service)
    is_verdict = notice.reason.code in (NoticeCode.WATCH_FAILED, NoticeCode.WATCH_OF_ROLLBACK_FAILED)
    is_of_release = watch.kind in (Kind.DEPLOY, Kind.ROLLBACK)
    if incident is not None and is_verdict and is_of_release and (incident.notified_at or 0) < watch.started:
        draft.wait(Ending.NEW_STEP, watch.service, incident.seq)
    return True
