"""Decides a batch of scale proposals and writes their intent revisions.

Inputs are read once per batch, in its transaction. A refused proposal creates no revision, and one that needs approval
stays proposed. A pending approval is not replaced on every new sample.
"""

from collections.abc import Sequence
from enum import StrEnum

import msgspec

from fleetwarden.controllers.admission.callers import yields_to
from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.controllers.admission.gate import draft_of, repeated_denial, request_approval, withdraw
from fleetwarden.controllers.admission.preconditions import (
    IntentLimits,
    Stage,
    Subject,
    first_block,
)
from fleetwarden.controllers.state.capacity import unit_refusal
from fleetwarden.controllers.state.intent_approvals import rate_limited_until
from fleetwarden.controllers.state.intent_chain import with_revision
from fleetwarden.controllers.state.intents import supersede
from fleetwarden.domain.actions import ActionApproval, ActionDecision, ActionRequest, LeaseFence, Verdict
from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.blocks import Cause
from fleetwarden.domain.contract.capacity import UnitRefusal
from fleetwarden.domain.contract.lifecycle import IntentOperation, ScaleIntent, SignalSummaryRef, intent_id
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND, Micros, seconds
from fleetwarden.domain.lifecycles import OPEN_APPROVALS, IntentState
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.records import Record
from fleetwarden.ports.intents import IntentRow, NextRevision
from fleetwarden.ports.stores import DecisionDraft


class WriteStatus(StrEnum):
    """The result of one proposal."""

    ACCEPTED = "accepted"
    PROPOSED = "proposed"  # waiting for approval or a maintenance window
    SAME = "same"  # same as the latest revision
    WAITING = "waiting"  # approval for another count was requested recently
    DENIED = "denied"
    REPEATED = "repeated"  # denied as before; nothing was written
    STALE = "stale"  # the revision or declaration changed since the proposal
    BUSY = "busy"  # an action of the service is under way
    COOLDOWN = "cooldown"
    UNKNOWN_COOLDOWN = "unknown_cooldown"
    UNIT = "unit"  # the scaling contract
    SUSPENDED = "suspended"  # an override or stop pins the count
    DEFERRED = "deferred"  # this pass reached its action limit


_STATUS = {
    Cause.PINNED: WriteStatus.SUSPENDED,
    Cause.BUSY: WriteStatus.BUSY,
    Cause.UNKNOWN_OUTCOME: WriteStatus.BUSY,
    Cause.COOLDOWN: WriteStatus.COOLDOWN,
    Cause.COOLDOWN_UNKNOWN: WriteStatus.UNKNOWN_COOLDOWN,
}


class ScaleProposal(Record):
    """A scale proposal. `request` lacks only its key, which will be the intent id.

    `query_text` is the signal query that its evidence cites by digest, or "".
    """

    service: Service
    expected_revision: int
    desired: int
    observed: int
    signal: SignalSummaryRef
    request: ActionRequest
    cooldown_s: float = 0.0
    operation: IntentOperation = IntentOperation.SCALE
    query_text: str = ""


class WriteResult(Record, gc=False):
    """The result of one proposal, with the records written."""

    service: str
    answer: WriteStatus
    reason: str
    row: IntentRow | None = None
    decision: ActionDecision | None = None
    approval: ActionApproval | None = None
    until: Micros | None = None


class _Plain(Record, gc=False):
    """An accepted proposal without dependent writes, which can be inserted in bulk."""

    place: int
    proposal: ScaleProposal
    draft: DecisionDraft
    latest: IntentRow | None


