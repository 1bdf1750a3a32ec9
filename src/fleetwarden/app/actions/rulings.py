"""Explains what the gate would answer to a request now, with its live state. Nothing is recorded."""

from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.app.actions.proposals import ProposalOperations
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.config.policy_test import described
from fleetwarden.app.responses.rulings import ExplainedRuling, ImpliedKind
from fleetwarden.controllers.admission.change import change_of
from fleetwarden.controllers.admission.context import PolicyContext, PolicyInputs
from fleetwarden.controllers.admission.gate import precheck
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.reconciler.backoff import ProposalFilter
from fleetwarden.controllers.reconciler.controller import request_for
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.domain.actions import ACTUATED_KINDS, ActionRequest, Kind, Source, Verdict
from fleetwarden.domain.errors import Conflict, Misconfigured, Refused, Retryable, StoreUnavailable
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import JsonValue, plain
from fleetwarden.domain.policy.explain import Explained
from fleetwarden.domain.policy.inputs import STAND_INS, request_of, request_problem
from fleetwarden.domain.reconciliation.planner import PlannedAction, converge
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

_KEY = "explain"  # no request under this key is ever admitted
_WAITS = (Source.RECONCILER, Source.PLAYBOOK, Source.FOLLOW)  # for a backoff, a rejection or a dependency


class RulingExplainer:
    """Explains how the gate would rule on a request. `acting` lists the substrates with actuation enabled."""

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        proposals: ProposalOperations,
        deferrals: ProposalFilter,
        *,
        acting: frozenset[str],
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._proposals = proposals
        self._deferrals = deferrals
        self._acting = acting

    def explain(self, caller: Caller, fields: Mapping[str, JsonValue]) -> ExplainedRuling:
        """Explain how the gate would rule now on the request in `fields`.

        `fields` are those of a test case's request. Unless they name a caller, a manual request is the caller's. Raises
        Forbidden, or Misconfigured for an invalid request.
        """
        require(caller, Role.VIEWER)
        files, target = self._configuration.current(), str(fields["target"])
        fleet = self._store.read(lambda tx: effective_configuration(tx, files, [target])).last_good_fleet.services
        service = fleet.get(target)
        asked = _as_asked(fields, caller, service)
        if service is None or asked.kind not in ACTUATED_KINDS:
            return self._explain_request(asked, None, {})
        names = [target, *(name for name in service.depends_on if name in fleet)]
        seen = {name: found for name in names if (found := self._observations.observe_one(fleet[name])) is not None}
        try:
            request = self._as_proposed(asked, fields.get("params") or {}, service, seen.get(target))
        except StoreUnavailable:  # says nothing about the request
            raise
        except (Refused, Conflict, Retryable) as error:
            refusal = self._explain_request(asked, None, {})
            refusal["verdict"], refusal["code"], refusal["reason"] = Verdict.DENY.value, "refused", error.message
            refusal["rule"] = refusal["source"] = refusal["approvers"] = ""
            return refusal
        return self._explain_request(request, fleet, seen)

    def _as_proposed(
        self, asked: ActionRequest, given: Mapping[str, JsonValue], service: Service, seen: ObservedService | None
    ) -> ActionRequest:
        """The request as its source would make it from the current observation."""
        if seen is None:
            raise Retryable(f"{service.name} cannot be observed now")
        params = {**_usual_params(asked, service, seen), **given}
        if asked.source == Source.OPERATOR:
            proposer = Caller(
                person=asked.requested_by, token=asked.token, roles=(), teams=asked.teams, aliases=asked.aliases
            )
            return self._proposals.request_of(proposer, asked.kind, service.name, params)
        need = converge(service, seen)
        if given or not isinstance(need, PlannedAction) or need.kind != asked.kind:
            direction = _direction(asked, params, seen)
            need = PlannedAction(kind=Kind(asked.kind), params=params, reason=_KEY, direction=direction)
        return request_for(need, service, seen, key=_KEY, source=asked.source, by=asked.source, acting=self._acting)

    def _explain_request(
        self, request: ActionRequest, fleet: Mapping[str, Service] | None, seen: Mapping[str, ObservedService]
    ) -> ExplainedRuling:
        """Evaluate the request and explain the ruling.

        `fleet` is None for a request that is not bound to an observation: then only policy is evaluated.
        """
        inputs = PolicyInputs(self._configuration)

        def read(tx: Tx) -> ExplainedRuling:
            context = inputs.open(tx, [request.target])
            explained = Explained(ruling=context.evaluate(request), considered=tuple(context.matching_rules(request)))
            answer = described(explained, _request_fields(request))
            if fleet is not None:
                answer["implied"] = _implied_kinds(context, request, fleet[request.target])
                answer["deferred"] = self._deferral_reason(context, request, fleet, seen)
            return answer

        return self._store.read(read)

    def _deferral_reason(
        self,
        context: PolicyContext,
        request: ActionRequest,
        fleet: Mapping[str, Service],
        seen: Mapping[str, ObservedService],
    ) -> str:
        if request.source in _WAITS and (deferral := self._deferrals.one(context.tx, request, fleet, seen)):
            return deferral.reason
        subject, block = precheck(context, request)
        return block.reason if block is not None and subject.ruling is None else ""


def _as_asked(fields: Mapping[str, JsonValue], caller: Caller, service: Service | None) -> ActionRequest:
    complete = {**fields, "params": {**STAND_INS.get(str(fields["kind"]), {}), **(fields.get("params") or {})}}
    if service is not None:
        complete |= {"group": service.group, "substrate": service.substrate}
    if (problem := request_problem(complete)) is not None:
        raise Misconfigured(f"the request cannot be read: {problem}")
    request = request_of(complete, {})
    is_callers_own = request.is_manual and not fields.get("caller")
    return caller.attribute(replace(request, requested_by=caller.person)) if is_callers_own else request


def _usual_params(asked: ActionRequest, service: Service, seen: ObservedService) -> dict[str, JsonValue]:
    """Return default parameters for the action kind, such as one replica more or the declared version."""
    if asked.kind == Kind.SCALE:
        return {"replicas": max(0, seen.total - 1) if asked.direction == "down" else seen.total + 1}
    if asked.kind == Kind.DEPLOY:
        return {"version": service.version or seen.version}
    if asked.source == Source.OPERATOR:  # a proposal completes the others itself
        return {}
    if asked.kind == Kind.START:
        return {"replicas": service.replicas}
    return {"version": seen.version or "any"} if asked.kind == Kind.ROLLBACK else {}


def _direction(asked: ActionRequest, params: Mapping[str, JsonValue], seen: ObservedService) -> str:
    count = params.get("replicas")
    if asked.kind != Kind.SCALE or type(count) is not int or count == seen.total:  # policy denies an invalid count
        return asked.direction
    return "up" if count > seen.total else "down"


def _implied_kinds(context: PolicyContext, request: ActionRequest, service: Service) -> list[ImpliedKind]:
    return [
        {
            "kind": str(effect.request.kind),
            "why": effect.description,
            "considered": [plain(rule) for rule in context.matching_rules(effect.request)],
        }
        for effect in change_of(context.tx, request, service).effects
    ]


def _request_fields(request: ActionRequest) -> dict[str, JsonValue]:
    fields: dict[str, JsonValue] = {
        "kind": str(request.kind),
        "target": request.target,
        "group": request.group,
        "substrate": request.substrate,
        "source": str(request.source),
        "direction": request.direction,
        "caller": request.token,
        "teams": list(request.teams),
    }
    return {name: value for name, value in fields.items() if value} | {"params": dict(request.params)}
