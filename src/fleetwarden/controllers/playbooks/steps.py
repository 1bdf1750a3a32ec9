"""Idempotent playbook steps: confirm, decide, act, watch, resolved, notify, escalate and wait.

A step returns an outcome for the event's log, a wait, or the end of the playbook. Its writes are keyed by the event, so
a retry after a crash finds them instead of repeating them. Steps never call an actuator; they go through the gate and
executor.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.escalation import escalate_for_approval
from fleetwarden.controllers.admission.gate import Admission, AdmissionResult, Gate
from fleetwarden.controllers.admission.preconditions import (
    postponed,
)
from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.playbooks.approvals import action_of_approval, end_without_alert
from fleetwarden.controllers.playbooks.notices import AlertNotices, approval_key
from fleetwarden.controllers.playbooks.requests import RemedyRequests, already_remedied, not_possible
from fleetwarden.controllers.playbooks.runs import POLL_S, PlaybookRun, StepOutcome, Wait
from fleetwarden.controllers.reconciler.backoff import ProposalFilter
from fleetwarden.controllers.reconciler.controller import request_for
from fleetwarden.controllers.state.alerts import firing_with, why_not_resolved
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.watches.rollback import RollbackFollowUp
from fleetwarden.domain.actions import ActionRequest, Evidence, Kind, OutboxRecord, Source, Verdict
from fleetwarden.domain.availability.judgement import is_healthy
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.events.model import StoredEvent
from fleetwarden.domain.fleet import DesiredState, Mode, ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.identifiers import JsonValue, parse_id, rfc3339, show_id
from fleetwarden.domain.lifecycles import OPEN_RECORDS, OutboxState
from fleetwarden.domain.playbooks.model import (
    AWAITS_APPROVAL,
    READY,
    RESOLVED_FIRST,
    End,
    PlaybookStep,
    StepKind,
    describe_failure,
    first_failure,
    has_helped,
    rests_on_alert,
)
from fleetwarden.domain.playbooks.remedies import Remedy, with_remedy
from fleetwarden.domain.reconciliation.dependencies import dependencies_of
from fleetwarden.domain.reconciliation.planner import NoAction, PlannedAction, converge, facts, identity
from fleetwarden.domain.releases.history import Origin
from fleetwarden.domain.releases.ranking import has_returned
from fleetwarden.domain.watches.watch import WatchStatus
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.stores import Page, Store, Tx

LOOK_FOR_S = 60.0  # timeout for confirming an unobserved service
ACT_POLL_S = 1.0
WATCH_POLL_S = 15.0
REPLACED_MAX = 100  # limit on following a chain of replaced watches
_AT_REST = frozenset({"as_declared", "follows_load", "scaled_to_zero", "count_not_ours"})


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
        captures: CaptureCollector | None = None,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._gate = gate
        self._deferrals = deferrals
        self._refusal = refusal
        self._acting = acting
        self._unready = unready
        rollbacks = RollbackFollowUp(
            store, configuration, observations, gate, acting=acting, refusal=refusal, captures=captures
        )
        self._remedies = RemedyRequests(store, rollbacks, acting=acting)
        self._notices = AlertNotices(configuration, self.seen)

    def seen(self, service: str) -> ObservedService | None:
        """Return the cached observation, for Python playbooks. Steps make their own."""
        return self._observations.last().get(service)

    def take(self, doing: PlaybookRun, step: PlaybookStep, still: Callable[[Tx], object]) -> StepOutcome | Wait | End:
        """Run one playbook step. Raises StoreUnavailable or Fenced.

        `still` raises Fenced if another worker has taken over the run.
        """
        match step.kind:
            case StepKind.CONFIRM:
                return self._confirm_outage(doing)
            case StepKind.DECIDE:
                return self._remedy(doing, step, still) if step.is_remedy else self._propose_repair(doing, still)
            case StepKind.ACT:
                return self._await_action(doing)
            case StepKind.WATCH:
                return self._await_watch(doing)
            case StepKind.RESOLVED:
                return self._resolved(doing, step)
            case StepKind.NOTIFY:
                return self._notify(doing, step)
            case StepKind.ESCALATE:
                return self._escalate(doing, step)
            case StepKind.WAIT:
                return StepOutcome(word="waited", detail={"wait_s": step.wait_s}, wait_s=step.wait_s)

    def why_not_needed(self, name: str) -> str | None:
        """Observe the service and return why it needs no action, or None."""
        _, service, seen = self._now(name)
        need = None if service is None else converge(service, seen)
        return need.reason if isinstance(need, NoAction) and need.code in _AT_REST else None

    def _now(self, name: str) -> tuple[Configuration, Service | None, ObservedService | None]:
        files = self._configuration.current()
        configuration = self._store.read(lambda tx: effective_configuration(tx, files, [name]))
        service = configuration.fleet.services.get(name)
        return configuration, service, None if service is None else self._observations.observe_one(service)

    def _needs(
        self, doing: PlaybookRun, *, expects_outage: bool
    ) -> tuple[PlannedAction, Service, ObservedService] | StepOutcome | Wait | End:
        """Observe the service and plan its repair, or return the step's result if there is none.

        With `expects_outage`, a healthy service has recovered. Otherwise it contradicts the alert, and the step fails.
        """
        configuration, service, seen = self._now(doing.service)
        if service is None:
            return _undeclared(doing.service, configuration)
        need = converge(service, seen)
        if isinstance(need, NoAction):
            if need.code == "starting":
                return Wait(seconds=POLL_S, reason=f"{doing.service} is {need.reason}")
            if need.code in ("unobserved", "unknown"):
                if doing.waited_s < LOOK_FOR_S:
                    return Wait(seconds=POLL_S, reason=need.reason)
                return StepOutcome(word="not_confirmed", ok=False, detail={"reason": need.reason})
            if not expects_outage and _is_ready(service, seen):
                reason = f"{doing.service} is ready, and decide restarts such a service only with ready: true"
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

    def _confirm_outage(self, doing: PlaybookRun) -> StepOutcome | Wait | End:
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

    def _propose_repair(self, doing: PlaybookRun, still: Callable[[Tx], object]) -> StepOutcome | Wait | End:
        key = doing.key("decide")
        if (before := self._store.read(lambda tx: _outcome_of_decision(tx, key))) is not None:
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
        return self._propose(request, service, seen, still)

    def _remedy(
        self, doing: PlaybookRun, step: PlaybookStep, still: Callable[[Tx], object]
    ) -> StepOutcome | Wait | End:
        """Propose a remedy, once for each firing. The step fails if that takes longer than an event may be old."""
        known = self._store.read(lambda tx: _outcome_of_decision(tx, doing.key("decide")) or _needless(tx, doing, step))
        result = known or self._propose_remedy(doing, step, still)
        if isinstance(result, Wait) and doing.waited_s > self._configuration.current().policy.options.event_max_age_s:
            return not_possible(result.reason)
        if isinstance(result, StepOutcome) and result.word == AWAITS_APPROVAL:
            text = f"its remedy waits for approval {result.detail['approval']}"
            return replace(result, write=self._notice(doing, text, key=approval_key(doing.event)))
        return result

    def _propose_remedy(
        self, doing: PlaybookRun, step: PlaybookStep, still: Callable[[Tx], object]
    ) -> StepOutcome | Wait | End:
        if (blind := self._unready(doing.service)) is not None:
            return Wait(seconds=POLL_S, reason=blind)
        configuration, service, seen = self._now(doing.service)
        if service is None:
            return _undeclared(doing.service, configuration)
        if service.mode is Mode.OBSERVE:
            return not_possible(f"the mode of {service.name} is observe")
        if seen is None or seen.status is ServiceStatus.UNKNOWN:
            reason = f"{service.name} cannot be observed now"
            return Wait(seconds=POLL_S, reason=reason) if doing.waited_s < LOOK_FOR_S else not_possible(reason)
        if service.desired is DesiredState.STOPPED or seen.presence is not Presence.STARTED:
            return End(status="left_alone", reason=f"{service.name} is not running")
        request: ActionRequest | StepOutcome | Wait | End
        if step.action == Kind.ROLLBACK:
            request = self._remedies.rollback(doing, step, service, seen)
        elif step.action == Kind.SCALE:
            request = self._remedies.scale(doing, step, service, seen)
        else:
            request = self._restart_remedy(doing, service, seen)
        return self._propose(request, service, seen, still) if isinstance(request, ActionRequest) else request

    def _restart_remedy(
        self, doing: PlaybookRun, service: Service, seen: ObservedService
    ) -> ActionRequest | StepOutcome | Wait:
        """Return the request for a rolling restart of a ready service, or for the usual repair of a failed one."""
        if _is_ready(service, seen):
            return self._remedies.restart(doing, service, seen, {})
        need = converge(service, seen)
        if isinstance(need, PlannedAction) and need.kind == Kind.RESTART:
            return self._remedies.restart(doing, service, seen, need.params)
        if isinstance(need, NoAction) and need.code in ("starting", "self_healing"):
            return Wait(seconds=POLL_S, reason=need.reason)
        return not_possible(need.reason)

    def _propose(
        self, request: ActionRequest, service: Service, seen: ObservedService, still: Callable[[Tx], object]
    ) -> StepOutcome | Wait | End:
        """Send the request to the gate, unless no actuator can execute it or it has to wait."""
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
        around = self._observations.observe(needed).seen if needed else {}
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

    def _await_action(self, doing: PlaybookRun) -> StepOutcome | Wait | End:
        record = self._store.read(lambda tx: _authorised(tx, doing))
        if not isinstance(record, OutboxRecord):
            return record
        if record.state in OPEN_RECORDS:
            return Wait(seconds=ACT_POLL_S, reason=f"{record.id} is {record.state.value}")
        detail: dict[str, JsonValue] = {"action": record.id}
        if record.outcome is not None:
            detail |= {"reason": record.outcome.detail, "code": record.outcome.code}
        elif record.note:
            detail["reason"] = record.note
        if record.state is OutboxState.SIMULATED:
            return End(status="simulated", reason=f"{record.id} is a dry run: nothing was changed")
        return StepOutcome(word=record.state.value, ok=record.state is OutboxState.SUCCEEDED, detail=detail)

    def _await_watch(self, doing: PlaybookRun) -> StepOutcome | Wait | End:
        action = doing.found(StepKind.ACT, "action")
        if not action:
            return StepOutcome(word="nothing_done", ok=False)
        status = self._store.read(lambda tx: _watched(tx, parse_id("X", action)))
        if status is None:
            return Wait(seconds=WATCH_POLL_S, reason=f"the watch of {action} is still running")
        if status == WatchStatus.UNOBSERVED and doing.event.ended_at is not None:
            return End(status="recovered", reason=f"the alert resolved after {action}")
        return StepOutcome(word=status, ok=status == "success", detail={"action": action})

    def _resolved(self, doing: PlaybookRun, step: PlaybookStep) -> StepOutcome | Wait:
        """Wait until the alert has resolved and the service serves. The step fails after its timeout."""
        problem = self._store.read(lambda tx: _why_unresolved(tx, doing.event))
        if not problem:
            _, _, seen = self._now(doing.service)
            if seen is not None and seen.ready > 0 and is_healthy(seen):
                return StepOutcome(word="helped")
            state = "cannot be observed" if seen is None else f"has {seen.ready} of {seen.total} replicas ready"
            problem = f"the alert has resolved, but {doing.service} {state}"
        if doing.waited_s < step.wait_s:
            return Wait(seconds=POLL_S, reason=problem)
        if undone := self._store.read(lambda tx: _why_undone(tx, doing.service)):
            return StepOutcome(word="undone", ok=False, detail={"reason": f"{undone}, and {problem}"})
        if self._store.read(lambda tx: end_without_alert(tx, doing.event)) not in (None, RESOLVED_FIRST):
            return StepOutcome(word="unconfirmed", ok=False, detail={"reason": problem})
        return StepOutcome(word="not_helped", ok=False, detail={"reason": f"after {step.wait_s:g} s, {problem}"})

    def _notify(self, doing: PlaybookRun, step: PlaybookStep) -> StepOutcome:
        """Write the step's notice. After a failed step it gives the cause too, and is the only notice of that."""
        text = step.text or "no automatic action is taken"
        if (failed := first_failure(doing.log)) is not None:
            text = f"{text}: {describe_failure(failed)}"
        return StepOutcome(word="told", write=self._notice(doing, text))

    def _notice(self, doing: PlaybookRun, text: str, *, key: str = "") -> Callable[[Tx], Mapping[str, JsonValue]]:
        """Return the write of a step's notice, which is only information once the alert has resolved."""
        severity = "info" if has_helped(doing.log) and first_failure(doing.log) is None else ""

        def write(tx: Tx) -> Mapping[str, JsonValue]:
            self._notices.write(tx, doing.event, text, playbook=doing.playbook, severity=severity, key=key)
            return {}

        return write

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
        if step.action == Kind.RESTART and rests_on_alert(doing.log):  # a grant would be void for a ready service
            request = with_remedy(request, Remedy(event=doing.event.seq, playbook=doing.playbook))
        inputs = PolicyInputs(self._configuration)

        def write(tx: Tx) -> Mapping[str, JsonValue]:
            done = escalate_for_approval(inputs.open(tx, [service.name]), self._gate.texts, request, reason)
            return {"approval": done.approval, "reason": done.reason}

        return StepOutcome(word="escalated for approval", write=write)


