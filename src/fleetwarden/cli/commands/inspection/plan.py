"""`plan` and `history`: preview the next pass, and show a service's timeline."""

from typing import Annotated

import typer

from fleetwarden.cli.client import quoted
from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.durations import since_of
lazy from fleetwarden.app.storage.data_dir import system_clock
lazy from fleetwarden.cli.render.plan import show_history, show_plan


@connected
def plan(call: Call) -> None:
    """Preview the reconciler's next actions without changing anything."""
    body = call.plane().get("/plan")
    if call.as_json:
        call.show_json(body)
    else:
        show_plan(call.screen, body)


@connected
def history(
    call: Call,
    service: Annotated[str, typer.Argument(metavar="SERVICE", help="Name of a current or removed service.")],
    since: Annotated[
        str | None, typer.Option("--since", metavar="TIME", help="Start time: 2h (ago) or 2027-01-31T12:00:00Z.")
    ] = None,
    limit: Annotated[int, typer.Option("--limit", min=1, max=500, help="Page size.")] = 50,
    cursor: Annotated[str | None, typer.Option("--cursor", metavar="C", help="Cursor from the previous page.")] = None,
) -> None:
    """Show a service's decisions, actions, overrides, drift and notifications."""
    given = {"since": since_of(since, system_clock().now()), "limit": limit, "cursor": cursor}
    answered = call.plane().ask("GET", f"/services/{quoted(service)}/history", query=given)
    if call.as_json:
        call.show_json(answered.body)
        return
    show_history(call.screen, answered.body, answered.at)
    if answered.body.get("next") is not None:
        more = f"history {service} --cursor {answered.body['next']}"
        more += "" if since is None else f" --since {given['since']}"
        call.screen.line(f"older ones:  {call.command(more)}")
