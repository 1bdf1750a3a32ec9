"""Advance the state of a fault by one observation. The transitions are in `lifecycles.FAULT`.

A reported failure is a fault at once, and so is a shortage of replicas that has lasted. A crash loop is up for moments,
so a fault is deleted only after a successful watch or a while of health. A lost observation ends nothing.
"""

from enum import Enum, auto

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.availability.judgement import Availability, has_failed, is_healthy, judge
from fleetwarden.domain.availability.outages import OUTAGE_MIN, Shortage, is_overdue
from fleetwarden.domain.blocks import Cause
from fleetwarden.domain.fleet import Drift, InstanceStatus, Mode, Presence, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents.model import Fault, IncidentKind, Reason, ReleaseState
from fleetwarden.domain.incidents.rollout_status import RolloutState
from fleetwarden.domain.incidents.situation import RELAPSE, SHOWN_MIN, Delays, Situation
from fleetwarden.domain.lifecycles import FAULT, FaultState, Phase
from fleetwarden.domain.records import Record

STABLE: Micros = 30 * SECOND  # of health, after which a recovering fault is deleted
STABLE_AFTER_RELAPSE: Micros = 300 * SECOND


class Finding(Enum):
    """The meaning of an observation for a fault."""

    EXEMPT = auto()  # the service need not serve: WITHDRAWN
    UNOBSERVED = auto()  # the substrate gives no observation: UNOBSERVED
    FAILED = auto()  # the service has failed: FAILING
    RECOVERED = auto()  # the service has just become healthy: RECOVERING
    # The others leave the state as it is.
    STARTING = auto()  # the service is neither healthy nor failed
    STILL_HEALTHY = auto()
    NO_NEWS = auto()


class Transition(Record):
    """A fault with its new state and facts, the finding that led there, and the shortage if that is overdue."""

    fault: Fault
    finding: Finding
    overdue: Shortage | None = None


def advance(known: Fault | None, situation: Situation, delays: Delays) -> Transition | None:
    """Return the transition of the service's fault, or None if the service has no fault after this observation.

    `known` is the fault that the service had before, or None.
    """
    if known is not None:
        known = _with_thaw(known, situation)
    overdue = _overdue_shortage(known, situation, delays)
    if overdue is None and _is_exempt(situation):
        fault, finding = withdrawn(known, situation.now), Finding.EXEMPT
    elif _becomes_unobserved(known, situation, overdue):
        fault, finding = _unobserved(known, situation, overdue, delays), Finding.UNOBSERVED
    elif _has_no_news(known, situation, overdue):
        fault, finding = known, Finding.NO_NEWS
    else:
        fault, finding = _observed(known, situation, overdue, delays)
    if fault is None:
        return None
    if overdue is not None:  # an overdue shortage opens its incident now at the latest
        fault = replace(fault, opens_at=min(fault.opens_at, situation.now))
    return Transition(fault=fault, finding=finding, overdue=overdue)


def _moved(fault: Fault, to: FaultState) -> Fault:
    """Return the fault in this state. Raises IllegalMove."""
    return fault if fault.state is to else replace(fault, state=FAULT.advance(fault.state, to))


# Shortages


def _with_thaw(fault: Fault, situation: Situation) -> Fault:
    """Set `thawed_at` when the freeze that has blocked the repair is lifted, and reset it during a freeze."""
    if situation.is_frozen:
        return replace(fault, thawed_at=0)
    if fault.reason is Reason.FROZEN and not fault.thawed_at:
        return replace(fault, thawed_at=situation.now)
    return fault


def _overdue_shortage(known: Fault | None, situation: Situation, delays: Delays) -> Shortage | None:
    """Return the shortage of replicas if it has outlasted its delay, or else None.

    An overdue shortage is a fault even if no replica reports a failure.
    """
    shortage = situation.shortage
    if shortage is None or situation.seen.presence is Presence.STOPPED_BY_OTHER:  # such a stop is reported as drift
        return None
    gets_longer_delay = not shortage.outage or situation.is_frozen or situation.first_start or situation.is_late
    if gets_longer_delay:
        delay = delays.other
    elif known is not None:
        delay = outage_delay(known, shortage.since, delays)
    else:
        delay = delays.outage
    return shortage if is_overdue(shortage, situation.service, situation.observed, delay) else None


