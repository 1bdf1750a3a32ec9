"""Commit 1: the preflight checks and the fence, in one transaction.

Under the admission lock and the locked lease, it runs the preconditions against the latest observation. The record then
becomes `running`, is abandoned or waits. The side effect starts only after the commit. A refusal uses no budget and
states its effect on the approval.

Most records are fenced in batches under the shared admission lock, since starting one changes nothing that another's
checks read. The others need the exclusive lock and a transaction of their own: grants and implied kinds use a budget
slot here, a count may take scarce capacity, and a pin changes the desired state. The lock is never upgraded.
"""

from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum

import msgspec

from fleetwarden.controllers.admission.context import Lock, PolicyContext, PolicyInputs
from fleetwarden.controllers.admission.gate import charge
from fleetwarden.controllers.admission.preconditions import (
    IntentLimits,
    Stage,
    Subject,
    first_block,
)
from fleetwarden.controllers.execution.batching import ROW_WAIT_S
from fleetwarden.controllers.execution.settlement import end_rollout
from fleetwarden.controllers.observation.capture import keep
from fleetwarden.controllers.state import application_turns, releases
from fleetwarden.controllers.state.authors import record_recall
from fleetwarden.controllers.state.capacity import competes
from fleetwarden.controllers.state.intent_chain import report_inconsistency
from fleetwarden.controllers.state.intents import end_blocked
from fleetwarden.controllers.state.overrides import may_pin, pin_override
from fleetwarden.controllers.state.playbook_effects import begin_remedy
from fleetwarden.controllers.state.rollback_queue import retry_follow_up
from fleetwarden.controllers.state.versions import restorable
from fleetwarden.controllers.state.work_waits import report_cut, waiting_since
from fleetwarden.domain.actions import (
    ActionApproval,
    ActionRequest,
    Kind,
    LeaseFence,
    OutboxRecord,
    Verdict,
    stands_for_intent,
)
from fleetwarden.domain.blocks import Block, Cause, Disposition
from fleetwarden.domain.failures import Halted
from fleetwarden.domain.fleet import Fleet, ObservedService, Service
from fleetwarden.domain.identifiers import JsonValue, Micros, show_id
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind, act_of, approval_ended_notice
from fleetwarden.domain.reconciliation.planner import with_evidence
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.rollback import Target, stable
from fleetwarden.domain.releases.versions import SUPERSEDED
from fleetwarden.domain.rollouts import steps
from fleetwarden.domain.rollouts.coexistence import supersedes
from fleetwarden.domain.rollouts.decisions import halted
from fleetwarden.domain.rollouts.work import having_waited
from fleetwarden.ports.stores import Tx


class PreflightResult(StrEnum):
    RUNNING = "running"  # fenced: the call may begin now
    ENDED = "ended"  # abandoned; `reason` says why
    WAITS = "waits"  # still prepared; retried on a later pass
    NOT_BEGUN = "not_begun"  # fenced, but prepared again since its call did not begin
    GONE = "gone"  # no longer prepared: another executor has it
    EXCLUSIVE = "exclusive"  # still prepared; repeat in a new transaction under the exclusive lock


class CallPlan(Record):
    """The actuator's declared properties for a call. Times are in microseconds."""

    gap_us: Micros
    deadline_us: Micros
    lateness_us: Micros | None
    final_if_acknowledged: bool
    lease_us: Micros = 0  # minimum extension of the executor's lease
    refusal: str | None = None  # why the actuator can never execute it
    unready: str | None = None  # why its substrate is blocked now
    stepped: bool = False  # the rollout controller makes its calls


class Preflight(Record):
    result: PreflightResult
    reason: str = ""
    record: OutboxRecord | None = None


class Candidate(Record):
    """A prepared record and what was gathered for it just before commit 1, which was sent at `sent` (monotonic)."""

    record: OutboxRecord
    service: Service | None
    observed: ObservedService | None
    dependencies: Mapping[str, ObservedService]
    captured: Mapping[str, JsonValue] | None
    plan: CallPlan
    inputs: PolicyInputs
    sent: float


def needs_exclusive(record: OutboxRecord, fleet: Fleet) -> bool:
    """Whether starting the record affects the checks of others. Implied kinds show only in the policy check."""
    request = record.request
    return record.approval_seq is not None or may_pin(request) or request.is_remedy or competes(fleet, request)


