"""Decide when an incident sends a notification, and with which severity.

An incident is notified once it is due. After that, each rule of `REASONS_TO_REPEAT` can send another notification
under the same key, and the first rule that applies decides the severity.
"""

from collections.abc import Callable

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents.grouping import Group, roots
from fleetwarden.domain.incidents.model import Fault, Handler, Incident, Reason, ReleaseState
from fleetwarden.domain.incidents.suggestions import DOES_NOT_FIT, MAY_NOT_FIT, news_key
from fleetwarden.domain.lifecycles import FaultState
from fleetwarden.domain.next_steps import APPROVALS, ROLLBACKS, Verb
from fleetwarden.domain.records import Record

CRITICAL, ERROR = "critical", "error"
GATHER: Micros = 3 * SECOND  # the first notification waits until no service has joined for this long
GATHER_MAX: Micros = 30 * SECOND
UPDATE_AFTER: Micros = 60 * SECOND
JOINED_AFTER: Micros = 9 * SECOND  # between the notifications of outages that join an incident
PAGE_AGAIN_AFTER: Micros = 900 * SECOND  # an earlier update is only an error: the person is still awake
REMIND_AFTER: Micros = 4 * 3600 * SECOND
WIDE = 3  # if this many services have no ready replica, the incident is notified at once


class _Notified(Record):
    """The input of the rules that repeat a notification: an incident that has been notified and is still due.

    `severity` is what its faults call for now, and `quiet_for` is the time since its last notification.
    """

    incident: Incident
    group: Group
    now: Micros
    severity: str
    quiet_for: Micros


def severity_due(incident: Incident, group: Group, now: Micros) -> str:
    """Return the severity of the notification to send now, or "" if none is due."""
    severity = _severity(group, now)
    if not severity:
        return ""
    if incident.notified_at is None:
        return "" if _is_gathering(incident, group, now) else severity
    case = _Notified(incident=incident, group=group, now=now, severity=severity, quiet_for=now - incident.notified_at)
    for rule in REASONS_TO_REPEAT:
        repeat_as = rule(case)
        if repeat_as:
            return repeat_as
    return ""


def _severity(group: Group, now: Micros) -> str:
    """Return the severity that the group's breakers and faults call for by now, or ""."""
    due, wide = _due_faults(group, now), _is_wide_outage(group, now)
    if group.storms or any(fault.critical for fault in due):
        return CRITICAL
    if wide and not _is_being_repaired(group):
        return CRITICAL
    return ERROR if due or wide else ""


def _due_faults(group: Group, now: Micros) -> list[Fault]:
    """Return the faults whose time for a notification has come."""
    return [each for each in group.faults if each.managed and each.notify_at is not None and each.notify_at <= now]


def _has_overdue_outage(group: Group) -> bool:
    """Whether a managed service has had no ready replica for longer than its delay."""
    return any(fault.managed and fault.is_overdue for fault in group.faults)


def _is_wide_outage(group: Group, now: Micros) -> bool:
    """Whether so many services are down that the incident is notified without waiting for each fault's delay."""
    managed = [fault for fault in group.faults if fault.managed]
    down = [fault for fault in managed if fault.state is FaultState.FAILING and not fault.ready]
    return len(down) >= WIDE and not any(_keeps_its_delay(fault, now) for fault in managed)


def _keeps_its_delay(fault: Fault, now: Micros) -> bool:
    """Whether a fault delays the notification even in a wide outage.

    A fault does so while a freeze blocks its repair, and for the few seconds until its rollback is decided.
    """
    if fault.reason is Reason.ROLLBACK_UNDECIDED:
        return fault.notify_at is not None and now < fault.notify_at
    return fault.reason is Reason.FROZEN


def _is_being_repaired(group: Group) -> bool:
    """Whether every failing root cause is either handled by the plane or waiting for a dependency."""
    return all(fault.waits_for or fault.handler is Handler.PLANE for fault in roots(group.failing))


def _is_gathering(incident: Incident, group: Group, now: Micros) -> bool:
    """Whether the first notification waits a moment, since further services or the root cause may fail too."""
    # The wait begins when the first fault became part of an incident, or when the latest breaker opened.
    first_fault_at = min((fault.opens_at for fault in group.faults if fault.opens_at <= now), default=0)
    began_at = max(incident.opened_at, first_fault_at, *(breaker.since for breaker in group.storms.values()))
    if now - began_at >= GATHER_MAX:
        return False
    if now - incident.grew_at < GATHER:
        return True
    if group.storms:
        return now - began_at < GATHER
    # If every fault waits for a dependency, that dependency is likely to get a fault of its own soon.
    lacks_root_cause = all(fault.waits_for for fault in roots(group.faults))
    return lacks_root_cause and not _has_overdue_outage(group)


# The reasons to notify again. Each returns a severity, or "" if it does not apply.


def _became_critical(case: _Notified) -> str:
    """Return CRITICAL if an incident that was only notified as an error should now page, or ""."""
    if case.severity != CRITICAL or case.incident.paged_at is not None:
        return ""
    if case.group.storms or _has_overdue_outage(case.group):
        return CRITICAL
    # A wide outage was notified as an error because the plane was repairing it. Give that repair UPDATE_AFTER before
    # paging, even if a change of leader hides its progress for a moment.
    repair_has_time = _is_wide_outage(case.group, case.now) and case.quiet_for < UPDATE_AFTER
    return "" if repair_has_time else CRITICAL


