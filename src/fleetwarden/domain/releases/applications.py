"""An application: the services that take one release together. Pure.

Each member has its own action, rollout and watch, whose requests all carry the same `Application`. The first member is
proposed alone, under the rules of all, and its approval covers the others.
"""

from collections.abc import Mapping, Sequence
from graphlib import TopologicalSorter

import msgspec
from msgspec.structs import replace

from fleetwarden.domain.actions import APPLICATION, ActionRequest, Evidence
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.records import Record


class Member(Record, omit_defaults=True):
    """One service of an application.

    `after` names the members that it depends on, directly or indirectly. In a rollback, `version` is empty.
    """

    name: str
    version: str = ""
    stepped: bool = False
    workload: str = ""  # as its substrate names it
    after: tuple[str, ...] = ()
    # Further members that are replaced first: those with a health check if this member has none, and with a snapshot
    # the first member, which alone runs the release until it is ready.
    behind: tuple[str, ...] = ()
    unconfirmed: str = ""  # see `ObservedService`
    copies: tuple[str, ...] = ()  # the paths that its deploy would copy, unless another member copies the same place
    companions: tuple[str, ...] = ()  # the other services that stop for its snapshot
    declares_copies: bool = False  # it names those paths itself, so it copies them in any case
    takes_snapshot: bool = True  # false under `snapshot: off`; another member then copies the database servers


class Application(Record):
    """The services that take one release together. `id` is unique to that release.

    If `stops_for_s` is set, all members stop for that many seconds for a snapshot.
    """

    id: str
    members: tuple[Member, ...]
    stops_for_s: float = 0.0

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(each.name for each in self.members)

    def member(self, name: str) -> Member | None:
        return next((each for each in self.members if each.name == name), None)


def application_of(request: ActionRequest) -> Application | None:
    """Return the application that the request is a part of, or None if its service moves alone."""
    return msgspec.convert(request.application, Application) if request.application else None


def with_application(request: ActionRequest, application: Application) -> ActionRequest:
    """Return the request with the application in its evidence."""
    facts = {**request.evidence.facts, APPLICATION: msgspec.json.decode(msgspec.json.encode(application))}
    return replace(request, evidence=replace(request.evidence, facts=facts))


def request_of_member(first: ActionRequest, member: Member, service: Service) -> ActionRequest:
    """Return the request that a later member will make, as far as the first member's request predicts it."""
    return replace(
        first,
        target=member.name,
        params={"version": member.version},
        group=service.group,
        substrate=service.substrate,
        identity={},
        evidence=Evidence(facts={"unconfirmed": member.unconfirmed}),
        revision=None,
    )


def in_order(
    members: Sequence[Member], services: Mapping[str, Service], checked: set[str], *, one_first: bool
) -> tuple[Member, ...]:
    """Return the members in the order of their rollout, each with the members that it waits for.

    Every member waits for its dependencies. `checked` names the members with a health check. Nothing shows whether an
    unchecked member works, so it also waits for the checked members, unless another member depends on it. With
    `one_first`, all wait for the first member, so that only that member runs the release until it has been ready.
    """
    by_name = {each.name: each for each in members}
    after = {name: [each for each in _needs(name, services) if each in by_name] for name in by_name}
    needed = {name for names in after.values() for name in names}
    behind: dict[str, list[str]] = {}
    for name in by_name:
        waits_for_checked = name not in checked and name not in needed
        behind[name] = sorted(checked.difference(after[name])) if waits_for_checked else []
    sorter = TopologicalSorter({name: after[name] + behind[name] for name in by_name})
    sorter.prepare()
    names: list[str] = []
    while ready := sorter.get_ready():
        # Among the members that wait for no other, those that the plane replaces in steps go first, then checked ones.
        names += sorted(ready, key=lambda name: (not by_name[name].stepped, name not in checked, name))
        sorter.done(*ready)
    if one_first:
        for name in names[1:]:
            behind[name] = sorted({*behind[name], names[0]})
    return tuple(replace(by_name[name], after=tuple(after[name]), behind=tuple(behind[name])) for name in names)


def _needs(name: str, services: Mapping[str, Service]) -> list[str]:
    """Return the names of the service's direct and indirect dependencies."""
    found = list(services[name].depends_on)
    for each in found:  # the loop also visits the names that it appends
        if each in services:
            found += [other for other in services[each].depends_on if other not in found]
    return found
