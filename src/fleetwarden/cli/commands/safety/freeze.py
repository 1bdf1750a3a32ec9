"""`freeze`: set, lift and show freezes.

Works directly on the store if no plane runs, so a fleet can be frozen before startup.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

import typer

from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import Duration, group
from fleetwarden.domain.errors import Misconfigured, StoreUnavailable
from fleetwarden.presentation.labels import asked_for, freeze_words
from fleetwarden.presentation.times import shown

__all__ = ["freeze"]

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
    reason: ReasonOption = "",
    group: GroupOption = None,
    kind: KindOption = None,
    service: ServiceOption = None,
    every: Annotated[
        bool, typer.Option("--all", help="Lift all freezes, including other people's partial ones.")
    ] = False,
) -> None:
    """Lift the fleet-wide freeze or a partial one. A FREEZE file must be deleted manually."""
    scope, value = _scope(group, kind, service)
    if every and scope:
        raise Misconfigured(f"--all and --{scope} together: one of them", hint="nothing was changed")
    with call.authority() as authority:
        body = authority.thaw(reason=reason, scope=scope or ("" if every else "all"), value=value)
        now = authority.now()
    left = body.get("freezes") or ()
    stays = bool(body.get("frozen")) and (every or bool(body.get("freeze_file")) or any(map(_is_whole, left)))
    if call.as_json:
        call.show_json(body)
    elif scope:
        call.screen.line(f"The freeze of {scope} {value} is lifted.")
        _show_freezes(call, body, now)
    elif stays:
        call.screen.line("Still frozen.", tone="warn")
        _show_freezes(call, body, now)
    elif left:
        call.screen.line("The whole fleet is not frozen; parts of it are:", tone="warn")
        _show_freezes(call, body, now)
        for remaining in left:
            call.screen.line(
                f"lift it:  {call.command('freeze off --' + remaining['scope'] + ' ' + remaining['value'])}"
            )
        call.screen.line(f"lift all:  {call.command('freeze off --all')}")
    else:
        call.screen.line("Nothing is frozen: actions resume on the next pass.")
    if stays and not scope:
        raise typer.Exit(1)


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
