"""Claims and results of external actions, each recorded exactly once.

A claim is the external actor's commit 1: its transaction rechecks policy, freezes, budgets and the grant, and writes
the record before any side effect. An unreported claim becomes an unknown outcome, which the claimant or an operator
settles. It can never be claimed again.
"""

import msgspec

from fleetwarden.controllers.admission import preconditions
from fleetwarden.controllers.admission.context import PolicyContext, PolicyInputs
from fleetwarden.controllers.admission.gate import draft_of
from fleetwarden.controllers.execution.preflight import void_approval
from fleetwarden.controllers.execution.settlement import end_record, outbox_end
from fleetwarden.controllers.state.config_snapshots import ConfigSnapshots
from fleetwarden.domain.actions import (
    ActionApproval,
    ActionDecision,
    ActionRequest,
    LeaseFence,
    OutboxRecord,
    Outcome,
    Verdict,
)
from fleetwarden.domain.blocks import Block
from fleetwarden.domain.errors import Conflict, FleetError, NotFound, Refused
from fleetwarden.domain.identifiers import rfc3339, show_id
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind, act_of
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.policy.external import (
    CADENCE,
    ExternalLimits,
    ExternalState,
    Stage,
    executed_externally,
    stage_of,
)
from fleetwarden.domain.records import Record
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import DecisionDraft, OutboxDraft, Store, Tx

_OPEN = frozenset({ExternalState.RUNNING, ExternalState.RECOVERY_PENDING})


class ExternalAction(Record):
    """An external action: its original decision, approval, outbox record and current stage."""

    decision: ActionDecision
    approval: ActionApproval | None
    record: OutboxRecord | None
    stage: Stage

    @property
    def request(self) -> ActionRequest:
        return self.decision.request


def read_external(tx: Tx, decision_seq: int, limits: ExternalLimits) -> ExternalAction:
    """Read a decision's external action. Raises NotFound if it is missing or not external."""
    decision = tx.decisions.get(decision_seq)
    if not executed_externally(decision.request):
        raise NotFound(f"{decision.id} does not refer to an external action", hint=f"decisions show {decision.id}")
    approval = None if decision.approval_seq is None else tx.approvals.get(decision.approval_seq)
    if approval is not None and approval.decision_seq != decision_seq:  # the decision of its claim
        decision = tx.decisions.get(approval.decision_seq)
    record = None if approval is None else tx.outbox.by_approval(approval.seq)
    if record is None and approval is None:
        record = tx.outbox.by_key(decision.request.key)
    stage = stage_of(decision, approval, record, tx.now(), limits)
    return ExternalAction(decision=decision, approval=approval, record=record, stage=stage)


