"""The gate: the only place where a request becomes an authorisation.

`admit` is one transaction under the fleet's admission lock. It reads budgets, overrides and freezes, records each
decision, and depending on the verdict writes a `prepared` outbox row, a pending approval or nothing. That row is the
authorisation; nothing is passed in memory. The gate neither observes nor acts, and fails closed: an error during a
decision is a recorded denial.
"""

from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum

import msgspec

from fleetwarden.controllers.admission import callers
from fleetwarden.controllers.admission.context import Lock, PolicyContext, PolicyInputs
from fleetwarden.controllers.admission.preconditions import (
    Stage,
    Subject,
    first_block,
)
from fleetwarden.controllers.admission.read_ahead import ReadAhead
from fleetwarden.controllers.runtime.preview import preview_transaction
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state.config_snapshots import ConfigSnapshots
from fleetwarden.controllers.state.effects import with_present_effect
from fleetwarden.controllers.state.intents import approval_withdrawn
from fleetwarden.domain.actions import (
    ACTUATED_KINDS,
    ActionApproval,
    ActionDecision,
    ActionRequest,
    Kind,
    LeaseFence,
    OutboxRecord,
    Source,
    Verdict,
)
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.errors import OutboxConflict
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND, Micros, canonical_json, digest
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind, act_of, approval_notice
from fleetwarden.domain.policy import engine as policies
from fleetwarden.domain.policy.approvers import Approvers, describe_needed, needed_for
from fleetwarden.domain.policy.budgets import ACCOUNT, CHARGED
from fleetwarden.domain.policy.external import executed_externally
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.revisions import DEFINITION, applies_edits
from fleetwarden.domain.releases.risks import approval_obstacle
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.stores import ApprovalDraft, DecisionDraft, OutboxDraft, Store, Tx

REPEAT_AFTER: Micros = 3600 * SECOND  # interval for re-recording an unchanged denial
REBUILD_SPAN: Micros = 86_400 * SECOND  # how far back a missing execution row could still block an action

DeferralCheck = Callable[[Tx, ActionRequest], Block | None]


class AdmissionResult(StrEnum):
    """The result of admitting a request."""

    PREPARED = "prepared"  # authorised: an outbox row waits for the executor
    ALLOWED = "allowed"  # authorised, and there is nothing for our executor to do
    QUEUED = "queued"  # approval was requested
    WAITING = "waiting"  # approval is already pending; nothing was written
    DENIED = "denied"
    REPEATED = "repeated"  # denied as before, for the same reason; nothing was written
    BUSY = "busy"  # the target has an open action, or its last call may still take effect
    STALE = "stale"  # the evidence is older than the target's last settled action
    DEFERRED = "deferred"  # this pass reached its action limit


class Admission(Record):
    """The admission result for one request, with the records written."""

    request: ActionRequest
    answer: AdmissionResult
    reason: str
    decision: ActionDecision | None = None
    approval: ActionApproval | None = None
    record: OutboxRecord | None = None
    block: Block | None = None  # why it does not go ahead


