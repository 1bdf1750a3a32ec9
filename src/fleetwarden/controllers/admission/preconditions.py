"""The preconditions of an action: one ordered list, of which each stage of the protocol runs its part.

Checks only read. The first block wins, and the stage decides what to write about it. `explain`, `plan` and the
controllers that wait before they propose run the list of the stage that they predict.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Flag, auto

import msgspec

from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.controllers.admission.drift import drift_reason
from fleetwarden.controllers.state.capacity import unit_refusal
from fleetwarden.controllers.state.intent_approvals import evidence_gone
from fleetwarden.controllers.state.playbook_effects import remedy_obstacle
from fleetwarden.controllers.state.snapshots import removed_snapshot
from fleetwarden.controllers.state.update_holds import objection_to
from fleetwarden.controllers.state.work_waits import work_block
from fleetwarden.domain.actions import (
    ACTUATED_KINDS,
    ActionApproval,
    ActionRequest,
    Kind,
    OutboxRecord,
    Source,
    Verdict,
    stands_for_intent,
)
from fleetwarden.domain.autoscaling.approval_validity import ApprovalValidity, closed
from fleetwarden.domain.autoscaling.cooldown import CooldownState, cooldown
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import DesiredState, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros, seconds
from fleetwarden.domain.lifecycles import ApprovalState, IntentState, OutboxState
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.reconciliation.dependencies import holds_up, repairs
from fleetwarden.domain.reconciliation.planner import still_needed, undecidable
from fleetwarden.domain.reconciliation.recovery import may_still_land
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.restoring import cannot_restore
from fleetwarden.domain.releases.rollback import obsolete
from fleetwarden.domain.rollouts.coexistence import may_proceed
from fleetwarden.domain.rollouts.reservations import reserving
from fleetwarden.domain.rollouts.steps import is_rolling
from fleetwarden.ports.intents import IntentRow


class Stage(Flag):
    """The points at which a request is checked."""

    ADMIT = auto()  # the gate decides a request for an actuator
    ADMIT_EXTERNAL = auto()  # the gate decides one that no actuator executes
    PROPOSE = auto()  # the autoscaler proposes a count; it evaluates the contract and policy when it records the intent
    REVIEW = auto()  # an approval gets a vote, or a pass looks for obsolete ones
    GRANT = auto()  # a grant becomes an authorisation
    DISPATCH = auto()  # an accepted intent becomes an authorisation
    START = auto()  # commit 1
    START_INTENT = auto()  # commit 1 of an intent
    CLAIM = auto()  # commit 1 of an external action


class IntentLimits(Record):
    """Intent time limits.

    `max_age_s` bounds an accepted intent's wait, `skew_s` how far ledger times may be in the future, and `validity` the
    age of an approval's evidence.
    """

    max_age_s: float = 300.0
    skew_s: float = 5.0
    validity: ApprovalValidity = ApprovalValidity()


_DEFAULT_LIMITS = IntentLimits()


@dataclass(slots=True)
class Subject:
    """A request, with what its stage knows about it. The request's evidence is that of `observed`."""

    request: ActionRequest
    declared: Service | None = None  # the declaration that was observed
    observed: ObservedService | None = None
    dependencies: Mapping[str, ObservedService] = field(default_factory=dict)
    approval: ActionApproval | None = None
    intent: IntentRow | None = None  # the request's own; for a proposal, the one that it would replace
    record: OutboxRecord | None = None
    decision_seq: int | None = None  # the decision that is checked again
    limits: IntentLimits = _DEFAULT_LIMITS
    refusal: str | None = None  # why the actuator can never execute it
    unready: str | None = None  # why the substrate or the executor cannot begin it now
    ruling: Ruling | None = None  # set once policy has been evaluated

    def blocked(self, cause: Cause, reason: str | None, *, until: Micros | None = None, ref: str = "") -> Block | None:
        """Return a block for this request, or None if `reason` is None."""
        if reason is None:
            return None
        request = self.request
        return Block(cause=cause, reason=reason, service=request.target, kind=request.kind, until=until, ref=ref)


Check = Callable[[PolicyContext, Subject], Block | None]


