"""`shadow report`: compare autoscaling recommendations with the counts that another controller set."""

from typing import Annotated

import typer

from fleetwarden.cli.client import quoted
from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.durations import since_of
lazy from fleetwarden.app.storage.data_dir import system_clock
lazy from fleetwarden.cli.render.shadow import show_report, show_reports

shadow = typer.Typer(
    name="shadow",
    help="Compare autoscaling recommendations without acting on them.",
    no_args_is_help=True,
    rich_markup_mode=None,
)


@shadow.callback()
def main() -> None:
    """Compare autoscaling recommendations without acting on them."""


@shadow.command("report")
@connected
def report(
    call: Call,
    service: Annotated[
        str | None, typer.Argument(metavar="[SERVICE]", help="Default: all services in shadow mode.")
    ] = None,
    since: Annotated[
        str | None, typer.Option("--since", metavar="TIME", help="Start of the period: 2h, or 2027-01-31T12:00:00Z.")
    ] = None,
    limit: Annotated[int, typer.Option("--limit", min=1, max=500, help="Page size.")] = 50,
    cursor: Annotated[str | None, typer.Option("--cursor", metavar="C", help="Cursor from the previous page.")] = None,
) -> None:
    """Compare recorded recommendations with the counts that another controller set."""
    began = since_of(since, system_clock().now())
    if service is not None:
        answered = call.plane().ask("GET", f"/services/{quoted(service)}/shadow", query={"since": began})
    else:
        answered = call.plane().ask("GET", "/shadow", query={"since": began, "limit": limit, "cursor": cursor})
    if call.as_json:
        call.show_json(answered.body)
    elif service is not None:
        show_report(call.screen, answered.body, answered.at)
    else:
        show_reports(call.screen, answered.body["items"])
        if answered.body.get("next") is not None:
            more = f"shadow report --cursor {answered.body['next']}"
            call.screen.line(f"more:  {call.command(more)}")
