"""The rollout controller: drives deploys, rollbacks and rolling restarts one fenced step at a time.

Commit 1 stores the rollout with its record, which stays `running` to the end. Each step has two commits of its own.
Between steps the record is idle, so repairs and scale-ups of its service go ahead, and no thread waits for it. A step
that was interrupted is settled after its horizon, and the next one follows from what the substrate then shows.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from threading import Event, Lock

import structlog
from msgspec.structs import replace

from fleetwarden.controllers.admission.context import Lock as AdmissionLock
from fleetwarden.controllers.admission.context import PolicyContext, PolicyInputs
from fleetwarden.controllers.execution.database_policy import off_limits
from fleetwarden.controllers.execution.preflight import CallPlan, outlives_the_calls
from fleetwarden.controllers.execution.rollout_evidence import Evidence, RolloutEvidence
from fleetwarden.controllers.execution.rollout_policy import forbids_rollback, is_forbidden, under_policy
from fleetwarden.controllers.execution.settlement import end_rollout
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state import concerns, consents
from fleetwarden.controllers.state.application_reports import turn_of
from fleetwarden.controllers.state.application_turns import take_turns
from fleetwarden.controllers.state.snapshots import needed_snapshots, record_restore
from fleetwarden.domain.actions import Kind, LeaseFence, OutboxRecord, Outcome
from fleetwarden.domain.concerns import Topic
from fleetwarden.domain.errors import Fenced, FleetError, NotCalled, Retryable, StoreUnavailable
from fleetwarden.domain.failures import Halted
from fleetwarden.domain.fleet import DesiredState, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.reconciliation.planner import identity
from fleetwarden.domain.reconciliation.priority import is_urgent
from fleetwarden.domain.reconciliation.recovery import after_horizon, may_still_land
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.versions import SUPERSEDED
from fleetwarden.domain.rollout_state import Rollout, Stage
from fleetwarden.domain.rollout_waits import Wait, WaitReason, wait_for
from fleetwarden.domain.rollouts import settling, steps
from fleetwarden.domain.rollouts.decisions import halted
from fleetwarden.domain.rollouts.reservations import has_begun, occupying
from fleetwarden.domain.rollouts.stalls import stall_of
from fleetwarden.domain.rollouts.stranded import stranded_services
from fleetwarden.domain.rollouts.views import Situation, View
from fleetwarden.domain.rollouts.work import waits_for_work
from fleetwarden.ports.actuation import STEP_S, ActuationCall, Stepper
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
THREADS = 8  # for each priority, apart from the executor's
LINGER_S = 1.5  # how long after a step a substrate is polled, if it cannot wake the rollout
POLL_S = 0.05
_UNKNOWN = Outcome(ok=False, unknown_outcome=True, code="no_response", detail="its steps keep getting no response")


@dataclass(frozen=True, slots=True)
class _Turn:
    """The inputs to one decision of a rollout. `at` is the store's time before the view was read."""

    record: OutboxRecord
    service: Service
    at: Micros
    view: View
    evidence: Evidence
    inputs: PolicyInputs


