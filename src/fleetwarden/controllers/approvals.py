"""Approval workflow: voting, expiry and execution of grants.

A grant covers one exact request with the effect that was shown, and waives only the checks that required approval.
It is executed by a separate work item, which observes the service and re-evaluates policy. If conditions have changed,
the approval waits, is requested again, or ends with a reason.

Self-approval, repeat votes and votes on ended approvals are refused.
"""

from collections.abc import Callable, Container
from enum import StrEnum
from functools import partial

import msgspec
import structlog

from fleetwarden.controllers.admission.context import Lock, PolicyContext, PolicyInputs
from fleetwarden.controllers.admission.gate import Gate, request_approval, withdraw
from fleetwarden.controllers.admission.preconditions import (
    Stage,
    Subject,
    first_block,
)
from fleetwarden.controllers.execution.preflight import end_approval, void_approval
from fleetwarden.controllers.observation.collector import Observation, ObservationCollector
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.runtime.worker import Step, require_claim
from fleetwarden.controllers.state import releases, update_holds
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.effects import effect_of
from fleetwarden.controllers.state.intent_approvals import evidence_gone
from fleetwarden.controllers.state.intents import approval_ended, approval_granted, belongs_to_intent
from fleetwarden.controllers.state.playbook_effects import notify_of_renewal
from fleetwarden.controllers.state.rollback_queue import requeue_rollback
from fleetwarden.controllers.state.votes import require_approvers
from fleetwarden.domain.actions import (
    ACTUATED_KINDS,
    PROPOSALS,
    ActionApproval,
    ActionRequest,
    Kind,
    LeaseFence,
    Needed,
    Source,
    Verdict,
    Vote,
)
from fleetwarden.domain.autoscaling.approval_validity import ApprovalValidity
from fleetwarden.domain.errors import Conflict, Refused
from fleetwarden.domain.fleet import DesiredState, Fleet, ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.domain.lifecycles import OPEN_RECORDS, ApprovalState, IntentState
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.notices import NoticeCode, approval_ended_notice
from fleetwarden.domain.policy.approvers import progress_of
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.policy.external import executed_externally
from fleetwarden.domain.reconciliation.effect import effect_in, with_effect
from fleetwarden.domain.reconciliation.impact import with_impact
from fleetwarden.domain.reconciliation.planner import is_released_since, same_identity, undecidable, with_evidence
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.versions import unclear
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.stores import DecisionDraft, Store, Tx, WorkDraft, WorkItem
from fleetwarden.ports.system import IdSource

log = structlog.get_logger(__name__)
WORK_KIND = "approved_action"
type _Seen = tuple[Service | None, ObservedService | None]  # a declaration and the observation made with it
RETRY_S = 5.0  # while a freeze, rate limit or other action blocks a granted request
_NEXT_REQUEST = f"The new request follows within seconds: {command_of(Verb.LIST_APPROVALS)}"


class VoteResult(StrEnum):
    """The result of a vote."""

    GRANTED = "granted"
    REJECTED = "rejected"
    NOTED = "noted"  # recorded, but the quorum is not reached yet
    VOIDED = "voided"  # granted, and refused at once: policy forbids it or it is not needed any more


