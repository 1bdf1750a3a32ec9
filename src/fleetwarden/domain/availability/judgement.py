"""The one judgement of a service: whether it should run, whether it serves, and why not. Pure.

Substrates report facts about replicas. The first row of `RULES` that matches those facts decides. If the replicas
serve, `Symptoms` can overrule them. Repairs are decided without symptoms, so an alert or a closed port causes none.
"""

from collections.abc import Callable
from enum import StrEnum, auto

from fleetwarden.domain.availability.symptoms import NO_SYMPTOMS, Symptoms
from fleetwarden.domain.fleet import (
    DesiredState,
    Drift,
    Inactive,
    InstanceStatus,
    ObservedInstance,
    ObservedService,
    Presence,
    Service,
    ServiceStatus,
)


class Availability(StrEnum):
    """The values appear in the API."""

    STOPPED = auto()
    REMOVED = auto()
    STOPPED_BY_HAND = auto()
    SCALED_TO_ZERO = auto()
    COMPLETED = auto()
    PRESUMED_JOB = auto()
    CREATED_JOB = auto()
    SERVING = auto()
    DEGRADED = auto()  # it serves, and a replica has failed
    INCOMPLETE = auto()  # it serves, and a replica is starting, missing or unaccounted for
    NOT_ANSWERING = auto()  # a replica is ready, and fails the port probe
    ALERTING = auto()  # a replica is ready, and an alert fires
    UNOBSERVED = auto()
    NOT_STARTED = auto()
    EXITED = auto()  # for an unknown cause, so it is not restarted
    DOWN = auto()
    STARTING = auto()  # nothing is ready, and nothing has failed

    @property
    def should_run(self) -> bool:
        return self not in _EXEMPTIONS

    @property
    def serves(self) -> bool:
        return self in (Availability.SERVING, Availability.DEGRADED, Availability.INCOMPLETE)

    @property
    def has_symptoms(self) -> bool:
        """Whether only an alert or the port probe shows that the service does not serve."""
        return self in (Availability.NOT_ANSWERING, Availability.ALERTING)

    @property
    def is_known(self) -> bool:
        """Whether the facts are evidence for an action or a verdict."""
        return self not in _UNKNOWN

    @property
    def is_outage(self) -> bool:
        return self.should_run and not self.serves

    @property
    def exemption(self) -> str:
        """The reason why the service need not serve, as words that follow its name, or ""."""
        return _EXEMPTIONS.get(self, "")


_UNKNOWN = (
    Availability.REMOVED,
    Availability.PRESUMED_JOB,
    Availability.CREATED_JOB,
    Availability.EXITED,
    Availability.UNOBSERVED,
)
_EXEMPTIONS = {
    Availability.STOPPED: "is now meant to be stopped",
    Availability.REMOVED: "was removed outside fleetwarden",
    Availability.STOPPED_BY_HAND: "was stopped or paused outside fleetwarden",
    Availability.SCALED_TO_ZERO: "is now scaled to 0",
    Availability.COMPLETED: "has completed",
    Availability.PRESUMED_JOB: "has exited with code 0 and may be a job",
    Availability.CREATED_JOB: "is a job that has yet to be started",
}


def failed_replicas(seen: ObservedService) -> list[ObservedInstance]:
    return [each for each in seen.instances if each.status is InstanceStatus.DOWN or each.incurable]


def has_failed(seen: ObservedService) -> bool:
    """Whether the substrate reports a failure. An outage needs none."""
    return seen.status is ServiceStatus.DOWN or (seen.status is ServiceStatus.DEGRADED and bool(failed_replicas(seen)))


def is_failing_with_node(seen: ObservedService) -> bool:
    """Whether replicas have failed, and each only because its node is not ready."""
    failed = failed_replicas(seen)
    return bool(failed) and all(each.node_lost for each in failed)


def is_healthy(seen: ObservedService) -> bool:
    """Whether every replica that should run is ready. One that a person has stopped need not."""
    if seen.status is ServiceStatus.UP:
        return True
    return any(each.inactive for each in seen.instances) and judge(None, seen) is Availability.SERVING


def is_stopped_by_hand(service: Service, seen: ObservedService) -> bool:
    """Whether someone else stopped a service that has no declared count.

    Where a count is declared, such a stop is drift.
    """
    return seen.presence is Presence.STOPPED_BY_OTHER and service.count_as_found


