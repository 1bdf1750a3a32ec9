"""The composition root, which builds a plane from its settings.

This is the only module that wires concrete stores, adapters and controllers together, and it contains no other logic.
Deployments and tests can inject every part.
"""

import os
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cached_property, partial

import structlog

from fleetwarden.adapters.deadlines import DeadlineActuator, DeadlineObserver
from fleetwarden.adapters.files.checkpoints import CheckpointFile
from fleetwarden.adapters.files.folder import ConfigurationFolder
from fleetwarden.adapters.files.liveness import LivenessLock
from fleetwarden.adapters.notifications.log import JournalNotifier
from fleetwarden.adapters.substrates.dry_run import DryRunActuator
from fleetwarden.adapters.system import SystemClock, SystemIds, trim_heap
from fleetwarden.app.actions.administration import Administration
from fleetwarden.app.actions.approvals import ApprovalOperations
from fleetwarden.app.actions.budgets import Budgets
from fleetwarden.app.actions.proposals import ProposalOperations
from fleetwarden.app.actions.rulings import RulingExplainer
from fleetwarden.app.assembly import substrates
from fleetwarden.app.assembly.components import Components
from fleetwarden.app.assembly.observe_only import OBSERVATION, ObserveOnlyMode
from fleetwarden.app.assembly.options import executor_limits, fleet_id, least_workers, plane_facts, restore_last_good
from fleetwarden.app.assembly.own_engines import OwnEngines
from fleetwarden.app.auth import initial_token
from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Caller
from fleetwarden.app.auth.sessions import Sessions
from fleetwarden.app.auth.sso.service import SingleSignOn
from fleetwarden.app.autoscaling.busy import BusyReadings
from fleetwarden.app.autoscaling.setup import Autoscaling, approval_validity_of, intent_limits
from fleetwarden.app.cluster import cluster_peers_of, require_own_name, require_shardable
from fleetwarden.app.config.last_valid import last_valid_copies
from fleetwarden.app.config.selection import SelectedConfiguration
from fleetwarden.app.console.activity import Activity
from fleetwarden.app.console.releases import FleetReleases
from fleetwarden.app.console.stories import Stories
from fleetwarden.app.context import ComponentContext
from fleetwarden.app.diagnostics.callers import examine_callers
from fleetwarden.app.diagnostics.checks import Diagnosis
from fleetwarden.app.diagnostics.generated import variable_warnings
from fleetwarden.app.diagnostics.outgoing import examine_deliveries, examine_updates
from fleetwarden.app.diagnostics.overrides import examine_overrides
from fleetwarden.app.diagnostics.sso import examine_running
from fleetwarden.app.fleet.circuit_breaker import condition_of
from fleetwarden.app.fleet.explain import Explainer
from fleetwarden.app.fleet.handover import HandoverOperations
from fleetwarden.app.fleet.logs import ReplicaLogs
from fleetwarden.app.fleet.overrides import OverrideOperations
from fleetwarden.app.fleet.plan import PlanOperations
from fleetwarden.app.fleet.replicas import Replicas
from fleetwarden.app.fleet.shutdown import FleetShutdown
from fleetwarden.app.fleet.status import FleetViews, PlaneFacts
from fleetwarden.app.fleet.strips import Strips
from fleetwarden.app.fleet.trends import Trends
from fleetwarden.app.fleet.versions import VersionViews
from fleetwarden.app.ledger.export import LedgerExport
from fleetwarden.app.ledger.history import History
from fleetwarden.app.listing import Lists
from fleetwarden.app.offline import configuration_of
from fleetwarden.app.plugins import discovery
from fleetwarden.app.plugins.injection import injected, readable
from fleetwarden.app.settings import Settings, evidence_age_s
from fleetwarden.app.storage.docker_state import import_docker_state
from fleetwarden.app.storage.high_water import HighWaterMark
from fleetwarden.app.storage.joining import join_store
from fleetwarden.app.storage.operations import EpochOperations, open_migrated
from fleetwarden.app.storage.revocations import TokenRecord
from fleetwarden.controllers.admission.gate import Gate
from fleetwarden.controllers.approvals import WORK_KIND as APPROVED_ACTION
from fleetwarden.controllers.approvals import ApprovalService
from fleetwarden.controllers.cluster.publisher import CADENCE as HOST_OBSERVER
from fleetwarden.controllers.cluster.publisher import Publisher, published_elsewhere
from fleetwarden.controllers.cluster.worker_pool import CADENCE as TOPOLOGY
from fleetwarden.controllers.cluster.worker_pool import WorkerPoolSizer
from fleetwarden.controllers.execution import rollouts
from fleetwarden.controllers.execution.executor import CADENCE as EXECUTOR
from fleetwarden.controllers.execution.executor import Executor
from fleetwarden.controllers.execution.recovery import Recovery, take_over_from
from fleetwarden.controllers.execution.rollout_evidence import RolloutEvidence
from fleetwarden.controllers.maintenance.configuration import CADENCE as MONITOR
from fleetwarden.controllers.maintenance.configuration import ConfigurationMonitor
from fleetwarden.controllers.maintenance.expiry import CADENCE as EXPIRY
from fleetwarden.controllers.maintenance.expiry import Expiry
from fleetwarden.controllers.maintenance.sealer import CADENCE as SEALER
from fleetwarden.controllers.maintenance.sealer import Sealer
from fleetwarden.controllers.notifications import workload_events
from fleetwarden.controllers.observation.busy import BusyMonitor
from fleetwarden.controllers.observation.capture import DECISION_TIMEOUT_S, CaptureCollector
from fleetwarden.controllers.observation.collector import Observation, ObservationCollector
from fleetwarden.controllers.observation.health import DependencyHealthMonitor
from fleetwarden.controllers.reconciler.backoff import ProposalFilter
from fleetwarden.controllers.reconciler.controller import CADENCE as RECONCILER
from fleetwarden.controllers.reconciler.controller import Reconciler
from fleetwarden.controllers.reconciler.intent_dispatch import IntentDispatcher
from fleetwarden.controllers.reconciler.trigger import CADENCE as PUSH
from fleetwarden.controllers.reconciler.trigger import ReconcileTrigger
from fleetwarden.controllers.runtime.readiness import Readiness
from fleetwarden.controllers.runtime.rest import Rest
from fleetwarden.controllers.runtime.scheduler import Loop, Subscription
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.runtime.worker import Worker
from fleetwarden.domain import wall_time
from fleetwarden.domain.actions import ActionRequest, Kind, LeaseFence, OutboxRecord
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.health import FleetHealthEvidence
from fleetwarden.ports.actuation import FleetActuator
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.events import TRIAGE
from fleetwarden.ports.observation import FleetObserver, RemoteObserver
from fleetwarden.ports.signals import ScalingSignalProvider, SignalProvider
from fleetwarden.ports.stores import Store
from fleetwarden.ports.system import Clock, IdSource, Notifier
from fleetwarden.store.capabilities import require_capabilities
from fleetwarden.store.sqlite.engine import SqliteStore
from fleetwarden.store.timekeeper import timekeeper_of
lazy from fleetwarden.app.diagnostics.metrics import Metrics