def commit_one(
    tx: Tx,
    candidates: Sequence[Candidate],
    *,
    fence: LeaseFence,
    limits: IntentLimits,
    exclusive: bool,
    too_late: Callable[[Candidate, Sequence[Candidate]], str | None],
) -> list[Preflight]:
    """Recheck prepared records and fence them. Raises Fenced if the lease is lost.

    The lock is `exclusive` only for a single candidate. `too_late` defers a candidate, given those already fenced here.
    """
    inputs = max(candidates, key=lambda candidate: candidate.sent).inputs
    targets = [candidate.record.request.target for candidate in candidates]
    context = inputs.open(tx, targets, lock=Lock.EXCLUSIVE if exclusive else Lock.SHARED)
    if not outlives_the_calls(tx, fence, [candidate.plan for candidate in candidates]):
        # Not raised: the new token has to be committed, or a late heartbeat could revive the one that was given up.
        return [Preflight(result=PreflightResult.WAITS, reason=f"the {fence.cadence} lease had expired")] * len(targets)
    if len(candidates) > 1:
        tx.limit_lock_waits(ROW_WAIT_S)
    tx.outbox.lock([candidate.record.seq for candidate in candidates])
    checked: list[Preflight] = []
    fenced: list[Candidate] = []
    for candidate in candidates:
        checked.append(
            _check_and_fence(context, candidate, fence, limits, too_late(candidate, fenced), exclusive=exclusive)
        )
        if checked[-1].result is PreflightResult.RUNNING:
            keep(tx, candidate.record.seq, candidate.captured)
            fenced.append(candidate)
        elif checked[-1].result is PreflightResult.ENDED:  # its budget slot is free again
            context.budgets.forget_uses()
    return checked


def _check_and_fence(
    context: PolicyContext,
    candidate: Candidate,
    fence: LeaseFence,
    limits: IntentLimits,
    late: str | None,
    *,
    exclusive: bool,
) -> Preflight:
    tx, plan = context.tx, candidate.plan
    record = tx.outbox.get(candidate.record.seq)
    if record.state is not OutboxState.PREPARED:
        return Preflight(result=PreflightResult.GONE, reason=f"{record.id} is {record.state.value}", record=record)
    if not exclusive and needs_exclusive(record, context.configuration.last_good_fleet):
        return Preflight(result=PreflightResult.EXCLUSIVE, record=record)
    for_intent = stands_for_intent(record.request)
    subject = Subject(
        with_evidence(record.request, candidate.observed),
        declared=candidate.service,
        observed=candidate.observed,
        dependencies=candidate.dependencies,
        approval=None if record.approval_seq is None else tx.approvals.get(record.approval_seq),
        intent=tx.intents.by_action(record.seq) if for_intent else None,
        record=record,
        decision_seq=record.decision_seq,
        limits=limits,
        refusal=plan.refusal,
        unready=late or plan.unready,
    )
    block = first_block(context, subject, Stage.START_INTENT if for_intent else Stage.START)
    if block is None and subject.intent is not None:
        problem = report_inconsistency(tx, subject.intent, tx.decisions.get(record.decision_seq), record)
        block = subject.blocked(Cause.INVALID, problem or None)
    if block is not None:
        return _wait_or_abandon(tx, record, subject, block)
    request, ruling = subject.request, subject.ruling
    assert ruling is not None
    assert candidate.service is not None
    if ruling.implied and not exclusive:
        return Preflight(result=PreflightResult.EXCLUSIVE, record=record)
    if candidate.service.capabilities.stepped and supersedes(request):
        _end_running_rollout(tx, record, candidate.service)
    started = tx.outbox.start(
        record.seq,
        fence=fence,
        horizon_at=tx.now() + plan.gap_us + plan.deadline_us + (plan.lateness_us or 0),
        final_if_acknowledged=plan.final_if_acknowledged,
        negatives_by_person=plan.lateness_us is None,
        request=request,
    )
    record_recall(tx, request)
    begin_remedy(tx, started, candidate.service)
    releases.action_began(tx, started)
    application_turns.action_began(tx, started)
    if plan.stepped:
        rollout = steps.begun(request, returns=_returns(tx, request, candidate.service))
        rollout = having_waited(rollout, waiting_since(tx, request))
        started = tx.outbox.roll(msgspec.structs.replace(started, rollout=rollout, idle=True))
    for implied, basis in ruling.implied:
        charge(tx, implied, basis, f"{record.id} ({request.kind}) has that effect", action=record.seq)
    if not record.note:  # otherwise it was fenced before, and its call did not begin
        pin_override(tx, request, candidate.service)
        report_cut(tx, started, candidate.service, candidate.observed)
        if ruling.verdict is Verdict.ALLOW_NOTIFY:
            _notify(tx, started)
    return Preflight(result=PreflightResult.RUNNING, record=started)


