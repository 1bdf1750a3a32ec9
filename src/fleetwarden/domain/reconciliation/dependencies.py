"""Service dependencies (`depends_on:`): parsing, cycle detection and ordering of actions.

Only direct dependencies count. Starts, restarts, deploys and scale-ups wait for a dependency that is down, not yet up
or under repair. A stop waits for dependants that are also to be stopped. An unobserved service does not block, so a
failed observer does not stall other substrates. Cycles and unknown names are rejected at load time.
"""

from collections.abc import Iterable, Mapping, Sequence

from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord
from fleetwarden.domain.availability.judgement import Availability, judge
from fleetwarden.domain.availability.outages import RECONNECT
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import (
    DesiredState,
    InstanceStatus,
    Mode,
    ObservedService,
    Presence,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import close, described, text

DEPENDENCIES_MAX = 64
ATTRIBUTION_MAX: Micros = 300 * SECOND  # a dependency that is probed less often delays a repair no longer
START_MAX: Micros = 1800 * SECOND  # a later recovery is not that of a slow start
_HELD = frozenset({Kind.START, Kind.RESTART, Kind.DEPLOY})
_REPAIRS = frozenset({Kind.START, Kind.RESTART, Kind.DEPLOY, Kind.ROLLBACK, Kind.STOP})
_RING_SHOWN_MAX = 6


def read_depends_on(findings: Findings, node: Node) -> tuple[str, ...]:
    """Parse a list of at most DEPENDENCIES_MAX distinct service names."""
    if not node.is_list:
        findings.problem(node, f"depends_on: {described(node)}, expected a list of services such as [db]")
        return ()
    items = node.items()
    if len(items) > DEPENDENCIES_MAX:
        findings.problem(node, f"depends_on: {len(items)} services, at most {DEPENDENCIES_MAX} can be named")
        return ()
    names: list[str] = []
    for item in items:
        name = text(findings, "depends_on", item)
        if name is None:
            continue
        if name in names:
            findings.problem(item, f"depends_on: {name!r} appears twice")
        names.append(name)
    return tuple(dict.fromkeys(names))


def refuse_unknown(findings: Findings, node: Node, known: Iterable[str]) -> bool:
    """Report undeclared dependencies and return whether there were any."""
    names = frozenset(known)
    unknown = [item for item in node.items() if item.value not in names]
    for item in unknown:
        findings.problem(item, f"depends_on: no service {item.value!r} in the registry{close(str(item.value), names)}")
    return bool(unknown)


def refuse_cycles(needs: Mapping[str, Sequence[str]]) -> dict[str, tuple[str, str]]:
    """Map each service in a dependency cycle to its next dependency and a description of the cycle."""
    refused: dict[str, tuple[str, str]] = {}
    for cycle in _cycles(needs):
        members = frozenset(cycle)
        description = _describe_cycle(_shortest_cycle(min(cycle), members, needs))
        for name in cycle:
            refused[name] = (next(dependency for dependency in needs[name] if dependency in members), description)
    return refused


def _cycles(needs: Mapping[str, Sequence[str]]) -> list[list[str]]:
    """Find the strongly connected components that contain a cycle (iterative Tarjan's algorithm)."""
    order: dict[str, int] = {}
    low: dict[str, int] = {}
    stack: list[str] = []
    on_stack: set[str] = set()
    found: list[list[str]] = []
    for root in needs:
        if root in order:
            continue
        work = [(root, iter(needs[root]))]
        order[root] = low[root] = len(order)
        stack.append(root)
        on_stack.add(root)
        while work:
            name, rest = work[-1]
            following = next(
                (
                    dependency
                    for dependency in rest
                    if dependency in needs and (dependency not in order or dependency in on_stack)
                ),
                None,
            )
            if following is not None and following not in order:
                order[following] = low[following] = len(order)
                stack.append(following)
                on_stack.add(following)
                work.append((following, iter(needs[following])))
                continue
            if following is not None:
                low[name] = min(low[name], order[following])
                continue
            work.pop()
            if work:
                low[work[-1][0]] = min(low[work[-1][0]], low[name])
            if low[name] == order[name]:
                component = _pop_component(stack, on_stack, name)
                if len(component) > 1 or name in needs[name]:
                    found.append(component)
    return found


def _pop_component(stack: list[str], on_stack: set[str], name: str) -> list[str]:
    component = []
    while True:
        member = stack.pop()
        on_stack.discard(member)
        component.append(member)
        if member == name:
            return component


def _shortest_cycle(start: str, members: frozenset[str], needs: Mapping[str, Sequence[str]]) -> list[str]:
    """Return the shortest cycle through `start`."""
    parents: dict[str, str] = {}
    ahead = [start]
    for name in ahead:  # grows while it is walked
        for following in needs[name]:
            if following == start:
                way = [start, name] if name != start else [start]
                while way[-1] != start:
                    way.append(parents[way[-1]])
                return [start, *reversed(way[1:-1]), start] if name != start else [start, start]
            if following in members and following not in parents:
                parents[following] = name
                ahead.append(following)
    raise AssertionError(f"{start} is not in a dependency cycle")


def _describe_cycle(way: Sequence[str]) -> str:
    if len(way) <= _RING_SHOWN_MAX + 1:
        return " → ".join(way)
    return " → ".join([*way[:_RING_SHOWN_MAX], f"… {len(way) - 1 - _RING_SHOWN_MAX} more", way[-1]])


def repairs(records: Iterable[OutboxRecord]) -> dict[str, OutboxRecord]:
    """Map each service that is under repair to the open record of that repair."""
    return {
        record.request.target: record
        for record in records
        if record.request.kind in _REPAIRS and not (record.request.dry_run or record.idle)
    }


def dependencies_of(service: Service, fleet: Mapping[str, Service]) -> list[Service]:
    """The service's declared direct dependencies."""
    return [fleet[name] for name in service.depends_on if name in fleet]


def holds_up(
    service: Service,
    request: ActionRequest,
    fleet: Mapping[str, Service],
    seen: Mapping[str, ObservedService],
    repaired: Mapping[str, OutboxRecord],
) -> Block | None:
    """The dependency that this request has to wait for, or None."""
    if request.kind not in _HELD and not (request.kind == Kind.SCALE and request.direction == "up"):
        return None
    for name in service.depends_on:
        if (reason := _unavailable_reason(fleet.get(name), seen.get(name), repaired.get(name))) is not None:
            reason = f"it depends on {name}, {reason}"
            return Block(cause=Cause.DEPENDENCY, reason=reason, service=service.name, kind=request.kind, ref=name)
    dependant = seen.get(service.name)
    if request.kind != Kind.RESTART or dependant is None or not _may_stop_running_replica(request, dependant):
        return None
    if dependant.follows_dependency:  # waiting cannot help it
        return None
    for name in filter(seen.__contains__, service.depends_on):  # it still runs, so the fault may not be its own
        if (until := _reconnects_until(dependant, seen[name])) is not None:
            reason = f"it depends on {name}, which has just restarted, and may recover by itself"
        elif not _failed_alone(dependant, seen[name]):
            reason = f"it depends on {name}, whose health check has not yet ruled it out as the cause"
        else:
            continue
        return Block(
            cause=Cause.DEPENDENCY, reason=reason, service=service.name, kind=request.kind, until=until, ref=name
        )
    return None


def _may_stop_running_replica(restart: ActionRequest, observed: ObservedService) -> bool:
    """Whether the restart may stop a replica that is still running.

    If one replica has exited, its own restart goes first, but the restart of the service also stops the others.
    """
    return observed.existing >= observed.total or (observed.existing > 0 and "replica" not in restart.params)


def may_be_collateral(service: Service, seen: Mapping[str, ObservedService]) -> bool:
    """Whether its failure follows from another's restart, or a dependency's health check has yet to rule that out."""
    observed = seen[service.name]
    if observed.follows_dependency:
        return True
    return not all(_failed_alone(observed, seen[name]) for name in service.depends_on if name in seen)


def _failed_alone(dependant: ObservedService, dependency: ObservedService) -> bool:
    """Whether its failed probes overlap with passed ones of the dependency, as far as the substrate reports both."""
    down = (each.probed for each in dependant.instances if each.probed and each.status is InstanceStatus.DOWN)
    failed = list(filter(any, down))  # a replica that has exited may have no run of probes
    passed = [each.probed for each in dependency.instances if each.probed and each.status is InstanceStatus.UP]
    if not (failed and passed):
        return True
    first, last = min(run[0] for run in failed), max(run[1] for run in failed)
    return last - first > ATTRIBUTION_MAX or any(since < last and first < latest for since, latest in passed)


def _reconnects_until(dependant: ObservedService, dependency: ObservedService) -> Micros | None:
    """Until when a dependant that ran through its dependency's restart may still pass its health check again."""
    own = max((replica.started_at or 0 for replica in dependant.instances), default=0)
    restarted = min((replica.started_at or 0 for replica in dependency.instances), default=0)
    passing = min((replica.probed[0] for replica in dependency.instances if replica.probed), default=0)
    ready = max(restarted, min(passing, restarted + START_MAX))
    recent = abs(dependant.observed_at - ready) < RECONNECT  # it may have restarted during the observation
    return ready + RECONNECT if 0 < own < restarted and recent else None


def dependants_to_stop(fleet: Mapping[str, Service], seen: Mapping[str, ObservedService]) -> dict[str, str]:
    """Map each dependency to a dependant that must stop first: it is declared stopped but still runs."""
    return {
        name: service.name
        for service in fleet.values()
        if service.desired is DesiredState.STOPPED and service.mode is Mode.LIVE and not service.held
        for name in service.depends_on
        if service.name in seen and seen[service.name].existing > 0
    }


def _unavailable_reason(
    service: Service | None, observed: ObservedService | None, record: OutboxRecord | None
) -> str | None:
    if service is None:
        return "whose own entry in the registry is rejected"
    if record is not None:
        return f"which is under repair ({record.id}, {record.request.kind})"
    if (availability := judge(service, observed)) is Availability.EXITED:
        return "which has exited"
    if observed is None:
        return None
    if not (found := judge(None, observed)).is_known:
        since = observed.observed_at - START_MAX
        starting = any(each.starting_since and each.starting_since > since for each in observed.instances)
        reasons = {
            "which is being stopped": not observed.ready and any(each.stopping for each in observed.instances),
            "which has not been seen ready since it started": starting,
        }
        return next(filter(reasons.get, reasons), None)
    if availability is Availability.STOPPED:
        declared = f"is declared stopped by {service.source}" if service.source else "is declared stopped"
        outside = service.held and observed.presence is Presence.STOPPED_BY_OTHER
        return f"which {'was stopped or paused outside fleetwarden' if outside else declared}"
    if service.replicas == 0:  # deliberately scaled to zero
        return None
    if found is Availability.NOT_STARTED:
        return "which is not started"
    if any(replica.check_unproven for replica in observed.instances):
        return None
    if observed.status is ServiceStatus.DOWN:
        return "which is down"
    if observed.ready == 0 and (availability.is_outage or not observed.total):
        return f"of which none of {observed.total} is ready"
    return None