__all__ = ["Plane"]


log = structlog.get_logger(__name__)
RECOVERY_GAP_S = 0.5  # below the executor's interval, so that an idle plane recovers in every pass


class Plane:
    """One running fleetwarden process.

    `health` replaces the built-in health assessment for all services. `actuators` (by substrate), `observers`,
    `configuration`, `store`, `notifier`, `clock` and `ids` replace what the settings would build. `tick(name)` runs one
    pass manually; `start()` runs all passes on threads until `stop()`. With an injected clock, calls run on the
    caller's thread without timeout threads or real waits, so manual passes are deterministic.
    """

    _liveness: LivenessLock | None = None
    _started = False

    def __init__(
        self,
        settings: Settings,
        *,
        actuators: Mapping[str, FleetActuator] | None = None,
        observers: Sequence[FleetObserver] | None = None,
        configuration: ConfigurationSource | None = None,
        store: Store | None = None,
        notifier: Notifier | None = None,
        signals: SignalProvider | None = None,
        clock: Clock | None = None,
        ids: IdSource | None = None,
        health: Callable[[], FleetHealthEvidence] | None = None,
    ) -> None:
        require_shardable(settings, store)
        self.settings = settings
        self._health = health
        put, self._plugin_warnings = discovery.with_installed(injected(), settings.fleet_actuator)
        self._signals = readable(signals) or readable(discovery.signal_provider(settings.fleet_signal_provider))
        self.notifier: Notifier = notifier or put.notifier or JournalNotifier()
        self.by_hand = clock is not None
        self._ending = False
        self._recover_at = 0.0  # monotonic
        self.clock: Clock = clock or SystemClock()
        self.ids: IdSource = ids or SystemIds()
        self.configuration = configuration or configuration_of(settings, self.clock)
        if store is not None:
            require_capabilities(store)  # a store opened here has already been tested
        self.store: Store = store if store is not None else open_migrated(settings, self.clock)
        self._owns_store = store is None
        self._time = timekeeper_of(self.store, self.clock)  # the clock of every part that reads `now`
        self._restore_configuration()
        self._mark = HighWaterMark(settings) if store is None else None
        self.holder = f"{settings.fleet_host}:{os.getpid()}:{self.ids.new()}"
        self.wakes = Wakeups()
        if configuration is None:
            self._add_selected_workloads()
        self._unfollow = wall_time.follow(self._time)
        self._admin_token = initial_token.watched(self.store, settings)
        self._join_cluster()
        self.push: ReconcileTrigger | None = None  # not available while the substrates are built
        self._fleet_id = fleet_id(settings, self.store, self.ids)
        import_docker_state(self.store, settings.fleet_data_dir)
        self._substrates = built = substrates.Substrates(settings, self._time, self._fleet_id, self._on_instance_exit)
        if self.neighbours is not None and built.observers:
            self.neighbours.register(self.ids.new())
        served = {**built.actuators, **put.actuators} if actuators is None else dict(actuators)
        self._steppers = {key: each for key, each in built.steppers.items() if served.get(key) is built.actuators[key]}
        self._actuators = {name: self._bounded(actuator) for name, actuator in served.items()}
        kept = [observer for observer in built.observers if type(observer) not in map(type, put.observers)]
        watching = [*kept, *put.observers] if observers is None else observers
        self._remote_observers = [each for each in watching if isinstance(each, RemoteObserver)]
        sources = (*built.evidence, *watching, *served.values())
        evidence = partial(substrates.evidence_of, sources, None if self.by_hand else self.clock)
        self._capturing = CaptureCollector(evidence(), evidence(DECISION_TIMEOUT_S))
        usage = {} if self.by_hand else built.usage  # measuring CPU takes real time
        self._busy = BusyReadings(built.endpoints, lambda: self.autoscaling.sources, self._is_here, usage)
        self.observations = ObservationCollector(
            self.store,
            [observer if self.by_hand else DeadlineObserver(self.clock, observer) for observer in watching],
            max_age_s=evidence_age_s(settings),
            clock=self.clock,
            slow_s=settings.fleet_reconciler_interval,
            published=published_elsewhere(self.neighbours.host) if self.neighbours is not None else None,
            busy=BusyMonitor(self._busy),
        )
        self.acting = frozenset(name for name, actuator in served.items() if not actuator.simulates)
        self._build_controllers()
        self._build_views()
        self._build_operations()

    def _restore_configuration(self) -> None:
        """Fall back to the last good configuration if the files are invalid."""
        if not isinstance(self.configuration, ConfigurationFolder):
            return
        try:
            restore_last_good(self.configuration, self.store, str(self.settings.fleet_registry_path.absolute()))
        except Misconfigured:
            if self._owns_store:
                self.store.close()
            raise

    def _add_selected_workloads(self) -> None:
        """Add the workloads that the selectors match, unless this plane has another machine's host name."""
        settings = self.settings
        try:
            if self.configuration.current().fleet.selectors:
                require_own_name(settings, self.store, self.ids.new())
            join_store(settings, self.store, self.clock)
        except Misconfigured:
            if self._owns_store:
                self.store.close()
            raise
        self.configuration = SelectedConfiguration(
            self.configuration,
            self._time,
            settings.client_variables,
            self.store,
            settings.fleet_host,
            settings.deploy_watch_window,
        )

    def _join_cluster(self) -> None:
        self.neighbours = cluster_peers_of(
            self.settings,
            self.clock,
            self.store,
            self.configuration,
            self.wakes,
            holder=self.holder,
            by_hand=self.by_hand,
            hung=self._hung,
        )
        self.shards = None if self.neighbours is None else self.neighbours.shards
        if self.neighbours is not None:
            self.configuration = self.neighbours.configuration

    def _hung(self) -> bool:
        return self.loop.hung()

    def _bounded(self, actuator: FleetActuator) -> FleetActuator:
        return actuator if self.by_hand else DeadlineActuator(self.clock, actuator)

    def _on_instance_exit(self, service: str) -> None:
        """Trigger a targeted pass when an instance exits. Called from the substrate's thread."""
        if self.settings.fleet_reconciler and self.push is not None:
            self.push.ended(service)
        else:
            self.wakes.wake(OBSERVATION)

    def _build_controllers(self) -> None:
        settings, store, files = self.settings, self.store, self.configuration
        age = max(2.0 * settings.fleet_reconciler_interval, 30.0)
        self.supervision = DependencyHealthMonitor(store, max_age_s=age, envelope=self._health)
        self.supervision.configured(store.read(lambda tx: tx.now()), files.current())
        self.sso = SingleSignOn(self.clock, store, settings, inline=self.by_hand)
        self.readiness = Readiness(self.supervision, files)
        shared = self.neighbours
        host = "" if shared is None else shared.host
        self.gate = Gate(
            store,
            files,
            self.wakes,
            prepared_ttl_s=settings.fleet_prepared_ttl_s,
            claim=None if shared is None else shared.configuration.claim,
        )
        self.pool = ThreadPoolExecutor(settings.fleet_executor_threads, thread_name_prefix="action")
        self._build_rollouts()
        self.executor = Executor(
            self.clock,
            store,
            files,
            self.observations,
            self._actuators,
            DryRunActuator(self.clock),
            self.wakes,
            self._dispatch,
            unready=self.readiness.why_not,
            capturing=self._capturing,
            holder=self.holder,
            limits=executor_limits(settings),
            accepts=self._executes,
            rollouts=self._rollouts,
            host=host,
        )
        self.recovery = Recovery(
            store,
            files,
            self.observations,
            self.wakes,
            self.executor.executing,
            watch_window_s=settings.deploy_watch_window,
            host=host,
            converge_s=settings.intent_converge_s,
            judges=self._substrates.judges,
        )
        self._build_passes()

    def _build_rollouts(self) -> None:
        settings = self.settings
        self._rollout_pool = ThreadPoolExecutor(rollouts.THREADS, thread_name_prefix="rollout")
        self._repair_pool = ThreadPoolExecutor(rollouts.THREADS, thread_name_prefix="repair")
        evidence = RolloutEvidence(
            self.configuration,
            self.observations,
            self._capturing,
            lambda pairs, at: self.provider.signal_values(pairs, at),  # noqa: PLW0108 - the provider is built later
            poll_s=settings.deploy_watch_poll,
        )
        self._rollouts = rollouts.RolloutController(
            self.clock,
            self.store,
            self.configuration,
            self._steppers,
            evidence,
            self.wakes,
            partial(self._dispatch, pool=self._rollout_pool),
            start_window_s=executor_limits(settings).fence_gap_max_s,
            watch_window_s=settings.deploy_watch_window,
            patient=self.by_hand,
            urgent_runner=None if self.by_hand else partial(self._dispatch, pool=self._repair_pool),
        )

    def _executes(self, record: OutboxRecord) -> bool:
        return self.shards is None or self.shards.executes(record)

    def _build_passes(self) -> None:
        """Build the controllers that use the gate and the executor."""
        settings, store, files = self.settings, self.store, self.configuration
        validity = approval_validity_of(settings)
        self.approval_service = ApprovalService(
            self.ids,
            store,
            files,
            self.observations,
            self.gate,
            self.wakes,
            validity=validity,
            read_placements=self._read_placements,
        )
        self.expiry = Expiry(store, files, self.approval_service, self.wakes)
        self.deferrals = ProposalFilter(store, files, rejected_hold_s=settings.fleet_rejected_hold_s)
        self.reconciler = Reconciler(
            self.ids,
            store,
            files,
            self.observations,
            self.supervision,
            self.gate,
            self.approval_service,
            self.deferrals,
            self.refusal,
            acting=self.acting,
            actions_max=settings.fleet_reconciler_max_actions,
            watch_window_s=settings.deploy_watch_window,
            interval_s=settings.fleet_reconciler_interval,
            foreign_hold_s=settings.foreign_hold_s,
            condition=condition_of(settings, store),
            intents=IntentDispatcher(store, files, self.gate, limits=intent_limits(settings)),
        )
        self.autoscaling = Autoscaling(
            settings,
            store,
            files,
            self.observations,
            self.supervision,
            self.wakes,
            self.gate.texts,
            self._signals,
            usage=self._substrates.usage,
            endpoints=self._substrates.endpoints,
            refusal=self.refusal,
            acting=self.acting,
        )
        self.provider: ScalingSignalProvider = self.autoscaling.sources.provider
        self.signals, self.lineages, self.shadows = self.autoscaling.operations()
        self.push = ReconcileTrigger(
            self._time, self.reconciler, self.wakes, self._reconciler_lease, self._publish_soon
        )
        self.components = Components(self._component_context(self.push))
        self.messages = self.components.notifications.views
        self.events = self.components.events.operations
        self._build_worker()
        if isinstance(source := self.configuration, SelectedConfiguration):
            source.observed, source.unchanged_s = self.observations.last, self._substrates.unchanged_s
        self.checkpoints = CheckpointFile(settings.fleet_data_dir)
        self.sealer = Sealer(store, self.checkpoints)
        self._build_loop()

    def _build_loop(self) -> None:
        shared = self.neighbours
        self.rest = self._build_rest()
        self.loop: Loop = Loop(
            self.clock,
            self.ids,
            self.store,
            self.wakes,
            self.supervision,
            self._subscriptions(),
            holder=self.holder,
            lease_ttl_s=self.settings.fleet_lease_ttl_s if shared is None else shared.ttl_s,
            heartbeat=None if shared is None else shared.heartbeat,
            rest=self.rest,
        )

    def _build_rest(self) -> Rest | None:
        """Return None if another plane or program may write to the store, since this plane would not notice."""
        if not self._owns_store or self.by_hand or not isinstance(self.store, SqliteStore):
            return None
        rest = Rest(self.clock, busy=self.components.incidents.has_suspects)
        self.store.on_commit, self.observations.on_change = rest.committed, rest.end
        return rest

    def _build_worker(self) -> None:
        self.stopping = FleetShutdown(
            self.clock,
            self.ids,
            self.store,
            self.configuration,
            self.observations,
            self.gate,
            self.reconciler,
            here=self._stops_here,
            approvals=self.approval_service,
            acting=self.acting,
            stoppable={name for name, actuator in self._actuators.items() if Kind.STOP in actuator.kinds},
            refusal=self.executor.refusal,
        )
        handlers = {APPROVED_ACTION: self.readiness.gated(self.stopping.in_order(self.approval_service.carry_out))}
        for component in self.components.all:
            handlers.update(component.handlers())
        self.worker = Worker(self.store, handlers, holder=self.holder, lease_s=self.settings.fleet_lease_ttl_s * 4)

    def _component_context(self, trigger: ReconcileTrigger) -> ComponentContext:
        engines = OwnEngines(self._substrates, self._is_here)
        return ComponentContext(
            settings=self.settings,
            clock=self._time,
            ids=self.ids,
            store=self.store,
            configuration=self.configuration,
            observations=self.observations,
            is_answering=lambda service: any(each.is_answering(service) for each in self._remote_observers),
            readiness=self.readiness,
            health=self.supervision.evidence,
            passes=lambda: self.loop.states,
            stopped_services=self._rollouts.stopped_services,
            gate=self.gate,
            deferrals=self.deferrals,
            wakes=self.wakes,
            provider=self.provider,
            is_prometheus_down=self.autoscaling.sources.is_prometheus_down,
            notifier=self.notifier,
            acting=self.acting,
            holder=self.holder,
            reconciler=self.reconciler,
            by_hand=self.by_hand,
            refusal=self.refusal,
            push=trigger,
            captures=self._capturing,
            reconciler_lease=self._reconciler_lease,
            image_changes=engines.image_changes,
            expired_images=engines.expired_images,
            harmless_changes=engines.harmless_changes,
            probe_ports=engines.probe_ports,
            snapshot_keeper=engines.snapshot_keeper,
        )

    def _reconciler_lease(self) -> LeaseFence | None:
        return self.loop.lease(RECONCILER)

    def _publish_soon(self, names: Collection[str]) -> None:
        """Wake the host observer if any of these services runs on this host.

        Other planes learn about this host's processes only from its published observations.
        """
        services = self.configuration.current().last_good_fleet.services
        if any(name in services and services[name].host == self.settings.fleet_host for name in names):
            self.wakes.wake(HOST_OBSERVER)

    def refusal(self, request: ActionRequest, service: Service) -> str | None:
        """Return why no actuator here can execute the request, or None. Services on other hosts are not checked."""
        return self.executor.refusal(request, service) if self._is_here(service) else None

    def _is_here(self, service: Service) -> bool:
        return self.neighbours is None or self.neighbours.configuration.is_here(service)

    def _subscriptions(self) -> list[Subscription]:
        """Return all periodic passes of the plane."""
        settings, shared = self.settings, self.neighbours  # one plane executes for the fleet, or one for each host
        parts = self.components
        files = (self.autoscaling.sources.file, parts.playbooks.file, parts.events.file, parts.notifications.file)
        monitor = ConfigurationMonitor(
            self.store,
            self.configuration,
            str(settings.fleet_registry_path.absolute()),
            (*files, self.sso.providers.file),
            last_valid_copies(settings),
        )
        monitor.resume()
        polling = partial(Subscription, interval_s=1.0, rests=True)
        every = [
            polling(name=EXECUTOR, run=self._execute, shard="0" if shared is None else shared.host),
            polling(name="worker", run=lambda _: self.worker.run(), leased=False),
            Subscription(
                name="configuration",
                interval_s=settings.fleet_config_poll_s,
                run=self._reload_configuration,
                leased=False,
            ),
            *(subscription for component in self.components.all for subscription in component.subscriptions()),
            Subscription(name=MONITOR, interval_s=5.0, run=lambda _: monitor.run(), leased=False, vital=False),
            polling(name=EXPIRY, interval_s=5.0, run=self.expiry.run, vital=False),
            polling(name=SEALER, run=self._seal, vital=False),
            Subscription(name="supervision", interval_s=5.0, run=self._supervise, leased=False),
        ]
        if self.neighbours is not None:
            publisher = self.neighbours.publisher(self.observations, self._on_observation)
            observe = partial(self._observe_host, publisher, self.neighbours.interval_s)
            every.append(
                Subscription(name=HOST_OBSERVER, interval_s=self.neighbours.interval_s, run=observe, leased=False)
            )
            every += self.neighbours.subscriptions()
        assigned, scaling = (None, None) if self.shards is None else (self.shards.fence, self.shards.autoscaler_fence)
        every += self._worker_pool()
        if recorders := self._substrates.recorders:
            events = workload_events.WorkloadEvents(self.store, self.configuration, recorders)
            name, interval_s = workload_events.CADENCE, workload_events.INTERVAL_S
            every.append(polling(name=name, interval_s=interval_s, run=lambda _: events.run(), vital=False))
        every += self.autoscaling.subscriptions(
            self._pausing, lambda name: self.loop.states[name].took_s, scaling, self._sample_load
        )
        if settings.fleet_reconciler:
            interval = settings.fleet_reconciler_interval
            every.append(Subscription(name=RECONCILER, interval_s=interval, run=self._reconcile, assigned=assigned))
            every.append(Subscription(name=PUSH, interval_s=1.0, run=self._pushed, leased=False, vital=False))
        else:
            observe_only = ObserveOnlyMode(
                self.configuration,
                self.observations,
                self.reconciler,
                looked=self._on_observation,
                pausing=self._pausing,
            )
            every += observe_only.subscriptions(settings.fleet_reconciler_interval if shared is None else None)
        return every

    def _worker_pool(self) -> list[Subscription]:
        """Return the pass that sizes the executor's pool, unless its size is fixed."""
        least, most = least_workers(self.settings), self.settings.fleet_executor_threads
        if least == most:
            return []
        host = "" if self.neighbours is None else self.neighbours.host
        sizer = WorkerPoolSizer(
            self.store, self.executor, self.wakes, self._executes, host=host, holder=self.holder, least=least, most=most
        )

        def run(_: LeaseFence | None) -> int | None:
            return sizer.run() if self.loop.states[EXECUTOR].leader else None

        return [Subscription(name=TOPOLOGY, interval_s=1.0, run=run, leased=False, vital=False)]

    def _sample_load(self) -> None:
        self.trends.sample_load()  # which is built after the passes

    def _observe_host(self, publisher: Publisher, interval_s: float, _: LeaseFence | None) -> bool:
        """Publish this host's services, and observe the others too unless the reconciler does so as often."""
        state, often = self.loop.states.get(RECONCILER), self.settings.fleet_reconciler_interval <= interval_s
        reconciling = (
            state is not None and state.leader and not (state.error or self.configuration.current().fleet.error)
        )
        return publisher.run(host_only=often and reconciling)

    def _pausing(self) -> bool:
        return self._ending or self.stopping.pausing()

    def _seal(self, fence: LeaseFence | None) -> int:
        if sealed := self.sealer.run(fence):
            self._mark_progress()
        return sealed

    def _record_tokens(self) -> None:
        if self._mark is not None:  # otherwise the store was injected, and has no data folder
            TokenRecord(self.settings).update(self.store)

    def _mark_progress(self) -> None:
        if self._mark is not None:
            self._mark.advance(self.store)

    def _on_observation(self, services: Sequence[Service], observation: Observation) -> None:
        """Update health from an observation, even on a standby plane."""
        self.supervision.record(observation, self.observations.asked(services))

    def _pushed(self, _: LeaseFence | None) -> int:
        assert self.push is not None
        self.reconciler.paused = self._pausing()
        return self.push.run()

    def _reconcile(self, fence: LeaseFence | None) -> object:
        assert fence is not None
        self.reconciler.paused = self._pausing()
        self._read_placements()
        return self.reconciler.run(fence)

    def _read_placements(self) -> None:
        if self.neighbours is not None:
            self.neighbours.configuration.learn()

    def _execute(self, fence: LeaseFence | None) -> int:
        """Recover unknown outcomes, then start prepared actions.

        Under load each finished action wakes a pass. Recovery reads every plane's running actions, so it is throttled.
        """
        assert fence is not None
        self.stopping.enqueue_grants()
        self.executor.only_stops = self.neighbours is not None and self.stopping.pausing()
        settled, now = 0, self.clock.monotonic()
        if self.by_hand or now >= self._recover_at:
            settled = self.recovery.run(fence)
            self._recover_at = now + RECOVERY_GAP_S
        return settled + self.executor.run_prepared(fence)

    def _reload_configuration(self, _: LeaseFence | None) -> bool:
        self.autoscaling.sources.file.refresh()
        for component in self.components.all:
            component.refresh()
        self.sso.providers.refresh()
        changed = self.configuration.refresh()
        if changed:
            log.info("configuration changed")
            self.wakes.event(MONITOR).set()
            self.wakes.wake(RECONCILER)
        if self._admin_token is not None:
            self._admin_token.refresh()
        return changed

    def _supervise(self, _: LeaseFence | None) -> list[str]:
        """Record configuration health, sample trends, maintain sign-ins, trim the heap and run the watchdog."""
        self.supervision.configured(self.store.read(lambda tx: tx.now()), self.configuration.current())
        self.trends.sample()
        self.sso.maintain()
        trim_heap()
        return self.loop.watch_over()

    def _dispatch(self, job: Callable[[], None], pool: ThreadPoolExecutor | None = None) -> None:
        if self.by_hand:
            job()
        else:
            (pool or self.pool).submit(job)

    def _build_facts(self) -> PlaneFacts:
        host = "" if self.neighbours is None else self.neighbours.host
        warnings = (*self._plugin_warnings, *self._substrates.fallbacks, *variable_warnings(self.settings, os.environ))
        if self.settings.fleet_update_first and not host:
            warnings += ("FLEET_UPDATE_FIRST has no effect, since only a PostgreSQL store has several hosts",)
        return plane_facts(
            self.settings, self.store.health().dialect, acting=self.acting, fallbacks=warnings, host=host
        )

    def _build_views(self) -> None:
        facts, shared = self._build_facts(), self.neighbours
        silent: Callable[[], list[str]] = list if shared is None else shared.warnings
        self.fleet = FleetViews(
            self.clock,
            self.store,
            self.configuration,
            self.observations,
            self.supervision,
            self.reconciler,
            self.loop.states,
            facts,
            self._substrates.unmanaged,
            lambda: (
                [warning for component in self.components.all for warning in component.warnings()]
                + silent()
                + self.sso.warnings()
            ),
            scaling=self.autoscaling.views,
            shards=self.shards,
            profile=(lambda _: None) if shared is None else shared.profile,
            stale=self.components.monitoring.stale,
        )
        self.diagnosis = Diagnosis(
            self.store,
            self.clock,
            self.supervision,
            self.loop.states,
            self.loop.leased,
            facts.fallbacks,
            silent,
            self.shards,
            lambda tx: [
                *examine_running(tx, self.sso.providers),
                *examine_callers(tx, self.configuration.current(), self.sso.providers.file.current()),
                *examine_overrides(tx, self.configuration.current()),
                *examine_updates(tx),
                *examine_deliveries(tx, self.messages.failed_tests()),
            ],
            store_failure=self.components.monitoring.store_failure,
        )

    @cached_property
    def metrics(self) -> Metrics:
        """The plane's metrics, built at the first scrape so that an idle plane loads no Prometheus client."""
        return Metrics(
            self.clock,
            self.store,
            self.configuration,
            self.observations,
            self.supervision,
            self.loop.states,
            self.autoscaling,
            self.messages,
            self.events.admission,
            self.executor,
            self.shards,
        )

    def _build_operations(self) -> None:
        settings = self.settings
        self.lists, self.epochs, self.history = Lists(self.store), EpochOperations(self.store), History(self.store)
        self.ledger = LedgerExport(self.store, self.checkpoints)
        self.administration = Administration(
            self.store,
            self.recovery,
            self.configuration.freeze_file,
            lambda: self.configuration.current().fleet,
            CommandGate(self.store, self.configuration),
            self.configuration,
            self._record_tokens,
        )
        self.approving = ApprovalOperations(
            self.approval_service,
            self.store,
            self.sso.membership.withdraw_unconfirmed_votes,
            self.sso.person_named,
            store_answers=self.components.protection.store_answers,
        )
        self.proposing = ProposalOperations(
            self.ids,
            self.store,
            self.configuration,
            self.observations,
            self.gate,
            self.refusal,
            self.components.updates.registry,
            self.components.updates.controller.on_request,
            acting=self.acting,
        )
        self.overrides = OverrideOperations(
            self.store, self.configuration, self.wakes, self.observations.last_of, self.proposing.propose
        )
        scaling = settings.fleet_autoscaler and settings.fleet_reconciler
        self.handovers = HandoverOperations(
            self.store, self.configuration, self.observations, self.wakes, acting=self.acting, autoscaling=scaling
        )
        self.planning = PlanOperations(self.reconciler, on=settings.fleet_reconciler)
        self.trends = Trends(self._time, self.store, self.configuration, self.fleet, self.autoscaling.evaluation_of)
        self.replicas = Replicas(self._time, self.store, self.configuration, self.fleet, self._substrates.usage)
        self.strips, self.releases = Strips(self.store, self.trends), FleetReleases(self.store)
        self.activity, self.stories = Activity(self.store, self.configuration), Stories(self.store, self.configuration)
        self.budgets = Budgets(self.store, self.configuration)
        self.sessions = Sessions(self.store, self._fleet_id)
        self.public_url = str(settings.fleet_public_url or "")
        self.versions = VersionViews(self.store, self.configuration, self.fleet, self._substrates.settings_of)
        self.logs = ReplicaLogs(self.configuration, self._capturing, self.neighbours, self._substrates.log_reader)
        self.rulings = RulingExplainer(
            self.store, self.configuration, self.observations, self.proposing, self.deferrals, acting=self.acting
        )
        self.explaining = Explainer(self.store, self.configuration, self.fleet, self.reconciler)

    def _stops_here(self, service: Service) -> bool:
        """Whether `down --services` covers the service. The owner of another shard would start it again."""
        if service.host is None:
            return self.reconciler.covers(service.name)
        return self._is_here(service)

    def authenticate(self, secret: str) -> Caller:
        """Return the caller behind a stored token or a CI job's token. Raises Unauthenticated or Retryable."""
        return self.sso.authenticate(secret)

    def recognise(self, digest: str) -> Caller:
        """Authenticate by token digest or sign-in key, as kept in a browser session. Raises like `authenticate`."""
        return self.sso.recognise(digest)

    def tick(self, name: str) -> object:
        """Run one pass manually: `fleet_reconciler`, `action_executor`, `worker`, …

        `fleet_event_triage` is an alias of `worker`. Raises NotFound for a pass that this plane does not run.
        """
        return self.loop.tick("worker" if name == TRIAGE else name)

    def start(self) -> None:
        """Run everything on threads."""
        self.store.transact(
            "plane_up",
            lambda tx: tx.journal.write(topic="plane", actor=self.holder, summary="the plane is up"),
        )
        self._take_over()
        self.sso.resume()
        if self.neighbours is not None:
            self.neighbours.start(list(self.loop.states))
        self._started = True
        self.loop.start()

    def _take_over(self) -> None:
        """Take over the leases and calls of planes that died on this machine, without waiting for expiry."""
        in_process = {
            name: actuator.lateness_s
            for name, actuator in self._actuators.items()
            if getattr(actuator, "in_process", False) and actuator.lateness_s is not None
        }
        try:
            self._liveness = LivenessLock(self.settings.fleet_data_dir / "planes", self.holder)
            with self._liveness.dead() as dead:
                if dead:
                    self.store.transact("take_over", lambda tx: take_over_from(tx, dead, in_process))
        except OSError as error:
            log.warning("liveness lock unavailable: recovery after a crash waits for deadlines", error=str(error))

    def stop(self, timeout_s: float = 30.0) -> bool:
        """Shut down gracefully: drain passes and calls, release leases and close. Services keep running.

        Returns whether everything finished in time. Recovery settles the rest on the next start.
        """
        self._ending = self.reconciler.paused = True
        until = self.clock.monotonic() + timeout_s
        with suppress(FleetError):
            self._rollouts.wind_down(timeout_s * 0.8 if self._started else 0.0)
        ended = self.loop.stop(until - self.clock.monotonic())
        if self.shards is not None:
            self.shards.leave()
        for pool in (self.pool, self._rollout_pool, self._repair_pool):
            pool.shutdown(wait=ended, cancel_futures=True)
        for component in self.components.all:
            component.close(wait=ended)
        self.trends.close()
        self.sso.close()
        self._busy.close()
        self._substrates.close()
        self.autoscaling.sources.close()
        if self.neighbours is not None:
            self.neighbours.close()
        self._mark_progress()
        self.store.close()
        self._unfollow()
        if ended and self._liveness is not None:
            self._liveness.release()
            self._liveness = None
        return ended
