"""The autoscaler: one tick over all elastic services, from signals to intents.

It reads observations, signals, cooldowns and the latest intents, evaluates the fleet in columns, and writes an intent
for each service that should scale. It has no access to an actuator, and never treats an observed count as a desired
one. Every unscaled service gets a reason, and one service's fault does not affect the others.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from functools import partial
from threading import Lock

import msgspec
import structlog

from fleetwarden.controllers.autoscaler import thresholds
from fleetwarden.controllers.autoscaler.demand_poller import Threshold
from fleetwarden.controllers.autoscaler.fallbacks import Fallbacks
from fleetwarden.controllers.autoscaler.idle_replicas import IdleReplicas
from fleetwarden.controllers.autoscaler.inputs import OF_THE_SOURCE, Declared, TickInputs, collect_inputs
from fleetwarden.controllers.autoscaler.intent_batch import WriteResult, WriteStatus
from fleetwarden.controllers.autoscaler.intent_writer import IntentWriter
from fleetwarden.controllers.autoscaler.lost_signals import LostSignalNotifier
from fleetwarden.controllers.autoscaler.missing_replicas import MissingReplicaDetector
from fleetwarden.controllers.autoscaler.proposals import ProposalBuilder, Refusal, ScaleCandidate
from fleetwarden.controllers.autoscaler.releases import releases_in_progress
from fleetwarden.controllers.autoscaler.report import AutoscaleEvaluation, AutoscaleVerdict, ServiceEvaluation
from fleetwarden.controllers.autoscaler.shadow import ShadowRecorder
from fleetwarden.controllers.autoscaler.shortfalls import ShortfallNotifier
from fleetwarden.controllers.autoscaler.status import StatusWriter, TickSnapshot
from fleetwarden.controllers.observation.collector import Observation, ObservationCollector
from fleetwarden.controllers.observation.health import DependencyHealthMonitor
from fleetwarden.controllers.runtime.reports import keep_report
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.intent_approvals import PendingScaleApprovals
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.autoscaling.lagging_means import LaggingMeans
from fleetwarden.domain.autoscaling.own_signals import could_not_wake
from fleetwarden.domain.autoscaling.tracking.columns import BlockTable, Verdicts, Words, compile_blocks
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.autoscaling.tracking.state import BLIND_US, TrackingState
from fleetwarden.domain.autoscaling.tracking.vectorized import evaluate, new_memory
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.health import trouble
from fleetwarden.domain.identifiers import Micros, plain
from fleetwarden.domain.sharding import covered_by
from fleetwarden.domain.signals.model import NoSample, Pair, Reading, Sample, SampleFault
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.signals import ScalingSignalProvider
from fleetwarden.ports.stores import Page, Store, Tx

log = structlog.get_logger(__name__)
CADENCE = "fleet_autoscaler"
CHUNK = 64  # proposals per transaction
LIST_MAX = 1_000  # batch limit with a raised budget; commit 1 waits behind a batch, and its start window is short
CHUNKS_MAX = 16  # batches per tick, to bound the time spent when all services are blocked
SIGNALS = "signals"
RETRY_S = 1.0
_STILL_SHRINKING = (Reason.SCALE_DOWN, Reason.BUSY, Reason.NO_NEWS, Reason.NOT_ASKED)
_TRY_AGAIN = (WriteStatus.DEFERRED, WriteStatus.BUSY, WriteStatus.STALE)


class Autoscaler:
    """Runs autoscaler ticks.

    `acting` lists the substrates with actuation enabled; the others get dry runs. `declared` looks up a signal's
    definition. `max_age_s` bounds an accepted intent's wait. A ledger time more than `skew_s` in the future makes the
    cooldown unknown.
    """

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        health: DependencyHealthMonitor,
        writer: IntentWriter,
        provider: ScalingSignalProvider,
        *,
        declared: Declared,
        acting: frozenset[str],
        actions_max: int,
        max_age_s: float = 300.0,
        skew_s: float = 5.0,
        refusal: Refusal = lambda _request, _service: None,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._health = health
        self._writer = writer
        self.provider = provider
        self._declared = declared
        self._actions_max = actions_max
        self._max_age_s = max_age_s
        self._idle = IdleReplicas(store, observations.busy)
        self._movers = ProposalBuilder(
            store, acting, declared=declared, skew_s=skew_s, refusal=refusal, idle=self._idle
        )
        self._rows = StatusWriter(store)
        self._questions = PendingScaleApprovals(store, writer.validity)
        self.shadowing, self._missing = ShadowRecorder(store), MissingReplicaDetector(store)
        self._shortfalls = ShortfallNotifier(store)
        self._lost_signals = LostSignalNotifier(store)
        self._fallbacks = Fallbacks()
        self._means = LaggingMeans()
        self._lock = Lock()
        self._fleet: Fleet | None = None
        self._handovers: Mapping[str, str] = {}
        self._minimums: tuple[str, ...] = ()
        self._awake: set[str] = set()  # the services that keep one replica, since nothing could wake them
        self._table: BlockTable = compile_blocks([])
        self._pairs: tuple[Pair, ...] = ()
        self._memory: TrackingState = new_memory(self._table)
        self._unbegun: set[int] = set()  # rows whose window has not been seeded
        self._shard, self._token = "0", 0  # of the fence under which the tracking state was built
        self._after = ""  # round-robin cursor: the last service handled
        self._since: Micros = 0  # executions up to here have consumed their streaks
        self._status = ""
        self._why = ""  # why the last tick evaluated nothing
        self._evaluated: tuple[int, Micros] = (0, 0)  # number and time of the last tick that evaluated
        self.sleeping: Mapping[Pair, Threshold] = {}  # to be polled until the next tick, like `surges`
        self.surges: Mapping[Pair, Threshold] = {}
        self.ticks = 0
        self.paused = False
        self.last: AutoscaleEvaluation | None = None
        self.counts: Counter[str] = Counter()  # services by reason, over all ticks: a metric

    def evaluation_of(self, name: str) -> ServiceEvaluation | None:
        """Return the service's evaluation from this plane's last tick, or None."""
        with self._lock:
            snapshot, blocked = self._rows.told, self._why
        evaluation = None if snapshot is None else snapshot.of(name)
        return (
            evaluation
            if evaluation is None or not blocked
            else msgspec.structs.replace(evaluation, code="not_ready", reason=blocked)
        )

    @property
    def retry_at(self) -> Micros | None:
        """When a tick could continue growth that a rate limit held back, or None."""
        return self._movers.retry_at

    def run(self, fence: LeaseFence) -> AutoscaleEvaluation:
        """One tick under the autoscaler's lease.  Raises Fenced, StoreUnavailable."""
        self.ticks += 1
        self.sleeping, self.surges = {}, {}
        envelopes = self._health.envelopes()
        if self.paused or (blocked := envelopes.autoscaling_blocked()):
            reason = "this plane is stopping" if self.paused else blocked
            return self._not_ready(envelopes.whole.generated_at, reason, plain(envelopes.whole), fence)
        files = self._configuration.current()
        effective, rollouts, watched = self._store.read(
            lambda tx: (effective_configuration(tx, files), *releases_in_progress(tx))
        )
        self._reset_after_takeover(fence)
        self._compile(files.fleet, effective.fleet, covered_by(fence))
        self._writer.expire(fence, max_age_s=self._max_age_s)  # even if no service is autoscaled now
        if not len(self._table):
            self._health.no_signals()
            self._idle.end_tick(lambda name: not covered_by(fence)(name))
            for alerts in (self._shortfalls, self._lost_signals):
                alerts.resolve_all(fence)
            return self._keep(AutoscaleEvaluation(at=envelopes.whole.generated_at), fence)
        services = {
            name: service for name in self._table.names if (service := effective.fleet.services.get(name)) is not None
        }
        observation = self._observations.observe(list(services.values()))
        seen = {
            name: observed
            for name, observed in observation.seen.items()
            if not trouble(envelopes.of(services[name].substrate))
        }
        self._reset_scaled_streaks(observation.at)
        readings = self._signals(observation.at)
        inputs = collect_inputs(
            self._table,
            self._pairs,
            services,
            seen,
            readings,
            self._declared,
            rollouts,
            self._memory,
            observation.at,
            watched,
            self._fallbacks,
            self._means,
        )
        self._begin_windows(inputs, observation.at)
        verdicts = evaluate(self._table, inputs.columns, self._memory, observation.at)
        inputs.explain(self._table, verdicts)
        self.shadowing.note(self._table, services, inputs.columns, verdicts, observation.at, fence)
        self._missing.note(self._table, services, inputs.columns, observation.at, fence)
        self._questions.review(self._table, inputs.columns, verdicts, observation.at, fence)
        movers, results, waiting = self._put(services, observation, inputs, verdicts, fence)
        self._mark_busy_services(inputs, verdicts, fence)
        snapshot = TickSnapshot(self._table, inputs, verdicts, results, self._movers.cooling, waiting, observation.at)
        self.sleeping = thresholds.at_zero(self._table, self._pairs, inputs.columns, verdicts)
        self.surges = thresholds.of_surges(self._table, self._pairs, inputs.columns, verdicts)
        self._retry_deferred_scale_ups(snapshot)
        self._shortfalls.note(snapshot, inputs.columns, services, fence)
        self._lost_signals.note(snapshot, inputs, services, fence)
        return self._keep(self._report_tick(snapshot, movers, fence), fence)

    def _mark_busy_services(self, inputs: TickInputs, verdicts: Verdicts, fence: LeaseFence) -> None:
        """Keep reporting services that wait for work in progress as busy on ticks without a new sample."""
        self._idle.end_tick(partial(self._may_shrink, verdicts, covered_by(fence)))
        for name, reason in self._idle.reasons.items():
            if (row := self._table.index.get(name)) is not None and verdicts.reason[row] == Reason.NO_NEWS:
                verdicts.reason[row], inputs.skipped[row] = Reason.BUSY, reason

    def _may_shrink(self, verdicts: Verdicts, covered: Callable[[str], bool], name: str) -> bool:
        """Whether the load still calls for fewer replicas, as far as this plane knows."""
        row = self._table.index.get(name)
        return not covered(name) if row is None else verdicts.reason[row] in _STILL_SHRINKING

    def _retry_deferred_scale_ups(self, snapshot: TickSnapshot) -> None:
        """Schedule an early tick for scale-ups that this tick's budget or another action has delayed."""
        table, held = self._table, (name for name, put in snapshot.puts.items() if put.answer in _TRY_AGAIN)
        rows = [table.index[name] for name in (*snapshot.wanting, *held)]
        if ((table.poll_s[rows] > 0) & (snapshot.verdicts.reason[rows] == Reason.SCALE_UP)).any():
            self._movers.retry_after(RETRY_S, snapshot.at)

    def _reset_after_takeover(self, fence: LeaseFence) -> None:
        """Discard tracking state if the shards changed, or if another plane has held the lease and consumed samples.

        A token that is higher by exactly one means that we reacquired our own expired lease.
        """
        if fence.shard != self._shard or fence.token > self._token + 1:
            self._fleet, self._since, self._table = None, 0, compile_blocks([])
            self._rows.told = None
            self.shadowing.forget()
            self._missing.forget()
            self._shortfalls.forget()
            self._lost_signals.forget()
        self._shard, self._token = fence.shard, fence.token

    def _begin_windows(self, inputs: TickInputs, now: Micros) -> None:
        """Seed empty stabilization windows with the current count, as HPA does.

        After a restart, or after failed or not-ready ticks, a window may then keep a count longer but never shorter.
        """
        (number, at), self._evaluated = self._evaluated, (self.ticks, now)
        if self.ticks > number + 1:
            windows = self._table.window_us
            self._unbegun.update(int(row) for row in self._memory.windowed if now - at >= min(windows[row], BLIND_US))
        status, current = inputs.columns.status, inputs.columns.current
        seen = {row: int(current[row]) for row in self._unbegun if status[row] != Words.UNOBSERVED}
        if seen:
            self._memory.put_earlier([(now, seen)])
            self._unbegun -= seen.keys()

    def _compile(self, fleet: Fleet, effective: Fleet, covered: Callable[[str], bool]) -> None:
        """Compile the table for this configuration, carrying state over by service name."""
        awake = {
            name for name, each in effective.services.items() if each.scaling and could_not_wake(each, self._declared)
        }
        same_blocks = (effective.handovers, effective.minimums, awake) == (self._handovers, self._minimums, self._awake)
        if (fleet is self._fleet and same_blocks) or fleet.error:
            return
        self._handovers, self._minimums, self._awake = effective.handovers, effective.minimums, awake
        chosen = [
            (name, msgspec.structs.replace(service.scaling, min=1) if name in awake else service.scaling)
            for name, service in sorted(effective.services.items())
            if service.scaling is not None and covered(name)
        ]
        table = compile_blocks(chosen)
        memory = new_memory(table)
        pairs = tuple(
            Pair(service=table.names[int(row)], signal=signal)
            for row, signal in zip(table.pair_row, table.pair_signal, strict=True)
        )
        if self._fleet is None:
            self._rows.load(table, memory, covered)
        else:
            places = {pair: number for number, pair in enumerate(pairs)}
            rows = {row: table.index[name] for row, name in enumerate(self._table.names) if name in table.index}
            moved = {number: places[pair] for number, pair in enumerate(self._pairs) if pair in places}
            memory.carry_over(self._memory, rows, moved, self._since)
        windowed = {table.names[int(row)] for row in memory.windowed}
        if self._fleet is not None:  # keep windows that were carried over
            seeded = {self._table.names[int(row)] for row in self._memory.windowed if int(row) not in self._unbegun}
            windowed -= seeded
        self._unbegun = {table.index[name] for name in windowed}
        self._rows.forget_others(table.names)
        self._means.keep_only(set(pairs))
        self._fleet, self._table, self._pairs, self._memory = fleet, table, pairs, memory

    def _reset_scaled_streaks(self, now: Micros) -> None:
        """Reset the streaks of services that were scaled since the last tick, by any requester."""
        since = self._since
        self._since = now
        if since == 0:
            return
        done = self._store.read(lambda tx: _scaled_since(tx, since))
        rows = {row: at for name, at in done.items() if (row := self._table.index.get(name)) is not None}
        self._memory.consume({row: self._table.pairs_of(row) for row in rows})
        for row, at in rows.items():
            self._memory.changed_at[row] = max(at, int(self._memory.changed_at[row]))

    def _signals(self, now: Micros) -> Mapping[Pair, Reading]:
        """Read all signals in one batch. If the provider fails, every pair gets a NoSample with the reason."""
        try:
            readings = self.provider.signal_values(self._pairs, now)
        except FleetError as error:
            self._health.signals(now, str(error), error_class=type(error).__name__)
            return self._failed_readings(str(error))
        except Exception as error:  # a third-party provider must not end the tick
            log.exception("signal provider failed", provider=self.provider.name)
            self._health.signals(now, f"{type(error).__name__}: {error}", error_class=type(error).__name__)
            return self._failed_readings(f"{type(error).__name__}: {error}"[:300])
        self._health.signals(now, _failed_sources(readings.values()))
        return readings

    def _failed_readings(self, why: str) -> Mapping[Pair, Reading]:
        return {
            pair: NoSample(
                service=pair.service,
                signal=pair.signal,
                fault=SampleFault.SOURCE_FAILED,
                reason=why,
                source=self.provider.name,
            )
            for pair in self._pairs
        }

    def _put(
        self,
        services: Mapping[str, Service],
        observation: Observation,
        inputs: TickInputs,
        verdicts: Verdicts,
        fence: LeaseFence,
    ) -> tuple[dict[str, ScaleCandidate], dict[str, WriteResult], set[str]]:
        """Write intents in round-robin order, up to the tick's budget. Also return the deferred services.

        Cooldowns and revisions are read batch by batch, which bounds the cost when the whole fleet scales.
        """
        table, names = self._table, self._table.names
        rows = self._movers.ours(table, services, inputs, verdicts)
        rows.sort(key=lambda row: (names[row] <= self._after, names[row]))
        movers: dict[str, ScaleCandidate] = {}
        results: dict[str, WriteResult] = {}
        left, number = self._actions_max, 0
        limit = max(CHUNK * CHUNKS_MAX, left)  # allow a raised budget to be used in full
        while left > 0 and number < len(rows) and len(results) < limit:
            size = min(max(CHUNK, left), LIST_MAX)
            chunk, number = rows[number : number + size], number + size
            found = self._movers.find(table, services, observation, inputs, verdicts, chunk)
            movers |= found
            proposals = self._movers.proposals(list(found.values()), observation)
            for put in self._writer.put(proposals, fence=fence, most=left):
                results[put.service] = put
                if put.answer is not WriteStatus.DEFERRED:  # any other result counts as its turn
                    self._after = put.service
                left -= put.answer in (WriteStatus.ACCEPTED, WriteStatus.PROPOSED)
        waiting = {*movers, *(names[row] for row in rows[number:])} - results.keys()
        return movers, results, waiting

    def _report_tick(
        self, snapshot: TickSnapshot, movers: Mapping[str, ScaleCandidate], fence: LeaseFence
    ) -> AutoscaleEvaluation:
        verdicts, puts, waiting = snapshot.verdicts, snapshot.puts, snapshot.wanting
        with self._lock:
            self._why = ""
        self._rows.note(snapshot, verdicts, fence)
        reasons = self._rows.counted(snapshot, verdicts)
        self.counts.update(reasons)
        acted = (WriteStatus.ACCEPTED, WriteStatus.PROPOSED, WriteStatus.DENIED, WriteStatus.STALE)
        unqueried = int((verdicts.reason == Reason.NOT_ASKED).sum())
        idle = ("prevented", Reason.NO_NEWS.code)
        skipped = sum(number for code, number in reasons.items() if code.startswith("skip_") or code in idle)
        return AutoscaleEvaluation(
            at=snapshot.at,
            services=len(self._table),
            evaluated=len(self._table) - skipped - unqueried,
            skipped=skipped,
            not_asked=unqueried,
            reasons=reasons,
            verdicts=tuple(
                AutoscaleVerdict(
                    service=name,
                    answer=put.answer.value,
                    reason=put.reason,
                    current=movers[name].current,
                    desired=movers[name].desired,
                    intent="" if put.row is None else put.row.id,
                    decision="" if put.decision is None else put.decision.id,
                    approval="" if put.approval is None else put.approval.id,
                )
                for name, put in puts.items()
                if put.answer in acted
            ),
            deferred=len(waiting) + sum(result.answer is WriteStatus.DEFERRED for result in puts.values()),
        )

    def _not_ready(
        self, at: Micros, why: str, evidence: Mapping[str, object], fence: LeaseFence
    ) -> AutoscaleEvaluation:
        """Record a tick that evaluated nothing, with the reason that every service will show."""
        with self._lock:
            self._why = why
        return self._keep(AutoscaleEvaluation(at=at, status="not_ready", evidence=evidence, problems=(why,)), fence)

    def _keep(self, report: AutoscaleEvaluation, fence: LeaseFence) -> AutoscaleEvaluation:
        """Store the report, unless it is quiet and the status is unchanged."""
        self.last = report
        if report.quiet and report.status == self._status:
            return report
        if report.status == self._status == "not_ready":
            return report
        self._status = report.status

        def run(tx: Tx) -> None:
            tx.leases.check(fence)
            keep_report(tx, "autoscale", report)

        self._store.transact("autoscale_report", run)
        log.info("tick", status=report.status, verdicts=len(report.verdicts), deferred=report.deferred)
        return report


def _failed_sources(readings: Collection[Reading]) -> str:
    """Describe the sources that failed without returning any sample, or return ""."""
    failed = {
        reading.source: reading.reason
        for reading in readings
        if isinstance(reading, NoSample) and reading.fault in OF_THE_SOURCE
    }
    answered = {reading.source for reading in readings if isinstance(reading, Sample)} if failed else set()
    return "; ".join(f"{source}: {reason}" for source, reason in failed.items() if source not in answered)[:300]


def _scaled_since(tx: Tx, since: Micros) -> dict[str, Micros]:
    """Return the latest scale time of every service scaled since `since`."""
    found: dict[str, Micros] = {}
    page = Page(kind="scale_service", since=since, limit=500)
    while done := tx.executions.list(page):
        for execution in done:  # newest first
            if execution.ok and not execution.dry_run:
                found.setdefault(execution.target, execution.at)
        if len(done) < page.limit:
            break
        page = msgspec.structs.replace(page, before=done[-1].seq)
    return found
