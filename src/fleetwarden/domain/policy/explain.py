"""Explains rule precedence for a request, and the verdict that each matching rule would give.

Pure. It uses only `decide` and the rules' own ordering, so it cannot disagree with the decision.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

import msgspec

from fleetwarden.domain.actions import OBSERVING_KINDS, ActionRequest, Tier, Verdict
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.policy import engine as policies
from fleetwarden.domain.policy.approvers import Approvers, describe_approvers
from fleetwarden.domain.policy.budgets import BudgetLedger
from fleetwarden.domain.policy.caller_rules import Binding
from fleetwarden.domain.policy.command_cases import CommandCase, judge_command
from fleetwarden.domain.policy.document import SHIPPED, Policy, caller_rules, deciding_rule, general_rule, quorum_rules
from fleetwarden.domain.policy.engine import DEFAULTS, Ruling, Situation
from fleetwarden.domain.policy.rules import SHIPPED_NAME, STRICTNESS, Rule, ranked
from fleetwarden.domain.records import Record

OVERRIDES, FILE, SHIPPED_RULES = "override", "file", "shipped"
_LEVELS = {OVERRIDES: "runtime override", FILE: "rule in the policy file", SHIPPED_RULES: "built-in rule"}
_STEPS = (
    "its target is a pattern, and the rule above has the exact name",
    "fewer literal characters in its target",
    "its kind is a pattern, and the rule above has the exact name",
    "fewer literal characters in its kind",
    "fewer selectors",
    "a less exact caller",
    "a less exact team",
)


class Considered(Record):
    """A matching rule, or the defaults.

    `role` is `decides`, `binds` (its tier and limits also apply) or `outranked`, as explained in `why`.
    `limits` are its effective limits with their sources. `verdict`, `code` and `reason` are the result if it were the
    only rule, and `compared` rates that against the actual result: looser, stricter or same.
    """

    rule: str
    source: str
    level: str
    role: str
    why: str
    tier: Tier
    limits: dict[str, JsonValue]
    final: bool
    verdict: Verdict
    code: str
    reason: str
    compared: str


class Explained(Record):
    """The ruling on a request, and everything that matched it, the deciding one first."""

    ruling: Ruling
    considered: tuple[Considered, ...]

    @property
    def approvers(self) -> str:
        """The quorums of all rules that bind, in words."""
        return describe_approvers(self.ruling.approvers or Approvers())


def explain(
    policy: Policy,
    overrides: Sequence[Rule],
    request: ActionRequest,
    ledger: BudgetLedger,
    situation: Situation,
    now: Micros,
) -> Explained:
    """Evaluate the request and report each matching rule's role."""
    ruling = policies.decide(policy, overrides, request, ledger, situation, now)
    winner = deciding_rule(policy, overrides, request)
    found: list[Considered] = []
    before: tuple[str, Rule] | None = None
    general = general_rule(policy, overrides, request)
    ordered = _in_order(policy, overrides, request)
    own = caller_rules(policy, overrides, request) if winner is not None and winner.per_caller else Binding()
    quorums = quorum_rules(policy, overrides, request).rules if ruling.verdict is Verdict.QUEUE_APPROVAL else ()
    for level, rule in sorted(ordered, key=lambda entry: entry[1] is not winner):
        inherited = general if rule is not None and rule.per_caller else None
        alone = policies.decide(
            _policy_with_only(policy, _with_inherited_limits(rule, inherited)), (), request, ledger, situation, now
        )
        role, reason = _role_and_reason(level, rule, winner, before, by_override=winner in overrides)
        if role == "outranked" and rule is not None and rule in own.rules:
            lifts = winner is not None and STRICTNESS[rule.tier] < STRICTNESS[winner.tier]
            remedy = "a more specific target or kind" if winner in own.permissions else "that rule's caller and team"
            if winner is not None and not rule.has_services_of(winner):
                remedy = "an exact target, or that rule's selectors"
            loosen = f"; to loosen the deciding rule, it would need {remedy}" if lifts else ""
            role, reason = "binds", f"also a rule for this caller, so its limits apply{loosen}"
        if role == "outranked" and rule is not None and rule in quorums:
            role, reason = "binds", "another rule sets the tier, but this one's approvers are also required"
        if (
            role == "binds"
            and rule is not None
            and rule.final
            and (ruling.rule, ruling.rule_source) == (rule.words, rule.where)
        ):
            reason = "final, and stricter than the most specific rule, so it decides"
        found.append(
            Considered(
                rule=DEFAULTS if rule is None else rule.words,
                source=policy.defaults.source_of("tier") if rule is None else rule.where,
                level=level,
                role=role,
                why=reason,
                tier=policy.defaults.tier if rule is None else rule.tier,
                limits=_limits(policy, rule, inherited, observing=request.kind in OBSERVING_KINDS),
                final=rule is not None and rule.final,
                verdict=alone.verdict,
                code=alone.code,
                reason=alone.reason,
                compared=_compared(alone.verdict, ruling.verdict),
            )
        )
        before = None if rule is None else (level, rule)
    return Explained(ruling=ruling, considered=tuple(found))


