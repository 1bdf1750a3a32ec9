"""Policy lint: warnings about valid rules that are probably mistakes.

Warnings never change a policy or verdict. The parser adds those that need only the file; others, such as a limit that
would throttle the autoscaler, also need the fleet.
"""

from collections.abc import Iterable, Mapping, Sequence
from difflib import get_close_matches
from fnmatch import fnmatchcase
from math import inf

from fleetwarden.domain.actions import ACTUATED_KINDS, KNOWN_KINDS, ActionRequest, Kind, Source, Tier
from fleetwarden.domain.errors import Problem
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.policy import validation
from fleetwarden.domain.policy.budgets import BlastRadius, RateLimit
from fleetwarden.domain.policy.document import Policy, deciding_rule
from fleetwarden.domain.policy.rules import SELECTORS, Rule, ranked
from fleetwarden.domain.records import Record

DEFAULT_COOLDOWN_S = 300.0  # default of a scaling block
SHORTEST_STEP_S = 15.0  # sustained, even with a cooldown of 0: the period of HPA's policies
AUTOMATIC = (Tier.AUTO, Tier.AUTO_NOTIFY)
NAMED = 5  # services that a warning names
LIKELY = 0.85  # similarity above which a kind counts as a typo
LIKELY_NAME = 0.75  # the same for names of services, which are shorter
UNMATCHED_COMPARED = 50  # each is compared with every service


def warn(rules: Sequence[tuple[Node, Rule]], findings: Findings) -> None:
    """Add warnings to `findings` about suspicious rules, and about rules that can never decide."""
    decides: dict[tuple[str, ...], Rule] = {}
    for rule in ranked(rule for _, rule in rules):
        decides.setdefault(_selection(rule), rule)
    inherits = any(rule.per_caller and rule.tier in AUTOMATIC and rule.window is None for _, rule in rules)
    for node, rule in rules:
        first = decides[_selection(rule)]
        if first is not rule and not rule.final:
            reason = "comes first" if first.tier is rule.tier else f"is stricter ({first.tier.value})"
            findings.warn(node, f"this rule never decides: {first.where} selects the same and {reason}")
        if rule.per_caller and rule.source not in ("", Source.OPERATOR, Source.API):
            findings.warn(node, f"this rule never matches: requests of the {rule.source} have no caller or team")
        if rule.source == Source.API and any(fnmatchcase(kind, rule.kind) for kind in ACTUATED_KINDS):
            remedy = "use source: operator for the CLI, console and HTTP API, or name the custom kinds"
            findings.warn(node, f"source: api matches only custom kinds, never a restart, scale or deploy; {remedy}")
        if warning := rule.caller_glob.warning():
            findings.warn(node, f"caller: {warning}")
        _warn_kind(node, rule, findings)
        _warn_idle_blocks(node, rule, findings, inherited=inherits and not rule.per_caller)
        _warn_broad(node, rule, findings)
        if rule.approvers is not None and rule.approvers.teams == () and rule.tier is not Tier.FORBIDDEN:
            findings.warn(node, "approvers: the list of teams is empty, so nobody can approve requests under this rule")


def _selection(rule: Rule) -> tuple[str, ...]:
    return rule.kind, rule.target, *(getattr(rule, name) for name in SELECTORS)


def mistyped_kind(kind: str) -> str:
    """Return a warning if `kind` looks like a typo or CLI abbreviation of a built-in kind, else ""."""
    if kind in KNOWN_KINDS:
        return ""
    whole = f"{kind}_service"
    close = [whole] if whole in KNOWN_KINDS else get_close_matches(kind, [known.value for known in Kind], 1, LIKELY)
    return f"kind {kind!r} is not a built-in kind (did you mean {close[0]!r}?)" if close else ""


def target_warnings(policy: Policy, fleet: Fleet) -> tuple[Problem, ...]:
    """Return warnings about rules whose target matches no service.

    A rule for an external kind may name anything, so only a near miss is reported.
    """
    names = {*fleet.services, *fleet.rejected}
    unmatched = (
        rule
        for rule in policy.rules
        if names
        and rule.target not in names
        and (rule.target_glob.exact or not any(map(rule.target_glob.matches, names)))
    )
    found = []
    for number, rule in enumerate(unmatched):
        compared = rule.target_glob.exact and number < UNMATCHED_COMPARED
        if compared and (close := get_close_matches(rule.target, names, 1, LIKELY_NAME)):
            found.append(
                problem_at(
                    rule.where, f"target {rule.target!r} is not a service of this fleet (did you mean {close[0]!r}?)"
                )
            )
        elif any(map(rule.kind_glob.matches, ACTUATED_KINDS)):
            reason = (
                f"target {rule.target!r} matches no service; expected one name or glob, such as 'db-*', in exact case"
            )
            found.append(problem_at(rule.where, reason))
    return tuple(found)


def _warn_kind(node: Node, rule: Rule, findings: Findings) -> None:
    if not rule.kind_glob.exact:
        return
    if warning := mistyped_kind(rule.kind):
        findings.warn(node, warning)
    if rule.source and not validation.may_ask(rule.source, rule.kind):
        findings.warn(node, f"this rule never matches: the {rule.source} does not request {rule.kind}")


