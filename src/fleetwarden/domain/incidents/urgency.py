"""Decide when a fault is worth a notification, and whether that notification is a page.

For a failing service, the first rule of `REASONS` that applies decides.
"""

from collections.abc import Callable

from msgspec.structs import replace

from fleetwarden.domain.fleet import ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents.model import Fault, IncidentKind, Reason
from fleetwarden.domain.incidents.situation import RELAPSE, Delays, Situation, failed_at
from fleetwarden.domain.incidents.states import Finding, Transition, outage_delay
from fleetwarden.domain.records import Record

FOLLOW_UP_MAX: Micros = 20 * SECOND  # a failed release waits this long for its rollback to be decided
VERDICT_MAX: Micros = 45 * SECOND  # a failing release waits at least this long for the verdict of its watch


class Urgency(Record):
    """Why and when a fault is notified, and whether as a page. The default is never."""

    reason: Reason | None = None
    at: Micros | None = None
    critical: bool = False


def urgency(transition: Transition, situation: Situation, delays: Delays) -> Urgency:
    """Return when and how a fault is notified after a transition.

    An overdue shortage of replicas is notified at once, whatever the finding. It pages if no replica is ready.
    """
    fault, overdue = transition.fault, transition.overdue
    found = _of_finding(transition, situation, delays)
    if overdue is None:
        return found
    if overdue.outage:
        return Urgency(reason=Reason.OVERDUE_OUTAGE, at=fault.since, critical=True)
    return Urgency(reason=Reason.MISSING_REPLICA, at=fault.since, critical=found.critical)


def _of_finding(transition: Transition, situation: Situation, delays: Delays) -> Urgency:
    """Return the urgency that follows from the finding alone."""
    fault = transition.fault
    match transition.finding:
        case Finding.FAILED:
            return _of_failure(fault, situation, delays)
        case Finding.UNOBSERVED:
            return _of_gap(fault, situation)
        case Finding.RECOVERED:
            return _of_recovery(fault, situation)
        case Finding.EXEMPT:
            return Urgency()
        case Finding.STARTING | Finding.STILL_HEALTHY | Finding.NO_NEWS:
            # The urgency stays, except for the mark as overdue, which `urgency` sets again if it still applies.
            reason = Reason.OUTAGE if fault.is_overdue else fault.reason
            return Urgency(reason=reason, at=fault.notify_at, critical=fault.critical)


def _of_gap(fault: Fault, situation: Situation) -> Urgency:
    """Return the urgency of a lost observation, which is notified once it opens an incident.

    The notification is a page, unless the substrate reports an unknown status and there is no shortage of replicas.
    """
    unknown_status = situation.observed is not None and situation.observed.status is ServiceStatus.UNKNOWN
    critical = situation.shortage is not None or not unknown_status
    at = fault.opens_at if fault.kind is IncidentKind.UNOBSERVED else fault.notify_at or fault.opens_at
    return Urgency(reason=Reason.UNOBSERVED, at=at, critical=critical)


def _of_recovery(fault: Fault, situation: Situation) -> Urgency:
    """Return the urgency of a fault that has recovered, which is notified only if it was escalated.

    The notification is a page if an action has just failed, and the fault was not caused by a release.
    """
    if fault.escalated_at is None:
        return Urgency()
    action_failed = situation.escalation is not None and situation.escalation.code != RELAPSE
    critical = action_failed and fault.failed_version is None
    return Urgency(reason=Reason.ESCALATED, at=fault.escalated_at, critical=critical)


def _of_failure(fault: Fault, situation: Situation, delays: Delays) -> Urgency:
    """Return the urgency from the first of `REASONS` that applies, or else the usual one."""
    usual = _usual(fault, situation, delays)
    for rule in REASONS:
        found = rule(fault, situation)
        if found is not None:
            return replace(found, at=min(found.at or 0, usual.at or 0))  # a rule never postpones the usual time
    return usual


def _rollback_undecided(_: Fault, situation: Situation) -> Urgency | None:
    """Wait a moment after a release has failed, so that the notification can say whether a person is needed."""
    release = situation.unresolved_release
    if release is None or not release.undecided:
        return None
    critical = situation.is_frozen and not _is_release_handled(situation)
    return Urgency(reason=Reason.ROLLBACK_UNDECIDED, at=failed_at(release) + FOLLOW_UP_MAX, critical=critical)


def _failed_release(_: Fault, situation: Situation) -> Urgency | None:
    """Notify a failed release at once, and page unless the plane deals with that release."""
    release = situation.unresolved_release
    if release is None:
        return None
    return Urgency(reason=Reason.FAILED_RELEASE, at=failed_at(release), critical=not _is_release_handled(situation))


def _is_release_handled(situation: Situation) -> bool:
    """Whether the failed release needs no person now.

    That is so if an action is running and no repair awaits approval, or if the release would be rolled back
    automatically when it fails again.
    """
    if situation.running is not None and not situation.useful_approvals:
        return True
    release = situation.unresolved_release
    return release is not None and release.rollback is not None and release.rollback.provisional


def _migrated_data(fault: Fault, situation: Situation) -> Urgency | None:
    """Page at once if the old revision runs on migrated data, since it may be broken although it looks healthy."""
    if not situation.is_on_migrated_data:
        return None
    return Urgency(reason=Reason.MIGRATED_DATA, at=fault.escalated_at or fault.since, critical=True)


def _escalated(fault: Fault, situation: Situation) -> Urgency | None:
    """Notify an escalation at once, and page unless the earlier revision is back or on its way."""
    if fault.escalated_at is None:
        return None
    return Urgency(reason=Reason.ESCALATED, at=fault.escalated_at, critical=not situation.is_back_from_release(fault))


REASONS: tuple[Callable[[Fault, Situation], Urgency | None], ...] = (
    _rollback_undecided,
    _failed_release,
    _migrated_data,
    _escalated,
)


def _usual(fault: Fault, situation: Situation, delays: Delays) -> Urgency:
    """Return the urgency from the configured delay for this kind of failure.

    The notification is a page if no replica is ready, unless the service is returning from a failed release.
    """
    ready = situation.seen.ready
    if situation.is_frozen and situation.running is None:
        reason, delay = Reason.FROZEN, delays.other
    elif situation.is_routine_start:
        reason, delay = Reason.ROUTINE_START, delays.other
    elif situation.waits_for_person:
        reason, delay = Reason.NEEDS_PERSON, delays.person
    elif ready:
        reason, delay = Reason.DEGRADED, delays.other
    else:
        reason, delay = Reason.OUTAGE, outage_delay(fault, fault.since, delays)
    if situation.watched is not None and not situation.waits_for_person:
        delay = max(delay, VERDICT_MAX)
    critical = not (ready or situation.is_back_from_release(fault))
    return Urgency(reason=reason, at=fault.since + delay, critical=critical)
