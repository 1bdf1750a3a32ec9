"""A simulated plane: the real controllers and store, wired as in the product.

The scheduler may switch threads before and after a transaction, never inside it. Killing a plane discards its threads;
only their commits remain.
"""

from collections.abc import Callable
from functools import partial
from threading import Event
from typing import TYPE_CHECKING, Any

from fleetwarden.adapters.substrates.dry_run import DryRunActuator
from fleetwarden.controllers.admission.gate import Gate
from fleetwarden.controllers.approvals import WORK_KIND as APPROVED_ACTION
from fleetwarden.controllers.approvals import ApprovalService
from fleetwarden.controllers.autoscaler import controller
from fleetwarden.controllers.autoscaler.intent_writer import IntentWriter
from fleetwarden.controllers.cluster.publisher import CADENCE as HOST_OBSERVER
from fleetwarden.controllers.cluster.publisher import published_elsewhere
from fleetwarden.controllers.execution.executor import CADENCE as EXECUTOR
from fleetwarden.controllers.execution.executor import Executor, ExecutorLimits
from fleetwarden.controllers.execution.recovery import Recovery
from fleetwarden.controllers.maintenance.sealer import CADENCE as SEALER
from fleetwarden.controllers.maintenance.sealer import Sealer
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.observation.conditions import Condition
from fleetwarden.controllers.observation.health import DependencyHealthMonitor
from fleetwarden.controllers.reconciler.backoff import ProposalFilter
from fleetwarden.controllers.reconciler.controller import CADENCE as RECONCILER
from fleetwarden.controllers.reconciler.controller import Reconciler
from fleetwarden.controllers.reconciler.trigger import CADENCE as PUSH
from fleetwarden.controllers.reconciler.trigger import ReconcileTrigger
from fleetwarden.controllers.runtime.readiness import Readiness
from fleetwarden.controllers.runtime.scheduler import Loop, Subscription
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.runtime.worker import Worker
from fleetwarden.controllers.watches.watcher import CADENCE as WATCHES
from fleetwarden.domain.actions import ActionRequest, LeaseFence
from fleetwarden.domain.errors import OutcomeUnknown, StoreUnavailable
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.policy.circuit_breaker import StormLimits
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, StoreHealth, Tx
from fleetwarden.testing import FakeIds
from tests.histories.protocol.external_systems import ExternalParts
from tests.histories.protocol.hosts import HostParts
from tests.histories.protocol.load import SimSignals, declared
from tests.histories.protocol.playbooks import admission_of, playbooks_of
from tests.histories.protocol.trace import MARKER
from tests.histories.protocol.watches import watches_of

if TYPE_CHECKING:
    from tests.histories.protocol.history import History

__all__ = ["BACK_OFF_S", "RECONCILER", "START_WINDOW_S", "WATCH_S", "SimPlane", "SimStore"]

START_WINDOW_S = 2.0
WATCH_S = 20.0
INTERVAL_S = 40.0
TICK_S = 20.0  # of the autoscaler
CONVERGE_S = 150.0
BACK_OFF_S = 100.0  # longer than the pass interval, so that backoff is observable


class RolledBack(Exception):
    """Aborts a transaction after its last statement."""


class SimStore:
    """One plane's store. Each transaction is journalled, may fail, and yields to the scheduler."""

    def __init__(self, history: History, store: Store, plane: str) -> None:
        self._history, self._store, self._plane = history, store, plane

    def transact[T](self, name: str, fn: Callable[[Tx], T]) -> T:
        history = self._history
        history.planted.before(name, self)
        history.scheduler.pause(f"{name}?")
        fault = history.store_fault(name)
        if fault == "before":
            history.journal.line(f"{self._plane} {name}: the store fails")
            raise StoreUnavailable("the store fails, and nothing was kept")
        try:
            if fault in ("full", "again"):
                value = self._rolled_back(name, fn)
                history.journal.line(f"{self._plane} {name}: run to its end, and rolled back")
                if fault == "full":
                    return self._tell_full(value)
                history.scheduler.pause(f"{name}~")  # the retry must read again
            value = self._at_once(name, fn)
        except Exception as error:
            history.journal.line(f"{self._plane} {name} is refused: {type(error).__name__}: {error}")
            raise
        if fault == "after":
            history.journal.line(f"{self._plane} {name}: committed, and the answer is lost")
            raise OutcomeUnknown("the connection was lost during COMMIT")
        history.scheduler.pause(f"{name}!")
        return value

    def _rolled_back[T](self, name: str, fn: Callable[[Tx], T]) -> T:
        """Run a transaction and roll it back, as on a full disk or a conflict."""
        told: list[T] = []

        def run(tx: Tx) -> T:
            told.append(fn(self._history.planted.tx(name, tx)))
            raise RolledBack

        try:
            self._store.transact(name, run)
        except RolledBack:
            return told[0]
        finally:
            self._history.planted.after(name)
        raise AssertionError("a transaction that raises has ended well")

    def _tell_full[T](self, value: T) -> T:
        raise StoreUnavailable("the disk is full, and nothing was kept")

    def _at_once[T](self, name: str, fn: Callable[[Tx], T]) -> T:
        history = self._history
        marker = {
            "step": history.journal.tick(f"{self._plane} {name}"),
            "name": name,
            "plane": self._plane,
            "mono": history.clock.elapsed / SECOND,
        }

        def run(tx: Tx) -> T:
            value = fn(history.planted.tx(name, tx))
            written: Any = tx
            written._session.flush()  # the marker comes last, even after writes deferred to the commit
            tx.facts.put(MARKER, marker)
            return value

        try:
            return self._store.transact(name, run)
        finally:
            history.planted.after(name)

    def read[T](self, fn: Callable[[Tx], T]) -> T:
        if self._history.store_fault("read") == "before":
            raise StoreUnavailable("the store cannot be read")
        return self._store.read(fn)

    def health(self) -> StoreHealth:
        return self._store.health()

    def close(self) -> None:
        """The engine outlives its planes."""


