"""A polled gate for an external rollout, backed by the ledger.

The caller neither claims nor reports, so the first authorisation of a revision is claimed and closed by the response
itself. Later polls use no more budget, but recheck policy and freezes. An unchanged denial is not recorded again. Read
errors keep the gate closed.
"""

import msgspec

from fleetwarden.controllers.admission.context import Lock, PolicyContext, PolicyInputs
from fleetwarden.controllers.admission.gate import REPEAT_AFTER, AdmissionResult, Gate
from fleetwarden.controllers.external.claims import ClaimService, read_external
from fleetwarden.domain.actions import (
    ActionApproval,
    ActionDecision,
    ActionRequest,
    OutboxRecord,
    Outcome,
    Source,
    Verdict,
)
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.identifiers import JsonValue, Micros, digest, rfc3339
from fleetwarden.domain.lifecycles import OPEN_RECORDS, ApprovalState, OutboxState
from fleetwarden.domain.records import Record
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Page, Store, Tx

REVISION = "checksum"  # the parameter that identifies a revision
LOOK_BACK = 100  # decisions searched per kind and target
_YES = frozenset({Verdict.ALLOW, Verdict.ALLOW_NOTIFY})


class GateAnswer(Record):
    """A gate verdict with its reason and records. `fresh` means that the decision was just written."""

    go: bool
    reason: str
    decision: ActionDecision | None = None
    approval: ActionApproval | None = None
    fresh: bool = False


class RolloutGate:
    """Evaluates gates. A revision stays open for `pass_us`, and a rejection applies for `rejected_us`."""

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        gate: Gate,
        claims: ClaimService,
        *,
        pass_us: Micros,
        rejected_us: Micros,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._gate = gate
        self._claims = claims
        self._pass = pass_us
        self._rejected = rejected_us

    def ask(self, request: ActionRequest) -> GateAnswer:
        """Return the verdict for this revision. Raises StoreUnavailable, which counts as closed."""
        inputs = PolicyInputs(self._configuration)
        known = self._store.transact(
            "gate", lambda tx: self._verdict_from_ledger(tx, request, inputs) or _idempotency_key(tx, request)
        )
        if isinstance(known, GateAnswer):
            return known
        request = msgspec.structs.replace(request, key=known)
        [admission] = self._gate.admit([request], fence=None)
        if admission.answer not in (
            AdmissionResult.QUEUED,
            AdmissionResult.DENIED,
        ):  # claim it now, so that nobody else can
            used = self._store.transact("gate", lambda tx: self._verdict_from_ledger(tx, request, inputs))
            if used is not None:
                return used
        if admission.answer is AdmissionResult.ALLOWED:
            return GateAnswer(go=False, reason="the decision has just become invalid")
        return GateAnswer(
            go=False, reason=admission.reason, decision=admission.decision, approval=admission.approval, fresh=True
        )

    def _verdict_from_ledger(self, tx: Tx, request: ActionRequest, inputs: PolicyInputs) -> GateAnswer | None:
        """Derive the verdict from this revision's last decision, or return None if a new decision is needed."""
        context = inputs.open(tx, [request.target], lock=Lock.EXCLUSIVE)
        last = _last(tx, request)
        if last is None:
            return _of_another(tx, request)
        if last.verdict is Verdict.DENY:
            return self._repeat_unchanged_denial(context, request, last)
        if last.approval_seq is None:
            return self._allowed(context, request, last) if last.verdict in _YES else None
        approval = tx.approvals.get(last.approval_seq)
        if approval.status is ApprovalState.PENDING and tx.now() < approval.expires_at:
            message = f"{approval.id} is pending: {approval.reason}"
            return GateAnswer(go=False, reason=message, decision=last, approval=approval)
        if approval.status is ApprovalState.GRANTED and tx.now() < approval.expires_at:
            return self._use(context, last, request)
        if approval.status is ApprovalState.CLOSED and approval.ended_at is not None:
            record = tx.outbox.by_approval(approval.seq)
            return self._open_still(context, request, last, record, approval)
        if approval.status is ApprovalState.REJECTED and approval.ended_at is not None:
            until = approval.ended_at + self._rejected
            if tx.now() < until:
                message = (
                    f"{approval.id} was rejected ({approval.note}); it can be requested again after {rfc3339(until)}"
                )
                return GateAnswer(go=False, reason=message, decision=last, approval=approval)
        return _of_another(tx, request)

    def _allowed(self, context: PolicyContext, request: ActionRequest, last: ActionDecision) -> GateAnswer | None:
        """Handle a decision that needed no approval, using it now if it is still unused."""
        record = context.tx.outbox.by_key(last.request.key)
        if record is not None:
            return self._open_still(context, request, last, record)
        if context.tx.now() < last.at + self._claims.limits.start_us:
            return self._use(context, last, request)
        return None

    def _repeat_unchanged_denial(
        self, context: PolicyContext, request: ActionRequest, last: ActionDecision
    ) -> GateAnswer | None:
        if context.tx.now() - last.at >= REPEAT_AFTER:
            return None
        now = context.evaluate(request, exclude=last.seq)
        same = (now.verdict, now.code, now.rule, now.rule_source, now.policy_digest)
        if same != (last.verdict, last.code, last.rule, last.rule_source, last.policy_digest):
            return None
        return GateAnswer(go=False, reason=now.reason, decision=last)

    def _open_still(
        self,
        context: PolicyContext,
        request: ActionRequest,
        last: ActionDecision,
        record: OutboxRecord | None,
        approval: ActionApproval | None = None,
    ) -> GateAnswer | None:
        """Keep an opened gate open for this revision, unless policy has changed."""
        if record is not None and record.state in OPEN_RECORDS:
            message = f"{record.id} was claimed elsewhere, and has not ended"
            return GateAnswer(go=False, reason=message, decision=last, approval=approval)
        if record is None or record.state is not OutboxState.SUCCEEDED or record.finished_at is None:
            return None  # it ended without having been used for this
        if context.tx.now() - record.finished_at >= self._pass or not request.params.get(REVISION):
            return None  # without a revision it opens only once, since the next poll may be for another
        if not _names_its_revision(request) or not _names_its_revision(last.request):
            return None
        now = context.evaluate(request, approval=approval, exclude=last.seq)
        if now.verdict in _YES:
            message = f"open since {rfc3339(record.finished_at)} ({last.id})"
            return GateAnswer(go=True, reason=message, decision=last, approval=approval)
        if now.verdict is Verdict.DENY and not now.permanent:
            return GateAnswer(go=False, reason=now.reason, decision=last, approval=approval)  # temporary
        return None

    def _use(self, context: PolicyContext, last: ActionDecision, request: ActionRequest) -> GateAnswer:
        """Open the gate, claiming and completing the authorised action."""
        tx = context.tx
        action = read_external(tx, last.seq, self._claims.limits)
        by = request.requested_by
        taken = self._claims.take_up(context, action, by=by)
        if isinstance(taken, FleetError):
            return GateAnswer(go=False, reason=taken.message, decision=action.decision, approval=action.approval)
        basis = "allowed" if action.approval is None else f"granted with {action.approval.id}"
        message = f"the gate is open for this revision, {basis}"
        self._claims.end(tx, taken, Outcome(ok=True, detail=message), by=by)
        return GateAnswer(
            go=True,
            reason=message,
            decision=tx.decisions.get(taken.decision_seq),
            approval=None if action.approval is None else tx.approvals.get(action.approval.seq),
            fresh=True,
        )


