"""Advance the state of a fault by one observation. The transitions are in `lifecycles.FAULT`.

A reported failure is a fault at once, and so is a shortage of replicas that has lasted. A crash loop is up for moments,
so a fault is deleted only after a successful watch or a while of health. A lost observation ends nothing.
"""

from __future__ import annotations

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

__all__ = ["Finding", "Transition", "advance", "outage_delay", "unobserved", "withdrawn"]

STABLE: Micros = 30 * SECOND  # of health, after which a recovering fault is deleted
STABLE_AFTER_RELAPSE: Micros = 300 * SECOND


class Finding(Enum):
    """What an observation means for a fault."""

    EXEMPT = auto()  # the service need not serve: WITHDRAWN
    UNOBSERVED = auto()  # UNOBSERVED
    FAILED = auto()  # FAILING
    RECOVERED = auto()  # RECOVERING from now on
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
    """Return the transition of the service's fault, or None if the service has no fault after this observation."""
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
    if overdue is not None:
        fault = replace(fault, opens_at=min(fault.opens_at, situation.now))
    return Transition(fault=fault, finding=finding, overdue=overdue)


def _moved(fault: Fault, to: FaultState) -> Fault:
    """Return the fault in this state. Raises IllegalMove."""
    return fault if fault.state is to else replace(fault, state=FAULT.advance(fault.state, to))


# Shortages


def _with_thaw(fault: Fault, situation: Situation) -> Fault:
    """Note when the freeze that has blocked the repair is lifted."""
    if situation.is_frozen:
        return replace(fault, thawed_at=0)
    if fault.reason is Reason.FROZEN and not fault.thawed_at:
        return replace(fault, thawed_at=situation.now)
    return fault


def _overdue_shortage(known: Fault | None, situation: Situation, delays: Delays) -> Shortage | None:
    """Return the shortage of replicas if it has lasted long enough to be a fault, whatever else is known."""
    shortage = situation.shortage
    if shortage is None or situation.seen.presence is Presence.STOPPED_BY_OTHER:  # such a stop is reported as drift
        return None
    if not shortage.outage or situation.is_frozen or situation.first_start:
        delay = delays.other
    elif known is not None:
        delay = outage_delay(known, shortage.since, delays)
    else:
        delay = delays.outage
    return shortage if is_overdue(shortage, situation.service, situation.observed, delay) else None


def outage_delay(fault: Fault, since: Micros, delays: Delays) -> Micros:
    """Return the time from the start of an outage to its page.

    A repair that a freeze has blocked gets the usual time after that freeze, but the page is never later than under it.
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
    if situation.escalation is not None and service.wanted:
        return False
    return not (_contradicts_files(situation) or _fails_before_its_stop(situation))


def _contradicts_files(situation: Situation) -> bool:
    """Whether the files declare a replica count, and the service is stopped by drift that nobody has adopted."""
    service = situation.service
    if service.count_as_found or situation.seen.missing:
        return False
    # The drift record decides, and not the reconciler's block, which a lost observation replaces.
    wishes = (service.state_wish, service.count_wish)
    return not service.wanted and any(wish is not None and wish.drift is Drift.HELD for wish in wishes)


def _fails_before_its_stop(situation: Situation) -> bool:
    """Whether a service that is meant to be stopped still runs and fails, and its stop waits for a person."""
    block = situation.block
    if block is None or block.kind != Kind.STOP or not block.info.needs_person:
        return False
    return situation.seen.existing > 0 and has_failed(situation.seen)


def withdrawn(known: Fault | None, now: Micros) -> Fault | None:
    """End a fault without a recovery. Return None once its incident has had the time to record that end."""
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
    """Whether the lost observation is the fault. A service that was last seen down remains FAILING."""
    if situation.escalation is not None:
        return False
    if known is not None and known.state is FaultState.FAILING:
        return overdue is not None and _is_blind(situation) and known.ready > 0
    return situation.is_unobserved or (overdue is not None and _is_blind(situation))


def _has_no_news(known: Fault | None, situation: Situation, overdue: Shortage | None) -> bool:
    """Whether the observation says nothing, or is older than the one that showed the recovery."""
    if situation.escalation is not None:
        return False
    if situation.seen.status is ServiceStatus.UNKNOWN:
        return overdue is None or _is_blind(situation)  # an exit without a known cause counts once it is overdue
    return overdue is None and known is not None and situation.seen.observed_at < known.observed_at


def _unobserved(known: Fault | None, situation: Situation, overdue: Shortage | None, delays: Delays) -> Fault | None:
    """Return the fault of a service whose substrate gives no observation."""
    service = situation.service
    since = situation.now if overdue is None else overdue.since
    fault = unobserved(known, service.name, f"{service.substrate}@{service.host or ''}", since, delays)
    if fault is None:
        return None
    return replace(fault, group=service.group, managed=service.mode is not Mode.OBSERVE, total=service.replicas)


def unobserved(known: Fault | None, name: str, observer: str, since: Micros, delays: Delays) -> Fault | None:
    """Move a fault to UNOBSERVED, or begin one that opens an incident only if the gap lasts.

    A fault that has ended is deleted instead, so that the gap gets an incident and a page of its own.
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
    """Return the fault after a usable observation or an escalation, and the finding."""
    if known is not None and known.observer and known.opens_at > situation.now:
        known = None  # the gap in the observations was too short to count
    fault = known or _begun(situation, overdue, delays)
    if fault is None:
        return None, Finding.NO_NEWS
    if fault.has_ended and (has_failed(situation.seen) or overdue is not None):
        fault = _without_last_failure(fault, situation)
    fault = _with_release(_with_facts(fault, situation), situation)

    if overdue is None and _is_over(fault, situation):
        if fault.has_ended and situation.escalation is None:
            return _still_healthy(fault, situation), Finding.STILL_HEALTHY
        return _recovering(fault, situation), Finding.RECOVERED
    if known is None or overdue is not None or _still_fails(fault, situation):
        return _failing(fault, situation, overdue), Finding.FAILED
    if fault.has_ended:
        return fault, Finding.NO_NEWS
    if situation.seen.ready and fault.kind is IncidentKind.DOWN:  # now it is only degraded
        return _failing(fault, situation, overdue), Finding.FAILED
    return replace(fault, waits_for=_awaited_dependency(situation)), Finding.STARTING