class ApprovalService:
    """Records votes, expires approvals, and enqueues and executes grants.

    `read_placements` updates this plane's view of the services' hosts. Another plane may just have placed the target,
    and a stale host would void its grant as a changed declaration.
    """

    def __init__(
        self,
        ids: IdSource,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        gate: Gate,
        wakes: Wakeups,
        *,
        validity: ApprovalValidity | None = None,
        read_placements: Callable[[], object] = lambda: None,
    ) -> None:
        self._ids = ids
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._gate = gate
        self._wakes = wakes
        self._read_placements = read_placements
        self._validity = validity or ApprovalValidity()

    def grant(
        self, seq: int, *, by: str, reason: str, teams: tuple[str, ...] = (), token: str = ""
    ) -> tuple[VoteResult, ActionApproval, str]:
        """Vote to approve. Return the result, the updated approval and a message.

        `teams` and `token` are the voter's. Raises NotFound, Conflict (already ended, already voted, or not justified
        by current load, in which case nothing is written and it can be granted later) or Refused (own request, revoked
        token, or not in a required team).
        """
        approval = self._store.read(lambda tx: tx.approvals.get(seq))
        seen = self._observe(approval.request)
        inputs = PolicyInputs(self._configuration)

        def run(tx: Tx) -> tuple[VoteResult, ActionApproval, str]:
            context = inputs.open(tx, [approval.request.target], lock=Lock.EXCLUSIVE)
            voted = self._vote(
                context, seq, seen, Vote(by=by, decision="approved", reason=reason, at=tx.now(), teams=teams), token
            )
            if not (votes := progress_of(voted)).met:
                return VoteResult.NOTED, voted, f"{votes} have granted {voted.id}"
            granted = tx.approvals.move(seq, came_from=ApprovalState.PENDING, to=ApprovalState.GRANTED)
            subject = _subject(granted, seen)
            block, ruling = first_block(context, subject, Stage.REVIEW), subject.ruling
            if block is not None and block.final:
                approval_ended(tx, granted, block.reason)
                void_approval(tx, granted, block.reason)
                return VoteResult.VOIDED, tx.approvals.get(seq), block.reason
            assert ruling is not None
            tx.after_commit(self._wakes.reconciler(granted.request.target))
            _, ruling = _within_shown_effect(tx, subject, ruling)
            next_ = "may be claimed" if executed_externally(granted.request) else "will be executed on the next pass"
            if ruling.verdict is Verdict.QUEUE_APPROVAL:
                next_ = f"it needs another approval, because {ruling.reason}. {_NEXT_REQUEST}"
            obstacle = ruling.reason if ruling.verdict is Verdict.DENY else _unobserved(subject)
            waits = f"; deferred: {obstacle}" if obstacle else f": {next_}"
            return VoteResult.GRANTED, granted, f"{granted.id} is granted{waits}"

        return self._store.transact("grant", run)

    def _vote(self, context: PolicyContext, seq: int, seen: _Seen, vote: Vote, token: str) -> ActionApproval:
        """Count a vote in favour, under the approvers in force."""
        tx, self_approval = context.tx, context.configuration.policy.options.allow_self_approval
        approval = tx.approvals.get(seq)
        if approval.status is ApprovalState.PENDING:
            needed = context.quorum(approval, context.evaluate(_subject(approval, seen).request))
            approval = require_approvers(tx, approval, needed, self_approval=self_approval)
            if progress_of(approval).met and any(earlier.by == vote.by for earlier in approval.votes):
                return approval  # the quorum was lowered, and this confirms an earlier vote
        approval = self._answerable(tx, seq, vote.by)
        if approval.request.requested_by == vote.by and not self_approval:
            raise Refused(
                f"{vote.by} has made this request and cannot approve it",
                code="self_approval",
                hint="ask another approver, or set options.allow_self_approval in the policy",
            )
        named = (
            [stored for stored in tx.tokens.all() if (stored.name, stored.person) == (token, vote.by)] if token else ()
        )
        if named and all(stored.revoked_at is not None for stored in named):  # since the request was authenticated
            raise Refused(f"the token {token} has been revoked", code="not_an_approver")
        self._still_wanted(tx, approval)
        voted = tx.approvals.vote(seq, vote)
        self._write_journal_entry(tx, voted, vote.by, "granted", vote.reason)
        return tx.approvals.amend(seq, token=token) if token else voted

    def _still_wanted(self, tx: Tx, approval: ActionApproval) -> None:
        """Raise Conflict if a scale approval's load evidence is contradicted or stale."""
        if not belongs_to_intent(approval):
            return
        if (reason := evidence_gone(tx, tx.intents.by_approval(approval.seq), self._validity)) is not None:
            explain = command_of(Verb.EXPLAIN, approval.request.target)
            raise Conflict(
                f"{approval.id} is not granted: {reason}",
                code="evidence_gone",
                hint=f"grant it when the load requires it again ({explain}); otherwise it is withdrawn automatically",
            )

    def show(self, seq: int) -> ActionApproval:
        """Return an approval. Raises NotFound."""
        return self._store.read(lambda tx: tx.approvals.get(seq))

    def reject(self, seq: int, *, by: str, reason: str, teams: tuple[str, ...] = ()) -> ActionApproval:
        """Reject an approval, or revoke a grant whose action has not started. One vote from any team suffices.

        Raises NotFound or Conflict.
        """

        def run(tx: Tx) -> ActionApproval:
            tx.lock_admission(exclusive=True)
            current = tx.approvals.get(seq)
            if current.status is ApprovalState.PENDING:
                current = self._answerable(tx, seq, by)
                tx.approvals.vote(seq, Vote(by=by, decision="denied", reason=reason, at=tx.now(), teams=teams))
            elif current.status is not ApprovalState.GRANTED or _begun(tx, current):
                raise Conflict(
                    f"{current.id} is {_describe_status(current)}: it can no longer be rejected", code="already_decided"
                )
            self._write_journal_entry(tx, current, by, "rejected", reason)
            _drop_prepared(tx, current, f"{current.id} was rejected by {by}")
            if current.request.kind == Kind.ROLLBACK:
                application = application_of(current.request)
                for name in (current.request.target,) if application is None else application.names:
                    releases.rollback_rejected(tx, name)
            note = f"rejected by {by}" + (f": {reason}" if reason else "")
            approval_ended(tx, current, f"{current.id} was {note}")
            rejected = tx.approvals.move(seq, came_from=current.status, to=ApprovalState.REJECTED, note=note)
            update_holds.approval_ended(tx, rejected)
            return rejected

        return self._store.transact("reject", run)

    def expire_due(self, fence: LeaseFence | None = None) -> int:
        """Expire overdue pending and granted approvals, and return the count.

        An approval whose action has started cannot expire. `fence` is the calling pass's lease, checked before each
        approval is expired.
        """
        read = self._store.read(
            lambda tx: (tx.now(), tx.approvals.in_state(ApprovalState.PENDING, ApprovalState.GRANTED))
        )
        covered = covered_by(fence)
        due = [approval for approval in read[1] if approval.expires_at <= read[0] and covered(approval.request.target)]
        return sum(self._expire(approval.seq, fence) for approval in due)

    def _expire(self, seq: int, fence: LeaseFence | None) -> int:
        def run(tx: Tx) -> int:
            if fence is not None:
                tx.leases.check(fence)
            current = tx.approvals.get(seq)
            if current.status not in (ApprovalState.PENDING, ApprovalState.GRANTED) or current.expires_at > tx.now():
                return 0
            if _begun(tx, current):
                return 0
            _drop_prepared(tx, current, f"{current.id} expired")
            note = (
                "not approved or rejected in time"
                if current.status is ApprovalState.PENDING
                else "granted, but not started in time"
            )
            approval_ended(tx, current, f"{current.id} expired: {note}")
            expired = tx.approvals.move(seq, came_from=current.status, to=ApprovalState.EXPIRED, note=note)
            update_holds.approval_ended(tx, expired)
            tx.journal.notify(approval_ended_notice(current, NoticeCode.APPROVAL_EXPIRED, note))
            return 1

        return self._store.transact("expire", run)

    def review(
        self,
        configuration: Configuration,
        observation: Observation,
        fence: LeaseFence,
        only: Container[str] | None = None,
    ) -> None:
        """Decide pending approvals again: withdraw the obsolete ones, and update the approvers of the others."""
        inputs, fleet = PolicyInputs(self._configuration), configuration.fleet
        covered = covered_by(fence) if only is None else only.__contains__

        def changed(tx: Tx) -> list[Callable[[], object]]:
            pending = [
                approval
                for approval in tx.approvals.in_state(ApprovalState.PENDING)
                if approval.request.kind in ACTUATED_KINDS
                and approval.created_at <= observation.at
                and approval.request.target not in fleet.rejected  # an invalid entry may be corrected
                and covered(approval.request.target)
            ]
            if not pending:
                return []
            context = inputs.open(tx, [approval.request.target for approval in pending])
            writes = (self._review_pending(context, approval, fleet, observation) for approval in pending)
            return [write for write in writes if write is not None]

        def run(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)
            tx.leases.check(fence)
            for write in changed(tx):
                write()

        if self._store.read(changed):
            self._store.transact("review_approvals", run)

    def _review_pending(
        self, context: PolicyContext, approval: ActionApproval, fleet: Fleet, observation: Observation
    ) -> Callable[[], object] | None:
        """Review a pending approval, and return a function that withdraws or amends it, or None."""
        tx, request = context.tx, approval.request
        service = fleet.services.get(request.target)
        subject = _subject(
            approval, (service, _conclusive_observation(request, service, observation.of(request.target)))
        )
        subject.approval = None  # nothing is waived yet
        block = first_block(context, subject, Stage.REVIEW)
        if block is None and request.source in (Source.AUTOSCALER, Source.DEPLOY_WATCH):
            return partial(self._withdraw, tx, approval, "policy now allows it without approval", allowed=True)
        if block is not None and block.final:
            return partial(self._withdraw, tx, approval, block.reason, allowed=False)
        needed = approval.needed if subject.ruling is None else context.quorum(approval, subject.ruling)
        if needed != approval.needed:
            return partial(self._change_quorum, context, approval, needed)
        exceeded = _newly_exceeded(approval, subject.ruling)
        return partial(tx.approvals.amend, approval.seq, blast=exceeded) if exceeded else None

    def _change_quorum(self, context: PolicyContext, approval: ActionApproval, needed: Needed) -> None:
        tx, self_approval = context.tx, context.configuration.policy.options.allow_self_approval
        approval = require_approvers(tx, approval, needed, self_approval=self_approval)
        if progress_of(approval).met and tx.now() < approval.expires_at:
            tx.approvals.move(approval.seq, came_from=ApprovalState.PENDING, to=ApprovalState.GRANTED)
            tx.after_commit(self._wakes.reconciler(approval.request.target))

    def _withdraw(self, tx: Tx, approval: ActionApproval, reason: str, *, allowed: bool) -> None:
        self._write_journal_entry(tx, approval, "reconciler", "withdrew", reason)
        if allowed and approval.request.kind == Kind.ROLLBACK:  # its watch retries only an expired request
            end_approval(tx, approval, ApprovalState.EXPIRED, f"withdrawn: {reason}")
            requeue_rollback(tx, approval.request)
        else:
            withdraw(tx, approval, f"withdrawn: {reason}", None)
        if approval.request.is_manual:  # a controller's request ends with its incident, its alert or its load
            tx.journal.notify(approval_ended_notice(approval, NoticeCode.APPROVAL_WITHDRAWN, reason))

    def drain(
        self, most: int, fence: LeaseFence | None = None, unready: Callable[[str], str | None] = lambda _: None
    ) -> int:
        """Enqueue up to `most` granted approvals and return how many were new. Raises Fenced.

        Grants are skipped while `unready` returns a reason for their service.
        """
        granted = self._store.read(lambda tx: tx.approvals.in_state(ApprovalState.GRANTED))
        # the requester claims those
        granted = [approval for approval in granted if not executed_externally(approval.request)]
        granted = [approval for approval in granted if covered_by(fence)(approval.request.target)]
        granted = [approval for approval in granted if unready(approval.request.target) is None]

        def run(tx: Tx) -> int:
            tx.lock_admission(exclusive=True)  # a full and a targeted pass may accept the same intent
            if fence is not None:
                tx.leases.check(fence)
            enqueued = 0
            for approval in granted:
                if enqueued >= most:
                    break
                if belongs_to_intent(approval):
                    enqueued += self._accept_intent(tx, approval.seq)
                    continue
                draft = WorkDraft(
                    kind=WORK_KIND,
                    key=f"{WORK_KIND}:{approval.seq}",
                    payload={"approval": approval.seq},
                    deadline=approval.expires_at,
                    target=approval.request.target,
                )
                item = tx.work.enqueue(draft)
                enqueued += item.attempts == 0 and item.created_at == tx.now()
            tx.after_commit(self._wakes.waker("worker"))
            return enqueued

        return self._store.transact("drain", run) if granted else 0

    def _accept_intent(self, tx: Tx, seq: int) -> int:
        """Accept a granted scale intent. The reconciler executes it, so it needs no work item."""
        current = tx.approvals.get(seq)
        if current.status is not ApprovalState.GRANTED:
            return 0
        row = tx.intents.by_approval(seq)
        if row is not None and row.state in (IntentState.INTENT_ACCEPTED, IntentState.RECOVERY_PENDING):
            return 0
        if approval_granted(tx, current) is None:
            void_approval(tx, current, "the recommended count has changed")
            return 0
        return 1

    def carry_out(self, item: WorkItem) -> Step:
        """Try to admit an approved action. The work item repeats until the approval ends."""
        seq = int(item.payload["approval"])
        approval = self._store.read(lambda tx: tx.approvals.get(seq))
        if approval.status is not ApprovalState.GRANTED:
            return Step.done(f"{approval.id} is {_describe_status(approval)}")
        seen = self._observe(approval.request)
        inputs = PolicyInputs(self._configuration)

        def run(tx: Tx) -> Step:
            context = inputs.open(tx, [approval.request.target], lock=Lock.EXCLUSIVE)
            current = tx.approvals.get(seq)
            require_claim(tx, item)
            if current.status is not ApprovalState.GRANTED:
                return Step.done(f"{current.id} is {_describe_status(current)}")
            self._gate.texts.keep(tx, context.configuration)
            if current.request.kind in PROPOSALS:  # nothing to execute: the grant is an acknowledgement
                tx.approvals.move(
                    seq, came_from=current.status, to=ApprovalState.CLOSED, note="acknowledged by an approver"
                )
                return Step.done(f"{current.id} is acknowledged by an approver")
            if tx.outbox.by_approval(seq) is not None:
                return Step.later(RETRY_S, "started; the approval closes with its outcome")
            subject = _subject(current, seen)
            block, ruling = first_block(context, subject, Stage.GRANT), subject.ruling
            if block is not None and block.final:
                void_approval(tx, current, block.reason)
                return Step.done(block.reason)
            if ruling is None or ruling.verdict is Verdict.DENY:
                assert block is not None
                return Step.later(RETRY_S, block.reason)
            request, ruling = _within_shown_effect(tx, subject, ruling)
            return self._admit_again(tx, current, request, ruling)

        return self._store.transact("admit_grant", run)

    def _admit_again(self, tx: Tx, approval: ActionApproval, request: ActionRequest, ruling: Ruling) -> Step:
        request = msgspec.structs.replace(request, key=f"{request.key}.{self._ids.new()}")
        decision = tx.decisions.append(
            DecisionDraft(
                request=request,
                verdict=ruling.verdict,
                code="grant" if ruling.verdict is not Verdict.QUEUE_APPROVAL else ruling.code,
                reason=f"granted with {approval.id}: {ruling.reason}",
                rule=ruling.rule,
                rule_source=ruling.rule_source,
                policy_digest=ruling.policy_digest,
                numbers=ruling.numbers,
                waives=approval.waives,
                approval_seq=approval.seq if ruling.verdict is not Verdict.QUEUE_APPROVAL else None,
            )
        )
        if ruling.verdict is Verdict.QUEUE_APPROVAL:
            return self._request_again(tx, approval, decision.seq, ruling)
        self._gate.prepare(tx, decision, approval)
        return Step.later(RETRY_S, "authorised")

    def _request_again(self, tx: Tx, approval: ActionApproval, decision_seq: int, ruling: Ruling) -> Step:
        """Replace a grant with a new approval request, because further checks or other approvers now require one."""
        waives = tuple(sorted({*approval.waives, *ruling.queued_by}))
        tx.approvals.move(
            approval.seq,
            came_from=ApprovalState.GRANTED,
            to=ApprovalState.SUPERSEDED,
            note=f"approval requested again: {ruling.reason}",
        )
        new = request_approval(
            tx, self._configuration.current(), tx.decisions.get(decision_seq), ruling.reason, waives, ruling.approvers
        )
        tx.approvals.replaced(approval.seq, new.seq)
        notify_of_renewal(tx, new)
        return Step.done(f"requested again as {new.id}: {ruling.reason}")

    def _answerable(self, tx: Tx, seq: int, by: str) -> ActionApproval:
        current = tx.approvals.get(seq)
        if current.status is not ApprovalState.PENDING:
            raise Conflict(f"{current.id} is {_describe_status(current)}", code="already_decided")
        if current.expires_at <= tx.now():
            raise Conflict(f"{current.id} expired at {rfc3339(current.expires_at)}", code="expired")
        if any(vote.by == by for vote in current.votes):
            raise Conflict(
                f"{by} has already voted on {current.id}: {progress_of(current)} have granted it",
                code="already_voted",
                hint="another approver must vote",
            )
        return current

    @staticmethod
    def _write_journal_entry(tx: Tx, approval: ActionApproval, by: str, what: str, reason: str) -> None:
        tx.journal.write(
            topic="approval",
            actor=by,
            subject=approval.request.target,
            summary=f"{by} {what} {approval.id} ({approval.request.kind} {approval.request.target})",
            detail={"approval": approval.id, "reason": reason, "digest": approval.digest},
        )

    def _observe(self, request: ActionRequest) -> _Seen:
        self._read_placements()
        effective = self._store.read(
            lambda tx: effective_configuration(tx, self._configuration.current(), [request.target])
        )
        service = effective.fleet.services.get(request.target)
        return service, None if service is None else self._observations.observe_one(service)


