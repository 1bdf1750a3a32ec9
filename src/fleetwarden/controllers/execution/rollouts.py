"""The rollout controller: drives deploys, rollbacks and rolling restarts one fenced step at a time.

Commit 1 stores the rollout with its record, which stays `running` to the end. Each step has two commits of its own.
Between steps the record is idle, so repairs and scale-ups of its service go ahead, and no thread waits for it. A step
that was interrupted is settled after its horizon, and the next one follows from what the substrate then shows.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from threading import Event, Lock

import structlog
from msgspec.structs import replace

from fleetwarden.controllers.admission.context import Lock as AdmissionLock
from fleetwarden.controllers.admission.context import PolicyContext, PolicyInputs
from fleetwarden.controllers.execution.preflight import CallPlan, outlives_the_calls
from fleetwarden.controllers.execution.rollout_evidence import Evidence, RolloutEvidence
from fleetwarden.controllers.execution.rollout_policy import forbids_rollback, is_forbidden, under_policy
from fleetwarden.controllers.execution.settlement import end_rollout
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state import applications
from fleetwarden.domain.actions import Kind, LeaseFence, OutboxRecord, Outcome
from fleetwarden.domain.errors import Fenced, FleetError, NotCalled, Retryable, StoreUnavailable
from fleetwarden.domain.fleet import DesiredState, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.domain.reconciliation.planner import identity
from fleetwarden.domain.reconciliation.priority import is_urgent
from fleetwarden.domain.reconciliation.recovery import after_horizon, may_still_land
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollout_waits import Wait, WaitReason, wait_for
from fleetwarden.domain.rollouts import settling, steps
from fleetwarden.domain.rollouts.decisions import halted
from fleetwarden.domain.rollouts.stalls import stall_notice
from fleetwarden.domain.rollouts.versions import SUPERSEDED
from fleetwarden.domain.rollouts.views import Situation, View
from fleetwarden.ports.actuation import STEP_S, ActuationCall, Stepper
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import Clock

__all__ = ["THREADS", "RolloutController"]

log = structlog.get_logger(__name__)
THREADS = 8  # for each priority, apart from the executor's
LINGER_S = 1.5  # a wait that ends this soon after a step is not left to the next pass
POLL_S = 0.05
_UNKNOWN = Outcome(ok=False, unknown_outcome=True, code="no_response", detail="its steps keep getting no response")


@dataclass(frozen=True, slots=True)
class _Turn:
    """What was gathered for one decision. `at` is the store's time before the view."""

    record: OutboxRecord
    service: Service
    at: Micros
    view: View
    evidence: Evidence
    inputs: PolicyInputs


