"""Group faults by root cause. Groups only grow or merge, except that a failed release leaves unrelated failures."""

import math
from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents.model import Fault, Handler, Incident, IncidentKind
from fleetwarden.domain.incidents.suggestions import decision_key
from fleetwarden.domain.lifecycles import FaultState
from fleetwarden.domain.policy.circuit_breaker import FLEET, Breaker, group_scope
from fleetwarden.domain.records import Record

BURST: Micros = 60 * SECOND
SEPARATE_MAX = 3  # more unrelated failures within a burst are one incident, whether or not a breaker opens


class Group(Record):
    """Faults and open circuit breakers with one cause, and the open incidents that cover them so far.

    The first of `incidents` stays open, and the others are merged into that one.
    """

    faults: tuple[Fault, ...] = ()  # the oldest first
    storms: Mapping[str, Breaker] = {}  # by scope
    incidents: tuple[Incident, ...] = ()

    @property
    def failing(self) -> list[Fault]:
        """The faults that have not ended."""
        return [fault for fault in self.faults if not fault.has_ended]

    @property
    def is_unobserved(self) -> bool:
        """Whether any of the services cannot be observed."""
        return any(fault.state is FaultState.UNOBSERVED for fault in self.faults)


def roots(faults: Sequence[Fault]) -> list[Fault]:
    """Return the root causes: the faults whose services depend on none of the other faults' services.

    Services that were released together as an application count as one root cause. The member that most needs a person
    represents the application.
    """
    names = {fault.service for fault in faults}
    independent = [fault for fault in faults if names.isdisjoint(fault.needs)]
    representatives: dict[str, Fault] = {}  # by application
    for fault in sorted(independent, key=_need_for_person, reverse=True):
        representatives.setdefault(fault.application, fault)
    return [fault for fault in independent if not fault.application or representatives[fault.application] is fault]


def _need_for_person(fault: Fault) -> tuple[float, ...]:
    """Return a sort key for how much a fault needs a person. A higher key means a greater need.

    Among equals, the member whose release failed first ranks highest, so that crash loops do not change the cause.
    """
    awaits_decision, has_steps, is_down = bool(decision_key(fault.steps)), bool(fault.steps), not fault.ready
    failed_at = fault.since if fault.has_failed_release else math.inf
    return awaits_decision, fault.handler is Handler.PERSON, has_steps, -failed_at, is_down


class _Sets:
    """Disjoint sets (union-find). An item is a service's name, an incident's number, or a tuple of a tag and a name."""

    def __init__(self) -> None:
        self._parent: dict[Hashable, Hashable] = {}

    def find(self, item: Hashable) -> Hashable:
        """Return the item that stands for this item's set."""
        parent = self._parent.get(item, item)
        while parent != item:
            grandparent = self._parent.get(parent, parent)
            self._parent[item] = grandparent  # shortens the path for the next search
            item, parent = parent, grandparent
        return item

    def join(self, first: Hashable, *others: Hashable) -> None:
        """Merge the sets of all these items."""
        for other in others:
            self._parent[self.find(other)] = self.find(first)


def grouped(
    faults: Mapping[str, Fault],
    assigned: Mapping[str, int],
    incidents: Collection[Incident],
    storms: Mapping[str, Breaker],
    now: Micros,
) -> list[Group]:
    """Put every fault, open incident and open breaker into exactly one group.

    `assigned` has the number of the incident that each service already belongs to.
    """
    incidents = [_without_failed_release(incident, faults, assigned) for incident in incidents]
    sets, by_number = _Sets(), {incident.seq: incident for incident in incidents}
    for incident in incidents:
        sets.join(incident.seq, *(_storm(scope) for scope in incident.storms if scope in storms))
    if FLEET in storms:  # the breaker of the whole fleet covers those of its groups
        sets.join(_storm(FLEET), *map(_storm, storms))
    for name, fault in faults.items():
        current_incident = by_number.get(assigned.get(name, 0))  # no incident has the number 0
        if current_incident is not None and _has_left(fault, current_incident):
            current_incident = None
        sets.join(name, *_links(fault, current_incident, faults, storms))
    _join_burst(sets, faults.values(), incidents, now)
    return _as_groups(sets, faults.values(), incidents, storms)


def _without_failed_release(incident: Incident, faults: Mapping[str, Fault], assigned: Mapping[str, int]) -> Incident:
    """Take one failed release out of an incident of unrelated failures, so that it gets an incident of its own.

    Such an incident begins with a slow engine or a burst of failures, before any release has its verdict.
    """
    if not incident.is_mass_failure or incident.kind is IncidentKind.STORM:
        return incident
    own = [fault for name, fault in faults.items() if assigned.get(name) == incident.seq]
    failed = next((fault for fault in own if fault.has_failed_release and not _is_related(fault, own)), None)
    if failed is None or len(own) == 1:
        return incident
    services = tuple(each for each in incident.services if each.name != failed.service)
    return replace(incident, services=services, affected=incident.affected - 1)


