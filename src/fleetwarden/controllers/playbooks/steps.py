"""Idempotent playbook steps: confirm, decide, act, watch, notify, escalate and wait.

A step returns an outcome for the event's log, a wait, or the end of the playbook. Its writes are keyed by the event, so
a retry after a crash finds them instead of repeating them. Steps never call an actuator; they go through the gate and
executor.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.escalation import escalate_for_approval
from fleetwarden.controllers.admission.gate import Admission, AdmissionResult, Gate
from fleetwarden.controllers.admission.preconditions import (
    postponed,
)
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.playbooks.notices import AlertNotices
from fleetwarden.controllers.reconciler.backoff import ProposalFilter
from fleetwarden.controllers.reconciler.controller import request_for
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.domain.actions import ActionRequest, Evidence, Kind, OutboxRecord, Source, Verdict
from fleetwarden.domain.availability.judgement import is_healthy
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.events.model import StoredEvent
from fleetwarden.domain.fleet import Mode, ObservedService, Service
from fleetwarden.domain.identifiers import JsonValue, parse_id, rfc3339, show_id
from fleetwarden.domain.lifecycles import OPEN_RECORDS, OutboxState
from fleetwarden.domain.playbooks.model import READY, End, PlaybookStep, StepKind, describe_failure, first_failure
from fleetwarden.domain.reconciliation.dependencies import dependencies_of
from fleetwarden.domain.reconciliation.planner import NoAction, PlannedAction, converge, facts, identity
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollouts.watch import WatchStatus
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.stores import Page, Store, Tx

__all__ = ["PlaybookRun", "PlaybookSteps", "StepOutcome", "Wait"]

LOOK_FOR_S = 60.0  # timeout for confirming an unobserved service
POLL_S = 5.0
ACT_POLL_S = 1.0
WATCH_POLL_S = 15.0
REPLACED_MAX = 100  # limit on following a chain of replaced watches
_AT_REST = frozenset({"as_declared", "follows_load", "scaled_to_zero", "count_not_ours"})


@dataclass(frozen=True, slots=True, kw_only=True)
class StepOutcome:
    """A step's result, success flag and details.

    `wait_s` delays the next step. `write` runs in the log entry's transaction, so that both commit together, and
    returns further details.
    """

    word: str
    ok: bool = True
    detail: Mapping[str, JsonValue] = field(default_factory=dict)
    wait_s: float = 0.0
    write: Callable[[Tx], Mapping[str, JsonValue]] | None = None


class Wait(Record):
    """Retry the step after a delay."""

    seconds: float
    reason: str


class PlaybookRun(Record):
    """An event's progress through a playbook. `log` holds its steps so far, and `waited_s` the current step's wait."""

    event: StoredEvent
    playbook: str
    log: Sequence[Mapping[str, JsonValue]]
    place: int
    waited_s: float = 0.0

    @property
    def service(self) -> str:
        return self.event.event.service or ""

    @property
    def by(self) -> str:
        return f"playbook {self.playbook}"

    def key(self, what: str) -> str:
        """Return this step's idempotency key."""
        return f"playbook:{self.event.id}:{self.place}:{what}"

    def found(self, kind: StepKind, name: str) -> str:
        """Return a field from the latest log entry of this step kind, or ""."""
        for entry in reversed(self.log):
            if entry.get("kind") == kind and isinstance(value := entry.get(name), str):
                return value
        return ""


