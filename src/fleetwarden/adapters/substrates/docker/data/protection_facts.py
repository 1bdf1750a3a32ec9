"""Gather the facts for the decision on a service's protection: its settings, its application and its engine."""

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.actions.order import starts_first
from fleetwarden.adapters.substrates.docker.client.engine import Json
from fleetwarden.adapters.substrates.docker.data.backup import before_of
from fleetwarden.adapters.substrates.docker.data.layout import host_of, workload_of, workload_of_template
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.images import same_tag
from fleetwarden.domain.protection.decision import foreseen_protection, protection
from fleetwarden.domain.protection.facts import Facts
from fleetwarden.domain.protection.layout import Host, Role
from fleetwarden.domain.protection.record import Cause, Protection


def facts_of(endpoint: Endpoint, service: Service, replicas: Sequence[Replica], members: Collection[str] = ()) -> Facts:
    """Return what the configuration shows. `members` has the selectors of the services that update with this one."""
    host, first, selectors = host_of(endpoint), replicas[0].settled, {spec_of(service).selector, *members}
    own = host.by_id.get(first.id) or workload_of(first)
    near = host.project_of(own) if own.project and not members else host.by_id.values()
    others = (each for each in near if each is not own and not selectors.isdisjoint(each.selectors))
    return Facts(
        host=host,
        own=own,
        members=(own, *others),
        uncopied=_uncopied(endpoint, service, replicas),
        declared=service.rollout.declared_paths,
        backs_up=before_of(service, first) is not None,
    )


def _uncopied(endpoint: Endpoint, service: Service, replicas: Sequence[Replica]) -> Cause | None:
    """Return why a deploy takes no snapshot. Without declared paths, only one that stops the service takes one."""
    block, first = service.rollout, replicas[0]
    if block.declared_paths:
        return None
    if block.reversible:
        return Cause.REVERSIBLE
    if block.snapshot is None:
        return Cause.SWITCHED_OFF
    if first.job:
        return Cause.IS_JOB
    keeps_serving = len(replicas) > 1 or starts_first(service, first.container, endpoint.compose.known(first.container))
    return Cause.NO_STOP if keeps_serving else None


def declare_sets(endpoint: Endpoint, services: Sequence[Service]) -> None:
    """Note which of these services follow a registry, and in which set."""
    for service in services:
        selector, name = spec_of(service).selector, None if service.follow is None else service.follow.set
        if endpoint.sets.get(selector) != name:
            others = {each: name_of_set for each, name_of_set in endpoint.sets.items() if each != selector}
            endpoint.sets = others if name is None else others | {selector: name}
            endpoint.layout.records.clear()


def foreseen(endpoint: Endpoint, service: Service, replicas: Sequence[Replica]) -> Protection:
    """Return how the next update would protect the service's data, as far as configuration shows.

    Which services update together is not known yet. Those of its set will, and those of its project with its image.
    """
    host, name = host_of(endpoint), "" if service.follow is None else service.follow.set
    of_set = (
        frozenset(selector for selector, name_of_set in endpoint.sets.items() if name_of_set == name)
        if name
        else frozenset()
    )
    key = replicas[0].settled.id, service.rollout, of_set, _uncopied(endpoint, service, replicas)
    records = endpoint.layout.records
    if key not in records:
        facts = facts_of(endpoint, service, replicas, of_set)
        others = (each for each in host.project_of(facts.own) if each not in facts.members)
        followed = (each for each in others if any(selector in endpoint.sets for selector in each.selectors))
        twins = [each for each in followed if each.role is Role.SERVICE and same_tag(each.image, facts.own.image)]
        records[key] = foreseen_protection(replace(facts, members=(*facts.members, *twins)))
    return records[key]


def of_swarm(service: Service, template: Json) -> Protection:
    """Return the record of a Swarm service, whose tasks may run on any node."""
    own = workload_of_template(service.name, template)
    uncopied = Cause.REVERSIBLE if service.rollout.reversible else Cause.SWARM
    return protection(Facts(host=Host([own]), own=own, members=(own,), uncopied=uncopied))


def of_own_folders(endpoint: Endpoint, service: Service, replicas: Sequence[Replica]) -> Protection:
    """Return what a copy outside a rollout has: the service's folders, whether or not its deploys copy them."""
    facts = facts_of(endpoint, service, replicas)
    twins = (each for each in facts.host.project_of(facts.own) if each.image_id == facts.own.image_id)
    record = protection(replace(facts, members=(*facts.members, *twins), uncopied=None, leads=False))
    return replace(record, places=tuple(each for each in record.places if not each.is_server))
