"""Simulated load and faulty samples for autoscaled services, in every twelfth history.

It uses its own random stream. The auditor receives every batch of samples as an event. Invalid samples are low on
purpose, so that accepting one causes a scale-down.
"""

from collections.abc import Mapping, Sequence
from random import Random
from typing import TYPE_CHECKING, Any

import msgspec

from fleetwarden.domain.autoscaling.parser import read_block
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.fleet import DesiredState, Fleet, Mode, Presence, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import IntentState
from fleetwarden.domain.parsing.nodes import Findings, located
from fleetwarden.domain.registry.contract import contract_of
from fleetwarden.domain.signals.model import (
    Aggregation,
    Definition,
    NoSample,
    Pair,
    Reading,
    Sample,
    SampleFault,
    SignalKind,
    SignalScope,
)
from fleetwarden.domain.specs.scaling import ScalingBlock
from fleetwarden.ports.stores import Tx

if TYPE_CHECKING:
    from tests.histories.protocol.history import History

__all__ = ["EVERY", "MOVING", "Load", "SimSignals", "contracted", "with_load"]

EVERY, TURN = 12, 4
ACTS = (*("jump",) * 10, *("drop",) * 6, "declare", "pause", "override", *("clear",) * 3, "by hand")
CHANCE = 0.5  # share of world events that concern load
TARGET = 10.0
MOVING = (
    IntentState.PROPOSED,
    IntentState.INTENT_ACCEPTED,
    IntentState.RECOVERY_PENDING,
    IntentState.EXECUTED,
    IntentState.OBSERVED,
)
BAD = (
    "unanswered", "missing", "stale", "nan", "infinite", "negative", "absurd", "skewed", "replayed", "other service",
    "other unit", "other aggregation",
)  # fmt: skip


def with_load(seed: int, services: tuple[Service, ...], *, always: bool = False) -> tuple[Service, ...]:
    """Add scaling blocks to some services, in every twelfth history."""
    if seed % EVERY != TURN and not always:
        return services
    rng = Random(seed ^ 0x10AD)
    chosen = set(rng.sample([service.name for service in services], rng.randint(1, len(services))))
    return tuple(
        msgspec.structs.replace(service, scaling=_block(rng, service)) if service.name in chosen else service
        for service in services
    )


def _block(rng: Random, service: Service) -> ScalingBlock:
    external = service.process is None and rng.random() < 0.15
    written: dict[str, Any] = {
        "min": rng.choice((1, 1, 2)),
        "max": rng.choice((3, 4, 6)),
        "scale_up_step": rng.choice((1, 2, 5)),
        "scale_down_step": rng.choice((1, 2)),
        "cooldown_s": rng.choice((0, 30, 60, 150)),
        "scale_down_stabilization_samples": rng.choice((1, 2, 3)),
        "controller_mode": "external_hpa" if external else "native",
    }
    if rng.random() < 0.3:
        written["signals"] = [{"signal": name, "target": TARGET} for name in ("jobs", "load")]
    else:
        written |= {"signal": "jobs", "target": TARGET}
    if rng.random() < 0.2:
        written["stabilization_window_s"] = 60
    made = read_block(located(written, "fleet.yml", 3), external_scaling=True)
    assert isinstance(made, ScalingBlock), made
    return made


def contracted(fleet: Fleet) -> Fleet:
    """Add the scaling contract that parsing these services would produce."""
    if fleet.error or not any(service.scaling for service in fleet.services.values()):
        return fleet
    catalogue, problems = contract_of(Findings(), {}, fleet.services, fleet.contract)
    return msgspec.structs.replace(fleet, catalogue=catalogue, unit_problems=problems)


def declared(_service: str, signal: str) -> Definition:
    """The definition of every simulated signal."""
    return Definition(
        name=signal,
        kind=SignalKind.QUEUE,
        unit="items",
        scope=SignalScope.SERVICE,
        aggregation=Aggregation.FLEET_TOTAL,
    )


