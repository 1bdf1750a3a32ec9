"""The order of strictness of policies: find everything that one policy permits and another does not. Pure.

`ORDER` has one entry for each key that a rule can set, and `OPTIONS` one for each option. Any change of an option
without an entry counts as a loosening, and a test fails for a rule's key without one.
"""

import operator
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any, NamedTuple

from fleetwarden.domain.actions import ActionRequest, Kind, Needed, Source, Tier
from fleetwarden.domain.globs import Glob
from fleetwarden.domain.policy.approvers import describe_needed, needed_for
from fleetwarden.domain.policy.commands import refused_commands
from fleetwarden.domain.policy.document import Options, Policy, account_of, verification_rules
from fleetwarden.domain.policy.engine import Limit, constraints_of
from fleetwarden.domain.policy.representatives import representatives, with_callers
from fleetwarden.domain.policy.rules import STRICTNESS, VerifiedOn
from fleetwarden.domain.specs.windows import MaintenanceWindow


class Loosening(NamedTuple):
    """A `key` that the candidate makes less strict. `example` is a request that gains, or None for an option."""

    key: str
    before: str
    after: str
    where: str
    example: ActionRequest | None = None


class _Order(NamedTuple):
    """How to compare the strictness of two values of a policy condition.

    `implies(new, old)` is true if whatever meets `new` also meets `old`. The condition is irrelevant from the tier
    `moot_at` on.
    """

    implies: Callable[[Any, Any], bool]
    words: Callable[[Any], str] = str
    moot_at: Tier | None = Tier.FORBIDDEN


def _limit_implies(new: Limit, old: Limit) -> bool:
    return not new.most or (new.most <= old.most and new.window_s >= old.window_s and new.scope >= old.scope)


def _limit_words(limit: Limit) -> str:
    whose = (" of this caller", "", " of all callers")[limit.scope]
    return f"{limit.most}{whose} in {limit.window_s} s"


def _quorum_implies(new: tuple[str, Needed], old: tuple[str, Needed]) -> bool:
    """Whether meeting the `new` quorum also meets `old`. Each is paired with the service's owner."""
    (owner, needed), (old_owner, was_needed) = new, old
    has_same_teams = not was_needed.teams or (bool(needed.teams) and set(needed.teams) <= set(was_needed.teams))
    is_as_strict = not was_needed.nobody and needed.count >= was_needed.count and has_same_teams
    return owner == old_owner and (needed.nobody or is_as_strict)


def _quorum_words(quorum: tuple[str, Needed]) -> str:
    needed = Needed(count=quorum[1].count, teams=quorum[1].teams, nobody=quorum[1].nobody)
    return describe_needed(needed).removeprefix("it needs ") or "any approver"


def _verification_implies(new: VerifiedOn, old: VerifiedOn) -> bool:
    return old.group in ("", new.group) and (old.target in ("*", new.target) or _is_name_in(new.target, old.target))


def _is_name_in(name: str, pattern: str) -> bool:
    return Glob(name).exact and Glob(pattern).matches(name)


ORDER: Mapping[str, _Order] = {
    "tier": _Order(lambda new, old: STRICTNESS[new] >= STRICTNESS[old]),
    "rate_limit": _Order(_limit_implies, _limit_words),
    "blast_radius": _Order(_limit_implies, _limit_words, moot_at=Tier.APPROVAL_REQUIRED),
    "maintenance_window": _Order(MaintenanceWindow.is_within, MaintenanceWindow.words, moot_at=Tier.APPROVAL_REQUIRED),
    "approvers": _Order(_quorum_implies, _quorum_words),
    "verified_on": _Order(_verification_implies),
    "max_pending": _Order(operator.le),
    "final": _Order(operator.eq, lambda _: "no override can loosen it", moot_at=None),
    "commands": _Order(operator.eq, lambda form: f"{form} are refused", moot_at=None),
}
OPTIONS: Mapping[str, Callable[[Any, Any], bool]] = {  # whether the new value is at least as strict as the old one
    "allow_self_approval": operator.le,
    "approval_expires_s": operator.le,
    "approval_warns_s": lambda _new, _old: True,  # a reminder permits nothing
    "event_max_age_s": operator.le,
    "watch_scale_down": operator.ge,
}