def _outage_joined(case: _Notified) -> str:
    """Notify the outages of services that have joined the incident since its last notification.

    The severity is only an error if each new service is a dependency or a dependant of an announced service, or is out
    of sight for the same cause.
    """
    joined = unannounced(case.incident, case.group)
    if not joined or case.quiet_for < JOINED_AFTER:
        return ""
    announced = set(case.incident.announced or ())
    dependencies = {name for fault in case.group.faults if fault.service in announced for name in fault.needs}
    observers = {fault.observer for fault in case.group.faults if fault.service in announced and fault.observer}
    linked = all(
        fault.service in dependencies or announced.intersection(fault.needs) or fault.observer in observers
        for fault in joined
    )
    return ERROR if linked else case.severity


def _reminder_severity(case: _Notified) -> str:
    """Return the severity of a reminder for an incident that has gone on for hours, or ""."""
    active = case.incident.failing or case.incident.storms
    return case.severity if active and case.quiet_for >= REMIND_AFTER else ""


def _down_again(case: _Notified) -> str:
    """Notify a new outage of a service that had been serving since the last notification."""
    return case.severity if new_outages(case.incident, case.group) else ""


def _new_step(case: _Notified) -> str:
    """Notify again if the first next step has changed, so that a person has something new to do."""
    if not _has_new_step(case.incident, case.group):
        return ""
    # A person who has heard that the plane is at work does not expect to be needed.
    is_first_approval = case.incident.steps[0].verb is Verb.GRANT and not case.incident.notified_of
    severity = _update(case, GATHER if is_first_approval else UPDATE_AFTER)
    return ERROR if severity and _serves_on_its_data_again(case.incident) else severity  # a recovery wakes nobody


def _serves_on_its_data_again(incident: Incident) -> bool:
    """Whether the earlier revision serves again, after a notification said that it fails on migrated data."""
    return incident.steps[0].ref == MAY_NOT_FIT and incident.notified_of.endswith(DOES_NOT_FIT)


def _found_down(case: _Notified) -> str:
    """Notify if the services can be observed again, and one has a failure that the plane is not repairing."""
    if not case.incident.notified_unobserved or case.group.is_unobserved:
        return ""
    failing = roots([fault for fault in case.group.failing if fault.managed])
    return _update(case) if any(fault.handler is Handler.PERSON for fault in failing) else ""


REASONS_TO_REPEAT: tuple[Callable[[_Notified], str], ...] = (
    _became_critical,
    _outage_joined,
    _reminder_severity,
    _down_again,
    _new_step,
    _found_down,
)


def _update(case: _Notified, pause: Micros = UPDATE_AFTER) -> str:
    """Return the severity for news about a notified incident.

    That is "" within `pause` of any notification, an error soon after a page, and otherwise the faults' severity.
    """
    if case.quiet_for < pause:
        return ""
    paged_at = case.incident.paged_at
    paged_recently = paged_at is not None and case.now - paged_at < PAGE_AGAIN_AFTER
    return ERROR if paged_recently else case.severity


def _has_new_step(incident: Incident, group: Group) -> bool:
    """Whether the first step has changed since the last notification, other than by a person's own doing."""
    if news_key(incident.steps) in ("", incident.notified_of):
        return False
    step = incident.steps[0]
    match step.verb:
        case Verb.GRANT:
            requested_by_person = any(fault.requested == step.ref for fault in group.faults)
            return not requested_by_person
        case verb if verb in ROLLBACKS:
            return _has_approval_expired(incident, group)
        case Verb.REQUEST:  # this step follows a rejection, of which the person knows
            return False
        case Verb.CLEAR_BREAKER:
            return bool(group.storms)
        case _ if step.ref == DOES_NOT_FIT and incident.relapsed:  # an update would forestall the new outage's page
            return False
        case _ if _serves_on_its_data_again(incident):
            return any(fault.has_served_on_data for fault in group.faults)  # a crash loop serves for moments too
        case _:
            return True


def _has_approval_expired(incident: Incident, group: Group) -> bool:
    """Whether the approval of a rollback, which the last notification requested, has expired unanswered.

    The sign of that is a failed release that is left running, although nobody has rejected its rollback.
    """
    states = {fault.release_state for fault in group.faults}
    unanswered = ReleaseState.LEFT_RUNNING in states and ReleaseState.ROLLBACK_REJECTED not in states
    return unanswered and incident.notified_of.startswith(tuple(APPROVALS))


def unannounced(incident: Incident, group: Group) -> list[Fault]:
    """Return the overdue outages that joined a notified incident later, and that no notification has named yet."""
    if incident.notified_at is None:
        return []
    announced = set(incident.announced or ())
    not_named = {each.name for each in incident.services if each.name not in announced}
    return [fault for fault in group.faults if fault.is_overdue and fault.service in not_named]


def new_outages(incident: Incident, group: Group) -> list[str]:
    """Return the services with an overdue outage that served at the last notification, or steadily after it."""
    if incident.notified_at is None:
        return []
    overdue = (fault.service for fault in group.faults if fault.managed and fault.is_overdue)
    return [name for name in overdue if name in incident.relapsed]
