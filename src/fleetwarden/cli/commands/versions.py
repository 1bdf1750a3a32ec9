"""`versions` and `logs`: a service's version history and recent output."""

from __future__ import annotations

from typing import Annotated

import typer

from fleetwarden.cli.client import quoted
from fleetwarden.cli.context import Call, connected
from fleetwarden.domain.errors import NotFound

__all__ = ["logs", "versions"]


@connected
def versions(call: Call, service: Annotated[str, typer.Argument(metavar="SERVICE", help="Service name.")]) -> None:
    """Show a service's declared, running and past versions."""
    from fleetwarden.cli.render.captures import show_versions

    answered = call.plane().ask("GET", f"/services/{quoted(service)}/versions")
    if call.as_json:
        call.show_json(answered.body)
    else:
        show_versions(call.screen, answered.body, answered.at)


@connected
def logs(
    call: Call,
    service: Annotated[str, typer.Argument(metavar="SERVICE", help="Service name.")],
    replica: Annotated[
        str | None, typer.Option("--replica", metavar="ID", help="Only this replica, such as 0.")
    ] = None,
    lines: Annotated[
        int, typer.Option("--lines", metavar="N", min=1, max=100, help="Maximum lines per replica.")
    ] = 100,
) -> None:
    """Show each replica's recent output, with secrets redacted.

    The service must run on the host of the queried plane.
    """
    from fleetwarden.cli.render.captures import show_output

    answered = call.plane().ask("GET", f"/services/{quoted(service)}/logs")
    body = dict(answered.body)
    there = [str(one["id"]) for one in body["instances"]]
    if replica is not None and replica.removeprefix("#") not in there:
        raise NotFound(
            f"{service} has no replica {replica}", hint=f"there are: {', '.join(there)}" if there else "none is there"
        )
    wanted = there if replica is None else [replica.removeprefix("#")]
    body["instances"] = [
        {**one, "lines": one["lines"][-lines:], "cut": one["cut"] or len(one["lines"]) > lines}
        for one in body["instances"]
        if str(one["id"]) in wanted
    ]
    if call.as_json:
        call.show_json(body)
    else:
        show_output(call.screen, body, answered.at)