class RolloutController:
    """Gives each running rollout its turns: view the replicas, decide, fence a step, perform it and settle it.

    The turns run through `runner`. Repairs and rollbacks use `urgent_runner`, if there is one, so that they do not
    queue behind releases. A rollout that has to wait normally gives up its thread until the next pass. With `patient`,
    as for passes by hand, it keeps the thread while it is in the middle of a replica, a job or a snapshot.
    """

    def __init__(
        self,
        clock: Clock,
        store: Store,
        configuration: ConfigurationSource,
        steppers: Mapping[str, Stepper],
        evidence: RolloutEvidence,
        wakes: Wakeups,
        runner: Callable[[Callable[[], None]], None],
        *,
        start_window_s: float = 2.0,
        watch_window_s: float = 300.0,
        patient: bool = False,
        urgent_runner: Callable[[Callable[[], None]], None] | None = None,
    ) -> None:
        self._clock = clock
        self._store = store
        self._configuration = configuration
        self._steppers = steppers
        self._evidence = evidence
        self._wakes = wakes
        self._runner = runner
        self._urgent_runner = urgent_runner
        self._watch_window_s = watch_window_s
        self._patient = patient
        self._plan = CallPlan(
            gap_us=int(start_window_s * SECOND),
            deadline_us=int(STEP_S * SECOND),
            lateness_us=int(steps.STEP_LATENESS_S * SECOND),
            final_if_acknowledged=True,
        )
        self._lock = Lock()
        self._busy: dict[int, bool] = {}  # the actions that have or await a thread, and whether each is urgent
        self._woken: set[int] = set()  # those of them that need another turn, since something has changed
        self._announced: set[int] = set()  # those whose substrates will wake them, as of their latest views
        self._known: set[int] = set()  # the actions of the last pass
        self._last_stored: dict[int, OutboxRecord] = {}  # of each running rollout, for when the store is lost
        self._closing = False

    def serves(self, service: Service) -> bool:
        """Whether this controller can roll the service out step by step."""
        return service.capabilities.stepped and service.substrate in self._steppers

    def executing(self) -> frozenset[int]:
        """Return the sequence numbers of the actions whose rollouts have a thread, or wait for one."""
        with self._lock:
            return frozenset(self._busy)

    def stopped_services(self) -> list[str]:
        """Describe the services that its rollouts have stopped for a snapshot. This does not use the store."""
        with self._lock:
            return stranded_services(self._last_stored.values())

    def _cache_if_running(self, record: OutboxRecord) -> None:
        with self._lock:
            if record.state is OutboxState.RUNNING:
                self._last_stored[record.seq] = record
            else:
                self._last_stored.pop(record.seq, None)

    def run(self, records: list[OutboxRecord], fence: LeaseFence) -> None:
        """Make one pass: dispatch each rollout. `records` must have all the rollouts that this plane drives."""
        self._known = {record.seq for record in records}
        self._evidence.keep(self._known)
        for stepper in self._steppers.values():
            stepper.keep({record.key for record in records})
        with self._lock:
            for seq in self._last_stored.keys() - self._known - self._busy.keys():
                del self._last_stored[seq]
            self._announced &= self._known | self._busy.keys()
        for record in records:
            self.dispatch(record, fence)

    def dispatch(self, record: OutboxRecord, fence: LeaseFence) -> None:
        """Hand the rollout to a thread that takes its turns, unless a thread already has it."""
        self._dispatch(record.seq, is_urgent(record.request), fence, wakes=False)

    def _wake(self, seq: int, urgent: bool, fence: LeaseFence) -> None:
        """Give the rollout a turn whose view is newer than this call."""
        if not self._closing:
            self._dispatch(seq, urgent, fence, wakes=True)

    def _dispatch(self, seq: int, urgent: bool, fence: LeaseFence, *, wakes: bool) -> None:
        with self._lock:
            if seq in self._busy:
                if wakes:
                    self._woken.add(seq)
                return
            self._busy[seq] = urgent
        runner = self._urgent_runner if urgent and self._urgent_runner else self._runner
        runner(partial(self._drive, seq, fence))

    def _has_backlog(self, seq: int) -> bool:
        """Whether other rollouts of the same priority wait for a thread."""
        with self._lock:
            urgent = self._busy[seq]
            of_same_priority = list(self._busy.values()).count(urgent)
            return of_same_priority > THREADS

    def wind_down(self, timeout_s: float) -> None:
        """Prepare for the plane's exit: begin no further replica, and leave the rest to the next plane.

        Wait up to `timeout_s` while a step is in flight, or a replica is out of service until its rollout goes on.
        """
        self._closing = True
        until = self._clock.monotonic() + timeout_s

        def own_actions() -> set[int]:
            return self._known | self.executing()

        def has_step_or_gap(tx: Tx) -> bool:
            own = (record.rollout for record in tx.outbox.rollouts() if record.seq in own_actions())
            return any(rollout and (rollout.step or steps.leaves_gap(rollout)) for rollout in own)

        while own_actions() and self._clock.monotonic() < until and self._store.read(has_step_or_gap):
            self._clock.wait(Event(), POLL_S)

    def _drive(self, seq: int, fence: LeaseFence) -> None:
        """Take one rollout's turns in this thread, until the rollout ends or its wait is left to the next pass."""
        try:
            stepped_at = self._clock.monotonic() - LINGER_S  # so that a wait without a step before it does not linger
            while (rollout := self._take_turn(seq, fence)) is not None:
                if rollout.wait is None:
                    stepped_at = self._clock.monotonic()
                    continue
                polls = seq not in self._announced and not self._has_backlog(seq)
                lingers = polls and self._clock.monotonic() - stepped_at < LINGER_S
                keeps_thread = (self._patient or lingers) and rollout.is_at_work and not self._closing
                if not keeps_thread or waits_for_work(rollout):
                    return
                self._clock.wait(Event(), POLL_S)
        except Fenced as error:
            log.warning("lease lost", action=seq, error=str(error))
        except FleetError as error:
            log.error("rollout stopped", action=seq, error=str(error))
        except Exception:  # it gets another turn in the next pass
            log.exception("rollout stopped", action=seq)
        finally:
            with self._lock:
                urgent, is_woken = self._busy.pop(seq), seq in self._woken
                self._woken.discard(seq)
            if is_woken:
                self._wake(seq, urgent, fence)

    def _take_turn(self, seq: int, fence: LeaseFence) -> Rollout | None:
        """Take one turn: view the replicas, decide, and perform the step if there is one.

        Return the rollout's new state, or None if the rollout has ended or can do nothing more in this pass.
        """
        inputs = PolicyInputs(self._configuration)

        def read(tx: Tx) -> tuple[OutboxRecord, Service | None, Micros, bool]:
            record = tx.outbox.get(seq)
            fleet = inputs.open(tx, [record.request.target]).configuration.last_good_fleet
            is_invalid = record.request.target in fleet.rejected or bool(fleet.error)
            return record, fleet.services.get(record.request.target), tx.now(), is_invalid

        record, service, at, entry_is_invalid = self._store.read(read)
        self._cache_if_running(record)
        if record.state is not OutboxState.RUNNING or record.rollout is None:
            return None
        if record.rollout.step is not None:  # an earlier turn has not learnt the outcome of its step
            return self._settle(record, fence, _UNKNOWN) if after_horizon(record, at) else None
        if service is None and entry_is_invalid:
            self._record_wait(record, fence, wait_for(WaitReason.HELD, "its entry in the registry is invalid"))
            return None
        if service is None or not self.serves(service) or _selects_other_workload(record, service):
            self._give_up(record, fence, service)
            return None
        self._woken.discard(seq)
        try:
            view = self._steppers[service.substrate].view(self._call(record, service, fence), record.rollout)
        except StoreUnavailable:
            raise
        except Retryable as error:
            self._record_wait(record, fence, wait_for(WaitReason.UNOBSERVED, str(error)[:300]))
            return None
        (self._announced.add if view.wakes else self._announced.discard)(seq)
        evidence = self._evidence.gather(record, service, view, at)
        view = replace(view, needs_volume=view.needs_volume or self._evidence.needs_volume(service))
        return self._act(_Turn(record, service, at, view, evidence, inputs), fence)

    def _act(self, turn: _Turn, fence: LeaseFence) -> Rollout | None:
        """Decide on what the turn has gathered, store the decision, and perform its step. Returns like `_take_turn`."""
        decided, is_unchanged = self._store.read(partial(self._preview, turn))
        if decided is None or is_unchanged:
            return decided
        fencing_began = self._clock.monotonic()
        stored = self._store.transact("step_fence", partial(self._fence, turn, fence))
        if stored is None:
            return None
        assert stored.rollout is not None
        self._cache_if_running(stored)
        if stored.idle:  # the decision was to wait
            return stored.rollout
        outcome = self._perform(stored, turn.service, fence, fencing_began)
        return self._settle(stored, fence, outcome)

    def _preview(self, turn: _Turn, tx: Tx) -> tuple[Rollout | None, bool]:
        """Decide without writing. Return the next state, and whether the rollout only goes on with its stored wait.

        Most turns only go on waiting, and so need no write transaction.
        """
        record = tx.outbox.get(turn.record.seq)
        decided = self._decide(turn.inputs.open(tx, [turn.service.name]), record, turn)
        is_unchanged = decided is not None and decided.wait is not None and decided == record.rollout
        return decided, is_unchanged

    def _decide(self, context: PolicyContext, record: OutboxRecord, turn: _Turn) -> Rollout | None:
        """Return the rollout's next state, with its step marked as fenced if it has one. This stores nothing.

        Return None if the turn's view is out of date: the rollout has moved on, or another action has intervened.
        """
        tx, name, stored = context.tx, turn.service.name, record.rollout
        assert stored is not None
        assert turn.record.rollout is not None
        if record.state is not OutboxState.RUNNING or stored.steps != turn.record.rollout.steps:
            return None
        last_called, last_ended = tx.outbox.last_called(name), tx.executions.latest_of_target(name)
        call_may_take_effect = last_called is not None and may_still_land(last_called, tx.now())
        ended_since_view = last_ended is not None and last_ended.at > turn.at
        if tx.outbox.open_of(name) is not None or call_may_take_effect or ended_since_view:
            return None
        if stored.stage is Stage.PULL and stored.halt is None:
            forbidden = off_limits(context, record.request, turn.view.companions)
            if forbidden != stored.off_limits:  # the view does not reflect that yet
                return replace(stored, off_limits=forbidden, wait=wait_for(WaitReason.DATABASE, "be examined"))
        before_policy = turn.evidence.judge(_excusing_restart(stored, record, last_called))
        application = turn_of(tx, record.request)
        rollout, held, unapproved = under_policy(context, record, before_policy, application)
        situation = Situation(
            now=tx.now(),
            block=turn.service.rollout,
            held=held,
            outage=turn.evidence.outage,
            occupied=_occupied(tx, record, turn),
            unapproved=unapproved,
            accepted=None if stored.replacing else consents.for_rollout(tx, record.request),
            needed=needed_snapshots(tx) if turn.view.data is not None and turn.view.data.stored else (),
            forbidden=bool(rollout.stopped and rollout.halt) and is_forbidden(context, record),
            revert_needs_approval=_revert_needs_approval(context, record, rollout, turn.evidence),
            application=application,
        )
        if self._closing and not rollout.replica:
            situation = replace(situation, held=held or "the plane is stopping")
        is_newly_halted = rollout.halt != before_policy.halt
        halt_keeps_new_copy = rollout.stopped and application.is_one_way
        if is_newly_halted and turn.service.desired is DesiredState.RUNNING and not halt_keeps_new_copy:
            # The halt would stop a new copy that may be migrating data, so the halt waits until that start is over.
            without_halt, step = steps.next_step(before_policy, turn.view, situation, turn.evidence.work)
            new_copy_is_starting = without_halt.replacement is not None and without_halt.replacement.protected
            if new_copy_is_starting and step is None:
                return without_halt
        decided, step = steps.next_step(rollout, turn.view, situation, turn.evidence.work)
        return decided if step is None else settling.fenced(decided, step, tx.now())

    def _fence(self, turn: _Turn, fence: LeaseFence, tx: Tx) -> OutboxRecord | None:
        """Decide again under the admission lock, and store the result: a fenced step, a wait or the rollout's end.

        Return the stored record. Return None if the rollout has ended, the lease has expired or the view is out of
        date.
        """
        context = turn.inputs.open(tx, [turn.service.name], lock=AdmissionLock.EXCLUSIVE)
        if not outlives_the_calls(tx, fence, [self._plan]):
            return None
        record = tx.outbox.get(turn.record.seq)
        rollout = self._decide(context, record, turn)
        if rollout is None:
            return None
        ends = rollout.step is None and rollout.wait is None
        changes_stage = record.rollout is not None and record.rollout.stage != rollout.stage
        responds = rollout.responds_again and not (record.rollout is not None and record.rollout.responds_again)
        if record.request.application and (ends or changes_stage or responds):
            tx.after_commit(self._wakes.waker("action_executor"))  # for the turn of the next member
        if rollout.step is not None:
            horizon_at = tx.now() + self._plan.gap_us + self._plan.deadline_us + (self._plan.lateness_us or 0)
            stored = tx.outbox.roll(replace(record, rollout=rollout, idle=False, fence=fence, horizon_at=horizon_at))
            record_restore(tx, stored)
        elif ends:
            stored = None
            end_rollout(tx, record, rollout, turn.service, self._watch_window_s, turn.view.caveat)
            tx.after_commit(self._wakes.reconciler(turn.service.name))
        else:
            stored = tx.outbox.roll(replace(record, rollout=rollout))
        _report_stall(tx, record, stored)
        # A restore may now need the others, and a member whose deploy has ended may have to follow one.
        may_call_back = ends if record.request.kind == Kind.DEPLOY else changes_stage and not ends
        if may_call_back and (application := application_of(record.request)) is not None:
            take_turns(tx, application.id)
        return stored

    def _call(self, record: OutboxRecord, service: Service, fence: LeaseFence) -> ActuationCall:
        return ActuationCall(
            key=record.key,
            request=record.request,
            service=service,
            observed=None,
            deadline=self._clock.monotonic() + STEP_S,
            wake=None if self._patient else partial(self._wake, record.seq, is_urgent(record.request), fence),
        )

    def _perform(
        self, record: OutboxRecord, service: Service, fence: LeaseFence, fencing_began: float
    ) -> Outcome | None:
        """Perform the fenced step, and return its outcome. Return None if the step did not begin."""
        assert record.rollout is not None
        missed_start_window = (self._clock.monotonic() - fencing_began) * SECOND >= self._plan.gap_us
        if missed_start_window:  # a step that began now could take effect after its stored horizon
            return None
        try:
            return self._steppers[service.substrate].perform(self._call(record, service, fence), record.rollout)
        except NotCalled as error:
            log.warning("step not started", action=record.id, error=str(error))
            return None
        except Exception as error:  # whatever it was, the effect may have happened
            log.exception("outcome of a step unknown", action=record.id)
            return replace(_UNKNOWN, code="exception", detail=f"{type(error).__name__}: {error}"[:600])

    def _settle(self, fenced: OutboxRecord, fence: LeaseFence, outcome: Outcome | None) -> Rollout | None:
        """Store the outcome of the fenced step, and return the rollout's new state.

        Return None if the step did not begin (`outcome` is None), or was settled elsewhere. Also return None for an
        unknown outcome while the step may still take effect: a later turn settles that step, after its horizon.
        """
        assert fenced.rollout is not None
        step_number = fenced.rollout.steps

        def run(tx: Tx) -> Rollout | None:
            tx.leases.check(fence)
            record = tx.outbox.get(fenced.seq)
            rollout = record.rollout
            if record.state is not OutboxState.RUNNING or rollout is None:
                return None
            is_settled_already = rollout.steps != step_number or not rollout.step
            if is_settled_already:
                return None
            if outcome is not None and outcome.unknown_outcome and not after_horizon(record, tx.now()):
                return None
            rollout = settling.settled(rollout, outcome, tx.now())
            tx.outbox.roll(replace(record, rollout=rollout, idle=True))
            if not rollout.replica:  # a repair may have found the target busy
                tx.after_commit(self._wakes.reconciler(record.request.target))
            return None if outcome is None else rollout

        return self._store.transact("step_settle", run)

    def _record_wait(self, record: OutboxRecord, fence: LeaseFence, wait: Wait) -> None:
        """Store why this turn cannot decide. A stall or a timed pause is not overwritten: nothing has ended it."""

        def takes_new_wait(rollout: Rollout) -> bool:
            return rollout.wait != wait and not rollout.needs_person and rollout.until is None

        def run(tx: Tx) -> None:
            tx.leases.check(fence)
            stored = tx.outbox.get(record.seq)
            if stored.state is OutboxState.RUNNING and stored.rollout is not None and takes_new_wait(stored.rollout):
                tx.outbox.roll(replace(stored, rollout=replace(stored.rollout, wait=wait)))

        if record.rollout is not None and takes_new_wait(record.rollout):  # spares the transaction in most turns
            self._store.transact("step_wait", run)

    def _give_up(self, record: OutboxRecord, fence: LeaseFence, service: Service | None) -> None:
        """End the rollout as superseded, without a further step, because this plane cannot act on its workload."""
        reason = Halted.NO_LONGER_MANAGED.of(service=record.request.target)

        def run(tx: Tx) -> None:
            tx.leases.check(fence)
            stored = tx.outbox.get(record.seq)
            if stored.state is OutboxState.RUNNING and stored.rollout is not None and stored.idle:
                end_rollout(tx, stored, halted(stored.rollout, SUPERSEDED, reason), service, self._watch_window_s)

        self._store.transact("step_give_up", run)