class PlaybookSteps:
    """Runs steps.

    `refusal` returns why no actuator could execute a request, or None. `acting` lists the substrates with actuation
    enabled. `unready` returns why dependency health blocks a service.
    """

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        gate: Gate,
        deferrals: ProposalFilter,
        refusal: Callable[[ActionRequest, Service], str | None],
        *,
        acting: frozenset[str],
        unready: Callable[[str], str | None] = lambda _: None,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._gate = gate
        self._deferrals = deferrals
        self._refusal = refusal
        self._acting = acting
        self._unready = unready
        self._notices = AlertNotices(configuration, self.seen)

    def seen(self, service: str) -> ObservedService | None:
        """Return the cached observation, for Python playbooks. Steps make their own."""
        return self._observations.last().get(service)

    def take(self, doing: PlaybookRun, step: PlaybookStep, still: Callable[[Tx], object]) -> StepOutcome | Wait | End:
        """Run one step. `still` raises Fenced if another worker took it over. Raises StoreUnavailable or Fenced."""
        match step.kind:
            case StepKind.CONFIRM:
                return self._confirm(doing)
            case StepKind.DECIDE:
                return self._decide(doing, still)
            case StepKind.ACT:
                return self._act(doing)
            case StepKind.WATCH:
                return self._watch(doing)
            case StepKind.NOTIFY:
                return self._notify(doing, step)
            case StepKind.ESCALATE:
                return self._escalate(doing, step)
            case StepKind.WAIT:
                return StepOutcome(word="waited", detail={"wait_s": step.wait_s}, wait_s=step.wait_s)

    def well(self, name: str) -> str | None:
        """Observe the service and return why it needs no action, or None."""
        _, service, seen = self._now(name)
        need = None if service is None else converge(service, seen)
        return need.reason if isinstance(need, NoAction) and need.code in _AT_REST else None

    def _now(self, name: str) -> tuple[Configuration, Service | None, ObservedService | None]:
        files = self._configuration.current()
        configuration = self._store.read(lambda tx: effective_configuration(tx, files, [name]))
        service = configuration.fleet.services.get(name)
        return configuration, service, None if service is None else self._observations.look_at(service)

    def _needs(
        self, doing: PlaybookRun, *, expects_outage: bool
    ) -> tuple[PlannedAction, Service, ObservedService] | StepOutcome | Wait | End:
        """Observe the service and plan its repair, or return the step's result if there is none.

        With `expects_outage`, a healthy service has recovered. Otherwise it contradicts the alert, and the step fails.
        """
        configuration, service, seen = self._now(doing.service)
        if service is None:
            if configuration.fleet.error or doing.service in configuration.fleet.rejected:
                return Wait(seconds=POLL_S, reason=f"{doing.service} cannot be read from the registry now")
            return End(status="left_alone", reason=f"{doing.service} is no longer in the registry")
        need = converge(service, seen)
        if isinstance(need, NoAction):
            if need.code == "starting":
                return Wait(seconds=POLL_S, reason=f"{doing.service} is {need.reason}")
            if need.code in ("unobserved", "unknown"):
                if doing.waited_s < LOOK_FOR_S:
                    return Wait(seconds=POLL_S, reason=need.reason)
                return StepOutcome(word="not_confirmed", ok=False, detail={"reason": need.reason})
            if not expects_outage and _is_ready(service, seen):
                reason = f"{doing.service} is ready, so it is not restarted"
                return StepOutcome(word=READY, ok=False, detail={"reason": reason})
            if need.code in _AT_REST:
                return End(status="recovered", reason=f"{doing.service} is healthy again: {need.reason}")
            return End(status="left_alone", reason=need.reason)
        assert seen is not None
        if need.kind != Kind.RESTART:
            return End(
                status="left_alone", reason=f"it needs {need.kind} ({need.reason}), which is left to the reconciler"
            )
        return need, service, seen

    def _confirm(self, doing: PlaybookRun) -> StepOutcome | Wait | End:
        found = self._needs(doing, expects_outage=True)
        if not isinstance(found, tuple):
            return found
        need, _, seen = found
        return StepOutcome(
            word="confirmed",
            detail={
                "status": seen.status.value,
                "seen_by": seen.source,
                "observed_at": rfc3339(seen.observed_at),
                "reason": need.reason,
            },
        )

    def _decide(self, doing: PlaybookRun, still: Callable[[Tx], object]) -> StepOutcome | Wait | End:
        key = doing.key("decide")
        if (before := self._store.read(lambda tx: _decided(tx, key))) is not None:
            return before
        if (blind := self._unready(doing.service)) is not None:
            return Wait(seconds=POLL_S, reason=blind)
        confirmed = any(entry.get("kind") == StepKind.CONFIRM for entry in doing.log)
        restarted = self._store.read(lambda tx: _restart_since_alert(tx, doing)) is not None
        found = self._needs(doing, expects_outage=confirmed or restarted)
        if not isinstance(found, tuple):
            return found
        need, service, seen = found
        request = request_for(need, service, seen, key=key, source=Source.PLAYBOOK, by=doing.by, acting=self._acting)
        if (shared := self._store.read(lambda tx: _restart_of_outage(tx, doing, request))) is not None:
            return shared
        if (refusal := self._refusal(request, service)) is not None:
            return StepOutcome(word="refused", ok=False, detail={"reason": refusal})
        if (wait := self._deferral(request, service, seen)) is not None:
            return wait
        deferred = self._deferrals.at_admission({service.name: service}, {service.name: seen})
        [admission] = self._gate.admit([request], fence=None, still=still, deferred=deferred)
        return _answered(admission)

    def _deferral(self, request: ActionRequest, service: Service, seen: ObservedService) -> Wait | End | None:
        """Apply the reconciler's deferrals: dependencies, backoff, recent rejections and freezes."""
        needed = dependencies_of(service, self._configuration.current().last_good_fleet.services)
        around = self._observations.look(needed).seen if needed else {}
        inputs = PolicyInputs(self._configuration)

        def read(tx: Tx) -> Block | None:
            context = inputs.open(tx, [request.target])
            fleet = context.configuration.last_good_fleet.services
            deferral = self._deferrals.one(tx, request, fleet, {**around, request.target: seen})
            return postponed(context, request) if deferral is None else deferral.block

        block = self._store.read(read)
        if block is None:
            return None
        if block.cause is Cause.REJECTED:
            return End(status="left_alone", reason=block.reason)
        return Wait(seconds=2 * POLL_S if block.info.postpones else POLL_S, reason=block.reason)

    def _act(self, doing: PlaybookRun) -> StepOutcome | Wait | End:
        action = doing.found(StepKind.DECIDE, "action")
        if not action:
            return StepOutcome(word="nothing_authorised", ok=False)
        record = self._store.read(lambda tx: tx.outbox.get(parse_id("X", action)))
        if record.state in OPEN_RECORDS:
            return Wait(seconds=ACT_POLL_S, reason=f"{record.id} is {record.state.value}")
        detail: dict[str, JsonValue] = {"action": record.id}
        if record.outcome is not None:
            detail |= {"reason": record.outcome.detail, "code": record.outcome.code}
        if record.state is OutboxState.SIMULATED:
            return End(status="simulated", reason=f"{record.id} is a dry run: nothing was changed")
        return StepOutcome(word=record.state.value, ok=record.state is OutboxState.SUCCEEDED, detail=detail)

    def _watch(self, doing: PlaybookRun) -> StepOutcome | Wait | End:
        action = doing.found(StepKind.ACT, "action")
        if not action:
            return StepOutcome(word="nothing_done", ok=False)
        status = self._store.read(lambda tx: _watched(tx, parse_id("X", action)))
        if status is None:
            return Wait(seconds=WATCH_POLL_S, reason=f"the watch of {action} is still running")
        if status == WatchStatus.UNOBSERVED and doing.event.ended_at is not None:
            return End(status="recovered", reason=f"the alert resolved after {action}")
        return StepOutcome(word=status, ok=status == "success", detail={"action": action})

    def _notify(self, doing: PlaybookRun, step: PlaybookStep) -> StepOutcome:
        """Write the step's notice. After a failed step it gives the cause too, and is the only notice of that."""
        text = step.text or "no automatic action is taken"
        if (failed := first_failure(doing.log)) is not None:
            text = f"{text}: {describe_failure(failed)}"

        def write(tx: Tx) -> Mapping[str, JsonValue]:
            self._notices.write(tx, doing.event, text, playbook=doing.playbook)
            return {}

        return StepOutcome(word="told", write=write)

    def _escalate(self, doing: PlaybookRun, step: PlaybookStep) -> StepOutcome | End:
        _, service, seen = self._now(doing.service)
        if service is None:
            return End(status="left_alone", reason=f"{doing.service} is no longer in the registry")
        reason = step.text or _why(doing)
        need = None if seen is None else converge(service, seen)
        request = ActionRequest(
            kind=step.action,
            target=service.name,
            params=need.params if isinstance(need, PlannedAction) and need.kind == step.action else {},
            source=Source.PLAYBOOK,
            requested_by=doing.by,
            reason=f"{doing.event.id} ({doing.event.event.summary or doing.event.event.status}): {reason}",
            key=doing.key("escalate"),
            group=service.group,
            substrate=service.substrate,
            identity=identity(service, seen),
            dry_run=service.mode is Mode.DRY_RUN or service.substrate not in self._acting,
            evidence=Evidence(
                observed_at=None if seen is None else seen.observed_at,
                reason=reason,
                facts={} if seen is None else facts(seen),
            ),
        )
        inputs = PolicyInputs(self._configuration)

        def write(tx: Tx) -> Mapping[str, JsonValue]:
            done = escalate_for_approval(inputs.open(tx, [service.name]), self._gate.texts, request, reason)
            return {"approval": done.approval, "reason": done.reason}

        return StepOutcome(word="escalated for approval", write=write)


