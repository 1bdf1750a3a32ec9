"""Prometheus metrics for one plane and its store, collected at scrape time.

Label values are built-in or registry names, never secrets or free text. If the store is unreadable, its metrics are
omitted and `fleetwarden_store_up` reports it.
"""

from collections import Counter
from collections.abc import Iterable, Mapping

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.exposition import generate_latest
from prometheus_client.registry import CollectorRegistry

import fleetwarden
from fleetwarden.app.autoscaling.setup import Autoscaling
from fleetwarden.app.notifications.operations import NotificationOperations
from fleetwarden.controllers.cluster.shards import ShardMember
from fleetwarden.controllers.events.queue import IngestQueue
from fleetwarden.controllers.execution.executor import Executor
from fleetwarden.controllers.observation.circuit_breaker import known_storms
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.observation.health import DependencyHealthMonitor
from fleetwarden.controllers.runtime.scheduler import TickState
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.health import HealthStatus
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store
from fleetwarden.ports.system import Clock

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
NAMES = (
    "fleetwarden_build",
    "fleetwarden_up",
    "fleetwarden_store_up",
    "fleetwarden_store_wal_bytes",
    "fleetwarden_store_slow_transactions",
    "fleetwarden_dependency_healthy",
    "fleetwarden_controller_passes",
    "fleetwarden_controller_failures",
    "fleetwarden_controller_last_pass_seconds",
    "fleetwarden_executor_workers",
    "fleetwarden_shards_owned",
    "fleetwarden_services",
    "fleetwarden_service_replicas",
    "fleetwarden_approvals_waiting",
    "fleetwarden_storm_breakers_open",
    "fleetwarden_actions_open",
    "fleetwarden_queue_depth",
    "fleetwarden_consumer_lag",
    "fleetwarden_autoscaler_services",
    "fleetwarden_autoscaler_decisions",
    "fleetwarden_signal_samples_accepted",
    "fleetwarden_signal_samples_rejected",
    "fleetwarden_messages",
    "fleetwarden_messages_oldest_waiting_seconds",
    "fleetwarden_events_accepted",
    "fleetwarden_events_duplicates",
    "fleetwarden_events_refused",
    "fleetwarden_events_waiting",
)


