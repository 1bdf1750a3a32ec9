"""Decide whether a service has a fault, when it is worth a notification, and when it has recovered.

A reported failure is a fault at once. So is an outage that has lasted, whatever else is known: see `_with_shortage`.
A crash loop is up for moments, so a fault ends only after a successful watch or a while of health.
"""

from __future__ import annotations

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind
from fleetwarden.domain.availability.judgement import (
    Availability,
    failed_replicas,
    has_failed,
    is_healthy,
    is_stop_tolerated,
    judge,
)
from fleetwarden.domain.availability.outages import OUTAGE_MIN, Shortage, is_overdue
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import (
    Inactive,
    InstanceStatus,
    InvalidEntry,
    Mode,
    ObservedInstance,
    ObservedService,
    Presence,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.identifiers import SECOND, Micros, show_id
from fleetwarden.domain.images import abbreviated, same_tag, with_image_id
from fleetwarden.domain.incidents import remedies
from fleetwarden.domain.incidents.model import Fault, IncidentKind, NextStep, Remedy
from fleetwarden.domain.incidents.wording import action_phrase
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.reconciliation.planner import still_needed
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts import versions
from fleetwarden.domain.rollouts.database_errors import DATABASE_UNAVAILABLE
from fleetwarden.domain.rollouts.releases import APPROVAL, FailureCause, Origin, Release, running_revisions
from fleetwarden.domain.rollouts.rollback import NoRollback, Outlook, Target
from fleetwarden.domain.rollouts.snapshots import stall_report
from fleetwarden.domain.sentences import clipped, listed, prose

__all__ = [
    "RELAPSE",
    "REPAIRS",
    "REPEATED_FAILURE",
    "Delays",
    "Escalation",
    "Situation",
    "assess",
    "assess_invalid",
    "ended",
    "is_repair",
    "is_unobserved",
]

STABLE: Micros = 30 * SECOND
STABLE_AFTER_RELAPSE: Micros = 300 * SECOND
SHOWN_MIN: Micros = 4 * SECOND  # a fault that has ended stays this long, for its incident to take the last report
FOLLOW_UP_MAX: Micros = 20 * SECOND  # a failed release waits this long for its rollback to be decided
VERDICT_MAX: Micros = 45 * SECOND  # a failing release waits at least this long for the verdict of its watch
STUCK_MIN: Micros = 30 * SECOND  # the restart of a younger run is not offered
RETRY_MAX: Micros = 480 * SECOND  # the longest backoff, and the wait for the next pass
RELAPSE = "relapse"  # the code of an escalation that only reports a crash
REPEATED_FAILURE = "repeated_failure"
_EARLIER = "its earlier revision"
REGISTRY = "registry"  # stands for the observer of services whose entries are invalid
TEXT_MAX = 500
_STARTING = "It is starting again"
_RETURNING = "Its earlier revision is starting again"
_APPROVALS = (Cause.APPROVAL, Cause.WINDOW, Cause.LIMIT)
_FREEZES = (Cause.FREEZE, Cause.FREEZE_FILE, Cause.RESTORED)
_PROPOSALS = (Remedy.PROPOSE, Remedy.BREAK_GLASS, Remedy.ROLL_BACK)
_FOR_A_PERSON = (*_APPROVALS, Cause.RATE, Cause.RATE_ZERO, Cause.UNKNOWN_OUTCOME)
REPAIRS = (Kind.ROLLBACK, Kind.RESTART, Kind.START)  # in the order in which their approvals are offered


class Delays(Record):
    """The time from a fault to its notification: if it waits for a person, if no replica is ready, and otherwise."""

    person: Micros = 0
    outage: Micros = 60 * SECOND
    other: Micros = 300 * SECOND


class Escalation(Record):
    """The plane has handed the service to people. `code` says after what."""

    at: Micros
    code: str
    reason: str


class Situation(Record):
    """Everything about one service at `now`.

    - `running`: the request that is being executed. `changing`: the observation may show that, and no failure.
    - `release`: its last release that failed. `remedy`: the rollback for that one.
    - `rollback`: its latest release, if that is a rollback. `superseded`: it is a newer one than `release`.
    - `accepted`: a person has accepted the state that `release` has left.
    - `outage`: names a dependency that is down.
    - `shared`: the pending approval of another member's rollback, which covers this one's.
    - `application`: the id of the release of several services that it is being updated or judged in.
    - `split`: another member of its application, which is left on a different release.
    - `beside_job`: another member of its failed release still runs a job, whose end decides what is left.
    - `undeployed`: a deploy of its declared version has ended without running it.
    - `watched`: the version of a release that is still being judged, or None.
    - `verified_at`: when a watch last succeeded with every replica ready.
    - `recurs`: it had an incident a short while ago.
    - `first_start`: it has never been seen ready.
    - `denial`: the freeze or rate limit that would deny a person's restart.
    - `simulated`: its actions are dry runs. `final`: the observation will not be repeated, as with a resolved alert.
    """

    now: Micros
    service: Service
    observed: ObservedService | None
    needs: tuple[str, ...] = ()
    outage: str = ""
    block: Block | None = None
    approvals: tuple[ActionApproval, ...] = ()
    running: ActionRequest | None = None
    changing: bool = False
    escalation: Escalation | None = None
    release: Release | None = None
    remedy: Target | NoRollback | None = None
    rollback: Release | None = None
    superseded: bool = False
    accepted: bool = False
    shared: ActionApproval | None = None
    application: str = ""
    split: str = ""
    beside_job: bool = False
    undeployed: bool = False
    scale_failed_at: Micros = 0  # if that was its last action
    rollout: Rollout | None = None
    watched: str | None = None
    verified_at: Micros = 0
    recurs: bool = False
    simulated: bool = False
    final: bool = False
    shortage: Shortage | None = None
    first_start: bool = False
    denial: Block | None = None


def is_repair(request: ActionRequest) -> bool:
    """A person's own request may be anything, so it is never approved in bulk as a repair."""
    return request.kind in REPAIRS and not request.is_manual


def is_unobserved(service: Service, observed: ObservedService | None, block: Block | None) -> bool:
    """The last observation may be out of date. A service that only alerts report on has none while it is healthy."""
    cause = None if block is None else block.cause
    if cause is Cause.NOT_READY:
        return observed is None
    return (
        cause is Cause.UNOBSERVED and service.spec is not None and judge(service, observed) is not Availability.EXITED
    )


def assess(known: Fault | None, situation: Situation, delays: Delays) -> Fault | None:
    """The service's fault after this observation, or None if it has none."""
    return _with_shortage(_reported(known, situation, delays), situation, delays)


def assess_invalid(known: Fault | None, name: str, entry: InvalidEntry, gap: Shortage, delays: Delays) -> Fault | None:
    """The fault of a service that cannot be observed, because its entry is rejected."""
    if known is not None and known.healthy_since is not None:  # this is another failure, with its own page
        return None
    fault = known or _gap(name, gap.since, delays)
    due = min(fault.since, gap.since) + max(delays.outage, OUTAGE_MIN)
    return replace(
        fault,
        title=f"{name} has an invalid entry, so it is neither observed nor repaired",
        group=entry.group,
        observer=REGISTRY,
        cause=clipped(entry.problem, TEXT_MAX),
        opens_at=min(fault.opens_at, due),
        notify_at=min(fault.notify_at or due, due),
        critical=True,
        overdue=gap.seen_at >= due,
        steps=(remedies.correct_entry(name),),
        progress="",
        blocked_by="",
        waits_for="",
    )


def _with_shortage(fault: Fault | None, situation: Situation, delays: Delays) -> Fault | None:
    """An outage that is overdue pages now, and a missing replica notifies. Everything else only chooses the words."""
    service, observed, shortage, now = situation.service, situation.observed, situation.shortage, situation.now
    frozen = situation.block is not None and situation.block.cause in _FREEZES
    deliberate = observed is not None and observed.presence is Presence.STOPPED_BY_OTHER  # its drift is reported
    urgent = shortage is not None and shortage.outage and not (frozen or situation.first_start)
    if (
        shortage is None
        or deliberate
        or not is_overdue(shortage, service, observed, delays.outage if urgent else delays.other)
    ):
        return fault and replace(fault, overdue=False)
    known = fault or _new(situation, shortage.since, opens_at=now)
    if observed is None or judge(service, observed) is Availability.UNOBSERVED or _is_unobserved(situation):
        was_failing = known.title and not (known.ready or known.observer) and known.healthy_since is None
        fault = known if was_failing else _unobserved(known, situation, delays)
    elif fault is None or fault.healthy_since is not None or not has_failed(observed):
        release = situation.release if _is_unresolved(situation, observed) else None
        known = _after_recovery(known, situation)
        fault = _failing(_measured(known, situation, observed), situation, observed, release, delays)
    return replace(
        fault,
        opens_at=min(known.opens_at, now),
        notify_at=fault.since,
        critical=fault.critical or shortage.outage,
        overdue=shortage.outage,
        healthy_since=None,
        withdrawn=False,
    )


def _new(situation: Situation, since: Micros, *, opens_at: Micros) -> Fault:
    name, kind = situation.service.name, IncidentKind.DEGRADED
    return Fault(service=name, since=since, kind=kind, title="", relapsed=situation.recurs, opens_at=opens_at)


def _reported(known: Fault | None, situation: Situation, delays: Delays) -> Fault | None:
    service, observed, now = situation.service, situation.observed, situation.now
    # A stop that nobody has adopted contradicts the files only if they declare a count.
    drifted = situation.block is not None and situation.block.cause is Cause.DRIFT and not service.count_as_found
    if (reason := judge(service, observed).exemption) and not drifted and not (situation.escalation and service.wanted):
        reason = Availability.STOPPED_BY_HAND.exemption if is_stop_tolerated(service) else reason
        return None if known is None else ended(known, f"{service.name} {reason}", now)
    idle = known is None or known.observer or known.healthy_since is not None
    if idle and situation.escalation is None and _is_unobserved(situation):
        recovered = known is not None and known.healthy_since is not None  # this is another failure, with its own page
        return None if recovered else _unobserved(known, situation, delays)
    if observed is None or observed.status is ServiceStatus.UNKNOWN:
        if situation.escalation is None:
            return known
        observed = ObservedService(name=service.name, observed_at=now, source="", status=ServiceStatus.UNKNOWN)
    return _assess_observed(known, situation, observed, delays)


def _assess_observed(
    known: Fault | None, situation: Situation, observed: ObservedService, delays: Delays
) -> Fault | None:
    now = situation.now
    if known is not None and situation.escalation is None and observed.observed_at < known.observed_at:
        return known  # a slow observation, or that of a plane which has just taken over
    if known is not None and known.observer and known.opens_at > now:
        known = None  # the gap was too short to count
    if known is None:
        if situation.escalation is None and not _begins(situation, observed):
            return None
        since = now if situation.escalation is None else min(now, situation.escalation.at)
        known = _new(situation, since, opens_at=since + delays.other)
    fault = _measured(_after_recovery(known, situation) if has_failed(observed) else known, situation, observed)
    release, unresolved = situation.release, _is_unresolved(situation, observed)
    if (
        release is not None
        and not unresolved
        and _failed_at(release) < max(fault.since - SHOWN_MIN, fault.unrelated_until)
    ):
        release = None  # it failed before this failure began
    if release is not None:
        fault = _caused_by(fault, release)
    application = situation.application or (release and release.application)
    fault = replace(fault, application=application or fault.application)
    lasts = unresolved or bool(_failing_change(fault, situation, observed)) or _is_on_migrated_data(situation)
    lasts = lasts or bool(situation.split) or situation.beside_job or _precedes_rollback(fault, situation, observed)
    if is_healthy(observed) and not (lasts or _unrestored(situation, observed)):
        return _recovering(fault, situation, observed, release)
    if fault.title and not (has_failed(observed) or lasts or situation.escalation):  # it starts, and may fail
        if fault.healthy_since is not None:
            return fault
        if not (observed.ready and fault.kind is IncidentKind.DOWN):
            fault = replace(fault, cause=_slow_start(observed) or _release_failure(fault, situation) or fault.cause)
            return replace(fault, **_plan(fault, situation, observed, None))
    return _failing(fault, situation, observed, release if unresolved else None, delays)


def _after_recovery(fault: Fault, situation: Situation) -> Fault:
    """A recovering service fails again. That has its own output, and its release only if nothing else explains it."""
    if fault.healthy_since is None:
        return fault
    if fault.failed_version is not None and (situation.outage or situation.accepted or situation.superseded):
        fault = replace(fault, failed_version=None, release=None, application="", escalation="", cause="")
        fault = replace(fault, unrelated_until=fault.healthy_since)
    return replace(fault, output=None)


def _caused_by(fault: Fault, release: Release) -> Fault:
    """Attribute the fault to a failed release, which the earlier output of another version does not explain."""
    version = release.revision.version
    new = (fault.failed_version, fault.release) != (version, release.action_seq) and not release.halted
    stale = new and fault.output is not None and fault.output.version not in ("", version)
    return replace(fault, failed_version=version, release=release.action_seq, output=None if stale else fault.output)


def _is_unresolved(situation: Situation, observed: ObservedService) -> bool:
    """Whether a failed release runs, and nobody has decided to keep it. Another tool's has no quarantine to clear."""
    release = situation.release
    if release is None or not release.runs or release.phase is Phase.KEPT:
        return False
    waits = release.undecided or any(each.request.kind == Kind.ROLLBACK for each in situation.approvals)
    unquarantined = release.origin is Origin.EXTERNAL or not release.revision.version
    tolerated = release.accepted or (unquarantined and not release.relapsed)
    settled = observed.status is ServiceStatus.UP and situation.running is None and not observed.stepping
    return not (tolerated and settled and not waits and len(running_revisions(observed)) <= 1)


def _unrestored(situation: Situation, observed: ObservedService) -> str:
    """The part that its rollback could not restore, until a replica has started without harm from that."""
    rollback = situation.rollback
    if rollback is not None and rollback.stopped_at:  # a start proves nothing about data
        return rollback.unrestored
    if rollback is None or situation.service.capabilities.stepped:  # that awaits each start
        return ""
    new = (each for each in observed.instances if (each.started_at or 0) > rollback.at)
    return "" if any(each.status is InstanceStatus.UP for each in new) else rollback.unrestored


def _is_on_migrated_data(situation: Situation) -> bool:
    """Whether a failed deploy has left the old revision on data that a job or an unfinished restore has changed.

    Its health check may not touch the data.
    """
    release = situation.release
    unchecked = release is not None and release.unrestored and not (situation.superseded or situation.rollback)
    return bool(unchecked) and situation.service.rollout.reversible is not True


def _precedes_rollback(fault: Fault, situation: Situation, observed: ObservedService) -> bool:
    """Whether the observation still shows the failed version, although its rollback has been made."""
    if (rollback := situation.rollback) is None or rollback.phase is not Phase.WATCHING:
        return False
    return observed.version == fault.failed_version != rollback.revision.version


def _is_restoring(situation: Situation) -> bool:
    rollback = situation.rollback
    return rollback is not None and rollback.phase is Phase.WATCHING and rollback.ready_at is None


def _failed_at(release: Release) -> Micros:
    return 0 if release.failure is None else release.failure.at


def _release_failure(fault: Fault, situation: Situation) -> str:
    """Why the release of this fault has failed, or ""."""
    release = situation.release
    named = release is not None and fault.failed_version == release.revision.version and not situation.superseded
    return release.failure.text if release is not None and named and release.failure is not None else ""


def _slow_start(observed: ObservedService) -> str:
    """The state of a run that has long outlived the failure before it, or ""."""
    since = observed.observed_at - STUCK_MIN
    slow = (each for each in observed.instances if each.protected and (each.starting_since or 0) < since)
    return next((clipped(each.detail or "still starting", TEXT_MAX) for each in slow), "")


def ended(fault: Fault, title: str, now: Micros) -> Fault | None:
    """A fault that ends without a recovery."""
    if fault.title != title or fault.healthy_since is None:
        return replace(_healthy(fault, title, now), withdrawn=True)
    return None if now - fault.healthy_since >= SHOWN_MIN else fault


def _is_unobserved(situation: Situation) -> bool:
    return is_unobserved(situation.service, situation.observed, situation.block)


def _gap(name: str, now: Micros, delays: Delays) -> Fault:
    due = now + max(delays.outage, OUTAGE_MIN)
    return Fault(service=name, since=now, kind=IncidentKind.UNOBSERVED, title="", opens_at=due, notify_at=due)


def _unobserved(known: Fault | None, situation: Situation, delays: Delays) -> Fault:
    service, observed = situation.service, situation.observed
    detail = "" if observed is None else observed.detail
    block = situation.block or Block(cause=Cause.UNOBSERVED, reason=detail, service=service.name)
    return replace(
        known or _gap(service.name, situation.now, delays),
        title=f"{service.name} cannot be observed, so it is not repaired",
        group=service.group,
        managed=service.mode is not Mode.OBSERVE,
        total=service.replicas,
        observer=f"{service.substrate}@{service.host or ''}",
        cause=clipped(block.reason or f"{service.substrate or 'its observer'} gives no observation", TEXT_MAX),
        critical=observed is None or observed.status is not ServiceStatus.UNKNOWN or situation.shortage is not None,
        steps=(remedies.for_block(replace(block, cause=Cause.UNOBSERVED), ""),),
    )


def _begins(situation: Situation, observed: ObservedService) -> bool:
    if observed.presence is not Presence.STARTED:
        return _block(situation) is not None
    return has_failed(observed) and not situation.changing


def _block(situation: Situation) -> Block | None:
    """The block of its repair. The last pass may be older than the answer to an approval."""
    block = situation.block
    if block is None or not block.info.needs_person or (block.cause in _APPROVALS and not situation.approvals):
        return None
    return None if situation.running is not None and block.cause is not Cause.UNKNOWN_OUTCOME else block


def _measured(fault: Fault, situation: Situation, observed: ObservedService) -> Fault:
    service, escalation = situation.service, situation.escalation
    if escalation is not None and escalation.code == RELAPSE:
        fault = replace(fault, opens_at=fault.since, cause=fault.cause or clipped(escalation.reason, TEXT_MAX))
    elif escalation is not None:
        fault = replace(fault, escalation=escalation.code, escalated_at=escalation.at, opens_at=fault.since)
        fault = replace(fault, cause=clipped(escalation.reason, TEXT_MAX))
    return replace(
        fault,
        group=service.group,
        needs=situation.needs,
        managed=service.mode is not Mode.OBSERVE or fault.escalated_at is not None,
        ready=observed.ready,
        started_at=min(
            (each.started_at or 0 for each in observed.instances if each.status is InstanceStatus.UP), default=0
        ),
        total=observed.total or service.replicas,
        version=observed.version or next((each.version for each in observed.instances), "") or fault.version,
    )


def _failing(
    fault: Fault, situation: Situation, observed: ObservedService, release: Release | None, delays: Delays
) -> Fault:
    block, failed = _block(situation), failed_replicas(observed)
    kind = IncidentKind.FAILED_RELEASE if release else IncidentKind.DEGRADED if observed.ready else IncidentKind.DOWN
    unready = failed or [each for each in observed.instances if each.status is not InstanceStatus.UP]
    earlier = fault.cause if unready and not (failed or fault.observer or unready[0].protected) else ""
    cause = next((each.detail for each in unready if each.detail), earlier or observed.detail)
    cause = cause or _release_failure(fault, situation) or fault.cause
    rolling_back = observed.rolling_out or (situation.running is not None and situation.running.kind == Kind.ROLLBACK)
    rolling_back = rolling_back or (_is_restoring(situation) and not observed.stepping and bool(observed.template))
    restored = fault.failed_version is not None and (rolling_back or not has_failed(observed))
    proposed = any(not each.request.is_manual for each in _approvals(situation))
    for_a_person = proposed or (block is not None and block.cause in _FOR_A_PERSON)
    frozen = block is not None and block.cause in _FREEZES
    first_start = observed.presence is Presence.NEVER_STARTED
    routine = first_start or (observed.presence is not Presence.STARTED and not for_a_person)
    if routine or frozen:
        notify_at = fault.since + delays.other
    else:
        notify_at = fault.since + (delays.person if for_a_person else delays.other if observed.ready else delays.outage)
    if situation.watched is not None and not for_a_person:
        notify_at = max(notify_at, fault.since + VERDICT_MAX)
    if release is not None:
        notify_at = min(notify_at, _failed_at(release) + FOLLOW_UP_MAX * release.undecided)
        handled = (release.undecided and not frozen) or (situation.running is not None and not _approvals(situation))
        handled = handled or bool(release.rollback and release.rollback.provisional)  # another failure rolls it back
    else:
        handled = fault.escalated_at is None or restored
        notify_at = notify_at if fault.escalated_at is None else min(notify_at, fault.escalated_at)
    return replace(
        fault,
        kind=kind,
        title=_title(fault, situation, observed, release, restored=restored),
        cause=clipped(cause if failed else _release_failure(fault, situation) or cause, TEXT_MAX),
        opens_at=fault.opens_at if routine else fault.since,
        notify_at=notify_at,
        critical=not (handled and (observed.ready or restored or release is not None)),
        frozen=frozen,
        in_release=release is not None or situation.watched is not None,
        observer="",
        was_down=fault.was_down or not observed.ready,
        relapsed=fault.relapsed or fault.healthy_since is not None,
        healthy_since=None,
        withdrawn=False,
        declined=release is not None and release.rejected,
        **_plan(fault, situation, observed, release),
    )


def _is_on_probation(release: Release | None, observed: ObservedService) -> bool:
    """Whether it has crashed once, and only its data keeps it from being rolled back."""
    provisional = release is not None and release.rollback and release.rollback.provisional and not release.left_alone
    return bool(provisional) and not has_failed(observed)


def _title(
    fault: Fault, situation: Situation, observed: ObservedService, release: Release | None, *, restored: bool
) -> str:
    earlier = situation.watched != fault.failed_version and _release_failure(fault, situation)
    watched = None if earlier else situation.watched  # a later release has failed, and this one runs again
    if observed.status is ServiceStatus.UNKNOWN and not _exited(observed):
        if fault.failed_version is not None and not _is_unobserved(situation):  # its replicas are being exchanged
            return f"{fault.service} {_failed_name(fault, situation)} {_ending(situation.release)}"
        return f"{fault.service} has failed and cannot be observed"
    if observed.presence is not Presence.STARTED:
        return f"{fault.service} is not started"
    if release is not None and release.halted:
        state = (
            "is to go back with its application" if release.cause is FailureCause.TOGETHER else "has a halted rollout"
        )
    elif release is not None:
        state = (
            f"{abbreviated(release.name)} {_ending(release)}" if release.revision.version else "has a failed release"
        )
    elif watched is not None:
        state = f"{watched} is failing" if watched else "has a failing release"
    elif restored:
        state = f"{_failed_name(fault, situation)} {_ending(situation.release)}"
        state += _aftermath(situation)
    elif fault.failed_version is not None:
        state = f"{_failed_name(fault, situation)} failed, and its earlier revision fails too"
        state += f" on {_doubtful_data(situation)}" if _is_on_migrated_data(situation) else ""
    elif fault.escalation == REPEATED_FAILURE or (fault.escalation and fault.relapsed):
        state = (is_healthy(observed) and _failing_change(fault, situation, observed)) or "keeps failing"
    elif fault.relapsed or fault.healthy_since is not None:
        state = "is failing repeatedly"
    elif 0 < fault.total <= fault.ready:
        state = "has a failing replica"
    else:
        state = "is degraded" if observed.ready else "is down"
    return f"{fault.service} {state}, {fault.ready} of {fault.total} ready"


def _failed_name(fault: Fault, situation: Situation) -> str:
    release = situation.release
    name = release.name if release and release.revision.version == fault.failed_version else fault.failed_version
    return abbreviated(name or "had a release that")


def _ending(release: Release | None) -> str:
    return "failed" if release is None else release.ending


def _doubtful_data(situation: Situation) -> str:
    by_job = situation.release is not None and situation.release.migrated
    return "data that its job may have changed" if by_job else "data whose restore is unfinished"


def _aftermath(situation: Situation) -> str:
    if _is_on_migrated_data(situation):
        return f", and its earlier revision runs on {_doubtful_data(situation)}"
    return situation.split and f", and it runs a different version than {situation.split}"


def _to_restart(observed: ObservedService, failed: list[ObservedInstance]) -> str:
    """The replica that a person should restart, or "" for all. A rollout admits only single ones."""
    return failed[0].id if failed and (observed.stepping or (len(failed) == 1 and observed.ready)) else ""


def _exited(observed: ObservedService) -> list[ObservedInstance]:
    return [each for each in observed.instances if each.inactive is Inactive.UNEXPLAINED_EXIT]


def _left_alone(situation: Situation, observed: ObservedService) -> tuple[str, NextStep] | None:
    """Why the plane does not touch a replica that is not ready, and what a person can do."""
    name, running = situation.service.name, situation.running
    for replica in _exited(observed):
        why = "Nothing shows why it exited, so it may have been stopped on purpose"
        return why, remedies.restart(name, _to_restart(observed, [replica]), "If it should run, restart it")
    for replica in (each for each in observed.instances if each.protected):
        state = "is" if replica.recovering else "has not been seen ready since its last start, and may be migrating or"
        release = None if running or situation.superseded else situation.release
        subject = _EARLIER.capitalize() if release is not None and not release.runs else "It"
        if running is not None and running.kind == Kind.DEPLOY and running.params.get("version") == replica.version:
            subject = f"Its new version {abbreviated(replica.version)}"
        why = f"{subject} {state} recovering data, so it is left running"
        if running is not None and running.kind == Kind.DEPLOY:
            return why, remedies.abort(name)
        failed = _is_unresolved(situation, observed)
        if situation.watched is not None or (failed and situation.release and situation.release.undecided):
            return why, replace(remedies.roll_back(name, ""), label=remedies.IF_STUCK)
        if running is None and not (replica.incurable or failed):
            if situation.now - (replica.starting_since or 0) < STUCK_MIN and not replica.recovering:
                return _STARTING, remedies.inspect(name)
            return why, remedies.restart(name, _to_restart(observed, [replica]), "If it is stuck, restart it")
    return None


def _approvals(situation: Situation) -> list[ActionApproval]:
    """The pending approvals that would repair the service, the most useful first."""
    ref = "" if situation.block is None else situation.block.ref
    useful = [each for each in situation.approvals if each.request.kind in REPAIRS or each.id == ref]
    if judge(None, situation.observed).is_known:  # the grant of an obsolete one would be refused
        useful = [each for each in useful if not still_needed(each.request, situation.service, situation.observed)]
    outlook = situation.remedy.outlook if isinstance(situation.remedy, NoRollback) else None
    replaced = situation.running is not None and situation.running.kind == Kind.DEPLOY
    if replaced or outlook in (Outlook.DONE, Outlook.SUPERSEDED):
        useful = [each for each in useful if each.request.kind != Kind.ROLLBACK or each.request.is_manual]
    return sorted(useful, key=lambda each: (each.request.kind != Kind.ROLLBACK, each.id != ref))


def _plan(fault: Fault, situation: Situation, observed: ObservedService, release: Release | None) -> dict[str, object]:
    """The fields that say what blocks the repair, what the plane is doing, and what a person can do."""
    name, block, running = situation.service.name, _block(situation), situation.running
    failed = failed_replicas(observed)
    current = observed.version if release is None else release.name
    steps: list[NextStep] = [remedies.approve(each, current) for each in _approvals(situation)[:1]]
    progress, blocked_by = "", "" if block is None else _obstacle(block)
    if running is not None:
        progress = f"The {action_phrase(running.kind, running.params)} is in progress"
    elif block is not None and block.cause is Cause.BACKOFF:
        progress = "Restarts have not helped and are backing off"
        steps.append(remedies.inspect(name))
    if situation.watched is not None and running is None:
        progress = "Its watch has no verdict" + (f", since {situation.outage}" if situation.outage else " yet")
        place = sum(step.action is Remedy.APPROVE for step in steps)
        steps[place:place] = [*[remedies.inspect(name)] * bool(situation.outage), remedies.roll_back(name, "")]
    if release is not None and running is None:
        if (
            release.undecided
            and situation.now - _failed_at(release) > SHOWN_MIN
            and (block is None or block.cause is Cause.ROLLBACK)
        ):
            steps.append(remedies.roll_back(name, ""))
        refused = block is not None and block.kind == Kind.ROLLBACK and block.cause is not Cause.ROLLBACK
        if not (release.undecided or refused or any(step.kind == Kind.ROLLBACK for step in steps)):
            blocked_by = (release.rollback and release.rollback.refusal) or blocked_by
            steps = [*_way_out(situation, current), *steps]
            blocked_by *= not any(each.label.endswith(blocked_by) for each in steps)
    if block is not None and block.cause not in (*_APPROVALS, Cause.ROLLBACK):
        step = _past_block(block, observed, failed)
        steps.insert(0 if block.info.postpones else len(steps), step)
    if release is not None and situation.service.quarantine_of(release.revision) and running is None:
        steps.append(remedies.clear_quarantine(name, release.revision.version))
    if not _approvals(situation) and (left := _left_alone(situation, observed)) is not None:
        progress, steps, blocked_by = left[0], [left[1], remedies.inspect(name)], ""
    progress, steps = _against_rollback(situation, observed, release, steps) or (progress, steps)
    progress, steps = _of_rollout(situation, observed) or _reconnection(name, failed, release) or (progress, steps)
    progress, steps = _without_data(situation, failed) or (progress, steps)
    progress = prose(progress, _tag_in_quarantine(situation.service, release))
    steps = _past_denial(steps, situation.denial)
    if situation.simulated or situation.service.mode is Mode.OBSERVE:
        how = "observes" if situation.service.mode is Mode.OBSERVE else "simulates actions on"
        steps = [remedies.inspect(name, f"The plane only {how} it: repair it by hand")]
    elif not (progress or steps) and observed.status is not ServiceStatus.UP:
        progress = "An automatic repair may follow" if failed else _STARTING if _runs(observed) else ""
    progress, steps = _on_return(fault, situation, progress, steps) or (progress, steps)
    return {
        "steps": tuple(dict.fromkeys(steps or [remedies.inspect(name)])),
        "requested": next((each.id for each in _approvals(situation)[:1] if each.request.is_manual), ""),
        "progress": progress,
        "blocked_by": clipped(blocked_by, TEXT_MAX),
        "waits_for": block.ref if block is not None and block.cause is Cause.DEPENDENCY else "",
    }


def _without_data(situation: Situation, failed: list[ObservedInstance]) -> tuple[str, list[NextStep]] | None:
    """No step that starts it is safe yet."""
    then = "promote its rollout" if situation.rollout and situation.rollout.unconfirmed else "restart it"
    step = remedies.explained(situation.service.name, f"Move its data folder back, and then {then}")
    return ("", [step]) if any(each.lacks_data for each in failed) else None


def _reconnection(
    name: str, failed: list[ObservedInstance], release: Release | None
) -> tuple[str, list[NextStep]] | None:
    """A lost network is no reason to roll back a release that has not failed."""
    cut_off = release is None and any(each.disconnected for each in failed)
    return ("", [remedies.explained(name, "Reconnect its network")]) if cut_off else None


def _on_return(
    fault: Fault, situation: Situation, progress: str, steps: list[NextStep]
) -> tuple[str, list[NextStep]] | None:
    """A return to the earlier revision removes the failed replicas, so the service's logs do not show their failure."""
    name, running = fault.service, situation.running
    if running is not None and running.kind == Kind.ROLLBACK and set(steps) <= {remedies.inspect(name)}:
        keeps_data = not (running.application or versions.SNAPSHOT in running.params)
        risky = running.is_manual and keeps_data and APPROVAL in running.evidence.facts
        return progress, [*[remedies.abort_rollback(name)] * risky, remedies.follow_rollback(name)]
    release = situation.release if progress == _STARTING and _release_failure(fault, situation) else None
    if release and release.undone and release.action_seq:
        return _RETURNING, [remedies.read_outcome(name, show_id("X", release.action_seq))]
    return (_RETURNING, [remedies.follow_rollback(name)]) if release and _is_restoring(situation) else None


def _obstacle(block: Block) -> str:
    """Without what the incident's title, cause and step say already."""
    if block.cause is Cause.INCURABLE:
        return "a restart cannot help, or might do harm"
    return block.text.partition(": fleetwarden ")[0] if block.cause is Cause.ON_REQUEST else block.text


def _against_rollback(
    situation: Situation, observed: ObservedService, release: Release | None, steps: list[NextStep]
) -> tuple[str, list[NextStep]] | None:
    """A rollback that may do harm must not be the first step, which a person may take without reading on."""
    name, last = situation.service.name, situation.rollback
    if situation.running is None and situation.shared is not None and not _approvals(situation):
        return "", [remedies.approve(situation.shared, ""), remedies.inspect(name)]
    if situation.running is not None or not steps:
        return None
    if release is not None and release.application and release.undecided and steps[0].action is Remedy.ROLL_BACK:
        return "It goes back only with the other services of its release", [remedies.inspect(name)]
    if any(each.request.evidence.facts.get(DATABASE_UNAVAILABLE) for each in _approvals(situation)):
        first = remedies.inspect(name, "It is kept if it recovers and passes a watch. Read its logs")
        return "Its output shows a database outage, and the earlier revision may not fit its data", [first, *steps]
    if _is_on_probation(release, observed):
        first = remedies.inspect(name, "It is kept if it passes another watch. Read its logs")
        state = "serves" if observed.ready else "is starting"
        return f"It {state} again after one crash, and the earlier revision may not work with its data", [first, *steps]
    if steps[0].action is Remedy.ROLL_BACK and last is not None and last.failure is not None:
        return "Its last rollback has failed", [remedies.inspect(name), *steps[1:]]
    if steps[0].action is Remedy.ROLL_BACK and last is not None:  # a second one has to name its version
        target = situation.remedy if isinstance(situation.remedy, Target) else None
        named = target and replace(
            steps[0], command=f"fleetwarden rollback {name} {target.params['version']} --reason …"
        )
        return "It has been rolled back once", [named or remedies.inspect(name), *steps[1:]]
    rollbacks = (each.request for each in _approvals(situation)[:1] if each.request.kind == Kind.ROLLBACK)
    risk = next((each.evidence.facts.get(APPROVAL) for each in rollbacks), None)
    return (f"Its rollback requires approval, because {risk}", steps) if risk else None


def _of_rollout(situation: Situation, observed: ObservedService) -> tuple[str, list[NextStep]] | None:
    name, rollback, rollout = situation.service.name, situation.rollback, situation.rollout or Rollout()
    if rollout.restore_stalled:
        stalled = prose("The restore of its data has stalled", stall_report(rollout))
        return stalled, [remedies.unblock(name), remedies.restore_by_hand(name)]
    if rollout.is_stuck_one_way:
        why = rollout.waiting if rollout.stalled_by is None else rollout.stalled_by.reason
        return f"It stays stopped until it is replaced: {why}", [remedies.unblock(name), remedies.start_anyway(name)]
    if rollout.stalled_by is not None:
        return f"Its rollout retries a step that has failed: {rollout.stalled_by.reason}", [remedies.unblock(name)]
    if rollout.unconfirmed:
        return f"Its deploy waits, because {rollout.unconfirmed[0]}", [remedies.promote(name), remedies.inspect(name)]
    if rollout.release and rollout.stopped and rollout.waiting and not (rollout.halt or situation.running):
        return f"It is stopped for its update, and {rollout.waiting}", [
            remedies.abort(name),
            remedies.inspect(name),
        ]
    if _is_on_migrated_data(situation) and _keeps_failing(situation, observed) and not _approvals(situation):
        return "", [remedies.fix_forward(name), remedies.inspect(name)]
    if situation.running is not None or _approvals(situation):
        return None
    if rest := _unrestored(situation, observed):
        return f"It was rolled back in part: {rest}", [remedies.restore_rest(name), remedies.inspect(name)]
    if _is_on_migrated_data(situation):
        again = remedies.clear_quarantine(name, situation.release.revision.version if situation.release else "")
        steps = [remedies.confirm(name), *[again] * bool(situation.service.aside), remedies.inspect(name)]
        left = situation.release.unrestored if situation.release and situation.release.stopped_at else ""
        return prose("Its health check may pass although it does not work", left), steps
    if situation.split and not has_failed(observed):
        return "The services of its application run different versions", remedies.reunite(name)
    if rollback is not None and _is_restoring(situation) and observed.template:  # its platform is at work
        return f"It is being rolled back to {abbreviated(rollback.revision.version)}", [remedies.follow_rollback(name)]
    return None


def _keeps_failing(situation: Situation, observed: ObservedService) -> bool:
    """Also between two restarts, but not in its first start after a release."""
    if situation.running is not None:
        return situation.running.kind == Kind.RESTART
    shortage = situation.shortage
    return has_failed(observed) or (shortage is not None and situation.now - shortage.since > OUTAGE_MIN)


def _tag_in_quarantine(service: Service, release: Release | None) -> str:
    tag = release.revision.version if release is not None and release.origin is Origin.EXTERNAL else ""
    failed = next((each for each in service.aside if tag and each != tag and same_tag(each, tag)), "")
    return failed and f"Its tag may still name {abbreviated(failed)}, which is in quarantine"


def _way_out(situation: Situation, current: str) -> list[NextStep]:
    name, remedy = situation.service.name, situation.remedy
    if (
        situation.observed is not None
        and situation.observed.job
        and (follow := situation.service.follow)
        and follow.set
    ):
        return [remedies.inspect(name)]  # its other image belongs to another release of that set
    if isinstance(remedy, Target):
        return [remedies.roll_back(name, remedy.name, current)]
    if remedy is not None and remedy.outlook is Outlook.UNRESTORABLE:
        return [remedies.inspect(name, f"It cannot be rolled back: {clipped(remedy.reason, TEXT_MAX)}")]
    stopped = situation.observed is not None and situation.observed.presence is Presence.STOPPED_BY_OTHER
    stuck = not stopped and (remedy is None or remedy.outlook is Outlook.ESCALATE)
    if stuck and situation.service.rollout.snapshot is not None:
        return [remedies.restore_snapshot(name)]
    steps = [remedies.inspect(name, "There is no good version to roll back to: deploy a fix")]
    if (rollback := situation.rollback) and rollback.failure and rollback.partial and rollback.action_seq:
        outcome = remedies.read_outcome(name, show_id("X", rollback.action_seq))
        steps.insert(0, replace(outcome, label="Its rollback has failed too. Read why"))
    return steps * stuck


def _past_block(block: Block, observed: ObservedService, failed: list[ObservedInstance]) -> NextStep:
    if observed.ephemeral and not observed.uid:
        return remedies.explained(observed.name, "Its container and logs are gone: run it again")
    return remedies.for_block(block, _to_restart(observed, failed))


def _past_denial(steps: list[NextStep], denial: Block | None) -> list[NextStep]:
    """The first step has to be one that can be executed now."""
    if denial is None or not steps or (first := steps[0]).action not in _PROPOSALS:
        return steps
    if denial.cause is not Cause.RATE:
        return [remedies.for_block(denial, ""), *steps]
    return (
        [replace(remedies.for_block(denial, first.ref), label=first.label), *steps[1:]]
        if first.kind == denial.kind
        else steps
    )


def _runs(observed: ObservedService) -> bool:
    """False if an orchestrator has yet to start any of the replicas that it lacks."""
    return not observed.template or any(each.starting_since for each in observed.instances)


def _title_after_release(fault: Fault, situation: Situation, observed: ObservedService, release: Release | None) -> str:
    """Name the failed version and the running one."""
    running = [observed.version] if observed.version else versions.running(observed)
    name = _failed_name(fault, situation)
    if running == [fault.failed_version] and name != abbreviated(running[0]):
        running = sorted({with_image_id(each.version, each.definition) for each in observed.instances})
    other, *more = [each for each in running if abbreviated(each) != name] or [""]
    if release is not None and release.runs:
        runs = "is kept" if release.phase is Phase.KEPT else "is left running"
    elif more:
        runs = f"{other} runs beside {listed(more)}"
    elif situation.superseded:
        runs = f"{other} has replaced it" if other else "a later deploy has succeeded"
    elif release is not None and release.migrated and not (release.is_copied or situation.accepted):
        runs = f"{other or _EARLIER} runs on the data that its job has left"
    else:
        runs = f"{other or _EARLIER} runs again"
    failed = f"{fault.service} {name} {_ending(release)}"
    return abbreviated(f"{failed} and {runs}, {fault.ready} of {fault.total} ready")


def _recovering(fault: Fault, situation: Situation, observed: ObservedService, release: Release | None) -> Fault | None:
    now, name, ready = situation.now, fault.service, f"{fault.ready} of {fault.total} ready"
    if fault.opens_at > now:
        return None
    escalated = situation.escalation is not None and situation.escalation.code != RELAPSE
    if fault.healthy_since is None or situation.escalation is not None:
        fault = replace(fault, relapsed=fault.relapsed or fault.healthy_since is not None)
        if fault.failed_version is not None:
            title = _title_after_release(fault, situation, observed, release)
            fault = replace(fault, cause=_release_failure(fault, situation) or fault.cause)
            if fault.output and fault.output.version == observed.version != fault.failed_version:
                fault = replace(fault, output=None)  # it was read after the failed replica had gone
        elif fault.observer:
            title = f"{name} is observed again, {ready}"
        elif escalated:
            title = f"{name} is up, {ready}, but its last action failed"
        else:
            title = f"{name} has recovered, {ready}"
        critical = escalated and fault.failed_version is None
        fault = replace(_healthy(fault, title, now), notify_at=fault.escalated_at, critical=critical)
        fault = replace(fault, observed_at=observed.observed_at)
        return replace(fault, steps=(remedies.inspect(name),)) if escalated else fault
    healthy_for = (now if situation.final else observed.observed_at) - fault.healthy_since
    verified = (
        situation.final or bool(fault.observer) or situation.verified_at > max(fault.since, fault.escalated_at or 0)
    )
    stable = verified or healthy_for >= (STABLE_AFTER_RELAPSE if fault.relapsed else STABLE)
    if stable and now - fault.healthy_since >= SHOWN_MIN:
        return None
    settled = not (situation.changing or observed.stepping or observed.rolling_out or fault.withdrawn)
    if settled and release is not None and abbreviated(observed.version) not in fault.title:
        return replace(fault, title=_title_after_release(fault, situation, observed, release))
    return fault


def _failing_change(fault: Fault, situation: Situation, observed: ObservedService) -> str:
    """The title's words for a deploy or scale that has failed repeatedly and is still being retried, or ""."""
    if fault.escalation != REPEATED_FAILURE:
        return ""
    service = situation.service
    retried = situation.undeployed and not (service.quarantined or service.rolled_back)
    if retried and versions.differing(service, observed) is not None:
        return "cannot be deployed"
    return "cannot be scaled" * (0 < situation.scale_failed_at > situation.now - RETRY_MAX)


def _healthy(fault: Fault, title: str, now: Micros) -> Fault:
    return replace(
        fault, title=title, healthy_since=now, notify_at=None, steps=(), progress="", blocked_by="", waits_for=""
    )
