"""The bench with an autoscaler: one native service `web`, signals that a test sets."""

from typing import Any

from fleetwarden.controllers.autoscaler.controller import CADENCE, Autoscaler
from fleetwarden.controllers.autoscaler.intent_writer import IntentWriter
from fleetwarden.controllers.autoscaler.report import AutoscaleEvaluation
from fleetwarden.domain.autoscaling.parser import read_block
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.policy.document import Policy
from fleetwarden.domain.signals.model import Aggregation, Definition
from fleetwarden.domain.specs.scaling import ScalingBlock
from fleetwarden.ports.intents import IntentRow
from fleetwarden.ports.stores import Page
from fleetwarden.testing import FakeSignals, a_fleet, a_policy, a_service
from tests.controllers.conftest import Bench

BLOCK = {"min": 1, "max": 6, "signal": "q", "target": 10, "scale_up_step": 9, "scale_down_step": 9, "cooldown_s": 100}


def block(**over: Any) -> ScalingBlock:
    keys = {key: value for key, value in (BLOCK | over).items() if value is not None}
    made = read_block(located(keys, "fleet.yml", 3), external_scaling=True)
    assert isinstance(made, ScalingBlock), made
    return made


def scaled(name: str = "web", **over: Any) -> Service:
    fields = {key: over.pop(key) for key in ("mode", "desired", "owner") if key in over}
    return a_service(name, replicas=2, scaling=block(**over), **fields)


class Scaling:
    """Ticks by hand.  `signals` answers for every service."""

    def __init__(
        self,
        bench: Bench,
        *services: Service,
        policy: Policy | None = None,
        actions_max: int = 5,
        aggregation: Aggregation = Aggregation.FLEET_TOTAL,
    ) -> None:
        self.bench = bench
        self.signals = FakeSignals(aggregation=aggregation)
        self.declared: dict[str, Definition] = {}
        self.declare(*(services or (scaled(),)), policy=policy)
        self.intent_writer = IntentWriter(bench.store, bench.files, bench.wakes, bench.gate.texts)
        self.actions_max = actions_max
        self.refusal = lambda _request, _service: None
        self.restart()

    def restart(self) -> None:
        """Restart the autoscaler on the same store."""
        bench = self.bench
        self.autoscaler = Autoscaler(
            bench.store,
            bench.files,
            bench.observations,
            bench.supervision,
            self.intent_writer,
            self.signals,
            declared=lambda _service, signal: self.declared.get(signal),
            acting=frozenset({""}),
            actions_max=self.actions_max,
            refusal=self.refusal,
        )

    def declare(self, *services: Service, policy: Policy | None = None) -> None:
        self.bench.files.declare(fleet=a_fleet(*services), policy=policy or a_policy())

    def load(self, value: float, name: str = "web", *, age_s: float = 0.0) -> None:
        self.signals.set(name, "q", value, age_s=age_s)

    def tick(self, seconds: float = 15.0) -> AutoscaleEvaluation:
        """One tick, and time goes on."""
        self.bench.clock.advance(seconds)
        self.bench.look()  # health needs an observation
        return self.autoscaler.run(self.bench.fence(CADENCE))

    def code(self, name: str = "web") -> str:
        told = self.autoscaler.evaluation_of(name)
        return "" if told is None else told.code

    def round(self, seconds: float = 15.0) -> AutoscaleEvaluation:
        """A tick, a pass and the executor."""
        report = self.tick(seconds)
        self.bench.look()
        self.bench.act()
        return report

    def intents(self) -> list[IntentRow]:
        """Newest first."""
        return list(self.bench.store.read(lambda tx: tx.intents.list(Page(limit=500))))

    def states(self) -> list[str]:
        """Oldest first."""
        return [intent.state.value for intent in reversed(self.intents())]

    def count(self, name: str = "web") -> int:
        return len(self.bench.substrate.instances(name))
