"""Explain a service's state: the rule, numbers and evidence behind it, and what would unblock an action.

It runs the reconciler's and the gate's checks on the last observation without writing, and shows the last decision
from the ledger. Every block comes with its remedy.
"""

from fleetwarden.app import serializers
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.concerns import further_concerns
from fleetwarden.app.fleet.status import FleetViews
from fleetwarden.app.ledger.rule_texts import rule_text
from fleetwarden.app.responses import core
from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.reconciler.controller import Reconciler
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.domain.actions import ActionDecision, ActionRequest, Kind, Source
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.fleet import DesiredState, ObservedService, Service
from fleetwarden.domain.identifiers import JsonValue, rfc3339
from fleetwarden.domain.lifecycles import IntentState
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.policy.authors import author_named_in
from fleetwarden.domain.policy.difference import IMPLIED_KIND, IMPLIES
from fleetwarden.domain.policy.engine import DEFAULTS, Ruling
from fleetwarden.domain.reconciliation.impact import summary_of
from fleetwarden.domain.reconciliation.planner import NoAction, PlannedAction, converge
from fleetwarden.domain.sentences import prose
from fleetwarden.domain.specs.scaling import PolicyType, Rules, ScalingBlock, Select, Step
from fleetwarden.domain.updates.model import Update, UpdateState
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.wording.outputs import observed_detail, purpose_of


class Explainer:
    def __init__(
        self, store: Store, configuration: ConfigurationSource, fleet: FleetViews, reconciler: Reconciler
    ) -> None:
        self._reconciler = reconciler
        self._store = store
        self._configuration = configuration
        self._fleet = fleet

    def explain(self, caller: Caller, name: str) -> core.Explanation:
        """Explain a service's status. Raises NotFound."""
        require(caller, Role.VIEWER)
        item = self._fleet.service(caller, name)
        service = self._service(name)
        now, last = self._store.read(lambda tx: (tx.now(), tx.decisions.latest_by_target([name]).get(name)))
        update = self._store.read(lambda tx: tx.updates.all().get(name)) if service.follow else None
        related = self._reconciler.related([name])
        around = {other: observed for other in related if (observed := self._fleet.seen(other, now)) is not None}
        seen, forecast = around.get(name), self._reconciler.forecast(name, around)
        request, ruling = forecast.request, forecast.ruling
        block = serializers.block(forecast.block)
        if block is None and request is None and _only_known_to_a_pass(item):
            block = item["block"]
        off = [] if self._fleet.facts.reconciler_on else ["the reconciler is on (FLEET_RECONCILER=1)"]
        explanation: core.Explanation = {
            "service": name,
            "at": item["at"],
            "status": item["status"],
            "availability": item["availability"],
            "alerts": item["alerts"],
            "desired": item["desired"],
            "observed": item["observed"],
            "instances": item["instances"],
            "verdict": "nothing",
            "reason": item["reason"],
            "proposed": None,
            "limits": [],
            "rules": self._matching_rules(request or (None if last is None else last.request), ruling),
            "block": block,
            "would_change_if": [] if block is None else [block["remedy"]],
            "evidence": _evidence_items(seen, last),
            "decision": self._decision_with_rule(last),
            "signals": _signals(item),
            "autoscale": _line(service),
            "scaling": item["scaling"],
            "intent": item["intent"],
            "last_action": item["last_action"],
            "open_action": item["open_action"],
            "approval": item["approval"],
            "overrides": item["overrides"],
            "foreign": item["foreign"],
            "concerns": self._store.read(lambda tx: further_concerns(tx, name)),
            "notes": [
                *item["notes"],
                *filter(None, [item.get("scaling_warning")]),
                *_update_obstacles(service, update),
            ],
        }
        if request is None or ruling is None:
            return _without_ruling(explanation, item, service, converge(service, seen), observed_only=bool(off))
        decision = self._store.read(lambda tx: tx.decisions.latest(request.kind, name, Source.RECONCILER))
        return {
            **explanation,
            "evidence": _evidence_items(seen, decision or last),
            "verdict": ruling.verdict.value,
            "reason": ruling.reason,
            "proposed": _proposal_view(request),
            "decision": self._decision_with_rule(decision or last),
            "now": {
                "code": ruling.code,
                "rule": ruling.rule,
                "rule_source": ruling.rule_source,
                "numbers": ruling.numbers,
            },
            "limits": _limits(ruling),
            "would_change_if": [*off, *explanation["would_change_if"]],
        }

    def _service(self, name: str) -> Service:
        """Return the service with its overrides. Raises NotFound."""
        files = self._configuration.current()
        fleet = self._store.read(lambda tx: effective_configuration(tx, files, [name])).last_good_fleet
        service = fleet.services.get(name)
        if service is None:
            raise NotFound(f"no service {name!r} in the registry")
        return service

    def _matching_rules(self, request: ActionRequest | None, ruling: Ruling | None) -> list[JsonValue]:
        """The rules in force that match the request or a kind that it implies, and why each wins or loses."""
        if request is None:
            return []
        inputs = PolicyInputs(self._configuration)
        kinds = [request, *(each for each, _ in (ruling.implied if ruling else ()))]
        if (author := author_named_in(request)) is not None:
            kinds += [author.own(each) for each in kinds]

        def read(tx: Tx) -> list[JsonValue]:
            context = inputs.open(tx, [request.target])
            rules: list[JsonValue] = []
            for each in kinds:
                for rule in context.matching_rules(each):
                    item = {
                        "kind": str(each.kind),
                        "source": rule.source,
                        "rule": rule.rule,
                        "role": rule.role,
                        "why": rule.why,
                    }
                    if rule.level != DEFAULTS and item not in rules:
                        rules.append(item)
            return rules

        return self._store.read(read)

    def _decision_with_rule(self, decision: ActionDecision | None) -> JsonValue:
        """A decision, with the text of its rule as it was then."""
        if decision is None:
            return None
        return {**_decision(decision), "rule_text": self._store.read(lambda tx: rule_text(tx, decision))}


