"""Propose, claim and report operations for actions that other systems execute.

The requester is the token's owner. A target that is a managed service belongs to its group for role checks. Nothing is
executed here, and read errors fail closed.
"""

from collections.abc import Mapping, Sequence

import msgspec

from fleetwarden.app import serializers
from fleetwarden.app.actions.idempotency import check_request_fields, key_of, other_body
from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Caller, Role, require, require_somewhere
from fleetwarden.app.context import Component, ComponentContext
from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.gate import Admission, AdmissionResult
from fleetwarden.controllers.admission.preconditions import (
    postponed,
)
from fleetwarden.controllers.external.claims import ClaimService, ExternalAction, read_external
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.domain.actions import ActionDecision, ActionRequest, Evidence, Outcome, Source, Verdict
from fleetwarden.domain.errors import Conflict, Misconfigured, Refused
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.identifiers import SECOND, JsonValue, parse_id, rfc3339
from fleetwarden.domain.policy import validation
from fleetwarden.domain.policy.commands import Command
from fleetwarden.domain.policy.external import POSTPONED, ExternalLimits, ExternalState, kind_problem
from fleetwarden.ports.stores import Tx

DETAIL_MAX = 2000  # characters
CODE_MAX = 64
SWEEP_S = 10.0


def limits_of(parts: ComponentContext) -> ExternalLimits:
    """Read the claim and execution timeouts from the settings."""
    settings = parts.settings
    return ExternalLimits(
        start_us=int(settings.fleet_outside_start_s * SECOND), run_us=int(settings.fleet_outside_run_s * SECOND)
    )


def request_of(
    parts: ComponentContext,
    caller: Caller,
    *,
    kind: str,
    target: str,
    params: Mapping[str, JsonValue],
    reason: str,
    key: str,
    facts: Mapping[str, JsonValue] | None = None,
    break_glass: bool = False,
) -> ActionRequest:
    """Build an external action request, in its target's group if the target is a managed service.

    Raises Misconfigured (kind, target, params), Forbidden, or Refused if the service is not live.
    """
    if problem := kind_problem(kind):
        raise Misconfigured(problem, hint="nothing was decided")
    service = parts.configuration.current().last_good_fleet.services.get(target)
    group = None if service is None else service.group
    require(caller, Role.ADMIN if break_glass else Role.OPERATOR, group)
    _refuse_unless_live(service)
    request = ActionRequest(
        kind=kind,
        target=target,
        params=dict(params),
        source=Source.API,
        requested_by=caller.person,
        reason=reason,
        key=key,
        group=group or "",
        substrate="" if service is None else service.substrate,
        evidence=Evidence(reason=reason, facts=facts or {}),
        break_glass=break_glass,
    )
    request = caller.attribute(request)
    if problem := validation.check(request):
        raise Misconfigured(f"the request is malformed: {problem}", hint="nothing was decided")
    return request


def _refuse_unless_live(service: Service | None) -> None:
    """Refuse services that are not live, since an external action cannot be simulated."""
    if service is not None and service.mode is not Mode.LIVE:
        raise Refused(
            f"the mode of {service.name} is {service.mode.value}: an external action would make a real change",
            code="not_live",
            hint="nothing was decided; declare mode: live for it first",
        )


