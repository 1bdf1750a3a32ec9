"""Optional features of a history: voters, versions, sealing and hosts, each with its own random stream.

This module assigns them to seeds and adapts the plan. A planted fault gets only those that it needs.
"""

import dataclasses
from random import Random
from typing import TYPE_CHECKING, Any

import msgspec

from fleetwarden.domain.actions import Tier
from fleetwarden.domain.fleet import DesiredState, Mode, Service, VersionSpec
from fleetwarden.testing import a_service

if TYPE_CHECKING:
    from tests.histories.protocol.plan import Plan

__all__ = ["HOSTS", "NO_WEATHER", "VERSIONS", "features_of", "prepared"]

NO_WEATHER = {"voters": False, "deploys": False, "seals": False, "hosts": False}
EVERY = 12
DEPLOYS_TURN, VOTERS_TURN, SEALS_TURN = 1, 9, 5
HOSTS_EVERY, HOSTS_TURN = 25, 10  # coprime with the others, so that hosts meet every other feature
HOSTS = ("h1", "h2")
SHORTER = 0.8  # more events per step keep the cost of a history the same
VERSIONS = ("1", "2", "3")


def features_of(seed: int) -> dict[str, Any]:
    """The features of this seed."""
    return {
        "voters": seed % EVERY == VOTERS_TURN,
        "deploys": seed % EVERY == DEPLOYS_TURN,
        "seals": seed % EVERY == SEALS_TURN,
        "hosts": seed % HOSTS_EVERY == HOSTS_TURN,
    }


def prepared(plan: Plan) -> Plan:
    """Adapt the plan to its features."""
    if plan.voters:
        plan = _with_voters(plan)
    if plan.deploys:
        plan = _with_versions(plan)
    if plan.hosts:
        plan = _with_hosts(plan)
    return plan


def _with_hosts(plan: Plan) -> Plan:
    """Make most services local processes: on a declared host, or unplaced and not yet started."""
    rng = Random(plan.seed ^ 0x4051)
    services, started = list(plan.services), list(plan.started)
    for index, service in enumerate(plan.services):
        spec = (a_process(service) if service.scaling is None and rng.random() < 0.6 else service).process
        if spec is not None:
            host = rng.choice(("", *HOSTS))
            services[index] = msgspec.structs.replace(service, spec=msgspec.structs.replace(spec, host=host))
            started[index] = started[index] if host else 0
    return dataclasses.replace(
        plan,
        services=tuple(services),
        started=tuple(started),
        planes=max(plan.planes, len(HOSTS)),
        lease_ttl_s=15.0,
        rough_steps=plan.rough_steps * 2,  # heartbeats and published observations are steps too
    )


def _with_voters(plan: Plan) -> Plan:
    """Require approval for everything, and give some services an owning team."""
    rng = Random(plan.seed ^ 0x407E)
    owned = [msgspec.structs.replace(service, owner=rng.choice(("", "blue", "green"))) for service in plan.services]
    return dataclasses.replace(
        plan,
        services=tuple(owned),
        tier=rng.choice((Tier.APPROVAL_REQUIRED,) * 4 + (plan.tier,)),
        people=max(plan.people, 0.04),
        people_share=max(plan.people_share, 0.4),
        rough_steps=int(plan.rough_steps * SHORTER),
    )


def _with_versions(plan: Plan) -> Plan:
    """Turn some services into local processes with three versions."""
    rng = Random(plan.seed ^ 0xDE9)
    chosen = set(rng.sample([service.name for service in plan.services], rng.randint(1, len(plan.services))))
    return dataclasses.replace(
        plan,
        services=tuple(_versioned(service, rng) if service.name in chosen else service for service in plan.services),
        tier=rng.choice((Tier.AUTO, Tier.AUTO, Tier.AUTO, plan.tier)),
        rate=(5, 30),
        blast=(9, 30),
        rough_steps=int(plan.rough_steps * SHORTER),
    )


def _versioned(service: Service, rng: Random) -> Service:
    final = rng.choice(("", "", "3"))
    listed = {version: VersionSpec(irreversible=version == final) for version in VERSIONS}
    made = a_process(service)
    assert made.process is not None
    return msgspec.structs.replace(
        made,
        version="1",
        mode=Mode.LIVE,
        desired=DesiredState.RUNNING,
        spec=msgspec.structs.replace(made.process, versions=listed),
    )


def a_process(service: Service) -> Service:
    """The same service as a local process."""
    if service.process is not None:
        return service
    return msgspec.structs.replace(service, spec=a_service(service.name, process=True).process)
