"""The parameters drawn from a seed: fleet, policy, substrate behaviour and fault rates."""

from dataclasses import dataclass
from random import Random
from typing import Any

from fleetwarden.domain.actions import Tier
from fleetwarden.domain.fleet import DesiredState, Mode, Service
from fleetwarden.testing import a_service
from tests.histories.protocol.features import features_of
from tests.histories.protocol.load import with_load

__all__ = ["Plan", "SubstrateTraits", "draw"]

TIERS = (Tier.AUTO, Tier.AUTO, Tier.AUTO_NOTIFY, Tier.APPROVAL_REQUIRED, Tier.APPROVAL_REQUIRED)


ALERTS_EVERY, ALERTS_TURN = 6, 2
OUTSIDERS_EVERY = 6


@dataclass(frozen=True, slots=True)
class SubstrateTraits:
    """A substrate's declared properties. `in_process`: a call dies with its plane; otherwise it stays in flight."""

    in_process: bool
    lateness_s: float | None
    final: bool
    start_s: float


@dataclass(frozen=True, slots=True)
class Plan:
    """A history's constants and initial state. Probabilities are per scheduler step."""

    seed: int
    planes: int
    lease_ttl_s: float
    poll_s: float  # poll interval of executor and worker
    services: tuple[Service, ...]
    started: tuple[int, ...]  # initial replicas by service; 0: never started
    natures: dict[str, SubstrateTraits]
    tier: Tier
    rate: tuple[int, int]
    blast: tuple[int, int]
    approval_s: int  # approval expiry
    rough_steps: int
    world: float  # a replica changes state
    people: float  # an operator acts
    people_share: float  # the operators' share of events while all tasks wait
    crash: float  # a plane is killed
    stall: float  # the running thread stalls
    trouble: float  # per call: a fault
    store_fault: float  # per transaction
    clock_steps: bool
    last_tier: Tier  # the policy during convergence
    stubborn: str  # a service whose first calls are all refused, or ""
    alerts: bool  # alerts and playbooks are simulated
    event_age_s: int  # maximum age of an event that may cause an action
    storm_least: int  # unhealthy services that open the breaker
    outsiders: bool  # external actions are simulated
    voters: bool  # rules require quorums and teams
    deploys: bool  # services have good and bad versions
    seals: bool  # the sealer runs
    hosts: bool  # planes run on two hosts, and each process service belongs to one


def draw(seed: int) -> Plan:
    """The plan of a seed."""
    rng = Random(seed)
    names = ("api", "db", "web", "work")[: rng.randint(1, 4)]
    services = tuple(_service(rng, name) for name in names)
    calm_people = rng.random() < 0.2
    planes = rng.choice((1,) * 10 + (2,) * 7 + (3,) * 3)
    return Plan(
        seed=seed,
        planes=planes,
        lease_ttl_s=15.0 if planes > 1 else 600.0,  # only its successor takes over a single plane's lease
        poll_s=rng.choice((6.0, 30.0, 30.0)),
        services=with_load(seed, services),
        started=tuple(
            rng.choice((0, service.replicas, service.replicas, service.replicas + 1)) for service in services
        ),
        natures={
            "process": SubstrateTraits(
                in_process=True, lateness_s=0.0, final=True, start_s=rng.choice((0.0, 1.0, 4.0))
            ),
            "": rng.choice(
                (
                    SubstrateTraits(in_process=False, lateness_s=20.0, final=False, start_s=1.0),
                    SubstrateTraits(in_process=False, lateness_s=10.0, final=True, start_s=1.0),
                    SubstrateTraits(in_process=False, lateness_s=None, final=True, start_s=1.0),
                )
            ),
        },
        tier=rng.choice(TIERS),
        rate=(rng.choice((1, 2, 3, 5)), rng.choice((30, 60, 90))),
        blast=(rng.choice((1, 2, 3, 9)), rng.choice((30, 60, 90))),
        approval_s=rng.choice((40, 120, 120, 300)),
        rough_steps=rng.randint(80, 260),
        world=rng.uniform(0.01, 0.08),
        people=0.0 if calm_people else rng.uniform(0.01, 0.1),
        people_share=0.0 if calm_people else rng.uniform(0.2, 0.7),
        crash=rng.choice((0.0, 0.002, 0.006, 0.015)),
        stall=rng.choice((0.0, 0.005, 0.02)),
        trouble=rng.choice((0.1, 0.3, 0.6)),
        store_fault=rng.choice((0.0, 0.0, 0.01, 0.05)),
        clock_steps=rng.random() < 0.3,
        last_tier=rng.choice((Tier.AUTO, Tier.AUTO, Tier.AUTO_NOTIFY, Tier.APPROVAL_REQUIRED, Tier.FORBIDDEN)),
        stubborn=rng.choice(("", "", *names)),
        **_with_alerts(seed),
        outsiders=seed % OUTSIDERS_EVERY == 0,
        **features_of(seed),
    )


def _with_alerts(seed: int) -> dict[str, Any]:
    """Enable alerts in every sixth history, from a separate random stream."""
    if seed % ALERTS_EVERY != ALERTS_TURN:
        return {"alerts": False, "event_age_s": 900, "storm_least": 3}
    rng = Random(seed ^ 0xA1E27)
    return {"alerts": True, "event_age_s": rng.choice((60, 120, 900)), "storm_least": rng.choice((2, 3, 3))}


def _service(rng: Random, name: str) -> Service:
    return a_service(
        name,
        process=rng.random() < 0.55,
        replicas=rng.choice((1, 1, 2, 3)),
        desired=DesiredState.STOPPED if rng.random() < 0.1 else DesiredState.RUNNING,
        mode=rng.choice((Mode.LIVE,) * 8 + (Mode.DRY_RUN, Mode.OBSERVE)),
    )