class Gate:
    """Admits requests.

    `prepared_ttl_s` is how long an authorisation waits for the executor before expiring. `claim` records the request's
    host placement in the same transaction, or returns why it is no longer valid.
    """

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        wakes: Wakeups,
        *,
        prepared_ttl_s: float,
        claim: Callable[[Tx, ActionRequest], str | None] | None = None,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._wakes = wakes
        self._ttl = int(prepared_ttl_s * SECOND)
        self.texts = ConfigSnapshots()
        self._claim = claim

    def admit(
        self,
        requests: Sequence[ActionRequest],
        *,
        fence: LeaseFence | None,
        most: int | None = None,
        still: Callable[[Tx], object] | None = None,
        declared: Mapping[str, Service] | None = None,
        deferred: DeferralCheck | None = None,
    ) -> list[Admission]:
        """Decide these requests, in order, in one transaction.

        `fence` is the controller's lease, or None for an operator. `still` raises Fenced if the caller has lost its
        claim. At most `most` requests are prepared or queued; the rest are DEFERRED without a decision. `declared` has
        the declarations that the requests were planned from. A request for which `deferred` finds a block is STALE.
        Raises Fenced, StoreUnavailable or OutboxConflict.
        """
        if not requests:
            return []
        return self._store.transact(
            "admit", self._admission_transaction(requests, fence, most, still, declared, deferred)
        )

    def rehearse(self, requests: Sequence[ActionRequest], *, most: int | None = None) -> list[Admission]:
        """Preview `admit` by running its transaction and rolling it back.

        The returned decisions, records and approvals are not stored. Raises StoreUnavailable.
        """
        return preview_transaction(self._store, self._admission_transaction(requests, None, most)) if requests else []

    def _admission_transaction(
        self,
        requests: Sequence[ActionRequest],
        fence: LeaseFence | None,
        most: int | None,
        still: Callable[[Tx], object] | None = None,
        declared: Mapping[str, Service] | None = None,
        deferred: DeferralCheck | None = None,
    ) -> Callable[[Tx], list[Admission]]:
        inputs = PolicyInputs(self._configuration)
        targets, keys = [request.target for request in requests], [request.key for request in requests]

        def run(tx: Tx) -> list[Admission]:
            context = inputs.open(tx, targets, keys=keys, lock=Lock.EXCLUSIVE, fence=fence)
            if still is not None:
                still(tx)
            tx.executions.rebuild(targets, tx.now() - REBUILD_SPAN)
            self.texts.keep(tx, context.configuration)
            spent, admissions = 0, []
            for request in requests:
                if most is not None and spent >= most:
                    admissions.append(
                        Admission(
                            request=request,
                            answer=AdmissionResult.DEFERRED,
                            reason="deferred: this pass reached its action limit",
                        )
                    )
                    continue
                service = declared.get(request.target) if declared else None
                admission = self._admit_one(context, request, service, deferred)
                spent += admission.answer in (AdmissionResult.PREPARED, AdmissionResult.QUEUED)
                admissions.append(admission)
            return admissions

        return run

    def _admit_one(
        self, context: PolicyContext, request: ActionRequest, declared: Service | None, deferred: DeferralCheck | None
    ) -> Admission:
        tx, configuration = context.tx, context.configuration
        if (before := context.ahead.decision(request.key)) is not None:
            return self._redelivered(tx, before, request)
        subject, block = precheck(context, request, declared)
        request, ruling = subject.request, subject.ruling
        if ruling is None:
            assert block is not None
            result = AdmissionResult.STALE if block.cause is Cause.STALE else AdmissionResult.BUSY
            return Admission(request=request, answer=result, reason=block.reason, block=block)
        if (done := simulated_already(tx, configuration, request)) is not None:
            return Admission(request=request, answer=AdmissionResult.REPEATED, reason=done)
        waiting = _open_approvals(tx, request, context.ahead)
        account = ruling.numbers.get(ACCOUNT, "") if request.is_manual and not request.break_glass else ""
        if ruling.verdict is Verdict.QUEUE_APPROVAL and waiting:
            pending = waiting[-1]
            if account and pending.digest != request.digest():
                ruling = callers.slot_denial(tx, request, ruling, pending) or ruling
            elif account or not (_replaces(request, pending) or callers.yields_to(tx, pending, request)):
                reason = f"waiting for approval {pending.id}"
                return Admission(
                    request=request, answer=AdmissionResult.WAITING, reason=reason, approval=pending, block=block
                )
        if ruling.verdict is Verdict.DENY:
            return self._deny_caller(tx, request, ruling, account) if account else self._deny(tx, request, ruling)
        if deferred is not None and (late := deferred(tx, request)) is not None:
            return Admission(request=request, answer=AdmissionResult.STALE, reason=late.reason, block=late)
        if self._claim is not None and (moved := self._claim(tx, request)) is not None:
            block = subject.blocked(Cause.STALE, moved)
            return Admission(request=request, answer=AdmissionResult.STALE, reason=moved, block=block)
        request = with_present_effect(tx, request, configuration.fleet.services.get(request.target))
        draft = draft_of(request, ruling)
        decision = tx.decisions.append(draft)
        context.budgets.note(draft)
        _notify_break_glass(tx, decision)
        if ruling.verdict is Verdict.QUEUE_APPROVAL:
            return self._queue_for_approval(tx, configuration, decision, ruling, waiting)
        _withdraw_unneeded(tx, waiting, decision, account)
        if request.kind not in ACTUATED_KINDS:
            return Admission(request=request, answer=AdmissionResult.ALLOWED, reason=ruling.reason, decision=decision)
        return self.prepare(tx, decision, None)

    def _redelivered(self, tx: Tx, before: ActionDecision, request: ActionRequest) -> Admission:
        """Handle a repeated key: return the stored result for the same request, or raise a conflict."""
        if before.request_digest != request.digest() or before.request.break_glass != request.break_glass:
            raise OutboxConflict(f"key {request.key} was used for another request ({before.id})")
        record = tx.outbox.by_key(request.key)
        approval = None if before.approval_seq is None else tx.approvals.get(before.approval_seq)
        result = {Verdict.DENY: AdmissionResult.DENIED, Verdict.QUEUE_APPROVAL: AdmissionResult.QUEUED}.get(
            before.verdict, AdmissionResult.ALLOWED
        )
        if record is not None:
            result = AdmissionResult.PREPARED
        return Admission(
            request=request, answer=result, reason=before.reason, decision=before, approval=approval, record=record
        )

    def _deny(self, tx: Tx, request: ActionRequest, ruling: policies.Ruling) -> Admission:
        result, decision = AdmissionResult.REPEATED, repeated_denial(tx, request, ruling)
        if decision is None:
            result, decision = AdmissionResult.DENIED, tx.decisions.append(draft_of(request, ruling))
            _notify_break_glass(tx, decision)
        return Admission(request=request, answer=result, reason=ruling.reason, decision=decision, block=ruling.block)

    def _deny_caller(self, tx: Tx, request: ActionRequest, ruling: policies.Ruling, account: str) -> Admission:
        """Deny a caller that has its own rules. A repeated denial is not recorded, nor any beyond the hourly limit."""
        denials = callers.recent_denials(tx, account)
        decision = callers.same_denial(denials, request, ruling)
        if decision is None and len(denials) < callers.DENIALS_MAX:
            return self._deny(tx, request, ruling)
        unrecorded = f"; not recorded, because {account} was denied {callers.DENIALS_MAX} times within an hour"
        reason = ruling.reason + ("" if decision else unrecorded)
        return Admission(
            request=request, answer=AdmissionResult.REPEATED, reason=reason, decision=decision, block=ruling.block
        )

    def _queue_for_approval(
        self,
        tx: Tx,
        configuration: Configuration,
        decision: ActionDecision,
        ruling: policies.Ruling,
        waiting: Sequence[ActionApproval],
    ) -> Admission:
        for old in waiting:  # end it first: only one may be pending per kind and target
            withdraw(tx, old, f"replaced by another request ({decision.id})", None)
        waives = tuple(sorted(ruling.queued_by))
        approval = request_approval(tx, configuration, decision, ruling.reason, waives, ruling.approvers)
        for old in waiting:
            tx.approvals.replaced(old.seq, approval.seq)
        return Admission(
            request=decision.request,
            answer=AdmissionResult.QUEUED,
            reason=ruling.reason,
            decision=decision,
            approval=approval,
            block=ruling.block and msgspec.structs.replace(ruling.block, ref=approval.id),
        )

    def prepare(self, tx: Tx, decision: ActionDecision, approval: ActionApproval | None) -> Admission:
        """Write the authorisation of an allowed decision.  Part of the caller's transaction."""
        record = tx.outbox.prepare(
            OutboxDraft(
                request=decision.request,
                decision_seq=decision.seq,
                approval_seq=None if approval is None else approval.seq,
                policy_digest=decision.policy_digest,
                host=str(decision.request.identity.get("host", "")),
                expires_at=tx.now() + self._ttl,
            )
        )
        if decision.action_seq is None:  # a reauthorised intent links its latest record itself
            tx.decisions.link(decision.seq, action_seq=record.seq)
        tx.after_commit(self._wakes.waker("action_executor"))
        return Admission(
            request=decision.request,
            answer=AdmissionResult.PREPARED,
            reason=decision.reason,
            decision=decision,
            approval=approval,
            record=record,
        )