def first_block(context: PolicyContext, subject: Subject, stage: Stage) -> Block | None:
    """Run the stage's checks in order, and return the first block."""
    for check in _BY_STAGE[stage]:
        if (block := check(context, subject)) is not None:
            return block
    return None


def postponed(context: PolicyContext, request: ActionRequest) -> Block | None:
    """The block that a request should wait out before it goes to the gate, where a denial is final for its key."""
    block = context.evaluate(request).block
    return block if block is not None and block.info.postpones else None


def _service(context: PolicyContext, subject: Subject) -> Service | None:
    return context.configuration.fleet.services.get(subject.request.target)


def authorisation_current(context: PolicyContext, subject: Subject) -> Block | None:
    assert subject.record is not None
    if context.tx.now() <= subject.record.expires_at:
        return None
    return subject.blocked(Cause.OUTDATED, "the authorisation expired before the action started")


def intent_current(context: PolicyContext, subject: Subject) -> Block | None:
    """Block the request unless it matches the service's latest scale intent, which must be accepted.

    The latest revision is read in this transaction, with no gap before the fence.
    """
    row, request = subject.intent, subject.request
    if row is None:
        return subject.blocked(Cause.OUTDATED, "it has no matching scale intent")
    latest = context.tx.intents.latest(row.intent.service)
    if latest is None or (latest.seq, latest.intent) != (row.seq, row.intent):
        return subject.blocked(Cause.OUTDATED, f"{row.id} is not the latest revision of {row.intent.service}")
    if latest.state is not IntentState.INTENT_ACCEPTED:
        return subject.blocked(Cause.OUTDATED, f"{row.id} is {latest.state.value}")
    if (request.target, request.params.get("replicas")) != (latest.intent.service, latest.intent.desired_replicas):
        return subject.blocked(Cause.OUTDATED, f"the request does not match intent {row.id}")
    subject.intent = latest
    return None


def registry_readable(context: PolicyContext, subject: Subject) -> Block | None:
    error = context.configuration.fleet.error
    return subject.blocked(Cause.REGISTRY, f"the registry cannot be read: {error}") if error else None


def count_free(context: PolicyContext, subject: Subject) -> Block | None:
    service = _service(context, subject)
    if service is not None and service.count_origin is not None:
        return subject.blocked(Cause.PINNED, f"its count is pinned by {service.count_origin.words}")
    if service is not None and service.desired is DesiredState.STOPPED:
        return subject.blocked(Cause.PINNED, "its desired state is stopped")
    return None


def declaration_current(context: PolicyContext, subject: Subject) -> Block | None:
    if _service(context, subject) == subject.declared:
        return None
    return subject.blocked(Cause.STALE, f"{subject.request.target} was just changed in the registry")


def deploy_current(context: PolicyContext, subject: Subject) -> Block | None:
    """Block a planned deploy whose declaration has changed since it was planned.

    A rollback that ends during a pass looks like a version to deploy. Repairs are exempt, so that they do not wait for
    another pass.
    """
    planned = subject.request.kind == Kind.DEPLOY and subject.declared is not None
    return declaration_current(context, subject) if planned else None


def service_declared(context: PolicyContext, subject: Subject) -> Block | None:
    request = subject.request
    if request.kind not in ACTUATED_KINDS or context.configuration.fleet.error or _service(context, subject):
        return None
    return subject.blocked(Cause.NOT_NEEDED, f"{request.target} is no longer in the registry")


def request_intact(_: PolicyContext, subject: Subject) -> Block | None:
    assert subject.record is not None
    if subject.request.digest() == subject.record.request_digest:
        return None
    return subject.blocked(Cause.INVALID, "the stored request does not match its digest")


def approval_granted(_: PolicyContext, subject: Subject) -> Block | None:
    approval = subject.approval
    if approval is None or approval.status is ApprovalState.GRANTED:
        return None
    return subject.blocked(Cause.INVALID, f"approval {approval.id} is {approval.status.value}", ref=approval.id)


def actuator_available(_: PolicyContext, subject: Subject) -> Block | None:
    return subject.blocked(Cause.UNSUPPORTED, subject.refusal) or subject.blocked(Cause.NOT_READY, subject.unready)