def outage_delay(fault: Fault, since: Micros, delays: Delays) -> Micros:
    """Return the time from the start of an outage, `since`, to its page.

    If a freeze was lifted during the outage, the usual delay counts from then, so that the repair has time to work. The
    result is at most `delays.other`, which would have applied if the freeze had stayed.
    """
    if fault.thawed_at <= since:
        return delays.outage
    return min(fault.thawed_at - since + delays.outage, delays.other)


# A service that need not serve


def _is_exempt(situation: Situation) -> bool:
    """Whether the service need not serve, as when it is stopped, removed or a completed job."""
    service = situation.service
    if judge(service, situation.observed).should_run:
        return False
    if situation.escalation is not None and service.wanted:  # a failed action is reported while replicas are wanted
        return False
    return not (_contradicts_files(situation) or _fails_before_its_stop(situation))


def _contradicts_files(situation: Situation) -> bool:
    """Whether the files declare a replica count, and the service is stopped by drift that nobody has adopted."""
    service = situation.service
    no_count_is_declared = service.count_as_found
    if no_count_is_declared or situation.seen.missing:
        return False
    # The reconciler's block also shows drift, but a lost observation replaces that block. So read the drift itself.
    origins = (service.state_origin, service.count_origin)
    has_undecided_drift = any(origin is not None and origin.drift is Drift.HELD for origin in origins)
    return not service.wanted and has_undecided_drift


def _fails_before_its_stop(situation: Situation) -> bool:
    """Whether a service that is meant to be stopped still runs and fails, and its stop waits for a person."""
    block = situation.block
    if block is None or block.kind != Kind.STOP or not block.info.needs_person:
        return False
    return situation.seen.existing > 0 and has_failed(situation.seen)


def withdrawn(known: Fault | None, now: Micros) -> Fault | None:
    """Move a fault to WITHDRAWN, which ends it without a recovery.

    Return None, which deletes the fault, once the incident controller has had time to record the withdrawal.
    """
    if known is None:
        return None
    if known.state is not FaultState.WITHDRAWN:
        return replace(_moved(known, FaultState.WITHDRAWN), ended_at=now, waits_for="")
    return None if now - known.ended_at >= SHOWN_MIN else known


# A service without a usable observation


def _is_blind(situation: Situation) -> bool:
    """Whether the observation is missing, out of date or without a status."""
    return situation.is_unobserved or judge(situation.service, situation.observed) is Availability.UNOBSERVED


def _becomes_unobserved(known: Fault | None, situation: Situation, overdue: Shortage | None) -> bool:
    """Whether the fault moves to UNOBSERVED, or begins in that state, because the observation is lost."""
    if situation.escalation is not None:
        return False
    if known is not None and known.state is FaultState.FAILING:
        was_serving = known.ready > 0  # a service that was last seen down remains FAILING
        return overdue is not None and _is_blind(situation) and was_serving
    return situation.is_unobserved or (overdue is not None and _is_blind(situation))


def _has_no_news(known: Fault | None, situation: Situation, overdue: Shortage | None) -> bool:
    """Whether the observation leaves the fault as it is: its status is unknown, or it predates the recovery."""
    if situation.escalation is not None:
        return False
    if situation.seen.status is ServiceStatus.UNKNOWN:
        # An exit without a known cause also has this status. Such an exit is news once its shortage is overdue.
        return overdue is None or _is_blind(situation)
    return overdue is None and known is not None and situation.seen.observed_at < known.observed_at