def precheck(
    context: PolicyContext, request: ActionRequest, declared: Service | None = None
) -> tuple[Subject, Block | None]:
    """Run the gate's checks of a request without writing anything.

    The returned subject has a ruling if the checks got as far as the policy.
    """
    subject = Subject(request, declared=declared)
    return subject, first_block(
        context, subject, Stage.ADMIT if request.kind in ACTUATED_KINDS else Stage.ADMIT_EXTERNAL
    )


def repeated_denial(tx: Tx, request: ActionRequest, ruling: policies.Ruling) -> ActionDecision | None:
    """The recent decision that already records this denial of a controller's request."""
    last = None if request.is_manual else tx.decisions.latest(request.kind, request.target, request.source)
    if last is None or tx.now() - last.at >= REPEAT_AFTER or last.request_digest != request.digest():
        return None
    fields = ("verdict", "code", "rule", "rule_source", "policy_digest")
    return last if all(getattr(last, field) == getattr(ruling, field) for field in fields) else None


def simulated_already(tx: Tx, configuration: Configuration, request: ActionRequest) -> str | None:
    """Detect a controller's dry run that repeats the last one, with the same request, policy and observation.

    A dry run fixes nothing, so it would otherwise write rows or request approval on every pass.
    """
    if not request.dry_run or request.is_manual:
        return None
    last = tx.decisions.latest(request.kind, request.target, request.source)
    if last is None or last.action_seq is None or last.policy_digest != configuration.policy.digest:
        return None
    if last.request_digest != request.digest() or tx.now() - last.at >= REPEAT_AFTER:
        return None
    record = tx.outbox.get(last.action_seq)
    same = canonical_json(record.request.evidence.facts) == canonical_json(request.evidence.facts)
    return f"already simulated ({record.id})" if same and record.state is OutboxState.SIMULATED else None


