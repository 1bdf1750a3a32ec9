"""A loaded policy (indexed rules, defaults, options, digest), and the text of the built-in policy.

A policy is immutable and replaced whole.  The built-in one is a constant, so that the fallback depends on no file; a
test compares it with the copy in `data/action-policy.default.yml`.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from fleetwarden.domain.actions import OBSERVING_KINDS, ActionRequest, Tier
from fleetwarden.domain.errors import Problem
from fleetwarden.domain.identifiers import JsonValue, digest
from fleetwarden.domain.policy import rules as policy_rules
from fleetwarden.domain.policy.approvers import Approvers, each_of, either
from fleetwarden.domain.policy.caller_rules import Binding, binding
from fleetwarden.domain.policy.rules import OLD_SECRET, SHIPPED_NAME, STRICTNESS, Defaults, Rule, RuleIndex
from fleetwarden.domain.records import Record

SHIPPED_TEXT = """\
# The built-in policy. It applies until a policy.yml has been loaded: every change to the fleet requires approval,
# and only read-only actions are automatic.
#
# Start your own from a copy. A rule is for a kind and a target (globs), and may be narrowed by group, source, substrate
# and direction. The most specific rule decides; at a tie the stricter one. A rule's rate_limit, blast_radius or
# maintenance_window replaces the default's.
version: 1

defaults:
  tier: approval_required                          # auto | auto_notify | approval_required | forbidden
  rate_limit: {max: 3, window_s: 3600}             # per kind and target; denied beyond that
  blast_radius: {max_targets: 3, window_s: 3600}   # targets per kind; approval is required beyond that

rules:
  - {kind: diagnose, target: "*", tier: auto}
  - {kind: noop, target: "*", tier: auto}
  - {kind: notify, target: "*", tier: auto}

options:
  watch_scale_down: false      # watch a service after it was scaled down, as after scaling up
  allow_self_approval: false   # true lets a requester approve their own request
  approval_expires_s: 86400    # lifetime of a pending approval
"""


class Options(Record):
    """The file's `options:`. `approval_expires_s` is 1 to 31,536,000.

    `approval_warns_s` is how long before expiry a reminder is sent, capped at a quarter of the approval's lifetime; 0
    disables it. `event_max_age_s` (1 to 31,536,000) is the maximum age of an event that can trigger an action.
    """

    watch_scale_down: bool = False
    allow_self_approval: bool = False
    approval_expires_s: int = 86_400
    approval_warns_s: int = 3_600
    event_max_age_s: int = 900


@dataclass(frozen=True, slots=True, kw_only=True)
class Policy:
    """A validated, indexed policy. `digest` covers its source text, and `source` is its display name."""

    rules: tuple[Rule, ...]
    defaults: Defaults
    options: Options
    digest: str
    source: str
    warnings: tuple[Problem, ...] = field(default=(), compare=False)
    index: RuleIndex = field(init=False, repr=False, compare=False)
    callers: RuleIndex = field(init=False, repr=False, compare=False)  # `index` has the general rules
    caller_selections: tuple[Rule, ...] = field(init=False, repr=False, compare=False)  # one for each caller and team
    finals: RuleIndex = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "index", RuleIndex(rule for rule in self.rules if not rule.per_caller))
        object.__setattr__(self, "callers", RuleIndex(rule for rule in self.rules if rule.per_caller))
        selections = {(rule.caller, rule.team): rule for rule in self.callers.rules}
        object.__setattr__(self, "caller_selections", tuple(selections.values()))
        object.__setattr__(self, "finals", RuleIndex(rule for rule in self.rules if rule.final))

    def option(self, name: str) -> JsonValue:
        """The value of one of the options; raises KeyError for any other name."""
        if name not in Options.__struct_fields__:
            raise KeyError(name)
        return getattr(self.options, name)

    def plain(self) -> dict[str, JsonValue]:
        """Return the policy as JSON values, in the structure of its file."""
        return {
            "digest": self.digest,
            "source": self.source,
            "defaults": self.defaults.plain(),
            "rules": [rule.plain() for rule in self.rules],
            "options": {name: self.option(name) for name in Options.__struct_fields__},
        }


SHIPPED = Policy(
    rules=tuple(
        Rule(kind=kind.value, target="*", tier=Tier.AUTO, where=SHIPPED_NAME) for kind in sorted(OBSERVING_KINDS)
    ),
    defaults=Defaults(),
    options=Options(),
    digest=digest(SHIPPED_TEXT.encode()),
    source=SHIPPED_NAME,
)


def general_rule(policy: Policy, overrides: Sequence[Rule], request: ActionRequest) -> Rule | None:
    """Return the rule that decides whoever the caller is, by source and specificity, or None if the defaults apply.

    An explicit default tier in the policy takes precedence over the built-in rules.
    """
    rule = policy_rules.best([each for each in overrides if not each.per_caller], request) if overrides else None
    rule = rule or policy.index.best(request)
    if rule is None and "tier" in policy.defaults.shipped:
        rule = SHIPPED.index.best(request)
    return rule


def deciding_rule(policy: Policy, overrides: Sequence[Rule], request: ActionRequest) -> Rule | None:
    """Return the deciding rule, or None if the defaults apply.

    A caller's rule outranks the general one, unless that is a stricter override, or restricts the request more
    specifically in the same source. So a broad permission never lifts the protection of one service or group.
    """
    general = general_rule(policy, overrides, request)
    if not (request.is_manual and (overrides or policy.callers)):
        return general
    own = caller_rule(policy, overrides, request)
    if own is None or general is None:
        return own or general
    if (own in overrides) != (general in overrides):
        return own if own in overrides or STRICTNESS[own.tier] >= STRICTNESS[general.tier] else general
    restricts = STRICTNESS[general.tier] > max(STRICTNESS[own.tier], STRICTNESS[Tier.AUTO_NOTIFY])
    return general if restricts and _is_more_specific(general, own) else own


def caller_rules(policy: Policy, overrides: Sequence[Rule], request: ActionRequest) -> Binding:
    return binding(overrides, policy.callers.matching(request), request)


def caller_rule(policy: Policy, overrides: Sequence[Rule], request: ActionRequest) -> Rule | None:
    """Return the strictest of the caller's rules that apply to the request, or None."""
    return next(iter(caller_rules(policy, overrides, request).rules), None)


