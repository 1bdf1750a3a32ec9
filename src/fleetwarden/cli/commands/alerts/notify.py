"""`notify`: validate notify.yml locally, or send a test notification through the running plane."""

from pathlib import Path
from typing import Annotated

import typer

from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import group
lazy from fleetwarden.app.config.check import check_notify

notify = group("notify", "check", "Validate and test notification targets.")


@notify.command("check")
@connected
def check(
    call: Call,
    folder: Annotated[
        Path | None, typer.Argument(metavar="[DIR]", help="Configuration folder. Default: the current one.")
    ] = None,
) -> None:
    """Validate notify.yml and show its routes."""
    found = check_notify(folder or call.settings.config_dir)
    if call.as_json:
        call.show_json(found)
    else:
        for item in (*found["problems"], *found["warnings"]):
            call.screen.line(item)
        call.screen.line(str(found["told"]))
        for item in found["routes"]:
            call.screen.line(f"  {item}")
    if found["problems"]:
        raise typer.Exit(2)


@notify.command("test")
@connected
def test(
    call: Call,
    target: Annotated[str, typer.Argument(metavar="TARGET", help="Target name in notify.yml.")],
) -> None:
    """Send a test notification. Exits 1 if delivery fails."""
    body = call.plane().post("/notify/test", {"target": target})
    if body["delivered"]:
        call.answer(body, f"{target} accepted a test message")
        return
    call.answer(body, f"{target} did not accept a test message: {body['error']}")
    raise typer.Exit(1)