class IntentBatch:
    """One transaction's proposals.

    Accepted ones are buffered, though counted against budgets. They are flushed at the end and before any other write,
    so that the ledger keeps the batch's order.
    """

    def __init__(
        self, context: PolicyContext, fence: LeaseFence, proposals: Sequence[ScaleProposal], limits: IntentLimits
    ) -> None:
        self._context = context
        self._tx = tx = context.tx
        self._configuration = context.configuration
        self._fence = fence
        self._limits = limits
        self._validity = limits.validity
        self._latest = tx.intents.latest_of([proposal.service.name for proposal in proposals])
        self._approvals: dict[tuple[str, str], ActionApproval] = {
            (approval.request.kind, approval.request.target): approval
            for approval in tx.approvals.in_state(*OPEN_APPROVALS)
        }
        self._answers: list[WriteResult] = []
        self._plain: dict[str, _Plain] = {}  # not written yet, by service

    def put(self, proposal: ScaleProposal) -> WriteStatus:
        """Decide one proposal."""
        if proposal.service.name in self._plain:
            self._flush()
        self._answers.append(self._evaluate(proposal))
        return self._answers[-1].answer

    def defer(self, proposal: ScaleProposal, reason: str) -> None:
        """Defer a proposal without deciding it."""
        self._answers.append(_result_for(proposal, WriteStatus.DEFERRED, reason))

    def answers(self) -> list[WriteResult]:
        """Flush and return all results in order."""
        self._flush()
        return self._answers

    def _flush(self) -> None:
        """Flush buffered proposals: all decisions, then all revisions."""
        waiting = list(self._plain.values())
        self._plain.clear()
        if not waiting:
            return
        decisions = self._tx.decisions.append_many([buffered.draft for buffered in waiting])
        rows = self._tx.intents.accept_many(
            [
                NextRevision(
                    intent=self._build_intent(buffered.proposal, decision),
                    decision_seq=decision.seq,
                    latest=buffered.latest,
                )
                for buffered, decision in zip(waiting, decisions, strict=True)
            ]
        )
        for buffered, decision, row in zip(waiting, decisions, rows, strict=True):
            self._answers[buffered.place] = WriteResult(
                service=buffered.proposal.service.name,
                answer=WriteStatus.ACCEPTED,
                reason=decision.reason,
                row=row,
                decision=decision,
            )

    def _evaluate(self, proposal: ScaleProposal) -> WriteResult:
        latest = self._latest.get(proposal.service.name)
        if (known := self._other_revision(proposal, latest) or self._said_already(proposal, latest)) is not None:
            return known
        subject = Subject(proposal.request, declared=proposal.service, intent=latest, limits=self._limits)
        if (block := first_block(self._context, subject, Stage.PROPOSE)) is not None:
            return _result_for(proposal, _STATUS.get(block.cause, WriteStatus.STALE), block.reason, until=block.until)
        request = msgspec.structs.replace(
            with_revision(proposal.request, proposal.expected_revision + 1, self._fence),
            key=intent_id(
                proposal.service.name, NATIVE, proposal.expected_revision, proposal.operation.value, proposal.desired
            ),
        )
        refused = unit_refusal(
            self._tx, self._configuration.fleet, request, current=proposal.observed, room=self._context.room
        )
        if refused is not None and refused.queues_until is None:
            return WriteResult(service=proposal.service.name, answer=WriteStatus.UNIT, reason=refused.reason)
        return self._decide(proposal, request, latest, refused)

    def _other_revision(self, proposal: ScaleProposal, latest: IntentRow | None) -> WriteResult | None:
        newest = 0 if latest is None else latest.intent.revision
        if newest == proposal.expected_revision:
            return None
        return _result_for(
            proposal,
            WriteStatus.STALE,
            f"revision {proposal.expected_revision} is outdated: the latest is {newest}",
        )

    def _said_already(self, proposal: ScaleProposal, latest: IntentRow | None) -> WriteResult | None:
        """Skip a proposal that repeats the latest count, or defer it if approval was just requested for another."""
        if latest is None:
            return None
        same = latest.intent.desired_replicas == proposal.desired
        if same and latest.state in (IntentState.PROPOSED, IntentState.INTENT_ACCEPTED):
            return _result_for(
                proposal, WriteStatus.SAME, f"{latest.id} already requests {proposal.desired}", row=latest
            )
        if same and latest.state is IntentState.SIMULATED and proposal.request.dry_run:
            return _result_for(proposal, WriteStatus.SAME, f"{latest.id} was already simulated", row=latest)
        wait = int(proposal.cooldown_s * SECOND)
        since = self._tx.now() - latest.moved_at
        if latest.state is IntentState.REJECTED and since < wait:
            reason = f"{latest.id} was rejected {seconds(since):.0f} s ago ({latest.note})"
            return _result_for(proposal, WriteStatus.COOLDOWN, reason, row=latest, until=latest.moved_at + wait)
        if latest.state is not IntentState.PROPOSED or latest.approval_seq is None:
            return None
        wait = max(wait, int(self._validity.floor_s * SECOND))
        if since >= wait or self._overtaken(proposal, latest):
            return None
        approval = self._tx.approvals.get(latest.approval_seq)
        return _result_for(
            proposal,
            WriteStatus.WAITING,
            f"waiting for approval {approval.id} of {latest.intent.desired_replicas}",
            row=latest,
        )

    @staticmethod
    def _overtaken(proposal: ScaleProposal, latest: IntentRow) -> bool:
        """Whether the pending intent is obsolete, because the direction reversed or it is now out of bounds."""
        before = latest.intent.desired_replicas - latest.intent.observed_replicas
        if before * (proposal.desired - proposal.observed) < 0:
            return True
        block = proposal.service.scaling
        assert block is not None
        return not block.min <= latest.intent.desired_replicas <= block.max

    def _decide(
        self, proposal: ScaleProposal, request: ActionRequest, latest: IntentRow | None, refused: UnitRefusal | None
    ) -> WriteResult:
        tx = self._tx
        ruling = self._context.evaluate(request)
        if ruling.verdict is Verdict.DENY:
            return self._deny(proposal, request, ruling)
        open_one = self._approvals.get((request.kind, request.target))
        needs_approval = ruling.verdict is Verdict.QUEUE_APPROVAL
        other = open_one if open_one is not None and (latest is None or latest.approval_seq != open_one.seq) else None
        if needs_approval and other is not None and not yields_to(tx, other, request):
            reason = f"{other.request.requested_by} has requested another count: approval {other.id}"
            return _result_for(proposal, WriteStatus.WAITING, reason)
        if needs_approval and (until := self._too_soon(proposal, latest)) is not None:
            reason = "approval requests for this service are rate limited"
            return _result_for(proposal, WriteStatus.WAITING, reason, row=latest, until=until)
        draft = draft_of(request, ruling)
        replaces = latest is not None and latest.state in (IntentState.PROPOSED, IntentState.INTENT_ACCEPTED)
        if not (needs_approval or replaces or refused is not None):
            self._context.budgets.note(draft)
            name, place = proposal.service.name, len(self._answers)
            self._plain[name] = _Plain(place=place, proposal=proposal, draft=draft, latest=latest)
            return _result_for(proposal, WriteStatus.ACCEPTED, ruling.reason)
        self._flush()
        decision = tx.decisions.append(draft)
        self._context.budgets.note(draft)
        if latest is not None and latest.state in (IntentState.PROPOSED, IntentState.INTENT_ACCEPTED):
            latest = supersede(tx, latest, f"{proposal.desired} is now recommended ({decision.id})")
        approval = None
        if needs_approval:
            if other is not None:
                withdraw(tx, other, f"replaced by another request ({decision.id})", None)
            waives = tuple(sorted(ruling.queued_by))
            approval = request_approval(tx, self._configuration, decision, ruling.reason, waives, ruling.approvers)
            if open_one is not None:
                tx.approvals.replaced(open_one.seq, approval.seq)
            self._approvals[request.kind, request.target] = approval
        waits = needs_approval or refused is not None
        row = tx.intents.put(
            self._build_intent(proposal, decision),
            state=IntentState.PROPOSED if waits else IntentState.INTENT_ACCEPTED,
            decision_seq=decision.seq,
            approval_seq=None if approval is None else approval.seq,
            latest=latest,
        )
        return WriteResult(
            service=proposal.service.name,
            answer=WriteStatus.PROPOSED if waits else WriteStatus.ACCEPTED,
            reason=ruling.reason if refused is None or needs_approval else refused.reason,
            row=row,
            decision=decision,
            approval=approval,
            until=None if refused is None else refused.queues_until,
        )

    def _too_soon(self, proposal: ScaleProposal, latest: IntentRow | None) -> Micros | None:
        """Return when the approval rate limit ends, or None. An out-of-bounds pending request is exempt."""
        block = proposal.service.scaling
        assert block is not None
        open_one = latest is not None and latest.state is IntentState.PROPOSED
        if latest is not None and open_one and not block.min <= latest.intent.desired_replicas <= block.max:
            return None
        return rate_limited_until(self._tx, proposal.service.name, self._validity)

    def _deny(self, proposal: ScaleProposal, request: ActionRequest, ruling: Ruling) -> WriteResult:
        if (last := repeated_denial(self._tx, request, ruling)) is not None:
            return _result_for(proposal, WriteStatus.REPEATED, ruling.reason, decision=last)
        self._flush()
        decision = self._tx.decisions.append(draft_of(request, ruling))
        return _result_for(proposal, WriteStatus.DENIED, ruling.reason, decision=decision)

    def _build_intent(self, proposal: ScaleProposal, decision: ActionDecision) -> ScaleIntent:
        key = decision.request.key
        return ScaleIntent(
            service=proposal.service.name,
            unit=proposal.service.name,
            controller_mode=NATIVE,
            intent_id=key,
            idempotency_key=key,
            expected_revision=proposal.expected_revision,
            revision=proposal.expected_revision + 1,
            operation=proposal.operation,
            desired_replicas=proposal.desired,
            observed_replicas=proposal.observed,
            signal=proposal.signal,
            fence=self._fence,
            decision_id=decision.id,
            created_at=self._tx.now(),
        )


def _result_for(
    proposal: ScaleProposal,
    answer: WriteStatus,
    reason: str,
    *,
    row: IntentRow | None = None,
    decision: ActionDecision | None = None,
    until: Micros | None = None,
) -> WriteResult:
    return WriteResult(
        service=proposal.service.name, answer=answer, reason=reason, row=row, decision=decision, until=until
    )