def _unobserved(known: Fault | None, situation: Situation, overdue: Shortage | None, delays: Delays) -> Fault | None:
    """Return the fault of a service whose substrate gives no observation."""
    service = situation.service
    since = situation.now if overdue is None else overdue.since
    fault = without_observation(known, service.name, f"{service.substrate}@{service.host or ''}", since, delays)
    if fault is None:
        return None
    if fault.kind is IncidentKind.UNOBSERVED and (known is None or known.opens_at > situation.now):
        delay = delays.other if situation.is_late else delays.outage
        fault = replace(fault, opens_at=fault.since + max(delay, OUTAGE_MIN))
    return replace(fault, group=service.group, managed=service.mode is not Mode.OBSERVE, total=service.replicas)


def without_observation(known: Fault | None, name: str, observer: str, since: Micros, delays: Delays) -> Fault | None:
    """Return the fault of a service that `observer` has stopped reporting on.

    A new fault opens an incident only if the observations stay away. If `known` has ended, return None to delete it,
    so that the loss of observation gets an incident and a page of its own.
    """
    if known is None:
        opens_at = since + max(delays.outage, OUTAGE_MIN)
        state, kind = FaultState.UNOBSERVED, IncidentKind.UNOBSERVED
        return Fault(service=name, state=state, kind=kind, since=since, opens_at=opens_at, observer=observer)
    if known.has_ended:
        return None
    return replace(_moved(known, FaultState.UNOBSERVED), observer=observer, waits_for="")


# A service that has been observed or escalated


def _observed(
    known: Fault | None, situation: Situation, overdue: Shortage | None, delays: Delays
) -> tuple[Fault | None, Finding]:
    """Return the fault after a usable observation or an escalation, and what that observation means for the fault.

    The fault is None if the service has none, or no longer has one.
    """
    # A gap in the observations that ends before it has opened an incident is forgotten.
    was_short_gap = known is not None and bool(known.observer) and known.opens_at > situation.now
    ongoing = None if was_short_gap else known
    fault = ongoing or _begun(situation, overdue, delays)
    if fault is None:
        return None, Finding.NO_NEWS
    fails_again = fault.has_ended and (has_failed(situation.seen) or overdue is not None)
    if fails_again:
        fault = _without_last_failure(fault, situation)
    fault = _with_release(_with_facts(fault, situation), situation)
    fault = _with_health_on_data(fault, situation)

    if overdue is None and _is_over(fault, situation):
        if fault.has_ended and situation.escalation is None:
            return _still_healthy(fault, situation), Finding.STILL_HEALTHY
        return _recovering(fault, situation), Finding.RECOVERED
    if ongoing is None or overdue is not None or _still_fails(fault, situation):
        return _failing(fault, situation, overdue), Finding.FAILED
    if fault.has_ended:
        return fault, Finding.NO_NEWS
    if situation.seen.ready and fault.kind is IncidentKind.DOWN:  # a replica is back, so the kind changes to DEGRADED
        return _failing(fault, situation, overdue), Finding.FAILED
    return replace(fault, waits_for=_awaited_dependency(situation)), Finding.STARTING


def _begun(situation: Situation, overdue: Shortage | None, delays: Delays) -> Fault | None:
    """Return a new fault if there is an escalation, a failure or an overdue shortage, or else None.

    The fault's `kind` and `opens_at` are provisional. Later steps of `_observed` set them.
    """
    if situation.escalation is not None:
        since = min(situation.now, situation.escalation.at)
    elif _shows_new_failure(situation):
        since = situation.now
    elif overdue is not None:
        since = overdue.since
    else:
        return None
    return Fault(
        service=situation.service.name,
        state=FaultState.FAILING,
        kind=IncidentKind.DEGRADED,
        since=since,
        opens_at=max(since + delays.other, situation.now),
        relapsed=situation.recurs,
    )


def _shows_new_failure(situation: Situation) -> bool:
    """Whether the service's start is blocked, or it has a failure that no action explains."""
    if situation.seen.presence is not Presence.STARTED:
        return situation.obstacle is not None
    return has_failed(situation.seen) and not situation.changing


