"""Policy for commands: changes that are no proposals, such as a freeze, an override or a rollout's promotion.

A command cannot wait for approval, so a rule either lets it pass or refuses it. A rule for everyone's actions does
not refuse it, because the gate applies that rule to every action that follows. No action follows a command that
destroys something, so such a command is judged like an action itself.
"""

from collections.abc import Callable, Iterator, Sequence
from enum import StrEnum, auto

from msgspec.structs import replace

from fleetwarden.domain.actions import ACTUATED_KINDS, ActionRequest, Kind, Source, Tier, Verdict
from fleetwarden.domain.fleet import DesiredState, Mode, Service
from fleetwarden.domain.policy.document import Policy, caller_rule, deciding_rule
from fleetwarden.domain.policy.engine import BUILT_IN, Ruling
from fleetwarden.domain.policy.inputs import STAND_INS
from fleetwarden.domain.policy.rules import STRICTNESS, Rule, ranked
from fleetwarden.domain.records import Record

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
    CLEAR = auto()
    NO_ACTION = auto()  # it is cleared, and the value stays or returns to the autoscaler


class Command(Record):
    """A command's effect on one service, or with an empty `target` on the fleet as such.

    `by_count` marks a start or stop that only follows from a count, and `decided` the claim of an action that policy
    has allowed for someone else. `destroys` marks a command that deletes something for good.
    `replicas` is the count that it leads to, if the effect comes from a count.
    """

    kind: str
    target: str = ""
    direction: str = ""
    pin: Pin = Pin.NONE
    by_count: bool = False
    decided: bool = False
    destroys: bool = False
    replicas: int | None = None

    @property
    def binds_admins(self) -> bool:
        """Whether rules can refuse it to an administrator. No rule may take the kill switch from them."""
        return self.destroys or self.pin is not Pin.NONE


Decide = Callable[[ActionRequest], Ruling]


def override_commands(
    target: str, pin: Pin, current: int, replicas: int | None, state: DesiredState | None
) -> Iterator[Command]:
    """The effects of moving a service from its `current` count to a count, a state or both."""
    if replicas is not None:
        direction = "up" if replicas > current else "down" if replicas < current else ""
        yield Command(kind=Kind.SCALE, target=target, direction=direction, pin=pin, replicas=replicas)
    if state is DesiredState.STOPPED or replicas == 0:
        by_count = state is not DesiredState.STOPPED
        yield Command(kind=Kind.STOP, target=target, direction="down", pin=pin, by_count=by_count, replicas=replicas)
    elif state is not None or (replicas and not current):
        yield Command(
            kind=Kind.START, target=target, direction="up", pin=pin, by_count=state is None, replicas=replicas
        )


def clear_commands(
    declared: Service, current: int, replicas: int | None, state: DesiredState | None
) -> Iterator[Command]:
    """The effects of returning an overridden count, state or both to the declared values."""
    if replicas is not None:
        moves = declared.scaling is None and not declared.count_as_found and current != declared.replicas
        pin = Pin.CLEAR if moves else Pin.NO_ACTION
        yield from override_commands(declared.name, pin, current, declared.replicas, None)
    if state is not None:
        pin = Pin.NO_ACTION if state is declared.desired else Pin.CLEAR
        yield from override_commands(declared.name, pin, current, None, declared.desired)


def handover_commands(target: str) -> list[Command]:
    """The effects of giving the count to another writer, which may move it either way."""
    return [Command(kind=Kind.SCALE, target=target, direction=direction) for direction in ("up", "down")]


def removal_command(target: str) -> Command:
    """The effect of deleting a copy of a service's data."""
    return Command(kind=Kind.ROLLBACK, target=target, destroys=True)


def irreversible_rollback(kind: str, target: str, *, reversible: bool | None) -> str:
    """Why the service's declaration makes this kind of action require approval, or ""."""
    return f"{target} has rollout.reversible: false" if kind == Kind.ROLLBACK and reversible is False else ""


def mode_refusal(command: Command, mode: Mode) -> str:
    """Why the service's mode refuses the command to everyone, or ""."""
    if command.destroys and mode is not Mode.LIVE:
        return f"the mode of {command.target} is {mode}, so nothing of it is removed"
    return ""


def command_request(command: Command, caller: ActionRequest) -> ActionRequest:
    """The request by which rules match a command. `caller` names the caller, and the target's group and substrate."""
    return replace(
        caller,
        kind=command.kind,
        target=command.target,
        params=STAND_INS.get(command.kind, {}),  # rules see only the direction
        source=Source.OPERATOR,
        direction=command.direction,
    )


def decide_command(
    policy: Policy,
    overrides: Sequence[Rule],
    command: Command,
    request: ActionRequest,
    decide: Decide,
    *,
    by_admin: bool = False,
) -> Ruling:
    """Allow or deny one effect of a command, for the plane and for `policy test` alike.

    `request` comes from `command_request`.
    """
    if command.destroys:
        return _decide_destruction(decide(request), request, by_admin=by_admin)
    if by_admin and not command.binds_admins:
        return _command_ruling(
            policy, Verdict.ALLOW, None, "allowed, since no rule refuses an administrator this command"
        )
    if rule := _refusing_rule(policy, overrides, command, request):
        caller = request.token or "an operator"
        reason = f"{command.kind} on {command.target or 'the fleet'} is {rule.tier} for {caller} ({rule.where})"
        return _command_ruling(policy, Verdict.DENY, rule, reason)
    if denial := _denied_override(policy, overrides, command, request, decide):
        return denial
    deciding = deciding_rule(policy, overrides, request)
    if deciding is not None and not _restricts(deciding):
        return _command_ruling(policy, Verdict.ALLOW, deciding, f"allowed by {deciding.where}: {deciding.words}")
    reason = "allowed, since no rule refuses this command: the defaults and the rules for all actions do not bind it"
    return _command_ruling(policy, Verdict.ALLOW, None, reason)