def _names_its_revision(request: ActionRequest) -> bool:
    """Whether the request's checksum is that of the revision being rolled out.

    Before a rollout is progressing, Flagger sends the checksum of the previous revision.
    """
    return request.evidence.facts.get("phase", "") in ("", "Progressing")


def _last(tx: Tx, request: ActionRequest) -> ActionDecision | None:
    """Return the latest decision for this exact request, keeping same-named rollouts in other namespaces apart."""
    wanted = request.digest()
    found = tx.decisions.list(Page(kind=request.kind, target=request.target, limit=LOOK_BACK))
    return next(
        (decision for decision in found if decision.request.source == Source.API and decision.request_digest == wanted),
        None,
    )


def _idempotency_key(tx: Tx, request: ActionRequest) -> str:
    """Derive an idempotency key from the last decision, so that concurrent polls are decided once."""
    last = _last(tx, request)
    key_digest = digest(["gate", request.requested_by, request.digest(), 0 if last is None else last.seq])
    return f"gate.{key_digest.removeprefix('sha256:')}"


def _of_another(tx: Tx, request: ActionRequest) -> GateAnswer | None:
    """Keep the gate closed while another rollout holds the one approval for this kind and target.

    Only an older revision of the same rollout may be superseded.
    """
    for approval in tx.approvals.open_of(request.target, request.kind):
        if _rollout(approval.request) != _rollout(request) and tx.now() < approval.expires_at:
            message = (
                f"{approval.id} belongs to another rollout with the target {request.target}: name another target or "
                "kind"
            )
            return GateAnswer(go=False, reason=message, approval=approval)
    return None


def _rollout(request: ActionRequest) -> dict[str, JsonValue]:
    return {name: value for name, value in request.params.items() if name != REVISION}