def _update_obstacles(service: Service, update: Update | None) -> list[str]:
    """Return lines on the service's invalid labels, or on why it does not take a new image.

    An approval or a rollout is shown separately.
    """
    if update is None or update.approval or update.state in (UpdateState.CURRENT, UpdateState.UPDATING):
        effect = " gets no updates" * bool(service.unfollowed)
        return [f"{service.name}{effect}: {problem}" for problem in service.invalid_labels]
    subject = f"is not updated to {update.available}" if update.available else "is not updated"
    until = f" before {at}" if (at := rfc3339(update.until)) and at not in update.reason else ""
    retry = f"to retry: {update.command}" if update.verb is Verb.CHECK_UPDATES else ""
    return [prose(f"{service.name} {subject}{until}: {update.reason}", retry)]


def _only_known_to_a_pass(item: core.Service) -> bool:
    """Whether the last pass found the plane stopping or the service unobserved, or that an accepted intent waits."""
    accepted = item["intent"] is not None and item["intent"]["state"] == IntentState.INTENT_ACCEPTED
    return accepted or item["reason_code"] in ("not_ready", "unobserved")


def _without_ruling(
    explanation: core.Explanation,
    item: core.Service,
    service: Service,
    need: PlannedAction | NoAction,
    *,
    observed_only: bool,
) -> core.Explanation:
    """Complete the explanation of a service that is blocked before policy is evaluated, or that needs nothing."""
    if explanation["block"] is not None:
        return {**explanation, "reason": explanation["block"]["reason"]}
    if isinstance(need, PlannedAction):
        return explanation
    scaled = item["scaling"] is not None
    reason = item["reason"] if scaled or item["availability"].has_symptoms else need.reason
    return {
        **explanation,
        "reason": f"{need.reason}; the reconciler is off, so it is only observed" if observed_only else reason,
        "limits": _scaling_limits(service) if scaled else [],
        "would_change_if": _scaling_would_change(item, service) if scaled else [],
    }


def _evidence_items(seen: ObservedService | None, last: ActionDecision | None) -> list[JsonValue]:
    evidence: list[JsonValue] = []
    if seen is not None:
        evidence.append(
            {
                "what": "last observation",
                "status": seen.status.value,
                "ready": seen.ready,
                "existing": seen.existing,
                "total": seen.total,
                "detail": observed_detail(seen),
                "seen_by": seen.source,
                "observed_at": rfc3339(seen.observed_at),
                "since": rfc3339(seen.since),
            }
        )
    if last is not None:
        evidence.append({"what": f"evidence of {last.id}", **serializers.decision(last)["evidence"]})
    return evidence


def _decision(decision: ActionDecision) -> serializers.Item:
    full = dict(serializers.decision(decision))
    kept = ("id", "at", "kind", "params", "verdict", "code", "rule", "numbers", "reason", "approval_id", "action_id")
    return {**{key: full[key] for key in kept}, "source": decision.rule_source, "policy_digest": decision.policy_digest}


def _proposal_view(request: ActionRequest) -> dict[str, JsonValue]:
    return {
        "kind": str(request.kind),
        "params": dict(request.params),
        "reason": purpose_of(request),
        "impact": summary_of(request),
    }


def _limits(ruling: Ruling) -> list[JsonValue]:
    return [
        {"limit": name, "numbers": value}
        for name, value in ruling.numbers.items()
        if name not in (IMPLIED_KIND, IMPLIES)
    ]


