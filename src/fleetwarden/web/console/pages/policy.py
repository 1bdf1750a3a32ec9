"""Policy: a question box that asks the live gate, the freezes, the budgets, and the rules in sentences."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from fleetwarden.app.auth.identity import Role
from fleetwarden.domain.actions import Kind, Source
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.globs import Glob
from fleetwarden.web.console import formatting, holds
from fleetwarden.web.console.components import Badge, Card, Choice, preview_button
from fleetwarden.web.console.pages.heading import heading
from fleetwarden.web.console.requests import DURATIONS
from fleetwarden.web.console.rules import budget_in_words, budgets_left, defaults_in_words, rule_in_words
from fleetwarden.web.console.states import badge_of
from fleetwarden.web.console.visit import Values, Visit, missing_role
from fleetwarden.wording.labels import act

Item = Mapping[str, Any]
RULES_SHOWN = 100
BUDGETS_SHOWN = 12
_KINDS = (Kind.RESTART, Kind.SCALE, Kind.START, Kind.STOP, Kind.DEPLOY, Kind.ROLLBACK)


def rules(visit: Visit) -> Values:
    names = visit.plane.fleet.names(visit.caller)
    found = [holds.freeze_card(visit, each) for each in visit.status["freezes"]]
    return (
        _policy(visit, None) | _question_box_values(visit, visit.text("target")) | {"services": names, "freezes": found}
    )


def of_service(visit: Visit) -> Values:
    values, name = heading(visit), visit.query["name"]
    found = [holds.freeze_card(visit, each) for each in holds.freezes_of(visit, name)]
    return (
        values
        | _policy(visit, visit.plane.fleet.declaration(name))
        | _question_box_values(visit, name)
        | {"freezes": found}
    )


def _policy(visit: Visit, service: Service | None) -> Values:
    policy, offset = visit.plane.fleet.policy(visit.caller), visit.number("offset")
    found = [(rule, where) for rule, where in _rules_of(policy) if service is None or _concerns(rule, service)]
    texts = [rule_in_words(rule, policy["defaults"], where) for rule, where in found[offset : offset + RULES_SHOWN]]
    budgets = visit.plane.budgets.in_use(visit.caller, "" if service is None else service.name)
    return {
        "problems": policy["problems"],
        "rules": [*texts, defaults_in_words(policy["defaults"], has_rules=bool(found))],
        "total": len(found),
        "offset": offset,
        "size": RULES_SHOWN,
        "budgets": [(each, *budget_in_words(each)) for each in budgets[:BUDGETS_SHOWN]],
        "has_more_budgets": len(budgets) > BUDGETS_SHOWN,
        "self_approval": policy["options"]["allow_self_approval"],
        "may_freeze": visit.may_operate(service.name) if service else visit.caller.may_somewhere(Role.OPERATOR),
    }


def _rules_of(policy: Item) -> list[tuple[Item, str]]:
    """Return the active overrides and the rules, each with its source as a ruling names it."""
    stored = [(each["rule"], f"override:{each['id']}") for each in policy["overrides"] if each["active"]]
    return [*stored, *((rule, rule["where"]) for rule in policy["rules"])]


def _concerns(rule: Item, service: Service) -> bool:
    own = {"target": service.name, "group": service.group, "substrate": service.substrate}
    return all(Glob(rule.get(name) or "*").matches(value) for name, value in own.items())


def _question_box_values(visit: Visit, name: str) -> Values:
    kind = visit.text("kind") or Kind.RESTART
    if kind not in _KINDS:
        raise Misconfigured(f"invalid kind: {kind[:40]!r}; expected one of {', '.join(_KINDS)}")
    service = visit.plane.fleet.declaration(name)
    return {
        "kinds": [Choice(each, act(each)) for each in _KINDS],
        "kind": kind,
        "answers": [] if service is None else list(_verdict_cards(visit, service, kind)),
    }


def _verdict_cards(visit: Visit, service: Service, kind: str) -> Iterator[Card]:
    """Yield the gate's verdict on this action for the person, and for the controller that requests it."""
    own = _verdict_card(visit, "You", service, kind, Source.OPERATOR)
    if not visit.may_operate(service.name):
        refusal = missing_role(Role.OPERATOR, service.group)
        own = Card(id=own.id, tone="bad", icon="ban", title="You: not allowed", lines=[refusal])
    elif own.tone != "bad":
        own = replace(own, buttons=[preview_button(act(kind).capitalize(), kind, service.name)])
    yield own
    source = Source.RECONCILER
    if kind == Kind.ROLLBACK:
        source = Source.DEPLOY_WATCH
    elif kind == Kind.SCALE and service.scaling is not None:
        source = Source.AUTOSCALER
    elif kind == Kind.DEPLOY and service.follow is not None:
        source = Source.FOLLOW
    yield _verdict_card(visit, formatting.actor(source), service, kind, source)


def _verdict_card(visit: Visit, who: str, service: Service, kind: str, source: Source) -> Card:
    ruling = visit.plane.rulings.explain(visit.caller, {"kind": kind, "target": service.name, "source": source.value})
    badge = badge_of(ruling["verdict"])
    reason = "" if badge.tone == "good" else ruling["reason"].removeprefix("denied, ")
    if ruling["code"] == "refused":
        badge, reason = Badge("bad", "Not possible now", "ban"), reason.removeprefix("nothing was proposed: ")
    elif ruling["deferred"] and badge.tone != "bad":
        badge = Badge("warn", f"{badge.label}, but not now", "pause")
    facts = {
        "Rule": _deciding_rule_sentence(visit, ruling),
        "Waits": ruling["deferred"],
        "Approvers": ruling["approvers"],
        "Budget": budgets_left(ruling["numbers"]),
    }
    return Card(
        id=f"answer-{source}",
        tone=badge.tone,
        icon=badge.icon,
        title=f"{who}: {badge.label.lower()}",
        lines=[reason],
        facts=[(term, text) for term, text in facts.items() if text],
    )


def _deciding_rule_sentence(visit: Visit, ruling: Item) -> str:
    """Return the deciding rule as a sentence, or "" if something else decided, such as a freeze."""
    policy, where = visit.plane.fleet.policy(visit.caller), ruling["source"]
    if ruling["rule"] == "defaults":
        return defaults_in_words(policy["defaults"], has_rules=bool(policy["rules"])).sentence
    rule = next((rule for rule, source in _rules_of(policy) if source == where), None)
    return "" if rule is None else rule_in_words(rule, policy["defaults"], where).sentence


def freezes(visit: Visit) -> Values:
    plane, caller = visit.plane, visit.caller
    frozen = plane.administration.freeze_status(caller)
    scopes: Mapping[str, Sequence[tuple[str, str, str]]] = {
        "Everything": [("all", "", "The whole fleet")],
        "One kind of action": [
            ("kind", each, f"Every {act(each)}") for each in plane.administration.freezable_kinds(caller)
        ],
        "One group": [("group", each, f"Group {each}") for each in plane.fleet.groups(caller)],
        "One service": [("service", each, each) for each in plane.fleet.names(caller)],
    }
    choices = {
        title: [
            Choice(f"{scope}:{value}", label) for scope, value, label in own if holds.may_freeze(visit, scope, value)
        ]
        for title, own in scopes.items()
    }
    return {
        "freezes": [holds.freeze_card(visit, each) for each in frozen["freezes"]],
        "in_flight": frozen["in_flight_actions"] if frozen["frozen"] else (),
        "scopes": {title: own for title, own in choices.items() if own},
        "durations": (Choice("", "Until it is lifted"), *DURATIONS),
    }