def _is_out(entry):
    """Also while no replica is ready and one has failed, although another is still starting."""
    failed = any(instance.status == "down" for instance in entry.instances)
    return entry.status not in ("up", "degraded") or (failed and not entry.ready)


class ReportedCondition(Condition):
    """Reports the services that went from up to down between two observations of this plane."""

    def __init__(self, store, history):
        super().__init__(store, limits=StormLimits(least=history.plan.storm_least))
        self._history, self._up, self._runs = history, set(), 0

    def run(self, fleet, look, fence):
        running = {
            name: entry for name, entry in look.seen.items() if name in fleet.services and fleet.services[name].wanted
        }
        fell = [
            name
            for name, entry in running.items()
            if name in self._up and (entry.status, entry.presence) == ("down", "started")
        ]
        self._up, self._runs = set(), self._runs + 1
        number = self._runs
        super().run(fleet, look, fence)
        if number == self._runs:  # no other pass of this plane ran in between
            self._up = {name for name, entry in running.items() if not _is_out(entry)}
            if fell and self._history.clock.now() - look.at <= 600 * SECOND:  # older failures do not count
                self._history.journal.event("fell", services=fell, at=look.at)


class SimPlane:
    """One plane's controllers, and the loops that run them as scheduler tasks."""

    files: ConfigurationSource
    gate: Gate

    def __init__(self, history: History, name: str, host: str = "") -> None:
        self.name, self.host = name, host
        self.ids = FakeIds(f"{history.plan.seed}:{name}")
        self.history = history
        self.store = store = SimStore(history, history.engine, name)
        clock, self.wakes = history.clock, Wakeups()
        self.shared = shared = HostParts(self) if host else None
        self.files = files = history.files if shared is None else shared.files
        substrates = history.substrates if shared is None else {**history.substrates, "process": shared.processes}
        published = published_elsewhere(host) if host else None
        self.observations = ObservationCollector(store, list(substrates.values()), max_age_s=240, published=published)
        self.supervision = DependencyHealthMonitor(store, max_age_s=60.0)
        self.readiness = Readiness(self.supervision, files)
        self.gate = Gate(
            store, files, self.wakes, prepared_ttl_s=45.0, claim=None if shared is None else shared.files.claim
        )
        self.executor = Executor(
            clock,
            store,
            files,
            self.observations,
            substrates,
            DryRunActuator(clock),
            self.wakes,
            self._dispatch,
            unready=self.readiness.why_not,
            holder=name,
            host=host,
            wait=clock.wait,
            limits=ExecutorLimits(
                fence_gap_max_s=START_WINDOW_S,
                lease_ttl_s=history.plan.lease_ttl_s,
                watch_window_s=WATCH_S,
                parallel_max=3,
                converge_s=CONVERGE_S,
            ),
        )
        self.recovery = Recovery(
            store,
            files,
            self.observations,
            self.wakes,
            self.executor.executing,
            host=host,
            watch_window_s=WATCH_S,
            converge_s=CONVERGE_S,
        )
        self.approval_service = ApprovalService(self.ids, store, files, self.observations, self.gate, self.wakes)
        self.deferrals = ProposalFilter(store, files, interval_s=BACK_OFF_S)
        self.reconciler = Reconciler(
            self.ids,
            store,
            files,
            self.observations,
            self.supervision,
            self.gate,
            self.approval_service,
            self.deferrals,
            self._refusal,
            acting=frozenset(substrates),
            actions_max=4,
            condition=ReportedCondition(store, history),
            watch_window_s=WATCH_S,
        )

        ready = set()

        def look(services):
            observation = ObservationCollector.observe(self.observations, services)
            for each in observation.seen.values():
                if each.status == "up" and each.version and (each.name, each.version) not in ready:
                    ready.add((each.name, each.version))
                    history.journal.event("ready", service=each.name, version=each.version)
            return observation

        self.observations.observe = look
        handlers = {APPROVED_ACTION: self.readiness.gated(self.approval_service.carry_out)}
        if history.alerts.busy:
            self.admission = admission_of(self)
            handlers |= playbooks_of(self)
        if history.outsiders.busy:
            self.outside = ExternalParts(self)
        self.worker = Worker(store, handlers, holder=name, lease_s=30.0)
        self.watches = watches_of(self)
        self.sealer = Sealer(store, None)
        poll_s = history.plan.poll_s
        trigger = ReconcileTrigger(
            clock,
            self.reconciler,
            self.wakes,
            lambda: self.loop.lease(RECONCILER),
            lambda _: self.wakes.wake(HOST_OBSERVER),
        )
        self.subscriptions = [
            Subscription(name=EXECUTOR, interval_s=poll_s, run=self._execute, shard=host or "0"),
            Subscription(name="worker", interval_s=poll_s, run=lambda _: self.worker.run(), leased=False),
            Subscription(name="observation", interval_s=INTERVAL_S, run=self._observe, leased=False),
            Subscription(name=RECONCILER, interval_s=INTERVAL_S, run=self._reconcile),
            Subscription(name=PUSH, interval_s=poll_s, run=lambda _: trigger.run(), leased=False),
            Subscription(name=WATCHES, interval_s=poll_s, run=self._watch),
            *self._autoscaling(),
            *(() if shared is None else shared.subscriptions()),
            *(self.outside.subscriptions() if history.outsiders.busy else ()),
            *([Subscription(name=SEALER, interval_s=INTERVAL_S, run=self._seal)] if history.plan.seals else ()),
        ]
        self.loop = Loop(
            clock,
            self.ids,
            store,
            self.wakes,
            self.supervision,
            self.subscriptions,
            holder=name,
            lease_ttl_s=history.plan.lease_ttl_s,
            heartbeat=None if shared is None else shared.heartbeat,
        )

    def _autoscaling(self) -> list[Subscription]:
        """The autoscaler, if any service is autoscaled."""
        if not self.history.load.busy:
            return []
        self.signals = SimSignals(self.history, self.name)
        self.intents = IntentWriter(self.store, self.files, self.wakes, self.gate.texts)
        self.autoscaler = controller.Autoscaler(
            self.store,
            self.files,
            self.observations,
            self.supervision,
            self.intents,
            self.signals,
            declared=declared,
            acting=frozenset(self.history.substrates),
            actions_max=4,
        )
        return [Subscription(name=controller.CADENCE, interval_s=TICK_S, run=self._scale)]

    def start(self, after_s: float = 0.0) -> None:
        """Run each loop as a task, as `Loop.start` runs each in a thread."""
        if after_s:
            self.history.scheduler.spawn(f"{self.name}:boot", self.name, partial(self._start_later, after_s))
            return
        if self.shared is not None:
            self.shared.connect()
            beat = partial(self.loop._beat_on, self.shared.heartbeat)
            self.history.scheduler.spawn(f"{self.name}:heartbeat", self.name, beat)
        for subscription in self.subscriptions:
            self.history.scheduler.spawn(
                f"{self.name}:{subscription.name}", self.name, partial(self.loop._serve, subscription)
            )

    def _start_later(self, after_s: float) -> None:
        self.history.clock.wait(Event(), after_s)
        self.start()

    def _dispatch(self, job: Callable[[], None]) -> None:
        self.history.scheduler.spawn(f"{self.name}:action", self.name, job)

    def _execute(self, fence: LeaseFence | None) -> int:
        assert fence is not None
        return self.recovery.run(fence) + self.executor.run_prepared(fence)

    def _observe(self, _: LeaseFence | None) -> None:
        """Observe for health, even if another plane leads the reconciler."""
        configuration = self.files.current()
        look = self.observations.observe(list(configuration.fleet.services.values()))
        self.supervision.configured(look.at, configuration)
        used = {service.substrate for service in configuration.fleet.services.values()}
        asked = {
            observer.name: observer.substrates for observer in self.observations.observers if observer.substrates & used
        }
        self.supervision.observed(look.at, asked, look.failed, errors=look.errors)

    def _reconcile(self, fence: LeaseFence | None) -> object:
        assert fence is not None
        if self.shared is not None:
            self.shared.files.learn()
        return self.reconciler.run(fence)

    def _watch(self, fence: LeaseFence | None) -> object:
        assert fence is not None
        return self.watches.run(fence)

    def _seal(self, fence: LeaseFence | None) -> object:
        return self.sealer.run(fence)

    def _scale(self, fence: LeaseFence | None) -> object:
        assert fence is not None
        self.signals.under(fence.token)
        return self.autoscaler.run(fence)

    def _refusal(self, request: ActionRequest, service: Service) -> str | None:
        return None if request.dry_run else self.history.substrates[service.substrate].refusal(request, service)