def _a_grant(item: core.Service, kind: str) -> str:
    """Describe the required approval. Include a pasteable command only if the pending one is of this kind."""
    waiting = item["approval"]
    if waiting is None or waiting["kind"] != kind:
        return "an approver grants it"
    return f"an approver grants it (fleetwarden approvals grant {waiting['short_id']})"


def _signals(item: core.Service) -> list[JsonValue]:
    return [] if (scaling := item["scaling"]) is None else list(scaling["signals"])


def _line(service: Service) -> dict[str, JsonValue] | None:
    """Return its `autoscale` line with the block that the line stands for."""
    block = service.scaling
    return {"line": block.written_as, "scaling": dict(block.raw)} if block is not None and block.written_as else None


def _scaling_limits(service: Service) -> list[JsonValue]:
    """Return the scaling block's active limits, under their configuration names."""
    block = service.scaling
    if block is None:
        return []
    found: list[JsonValue] = [
        {"limit": "bounds", "numbers": {"min": block.min, "max": block.max}},
        {"limit": "cooldown", "numbers": {"up_s": block.cooldown_up_s, "down_s": block.cooldown_down_s}},
    ]
    if block.behavior is not None:  # it takes the place of samples, steps, deadband and window
        up, down = block.behavior.up, block.behavior.down
        windows: JsonValue = {"up_s": up.window_s, "down_s": down.window_s}
        tolerances: JsonValue = {"up": up.tolerance, "down": down.tolerance}
        return [
            *found,
            {"limit": "window", "numbers": windows},
            {"limit": "tolerance", "numbers": tolerances},
            {"limit": "rates", "numbers": {"up": _rates(up), "down": _rates(down)}},
        ]
    found += [
        {"limit": "samples", "numbers": {"up": block.up_samples, "down": block.down_samples}},
        {"limit": "step", "numbers": {"up": _step(block.up_step), "down": _step(block.down_step)}},
        {"limit": "deadband", "numbers": {"share": block.deadband}},
    ]
    if block.window_s:
        found.append({"limit": "window", "numbers": {"up_s": block.window_s, "down_s": block.window_s}})
    return found


def _step(step: Step) -> JsonValue:
    return f"{step.amount}%" if step.percent else step.amount


def _rates(rules: Rules) -> JsonValue:
    """Describe the rate limits of one direction of `behavior`."""
    if rules.select is Select.DISABLED:
        return "none"
    limits = [
        f"{policy.value}{'%' if policy.type is PolicyType.PERCENT else ''} per {policy.period_s} s"
        for policy in rules.policies
    ]
    return limits[0] if len(limits) == 1 else f"{rules.select.value.lower()} of {', '.join(limits)}"


def _scaling_would_change(item: core.Service, service: Service) -> list[str]:
    """Describe what would let the replica count change, with a time or command."""
    scaling, block = item["scaling"], service.scaling
    assert block is not None
    assert scaling is not None
    code = scaling["code"]
    if code == "skip_cooldown" and scaling["until"]:
        return [f"the time is after {scaling['until']}"]
    if "waiting_for_approval" in (code, item.get("reason_code")) and item["approval"]:
        return [_a_grant(item, Kind.SCALE)]
    if code in ("skip_metrics", "blocked_down"):
        return ["every signal has a fresh sample (fleetwarden signals check)"]
    if code == "stabilizing":
        needed = block.up_samples if scaling["streak"] == "up" else block.down_samples  # not in stored rows
        needed = 1 if block.behavior is not None else needed
        left = max(1, needed - scaling["samples"])
        return [f"{left} more sample{('' if left == 1 else 's')} in a row agree"]
    if code == "skip_override" and service.desired is DesiredState.STOPPED:
        return ["its desired state is running again (desired: running, or its override is cleared)"]
    if code == "skip_override":
        return [f"the override ends (fleetwarden override clear {service.name})"]
    if code in ("at_max", "at_min"):
        way = "falls, or scaling.max is raised" if code == "at_max" else "rises, or scaling.min is lowered"
        return [f"the load {way} (min {block.min}, max {block.max})"]
    if code in ("deadband", "at_target"):
        signals = ", ".join(f"{target.signal} differs from {target.target:g} a replica" for target in block.signals)
        return [f"{signals} by more than {_slack(block)}"]
    return []


def _slack(block: ScalingBlock) -> str:
    """Format the tolerance within which no scaling happens."""
    if block.behavior is None:
        return f"{block.deadband:.0%}"
    up, down = block.behavior.up.tolerance, block.behavior.down.tolerance
    return f"{up:.0%}" if up == down else f"{up:.0%} upwards or {down:.0%} downwards"