def withdraw(tx: Tx, approval: ActionApproval, note: str, by: int | None) -> ActionApproval:
    """Supersede an open approval and any scale intent that waits for it."""
    approval_withdrawn(tx, approval, note)
    return tx.approvals.move(
        approval.seq, came_from=approval.status, to=ApprovalState.SUPERSEDED, note=note, superseded_by=by
    )


def request_approval(
    tx: Tx,
    configuration: Configuration,
    decision: ActionDecision,
    reason: str,
    waives: tuple[str, ...],
    approvers: Approvers | None,
) -> ActionApproval:
    """Request approval from the rule's approvers, or else the team that owns the target."""
    ttl = configuration.policy.options.approval_expires_s
    service = configuration.last_good_fleet.services.get(decision.request.target)
    owner = "" if service is None else service.owner
    approval = tx.approvals.file(
        ApprovalDraft(
            request=decision.request,
            digest=decision.request_digest,
            decision_seq=decision.seq,
            reason=reason,
            waives=waives,
            expires_at=tx.now() + int(ttl * SECOND),
            needed=needed_for(approvers, owner),
        )
    )
    tx.decisions.link(decision.seq, approval_seq=approval.seq)
    _notify_of_approval(tx, approval, decision)
    return approval


def _open_approvals(tx: Tx, request: ActionRequest, ahead: ReadAhead) -> Sequence[ActionApproval]:
    """Return the open approvals that this request could reuse or replace.

    A claimed approval is never replaced: the same request reuses it, and a different one gets its own.
    """
    open_ = [
        approval for approval in ahead.open_approvals(request.target) or () if approval.request.kind == request.kind
    ]
    claimed = [approval for approval in open_ if _claimed(tx, approval)]
    return [approval for approval in claimed if approval.digest == request.digest()] or [
        approval for approval in open_ if approval not in claimed
    ]


def _withdraw_unneeded(tx: Tx, waiting: Sequence[ActionApproval], allowed: ActionDecision, account: str) -> None:
    """Withdraw the approvals that an allowed request replaces.

    A caller with an `account` does not withdraw other callers' approvals for a different change.
    """
    for old in waiting:
        if account and old.digest != allowed.request_digest and callers.account_of_approval(tx, old) != account:
            continue
        if not _claimed(tx, old) and (DEFINITION not in old.request.params or applies_edits(allowed.request)):
            is_same = old.digest == allowed.request_digest
            why = "allows it without approval" if is_same else "has allowed a newer request in its place"
            withdraw(tx, old, f"no longer needed: {allowed.id} {why}", None)


