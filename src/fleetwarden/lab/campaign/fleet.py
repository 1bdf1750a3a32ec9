"""The campaign's simulated fleet: generated services, their incidents, and the expected outcomes."""

from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

import msgspec

from fleetwarden.domain.actions import Kind, Tier
from fleetwarden.domain.autoscaling.parser import read_block
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.policy.rules import Rule
from fleetwarden.domain.specs.scaling import ScalingBlock
from fleetwarden.testing import FakeClock, FakeConfiguration, FakeSignals, FakeSubstrate, a_policy

SIGNAL, TARGET, REPLICAS = "queue", 10, 2
OLD, GOOD, BAD = "1", "2", "3"
PROTECTED = "protected"  # the group in which policy forbids restarts


class Incident(StrEnum):
    """An event that one service meets."""

    LOAD_UP = "load_up"
    LOAD_DOWN = "load_down"
    CRASH = "crash"
    FORBIDDEN_REPAIR = "forbidden_repair"
    GOOD_RELEASE = "good_release"
    BAD_RELEASE = "bad_release"


class Expected(NamedTuple):
    """The calls that a service should receive, and its live replicas and version afterwards."""

    calls: tuple[str, ...] = ()
    replicas: int = REPLICAS
    version: str = OLD


EXPECTED: Mapping[Incident | None, Expected] = {
    None: Expected(replicas=1),
    Incident.LOAD_UP: Expected((Kind.SCALE,), replicas=4),
    Incident.LOAD_DOWN: Expected((Kind.SCALE,), replicas=1),
    Incident.CRASH: Expected((Kind.RESTART,)),
    Incident.FORBIDDEN_REPAIR: Expected(replicas=1),
    Incident.GOOD_RELEASE: Expected((Kind.DEPLOY,), version=GOOD),
    Incident.BAD_RELEASE: Expected((Kind.START, Kind.DEPLOY, Kind.ROLLBACK)),
}


class SimulatedFleet:
    """A fake fleet of `size` autoscaled services, with incidents to simulate.

    Each kind of incident hits `affected` services, chosen by `seed`. Those services begin with two replicas, and the
    others with one.
    """

    def __init__(self, size: int, affected: int, seed: int) -> None:
        self.names = [f"s{number}" for number in range(size)]
        count = affected * len(Incident)
        chosen = [self.names[(seed + number * (size // count)) % size] for number in range(count)]
        self.incidents = dict(zip(chosen, [*Incident] * affected, strict=True))
        self.clock = FakeClock()
        self.substrate = FakeSubstrate(self.clock)
        self.substrate.broken.add(BAD)
        replicas = dict.fromkeys(chosen, REPLICAS)
        self.signals = FakeSignals({(name, SIGNAL): TARGET * replicas.get(name, 1) for name in self.names})
        self.files = FakeConfiguration()
        steps = {"scale_up_step": 4, "scale_down_step": 4}
        block = read_block(
            located({"min": 1, "max": 6, "signal": SIGNAL, "target": TARGET, **steps}, "campaign", 1),
            external_scaling=False,
        )
        assert isinstance(block, ScalingBlock)
        services = {}
        for name in self.names:
            group = PROTECTED if self.incidents.get(name) is Incident.FORBIDDEN_REPAIR else ""
            count = replicas.get(name, 1)
            services[name] = Service(name=name, group=group, replicas=count, version=OLD, scaling=block)
            if self.incidents.get(name) is not Incident.BAD_RELEASE:  # its start proves a version to roll back to
                self.substrate.boot(name, count, version=OLD)
        forbidden = Rule(kind=Kind.RESTART, group=PROTECTED, tier=Tier.FORBIDDEN, where="campaign")
        policy = a_policy(Tier.AUTO, forbidden, rate=(10, 3600), blast=(len(chosen), 3600))
        self.files.declare(fleet=Fleet(services=services), policy=policy)

    def begin_incidents(self) -> None:
        """Change the load, kill replicas and declare new versions."""
        services = dict(self.files.current().fleet.services)
        for name, incident in self.incidents.items():
            if incident in (Incident.LOAD_UP, Incident.LOAD_DOWN):
                self.signals.set(name, SIGNAL, TARGET * EXPECTED[incident].replicas)
            elif incident in (Incident.CRASH, Incident.FORBIDDEN_REPAIR):
                self.substrate.crash(name, 0)
            else:
                version = GOOD if incident is Incident.GOOD_RELEASE else BAD
                services[name] = msgspec.structs.replace(services[name], version=version)
        self.files.declare(fleet=Fleet(services=services))