def _selects_other_workload(record: OutboxRecord, service: Service) -> bool:
    """Whether the service now names another substrate, endpoint or selector than when the action was requested.

    Other edits of the service do no harm, since the request names the revision to run.
    """
    requested, declared = record.request.identity, identity(service)
    same = all(declared.get(name) == requested[name] for name in ("endpoint", "selector") if name in requested)
    return not same or service.substrate != record.request.substrate


def _occupied(tx: Tx, record: OutboxRecord, turn: _Turn) -> str:
    """Describe the action for which the rollout has to wait, since one of the two stops the other's workload."""
    assert record.rollout is not None
    companions = record.rollout.reserved or turn.view.stopping
    if not turn.service.capabilities.adopts or (has_begun(record.rollout) and not companions):
        return ""
    other = occupying(record, companions, tx.outbox.in_state(OutboxState.RUNNING))
    return "" if other is None else f"waiting for {other.id} of {other.request.target}, which uses the same data"


def _excusing_restart(rollout: Rollout, record: OutboxRecord, last: OutboxRecord | None) -> Rollout:
    """Give the new replicas time to recover from a restart that a person has requested during the rollout.

    `record` is the rollout's own action, and `last` is the action that was last called on the service.
    """
    if last is None or last.seq <= record.seq:  # no action has followed the rollout's own
        return rollout
    if last.request.kind != Kind.RESTART or not last.request.is_manual:
        return rollout
    return replace(rollout, excused_at=max(rollout.excused_at, last.finished_at or 0))


def _revert_needs_approval(context: PolicyContext, record: OutboxRecord, rollout: Rollout, evidence: Evidence) -> bool:
    """Whether the rollout must leave a failed new copy in place, so that only an approved rollback removes it.

    That is so if the copy's database may be the cause of the failure, unless a snapshot would restore the data too. It
    is also so if a release has stopped the old copy, and a rule of the policy forbids the rollback.
    """
    if evidence.database_in_doubt and not rollout.stopped:
        return True
    return rollout.release and rollout.stopped_old and forbids_rollback(context, record)


def _report_stall(tx: Tx, before: OutboxRecord, after: OutboxRecord | None) -> None:
    """Open or close the concern of a rollout that needs a person. A stall that lasts through a retry is no news."""
    stall = None if after is None else stall_of(after)
    if stall is None:
        concerns.close(tx, Topic.STALLED_ROLLOUT, before.request.target)
    else:
        concerns.report(tx, replace(stall, announced=stall_of(before) is not None))