def _claimed(tx: Tx, approval: ActionApproval) -> bool:
    """Whether an external executor has claimed it, or its action has begun."""
    record = None if approval.status is ApprovalState.PENDING else tx.outbox.by_approval(approval.seq)
    begun = (OutboxState.RUNNING, OutboxState.RECOVERY_PENDING)
    return record is not None and (executed_externally(approval.request) or record.state in begun)


def _replaces(request: ActionRequest, pending: ActionApproval) -> bool:
    """Whether the request supersedes a pending approval.

    An operator's request always does. A controller's does only if the declaration changed, or if the direction reversed
    and the pending request is not an operator's. An identical action supersedes it only with break-glass, or when an
    operator takes over a reconciler request without votes, which would be voided once it is no longer needed.
    """
    old = pending.request
    if pending.digest == request.digest():
        takes_over = request.holds and old.source == Source.RECONCILER and not pending.votes
        return takes_over or (request.break_glass and not old.break_glass)
    if request.is_manual:
        return True
    if old.is_manual:
        return old.identity != request.identity
    if DEFINITION in request.params and DEFINITION not in old.params:
        return True
    return old.identity != request.identity or old.direction != request.direction or old.kind == Kind.SCALE


def draft_of(request: ActionRequest, ruling: policies.Ruling) -> DecisionDraft:
    """Build the decision draft for a ruling."""
    return DecisionDraft(
        request=request,
        verdict=ruling.verdict,
        code=ruling.code,
        reason=ruling.reason,
        rule=ruling.rule,
        rule_source=ruling.rule_source,
        policy_digest=ruling.policy_digest,
        numbers=ruling.numbers,
        waives=tuple(sorted(ruling.queued_by)),
    )


def charge(
    tx: Tx, request: ActionRequest, basis: policies.Ruling | ActionDecision, cause: str, *, action: int | None = None
) -> None:
    """Use a slot of the request's budgets, once. With an `action`, it counts only while that is fenced or has run."""
    key = digest([CHARGED, request.key, request.kind, *([] if action is None else [action])])
    if action is not None and tx.decisions.by_key(key) is not None:
        return
    decision = tx.decisions.append(
        DecisionDraft(
            request=msgspec.structs.replace(request, key=key),
            verdict=Verdict.ALLOW,
            code=CHARGED,
            reason=f"counted against the budgets of {request.kind}: {cause}",
            rule=basis.rule,
            rule_source=basis.rule_source,
            policy_digest=basis.policy_digest,
            numbers=basis.numbers,
        )
    )
    if action is not None:
        tx.decisions.link(decision.seq, action_seq=action)


def _notify_of_approval(tx: Tx, approval: ActionApproval, decision: ActionDecision) -> None:
    """Send the notification that an approval was requested.

    It gives one reason. If that reason is a risk or a limit, the action's purpose is added as the cause.
    """
    request = approval.request
    why = approval_obstacle(approval, decision) or request.reason
    reason = NoticeCode.APPROVAL_REQUESTED.of(
        action=act_of(request),
        why=why,
        lasting="" if request.lasting_effect in why else request.lasting_effect,
        approvers=describe_needed(approval.needed),
    )
    cause = "" if request.reason in why else request.reason
    tx.journal.notify(
        approval_notice(approval.id, reason, request.asked_by, request.target, decision=decision.id, cause=cause)
    )


def _notify_break_glass(tx: Tx, decision: ActionDecision) -> None:
    request = decision.request
    if request.break_glass:
        passed = "rate" if decision.numbers.get("rate", {}).get("break_glass") else ""
        reason = NoticeCode.BREAK_GLASS_USED.of(
            action=act_of(request),
            by=request.requested_by,
            verdict=decision.verdict.value,
            passed=passed,
            purpose=request.reason,
        )
        notice = Notice(
            kind=NoticeKind.BREAK_GLASS,
            reason=reason,
            actor=request.requested_by,
            subject=request.target,
            severity="critical",
            facts={"decision": decision.id, "passes": ["freeze", "window", "rate"]},
        )
        tx.journal.notify(notice)