def _undeclared(name: str, configuration: Configuration) -> Wait | End:
    """Return the result of a step whose service is missing from the registry."""
    if configuration.fleet.error or name in configuration.fleet.rejected:
        return Wait(seconds=POLL_S, reason=f"{name} cannot be read from the registry now")
    return End(status="left_alone", reason=f"{name} is no longer in the registry")


def _needless(tx: Tx, run: PlaybookRun, step: PlaybookStep) -> End | StepOutcome | None:
    """Return the end of a run whose alert no longer fires, or whose firing has had its remedy."""
    return end_without_alert(tx, run.event) or already_remedied(tx, run, step.action)


def _authorised(tx: Tx, run: PlaybookRun) -> OutboxRecord | StepOutcome | Wait | End:
    """Return the action that the decide step has led to, or else the result of the `act` step so far."""
    if action := run.found(StepKind.DECIDE, "action"):
        record = tx.outbox.get(parse_id("X", action))
        dropped = record.request.is_remedy and record.state is OutboxState.ABANDONED
        return (end_without_alert(tx, run.event) if dropped else None) or record
    if run.found(StepKind.DECIDE, "outcome") == AWAITS_APPROVAL:
        return action_of_approval(tx, run, parse_id("A", run.found(StepKind.DECIDE, "approval")))
    return StepOutcome(word="nothing_authorised", ok=False)


