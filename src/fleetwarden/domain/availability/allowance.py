"""The start allowance: a run that has not been ready yet may be migrating or recovering its data. Pure.

No sign of progress is reliable, so such a run counts as starting for a fixed time, whatever its health check says.
After that a repair restarts a stable revision, with twice the time, and a release is left to a person.
"""

import re
from collections.abc import Collection, Iterable, Mapping

from msgspec.structs import replace

from fleetwarden.domain.actions import OutboxRecord, Revision
from fleetwarden.domain.availability.crash_loops import outlasts
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Service, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.specs.rollout import ALLOWANCE_S_MAX, RolloutBlock

EXCEEDED = "exceeded_allowance_s"  # in a repair's evidence of a replica
CRASHES_TOLERATED = 1  # a release that the platform restarts more often keeps crashing
RESTARTED_WITHIN: Micros = 60 * SECOND  # of the end of its restart
_DATABASE_NAME = re.compile(
    r"(?i)(^|_)(db|database|datasource|pg|postgres(ql)?(db)?|mysql|mariadb|mongo(db)?)_*(host(name)?|ur[il]|dsn)(_file)?$"
)
_DATABASE_URL = re.compile(r"(?i)(jdbc:)?(postgres|mysql|mariadb|mongodb|mssql|sqlserver)[\w+]*://")


def names_database(environment: Mapping[str, str]) -> bool:
    """Whether it is configured with a database. Swarm and Kubernetes declare no dependencies, and one may be remote."""
    return any(_DATABASE_NAME.search(name) or _DATABASE_URL.match(value) for name, value in environment.items())


def keeps_crashing(replica: ObservedInstance, now: Micros) -> bool:
    age = now - (replica.starting_since or now)
    return replica.restarts > CRASHES_TOLERATED and not outlasts(age, replica.crashed_after_s)


def allowance_s(block: RolloutBlock, *, has_volume: bool, needs_volume: bool, release: bool) -> float:
    """Return the start allowance in seconds, or 0 if the replica has no data to migrate or recover.

    A dependency's volume counts only during a release, since only a release can be migrating that data.
    """
    holds_data = has_volume or (needs_volume and release) if block.reversible is None else not block.reversible
    return block.start_allowance_s if holds_data else 0.0


def may_hold_data(service: Service, observed: ObservedService, *, needs_volume: bool) -> bool:
    """Whether a release of it may have changed data. `needs_volume`: a declared dependency has one."""
    needs_volume = needs_volume or observed.needs_volume
    return bool(allowance_s(service.rollout, has_volume=observed.has_volume, needs_volume=needs_volume, release=True))


def with_allowance(
    service: Service, observed: ObservedService, served: Collection[Revision], restarts: Collection[OutboxRecord]
) -> ObservedService:
    """Return the observation with the start allowance applied to its starting replicas.

    `served` has the revisions that have been ready, and `restarts` the service's latest restarts.
    """

    def judged(replica: ObservedInstance) -> ObservedInstance:
        if replica.starting_since is None or replica.check_unproven or replica.status is InstanceStatus.UNKNOWN:
            return replica
        revision = Revision(version=replica.version, definition=observed.template or replica.definition)
        release = bool(served) and not replica.outdated and not any(map(revision.matches, served))
        seconds = allowance_s(
            service.rollout,
            has_volume=observed.has_volume,
            needs_volume=observed.needs_volume,
            release=release or not served,
        )
        if not seconds or (release and keeps_crashing(replica, observed.observed_at)):
            return replica
        seconds = max(
            seconds, replica.start_period_s, min(2 * _previous_allowance_s(replica, restarts), ALLOWANCE_S_MAX)
        )
        ends_at = replica.starting_since + int(seconds * SECOND)
        replica = replace(replica, allowance_s=seconds)
        if observed.observed_at < ends_at:
            return replace(replica, status=InstanceStatus.STARTING, incurable=False, protected=True)
        return replace(replica, status=InstanceStatus.DOWN, incurable=True, protected=True) if release else replica

    instances = tuple(map(judged, observed.instances))
    if not any(each.protected for each in instances):
        return replace(observed, instances=instances)
    down = all(each.status is InstanceStatus.DOWN for each in instances)
    return replace(observed, instances=instances, status=ServiceStatus.DOWN if down else ServiceStatus.DEGRADED)


def _previous_allowance_s(replica: ObservedInstance, restarts: Iterable[OutboxRecord]) -> float:
    """Return the allowance that the replica's previous run used up before a restart ended it, or 0."""
    for record in restarts:
        if abs((record.finished_at or 0) - (replica.starting_since or 0)) < RESTARTED_WITHIN:
            before = (each for each in record.request.evidence.facts.get("instances", ()) if each["id"] == replica.id)
            if seconds := max((float(each.get(EXCEEDED, 0)) for each in before), default=0.0):
                return seconds
    return 0.0