def refused_commands(policy: Policy, request: ActionRequest) -> frozenset[str]:
    """Return the forms of command that the rules refuse to the request's caller, for the request's kind."""
    forms = {
        "commands": Command(kind=request.kind),
        "overrides": Command(kind=request.kind, pin=Pin.SET),
        "claims": Command(kind=request.kind, decided=True),
    }
    return frozenset(name for name, command in forms.items() if _refusing_rule(policy, (), command, request))


def _command_ruling(policy: Policy, verdict: Verdict, rule: Rule | None, reason: str) -> Ruling:
    return Ruling(
        verdict=verdict,
        code="tier" if verdict is Verdict.DENY else "ok",
        reason=reason,
        rule="no rule for commands" if rule is None else rule.words,
        rule_source=BUILT_IN if rule is None else rule.where,
        policy_digest=policy.digest,
    )


def _denied(action: Ruling, reason: str) -> Ruling:
    """The denial of a command because of the ruling on an action."""
    return replace(action, verdict=Verdict.DENY, reason=reason, queued_by=(), approvers=None)


def _decide_destruction(rollback: Ruling, request: ActionRequest, *, by_admin: bool) -> Ruling:
    """Decide a command that destroys data by the ruling on the caller's rollback.

    Whatever denies the rollback denies the command. An administrator takes the place of an approval.
    """
    like_rollback = f"it cannot be undone, so it is judged like a rollback of {request.target}"
    if rollback.verdict is Verdict.DENY:
        return _denied(rollback, f"{like_rollback}: {rollback.reason}")
    if rollback.verdict is Verdict.QUEUE_APPROVAL and not by_admin:
        return _denied(rollback, f"{like_rollback}, and needs an administrator: {rollback.reason}")
    reason = rollback.reason if rollback.allows else "allowed for an administrator, since a rollback requires approval"
    return replace(rollback, verdict=Verdict.ALLOW, code="ok", reason=reason, queued_by=(), approvers=None, block=None)


def _refusing_rule(policy: Policy, overrides: Sequence[Rule], command: Command, request: ActionRequest) -> Rule | None:
    """The strictest rule that refuses the command to its caller."""
    deciding, *finals = _deciding_and_final_rules(policy, overrides, request)
    own = [rule for rule in (caller_rule(policy, overrides, request), *finals) if rule and rule.per_caller]
    # A caller with rules of its own must propose its actions, since an override would escape the limits on its queue.
    refusing = [rule for rule in own if _restricts(rule) or command.pin is Pin.SET]
    if command.decided:
        refusing = [rule for rule in own if rule.tier is Tier.FORBIDDEN]
    elif command.pin is Pin.NONE:
        general = (*ranked(rule for rule in overrides if rule.matches(request)), *policy.index.matching(request))
        first = next(filter(_addresses_operators, general), None) if deciding and _restricts(deciding) else None
        refusing += [rule for rule in (first, *finals) if rule and _refuses(rule, command)]
    return max(refusing, key=lambda each: STRICTNESS[each.tier], default=None)


def _denied_override(
    policy: Policy, overrides: Sequence[Rule], command: Command, request: ActionRequest, decide: Decide
) -> Ruling | None:
    """Deny the change of an override if operators have stricter rules for its action than the reconciler."""
    if command.pin in (Pin.NONE, Pin.NO_ACTION):
        return None
    delegated = replace(request, source=Source.RECONCILER)
    if _deciding_and_final_rules(policy, overrides, request) == _deciding_and_final_rules(policy, overrides, delegated):
        return None
    direct, later = decide(request), decide(delegated)
    same_approval = direct.queued_by and "tier" in later.queued_by and direct.approvers == later.approvers
    if direct.allows or same_approval:
        return None
    return _denied(direct, f"{command.kind} on {command.target} is not automatic for an operator: {direct.reason}")


def _addresses_operators(rule: Rule) -> bool:
    """Whether a general rule is written for operators or for commands, and so for nothing that a controller does."""
    return not rule.per_caller and (rule.source == Source.OPERATOR or _names_commands(rule))


def _names_commands(rule: Rule) -> bool:
    matches = rule.kind_glob.matches
    return any(map(matches, COMMAND_KINDS)) and not any(map(matches, ACTUATED_KINDS))


def _refuses(rule: Rule, command: Command) -> bool:
    """Whether the rule refuses this command.

    Operators whose deploys need approval can still steer those deploys, and operators who may do nothing can still
    freeze.
    """
    if _names_commands(rule):
        return _restricts(rule)
    return _addresses_operators(rule) and rule.tier is Tier.FORBIDDEN and command.kind != SET_FREEZE


def _restricts(rule: Rule) -> bool:
    return rule.tier in (Tier.APPROVAL_REQUIRED, Tier.FORBIDDEN)


def _deciding_and_final_rules(policy: Policy, overrides: Sequence[Rule], request: ActionRequest) -> list[Rule | None]:
    """Return the deciding rule (None for the defaults), followed by the matching final rules."""
    finals = (*policy.finals.matching(request), *(rule for rule in overrides if rule.final and rule.matches(request)))
    return [deciding_rule(policy, overrides, request), *finals]