def _subject(approval: ActionApproval, seen: _Seen) -> Subject:
    service, observed = seen if approval.request.kind in ACTUATED_KINDS else (seen[0], None)
    return Subject(with_evidence(approval.request, observed), declared=service, observed=observed, approval=approval)


def _within_shown_effect(tx: Tx, subject: Subject, ruling: Ruling) -> tuple[ActionRequest, Ruling]:
    """Require another approval, of the request with its present effect, if that exceeds the approved effect."""
    request, service, shown = subject.request, subject.declared, effect_in(subject.request)
    if shown is None or service is None or subject.observed is None or ruling.verdict is Verdict.DENY:
        return request, ruling
    present = effect_of(tx, with_impact(request, service, subject.observed), service)
    if present is None or not (more := present.beyond(shown)):
        return request, ruling
    return with_effect(request, present), msgspec.structs.replace(ruling, verdict=Verdict.QUEUE_APPROVAL, reason=more)


def _newly_exceeded(approval: ActionApproval, ruling: Ruling | None) -> str:
    """Describe the blast radius if other actions have used it up since the request, so that one grant covers it too.

    Return "" once somebody has voted, since that person has not seen it.
    """
    if ruling is None or "blast" not in ruling.queued_by or "blast" in approval.waives or approval.votes:
        return ""
    blast = ruling.numbers.get("blast")
    if blast is None or blast["targets"] <= blast["max"]:  # the limit is that of a kind that the request implies
        return ""
    return f"it now also exceeds the blast radius of {blast['max']} targets within {blast['window_s']} s"