class ClaimService:
    """Records claims and results, within the time `limits`."""

    def __init__(
        self, store: Store, configuration: ConfigurationSource, texts: ConfigSnapshots, *, limits: ExternalLimits
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._texts = texts
        self.limits = limits

    def show(self, decision_seq: int) -> ExternalAction:
        """Return the action's current state. `authorised` means that a claim would succeed now.

        Raises NotFound or StoreUnavailable.
        """
        inputs = PolicyInputs(self._configuration)

        def run(tx: Tx) -> ExternalAction:
            action = read_external(tx, decision_seq, self.limits)
            if action.stage.state is not ExternalState.AUTHORISED:
                return action
            _, block = _check_preconditions(inputs.open(tx, [action.request.target]), action)
            if block is None:
                return action
            blocked_stage = Stage(state=ExternalState.HELD, reason=block.reason, until=action.stage.until)
            return msgspec.structs.replace(action, stage=blocked_stage)

        return self._store.read(run)

    def claim(self, decision_seq: int, *, by: str) -> ExternalAction:
        """Claim the authorisation just before acting. On any error, nothing is claimed.

        Raises NotFound, Conflict (`not_authorised` if pending, ended or already claimed; `target_busy`) or Refused
        (`claim_refused` if policy now denies it).
        """
        inputs = PolicyInputs(self._configuration)

        def run(tx: Tx) -> ExternalAction | FleetError:
            tx.lock_admission(exclusive=True)
            action = read_external(tx, decision_seq, self.limits)
            if isinstance(refused := self.take_up(inputs.open(tx, [action.request.target]), action, by=by), FleetError):
                return refused
            return read_external(tx, decision_seq, self.limits)

        claimed = self._store.transact("claim", run)
        if isinstance(claimed, FleetError):  # raised after the commit, so that a voided grant stays void
            raise claimed
        return claimed

    def take_up(self, context: PolicyContext, action: ExternalAction, *, by: str) -> OutboxRecord | FleetError:
        """Fence the action in the caller's transaction, under the exclusive admission lock, or return the error.

        A grant that policy now permanently denies is voided.
        """
        if (refused := _not_authorised(action)) is not None:
            return refused
        tx, (ruling, block) = context.tx, _check_preconditions(context, action)
        if block is not None:
            return _busy(block) if ruling is None else _refused(tx, action, ruling)
        assert ruling is not None
        record = self._prepare_and_start(tx, action, ruling, by)
        if ruling.verdict is Verdict.ALLOW_NOTIFY:
            _notify(tx, record, by)
        return record

    def _prepare_and_start(self, tx: Tx, action: ExternalAction, ruling: Ruling | None, by: str) -> OutboxRecord:
        """Prepare and start the record in one transaction, so that it is never visible as prepared."""
        decision = action.decision
        if action.approval is not None:
            decision = self._grant_decision(tx, action.approval, ruling, action.decision)
        record = tx.outbox.prepare(
            OutboxDraft(
                request=decision.request,
                decision_seq=decision.seq,
                approval_seq=None if action.approval is None else action.approval.seq,
                policy_digest=decision.policy_digest,
                expires_at=tx.now() + self.limits.start_us,
            )
        )
        if decision.action_seq is None:
            tx.decisions.link(decision.seq, action_seq=record.seq)
        if action.decision.seq != decision.seq and action.decision.action_seq is None:
            tx.decisions.link(action.decision.seq, action_seq=record.seq)
        return tx.outbox.start(
            record.seq,
            fence=LeaseFence(cadence=CADENCE, shard="0", holder=by, token=record.seq),
            horizon_at=tx.now() + self.limits.run_us,
            final_if_acknowledged=True,
            negatives_by_person=True,
            request=decision.request,
        )

    def _grant_decision(
        self, tx: Tx, approval: ActionApproval, ruling: Ruling | None, first: ActionDecision
    ) -> ActionDecision:
        request = msgspec.structs.replace(approval.request, key=f"{approval.request.key}.{approval.seq}")
        if ruling is None:  # reported without a claim: only the original decision exists
            base = DecisionDraft(
                request=request,
                verdict=Verdict.ALLOW,
                code="grant",
                reason="",
                rule=first.rule,
                rule_source=first.rule_source,
                policy_digest=first.policy_digest,
            )
            reason = "executed before it was claimed"
        else:
            self._texts.keep(tx, self._configuration.current())
            base, reason = draft_of(request, ruling), ruling.reason
        return tx.decisions.append(
            msgspec.structs.replace(
                base,
                code="grant",
                reason=f"granted with {approval.id}: {reason}",
                waives=approval.waives,
                approval_seq=approval.seq,
            )
        )

    def report(self, decision_seq: int, *, by: str, outcome: Outcome) -> ExternalAction:
        """Record the result, once, and close any grant.

        An unclaimed action is claimed implicitly, without a policy check, since it has already happened. Raises
        NotFound, Conflict (`already_reported`, `not_authorised`, `target_busy`) or Refused (`claimed_by_another`).
        """

        inputs = PolicyInputs(self._configuration)

        def run(tx: Tx) -> ExternalAction:
            tx.lock_admission(exclusive=True)
            action = read_external(tx, decision_seq, self.limits)
            record = action.record
            if record is None or action.stage.state not in _OPEN:
                if (refused := _not_authorised(action, reporting=True)) is not None:
                    raise refused
                ruling, block = _check_preconditions(inputs.open(tx, [action.request.target]), action)
                if block is not None and ruling is None:
                    raise _busy(block)
                record = self._prepare_and_start(tx, action, None, by)
            self.end(tx, record, outcome, by=by)
            return read_external(tx, decision_seq, self.limits)

        return self._store.transact("report", run)

    def end(self, tx: Tx, record: OutboxRecord, outcome: Outcome, *, by: str) -> OutboxRecord:
        """End a claimed record, in the caller's transaction."""
        holder = "" if record.fence is None else record.fence.holder
        if holder != by:
            raise Refused(
                f"{record.id} was claimed by {holder}, who must report its result",
                code="claimed_by_another",
                hint=f"once its outcome is unknown, settle it manually: recover settle {record.id}",
            )
        late = record.state is OutboxState.RECOVERY_PENDING
        return end_record(
            tx,
            record,
            outbox_end(outcome),
            outcome,
            settled_by=by if late else "",
            note="reported late" if late else "",
            watch_window_s=0,
        )

    def sweep(self, fence: LeaseFence | None = None) -> int:
        """Mark claims without a result in time as unknown; returns how many.  Raises Fenced, StoreUnavailable."""
        running, now = self._store.read(lambda tx: (tx.outbox.in_state(OutboxState.RUNNING), tx.now()))
        late = [record.seq for record in running if executed_externally(record.request) and _overdue(record, now)]
        return sum(self._store.transact("mark_late", lambda tx, seq=seq: _mark(tx, seq, fence)) for seq in late)  # type: ignore[misc]


def _mark(tx: Tx, seq: int, fence: LeaseFence | None) -> int:
    if fence is not None:
        tx.leases.check(fence)
    record = tx.outbox.get(seq)
    if record.state is not OutboxState.RUNNING or not _overdue(record, tx.now()):
        return 0
    holder = "" if record.fence is None else record.fence.holder
    message = f"{holder} reported no result by {rfc3339(record.horizon_at)}"
    unknown = Outcome(ok=False, unknown_outcome=True, code="no_result", detail=message)
    end_record(tx, record, OutboxState.RECOVERY_PENDING, unknown, watch_window_s=0)
    return 1


def _overdue(record: OutboxRecord, now: int) -> bool:
    return record.horizon_at is not None and now >= record.horizon_at


def _not_authorised(action: ExternalAction, *, reporting: bool = False) -> Conflict | None:
    """Return the error if the action's state does not allow a claim."""
    state, decision = action.stage.state, action.decision
    if state is ExternalState.AUTHORISED:
        return None
    if action.record is not None and (reporting or state in (ExternalState.SUCCEEDED, ExternalState.FAILED)):
        ended = f"{decision.id} has already ended ({action.record.id} is {state.value})"
        return Conflict(ended, code="already_reported", hint="use a new key for a new request")
    if action.record is not None:
        holder = "" if action.record.fence is None else action.record.fence.holder
        message = f"{decision.id} was already claimed by {holder} ({action.record.id})"
        return Conflict(message, code="not_authorised", hint="an authorisation can be claimed only once")
    return Conflict(f"{decision.id} is {state.value}: {action.stage.reason}", code="not_authorised")


def _check_preconditions(context: PolicyContext, action: ExternalAction) -> tuple[Ruling | None, Block | None]:
    """Return the ruling and the block of a claim. A target that is busy gives no ruling."""
    subject = preconditions.Subject(action.request, approval=action.approval, decision_seq=action.decision.seq)
    block = preconditions.first_block(context, subject, preconditions.Stage.CLAIM)
    return subject.ruling, block


def _busy(block: Block) -> Conflict:
    return Conflict(f"nothing was claimed: {block.reason}", code="target_busy", hint="try again later")


def _notify(tx: Tx, record: OutboxRecord, by: str) -> None:
    """Write the `auto_notify` notice, in the claim's transaction."""
    request = record.request
    notice = Notice(
        kind=NoticeKind.ACTION,
        reason=NoticeCode.ACTION_BEGUN.of(action=act_of(request), executor=by, purpose=request.reason),
        actor=by,
        subject=request.target,
        facts={"decision": show_id("D", record.decision_seq), "action": record.id},
    )
    tx.journal.notify(notice)


def _refused(tx: Tx, action: ExternalAction, ruling: Ruling) -> Refused:
    """Build the refusal of a claim. If waiting cannot help, void the grant so that it can be requested again."""
    permanent = ruling.verdict is Verdict.QUEUE_APPROVAL or ruling.permanent
    approval = action.approval
    if permanent and approval is not None and approval.status is ApprovalState.GRANTED:
        void_approval(tx, approval, ruling.reason)
    named = show_id("D", action.decision.seq)
    return Refused(
        f"{named} cannot be claimed now: {ruling.reason}",
        code="claim_refused",
        hint="propose it again" if permanent else "claim it again later",
    )
