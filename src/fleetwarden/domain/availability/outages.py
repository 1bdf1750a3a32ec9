"""Since when a service has not served, or has lacked a replica, and when that has lasted too long. Pure."""

from __future__ import annotations

from fleetwarden.domain.availability.judgement import Availability
from fleetwarden.domain.fleet import InstanceStatus, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.records import Record

__all__ = ["OUTAGE_MIN", "Shortage", "continued", "is_overdue"]

OUTAGE_MIN: Micros = 60 * SECOND  # a start, or a restart of an engine or a plane, may take this long


class Shortage(Record):
    """Consecutive observations, from `since` to `seen_at`, of an outage or else of an incomplete service."""

    since: Micros
    seen_at: Micros
    outage: bool
    ready: frozenset[str] = frozenset()  # a replica that becomes ready is progress, and begins another shortage


def continued(
    known: Shortage | None, availability: Availability, observed: ObservedService | None, now: Micros
) -> Shortage | None:
    """The shortage after this observation, or None."""
    outage = availability.is_outage
    if not (outage or availability is Availability.INCOMPLETE):
        return None
    at, replicas = (now, ()) if observed is None else (observed.observed_at, observed.instances)
    ready = frozenset(each.identity for each in replicas if each.status is InstanceStatus.UP)
    since = known.since if known is not None and known.outage == outage and ready <= known.ready else at
    return Shortage(since=since, seen_at=at, outage=outage, ready=ready)


def is_overdue(shortage: Shortage, service: Service, observed: ObservedService | None, delay: Micros) -> bool:
    """Whether it has outlasted the delay, and the declared start period of any run that began within the delay."""
    due = shortage.since + max(delay, OUTAGE_MIN)
    ends = [
        min(each.starting_since, due) + int(max(each.start_period_s, service.start_grace_s) * SECOND)
        for each in (() if observed is None else observed.instances)
        if each.starting_since is not None and each.status is not InstanceStatus.UNKNOWN
    ]
    return shortage.seen_at >= max([due, *ends])