def target_exists(_: PolicyContext, subject: Subject) -> Block | None:
    if subject.observed is None or not subject.observed.missing:
        return None
    return subject.blocked(Cause.NOT_NEEDED, f"{subject.request.target} was removed outside fleetwarden")


def target_observed(_: PolicyContext, subject: Subject) -> Block | None:
    return subject.blocked(Cause.UNOBSERVED, undecidable(subject.request, subject.observed))


def target_idle(context: PolicyContext, subject: Subject) -> Block | None:
    record = context.ahead.open_record(subject.request.target)
    return None if record is None else busy_with(record, subject.request.kind)


def intent_replaceable(context: PolicyContext, subject: Subject) -> Block | None:
    """Block while the target has an open record, unless it is the intent's own and has not begun.

    Unlike `target_idle`, this lets a new count replace an authorised count.
    """
    record, latest = context.ahead.open_record(subject.request.target), subject.intent
    if record is None or (latest and latest.action_seq == record.seq and record.state is OutboxState.PREPARED):
        return None
    return busy_with(record, subject.request.kind)


def rollout_allows(context: PolicyContext, subject: Subject) -> Block | None:
    """Block a request that may not proceed during the target's running rollout.

    No step is fenced while another record is open, so this need not be checked again at commit 1.
    """
    service = context.configuration.last_good_fleet.services.get(subject.request.target)
    running = None if service is None or not service.capabilities.stepped else context.ahead.rollout(service.name)
    if running is None or may_proceed(subject.request, running):
        return None
    return busy_with(running, subject.request.kind)


def target_unreserved(context: PolicyContext, subject: Subject) -> Block | None:
    """Block while another application's rollout has reserved the target, to stop it for a snapshot."""
    service = context.configuration.last_good_fleet.services.get(subject.request.target)
    if service is None or not (service.capabilities.stepped and service.capabilities.adopts):
        return None
    if (holder := reserving(subject.request, context.tx.outbox.rollouts())) is None:
        return None
    reason = f"{holder.id} of {holder.request.target} has reserved {service.name}, whose data it copies"
    return subject.blocked(Cause.BUSY, reason, ref=holder.id)


def busy_with(record: OutboxRecord, kind: str) -> Block:
    """The block that an open record puts on an action of this kind on its target."""
    unknown, target = record.state is OutboxState.RECOVERY_PENDING, record.request.target
    state = "has an unknown outcome" if unknown else "is running"
    state = "is about to begin" if record.state is OutboxState.PREPARED else state
    note = record.note and f": {record.note}"
    if record.rollout is not None and not unknown:
        waiting = "" if record.rollout.wait is None else f": {record.rollout.wait.text}"
        note = f"{waiting} ({command_of(Verb.SHOW_ROLLOUT, target)})"
    return Block(
        cause=Cause.UNKNOWN_OUTCOME if unknown else Cause.BUSY,
        reason=f"the {record.request.kind.removesuffix('_service')} of {target} {state} ({record.id}){note}",
        service=target,
        kind=kind,
        ref=record.id,
    )


def last_call_settled(context: PolicyContext, subject: Subject) -> Block | None:
    """Block while the last call on the target may still take effect."""
    target, now = subject.request.target, context.tx.now()
    last = context.ahead.last_called(target)
    if last is None or last.horizon_at is None or not may_still_land(last, now):
        return None
    reason = f"the effect of {last.id} on {target} may still land for {seconds(last.horizon_at - now):.1f} s"
    return subject.blocked(Cause.BUSY, reason, until=last.horizon_at, ref=last.id)


def evidence_fresh(context: PolicyContext, subject: Subject) -> Block | None:
    """Block a request whose evidence is older than the last action on its target."""
    request = subject.request
    seen = request.evidence.observed_at
    last = None if seen is None else context.ahead.last_execution(request.target)
    if seen is None or last is None or last.at <= seen:
        return None
    reason = f"the evidence is older than the last action of {request.target} ({last.id})"
    return subject.blocked(Cause.STALE, reason, ref=last.id)