class ExternalOperations(Component):
    """External action operations for one plane."""

    def __init__(self, parts: ComponentContext) -> None:
        self._parts = parts
        self.claims = ClaimService(parts.store, parts.configuration, parts.gate.texts, limits=limits_of(parts))

    def subscriptions(self) -> Sequence[Subscription]:
        """Schedule the sweep that turns unreported claims into unknown outcomes."""
        return [Subscription(name="outside_claims", interval_s=SWEEP_S, run=self.claims.sweep, vital=False)]

    def propose(
        self,
        caller: Caller,
        *,
        kind: str,
        target: str,
        params: Mapping[str, JsonValue],
        reason: str,
        key: str | None = None,
        break_glass: bool = False,
    ) -> dict[str, JsonValue]:
        """Propose an action that the caller will execute. Returns the `ProposalOperations.propose` fields and `state`.

        `action_id` identifies it unless it is denied. Raises Forbidden, Misconfigured, Conflict (key reused with a
        different body) or StoreUnavailable.
        """
        require_somewhere(caller, Role.OPERATOR)
        check_request_fields(reason, key)
        inner = key_of(caller.person, key) if key else self._parts.ids.new()
        request = request_of(
            self._parts,
            caller,
            kind=kind,
            target=target,
            params=params,
            reason=reason,
            key=inner,
            break_glass=break_glass,
        )
        before = self._parts.store.read(lambda tx: tx.decisions.by_key(inner))
        if before is None:
            [admission] = self._parts.gate.admit([request], fence=None)
            return self._proposal_response(self._shown(_decided(admission)))
        then, now = before.request, request
        if (then.digest(), then.reason, then.break_glass) != (now.digest(), now.reason, now.break_glass):
            raise other_body(then)
        newest, key = self._newest(caller, before)
        if newest.verdict is Verdict.DENY and newest.code in POSTPONED and not self._postponed(request):
            again = msgspec.structs.replace(request, key=key)
            [admission] = self._parts.gate.admit([again], fence=None)
            return self._proposal_response(self._shown(_decided(admission)))
        return self._proposal_response(self._shown(newest.seq))

    def _newest(self, caller: Caller, decision: ActionDecision) -> tuple[ActionDecision, str]:
        """Return the latest decision for a key retried after a temporary denial, and the key for the next retry."""

        def read(tx: Tx) -> tuple[ActionDecision, str]:
            newest = decision
            while True:
                key = key_of(caller.person, f"again after {newest.id}")
                found = tx.decisions.by_key(key)
                if found is None:
                    return newest, key
                newest = found

        return self._parts.store.read(read)

    def _postponed(self, request: ActionRequest) -> bool:
        """Whether a freeze or storm would still deny the request, in which case a retry records nothing."""
        inputs = PolicyInputs(self._parts.configuration)
        return self._parts.store.read(lambda tx: postponed(inputs.open(tx, [request.target]), request)) is not None

    def show(self, caller: Caller, action_id: str) -> dict[str, JsonValue]:
        """Get an external action by its own, approval (`A-…`) or record (`X-…`) id. Raises Forbidden or NotFound."""
        require(caller, Role.VIEWER)
        return external_view(self._shown(self._found(action_id).decision.seq))

    def claim(self, caller: Caller, action_id: str) -> dict[str, JsonValue]:
        """Claim the authorisation just before acting. Only one claim succeeds.

        Raises Forbidden, NotFound, Conflict or Refused like `ClaimService.claim`, without claiming anything.
        """
        decision_seq = self._authorised_decision_seq(caller, action_id)
        target = self._found(action_id).request.target
        _refuse_unless_live(self._parts.configuration.current().last_good_fleet.services.get(target))
        return external_view(self.claims.claim(decision_seq, by=caller.person))

    def report(
        self, caller: Caller, action_id: str, *, ok: bool, detail: str = "", code: str | None = None
    ) -> dict[str, JsonValue]:
        """Report the result, once. `code` is a machine-readable failure code.

        Raises Forbidden, Misconfigured, NotFound, Conflict or Refused like `ClaimService.report`.
        """
        decision_seq = self._authorised_decision_seq(caller, action_id)
        if ok and code:
            raise Misconfigured(f"a success has no code, {code[:CODE_MAX]!r} was given", hint="nothing was written")
        if len(detail) > DETAIL_MAX or len(code or "") > CODE_MAX:
            raise Misconfigured(f"detail has at most {DETAIL_MAX} characters, code {CODE_MAX}")
        outcome = Outcome(ok=ok, detail=detail, code="" if ok else code or "failed")
        return external_view(self.claims.report(decision_seq, by=caller.person, outcome=outcome))

    def _authorised_decision_seq(self, caller: Caller, action_id: str) -> int:
        require_somewhere(caller, Role.OPERATOR)
        found = self._found(action_id)
        service = self._parts.configuration.current().last_good_fleet.services.get(found.request.target)
        require(caller, Role.OPERATOR, None if service is None else service.group)
        if found.request.token != caller.token:  # the claim checks the requester's own rules again
            command = Command(kind=found.request.kind, target=found.request.target, decided=True)
            CommandGate(self._parts.store, self._parts.configuration).require(caller, command)
        return found.decision.seq

    def _found(self, action_id: str) -> ExternalAction:
        return self._parts.store.read(
            lambda tx: read_external(tx, _resolve_decision_seq(tx, action_id), self.claims.limits)
        )

    def _shown(self, decision_seq: int) -> ExternalAction:
        return self.claims.show(decision_seq)

    @staticmethod
    def _proposal_response(action: ExternalAction) -> dict[str, JsonValue]:
        view = external_view(action)
        decision, approval = action.decision, action.approval
        denied = view["decision"] == "deny"
        fresh = view["state"] in ("waiting", "authorised", "denied")  # otherwise report its blocker or result
        return {
            "decision": view["decision"],
            "decision_id": decision.id,
            "approval_id": view["approval_id"],
            "action_id": None if denied else decision.id,
            "state": ExternalState.HELD.value if denied and decision.code in POSTPONED else view["state"],
            "reason": decision.reason if fresh else view["reason"],
            "requested_by": decision.request.requested_by,
            "dry_run": False,
            "break_glass": decision.request.break_glass,
            "held": None,
            "approval": None if approval is None else serializers.approval(approval),
        }