def _returns(tx: Tx, request: ActionRequest, service: Service) -> bool:
    """Whether a release brings the revision that a rollback would restore."""
    if request.revision is None or not releases.is_release(request) or not service.rollout.pause_s:
        return False
    history = tx.releases.of(service.name)
    left = history.released
    if left is None or (not request.revision.definition and left.revision.version == request.revision.version):
        return False
    target = stable(history, left.revision, service, restorable(tx, service, history, request.evidence.facts))
    return isinstance(target, Target) and target.release.revision.matches(request.revision)


def _end_running_rollout(tx: Tx, by: OutboxRecord, service: Service) -> None:
    if (running := tx.outbox.rollout_of(service.name)) is not None and running.rollout is not None:
        if by.request.kind == Kind.ROLLBACK and by.request.is_manual:
            releases.recalled(tx, service.name)
        reason = Halted.SUPERSEDED_BY_ACTION.of(action=by.id, what=act_of(by.request))
        rollout = halted(running.rollout, SUPERSEDED, reason)
        end_rollout(tx, running, rollout, service, watch_window_s=0.0)


def outlives_the_calls(tx: Tx, fence: LeaseFence, plans: Sequence[CallPlan]) -> bool:
    """Check the lease and extend it to cover the calls. Return False if it had expired. Raises Fenced."""
    needed = max(2 * plan.gap_us + plan.deadline_us for plan in plans)  # one gap before the call, one for commit 2
    tx.leases.lock_if_expiring(fence, tx.now() + needed)
    if tx.leases.check(fence) > tx.now() + needed:
        return True
    ttl_us = max(needed, *(plan.lease_us for plan in plans))
    return tx.leases.acquire(fence.cadence, fence.shard, fence.holder, ttl_us) == fence


def _notify(tx: Tx, record: OutboxRecord) -> None:
    """Write the `auto_notify` notice with the fence, so that only started actions are announced."""
    request = record.request
    code = NoticeCode.ACTION_WOULD_BEGIN if request.dry_run else NoticeCode.ACTION_BEGUN
    notice = Notice(
        kind=NoticeKind.ACTION,
        reason=code.of(action=act_of(request), purpose=request.reason),
        actor=request.asked_by,
        subject=request.target,
        facts={"decision": show_id("D", record.decision_seq), "action": record.id},
    )
    tx.journal.notify(notice)


def _wait_or_abandon(tx: Tx, record: OutboxRecord, subject: Subject, block: Block) -> Preflight:
    """Leave a blocked record waiting, or abandon it.

    A request that policy now blocks gives up its authorisation, so that its target is free. An intent keeps its
    authorisation.
    """
    by_policy = subject.ruling is not None and not subject.ruling.allows
    reason = f"refused by the preflight check: {block.reason}" if by_policy else block.reason
    intent, approval = subject.intent, subject.approval
    if intent is not None and end_blocked(tx, intent, msgspec.structs.replace(block, reason=reason)) is not None:
        return Preflight(result=PreflightResult.ENDED, reason=reason, record=tx.outbox.get(record.seq))
    if block.info.disposition is Disposition.WAIT and (intent is not None or not by_policy):
        return Preflight(result=PreflightResult.WAITS, reason=reason, record=record)
    ended = tx.outbox.abandon(record.seq, reason)
    if not block.final:
        retry_follow_up(tx, ended)
    elif approval is not None and approval.status is ApprovalState.GRANTED:
        void_approval(tx, approval, reason)
    return Preflight(result=PreflightResult.ENDED, reason=reason, record=ended)


def end_approval(tx: Tx, approval: ActionApproval, to: ApprovalState, note: str) -> None:
    """End a granted approval in silence."""
    tx.approvals.move(approval.seq, came_from=approval.status, to=to, note=note)


def void_approval(tx: Tx, approval: ActionApproval, why: str) -> None:
    """End a granted approval whose action will not run, and notify of that."""
    end_approval(tx, approval, ApprovalState.VOIDED, f"not executed: {why}")
    tx.journal.notify(approval_ended_notice(approval, NoticeCode.APPROVAL_VOIDED, why))