def explain_command(
    policy: Policy, overrides: Sequence[Rule], command: CommandCase, ledger: BudgetLedger, now: Micros
) -> Explained:
    """Evaluate a command. Most rules do not bind commands, so only the one that decides is reported, if any."""
    request, ruling = judge_command(policy, overrides, command, ledger, Situation(), now)
    matching = explain(policy, overrides, request, ledger, Situation(), now).considered
    deciding = (
        msgspec.structs.replace(
            each,
            role="decides",
            why="it applies to this command",
            limits={},
            verdict=ruling.verdict,
            code=ruling.code,
            reason=ruling.reason,
            compared="same",
        )
        for each in matching
        if (each.rule, each.source) == (ruling.rule, ruling.rule_source)
    )
    return Explained(ruling=ruling, considered=tuple(deciding))


def _in_order(policy: Policy, overrides: Sequence[Rule], request: ActionRequest) -> Iterator[tuple[str, Rule | None]]:
    """Yield the matching rules in precedence order."""
    for rule in ranked(override for override in overrides if override.matches(request)):
        yield OVERRIDES, rule
    for rule in (*policy.callers.matching(request), *policy.index.matching(request)):
        yield FILE, rule
    if "tier" in policy.defaults.shipped:
        for rule in SHIPPED.index.matching(request) if policy is not SHIPPED else ():
            yield SHIPPED_RULES, rule
    yield DEFAULTS, None


def _with_inherited_limits(rule: Rule | None, general: Rule | None) -> Rule | None:
    """Return a caller's rule with the limits that it inherits from the general rule."""
    if rule is None or general is None:
        return rule
    return replace(
        rule,
        rate_limit=rule.rate_limit or general.rate_limit,
        blast_radius=rule.blast_radius or general.blast_radius,
        window=rule.window or general.window,
    )


def _policy_with_only(policy: Policy, rule: Rule | None) -> Policy:
    """The policy as it would be with this rule alone, or with nothing but its defaults."""
    if rule is not None:
        return replace(policy, rules=(rule,))
    defaults = policy.defaults
    if "tier" in defaults.shipped:  # stop the built-in rules from taking precedence
        defaults = replace(defaults, where=SHIPPED_NAME, shipped=defaults.shipped - {"tier"})
    return replace(policy, rules=(), defaults=defaults)


def _role_and_reason(
    level: str, rule: Rule | None, winner: Rule | None, before: tuple[str, Rule] | None, *, by_override: bool
) -> tuple[str, str]:
    if rule is winner and rule is not None and rule.per_caller:
        return "decides", "the strictest rule for this caller that is not outranked"
    if rule is winner:
        return "decides", "no rule matches" if rule is None else f"the most specific {_LEVELS[level]} that matches"
    if rule is not None and rule.final:
        return "binds", "final: its tier and limits also apply, whichever rule decides"
    if rule is not None and winner is not None and rule.per_caller != winner.per_caller:
        if winner.per_caller:
            return "outranked", "a rule for this caller matches"
        return "outranked", _why_not_loosened(rule, winner, by_override=by_override and level != OVERRIDES)
    if rule is not None and rule.per_caller and before is not None and rule.specificity > before[1].specificity:
        return "outranked", "an override or a more specific rule for this caller matches"
    if before is not None and rule is not None and before[1].per_caller != rule.per_caller and winner is not None:
        before = (before[0], winner)
    if rule is None:
        return "outranked", "the default tier applies only if no rule matches"
    if before is None or before[0] != level:
        return "outranked", "overrides come first, then the policy file, then the built-in rules"
    above = before[1]
    for own, others, criterion in zip(rule.specificity, above.specificity, _STEPS, strict=True):
        if own != others:
            return "outranked", criterion
    return "outranked", (
        "equally specific, and less strict"
    ) if rule.tier is not above.tier else "identical, and later in the file"


def _why_not_loosened(own: Rule, general: Rule, *, by_override: bool) -> str:
    if by_override:
        return "a stricter override applies to every caller"
    if not own.has_services_of(general):
        return f"it also covers other services than {general.where}; name an exact target, or that rule's selectors"
    return f"it is less specific than {general.where}, which applies to every caller; name a kind or a narrower target"


def _limits(policy: Policy, rule: Rule | None, general: Rule | None, *, observing: bool) -> dict[str, JsonValue]:
    """Return a rule's effective limits and their sources. Read-only kinds do not inherit the defaults."""
    defaults = policy.defaults
    own = {} if rule is None else rule.plain()
    usual = {} if observing else defaults.plain()
    limits: dict[str, JsonValue] = {}
    for name in ("rate_limit", "blast_radius", "maintenance_window"):
        if name in own and rule is not None:
            limits[name] = {"value": own[name], "source": rule.where}
        elif general is not None and name in general.plain():
            limits[name] = {"value": general.plain()[name], "source": general.where}
        elif name in usual:
            source = defaults.where if name == "maintenance_window" else defaults.source_of(name)
            limits[name] = {"value": usual[name], "source": source}
    return limits


def _compared(verdict: Verdict, other: Verdict) -> str:
    order = list(Verdict)
    place = order.index(verdict) - order.index(other)
    return "looser" if place < 0 else "stricter" if place > 0 else "same"