class RolloutController:
    """Gives each running rollout its turns: view the replicas, decide, fence a step, perform it and settle it.

    The turns run through `runner`. Repairs and rollbacks use `urgent_runner`, if there is one, so that they do not
    queue behind releases. With `patient`, as for passes by hand, only a pause is left to the next pass.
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
        self._busy: dict[int, bool] = {}  # whether each is urgent
        self._known: set[int] = set()  # those of the last pass
        self._closing = False

    def serves(self, service: Service) -> bool:
        return service.capabilities.stepped and service.substrate in self._steppers

    def executing(self) -> frozenset[int]:
        with self._lock:
            return frozenset(self._busy)

    def run(self, records: list[OutboxRecord], fence: LeaseFence) -> None:
        """Give a turn to each of these rollouts, which are all that this plane drives."""
        self._known = {record.seq for record in records}
        self._evidence.keep(self._known)
        for record in records:
            self.dispatch(record, fence)

    def dispatch(self, record: OutboxRecord, fence: LeaseFence) -> None:
        seq, urgent = record.seq, is_urgent(record.request)
        with self._lock:
            if seq in self._busy:
                return
            self._busy[seq] = urgent
        runner = self._urgent_runner if urgent and self._urgent_runner else self._runner
        runner(partial(self._drive, seq, fence))

    def _has_backlog(self, seq: int) -> bool:
        """Whether other rollouts of the same priority wait for a thread."""
        with self._lock:
            return list(self._busy.values()).count(self._busy[seq]) > THREADS

    def wind_down(self, timeout_s: float) -> None:
        """Begin no further replica, and wait until none is left without a copy. The next plane does the rest."""
        self._closing, until = True, self._clock.monotonic() + timeout_s

        def gap(tx: Tx) -> bool:
            own = (record.rollout for record in tx.outbox.rollouts() if record.seq in self._known | self.executing())
            return any(rollout and (rollout.step or steps.leaves_gap(rollout)) for rollout in own)

        while self._known | self.executing() and self._clock.monotonic() < until and self._store.read(gap):
            self._clock.wait(Event(), POLL_S)

    def _drive(self, seq: int, fence: LeaseFence) -> None:
        try:
            stepped_at = self._clock.monotonic() - LINGER_S
            while (rollout := self._turn(seq, fence)) is not None:
                if rollout.wait is None:
                    stepped_at = self._clock.monotonic()
                    continue
                soon = self._clock.monotonic() - stepped_at < LINGER_S and not self._has_backlog(seq)
                if not (self._patient or soon) or not rollout.is_at_work or self._closing:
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
                del self._busy[seq]

    def _turn(self, seq: int, fence: LeaseFence) -> Rollout | None:
        """Decide once, and make the step if there is one. Returns the new state, or None if the turn is over."""
        inputs = PolicyInputs(self._configuration)

        def read(tx: Tx) -> tuple[OutboxRecord, Service | None, Micros, str]:
            record = tx.outbox.get(seq)
            fleet = inputs.open(tx, [record.request.target]).configuration.last_good_fleet
            invalid = record.request.target in fleet.rejected or fleet.error
            return record, fleet.services.get(record.request.target), tx.now(), "invalid" if invalid else ""

        record, service, at, invalid = self._store.read(read)
        if record.state is not OutboxState.RUNNING or record.rollout is None:
            return None
        if record.rollout.step is not None:
            return self._settle(record, fence, _UNKNOWN) if after_horizon(record, at) else None
        if service is None and invalid:
            return self._wait(record, fence, wait_for(WaitReason.HELD, "its entry in the registry is invalid"))
        if service is None or not self.serves(service) or _moved(record, service):
            return self._give_up(record, fence, service)
        try:
            view = self._steppers[service.substrate].view(self._call(record, service), record.rollout)
        except StoreUnavailable:
            raise
        except Retryable as error:
            return self._wait(record, fence, wait_for(WaitReason.UNOBSERVED, str(error)[:300]))
        evidence = self._evidence.gather(record, service, view, at)
        view = replace(view, needs_volume=view.needs_volume or self._evidence.needs_volume(service))
        turn = _Turn(record, service, at, view, evidence, inputs)
        before, after = self._store.read(partial(self._preview, turn))
        if after is None or after == before:
            return after
        sent = self._clock.monotonic()
        if (moved := self._store.transact("step_fence", partial(self._fence, turn, fence))) is None:
            return None
        assert moved.rollout is not None
        return moved.rollout if moved.idle else self._settle(moved, fence, self._perform(moved, service, sent))

    def _preview(self, turn: _Turn, tx: Tx) -> tuple[Rollout | None, Rollout | None]:
        """Return the stored state and the next one, which are equal for most polls and then need no write."""
        record = tx.outbox.get(turn.record.seq)
        after = self._decide(turn.inputs.open(tx, [turn.service.name]), record, turn)
        return None if after is not None and after.wait is None else record.rollout, after

    def _decide(self, context: PolicyContext, record: OutboxRecord, turn: _Turn) -> Rollout | None:
        """Return the next state with its step fenced, or None if another action has made the view out of date."""
        tx, name, rollout = context.tx, turn.service.name, record.rollout
        assert rollout is not None
        assert turn.record.rollout is not None
        if record.state is not OutboxState.RUNNING or rollout.steps != turn.record.rollout.steps:
            return None
        called, ended = tx.outbox.last_called(name), tx.executions.latest_of_target(name)
        lands = called is not None and may_still_land(called, tx.now())
        if tx.outbox.open_of(name) is not None or lands or (ended is not None and ended.at > turn.at):
            return None
        rollout = _excusing_restart(rollout, record, called)
        judged = turn.evidence.judge(rollout)
        others = applications.others(tx, record.request)
        rollout, held, unapproved = under_policy(context, record, judged, others)
        situation = Situation(
            now=tx.now(),
            block=turn.service.rollout,
            held=held,
            outage=turn.evidence.outage,
            unapproved=unapproved,
            forbidden=bool(rollout.stopped and rollout.halt) and is_forbidden(context, record),
            revert_needs_approval=_revert_needs_approval(context, record, rollout, turn.evidence),
            others=others,
        )
        if self._closing and not rollout.replica:
            situation = replace(situation, held=held or "the plane is stopping")
        stays = rollout.stopped and others.are_one_way  # its new copy, whatever halts it
        if rollout.halt != judged.halt and turn.service.desired is DesiredState.RUNNING and not stays:
            waiting, step = steps.next_step(judged, turn.view, situation)
            is_protected = waiting.replacement is not None and waiting.replacement.protected
            if is_protected and step is None:  # the halt would stop its new copy, so the halt follows that start
                return waiting
        rollout, step = steps.next_step(rollout, turn.view, situation)
        return rollout if step is None else settling.fenced(rollout, step, tx.now())

    def _fence(self, turn: _Turn, fence: LeaseFence, tx: Tx) -> OutboxRecord | None:
        context = turn.inputs.open(tx, [turn.service.name], lock=AdmissionLock.EXCLUSIVE)
        if not outlives_the_calls(tx, fence, [self._plan]):
            return None
        record = tx.outbox.get(turn.record.seq)
        if (rollout := self._decide(context, record, turn)) is None:
            return None
        ends = rollout.step is None and rollout.wait is None
        if record.request.application and (ends or (record.rollout and record.rollout.stage != rollout.stage)):
            tx.after_commit(self._wakes.waker("action_executor"))  # for the turn of the next member
        if rollout.step is not None:
            horizon_at = tx.now() + self._plan.gap_us + self._plan.deadline_us + (self._plan.lateness_us or 0)
            return tx.outbox.roll(replace(record, rollout=rollout, idle=False, fence=fence, horizon_at=horizon_at))
        if ends:
            end_rollout(tx, record, rollout, turn.service, self._watch_window_s, turn.view.caveat)
            applications.join_waiting_rollback(tx, record.request)
            tx.after_commit(self._wakes.reconciler(turn.service.name))
            return None
        return tx.outbox.roll(replace(record, rollout=_with_stall_notified(tx, record, rollout)))

    def _call(self, record: OutboxRecord, service: Service) -> ActuationCall:
        deadline = self._clock.monotonic() + STEP_S
        return ActuationCall(key=record.key, request=record.request, service=service, observed=None, deadline=deadline)

    def _perform(self, record: OutboxRecord, service: Service, sent: float) -> Outcome | None:
        """Perform the fenced step. Return None if it did not begin."""
        assert record.rollout is not None
        if (self._clock.monotonic() - sent) * SECOND >= self._plan.gap_us:
            return None
        try:
            return self._steppers[service.substrate].perform(self._call(record, service), record.rollout)
        except NotCalled as error:
            log.warning("step not started", action=record.id, error=str(error))
            return None
        except Exception as error:  # whatever it was, the effect may have happened
            log.exception("outcome of a step unknown", action=record.id)
            return replace(_UNKNOWN, code="exception", detail=f"{type(error).__name__}: {error}"[:600])

    def _settle(self, fenced: OutboxRecord, fence: LeaseFence, outcome: Outcome | None) -> Rollout | None:
        """Store the outcome of the fenced step. An unknown outcome is left to a later turn, after its horizon."""
        assert fenced.rollout is not None
        number = fenced.rollout.steps

        def run(tx: Tx) -> Rollout | None:
            tx.leases.check(fence)
            record = tx.outbox.get(fenced.seq)
            rollout = record.rollout
            if (
                record.state is not OutboxState.RUNNING
                or rollout is None
                or rollout.steps != number
                or not rollout.step
            ):
                return None
            if outcome is not None and outcome.unknown_outcome and not after_horizon(record, tx.now()):
                return None
            rollout = settling.settled(rollout, outcome, tx.now())
            tx.outbox.roll(replace(record, rollout=rollout, idle=True))
            if not rollout.replica:  # a repair may have found the target busy
                tx.after_commit(self._wakes.reconciler(record.request.target))
            return None if outcome is None else rollout

        return self._store.transact("step_settle", run)

    def _wait(self, record: OutboxRecord, fence: LeaseFence, wait: Wait) -> Rollout | None:
        """Record why no decision is possible. A stall or a timed pause stays, since nothing has ended it."""

        def replaces(rollout: Rollout) -> bool:
            return rollout.wait != wait and not rollout.needs_person and rollout.until is None

        def run(tx: Tx) -> None:
            tx.leases.check(fence)
            stored = tx.outbox.get(record.seq)
            if stored.state is OutboxState.RUNNING and stored.rollout is not None and replaces(stored.rollout):
                tx.outbox.roll(replace(stored, rollout=replace(stored.rollout, wait=wait)))

        if record.rollout is not None and replaces(record.rollout):
            self._store.transact("step_wait", run)
        return None

    def _give_up(self, record: OutboxRecord, fence: LeaseFence, service: Service | None) -> Rollout | None:
        reason = f"{record.request.target} is no longer declared as it was, or this plane no longer acts on it"

        def run(tx: Tx) -> None:
            tx.leases.check(fence)
            stored = tx.outbox.get(record.seq)
            if stored.state is OutboxState.RUNNING and stored.rollout is not None and stored.idle:
                end_rollout(tx, stored, halted(stored.rollout, SUPERSEDED, reason), service, self._watch_window_s)

        self._store.transact("step_give_up", run)
        return None


def _moved(record: OutboxRecord, service: Service) -> bool:
    """Whether the service now selects another workload. Its revision is named in the request, so edits do no harm."""
    before, now = record.request.identity, identity(service)
    same = all(now.get(name) == before[name] for name in ("endpoint", "selector") if name in before)
    return not same or service.substrate != record.request.substrate


def _excusing_restart(rollout: Rollout, record: OutboxRecord, last: OutboxRecord | None) -> Rollout:
    """Give the new replicas time to recover if the service's last action is a person's restart during the rollout."""
    if last is None or last.seq <= record.seq or last.request.kind != Kind.RESTART or not last.request.is_manual:
        return rollout
    return replace(rollout, excused_at=max(rollout.excused_at, last.finished_at or 0))


def _revert_needs_approval(context: PolicyContext, record: OutboxRecord, rollout: Rollout, evidence: Evidence) -> bool:
    """Whether only an approved rollback may put the old copy back in the place of a failed new one."""
    if evidence.database_in_doubt and not rollout.stopped:  # a snapshot would take its data back too
        return True
    return rollout.release and rollout.stopped_old and forbids_rollback(context, record)


def _with_stall_notified(tx: Tx, record: OutboxRecord, rollout: Rollout) -> Rollout:
    """Write a notice if the rollout has just stalled. A stall that a pause has only interrupted gets no second one."""
    was_stalled = record.rollout is not None and record.rollout.needs_person
    if rollout.wait is None or not rollout.needs_person or was_stalled:
        return rollout
    stall = (rollout.steps, rollout.wait.reason)
    if stall == rollout.notified:
        return rollout
    severity, text = stall_notice(record.request.target, rollout)
    tx.journal.write(
        topic="notice",
        actor=record.request.asked_by,
        subject=record.request.target,
        severity=severity,
        summary=text,
        detail={**NoticeKind.ROLLOUT.detail(), "action": record.id},
    )
    return replace(rollout, notified=stall)
