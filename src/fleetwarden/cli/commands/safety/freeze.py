"""`freeze`: set, lift and show freezes.

Works directly on the store if no plane runs, so a fleet can be frozen before startup.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any

import typer

from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import Duration, group
from fleetwarden.domain.errors import Misconfigured, StoreUnavailable
from fleetwarden.domain.policy.freezes import same_scope
from fleetwarden.wording.labels import asked_for, freeze_words
from fleetwarden.wording.times import shown

freeze = group("freeze", "status", "Block or resume actions.")

ReasonOption = Annotated[str, typer.Option("--reason", "-m", metavar="TEXT", help="Reason, for the audit log.")]
GroupOption = Annotated[str | None, typer.Option("--group", metavar="GROUP", help="Only services of this group.")]
KindOption = Annotated[str | None, typer.Option("--kind", metavar="KIND", help="Only actions of this kind.")]
ServiceOption = Annotated[str | None, typer.Option("--service", metavar="SERVICE", help="Only this service.")]


def _scope(group: str | None, kind: str | None, service: str | None) -> tuple[str, str]:
    """The one scope that was given and its name, or ("", "")."""
    given = [
        (name, value) for name, value in (("group", group), ("kind", kind), ("service", service)) if value is not None
    ]
    if len(given) > 1:
        names = " and ".join(f"--{name}" for name, _ in given)
        raise Misconfigured(
            f"{names} together: a freeze has one scope", hint="nothing was changed; create a separate freeze for each"
        )
    return given[0] if given else ("", "")


@freeze.command("on")
@connected
def on(
    call: Call,
    reason: ReasonOption = "",
    for_s: Annotated[
        float | None, typer.Option("--for", metavar="SPAN", parser=Duration, help="Duration, such as 10m or 2h.")
    ] = None,
    group: GroupOption = None,
    kind: KindOption = None,
    service: ServiceOption = None,
) -> None:
    """Block new actions for the fleet, or for one group, kind or service."""
    scope, value = _scope(group, kind, service)
    try:
        with call.authority(makes=True) as authority:
            body = authority.freeze(reason=reason, for_s=for_s, scope=scope or "all", value=value)
            now = authority.now()
    except StoreUnavailable as error:
        error.hint = "to freeze without the store, create a file FREEZE in the configuration folder of every plane"
        raise
    if call.as_json:
        call.show_json(body)
        return
    what = (
        (f"Frozen, {scope} {value}: no new actions start in this scope.") if scope else "Frozen: no new actions start."
    )
    call.screen.line(what, tone="warn")
    _show_freezes(call, body, now)
    _show_in_flight(call, body)
    call.screen.line(f"lift it:  {call.command('freeze off' + (f' --{scope} {value}' if scope else ''))}")


@freeze.command("off")
@connected
def off(
    call: Call,
    freeze_id: Annotated[str, typer.Argument(metavar="[ID]", help="A freeze such as F-2, also another person's.")] = "",
    reason: ReasonOption = "",
    group: GroupOption = None,
    kind: KindOption = None,
    service: ServiceOption = None,
    every: Annotated[bool, typer.Option("--all", help="Lift all freezes, including other people's.")] = False,
) -> None:
    """Lift your own freeze of the fleet or of a part of it. A FREEZE file must be deleted manually."""
    scope, value = _scope(group, kind, service)
    given = [name for name, is_given in ((freeze_id, freeze_id), ("--all", every), (f"--{scope}", scope)) if is_given]
    if len(given) > 1:
        raise Misconfigured(f"{' and '.join(given)} together: one of them", hint="nothing was changed")
    lifted = scope or ("" if every or freeze_id else "all")
    with call.authority() as authority:
        body = authority.thaw(reason=reason, scope=lifted, value=value, freeze_id=freeze_id)
        now = authority.now()
    left = body.get("freezes") or ()
    in_scope = [each for each in left if same_scope(each["scope"], each["value"], lifted, value)]
    whole = bool(body.get("frozen")) and (every or bool(body.get("freeze_file")) or any(map(_is_whole, left)))
    stays = bool(in_scope) if scope or freeze_id else whole
    if call.as_json:
        call.show_json(body)
    elif stays:
        call.screen.line("Your freeze is lifted, but others remain." if scope else "Still frozen.", tone="warn")
        _show_freezes(call, body, now)
        _show_how_to_lift(call, in_scope)
    elif scope or freeze_id:
        call.screen.line(f"The freeze {freeze_id or f'of {scope} {value}'} is lifted.")
        _show_freezes(call, body, now)
    elif left:
        call.screen.line("The whole fleet is not frozen; parts of it are:", tone="warn")
        _show_freezes(call, body, now)
        _show_how_to_lift(call, left)
        call.screen.line(f"lift all:  {call.command('freeze off --all')}")
    else:
        call.screen.line("Nothing is frozen: actions resume on the next pass.")
    if stays:
        raise typer.Exit(1)


def _show_how_to_lift(call: Call, remaining: Sequence[Mapping[str, Any]]) -> None:
    for each in remaining:
        command = "db release --reason …" if each["owner"] == "restore" else f"freeze off {each['id']}"
        call.screen.line(f"lift it:  {call.command(command)}")


def _is_whole(freeze: Mapping[str, Any]) -> bool:
    return bool(freeze["scope"] == "all")


@freeze.command("status")
@connected
def status(call: Call) -> None:
    """Show active freezes and actions in flight."""
    with call.authority() as authority:
        body = authority.freeze_status()
        now = authority.now()
    if call.as_json:
        call.show_json(body)
        return
    if not body.get("frozen"):
        call.screen.line("nothing is frozen")
    _show_freezes(call, body, now)
    _show_in_flight(call, body)


def _show_freezes(call: Call, body: Mapping[str, Any], now: Any) -> None:
    for item in body.get("freezes") or ():
        call.screen.line(f"  {freeze_words(item, shown(item.get('until'), now))}", indent=4, tone="warn")
    if body.get("freeze_file"):
        call.screen.line(f"  frozen by the file {body['freeze_file']}: remove it", indent=4, tone="warn")


def _show_in_flight(call: Call, body: Mapping[str, Any]) -> None:
    """Print the actions that began before the freeze."""
    for action in body["in_flight_actions"]:
        hint = call.command(f"actions show {action['id']}")
        call.screen.line(f"  already in progress: {action['id']}, {asked_for(action)}:  {hint}", indent=4)