class Metrics:
    """The collector of one plane.  `ticks`: its controllers."""

    def __init__(
        self,
        clock: Clock,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        health: DependencyHealthMonitor,
        ticks: Mapping[str, TickState],
        autoscaling: Autoscaling,
        messages: NotificationOperations,
        admission: IngestQueue,
        executor: Executor,
        shards: ShardMember | None,
    ) -> None:
        self._clock = clock
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._health = health
        self._ticks = ticks
        self._autoscaling = autoscaling
        self._messages = messages
        self._admission = admission
        self._executor = executor
        self._shards = shards
        self.open_to_all = autoscaling.settings.fleet_metrics_open
        self._registry = CollectorRegistry(auto_describe=False)
        self._registry.register(self)

    def text(self) -> bytes:
        """Render all metrics in the exposition format of CONTENT_TYPE."""
        return generate_latest(self._registry)

    def collect(self) -> Iterable[Metric]:
        build = GaugeMetricFamily("fleetwarden_build", "The running version.", labels=["version"])
        build.add_metric([fleetwarden.__version__], 1)
        yield build
        evidence = self._health.evidence()
        yield GaugeMetricFamily("fleetwarden_up", "Whether the plane is ready.", value=float(evidence.ready))
        healthy = GaugeMetricFamily(
            "fleetwarden_dependency_healthy", "Whether a dependency is healthy.", labels=["dependency"]
        )
        for name, dependency in evidence.dependencies.items():
            healthy.add_metric([name], float(dependency.status is HealthStatus.HEALTHY))
        yield healthy
        yield from self._controller_metrics()
        yield from self._service_metrics()
        yield from self._store_metrics()
        yield from self._scaling_metrics()
        yield from self._message_metrics()
        yield from self._event_metrics()

    def _controller_metrics(self) -> Iterable[Metric]:
        passes = CounterMetricFamily("fleetwarden_controller_passes", "Passes of a controller.", labels=["controller"])
        failures = CounterMetricFamily(
            "fleetwarden_controller_failures", "Passes that failed with an exception.", labels=["controller"]
        )
        since = GaugeMetricFamily(
            "fleetwarden_controller_last_pass_seconds", "Seconds since its last pass ended.", labels=["controller"]
        )
        for name, state in self._ticks.items():
            passes.add_metric([name], state.runs)
            failures.add_metric([name], state.failures)
            if state.last_ended is not None:
                since.add_metric([name], self._clock.monotonic() - state.last_ended)
        yield passes
        yield failures
        yield since
        yield GaugeMetricFamily(
            "fleetwarden_executor_workers", "Size of the worker pool.", value=self._executor.workers
        )
        owned = 0 if self._shards is None else self._shards.owned()
        yield GaugeMetricFamily("fleetwarden_shards_owned", "Shards of this plane; 0 without sharding.", value=owned)

    def _service_metrics(self) -> Iterable[Metric]:
        services = self._configuration.current().last_good_fleet.services
        seen = self._observations.last()
        states = Counter("unobserved" if name not in seen else seen[name].status.value for name in services)
        by_state = GaugeMetricFamily("fleetwarden_services", "Services by state, as last seen.", labels=["state"])
        for state, number in sorted(states.items()):
            by_state.add_metric([state], number)
        yield by_state
        replicas = GaugeMetricFamily(
            "fleetwarden_service_replicas", "Replicas of a service, as last seen.", labels=["service", "what"]
        )
        for name in services:
            if (observed := seen.get(name)) is not None:
                for label, number in (
                    ("ready", observed.ready),
                    ("existing", observed.existing),
                    ("wanted", observed.total),
                ):
                    replicas.add_metric([name, label], number)
        yield replicas

    def _store_metrics(self) -> Iterable[Metric]:
        states = (OutboxState.PREPARED, OutboxState.RUNNING, OutboxState.RECOVERY_PENDING)
        try:
            waiting, open_ones, storms, (depth, lag) = self._store.read(
                lambda tx: (
                    tx.approvals.count(ApprovalState.PENDING),
                    tx.outbox.in_state(*states),
                    known_storms(tx).open,
                    tx.work.depth(),
                )
            )
        except FleetError:
            yield GaugeMetricFamily("fleetwarden_store_up", "Whether the store can be read.", value=0)
            return
        yield GaugeMetricFamily("fleetwarden_store_up", "Whether the store can be read.", value=1)
        health = self._store.health()
        if health.wal_bytes is not None:
            yield GaugeMetricFamily("fleetwarden_store_wal_bytes", "Bytes of the journal.", value=health.wal_bytes)
        yield CounterMetricFamily(
            "fleetwarden_store_slow_transactions", "Transactions over 50 ms.", value=health.slow_transactions
        )
        yield GaugeMetricFamily("fleetwarden_approvals_waiting", "Pending approvals.", value=waiting)
        yield GaugeMetricFamily(
            "fleetwarden_storm_breakers_open", "Scopes in which the circuit breaker is open.", value=len(storms)
        )
        opened = GaugeMetricFamily("fleetwarden_actions_open", "Open actions.", labels=["state"])
        counted = Counter(record.state for record in open_ones)
        for state in states:
            opened.add_metric([state.value], counted[state])
        yield opened
        yield GaugeMetricFamily("fleetwarden_queue_depth", "Work items that are due.", value=depth)
        yield GaugeMetricFamily("fleetwarden_consumer_lag", "Work items that are queued or in progress.", value=lag)

    def _scaling_metrics(self) -> Iterable[Metric]:
        last = self._autoscaling.last
        now = GaugeMetricFamily(
            "fleetwarden_autoscaler_services", "Services by reason, at the last tick.", labels=["reason"]
        )
        for reason, number in sorted({} if last is None else last.reasons.items()):
            now.add_metric([reason], number)
        yield now
        total = CounterMetricFamily(
            "fleetwarden_autoscaler_decisions", "Evaluations by reason, over all ticks.", labels=["reason"]
        )
        for reason, number in sorted(self._autoscaling.counters().items()):
            total.add_metric([reason], number)
        yield total
        accepted, rejected = self._autoscaling.signals.counts()
        yield CounterMetricFamily(
            "fleetwarden_signal_samples_accepted", "Pushed samples that were accepted.", value=accepted
        )
        refused = CounterMetricFamily(
            "fleetwarden_signal_samples_rejected", "Samples that were rejected.", labels=["source", "code"]
        )
        for (source, code), number in sorted(rejected.items()):
            refused.add_metric([source, code], number)
        yield refused

    def _message_metrics(self) -> Iterable[Metric]:
        try:
            counts, now = self._messages.counts(), self._store.read(lambda tx: tx.now())
        except FleetError:
            return  # reported by fleetwarden_store_up
        kept = GaugeMetricFamily(
            "fleetwarden_messages", "Notification messages of the last 30 days.", labels=["target", "state"]
        )
        oldest = GaugeMetricFamily(
            "fleetwarden_messages_oldest_waiting_seconds", "Age of the oldest undelivered message.", labels=["target"]
        )
        for count in counts:
            kept.add_metric([count.target, count.state], count.count)
            if count.state == "waiting":
                oldest.add_metric([count.target], (now - count.oldest_at) / SECOND)
        yield kept
        yield oldest

    def _event_metrics(self) -> Iterable[Metric]:
        accepted = CounterMetricFamily(
            "fleetwarden_events_accepted", "New events stored.", labels=["source", "severity"]
        )
        for (source, severity), number in sorted(self._admission.accepted.items()):
            accepted.add_metric([source, severity], number)
        yield accepted
        yield CounterMetricFamily(
            "fleetwarden_events_duplicates",
            "Duplicate deliveries of stored events.",
            value=self._admission.duplicates,
        )
        refused = CounterMetricFamily(
            "fleetwarden_events_refused", "Event requests that were refused.", labels=["code"]
        )
        for code, number in sorted(self._admission.refused.items()):
            refused.add_metric([code], number)
        yield refused
        yield GaugeMetricFamily(
            "fleetwarden_events_waiting", "Events in the ingest queue.", value=self._admission.waiting
        )