def loosenings(current: Policy, candidate: Policy, owners: Collection[str] = ()) -> list[Loosening]:
    """Return each way in which the candidate is less strict, for any request. Raises Refused if that is too much work.

    `owners` are the teams that own a service, since those approve where a rule names no team.
    """
    rules = (*current.rules, *candidate.rules)
    found = [*_option_loosenings(current.options, candidate), *_freed_budgets(current, candidate)]
    for request in representatives(rules):
        found += _request_loosenings(current, candidate, request, sorted({"", *owners}))
    first_of_each = {each[:4]: each for each in reversed(found)}
    return list(reversed(first_of_each.values()))


def _option_loosenings(current: Options, candidate: Policy) -> Iterator[Loosening]:
    for name in Options.__struct_fields__:
        old, new = getattr(current, name), getattr(candidate.options, name)
        is_as_strict = OPTIONS[name](new, old) if name in OPTIONS else new == old
        if not is_as_strict:
            yield Loosening(name, str(old).lower(), str(new).lower(), candidate.source)


def _freed_budgets(current: Policy, candidate: Policy) -> Iterator[Loosening]:
    """Yield a loosening for each caller that moves to another budget, which frees its share of the old budget."""
    anything = ActionRequest(kind="*", target="*", source=Source.OPERATOR, requested_by="", key="")
    for request in with_callers(anything, (*current.caller_selections, *candidate.caller_selections), teams_max=1):
        old, new = (account_of(policy, (), request) for policy in (current, candidate))
        if old != new:
            before, after = (_budget_words(account, request) for account in (old, new))
            yield Loosening("budget", before, after, candidate.source, request)


def _budget_words(account: str, request: ActionRequest) -> str:
    return "shared" if not account else "the person's own" if account == request.requested_by else "the token's own"


def _request_loosenings(
    current: Policy, candidate: Policy, request: ActionRequest, owners: list[str]
) -> Iterator[Loosening]:
    (_, before), (where, after) = (_conditions(policy, request, owners) for policy in (current, candidate))
    [old_tier], [tier] = before["tier"], after["tier"]
    for key, order in ORDER.items():
        strictest = max(STRICTNESS[tier], 0 if key == "tier" else STRICTNESS[old_tier])
        if order.moot_at is not None and strictest >= STRICTNESS[order.moot_at]:
            continue
        if lost := [old for old in before[key] if not any(order.implies(new, old) for new in after[key])]:
            remaining = " and ".join(dict.fromkeys(map(order.words, after[key]))) or "none"
            yield Loosening(key, order.words(lost[0]), remaining, where, request)


def _conditions(policy: Policy, request: ActionRequest, owners: list[str]) -> tuple[str, dict[str, Collection[Any]]]:
    """Return the source of the deciding rule, and by each key of `ORDER` the conditions that the request must meet."""
    bound = constraints_of(policy, request)
    verifying = verification_rules(policy, (), request) if request.kind == Kind.DEPLOY else []
    return bound.where, {
        "tier": [bound.tier],
        "rate_limit": bound.rate_limits,
        "blast_radius": bound.blast_radii,
        "maintenance_window": bound.windows,
        "approvers": [(owner, part) for owner in owners for part in needed_for(bound.approvers, owner).parts],
        "verified_on": [rule.verified_on for rule in verifying],
        "max_pending": [] if bound.max_pending is None else [bound.max_pending],
        "final": [True] if policy.finals.matching(request) else [],
        "commands": sorted(refused_commands(policy, request)) if request.source == Source.OPERATOR else [],
    }
