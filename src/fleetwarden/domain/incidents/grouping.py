"""Group faults by root cause. A fault never leaves its incident, so groups only grow or merge."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Mapping

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents.model import Fault, Incident
from fleetwarden.domain.policy.circuit_breaker import FLEET, Breaker, group_scope
from fleetwarden.domain.records import Record

__all__ = ["Group", "grouped"]

BURST: Micros = 60 * SECOND
SEPARATE_MAX = 3  # more unrelated failures within a burst are one incident, whether or not a breaker opens


class Group(Record):
    """Faults and open breakers with one cause. The first of `incidents` goes on, and the others are merged into it."""

    faults: tuple[Fault, ...] = ()
    storms: Mapping[str, Breaker] = {}
    incidents: tuple[Incident, ...] = ()


class _Sets:
    """Disjoint sets of services, incidents (by number) and breakers (by a tuple of their scope)."""

    def __init__(self) -> None:
        self._parent: dict[Hashable, Hashable] = {}

    def find(self, item: Hashable) -> Hashable:
        while (parent := self._parent.get(item, item)) != item:
            self._parent[item] = self._parent.get(parent, parent)
            item = parent
        return item

    def join(self, first: Hashable, others: Iterable[Hashable]) -> None:
        for other in others:
            self._parent[self.find(other)] = self.find(first)


def grouped(
    faults: Mapping[str, Fault],
    assigned: Mapping[str, int],
    incidents: Collection[Incident],
    storms: Mapping[str, Breaker],
    now: Micros,
) -> list[Group]:
    """Every fault, open incident and open breaker is in exactly one group."""
    sets, by_number = _Sets(), {incident.seq: incident for incident in incidents}
    for incident in incidents:
        sets.join(incident.seq, [(scope,) for scope in incident.storms if scope in storms])
    if FLEET in storms:
        sets.join((FLEET,), [(scope,) for scope in storms])
    for name, fault in faults.items():
        new = assigned.get(name) not in by_number
        if not new:
            sets.join(name, [assigned[name]])
        sets.join(name, [cause for cause in fault.needs if _explains(faults.get(cause), fault, new=new)])
        if fault.waits_for:  # which may not have failed its own health check yet
            sets.join(name, [fault.waits_for])
        shared = (("application", fault.application), ("observer", fault.observer))
        sets.join(name, [each for each in shared if each[1]])
        for scope in storms.keys() & {FLEET, group_scope(fault.group)}:
            if new or _begins_storm(fault, by_number[assigned[name]], storms[scope]):
                sets.join(name, [(scope,)])
    _join_burst(sets, faults.values(), incidents, now)

    members: dict[Hashable, tuple[list[Fault], dict[str, Breaker], list[Incident]]] = defaultdict(lambda: ([], {}, []))
    for fault in sorted(faults.values(), key=lambda fault: (fault.since, fault.service)):
        members[sets.find(fault.service)][0].append(fault)
    for scope, breaker in storms.items():
        members[sets.find((scope,))][1][scope] = breaker
    for incident in sorted(incidents, key=lambda each: (each.paged_at is None, each.notified_at is None, each.seq)):
        members[sets.find(incident.seq)][2].append(incident)
    return [
        Group(faults=tuple(found), storms=open_, incidents=tuple(known)) for found, open_, known in members.values()
    ]


def _begins_storm(fault: Fault, incident: Incident, breaker: Breaker) -> bool:
    """A failure that is older or has notified by itself stays apart, so that the storm has a page of its own."""
    unannounced = incident.notified_at is None or incident.is_mass_failure
    return unannounced and fault.healthy_since is None and fault.since >= breaker.since - BURST


def _explains(dependency: Fault | None, fault: Fault, *, new: bool) -> bool:
    """A dependant often fails its health check only after its dependency has recovered."""
    if dependency is None or not dependency.was_down:
        return False
    if dependency.healthy_since is None:
        return new or fault.healthy_since is None
    return new and not fault.in_release and fault.since < dependency.healthy_since + BURST


def _join_burst(sets: _Sets, faults: Iterable[Fault], incidents: Collection[Incident], now: Micros) -> None:
    """Failures that nobody has been notified of join each other, and a mass failure that somebody has."""
    began = ((fault, fault.opens_at if fault.overdue else fault.since) for fault in faults if not fault.in_release)
    recent = {sets.find(fault.service) for fault, at in began if now - at < BURST}
    notified = [each for each in incidents if each.notified_at is not None and sets.find(each.seq) in recent]
    collectors = notified[SEPARATE_MAX:] or [
        each for each in notified if each.is_mass_failure and each.affected > SEPARATE_MAX
    ]
    if len(recent) <= SEPARATE_MAX and not collectors:
        return
    joining = [*(each.seq for each in collectors[-1:]), *recent - {sets.find(each.seq) for each in notified}]
    for other in joining[1:]:
        sets.join(joining[0], [other])