class Load:
    """`busy`: whether this history has autoscaled services."""

    def __init__(self, history: History) -> None:
        self._history = history
        self.rng = Random(history.plan.seed ^ 0xDEAD10AD)
        self.blocks = {
            service.name: service.scaling for service in history.plan.services if service.scaling is not None
        }
        self.busy = bool(self.blocks)
        self.demand = {
            (name, target.signal): TARGET * self.rng.randint(1, 6)
            for name, block in self.blocks.items()
            for target in block.signals
        }
        self.chance = CHANCE
        self.acts: tuple[str, ...] = ACTS
        self.trouble = self.rng.choice((0.1, 0.3, 0.5))
        self.newest: dict[Pair, Micros] = {}  # by pair: time of the newest valid sample

    def begin(self) -> None:
        """Report the initial scaling blocks to the auditor."""
        for name in self.blocks:
            self._tell(name)

    def _tell(self, name: str) -> None:
        block = self.blocks[name]
        self._history.journal.event(
            "block",
            service=name,
            mode=block.controller_mode,
            low=block.min,
            high=block.max,
            cooldown_s=block.cooldown_up_s,
            samples=block.down_samples,
            paused=block.paused,
            signals=tuple(signal.signal for signal in block.signals),
        )

    # -------------------------------------------------------------------------------------------- fault phase
    def act(self) -> bool:
        """Maybe change the load or interfere with an autoscaled service; return whether anything happened."""
        rng, history = self.rng, self._history
        if not self.busy or rng.random() >= self.chance:
            return False
        name = rng.choice(list(self.blocks))
        what = rng.choice(self.acts)
        if self.blocks[name].paused and rng.random() < 0.6:
            what = "pause"
        if what in ("jump", "drop"):
            self._jump(name, 1 if what == "drop" else 8)
        elif what in ("declare", "pause"):
            self.declare(name, what)
        elif what == "crash":
            self._crash(name)
        elif history.planes and what == "by hand":
            plane, count = rng.choice(history.planes), rng.randint(1, 5)
            history.people.spawn(plane, "scale", lambda: history.people.scale(plane, name, count))
        elif history.planes:
            plane, act = rng.choice(history.planes), history.others.set if what == "override" else history.others.clear
            history.people.spawn(plane, f"{what}-count", lambda: act(plane, name))
        if rng.random() < 0.7:
            for plane in history.planes:
                plane.wakes.wake("fleet_autoscaler")
        return True

    def _jump(self, name: str, most: int) -> None:
        for service, signal in self.demand:
            if service == name:
                self.demand[service, signal] = TARGET * self.rng.randint(0, most) + self.rng.choice((0.0, 0.3, 5.0))
        self._history.journal.line(f"load of {name} is {[v for (of, _), v in self.demand.items() if of == name]}")

    def _crash(self, name: str) -> None:
        history = self._history
        [service] = (service for service in history.plan.services if service.name == name)
        substrate = history.substrates[service.substrate]
        history.journal.line(f"load crashes every replica of {name}")
        for index in list(substrate.instances(name)):
            substrate.crash(name, index)

    def declare(self, name: str, what: str) -> None:
        """Edit a scaling block: change its bounds, or pause or resume it."""
        rng, files = self.rng, self._history.files
        block = self.blocks[name]
        if files.current().fleet.error:
            return
        if what == "pause":
            block = msgspec.structs.replace(block, paused=not block.paused)
        else:
            low = rng.choice((1, 1, 2))
            block = msgspec.structs.replace(block, min=low, max=rng.choice((low, 3, 4, 6)))
        self._put(name, block)

    def _put(self, name: str, block: ScalingBlock) -> None:
        files = self._history.files
        self.blocks[name] = block
        service = files.current().fleet.services[name]
        files.declare_service(msgspec.structs.replace(service, scaling=block))
        files.declare(fleet=contracted(files.current().fleet))
        self._tell(name)
        self._history.wake()

    # ---------------------------------------------------------------------------------------- convergence
    def settle(self) -> None:
        """Make every sample valid and steady, with a recommendation within the bounds."""
        for name, block in self.blocks.items():
            if block.paused:
                self._put(name, msgspec.structs.replace(block, paused=False))
            wanted = TARGET * self.rng.randint(block.min, block.max)
            for service, signal in self.demand:
                if service == name:
                    self.demand[service, signal] = wanted

    def left(self) -> list[str]:
        """The open intents."""
        if not self.busy:
            return []

        def read(tx: Tx) -> list[str]:
            return [
                f"{intent.id} of {intent.intent.service} is {intent.state.value}"
                for intent in tx.intents.in_state(*MOVING)
            ]

        return self._history.engine.read(read)

    def at_recommended_count(self, service: Service) -> bool:
        """Whether an autoscaled service has converged on its recommended count."""
        block = self.blocks[service.name]
        substrate = self._history.substrates[service.substrate]
        slots = substrate.instances(service.name)
        started = substrate.presence(service.name) is Presence.STARTED
        if service.mode is not Mode.LIVE:
            return True
        if block.controller_mode != "native":
            stopped = service.desired is DesiredState.STOPPED  # left to the external controller
            return stopped or not started or all(slots.values())
        if service.desired is DesiredState.STOPPED:
            return not any(slots.values())
        if service.replicas == 0 and not started:
            return True  # declared with no replicas, and never scaled up
        wanted = max(value for (name, _), value in self.demand.items() if name == service.name) / TARGET
        return started and len(slots) == wanted and all(slots.values())