def _unobserved(subject: Subject) -> str | None:
    """Return why the plane cannot execute a granted request with the observation that it has, or None."""
    if subject.request.kind not in ACTUATED_KINDS or executed_externally(subject.request):
        return None
    return undecidable(subject.request, subject.observed)


def _conclusive_observation(
    request: ActionRequest, service: Service | None, observed: ObservedService | None
) -> ObservedService | None:
    """Return the observation if it can justify withdrawing a pending request, or else None.

    An outage of a running service is not conclusive, because it may be temporary.
    """
    if service is None or observed is None:
        return None
    if observed.missing:
        return observed
    if request.kind == Kind.ROLLBACK and request.source == Source.DEPLOY_WATCH:
        known = observed.status is not ServiceStatus.UNKNOWN and not unclear(observed)
        return observed if known and observed.presence in (Presence.STARTED, Presence.STOPPED_BY_US) else None
    if is_released_since(request, observed):
        return observed
    if request.kind == Kind.ROLLBACK and request.is_manual:  # no grant could execute it on other containers
        at_rest = observed.status is ServiceStatus.UP and not observed.stepping
        return observed if at_rest and not same_identity(request, service, observed) else None
    if request.source != Source.RECONCILER:
        return None
    return observed if observed.status is ServiceStatus.UP or service.desired is DesiredState.STOPPED else None


def _begun(tx: Tx, approval: ActionApproval) -> bool:
    record = tx.outbox.by_approval(approval.seq)
    return record is not None and record.state in OPEN_RECORDS and record.started_at is not None


def _drop_prepared(tx: Tx, approval: ActionApproval, why: str) -> None:
    record = tx.outbox.by_approval(approval.seq)
    if record is not None and record.started_at is None:
        tx.outbox.abandon(record.seq, why)


def _describe_status(approval: ActionApproval) -> str:
    description = approval.status.value
    return f"{description} ({approval.note})" if approval.note else description
