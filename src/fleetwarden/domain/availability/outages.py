"""Since when a service has not served, or has lacked a replica, and when that has lasted too long. Pure."""

from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.domain.availability.allowance import allowance_s
from fleetwarden.domain.availability.judgement import Availability, is_stopping, judge
from fleetwarden.domain.fleet import InstanceStatus, ObservedService, Presence, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.records import Record

OUTAGE_MIN: Micros = 60 * SECOND  # a start, or a restart of an engine or a plane, may take this long
RECONNECT: Micros = 60 * SECOND  # twice the default interval of a Docker health check
BACKOFF_MAX: Micros = 60 * SECOND  # of Docker's restart policies
CRASH_MAX_S = 30.0  # a longer run did not end for want of a dependency


class Shortage(Record):
    """Consecutive observations, from `since` to `seen_at`, of an outage or else of a service that lacks a replica."""

    since: Micros
    seen_at: Micros
    outage: bool
    started_at: Micros | None = None  # of the first runs that were seen starting in it
    ready: frozenset[str] = frozenset()  # a replica that becomes ready is progress, and begins another shortage
    from_zero: bool = False  # it began when the service, which was scaled to zero, got replicas again


def continued(
    known: Shortage | None,
    availability: Availability,
    observed: ObservedService | None,
    now: Micros,
    *,
    was_at_zero: bool = False,
) -> Shortage | None:
    """The shortage after this observation, or None. `was_at_zero` describes the previous observation."""
    outage = availability.is_outage
    if not (outage or availability in (Availability.INCOMPLETE, Availability.DEGRADED)):
        return None
    at, replicas = (now, ()) if observed is None else (observed.observed_at, observed.instances)
    ready = frozenset(each.identity for each in replicas if each.status is InstanceStatus.UP)
    if known is None or known.outage != outage or not ready <= known.ready:
        known = Shortage(since=at, seen_at=at, outage=outage, from_zero=was_at_zero)
    started_at = known.started_at or max((each.starting_since or 0 for each in replicas), default=0) or None
    return replace(known, seen_at=at, ready=ready, started_at=started_at)


def is_overdue(shortage: Shortage, service: Service, observed: ObservedService | None, delay: Micros) -> bool:
    """Whether it has outlasted the delay, and the declared start period of its first start."""
    due = shortage.since + max(delay, OUTAGE_MIN)
    ends = [
        min(shortage.started_at or each.starting_since, due)
        + int(max(each.start_period_s, service.start_grace_s) * SECOND)
        for each in (() if observed is None else observed.instances)
        if each.starting_since is not None and each.status is not InstanceStatus.UNKNOWN and not each.recovering
    ]
    quiet = (each.quiet_until for each in (() if observed is None else observed.instances))
    return shortage.seen_at >= max([due, *ends, *quiet])


def recovery_time(observed: ObservedService | None) -> Micros:
    """Return how long a service may go on failing once its dependency is back.

    If the service has been exiting, its platform may be in the longest backoff, and a run has to outlast the crashed
    runs.
    """
    crashed = [each.crashed_after_s or 0 for each in (() if observed is None else observed.instances) if each.restarts]
    return RECONNECT + (BACKOFF_MAX + int(2 * min(max(crashed), CRASH_MAX_S) * SECOND) if crashed else 0)


def restarted_at(service: Service, seen: Mapping[str, ObservedService]) -> Micros:
    """Return the latest time at which all replicas of one dependency had been restarted, or 0.

    This reveals an outage that no observation has caught.
    """
    return max((_oldest_replica_start(seen[name]) for name in service.depends_on if name in seen), default=0)


def _oldest_replica_start(observed: ObservedService) -> Micros:
    """Return when the service's oldest replica started, or 0.

    A start after the copy of its data does not count, since the plane has waited for that start.
    """
    return min((0 if each.resumed else each.started_at or 0 for each in observed.instances), default=0)


def outage_among(service: Service, seen: Mapping[str, ObservedService], *, released_at: Micros | None = None) -> str:
    """Describe a dependency whose state would explain a failure of the service, or return "".

    Such a dependency has replicas but none ready, or was stopped. Or it has restarted since the service's release, and
    may be recovering its data unnoticed: without a health check, that is presumed for the release's allowance.
    """
    for observed in (seen[name] for name in service.depends_on if name in seen):
        availability, doubtful = judge(None, observed), any(each.check_unproven for each in observed.instances)
        known = availability.is_known or availability is Availability.EXITED or is_stopping(observed)
        down = availability.is_outage and known
        stopped = observed.presence is Presence.STOPPED_BY_OTHER and not observed.scalers  # else it may only be idle
        stopped = stopped or (observed.presence is Presence.STOPPED_BY_US and observed.has_volume)
        if ((observed.total and down) or stopped) and not (observed.ready or doubtful):
            return f"its dependency {observed.name} is down"
        if released_at is not None and released_at < (started_at := _oldest_replica_start(observed)):
            seconds = allowance_s(service.rollout, has_volume=False, needs_volume=True, release=True)
            unchecked = observed.has_volume and all(each.unchecked for each in observed.instances)
            if unchecked and observed.observed_at < started_at + seconds * SECOND:
                return f"its dependency {observed.name} has restarted, and no health check shows that it is ready"
    return ""