def _without_last_failure(fault: Fault, situation: Situation) -> Fault:
    """Clear the traces of the earlier failure from the fault of a service that has recovered and fails again.

    The output is always cleared. The failed release is cleared too if it cannot be the cause this time: a dependency is
    down, a person has accepted the release's state, or a newer release has followed.
    """
    explained_otherwise = situation.outage or situation.accepted or situation.is_superseded
    if fault.failed_version is None or not explained_otherwise:
        return replace(fault, output=None)
    return replace(
        fault,
        output=None,
        failed_version=None,
        release=None,
        application="",
        escalation="",
        cause=None,
        unrelated_until=fault.ended_at,
    )


def _with_facts(fault: Fault, situation: Situation) -> Fault:
    """Copy the escalation and the observed counts and version to the fault."""
    service, seen, escalation = situation.service, situation.seen, situation.escalation
    if escalation is not None:
        fault = replace(fault, opens_at=fault.since)  # an escalation opens an incident at once
        if escalation.code != RELAPSE:  # a relapse is still being repaired, so it needs no immediate notification
            fault = replace(fault, escalation=escalation.code, escalated_at=escalation.at)
    starts = (each.started_at or 0 for each in seen.instances if each.status is InstanceStatus.UP)
    first_version = seen.instances[0].version if seen.instances else ""
    return replace(
        fault,
        group=service.group,
        needs=situation.needs,
        managed=service.mode is not Mode.OBSERVE or fault.escalated_at is not None,
        ready=seen.ready,
        total=seen.total or service.replicas,
        version=seen.version or first_version or fault.version,
        started_at=min(starts, default=0),
    )


def _with_release(fault: Fault, situation: Situation) -> Fault:
    """Attribute the fault to the failed release behind it, and drop any output of another version."""
    release = situation.release_behind(fault)
    if release is None:
        return replace(fault, application=situation.application or fault.application)
    version = release.revision.version
    already_blamed = fault.failed_version == version and fault.release == release.action_seq
    newly_blamed = not already_blamed and not release.halted  # a halt says nothing about the release's revision
    has_output_of_other_version = fault.output is not None and fault.output.version not in ("", version)
    if newly_blamed and has_output_of_other_version:
        fault = replace(fault, output=None)
    # The members begin a fix one after another, so its id would divide their faults for a moment.
    application = release.application or situation.application or fault.application
    return replace(
        fault, failed_version=version, release=release.action_seq, application=application, halted=release.halted
    )


def _with_health_on_data(fault: Fault, situation: Situation) -> Fault:
    """Record whether the earlier revision has stayed healthy on data that a failed release may have changed."""
    if not situation.is_on_migrated_data or situation.is_running(Kind.DEPLOY):
        return replace(fault, fits_data_since=0, has_served_on_data=False)
    if not is_healthy(situation.seen):
        return replace(fault, fits_data_since=0)
    since = fault.fits_data_since or situation.now
    has_lasted = situation.now - since >= STABLE_AFTER_RELAPSE
    return replace(fault, fits_data_since=since, has_served_on_data=fault.has_served_on_data or has_lasted)


def _is_over(fault: Fault, situation: Situation) -> bool:
    """Whether the service is healthy, and no release or action has left anything to be done."""
    return is_healthy(situation.seen) and not (_outlasts_health(fault, situation) or situation.unrestored)


def _still_fails(fault: Fault, situation: Situation) -> bool:
    """Whether anything shows a failure now. Otherwise the service is starting."""
    return has_failed(situation.seen) or situation.escalation is not None or _outlasts_health(fault, situation)


def _outlasts_health(fault: Fault, situation: Situation) -> bool:
    """Whether a release or an action has left a problem that keeps the fault open, even if the service is healthy."""
    return any(
        (
            situation.unresolved_release is not None,
            situation.alert_behind(fault) is not None,
            situation.is_back_unverified(fault),
            situation.failing_change(fault) is not None,
            situation.is_on_migrated_data,
            situation.release_behind(fault) is not None and situation.outside_cause,
            situation.split,
            situation.beside_job,
            _precedes_rollback(fault, situation),
        )
    )