def is_stop_tolerated(service: Service) -> bool:
    """Whether the service is to stay stopped only because of a stop by hand that nobody has adopted or reverted."""
    return service.state_origin is not None and service.state_origin.drift is Drift.HELD


def _is_stopped(service: Service, seen: ObservedService) -> bool:
    """Whether the service is meant to be stopped.

    A stop that is only tolerated as drift is over once a replica has been started again.
    """
    ran = seen.existing or failed_replicas(seen) or _all(seen, Inactive.UNEXPLAINED_EXIT)
    return service.desired is DesiredState.STOPPED and not (is_stop_tolerated(service) and ran)


def _is_scaled_to_zero(service: Service, seen: ObservedService) -> bool:
    idle = seen.status is ServiceStatus.UP and seen.presence is Presence.STARTED and service.spec is not None
    return not seen.total and (service.replicas == 0 or idle)


def _all(seen: ObservedService, *reasons: Inactive) -> bool:
    return not seen.ready and bool(seen.instances) and all(each.inactive in reasons for each in seen.instances)


def is_stopping(seen: ObservedService) -> bool:
    """Whether a person has stopped every replica, and one has yet to exit."""
    return _all(seen, Inactive.STOPPING, Inactive.STOPPED) and not _all(seen, Inactive.STOPPED)


def _awaits_replica(seen: ObservedService) -> bool:
    awaited = any(each.status is not InstanceStatus.UP and each.inactive in _AWAITED for each in seen.instances)
    return awaited or max(seen.ready, len(seen.instances)) < seen.total


_AWAITED = (None, Inactive.UNEXPLAINED_EXIT)
RULES: tuple[tuple[Availability, Callable[[Service | None, ObservedService], object]], ...] = (
    (Availability.STOPPED, lambda service, seen: service and _is_stopped(service, seen)),
    (Availability.REMOVED, lambda _, seen: seen.missing),
    (Availability.STOPPED_BY_HAND, lambda service, seen: service and is_stopped_by_hand(service, seen)),
    (Availability.STOPPED_BY_HAND, lambda service, seen: service and is_stopping(seen)),
    (Availability.SCALED_TO_ZERO, lambda service, seen: service and _is_scaled_to_zero(service, seen)),
    (Availability.COMPLETED, lambda _, seen: _all(seen, Inactive.COMPLETED)),
    (Availability.SERVING, lambda _, seen: seen.status is ServiceStatus.UP and seen.presence is Presence.STARTED),
    (Availability.PRESUMED_JOB, lambda _, seen: _all(seen, Inactive.PRESUMED_JOB)),
    (Availability.CREATED_JOB, lambda _, seen: _all(seen, Inactive.CREATED_JOB)),
    (Availability.EXITED, lambda _, seen: _all(seen, Inactive.UNEXPLAINED_EXIT)),
    (Availability.UNOBSERVED, lambda _, seen: seen.status is ServiceStatus.UNKNOWN),
    (Availability.NOT_STARTED, lambda _, seen: seen.presence is not Presence.STARTED),
    (Availability.DOWN, lambda _, seen: seen.status is ServiceStatus.DOWN or (not seen.ready and has_failed(seen))),
    (Availability.STARTING, lambda _, seen: not seen.ready),
    (Availability.DEGRADED, lambda _, seen: has_failed(seen)),
    (Availability.INCOMPLETE, lambda _, seen: _awaits_replica(seen)),
)
_NOTHING = ObservedService(name="", observed_at=0, source="", status=ServiceStatus.UNKNOWN)


def judge(service: Service | None, observed: ObservedService | None, symptoms: Symptoms = NO_SYMPTOMS) -> Availability:
    """Return the service's availability. If `service` is None, it is judged as if it should run."""
    availability = _of_replicas(service, observed)
    if symptoms.unanswered and availability.serves:
        return Availability.NOT_ANSWERING
    if symptoms.firing and availability.serves:
        return Availability.ALERTING
    return availability


def _of_replicas(service: Service | None, observed: ObservedService | None) -> Availability:
    for availability, matches in RULES:
        if matches(service, observed or _NOTHING):
            return availability
    return Availability.SERVING