def _is_related(fault: Fault, others: Sequence[Fault]) -> bool:
    """Whether another of these faults is of the same application, or of a dependency or a dependant."""
    return any(
        each.service in fault.needs
        or fault.service in each.needs
        or (fault.application and each.application == fault.application)
        for each in others
        if each is not fault
    )


def _has_left(fault: Fault, incident: Incident) -> bool:
    lists_all = len(incident.services) == incident.affected
    return fault.has_failed_release and lists_all and all(each.name != fault.service for each in incident.services)


def _as_groups(
    sets: _Sets, faults: Iterable[Fault], incidents: Collection[Incident], storms: Mapping[str, Breaker]
) -> list[Group]:
    """Return one group for each of the disjoint sets."""
    faults_of: dict[Hashable, list[Fault]] = defaultdict(list)
    storms_of: dict[Hashable, dict[str, Breaker]] = defaultdict(dict)
    incidents_of: dict[Hashable, list[Incident]] = defaultdict(list)
    for fault in sorted(faults, key=lambda fault: (fault.since, fault.service)):
        faults_of[sets.find(fault.service)].append(fault)
    for scope, breaker in storms.items():
        storms_of[sets.find(_storm(scope))][scope] = breaker
    # A group's first incident survives a merge. Prefer one that has paged, then a notified one, then the oldest.
    for incident in sorted(incidents, key=lambda each: (each.paged_at is None, each.notified_at is None, each.seq)):
        incidents_of[sets.find(incident.seq)].append(incident)
    keys = dict.fromkeys([*faults_of, *storms_of, *incidents_of])  # without duplicates, and in this order
    return [
        Group(faults=tuple(faults_of[key]), storms=storms_of[key], incidents=tuple(incidents_of[key])) for key in keys
    ]


def _storm(scope: str) -> Hashable:
    """Return the item that stands for an open breaker in the sets."""
    return ("storm", scope)


def _links(
    fault: Fault, incident: Incident | None, faults: Mapping[str, Fault], storms: Mapping[str, Breaker]
) -> Iterable[Hashable]:
    """Yield the items of `_Sets` that belong in the same incident as a fault.

    `incident` is the open incident that the fault belongs to so far, or None.
    """
    if incident is not None:
        yield incident.seq
    for name in fault.needs:
        if name in faults and _explains(faults[name], fault, new=incident is None):
            yield name
    if fault.waits_for:  # this dependency blocks the repair, although it may have no fault of its own yet
        yield fault.waits_for
    if fault.application:
        yield ("application", fault.application)
    if fault.observer and not fault.has_failed_release:
        yield ("observer", fault.observer)
    covering_scopes = storms.keys() & {FLEET, group_scope(fault.group)}  # the open breakers that cover the service
    for scope in covering_scopes:
        if incident is None or _joins_storm(fault, incident, storms[scope]):
            yield _storm(scope)


def _joins_storm(fault: Fault, incident: Incident, breaker: Breaker) -> bool:
    """Whether a fault that already has an incident joins a storm.

    An older or separately notified failure stays apart, so that the storm has a page of its own.
    """
    notified_separately = incident.notified_at is not None and not incident.is_mass_failure
    older_than_storm = fault.since < breaker.since - BURST
    return not (notified_separately or older_than_storm or fault.has_ended)


def _explains(dependency: Fault, fault: Fault, *, new: bool) -> bool:
    """Whether the outage of a dependency explains a fault. `new`: the fault has no incident yet."""
    if not dependency.was_down:
        return False
    if not dependency.has_ended:
        return new or not fault.has_ended
    # A dependant often fails its health check only after its dependency has recovered.
    return new and not fault.in_release and fault.since < dependency.ended_at + BURST


def _join_burst(sets: _Sets, faults: Iterable[Fault], incidents: Collection[Incident], now: Micros) -> None:
    """Join unrelated failures into one incident if there are many within a minute, so that they do not each page.

    Incidents that have already been notified are never merged with each other. One of them may take in the failures
    that are not notified yet. `incidents` are ordered oldest first.
    """
    recent_sets = {sets.find(fault.service) for fault in faults if _is_in_burst(fault, now)}
    notified = [each for each in incidents if each.notified_at is not None and sets.find(each.seq) in recent_sets]
    notified_sets = {sets.find(each.seq) for each in notified}
    unnotified_sets = recent_sets - notified_sets
    mass_failures = [each for each in notified if each.is_mass_failure and each.affected > SEPARATE_MAX]
    if len(notified) > SEPARATE_MAX:  # enough separate notifications have been sent, so the newest takes the rest
        sets.join(notified[-1].seq, *unnotified_sets)
    elif mass_failures:  # an incident already covers the burst
        sets.join(mass_failures[-1].seq, *unnotified_sets)
    elif len(recent_sets) > SEPARATE_MAX:  # the burst gets an incident of its own
        sets.join(*unnotified_sets)


def _is_in_burst(fault: Fault, now: Micros) -> bool:
    """Whether a fault was found within the last minute, and no release of its own explains it."""
    # An overdue outage became a fault only some time after it began.
    found_at = fault.opens_at if fault.is_overdue else fault.since
    return not (fault.in_release or fault.has_failed_release) and now - found_at < BURST