def _precedes_rollback(fault: Fault, situation: Situation) -> bool:
    """Whether the observation still shows the failed version, although its rollback has been made."""
    rollback = situation.rollback
    if rollback is None or rollback.phase is not Phase.WATCHING:
        return False
    shows_failed_version = situation.seen.version == fault.failed_version
    return shows_failed_version and rollback.revision.version != fault.failed_version


def _failing(fault: Fault, situation: Situation, overdue: Shortage | None) -> Fault:
    """Move a fault to FAILING. It opens an incident at once, unless it is only a routine or a slow start."""
    seen, alert = situation.seen, situation.alert_behind(fault)
    outlasts_release = alert is not None or situation.is_back_unverified(fault)
    if situation.unresolved_release is not None or (outlasts_release and is_healthy(seen)):
        kind = IncidentKind.FAILED_RELEASE
    else:
        kind = IncidentKind.DEGRADED if seen.ready else IncidentKind.DOWN
    slow_start = overdue is not None and not has_failed(seen)
    return replace(
        _moved(fault, FaultState.FAILING),
        kind=kind,
        opens_at=fault.opens_at if situation.is_routine_start or slow_start else fault.since,
        ended_at=0,
        observer="",
        cause=None if fault.observer else fault.cause,  # the cause of a lost observation is not that of this failure
        waits_for=_awaited_dependency(situation),
        was_down=fault.was_down or not seen.ready,
        relapsed=fault.relapsed or fault.has_ended,
        release_state=_release_state(situation),
        alert="" if alert is None else alert.name,
    )


def _release_state(situation: Situation) -> ReleaseState:
    """Return the part that a release of the service has in its failure."""
    release = situation.unresolved_release
    if release is None:
        return ReleaseState.NONE if situation.watched is None else ReleaseState.WATCHED
    if release.rejected:
        return ReleaseState.ROLLBACK_REJECTED
    has_obstructed_rollout = situation.rollout.state is not RolloutState.UNOBSTRUCTED
    is_watched = situation.watched is not None
    may_be_replaced = release.undecided or has_obstructed_rollout or is_watched or not situation.is_idle
    if may_be_replaced:
        return ReleaseState.FAILED
    return ReleaseState.LEFT_RUNNING


def _awaited_dependency(situation: Situation) -> str:
    """Return the dependency that blocks the repair, or ""."""
    block = situation.obstacle
    return block.ref if block is not None and block.cause is Cause.DEPENDENCY else ""


def _recovering(fault: Fault, situation: Situation) -> Fault | None:
    """Move a fault to RECOVERING. Return None, which deletes the fault, if it has not opened an incident yet."""
    if fault.opens_at > situation.now:
        return None
    if _has_output_of_restored_revision(fault, situation):
        fault = replace(fault, output=None)
    return replace(
        _moved(fault, FaultState.RECOVERING),
        ended_at=situation.now,
        observed_at=situation.seen.observed_at,
        relapsed=fault.relapsed or fault.has_ended,
        waits_for="",
        alert="",
    )


def _has_output_of_restored_revision(fault: Fault, situation: Situation) -> bool:
    """Whether the fault's output comes from the restored revision, and so does not explain the release's failure."""
    if fault.output is None or fault.failed_version is None:
        return False
    running_version = situation.seen.version
    return fault.output.version == running_version and running_version != fault.failed_version


def _still_healthy(fault: Fault, situation: Situation) -> Fault | None:
    """Return the fault of a service that has stayed healthy, or None once the recovery can be trusted."""
    incident_has_seen_recovery = situation.now - fault.ended_at >= SHOWN_MIN
    return None if incident_has_seen_recovery and _is_stable(fault, situation) else fault


def _is_stable(fault: Fault, situation: Situation) -> bool:
    """Whether a recovery can be trusted: after a successful watch, or after a while of health."""
    if situation.final:  # no further observation will come
        return True
    if fault.observer:  # only the observation was lost, so the service may never have failed
        return True
    if situation.verified_at > max(fault.since, fault.escalated_at or 0):
        return True
    healthy_for = situation.seen.observed_at - fault.ended_at
    return healthy_for >= (STABLE_AFTER_RELAPSE if fault.relapsed else STABLE)