class SimSignals:
    """One plane's signal provider. It yields before responding, and returns some invalid samples."""

    name = "sim"

    def __init__(self, history: History, plane: str) -> None:
        self._history, self._plane = history, plane
        self._token = 0
        self._given: dict[Pair, Micros] = {}  # times of the newest valid samples under this lease

    def under(self, token: int) -> None:
        """Set the next tick's lease. Only a sample that the same holder has used counts as a replay."""
        if token != self._token:
            self._given.clear()
        self._token = token

    def signal_values(self, pairs: Sequence[Pair], at: Micros) -> Mapping[Pair, Reading]:
        history, load = self._history, self._history.load
        history.scheduler.pause("signals")
        rng, trouble = load.rng, 0.0 if history.calm else load.trouble
        if rng.random() < trouble * 0.1:
            history.journal.event("signals", plane=self._plane, offered={})
            raise rng.choice((Retryable("the source hangs up"), ValueError("the source is broken")))
        answers: dict[Pair, Reading] = {}
        offered: dict[str, list[tuple[str, float, int, bool]]] = {}
        for pair in pairs:
            bad = rng.choice(BAD) if rng.random() < trouble else ""
            reading = self._bad(bad, pair, at, rng) if bad else self._good(pair, at, rng)
            if reading is not None:
                answers[pair] = reading
            value, measured = (reading.value, reading.observed_at) if isinstance(reading, Sample) else (-1.0, 0)
            good = not bad and reading is not None
            offered.setdefault(pair.service, []).append((pair.signal, value, measured, good))
        history.journal.event("signals", plane=self._plane, offered=offered)
        return answers

    def _good(self, pair: Pair, at: Micros, rng: Random) -> Reading | None:
        """A fresh sample newer than all earlier ones, or nothing if time has not advanced."""
        load = self._history.load
        measured = max(at - int(rng.random() * 15 * SECOND), load.newest.get(pair, 0) + 1)
        if measured > at:
            return None
        load.newest[pair] = self._given[pair] = measured
        return self._sample(pair, load.demand[pair.service, pair.signal], measured)

    def _bad(self, bad: str, pair: Pair, at: Micros, rng: Random) -> Reading | None:
        low = 0.1
        if bad == "unanswered":
            return None
        if bad == "missing":
            return NoSample(service=pair.service, signal=pair.signal, fault=SampleFault.MISSING, reason="no series")
        if bad == "stale":
            return self._sample(pair, low, at - int((121 + rng.random() * 1000) * SECOND))
        if bad == "skewed":
            return self._sample(pair, low, at + int((31 + rng.random() * 1000) * SECOND))
        if bad == "replayed":
            newest = self._given.get(pair, 0)
            return None if newest == 0 else self._sample(pair, low, newest - rng.choice((0, 0, 1, SECOND)))
        values = {"nan": float("nan"), "infinite": float("inf"), "negative": -5.0, "absurd": 1e300}
        sample = self._sample(pair, values.get(bad, low), at)
        if bad == "other service":
            return msgspec.structs.replace(sample, service="somebody-else")
        if bad == "other unit":
            return msgspec.structs.replace(sample, unit="bytes")
        if bad == "other aggregation":
            return msgspec.structs.replace(sample, aggregation=Aggregation.PER_REPLICA)
        return sample

    def _sample(self, pair: Pair, value: float, measured: Micros) -> Sample:
        return Sample(
            service=pair.service,
            signal=pair.signal,
            value=value,
            source=self.name,
            aggregation=Aggregation.FLEET_TOTAL,
            unit="items",
            scope=SignalScope.SERVICE,
            observed_at=measured,
        )
