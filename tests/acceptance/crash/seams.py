"""Decorators that instrument each step of a plane as a kill point.

The product has no hooks for this: each decorator wraps a port or constructor parameter and delegates unchanged. Steps
are counted, so `commit_1.before#2` identifies one point of a run. The kill is a SIGKILL to the own process, so no
handler runs and nothing is flushed or released.
"""

import os
import signal
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path
from threading import Event, Lock
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from fleetwarden.adapters.substrates.process.proc import Stat
    from fleetwarden.adapters.substrates.process.signalling import Signaller
    from fleetwarden.adapters.substrates.process.slots import Emptied, ServiceFiles, SlotFiles, SlotRecord
    from fleetwarden.adapters.substrates.process.spawning import Spawner, SpawnOrder
    from fleetwarden.domain.actions import ActionRequest, Outcome
    from fleetwarden.domain.fleet import Service
    from fleetwarden.ports.actuation import ActuationCall, FleetActuator
    from fleetwarden.ports.stores import Store, StoreHealth, Tx

__all__ = [
    "ObservedActuator",
    "ObservedSignaller",
    "ObservedSlots",
    "ObservedSpawner",
    "ObservedStepper",
    "ObservedStore",
    "Steps",
]


class Steps:
    """Counts the steps that are passed, writes them to `trace`, and dies at `kill` (such as `commit_1.before#1`).

    Nothing is counted until `armed` is set.
    """

    def __init__(self, trace: Path, kill: str | None) -> None:
        self.armed = False
        self._kill = kill
        self._trace = os.open(trace, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o600)
        self._lock = Lock()
        self._passed: Counter[str] = Counter()
        self._happens: dict[str, Callable[[], None]] = {}

    def at(self, step: str, happens: Callable[[], None]) -> None:
        """Register a callback that runs once, when the plane next reaches this step."""
        self._happens[step] = happens

    def passed(self, step: str) -> None:
        """Record that the plane has reached this step. Does not return at the kill point."""
        happens = self._happens.pop(step, None)
        if happens is not None:
            happens()
        with self._lock:
            if not self.armed:
                return
            self._passed[step] += 1
            here = f"{step}#{self._passed[step]}"
            os.write(self._trace, f"{here}\n".encode())
            if here == self._kill:
                os.kill(os.getpid(), signal.SIGKILL)
                Event().wait()  # another thread may be scheduled before the signal lands: this one goes no further


class ObservedStore:
    """A store whose transactions are steps: `<name>.before` inside the transaction, everything written and nothing
    committed; `<name>.after` right behind the commit."""

    def __init__(self, store: Store, steps: Steps) -> None:
        self._store = store
        self._steps = steps

    def transact[T](self, name: str, fn: Callable[[Tx], T]) -> T:
        def run(tx: Tx) -> T:
            value = fn(tx)
            self._steps.passed(f"{name}.before")
            return value

        value = self._store.transact(name, run)
        self._steps.passed(f"{name}.after")
        return value

    def read[T](self, fn: Callable[[Tx], T]) -> T:
        return self._store.read(fn)

    def health(self) -> StoreHealth:
        return self._store.health()

    def close(self) -> None:
        self._store.close()


class ObservedActuator:
    """An actuator whose calls are steps: `call.before` any effect, `call.after` all of it and before it returns."""

    def __init__(self, actuator: FleetActuator, steps: Steps) -> None:
        self._actuator = actuator
        self._steps = steps
        self.substrate = actuator.substrate
        self.kinds = actuator.kinds
        self.simulates = actuator.simulates
        self.lateness_s = actuator.lateness_s
        self.acknowledged_is_final = actuator.acknowledged_is_final

    def deadline_s(self, request: ActionRequest, service: Service) -> float:
        return self._actuator.deadline_s(request, service)

    def refusal(self, request: ActionRequest, service: Service) -> str | None:
        return self._actuator.refusal(request, service)

    def actuate(self, call: ActuationCall) -> Outcome:
        self._steps.passed("call.before")
        outcome = self._actuator.actuate(call)
        self._steps.passed("call.after")
        return outcome


class ObservedStepper:
    """The steps of a rollout, by their verb: `step_start.before` any effect, `step_start.after` all of it."""

    def __init__(self, stepper, steps: Steps) -> None:
        self._stepper = stepper
        self._steps = steps
        self.view, self.keep = stepper.view, stepper.keep

    def perform(self, call, rollout) -> Outcome:
        self._steps.passed(f"step_{rollout.step.verb}.before")
        outcome = self._stepper.perform(call, rollout)
        self._steps.passed(f"step_{rollout.step.verb}.after")
        return outcome


class ObservedSpawner:
    """`spawn.before` and `spawn.after`. At the latter, the process is running but its pid is not recorded."""

    def __init__(self, spawner: Spawner, steps: Steps) -> None:
        self._spawner = spawner
        self._steps = steps

    def spawn(self, order: SpawnOrder) -> int:
        self._steps.passed("spawn.before")
        pid = self._spawner.spawn(order)
        self._steps.passed("spawn.after")
        return pid


class ObservedSignaller:
    """`sigterm.before`, `sigterm.after`, `sigkill.before`, `sigkill.after`."""

    def __init__(self, signaller: Signaller, steps: Steps) -> None:
        self._signaller = signaller
        self._steps = steps

    def send(self, process: Stat, number: int, *, group: bool) -> bool:
        name = signal.Signals(number).name.lower()
        self._steps.passed(f"{name}.before")
        sent = self._signaller.send(process, number, group=group)
        self._steps.passed(f"{name}.after")
        return sent


class ObservedSlots:
    """The slot files: `slot_<state>` for each file written, `slot_removed`, `emptied`, `emptied_removed`.

    What is asked for in one batch is done file by file, so that a plane can die in the middle of it.
    """

    def __init__(self, slots: SlotFiles, steps: Steps) -> None:
        self._slots = slots
        self._steps = steps
        self.folder, self.cache = slots.folder, slots.cache

    def services(self) -> tuple[str, ...]:
        return self._slots.services()

    def read(self, service: str) -> ServiceFiles:
        return self._slots.read(service)

    def write(self, *records: SlotRecord, spare: bool = False) -> None:
        for record in records:
            name = f"{'spare' if spare else 'slot'}_{record.state.value}"
            self._step(name, partial(self._slots.write, record, spare=spare))

    def promote_spare(self, service: str, index: int) -> None:
        self._step("spare_promoted", partial(self._slots.promote_spare, service, index))

    def remove_spare(self, service: str, *indices: int) -> None:
        self._step("spare_removed", partial(self._slots.remove_spare, service, *indices))

    def update(self, service: str, index: int, change: Callable[[SlotRecord], SlotRecord | None]) -> None:
        self._slots.update(service, index, change)  # an exit record from another thread, which is not a kill point

    def update_revisions(self, service, change) -> None:
        self._slots.update_revisions(service, change)  # also written by the observer, which is not a kill point

    def remove(self, service: str, *indices: int) -> None:
        for index in indices:
            self._step("slot_removed", partial(self._slots.remove, service, index))

    def write_emptied(self, service: str, emptied: Emptied) -> None:
        self._step("emptied", partial(self._slots.write_emptied, service, emptied))

    def remove_emptied(self, service: str) -> None:
        self._step("emptied_removed", partial(self._slots.remove_emptied, service))

    def _step(self, name: str, write: Callable[[], None]) -> None:
        self._steps.passed(f"{name}.before")
        write()
        self._steps.passed(f"{name}.after")
