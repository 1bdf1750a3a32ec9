"""`quarantine clear`. The `list` and `show` commands are in `records`."""

from typing import Annotated

import typer

from fleetwarden.cli.client import quoted
from fleetwarden.cli.context import Call, connected


def add_clear(group: typer.Typer) -> None:
    """Add the command to the group of quarantines."""
    group.command("clear", help="Allow a service's quarantined versions to be deployed again.")(_clear)


@connected
def _clear(
    call: Call,
    service: Annotated[str, typer.Argument(metavar="SERVICE", help="Service name.")],
    reason: Annotated[str, typer.Option("--reason", "-m", metavar="TEXT", help="Reason, for the audit log.")] = "",
) -> None:
    """Allow a service's quarantined versions to be deployed again."""
    body = call.plane().post(f"/services/{quoted(service)}/quarantine/clear", {"reason": reason})
    named = ", ".join(item["version"] for item in body["items"])
    call.answer(body, f"Version {named} of {service} may be deployed again.")