def _decided(admission: Admission) -> int:
    """Return the sequence number of the admission's decision."""
    if admission.decision is not None:
        return admission.decision.seq
    if admission.answer is AdmissionResult.REPEATED:
        raise Refused(admission.reason, code="too_many_denials")
    if admission.answer is not AdmissionResult.WAITING or admission.approval is None:
        raise Conflict(f"nothing was decided: {admission.reason}", code="target_busy", hint="try again later")
    return admission.approval.decision_seq  # this request already has a pending approval


def _resolve_decision_seq(tx: Tx, action_id: str) -> int:
    text = action_id.strip()
    if text[:2].upper() == "X-":
        return tx.outbox.get(parse_id("X", text)).decision_seq
    if text[:2].upper() == "A-" or text.startswith("action_approval:"):
        return tx.approvals.get(parse_id("A", text)).decision_seq
    return parse_id("D", text)


def external_view(action: ExternalAction) -> dict[str, JsonValue]:
    """Serialise an external action as JSON. `execution_id` is its record's id, once it is claimed."""
    decision, record, stage = action.decision, action.record, action.stage
    holder = "" if record is None or record.fence is None else record.fence.holder
    return {
        "id": decision.id,
        "action_id": decision.id,
        "at": rfc3339(decision.at),
        "kind": decision.request.kind,
        "target": decision.request.target,
        "params": dict(decision.request.params),
        "state": stage.state.value,
        "may_proceed": stage.state.value == "authorised",
        "until": rfc3339(stage.until),
        "decision": decision.verdict.value,
        "decision_id": decision.id,
        "approval_id": None if action.approval is None else action.approval.id,
        "execution_id": None if record is None else record.id,
        "reason": stage.reason,
        "requested_by": decision.request.requested_by,
        "request_reason": decision.request.reason,
        "digest": decision.request_digest,
        "claimed_by": holder or None,
        "claimed_at": None if record is None else rfc3339(record.started_at),
        "finished_at": None if record is None else rfc3339(record.finished_at),
        "ok": None if record is None or record.outcome is None or record.outcome.unknown_outcome else record.outcome.ok,
        "code": None if record is None or record.outcome is None else record.outcome.code or None,
        "detail": "" if record is None or record.outcome is None else record.outcome.detail,
    }