def quorum_rules(policy: Policy, overrides: Sequence[Rule], request: ActionRequest) -> Binding:
    """Return the rules whose approvers apply to a caller's request.

    These are the caller's own rules, and a general rule whose approvers the caller's rules cannot replace.
    """
    own = binding(overrides, policy.callers.matching(request), request, with_approvers=True)
    general = general_rule(policy, overrides, request) if own.rules else None
    if general is None or not (general.approvers or general.tier is Tier.APPROVAL_REQUIRED):
        return own
    if all((general in overrides and rule not in overrides) or _is_more_specific(general, rule) for rule in own.rules):
        return Binding(rules=(*own.rules, general), permissions=own.permissions)
    return own


def caller_approvers(policy: Policy, overrides: Sequence[Rule], request: ActionRequest) -> Approvers | None:
    """Return the approvers that the `quorum_rules` require, or None if there are no such rules.

    Among the plain rules of several teams, satisfying any one rule suffices.
    """
    own = quorum_rules(policy, overrides, request)
    pooled = own.permissions if len({rule.team for rule in own.permissions}) == len(own.permissions) else ()
    blocks = [rule.approvers or Approvers() for rule in own.rules if rule not in pooled]
    return each_of([*blocks, either([rule.approvers for rule in pooled])])


def _is_more_specific(general: Rule, own: Rule) -> bool:
    """Whether a general rule is more specific than a caller's, apart from who is asking, or in its services."""
    if not own.has_services_of(general):
        return True
    selectors = own.selectors - bool(own.caller) - bool(own.team)
    return (*general.specificity[:4], general.selectors) > (*own.specificity[:4], selectors)


def account_of(policy: Policy, overrides: Sequence[Rule], request: ActionRequest) -> str:
    """Return the name that the request's budgets are counted under, or "" for the shared budgets.

    A caller that any rule names has its own budgets, even where that rule does not match. They belong to the person,
    whatever the token, unless a rule singles out the token.
    """
    if not request.is_manual:
        return ""
    named = [rule for rule in (*policy.caller_selections, *overrides) if rule.per_caller and rule.names_caller(request)]
    if any(rule.singles_out_token(request) for rule in named):
        return request.token.removesuffix(OLD_SECRET)
    return request.requested_by if named else ""


def verification_rules(policy: Policy, overrides: Sequence[Rule], request: ActionRequest) -> list[Rule]:
    """The rules whose `verified_on` binds a deploy."""
    finals = (*policy.finals.matching(request), *(each for each in overrides if each.final))
    deciding = deciding_rule(policy, overrides, request)
    general = general_rule(policy, overrides, request) if deciding and deciding.per_caller else None
    rules = (deciding, general, *caller_rules(policy, overrides, request).rules, *finals)
    return [rule for rule in rules if rule is not None and rule.verified_on and rule.matches(request)]


def pending_limit(policy: Policy, overrides: Sequence[Rule], request: ActionRequest) -> Rule | None:
    """The rule with the lowest `max_pending` among all that match, whichever decides. Overrides come first."""
    for rules in ([each for each in overrides if each.matches(request)], policy.callers.matching(request)):
        if limited := [rule for rule in rules if rule.max_pending is not None]:
            finals = [rule for rule in policy.finals.matching(request) if rule.max_pending is not None]
            return min(limited + finals, key=lambda rule: rule.max_pending or 0)
    return None
