"""Warnings about rules whose overlap has a surprising result for a service of the fleet.

Each is found by selecting the rules for sample requests, so it names a request that `policy explain` can show.
"""

from collections.abc import Iterator, Sequence

from fleetwarden.domain.actions import ACTUATED_KINDS, ActionRequest, Kind, Source, Tier
from fleetwarden.domain.errors import Problem
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.policy.approvers import combined
from fleetwarden.domain.policy.document import Policy, deciding_rule
from fleetwarden.domain.policy.lint import AUTOMATIC, problem_at
from fleetwarden.domain.policy.rules import STRICTNESS, Rule


def overlap_warnings(policy: Policy, fleet: Fleet) -> tuple[Problem, ...]:
    """Warn of general rules that a broader rule outranks, and `final` rules that leave no approvers."""
    found: dict[tuple[str, bool], str] = {}
    suspects = any(_restricts_group(rule) or (rule.final and rule.approvers) for rule in policy.index.rules)
    for request in _sample_requests(fleet, Rule(tier=Tier.AUTO)) if suspects else ():
        if not (matching := policy.index.matching(request)):
            continue
        winner, *others = matching
        what = f"{request.kind} on {request.target}"
        finals = [rule for rule in others if rule.final]
        tier = max(STRICTNESS[rule.tier] for rule in (winner, *finals))
        for rule in others:
            if _restricts_group(rule) and STRICTNESS[rule.tier] > tier and not winner.has_services_of(rule):
                found.setdefault((rule.where, False), _outranked(request, winner))
        named = [rule for rule in (winner, *finals) if rule.approvers is not None and rule.approvers.teams]
        shared = combined(None, [rule.approvers for rule in named])
        if shared is not None and shared.teams == () and tier < STRICTNESS[Tier.FORBIDDEN]:
            found.setdefault(
                (named[-1].where, True),
                f"nobody can approve {what}: approvers must be in a team that each of "
                f"{' and '.join(rule.where for rule in named)} names; list one team in all of them",
            )
    for where, reason in _lifted_prohibitions(policy, fleet):
        found.setdefault((where, False), reason)
    return tuple(problem_at(where, reason) for (where, _), reason in found.items())


def _lifted_prohibitions(policy: Policy, fleet: Fleet) -> Iterator[tuple[str, str]]:
    """Yield a warning for each prohibition of one kind that loses to a rule that does not name the kind."""
    rules = policy.index.rules
    prohibitions = [rule for rule in rules if rule.tier is Tier.FORBIDDEN and rule.kind_glob.exact and not rule.final]
    for wide in policy.rules:
        if wide.tier is Tier.FORBIDDEN or wide.kind_glob.exact:
            continue
        kinds = {rule.kind for rule in prohibitions if rule.specificity < wide.specificity}
        for request in _sample_requests(fleet, wide) if kinds else ():
            if request.kind not in kinds or deciding_rule(policy, (), request) is not wide:
                continue
            if any(final.tier is Tier.FORBIDDEN for final in policy.finals.matching(request)):
                continue
            for rule in prohibitions:
                if rule.matches(request):
                    yield rule.where, _outranked(request, wide)


def _outranked(request: ActionRequest, winner: Rule) -> str:
    return (
        f"this rule does not hold for {request.kind} on {request.target}: {winner.where} has a more specific target "
        f"or kind and is {winner.tier.value}; add final: true if it must"
    )


def override_warnings(policy: Policy, overrides: Sequence[Rule], fleet: Fleet) -> list[str]:
    """Return a warning, with an example request, for each override that lifts a prohibition of the file."""
    found = []
    for override in overrides:
        for request in _sample_requests(fleet, override) if override.tier is not Tier.FORBIDDEN else ():
            rule = deciding_rule(policy, (), request)
            if (
                rule is not None
                and rule.tier is Tier.FORBIDDEN
                and deciding_rule(policy, overrides, request) is override
                and not any(final.tier is Tier.FORBIDDEN for final in policy.finals.matching(request))
            ):
                what = f"{request.kind} on {request.target}"
                found.append(f"{override.where} makes {what} {override.tier.value}, which {rule.where} forbids")
                break
    return found


def _restricts_group(rule: Rule) -> bool:
    return bool(rule.group or rule.substrate) and rule.tier not in AUTOMATIC and not rule.final


def _sample_requests(fleet: Fleet, rule: Rule) -> Iterator[ActionRequest]:
    """Yield a request for each service, kind and direction that the rule matches.

    The rule's own patterns serve as the caller.
    """
    for service in fleet.services.values():
        for kind in sorted(ACTUATED_KINDS) if rule.target_glob.matches(service.name) else ():
            for direction in ("up", "down") if kind == Kind.SCALE else ("",):
                request = ActionRequest(
                    kind=kind,
                    target=service.name,
                    source=Source(rule.source or Source.OPERATOR),
                    requested_by=rule.caller,
                    teams=(rule.team,) if rule.team else (),
                    key="",
                    group=service.group,
                    substrate=service.substrate,
                    direction=direction,
                )
                if rule.matches(request):
                    yield request
