"""`incidents`: list and show incidents, with or without a running plane."""

from typing import Annotated

import typer

from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.durations import since_of
from fleetwarden.cli.options import CursorOption, LimitOption, SinceOption, group
lazy from fleetwarden.app.storage.data_dir import system_clock
lazy from fleetwarden.cli.render.incidents import show_incident, show_incidents
lazy from fleetwarden.cli.terminal import clean
lazy from fleetwarden.wording import postmortem

incidents = group("incidents", "list", "List incidents, or show one with its next step and timeline.")


@incidents.command("list")
@connected
def list_incidents(
    call: Call,
    state: Annotated[str | None, typer.Option("--state", metavar="STATE", help="open or resolved.")] = None,
    target: Annotated[str | None, typer.Option("--target", metavar="SERVICE", help="Filter by root cause.")] = None,
    since: SinceOption = None,
    limit: LimitOption = 50,
    cursor: CursorOption = None,
) -> None:
    """List incidents, the open ones first."""
    if state not in (None, "open", "resolved"):
        raise typer.BadParameter("expected open or resolved", param_hint="--state")
    filters = {"state": state, "target": target, "since": since, "limit": limit}
    with call.authority() as authority:
        given = {**filters, "since": since_of(since, system_clock().now()), "cursor": cursor}
        body, now = authority.page("incidents", given), authority.now()
    if call.as_json:
        call.show_json(body)
        return
    show_incidents(call.screen, body["items"], now)
    if body["next"] is not None:
        words = " ".join(f"--{name} {value}" for name, value in filters.items() if value is not None)
        call.screen.line("older: " + call.command(f"incidents list {words} --cursor {body['next']}"))


@incidents.command("show")
@connected
def show(
    call: Call,
    incident: Annotated[str, typer.Argument(metavar="ID", help="Incident ID, such as INC-3.")],
    markdown: Annotated[bool, typer.Option("--markdown", help="Print it as Markdown, for a post-mortem.")] = False,
) -> None:
    """Show an incident: impact, cause, what was tried, what blocks it, and the next step."""
    if markdown and call.as_json:
        raise typer.BadParameter("it cannot be combined with --json", param_hint="--markdown")
    with call.authority() as authority:
        body, now = authority.show("incidents", incident), authority.now()
    if call.as_json:
        call.show_json(body)
    elif markdown:
        call.screen.raw("\n".join(map(clean, postmortem.markdown(body).splitlines())))
    else:
        show_incident(call.screen, body, now, call.words)
