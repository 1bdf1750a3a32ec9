"""The executor: the only caller of actuators.

For each `prepared` record it observes the target, fences (commit 1), calls the actuator once and records the outcome
(commit 2). No transaction is open during the call. It never decides, repeats a call or treats an unknown outcome as a
failure. A record whose call certainly did not begin is fenced again. Recovery handles interruptions after commit 1.

Each record has its own thread from observation to commit 2. Commits that are due at the same time share a transaction,
so a slow observation or call delays only its own record. After commit 1, a rollout is left to the rollout controller.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from threading import Event, Lock

import msgspec
import structlog

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.preconditions import (
    IntentLimits,
)
from fleetwarden.controllers.execution.batching import ROW_WAIT_S, Batcher, Wait
from fleetwarden.controllers.execution.preflight import (
    CallPlan,
    Candidate,
    Preflight,
    PreflightResult,
    commit_one,
    needs_exclusive,
)
from fleetwarden.controllers.execution.rollouts import RolloutController
from fleetwarden.controllers.execution.settlement import end_record, outbox_end, unfence
from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.domain.actions import ActionRequest, Kind, LeaseFence, OutboxRecord, Outcome
from fleetwarden.domain.errors import Conflict, Fenced, FleetError, NotCalled, OutcomeUnknown, Retryable
from fleetwarden.domain.fleet import Fleet, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.reconciliation.dependencies import dependencies_of
from fleetwarden.domain.reconciliation.priority import is_urgent
from fleetwarden.domain.releases.versions import ROLLOUTS, SNAPSHOT
from fleetwarden.domain.rollouts.steps import is_rolling
from fleetwarden.ports.actuation import ActuationCall, FleetActuator
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
CADENCE = "action_executor"
SHARD = "0"
COMMIT_TWO_TRIES = 5
PAGE_MAX = 500
WAIT_S = 1.0  # retry delay for a record that could not start
NOT_BEGUN_AGAIN_S = 5.0  # once its call has failed to begin twice: each attempt adds to the ledger

Runner = Callable[[Callable[[], None]], None]


class ExecutorLimits(msgspec.Struct, frozen=True, kw_only=True):
    """Executor limits.

    `fence_gap_max_s` is the start window after commit 1 was sent. `lease_ttl_s` is the lease's lifetime without
    renewal. `watch_window_s` is the duration of the watch after an action. `parallel_max` limits concurrent calls.
    """

    fence_gap_max_s: float = 2.0
    lease_ttl_s: float = 15.0
    watch_window_s: float = 300.0
    parallel_max: int = 8
    converge_s: float = 600.0  # deadline for verifying an executed intent
    intents: IntentLimits = IntentLimits()


class Executor:
    """Executes prepared records through `runner`, which is a thread pool, or inline in a simulation.

    It takes only records of `host` or of no host ("" takes all), and of those only the ones that `accepts` passes.
    `workers` is the number of concurrent calls, which may be changed at any time. `wait` blocks a thread while another
    one commits for it; a simulation passes its clock's.
    """

    def __init__(
        self,
        clock: Clock,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        actuators: Mapping[str, FleetActuator],
        dry_run: FleetActuator,
        wakes: Wakeups,
        runner: Runner,
        *,
        unready: Callable[[str], str | None],
        holder: str,
        limits: ExecutorLimits,
        host: str = "",
        capturing: CaptureCollector | None = None,
        accepts: Callable[[OutboxRecord], bool] = lambda _: True,
        wait: Wait = Event.wait,
        rollouts: RolloutController | None = None,
    ) -> None:
        self._rollouts = rollouts
        self._clock = clock
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._actuators = dict(actuators)
        self._dry_run = dry_run
        self._wakes = wakes
        self._runner = runner
        self._unready = unready
        self._capturing = capturing or CaptureCollector({})
        self._holder = holder
        self._host = host
        self.only_stops = False  # set during `down --services`, since another plane may still request starts
        self._limits = limits
        self._accepts = accepts
        self.workers = limits.parallel_max
        self._fencing = Batcher(store, "commit_1", self._fence, wait)
        self._settling = Batcher(store, "commit_2", self._settle, wait)
        self._lock = Lock()
        self._busy: set[int] = set()
        self._not_before: dict[int, float] = {}  # monotonic retry time of each deferred record
        self._urgent: dict[int, str] = {}  # the targets of urgent records in the backlog, up to `_scanned_to`
        self._scanned_to = 0
        self._backlog = False  # the last pass had more records than free slots
        self._changed: set[str] = set()  # targets of successful actions that are not queued for the reconciler yet
        self._lost_token = 0  # the newest token under which a write was refused

    def executing(self) -> frozenset[int]:
        """Return the records that this plane is executing now."""
        with self._lock:
            busy = frozenset(self._busy)
        return busy if self._rollouts is None else busy | self._rollouts.executing()

    def refusal(self, request: ActionRequest, service: Service) -> str | None:
        """Return why no actuator here could ever execute the request, or None. Checked before proposing."""
        actuator = self._actuators.get(service.substrate)
        if isinstance(request.params.get("replica"), str) and not service.capabilities.replica_restart:
            return f"bad_params: replicas of {service.name} are addressed by index, such as replica=0"
        if SNAPSHOT in request.params and not (service.capabilities.stepped and service.capabilities.adopts):
            return "bad_params: snapshots are for containers and Compose services"
        if request.dry_run or actuator is None:
            return None
        if request.kind not in actuator.kinds:
            return f"{request.kind} is not served on {service.substrate or 'this substrate'}"
        if service.rollout.pause_s and is_rolling(request) and not self._is_stepped(request, service):
            return (
                "unsupported: an injected actuator gets one call, so it cannot pause; remove rollout steps and pause_s"
            )
        return actuator.refusal(request, service)

    def _is_stepped(self, request: ActionRequest, service: Service) -> bool:
        served = self._rollouts is not None and self._rollouts.serves(service)
        return served and is_rolling(request) and not request.dry_run

    def run_prepared(self, fence: LeaseFence) -> int:
        """Dispatch prepared records to the runner, repairs first and otherwise oldest first, and return the count.

        A record that could not start is retried after a second, so it neither spins nor starves others. Raises Fenced
        if a thread found that this lease was lost.
        """
        if fence.token <= self._lost_token:
            raise Fenced(f"the {fence.cadence} lease was taken over")
        now = self._clock.monotonic()
        with self._lock:
            self._not_before = {seq: at for seq, at in self._not_before.items() if at > now}
            taken = self._busy | self._not_before.keys()
        ready, rolling = self._store.read(lambda tx: (self._next(tx, taken), self._rolling(tx)))
        chosen = []
        with self._lock:
            for record in ready:
                full = len(self._busy) >= self.workers
                if not full and record.seq not in self._busy and record.seq not in self._not_before:
                    self._busy.add(record.seq)
                    chosen.append(record)
            self._backlog = len(chosen) < len(ready)
        self._requeue(())
        fleet = None
        if len(chosen) > 1:
            with suppress(Exception):  # each thread then reads for itself, and reports its own error
                fleet = self._effective_fleet(chosen)
        for record in chosen:
            self._runner(partial(self._guarded, record, fence, fleet))
        if self._rollouts is not None:
            self._rollouts.run(rolling, fence)
        return len(chosen)

    def _rolling(self, tx: Tx) -> list[OutboxRecord]:
        records = () if self._rollouts is None else tx.outbox.rollouts()
        return [each for each in records if self._is_own(each)]

    def _next(self, tx: Tx, taken: set[int]) -> list[OutboxRecord]:
        """Return records not in `taken`, in the order in which they get a slot."""
        oldest = self._oldest(tx, taken)
        if len(oldest) <= self.workers:  # these are all
            self._urgent, self._scanned_to = {}, 0
            return sorted(oldest, key=lambda record: not is_urgent(record.request))
        if all(is_urgent(record.request) for record in oldest):
            return oldest
        records = (*islice(self._urgent_records(tx, taken), self.workers), *oldest)
        return list({record.seq: record for record in records}.values())

    def _urgent_records(self, tx: Tx, taken: set[int]) -> Iterator[OutboxRecord]:
        """Yield the urgent records of a backlog, which is scanned only once.

        A record that is committed after a newer one was scanned keeps its place by age.
        """
        while page := tx.outbox.prepared(self._host, after=self._scanned_to, limit=PAGE_MAX):
            self._urgent |= {record.seq: record.request.target for record in page if is_urgent(record.request)}
            self._scanned_to = page[-1].seq
        for seq in sorted(self._urgent.keys() - taken):
            record = tx.outbox.open_of(self._urgent[seq])
            if record is None or (record.seq, record.state) != (seq, OutboxState.PREPARED):
                del self._urgent[seq]
            elif self._may_start(record):
                yield record

    def _is_own(self, record: OutboxRecord) -> bool:
        return (not self._host or record.host in ("", self._host)) and self._accepts(record)

    def _may_start(self, record: OutboxRecord) -> bool:
        return (record.request.kind == Kind.STOP or not self.only_stops) and self._is_own(record)

    def _oldest(self, tx: Tx, taken: set[int]) -> list[OutboxRecord]:
        """Return the oldest records not in `taken`, up to one more than the number of slots."""
        ready: list[OutboxRecord] = []
        after, limit = 0, self.workers + 1 + len(taken)
        while True:
            page = tx.outbox.prepared(self._host, after=after, limit=limit)
            ready += [record for record in page if record.seq not in taken and self._may_start(record)]
            if len(page) < limit or len(ready) > self.workers:
                return ready
            after, limit = page[-1].seq, min(2 * limit, max(limit, PAGE_MAX))

    def _requeue(self, changed: Sequence[str]) -> None:
        """Queue changed services for the reconciler once the backlog is gone, so that it cannot outpace the workers."""
        with self._lock:
            self._changed.update(changed)
            due = () if self._backlog else sorted(self._changed)
            self._changed.difference_update(due)
        self._wakes.reconcile(*due)

    def _guarded(self, record: OutboxRecord, fence: LeaseFence, fleet: Fleet | None) -> None:
        """Execute a record, isolating its errors from other records."""
        wait_s = WAIT_S
        try:
            result = self.execute(record, fence, fleet).result
            if result is PreflightResult.NOT_BEGUN:
                wait_s = NOT_BEGUN_AGAIN_S if record.note else WAIT_S
            elif result is not PreflightResult.WAITS:
                wait_s = 0.0
        except Fenced as error:
            self._lost_token = max(self._lost_token, fence.token)
            log.warning("lease lost", action=record.id, error=str(error))
        except FleetError as error:
            log.error("action stopped", action=record.id, error=str(error))
        except Exception:  # adapter error before commit 1: the record is retried until it expires
            log.exception("action stopped", action=record.id)
        finally:
            self._release_slots([record.seq], wait_s=wait_s)

    def _release_slots(self, seqs: Sequence[int], *, wait_s: float = 0.0) -> None:
        """Free the records' slots, unless that was done already."""
        with self._lock:
            was_full = len(self._busy) >= self.workers and not self._busy.isdisjoint(seqs)
            self._busy.difference_update(seqs)
            if wait_s:
                self._not_before.update(dict.fromkeys(seqs, self._clock.monotonic() + wait_s))
        if was_full:  # other records may be waiting for a slot
            self._wakes.wake(CADENCE)

    def execute(self, record: OutboxRecord, fence: LeaseFence, fleet: Fleet | None = None) -> Preflight:
        """Execute one record, from the final observation to commit 2.

        `fleet` is a recent read of the desired state. Commit 1 defers the record if its target has changed since.
        """
        if fleet is None:
            fleet = self._effective_fleet([record])
        service = fleet.services.get(record.request.target)
        actuator = self._actuator(record, service)
        plan = self._plan_call(record, service, actuator)
        dependencies = {} if service is None else self._observe_dependencies(service, fleet.services)
        observed = None if service is None else self._observations.observe_one(service)
        captured = self._capturing.before(record, service)
        if service is not None and observed is not None:  # last, since work may begin at any moment
            observed = self._observations.busy.before_action(record.request, service, observed)
        candidate = Candidate(
            record=record,
            service=service,
            plan=plan,
            dependencies=dependencies,
            observed=observed,
            captured=captured,
            inputs=PolicyInputs(self._configuration),  # the FREEZE file is looked for again right before the call
            sent=self._clock.monotonic(),
        )
        checked = None if needs_exclusive(record, fleet) else self._fencing.commit(fence, candidate)
        if checked is None or checked.result is PreflightResult.EXCLUSIVE:
            [checked] = self._store.transact("commit_1", lambda tx: self._fence(tx, fence, [candidate], exclusive=True))
        if checked.result is not PreflightResult.RUNNING:
            log.info("action not started", action=record.id, result=checked.result.value, reason=checked.reason)
            return checked
        assert checked.record is not None
        assert service is not None
        if self._rollouts is not None and candidate.plan.stepped:
            self._rollouts.dispatch(record, fence)
            return checked
        outcome = self._call(checked.record, service, candidate.observed, actuator, candidate.sent, candidate.plan)
        self._commit_two(checked.record, fence, outcome)
        if isinstance(outcome, NotCalled):
            return Preflight(result=PreflightResult.NOT_BEGUN, reason=str(outcome), record=record)
        return checked

    def _effective_fleet(self, records: Sequence[OutboxRecord]) -> Fleet:
        targets = [record.request.target for record in records]
        return self._store.read(lambda tx: effective_configuration(tx, self._configuration.current(), targets)).fleet

    def _fence(
        self, tx: Tx, fence: LeaseFence, candidates: Sequence[Candidate], *, exclusive: bool = False
    ) -> Sequence[Preflight]:
        limits = self._limits.intents
        return commit_one(tx, candidates, fence=fence, limits=limits, exclusive=exclusive, too_late=self._too_late)

    def _too_late(self, candidate: Candidate, fenced: Sequence[Candidate]) -> str | None:
        """Return why to defer a record: once fenced, it would miss its start window or endanger that of another."""
        now, window_s = self._clock.monotonic(), self._limits.fence_gap_max_s
        if now - candidate.sent >= window_s:
            return "the store was busy for the whole start window"
        if any(now - other.sent >= window_s / 2 for other in fenced):
            return "its batch has used half of the start window"
        return None

    def _observe_dependencies(self, service: Service, fleet: Mapping[str, Service]) -> Mapping[str, ObservedService]:
        """Observe the service's dependencies. This runs first so that the target's observation is fresher."""
        needed = dependencies_of(service, fleet)
        return self._observations.observe(needed).seen if needed else {}

    def _actuator(self, record: OutboxRecord, service: Service | None) -> FleetActuator:
        if record.request.dry_run or service is None:
            return self._dry_run
        return self._actuators.get(service.substrate, self._dry_run)

    def _plan_call(self, record: OutboxRecord, service: Service | None, actuator: FleetActuator) -> CallPlan:
        request = record.request
        if service is None:
            return CallPlan(gap_us=0, deadline_us=0, lateness_us=0, final_if_acknowledged=True)
        refusal = actuator.refusal(request, service)
        if request.kind not in actuator.kinds:
            refusal = f"{request.kind} is not served on {service.substrate or 'this substrate'}"
        if actuator.simulates and not request.dry_run:
            refusal = f"no actuator is enabled for {service.substrate or 'this substrate'} in this plane"
        stepped = self._is_stepped(request, service)
        return CallPlan(
            gap_us=int(self._limits.fence_gap_max_s * SECOND),
            deadline_us=0 if stepped else int(actuator.deadline_s(request, service) * SECOND),
            stepped=stepped,
            lateness_us=None if actuator.lateness_s is None else int(actuator.lateness_s * SECOND),
            final_if_acknowledged=actuator.acknowledged_is_final,
            lease_us=int(self._limits.lease_ttl_s * SECOND),
            refusal=refusal,
            unready=self._unready(service.substrate),
        )

    def _call(
        self,
        record: OutboxRecord,
        service: Service,
        observed: ObservedService | None,
        actuator: FleetActuator,
        sent: float,
        plan: CallPlan,
    ) -> Outcome | NotCalled:
        gap = self._clock.monotonic() - sent
        if gap >= self._limits.fence_gap_max_s:
            return NotCalled(f"{gap:.1f} s passed since the fence, {self._limits.fence_gap_max_s} s are allowed")
        frozen = self._configuration.freeze_file()
        if frozen and not record.request.break_glass:
            return NotCalled(f"a FREEZE file appeared: {frozen}")
        revision = record.request.revision
        if revision is not None and service.spec is None and service.version and record.request.kind not in ROLLOUTS:
            service = msgspec.structs.replace(service, version=revision.version)  # all that an injected actuator reads
        call = ActuationCall(
            key=record.key,
            request=record.request,
            service=service,
            observed=observed,
            deadline=self._clock.monotonic() + plan.deadline_us / SECOND,
        )
        try:
            return actuator.actuate(call)
        except NotCalled as error:
            return error
        except Exception as error:  # whatever it was, the effect may have happened
            log.exception("outcome unknown", action=record.id)
            detail = f"{type(error).__name__}: {error}"
            return Outcome(ok=False, unknown_outcome=True, code="exception", detail=detail[:2000])

    def _commit_two(self, record: OutboxRecord, fence: LeaseFence, outcome: Outcome | NotCalled) -> None:
        """Write the outcome.  If it cannot be written the record stays running, and the recovery marks it."""
        for attempt in range(1, COMMIT_TWO_TRIES + 1):
            try:
                self._settling.commit(fence, (record, outcome))
            except OutcomeUnknown:
                if self._store.read(lambda tx: tx.outbox.get(record.seq)).state is not OutboxState.RUNNING:
                    return
            except Retryable:
                if attempt == COMMIT_TWO_TRIES:
                    raise
            except Conflict as error:
                log.warning("outcome arrived late", action=record.id, error=str(error))
                return
            else:
                return
            self._clock.wait(self._wakes.event("never"), 0.05 * 2**attempt)

    def _settle(
        self, tx: Tx, fence: LeaseFence, calls: Sequence[tuple[OutboxRecord, Outcome | NotCalled]]
    ) -> Sequence[None]:
        tx.leases.check(fence)
        if len(calls) > 1:
            tx.limit_lock_waits(ROW_WAIT_S)
        configuration = self._configuration.current()
        for record, outcome in sorted(calls, key=lambda call: call[0].seq):
            if isinstance(outcome, NotCalled):
                unfence(tx, record, str(outcome))
                continue
            service = configuration.last_good_fleet.services.get(record.request.target)
            end_record(
                tx,
                record,
                outbox_end(outcome),
                outcome,
                watch_window_s=self._limits.watch_window_s,
                watch_scale_down=configuration.policy.options.watch_scale_down,
                sole_writer=service is not None and service.capabilities.sole_writer,
                converge_s=self._limits.converge_s,
            )
        ended = [(record, outcome) for record, outcome in calls if isinstance(outcome, Outcome)]
        tx.after_commit(partial(self._requeue, [record.request.target for record, outcome in ended if outcome.ok]))
        tx.after_commit(partial(self._release_slots, [record.seq for record, _ in ended]))  # one pass refills them all
        return [None] * len(calls)
