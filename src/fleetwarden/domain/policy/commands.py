"""Policy for commands: changes that are no proposals, such as a freeze, an override or a rollout's promotion.

A command cannot wait for approval, so a rule either lets it pass or refuses it. A rule for everyone's actions does
not refuse it, because the gate applies that rule to every action that follows.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from enum import StrEnum, auto

from msgspec.structs import replace

from fleetwarden.domain.actions import ACTUATED_KINDS, ActionRequest, Kind, Source, Tier
from fleetwarden.domain.fleet import DesiredState
from fleetwarden.domain.policy.document import Policy, caller_rule, deciding_rule
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.policy.rules import STRICTNESS, Rule, ranked
from fleetwarden.domain.records import Record

__all__ = [
    "CLEAR_STORM",
    "COMMAND_KINDS",
    "LIFT_FREEZE",
    "RESOLVE_DRIFT",
    "SET_FREEZE",
    "Command",
    "Pin",
    "addresses_operators",
    "objection",
    "override_commands",
]

COMMAND_KINDS = SET_FREEZE, LIFT_FREEZE, CLEAR_STORM, RESOLVE_DRIFT = (
    "set_freeze",
    "lift_freeze",
    "clear_storm",
    "resolve_drift",
)


class Pin(StrEnum):
    """The effect of a command on a service override, whose actions the reconciler requests."""

    NONE = auto()
    SET = auto()
    APPLY = auto()  # one of its actions is being decided
    CLEAR = auto()
    NO_ACTION = auto()  # it is cleared, and the value stays or returns to the autoscaler


class Command(Record):
    """A command's effect on one service, or with an empty `target` on the fleet as such.

    `by_count` marks a start or stop that only follows from a count, and `decided` the claim of an action that policy
    has allowed for someone else.
    """

    kind: str
    target: str = ""
    direction: str = ""
    pin: Pin = Pin.NONE
    by_count: bool = False
    decided: bool = False


def override_commands(
    target: str, pin: Pin, current: int, replicas: int | None, state: DesiredState | None
) -> Iterator[Command]:
    """The effects of moving a service from its `current` count to a count, a state or both."""
    if replicas is not None:
        direction = "up" if replicas > current else "down" if replicas < current else ""
        yield Command(kind=Kind.SCALE, target=target, direction=direction, pin=pin)
    if state is DesiredState.STOPPED or replicas == 0:
        yield Command(
            kind=Kind.STOP, target=target, direction="down", pin=pin, by_count=state is not DesiredState.STOPPED
        )
    elif state is not None or (replicas and not current):
        yield Command(kind=Kind.START, target=target, direction="up", pin=pin, by_count=state is None)


def objection(
    policy: Policy,
    overrides: Sequence[Rule],
    command: Command,
    request: ActionRequest,
    decide: Callable[[ActionRequest, frozenset[str]], Ruling],
) -> str:
    """Why the command is refused, or "". `request` is the command as its caller's, and `decide` takes waived checks."""
    deciding, *finals = rules = _binding(policy, overrides, request)
    own = [rule for rule in (caller_rule(policy, overrides, request), *finals) if rule and rule.per_caller]
    # Under an automatic rule of its own, a caller could spend the shared budget by setting overrides in a loop.
    refusing = [rule for rule in own if _restricts(rule) or command.pin is Pin.SET]
    if command.decided:
        refusing = [rule for rule in own if rule.tier is Tier.FORBIDDEN]
    elif command.pin is Pin.NONE:
        general = (*ranked(rule for rule in overrides if rule.matches(request)), *policy.index.matching(request))
        first = next(filter(addresses_operators, general), None) if deciding and _restricts(deciding) else None
        refusing += [rule for rule in (first, *finals) if rule and _refuses(rule, command)]
    if refusing:
        rule = max(refusing, key=lambda each: STRICTNESS[each.tier])
        return f"{command.kind} on {command.target or 'the fleet'} is {rule.tier} for {request.token} ({rule.where})"
    delegated = replace(request, source=Source.RECONCILER)
    if command.pin in (Pin.NONE, Pin.NO_ACTION) or rules == _binding(policy, overrides, delegated):
        return ""
    direct = decide(request, frozenset({"tier"} if command.by_count and deciding is None else ()))
    later = decide(
        delegated, frozenset({"tier"} if command.by_count and not deciding_rule(policy, overrides, delegated) else ())
    )
    same_approval = direct.queued_by and "tier" in later.queued_by and direct.approvers == later.approvers
    if direct.allows or same_approval:
        return ""
    reason = direct.reason.removesuffix(": approve or reject it")
    return f"{command.kind} on {command.target} is not automatic for an operator: {reason}"


def addresses_operators(rule: Rule) -> bool:
    """Whether a general rule is written for operators or for commands, and so for nothing that a controller does."""
    return not rule.per_caller and (rule.source == Source.OPERATOR or _names_commands(rule))


def _names_commands(rule: Rule) -> bool:
    matches = rule.kind_glob.matches
    return any(map(matches, COMMAND_KINDS)) and not any(map(matches, ACTUATED_KINDS))


def _refuses(rule: Rule, command: Command) -> bool:
    """Operators whose deploys need approval still steer them, and those who may do nothing can still freeze."""
    if _names_commands(rule):
        return _restricts(rule)
    return addresses_operators(rule) and rule.tier is Tier.FORBIDDEN and command.kind != SET_FREEZE


def _restricts(rule: Rule) -> bool:
    return rule.tier in (Tier.APPROVAL_REQUIRED, Tier.FORBIDDEN)


def _binding(policy: Policy, overrides: Sequence[Rule], request: ActionRequest) -> list[Rule | None]:
    """The deciding rule, or None for the defaults, and then the final ones."""
    finals = (*policy.finals.matching(request), *(rule for rule in overrides if rule.final and rule.matches(request)))
    return [deciding_rule(policy, overrides, request), *finals]
