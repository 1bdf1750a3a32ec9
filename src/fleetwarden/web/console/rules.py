"""A policy's rules and budgets in sentences."""

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from fleetwarden.app.actions.budgets import Budget
from fleetwarden.domain.actions import OBSERVING_KINDS, Kind, Tier
from fleetwarden.web.console import formatting
from fleetwarden.web.console.components import Badge
from fleetwarden.web.console.records import value_text
from fleetwarden.wording.labels import counted
from fleetwarden.wording.times import spelled

Item = Mapping[str, Any]
_SUBJECTS: Mapping[str, str] = {
    Kind.RESTART: "Restarts",
    Kind.SCALE: "Scalings",
    Kind.START: "Starts",
    Kind.STOP: "Stops",
    Kind.DEPLOY: "Deploys",
    Kind.ROLLBACK: "Rollbacks",
    "*_service": "Changes",
    "*": "Actions",
}
_TIERS: Mapping[str, Badge] = {
    Tier.AUTO: Badge("good", "run without approval"),
    Tier.AUTO_NOTIFY: Badge("good", "run without approval, and send a notification", "bell"),
    Tier.APPROVAL_REQUIRED: Badge("warn", "need approval", "hand"),
    Tier.FORBIDDEN: Badge("bad", "are forbidden", "ban"),
}
_SELECTORS = {
    "group": "in group {}",
    "substrate": "on {}",
    "direction": "that go {}",
    "caller": "that {} requests",
    "team": "that team {} requests",
}


class RuleText(NamedTuple):
    """A policy rule as the console shows it. `where` is the rule's line in its file."""

    badge: Badge
    sentence: str
    limits: str
    where: str


def rule_in_words(rule: Item, defaults: Item, where: str) -> RuleText:
    """Describe a rule with the limits that it inherits."""
    kind, target = rule.get("kind", "*"), rule.get("target", "*")
    words = [_SUBJECTS.get(kind, f"Actions of the kind {kind}"), "of any service" if target == "*" else f"of {target}"]
    words += [phrase.format(rule[name]) for name, phrase in _SELECTORS.items() if rule.get(name)]
    if source := rule.get("source"):
        words.append("by " + {"operator": "a person", "api": "a program"}.get(source, formatting.actor(source).lower()))
    inherited = {} if kind in OBSERVING_KINDS else defaults
    return _text(" ".join(words), {**inherited, **rule}, where)


def defaults_in_words(defaults: Item, *, has_rules: bool) -> RuleText:
    return _text("All other changes" if has_rules else "All changes", defaults, "defaults")


def _text(subject: str, rule: Item, where: str) -> RuleText:
    badge = _TIERS[rule["tier"]]
    limits = () if rule["tier"] == Tier.FORBIDDEN else _limit_sentences(rule)
    final = ["No other rule can loosen this one."] if rule.get("final") else []
    return RuleText(badge, f"{subject} {badge.label}.", " ".join([*limits, *final]), where)


def _limit_sentences(rule: Item) -> Iterator[str]:
    is_automatic = rule["tier"] != Tier.APPROVAL_REQUIRED
    if rate := rule.get("rate_limit"):
        yield f"At most {rate['max']} of a kind for each service in {spelled(rate['window_s'])}."
    if is_automatic and (blast := rule.get("blast_radius")):
        yield f"Beyond {counted(blast['max_targets'], 'service')} in {spelled(blast['window_s'])}, they need approval."
    if is_automatic and (window := rule.get("maintenance_window")):
        yield f"Their window is {value_text(window)}{' UTC' * isinstance(window, str)}."
    if approvers := formatting.policy_approvers(rule):
        yield f"An approval takes {approvers}."
    if verified_on := rule.get("verified_on"):
        yield f"The version must first be verified on {value_text(verified_on)}."
    if pending := rule.get("max_pending"):
        yield f"At most {counted(pending, 'request')} may be pending."


def budget_in_words(budget: Budget) -> tuple[str, str]:
    """Return what a budget counts, and what is left of it."""
    subject, window = _SUBJECTS[budget.kind], spelled(budget.window_s)
    if not budget.target:
        return f"{subject} across the fleet", f"{budget.left} of {counted(budget.limit, 'service')} left in {window}"
    opens = f"; the next at {budget.next_slot_at}" if budget.next_slot_at else ""
    return f"{subject} of {budget.target}", f"{budget.left} of {budget.limit} left in {window}{opens}"


def budgets_left(numbers: Item) -> str:
    """Say what was left of the rate limit and the blast radius at a decision, before its own action."""
    parts = []
    if rate := numbers.get("rate"):
        parts.append(
            f"{rate['max'] - rate['used']} of {rate['max']} left for this service in {spelled(rate['window_s'])}"
        )
    if blast := numbers.get("blast"):
        used, window = (
            blast.get("used", blast["targets"] - 1),
            spelled(blast["window_s"]),
        )  # earlier releases stored none
        parts.append(f"{max(0, blast['max'] - used)} of {counted(blast['max'], 'service')} left in {window}")
    return "; ".join(parts)