def _why_unresolved(tx: Tx, event: StoredEvent) -> str:
    """Return why the event's alert does not count as resolved, or "" if it does."""
    if (firing := firing_with(tx, event)) is not None:
        return "the alert still fires" if firing.seq == event.seq else f"the alert fires as {firing.id}"
    return why_not_resolved(tx, event)


def _why_undone(tx: Tx, service: str) -> str:
    """Say which tool has brought the failed revision of the service back, or return "" if none has."""
    history = tx.releases.of(service)
    release = history.current
    if release is None or release.origin is not Origin.EXTERNAL or not has_returned(history, release):
        return ""
    return f"{release.tool or 'another tool'} has applied {release.name} again"


def _is_ready(service: Service, seen: ObservedService | None) -> bool:
    """Whether the service is managed, is meant to run, and serves with all its replicas."""
    managed = service.mode is not Mode.OBSERVE and service.wanted > 0
    return managed and seen is not None and seen.ready > 0 and is_healthy(seen)


def _why(doing: PlaybookRun) -> str:
    """Return the reason for an escalation, for the approver."""
    failed = first_failure(doing.log)
    return f"the playbook {doing.playbook} requested it" if failed is None else describe_failure(failed)


def _outcome_of_decision(tx: Tx, key: str) -> StepOutcome | None:
    """Return the step's outcome from a decision already made under this key, or None."""
    decision = tx.decisions.by_key(key)
    if decision is None:
        return None
    if decision.verdict is Verdict.DENY:
        return StepOutcome(word="denied", ok=False, detail={"decision": decision.id, "reason": decision.reason})
    record = tx.outbox.by_key(key)
    if record is None and decision.request.is_remedy and decision.approval_seq is not None:
        detail = {"decision": decision.id, "reason": decision.reason, "approval": show_id("A", decision.approval_seq)}
        return StepOutcome(word=AWAITS_APPROVAL, detail=detail)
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
    """Return the result of a decide step for the gate's answer."""
    detail: dict[str, JsonValue] = {"reason": answer.reason}
    if answer.decision is not None:
        detail["decision"] = answer.decision.id
    if answer.approval is not None:
        detail["approval"] = answer.approval.id
    match answer.answer:
        case AdmissionResult.PREPARED | AdmissionResult.ALLOWED:
            action = {} if answer.record is None else {"action": answer.record.id}
            return StepOutcome(word="authorised", detail={**detail, **action})
        case AdmissionResult.QUEUED if answer.request.is_remedy:
            return StepOutcome(word=AWAITS_APPROVAL, detail=detail)
        case AdmissionResult.WAITING if (
            answer.request.is_remedy and answer.approval and answer.approval.request.is_remedy
        ):
            return Wait(seconds=POLL_S, reason=answer.reason)  # the next attempt finds out if it is the same firing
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
