"""Which of the rules for a caller apply to a request.

A caller has several identities: a token, a person and teams. Each rule for one of them binds, unless a rule of higher
precedence displaces it. A rule for the same callers and services, or for some of them, always does. So no further
identity loosens a rule that names a caller, and none lifts a prohibition. Only a team's plain rule yields to another
team's.
"""

from collections.abc import Sequence

from fleetwarden.domain.actions import ActionRequest, Tier
from fleetwarden.domain.policy.rules import STRICTNESS, Rule, ranked
from fleetwarden.domain.records import Record


class Binding(Record):
    """The rules that bind, the strictest first. `permissions` are the plain rules of teams among them."""

    rules: tuple[Rule, ...] = ()
    permissions: tuple[Rule, ...] = ()


def binding(
    overrides: Sequence[Rule], in_file: Sequence[Rule], request: ActionRequest, *, with_approvers: bool = False
) -> Binding:
    """Return the caller's rules that apply to the request and are not displaced, strictest first.

    `in_file` are the file's matching rules for the caller, in order of precedence. `with_approvers` considers only the
    rules that name approvers, since a rule without approvers removes no quorum.
    """
    above = ranked(rule for rule in overrides if rule.per_caller and rule.matches(request))
    prohibitions = [rule for rule in (*above, *in_file) if rule.tier is Tier.FORBIDDEN and not _is_for_everyone(rule)]
    matching = [rule for rule in (*above, *in_file) if rule.approvers is not None or not with_approvers]
    rules, permissions = [], []
    for place, rule in enumerate(matching):
        prohibited = any(_is_within(rule, each) for each in prohibitions)
        displaced = any(
            _displaces(other, rule, request, overrides=other in above and rule not in above, prohibited=prohibited)
            for other in matching[:place]
        )
        if not displaced:
            rules.append(rule)
            permissions += [rule] * (
                not (prohibited or rule.final or rule.caller_glob.literals or _is_for_everyone(rule))
            )
    rules.sort(key=lambda rule: -STRICTNESS[rule.tier])
    return Binding(rules=tuple(rules), permissions=tuple(permissions))


def _displaces(rule: Rule, other: Rule, request: ActionRequest, *, overrides: bool, prohibited: bool) -> bool:
    """Whether `rule` takes the place of `other`, so that `other` does not apply to the request.

    Beyond its own callers, a rule displaces a team's rule, and a token's rule displaces its person's rule.
    """
    outranks = overrides or (rule.specificity > other.specificity and rule.has_services_of(other))
    if _is_within(rule, other):
        return outranks
    if prohibited or _is_for_everyone(rule):
        return False
    if not other.caller_glob.literals:
        return overrides or (outranks and rule.specificity[:-1] > other.specificity[:-1])
    closer = rule.caller_glob.exact and rule.singles_out_token(request) and not other.singles_out_token(request)
    return closer and outranks


def _is_for_everyone(rule: Rule) -> bool:
    return not (rule.caller_glob.literals or rule.team_glob.literals)


def _is_within(rule: Rule, other: Rule) -> bool:
    """Whether the rule is for the other's callers, or for some of them."""
    return rule.caller_glob.narrows(other.caller_glob) and rule.team_glob.narrows(other.team_glob)
