"""Commands as `policy test` and `policy explain` describe them, judged by the function that the plane calls."""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest, Kind, Source, Verdict
from fleetwarden.domain.fleet import DesiredState, Mode, Service
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.policy import commands, engine, validation
from fleetwarden.domain.policy.budgets import BudgetLedger
from fleetwarden.domain.policy.commands import CLEAR_STORM, LIFT_FREEZE, RESOLVE_DRIFT, SET_FREEZE, Command, Pin
from fleetwarden.domain.policy.document import Policy
from fleetwarden.domain.policy.engine import BUILT_IN, Ruling, Situation
from fleetwarden.domain.policy.inputs import request_of, request_problem
from fleetwarden.domain.policy.rules import Rule
from fleetwarden.domain.records import Record

Fields = Mapping[str, JsonValue]
Fleet = Mapping[str, Fields]

WHOLE_FLEET = "*"
COMMANDS: Mapping[str, str] = {  # each with the kind that it is judged as, or "" for that of the action that it names
    "freeze on": SET_FREEZE,
    "freeze off": LIFT_FREEZE,
    "storm clear": CLEAR_STORM,
    "adopt": RESOLVE_DRIFT,
    "reassert": RESOLVE_DRIFT,
    "rollout pause": Kind.DEPLOY,
    "rollout resume": Kind.DEPLOY,
    "rollout promote": Kind.DEPLOY,
    "rollout abort": Kind.ROLLBACK,
    "rollout accept": Kind.ROLLBACK,
    "quarantine clear": Kind.DEPLOY,
    "events dismiss": Kind.DEPLOY,
    "updates skip": Kind.DEPLOY,
    "updates pause": Kind.DEPLOY,
    "updates resume": Kind.DEPLOY,
    "updates unhold": Kind.DEPLOY,
    "snapshots remove": Kind.ROLLBACK,
    "handover": Kind.SCALE,
    "override set": Kind.SCALE,
    "override clear": Kind.SCALE,
    "recover settle": "",
    "action claim": "",
    "action result": "",
}
_BY_KIND = {SET_FREEZE: "freeze on", LIFT_FREEZE: "freeze off", CLEAR_STORM: "storm clear", RESOLVE_DRIFT: "adopt"}


class CommandCase(Record):
    """A command under test: each of its effects, with the request by which rules match that effect.

    `mode` and `irreversible` come from the declaration of the command's target.
    """

    effects: tuple[tuple[Command, ActionRequest], ...]
    by_admin: bool
    mode: Mode = Mode.LIVE
    irreversible: str = ""


def declared_irreversible(request: ActionRequest, fleet: Fleet) -> str:
    """Why the fleet's declaration makes the request require approval, or ""."""
    known = fleet.get(str(request.target), {})  # a case may give a malformed target
    reversible = known.get("reversible") is not False
    return commands.irreversible_rollback(request.kind, request.target, reversible=reversible)


def read_command(fields: Fields, fleet: Fleet) -> CommandCase | None:
    """The command that a plain request describes, or None if it describes an action. Raises ValueError."""
    is_operators = fields.get("source", Source.OPERATOR) == Source.OPERATOR
    name = fields.get("command", _BY_KIND.get(str(fields.get("kind"))) if is_operators else None)
    if name is None:
        return None
    if not isinstance(name, str) or name not in COMMANDS:
        raise ValueError(f"unknown command {name!r}; expected one of {', '.join(COMMANDS)}")
    if not is_operators:
        raise ValueError("the source of a command is always operator")
    if not isinstance(by_admin := fields.get("admin", False), bool):
        raise ValueError("admin must be true or false")  # noqa: TRY004 - one error type for every invalid field
    kind = COMMANDS[name] or fields.get("kind")
    if not kind:
        raise ValueError(f"{name} needs the kind of its action")
    if fields.get("kind", kind) != kind:
        raise ValueError(f"{name} takes no kind")
    plain = {key: value for key, value in fields.items() if key not in ("command", "admin")} | {"kind": str(kind)}
    if problem := request_problem(plain):
        raise ValueError(problem)
    asked = request_of(plain, fleet)
    effects = (
        (effect, commands.command_request(effect, _caller_request_on(effect.target, plain, fleet)))
        for effect in _effects_of_command(name, asked, fleet)
    )
    return CommandCase(
        effects=tuple(effects),
        by_admin=by_admin,
        mode=Mode(str(fleet.get(asked.target, {}).get("mode", Mode.LIVE))),
        irreversible=declared_irreversible(asked, fleet),
    )