def _begun(situation: Situation, overdue: Shortage | None, delays: Delays) -> Fault | None:
    """Return a new fault if there is an escalation, a failure or an overdue shortage."""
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
    """Forget the output of the earlier failure when a service fails again, and its release if that is not to blame."""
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
        cause="",
        unrelated_until=fault.ended_at,
    )


def _with_facts(fault: Fault, situation: Situation) -> Fault:
    """Copy the escalation and the observed counts and version to the fault."""
    service, seen, escalation = situation.service, situation.seen, situation.escalation
    if escalation is not None:
        fault = replace(fault, opens_at=fault.since)
        if escalation.code != RELAPSE:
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
    newly_blamed = (fault.failed_version, fault.release) != (version, release.action_seq) and not release.halted
    if newly_blamed and fault.output is not None and fault.output.version not in ("", version):
        fault = replace(fault, output=None)
    application = situation.application or release.application or fault.application
    return replace(fault, failed_version=version, release=release.action_seq, application=application)


def _is_over(fault: Fault, situation: Situation) -> bool:
    """Whether the service is healthy, and no release or action has left anything to be done."""
    return is_healthy(situation.seen) and not (_outlasts_health(fault, situation) or situation.unrestored)


def _still_fails(fault: Fault, situation: Situation) -> bool:
    """Whether anything shows a failure now. Otherwise the service is starting."""
    return has_failed(situation.seen) or situation.escalation is not None or _outlasts_health(fault, situation)


def _outlasts_health(fault: Fault, situation: Situation) -> bool:
    """Whether the fault goes on even if the service is healthy."""
    return any(
        (
            situation.unresolved_release is not None,
            situation.failing_change(fault) is not None,
            situation.is_on_migrated_data,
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
    return situation.seen.version == fault.failed_version != rollback.revision.version


def _failing(fault: Fault, situation: Situation, overdue: Shortage | None) -> Fault:
    """Move a fault to FAILING. It opens an incident at once, unless it is only a routine or a slow start."""
    seen = situation.seen
    if situation.unresolved_release is not None:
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
        cause="" if fault.observer else fault.cause,  # the cause of a lost observation is not that of this failure
        waits_for=_awaited_dependency(situation),
        was_down=fault.was_down or not seen.ready,
        relapsed=fault.relapsed or fault.has_ended,
        release_state=_release_state(situation),
    )


def _release_state(situation: Situation) -> ReleaseState:
    """Return the part that a release of the service has in its failure."""
    release = situation.unresolved_release
    if release is None:
        return ReleaseState.NONE if situation.watched is None else ReleaseState.WATCHED
    if release.rejected:
        return ReleaseState.ROLLBACK_REJECTED
    rolls_out = situation.rollout.state is not RolloutState.UNOBSTRUCTED or situation.watched is not None
    if release.undecided or rolls_out or not situation.is_idle:
        return ReleaseState.FAILED
    return ReleaseState.LEFT_RUNNING


def _awaited_dependency(situation: Situation) -> str:
    """Return the dependency that blocks the repair, or ""."""
    block = situation.obstacle
    return block.ref if block is not None and block.cause is Cause.DEPENDENCY else ""


def _recovering(fault: Fault, situation: Situation) -> Fault | None:
    """Move a fault to RECOVERING, or delete it if it has not opened an incident."""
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
    )


def _has_output_of_restored_revision(fault: Fault, situation: Situation) -> bool:
    """Whether the output was read after the replica of the failed release had gone, and so explains nothing."""
    if fault.output is None or fault.failed_version is None:
        return False
    return fault.output.version == situation.seen.version != fault.failed_version


def _still_healthy(fault: Fault, situation: Situation) -> Fault | None:
    """Return the fault of a service that has stayed healthy, or None once the recovery can be trusted."""
    recorded = situation.now - fault.ended_at >= SHOWN_MIN
    return None if recorded and _is_stable(fault, situation) else fault


def _is_stable(fault: Fault, situation: Situation) -> bool:
    """Whether a recovery can be trusted: after a successful watch, or after a while of health."""
    if situation.final or fault.observer:  # no more evidence will come, or the service may never have failed
        return True
    if situation.verified_at > max(fault.since, fault.escalated_at or 0):
        return True
    healthy_for = situation.seen.observed_at - fault.ended_at
    return healthy_for >= (STABLE_AFTER_RELAPSE if fault.relapsed else STABLE)