def _warn_broad(node: Node, rule: Rule, findings: Findings) -> None:
    """Warn about an automatic rule that matches everything because a key was left out."""
    if rule.tier in AUTOMATIC and any(map(rule.kind_glob.matches, ACTUATED_KINDS)):
        for key in ("kind",) if rule.group or rule.substrate else ("kind", "target"):
            if node.get(key) is None:
                findings.warn(node, f'this rule has no {key} and allows every {key}; write {key}: "*" if you mean that')


def _warn_idle_blocks(node: Node, rule: Rule, findings: Findings, *, inherited: bool) -> None:
    """Warn about settings that have no effect at the rule's tier.

    `inherited` says that a caller's automatic rule may take this rule's window.
    """
    if rule.tier is Tier.FORBIDDEN:
        given = {
            "rate_limit": rule.rate_limit,
            "blast_radius": rule.blast_radius,
            "maintenance_window": None if inherited else rule.window,
            "approvers": rule.approvers,
            "verified_on": rule.verified_on,
        }
        idle = [name for name, block in given.items() if block is not None]
        if idle:
            findings.warn(node, f"{', '.join(idle)} has no effect at tier forbidden: it is denied at any time")
    elif rule.tier is Tier.APPROVAL_REQUIRED and rule.window is not None and not inherited:
        findings.warn(
            node, "maintenance_window has no effect at tier approval_required: approval is required at any hour"
        )


class _Limit(Record):
    """A limit's location, description and maximum."""

    where: str
    said: str
    most: int


def throttle_warnings(policy: Policy, fleet: Fleet) -> tuple[Problem, ...]:
    """Warn once per limit that would throttle autoscaling.

    A block can request one step per cooldown, so a lower rate limit denies some. A blast radius below the number of
    services that scale under it requires approval for the excess.
    """
    slow: dict[_Limit, set[str]] = {}
    wide: dict[_Limit, set[str]] = {}
    for service in fleet.services.values():
        for direction in ("up", "down") if service.scaling is not None else ():
            rule = deciding_rule(policy, (), _scale_request(service, direction))
            if (rule.tier if rule else policy.defaults.tier) not in AUTOMATIC:
                continue  # no automatic action to throttle
            rate, place = _rate(policy, rule)
            if rate.max < rate.window_s / max(_cooldown_s(service, direction), SHORTEST_STEP_S):
                limit = _Limit(where=place, said=f"rate_limit {rate.max} per {rate.window_s} s", most=rate.max)
                slow.setdefault(limit, set()).add(service.name)
            blast, place = _blast(policy, rule)
            text = f"blast_radius {blast.max_targets} targets per {blast.window_s} s"
            wide.setdefault(_Limit(where=place, said=text, most=blast.max_targets), set()).add(service.name)
    found = [
        _problem(
            limit, f"allows fewer steps than the cooldown of {_abbreviated_names(names)} permits: the rest are denied"
        )
        for limit, names in slow.items()
    ]
    found += [
        _problem(
            limit,
            f"is smaller than the {len(names)} services that scale under it ({_abbreviated_names(names)}): "
            "the rest require approval",
        )
        for limit, names in wide.items()
        if len(names) > limit.most
    ]
    return tuple(sorted(found))


def _rate(policy: Policy, rule: Rule | None) -> tuple[RateLimit, str]:
    if rule is not None and rule.rate_limit is not None:
        return rule.rate_limit, rule.where
    return policy.defaults.rate_limit, policy.defaults.source_of("rate_limit")


def _blast(policy: Policy, rule: Rule | None) -> tuple[BlastRadius, str]:
    if rule is not None and rule.blast_radius is not None:
        return rule.blast_radius, rule.where
    return policy.defaults.blast_radius, policy.defaults.source_of("blast_radius")


def _scale_request(service: Service, direction: str) -> ActionRequest:
    """Build the request that the autoscaler would make for this service."""
    return ActionRequest(
        kind=Kind.SCALE,
        target=service.name,
        params={"replicas": service.replicas},
        source=Source.AUTOSCALER,
        requested_by=Source.AUTOSCALER,
        key="",
        group=service.group,
        substrate=service.substrate,
        direction=direction,
    )


def _cooldown_s(service: Service, direction: str) -> float:
    raw: Mapping[str, JsonValue] = service.scaling.raw if service.scaling is not None else {}
    for name in (f"cooldown_{direction}_s", "cooldown_s"):
        value = raw.get(name)
        if isinstance(value, (int, float)) and not isinstance(value, bool) and 0 <= value < inf:
            return float(value)
    return DEFAULT_COOLDOWN_S


def _abbreviated_names(names: Iterable[str]) -> str:
    """The first few names, and how many more."""
    ordered = sorted(names)
    more = f" and {len(ordered) - NAMED} more" if len(ordered) > NAMED else ""
    return ", ".join(ordered[:NAMED]) + more


def _problem(held: _Limit, what: str) -> Problem:
    return problem_at(held.where, f"{held.said} {what}")


def problem_at(where: str, reason: str) -> Problem:
    file, _, line = where.rpartition(":")
    return Problem(file, int(line), reason) if file and line.isdigit() else Problem(where, 0, reason)