def judge_command(
    policy: Policy,
    overrides: Sequence[Rule],
    case: CommandCase,
    ledger: BudgetLedger,
    situation: Situation,
    now: Micros,
) -> tuple[ActionRequest, Ruling]:
    """Judge a command, and return the request and ruling of its first denied effect, or else its first."""

    def judge(effect: Command, request: ActionRequest) -> Ruling:
        def decide(action: ActionRequest) -> Ruling:
            conditions = replace(situation, irreversible=case.irreversible) if effect.destroys else Situation()
            return engine.decide(policy, overrides, action, ledger, replace(conditions, storm=""), now)

        ruling = commands.decide_command(policy, overrides, effect, request, decide, by_admin=case.by_admin)
        if ruling.allows and (reason := commands.mode_refusal(effect, case.mode)):
            return replace(ruling, verdict=Verdict.DENY, code="mode", reason=reason, rule="mode", rule_source=BUILT_IN)
        return ruling

    judged = [(request, judge(effect, request)) for effect, request in case.effects]
    return next(((request, ruling) for request, ruling in judged if not ruling.allows), judged[0])


def _caller_request_on(target: str, fields: Fields, fleet: Fleet) -> ActionRequest:
    """Build the caller's request on one target. The target "" is the fleet, with no group or substrate."""
    request = request_of({**fields, "target": target}, fleet)
    return request if target else replace(request, group="", substrate="")


def _effects_of_command(name: str, request: ActionRequest, fleet: Fleet) -> list[Command]:
    kind, target = request.kind, request.target
    is_fleet_wide = target == WHOLE_FLEET and kind in (SET_FREEZE, LIFT_FREEZE, CLEAR_STORM)
    if not is_fleet_wide and (problem := validation.target_problem(request)):
        raise ValueError(problem)
    if kind == CLEAR_STORM:
        return [Command(kind=kind, target=each) for each in sorted({"", target, *fleet} - {WHOLE_FLEET})]
    if is_fleet_wide and request.group:
        members = [each for each, known in fleet.items() if known.get("group") == request.group]
        return [Command(kind=kind, target=each) for each in members or [""]]
    if is_fleet_wide:
        return [Command(kind=kind, target=each) for each in ("", *fleet)]
    if name in ("override set", "override clear"):
        return _override_effects(name, request, fleet.get(target, {}))
    if name == "handover":
        return commands.handover_commands(target)
    if name == "snapshots remove":
        return [commands.removal_command(target)]
    direction = request.direction if name == "recover settle" else ""
    return [Command(kind=kind, target=target, direction=direction, decided=name in ("action claim", "action result"))]


def _override_effects(name: str, request: ActionRequest, known: Fields) -> list[Command]:
    """Return the effects of `override set` or `override clear`.

    The params describe the override that is set or cleared. `from_replicas` is the count before the command.
    """
    params: JsonValue = request.params  # as the user wrote them
    if not isinstance(params, Mapping) or params.keys() - {"replicas", "state", "from_replicas"}:
        raise ValueError(f"{name} takes the params replicas, state and from_replicas")
    replicas, declared_replicas = params.get("replicas"), known.get("replicas", 1)
    if replicas is None and "state" not in params:
        raise ValueError(f"{name} needs the override's replicas or state as a param")
    if "state" in params and params["state"] not in tuple(DesiredState):
        raise ValueError(f"invalid state: {params['state']!r}; expected running or stopped")
    state = DesiredState(params["state"]) if "state" in params else None
    is_set = name == "override set"
    current = params.get("from_replicas", declared_replicas if is_set or replicas is None else replicas)
    counts: list[object] = [current, declared_replicas, 0 if replicas is None else replicas]
    if not all(type(count) is int and count >= 0 for count in counts):
        raise ValueError("replicas and from_replicas must be whole numbers of at least 0")
    if is_set:
        return list(commands.override_commands(request.target, Pin.SET, current, replicas, state))
    declared = Service(
        name=request.target,
        replicas=declared_replicas,
        desired=DesiredState(known.get("desired", DesiredState.RUNNING)),
        replicas_unmanaged=not known.get("fixed_count", True),
    )
    return list(commands.clear_commands(declared, current, replicas, state))