def _is_ready(service: Service, seen: ObservedService | None) -> bool:
    """Whether the service is managed, is meant to run, and serves with all its replicas."""
    managed = service.mode is not Mode.OBSERVE and service.wanted > 0
    return managed and seen is not None and seen.ready > 0 and is_healthy(seen)


def _why(doing: PlaybookRun) -> str:
    """Return the reason for an escalation, for the approver."""
    failed = first_failure(doing.log)
    return f"the playbook {doing.playbook} requested it" if failed is None else describe_failure(failed)


def _decided(tx: Tx, key: str) -> StepOutcome | None:
    """Recover a decision already made under this key, if any."""
    decision = tx.decisions.by_key(key)
    if decision is None:
        return None
    if decision.verdict is Verdict.DENY:
        return StepOutcome(word="denied", ok=False, detail={"decision": decision.id, "reason": decision.reason})
    record = tx.outbox.by_key(key)
    if record is None:
        return StepOutcome(
            word="waits_for_person", ok=False, detail={"decision": decision.id, "reason": decision.reason}
        )
    return StepOutcome(word="authorised", detail={"decision": decision.id, "action": record.id})


def _restart_since_alert(tx: Tx, run: PlaybookRun) -> OutboxRecord | None:
    """Return the service's latest restart, if that has succeeded since the alert began."""
    event = run.event
    began = event.at if event.flap else min(event.at, event.event.starts_at or event.at)
    for record in tx.outbox.list(Page(target=run.service, kind=Kind.RESTART, limit=1)):
        if record.state is OutboxState.SUCCEEDED and (record.finished_at or 0) > began:
            return record
    return None