def dependencies_ready(context: PolicyContext, subject: Subject) -> Block | None:
    """Block the request until the service's dependencies are ready.

    Manual requests are exempt, and an unobserved dependency does not block.
    """
    service = _service(context, subject)
    if service is None or not service.depends_on or subject.request.is_manual:
        return None
    if (application := application_of(subject.request)) is not None:  # its members keep their order themselves
        needed = tuple(name for name in service.depends_on if name not in application.names)
        service = msgspec.structs.replace(service, depends_on=needed)
    repaired = repairs(list(context.tx.outbox.open_of_each(service.depends_on).values()))
    return holds_up(service, subject.request, context.configuration.fleet.services, subject.dependencies, repaired)


def no_new_drift(context: PolicyContext, subject: Subject) -> Block | None:
    """Block an automatic request if the service shows new drift.

    An intent is exempt: load decides its count, and `action_needed` compares that with the observed count.
    """
    service = _service(context, subject)
    if service is None or subject.observed is None or subject.request.is_manual:
        return None
    return subject.blocked(Cause.OUTDATED, drift_reason(context.tx, service, subject.observed))


def update_wanted(context: PolicyContext, subject: Subject) -> Block | None:
    """End an update that a person has skipped or paused since it was requested."""
    return subject.blocked(Cause.NOT_NEEDED, objection_to(context.tx, subject.request))


def action_needed(context: PolicyContext, subject: Subject) -> Block | None:
    """Block an action that the service no longer needs.

    Without a usable observation of the current declaration, the action is assumed to be needed.
    """
    service, request = _service(context, subject), subject.request
    if service is None or request.kind not in ACTUATED_KINDS or context.configuration.fleet.error:
        return None
    judged = subject.declared in (None, service) and undecidable(request, subject.observed) is None
    reason = still_needed(request, service, subject.observed) if judged else None
    return subject.blocked(Cause.NOT_NEEDED, reason or (closed(service) if stands_for_intent(request) else None))


def release_failed(context: PolicyContext, subject: Subject) -> Block | None:
    """Block an automatic rollback once its release has moved on or its target cannot be restored."""
    service, request = _service(context, subject), subject.request
    if service is None or (request.kind, request.source) != (Kind.ROLLBACK, Source.DEPLOY_WATCH):
        return None
    history = context.tx.releases.of(service.name)
    if (release := history.of_rollback(request.key)) is None:
        return subject.blocked(Cause.NOT_NEEDED, "a later attempt or release has taken its place")
    found = obsolete(history, release.number, service, subject.observed)
    if found is not None or subject.observed is None or request.revision is None:
        return subject.blocked(Cause.NOT_NEEDED, None if found is None else found.reason)
    obstacle = cannot_restore(request.revision, service, subject.observed)
    return subject.blocked(Cause.NOT_NEEDED, obstacle or removed_snapshot(context.tx, history, release) or None)


def remedy_wanted(context: PolicyContext, subject: Subject) -> Block | None:
    """Block a playbook's remedy once its alert stops or a person or other writer takes over the count."""
    service = _service(context, subject)
    if service is None:
        return None
    return subject.blocked(Cause.NOT_NEEDED, remedy_obstacle(context.tx, subject.request, service, subject.observed))


def samples_fresh(context: PolicyContext, subject: Subject) -> Block | None:
    row = subject.intent
    assert row is not None
    age = context.tx.now() - (row.accepted_at or row.moved_at)
    if age >= int(subject.limits.max_age_s * SECOND):
        reason = f"accepted {seconds(age):.0f} s ago and not executed: its samples are stale"
        return subject.blocked(Cause.INVALID, reason)
    return subject.blocked(Cause.LOAD_CHANGED, evidence_gone(context.tx, row, subject.limits.validity))


def cooldown_over(context: PolicyContext, subject: Subject) -> Block | None:
    service, request = _service(context, subject), subject.request
    if service is None or service.scaling is None:
        return None
    pause_s = service.scaling.cooldown_s(
        up=request.direction == "up", from_zero=request.params.get("from_replicas") == 0
    )
    found = cooldown(context.ahead.last_scale(service.name), context.tx.now(), pause_s, skew_s=subject.limits.skew_s)
    if found.state is CooldownState.OVER:
        return None
    cause = Cause.COOLDOWN if found.state is CooldownState.RUNNING else Cause.COOLDOWN_UNKNOWN
    return subject.blocked(cause, found.reason, until=found.until)


