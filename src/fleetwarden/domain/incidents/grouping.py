"""Group faults by root cause. A fault never leaves its incident, so groups only grow or merge."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents.model import Fault, Incident
from fleetwarden.domain.incidents.remedies import decision_key
from fleetwarden.domain.lifecycles import FaultState
from fleetwarden.domain.policy.circuit_breaker import FLEET, Breaker, group_scope
from fleetwarden.domain.records import Record

__all__ = ["Group", "grouped", "roots"]

BURST: Micros = 60 * SECOND
SEPARATE_MAX = 3  # more unrelated failures within a burst are one incident, whether or not a breaker opens


class Group(Record):
    """Faults and open breakers with one cause. The first of `incidents` goes on, and the others are merged into it."""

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
    """Return the root causes: the faults whose services depend on none of the others.

    The members of one release count as one, and the member that most needs a person stands for them.
    """
    names = {fault.service for fault in faults}
    independent = [fault for fault in faults if names.isdisjoint(fault.needs)]
    speakers: dict[str, Fault] = {}
    for fault in sorted(independent, key=lambda each: (not decision_key(each.steps), not each.steps, each.ready > 0)):
        speakers.setdefault(fault.application, fault)
    return [fault for fault in independent if not fault.application or speakers[fault.application] is fault]


class _Sets:
    """Disjoint sets (union-find) of services by name, incidents by number, and other things by a tagged tuple."""

    def __init__(self) -> None:
        self._parent: dict[Hashable, Hashable] = {}

    def find(self, item: Hashable) -> Hashable:
        """Return the item that stands for this item's set."""
        while (parent := self._parent.get(item, item)) != item:
            self._parent[item] = self._parent.get(parent, parent)
            item = parent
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
    sets, by_number = _Sets(), {incident.seq: incident for incident in incidents}
    for incident in incidents:
        sets.join(incident.seq, *(_storm(scope) for scope in incident.storms if scope in storms))
    if FLEET in storms:
        sets.join(_storm(FLEET), *map(_storm, storms))
    for name, fault in faults.items():
        sets.join(name, *_links(fault, by_number.get(assigned.get(name, 0)), faults, storms))
    _join_burst(sets, faults.values(), incidents, now)

    members: dict[Hashable, tuple[list[Fault], dict[str, Breaker], list[Incident]]] = defaultdict(lambda: ([], {}, []))
    for fault in sorted(faults.values(), key=lambda fault: (fault.since, fault.service)):
        members[sets.find(fault.service)][0].append(fault)
    for scope, breaker in storms.items():
        members[sets.find(_storm(scope))][1][scope] = breaker
    for incident in sorted(incidents, key=lambda each: (each.paged_at is None, each.notified_at is None, each.seq)):
        members[sets.find(incident.seq)][2].append(incident)
    return [
        Group(faults=tuple(found), storms=open_, incidents=tuple(known)) for found, open_, known in members.values()
    ]


def _storm(scope: str) -> Hashable:
    """Return the item that stands for an open breaker in the sets."""
    return ("storm", scope)


def _links(
    fault: Fault, incident: Incident | None, faults: Mapping[str, Fault], storms: Mapping[str, Breaker]
) -> Iterable[Hashable]:
    """Yield everything that a fault shares an incident with. `incident` is the open one that it belongs to so far."""
    if incident is not None:
        yield incident.seq
    for name in fault.needs:
        if name in faults and _explains(faults[name], fault, new=incident is None):
            yield name
    if fault.waits_for:  # which may not have failed its own health check yet
        yield fault.waits_for
    if fault.application:
        yield ("application", fault.application)
    if fault.observer:
        yield ("observer", fault.observer)
    for scope in storms.keys() & {FLEET, group_scope(fault.group)}:
        if incident is None or _begins_storm(fault, incident, storms[scope]):
            yield _storm(scope)


def _begins_storm(fault: Fault, incident: Incident, breaker: Breaker) -> bool:
    """Whether a fault that already has an incident joins a storm.

    An older or separately notified failure stays apart, so that the storm has a page of its own.
    """
    unannounced = incident.notified_at is None or incident.is_mass_failure
    return unannounced and not fault.has_ended and fault.since >= breaker.since - BURST


def _explains(dependency: Fault, fault: Fault, *, new: bool) -> bool:
    """Whether the outage of a dependency explains a fault. `new`: the fault has no incident yet."""
    if not dependency.was_down:
        return False
    if not dependency.has_ended:
        return new or not fault.has_ended
    # A dependant often fails its health check only after its dependency has recovered.
    return new and not fault.in_release and fault.since < dependency.ended_at + BURST


def _join_burst(sets: _Sets, faults: Iterable[Fault], incidents: Collection[Incident], now: Micros) -> None:
    """Join many unrelated failures within a minute, so that they do not page one by one.

    Incidents that have been notified stay apart. The newest of them collects further failures if there are too many
    such incidents, or if it is a mass failure already.
    """
    recent = {sets.find(fault.service) for fault in faults if _is_in_burst(fault, now)}
    notified = [each for each in incidents if each.notified_at is not None and sets.find(each.seq) in recent]
    unnotified = recent - {sets.find(each.seq) for each in notified}
    mass_failures = [each for each in notified if each.is_mass_failure and each.affected > SEPARATE_MAX]
    collectors = notified[SEPARATE_MAX:] or mass_failures
    if collectors:
        sets.join(collectors[-1].seq, *unnotified)
    elif len(recent) > SEPARATE_MAX:
        sets.join(*unnotified)


def _is_in_burst(fault: Fault, now: Micros) -> bool:
    """Whether a fault was found within the last minute, and no release of its own explains it."""
    found_at = fault.opens_at if fault.is_overdue else fault.since
    return not fault.in_release and now - found_at < BURST