def _restart_of_outage(tx: Tx, run: PlaybookRun, request: ActionRequest) -> StepOutcome | None:
    """Follow the restart that the reconciler or another alert's playbook has made since this outage began."""
    record = _restart_since_alert(tx, run)
    if record is None or record.request_digest != request.digest() or _watched(tx, record.seq) == WatchStatus.SUCCESS:
        return None
    detail = {
        "action": record.id,
        "decision": show_id("D", record.decision_seq),
        "reason": f"{record.id} has already restarted it for this outage",
    }
    return StepOutcome(word="authorised", detail=detail)


def _answered(answer: Admission) -> StepOutcome | Wait:
    detail: dict[str, JsonValue] = {"reason": answer.reason}
    if answer.decision is not None:
        detail["decision"] = answer.decision.id
    if answer.approval is not None:
        detail["approval"] = answer.approval.id
    match answer.answer:
        case AdmissionResult.PREPARED | AdmissionResult.ALLOWED:
            action = {} if answer.record is None else {"action": answer.record.id}
            return StepOutcome(word="authorised", detail={**detail, **action})
        case AdmissionResult.QUEUED | AdmissionResult.WAITING:
            return StepOutcome(word="waits_for_person", ok=False, detail=detail)
        case AdmissionResult.DENIED | AdmissionResult.REPEATED:
            return StepOutcome(word="denied", ok=False, detail=detail)
        case AdmissionResult.BUSY | AdmissionResult.STALE | AdmissionResult.DEFERRED:
            return Wait(seconds=POLL_S, reason=answer.reason)


def _watched(tx: Tx, action: int) -> str | None:
    """Return the result of the action's watch or its replacement, or None while it runs.

    An action without a watch counts as unobserved.
    """
    watch = tx.watches.of_action(action)
    for _ in range(REPLACED_MAX):
        if watch is None or watch.status is not WatchStatus.REPLACED or watch.replaced_by is None:
            break
        watch = tx.watches.get(watch.replaced_by)
    if watch is None:
        return WatchStatus.UNOBSERVED.value
    return None if watch.status is WatchStatus.RUNNING else watch.status.value