def contract_allows(context: PolicyContext, subject: Subject) -> Block | None:
    assert subject.observed is not None
    fleet, current = context.configuration.fleet, subject.observed.total
    refused = unit_refusal(context.tx, fleet, subject.request, current=current, room=context.room)
    if refused is None:
        return None
    cause = Cause.BOUNDS if refused.lasting else Cause.CONTRACT
    return subject.blocked(cause, refused.reason, until=refused.queues_until)


def policy_allows(context: PolicyContext, subject: Subject) -> Block | None:
    """Block a request that policy does not allow, and store the ruling in `subject`.

    This also fills in the request's revision.
    """
    request, ruling = context.decide(subject.request, approval=subject.approval, exclude=subject.decision_seq)
    subject.request, subject.ruling = request, ruling
    if ruling.block is None or ruling.verdict is Verdict.DENY:
        return ruling.block
    pending = (
        approval.id
        for approval in context.ahead.open_approvals(request.target) or ()
        if approval.request.kind == request.kind and approval.status is ApprovalState.PENDING
    )
    return msgspec.structs.replace(ruling.block, ref=next(pending, ""))


def work_finished(context: PolicyContext, subject: Subject) -> Block | None:
    """Block the action while the service has work in progress.

    This check comes after policy, so that an approval is requested while the service is still busy. An approved rollout
    of our own waits between its steps instead. An intent without an approval gives way to a later tick, which judges
    the load anew.
    """
    service, request, approval = _service(context, subject), subject.request, subject.approval
    if service is None or (approval is not None and service.capabilities.stepped and is_rolling(request)):
        return None
    if (block := work_block(context.tx, request, service, approval)) is None:
        return None
    subject.ruling = None  # nothing is decided while it waits
    gives_way = subject.intent is not None and approval is None
    return subject.blocked(Cause.NOT_NEEDED, block.reason) if gives_way else block


_S = Stage
_ADMIT = _S.ADMIT | _S.ADMIT_EXTERNAL
_INTENT = _S.DISPATCH | _S.START_INTENT
_START = _S.START | _S.START_INTENT
_DECIDED = _S.GRANT | _S.DISPATCH | _START

CHECKS: tuple[tuple[Check, Stage], ...] = (
    (authorisation_current, _START),
    (intent_current, _INTENT),
    (registry_readable, _S.PROPOSE | _DECIDED),
    (count_free, _S.PROPOSE),
    (declaration_current, _S.PROPOSE | _S.GRANT | _START),
    (deploy_current, _S.ADMIT),
    (service_declared, _S.REVIEW | _DECIDED),
    (request_intact, _START),
    (approval_granted, _S.DISPATCH | _START),
    (actuator_available, _START),
    (target_exists, _S.REVIEW | _S.GRANT),
    (target_observed, _DECIDED),
    (target_idle, _S.ADMIT | _S.GRANT | _S.DISPATCH | _S.CLAIM),
    (intent_replaceable, _S.PROPOSE),
    (rollout_allows, _S.ADMIT | _S.PROPOSE | _S.GRANT | _S.DISPATCH | _S.CLAIM),
    (target_unreserved, _S.ADMIT | _DECIDED | _S.CLAIM),
    (last_call_settled, _S.ADMIT | _DECIDED | _S.CLAIM),
    (evidence_fresh, _ADMIT | _DECIDED),
    (dependencies_ready, _START),
    (no_new_drift, _S.START),
    (action_needed, _S.REVIEW | _DECIDED),
    (update_wanted, _S.REVIEW | _DECIDED),
    (release_failed, _S.REVIEW | _S.GRANT | _S.START),
    (remedy_wanted, _S.REVIEW | _S.GRANT | _S.START),
    (samples_fresh, _INTENT),
    (cooldown_over, _S.PROPOSE | _INTENT),
    (contract_allows, _INTENT),
    (policy_allows, ~_S.PROPOSE),
    (work_finished, _S.ADMIT | _DECIDED),
)
_BY_STAGE = {stage: tuple(check for check, stages in CHECKS if stage & stages) for stage in Stage}
