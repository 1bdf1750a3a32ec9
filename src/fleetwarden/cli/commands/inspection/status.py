"""`status` and `explain`: read-only views of the running plane."""

from __future__ import annotations

from contextlib import suppress
from typing import Annotated

import typer

from fleetwarden.cli.client import quoted
from fleetwarden.cli.context import Call, connected
from fleetwarden.domain.errors import FleetError, Misconfigured, NotFound

__all__ = ["ServiceArgument", "explain", "status"]

ServiceArgument = Annotated[str, typer.Argument(metavar="SERVICE", help="Service name.")]


@connected
def status(
    call: Call,
    service: Annotated[
        str | None,
        typer.Argument(metavar="[SERVICE]", help="Show only this service, with its replicas.", show_default=False),
    ] = None,
    pid: Annotated[
        int | None, typer.Option("--pid", metavar="N", min=0, help="Print only the PID of replica N.")
    ] = None,
    address: Annotated[bool, typer.Option("--address", help="Print only the plane's URL.")] = False,
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Refresh every 2 seconds, until Ctrl-C.")] = False,
) -> None:
    """Show the state of the plane and its services."""

    def redraw() -> None:
        call.screen.clear()
        _show(call, service, pid, address=address)

    if watch:
        call.repeat(redraw, 2.0)
    else:
        _show(call, service, pid, address=address)


def _show(call: Call, service: str | None, pid: int | None, *, address: bool) -> None:
    from fleetwarden.cli.render import status as render_status
    from fleetwarden.cli.render.incidents import show_open

    if pid is not None and service is None:
        raise Misconfigured("--pid needs a service", hint=f"such as {call.command('status web --pid 0')}")
    plane = call.plane()
    if address:
        call.screen.raw(plane.url)
        return
    if service is None:
        body = plane.get("/status")
        if call.as_json:
            call.show_json(body)
        else:
            render_status.show_status(call.screen, body)
            if body.get("approvals_waiting") or any(each["status"] != "up" for each in body.get("services", ())):
                with suppress(NotFound):  # an older plane
                    found = plane.get("/incidents", {"state": "open", "limit": 10})
                    show_open(call.screen, found["items"], call.command)
        return
    item = plane.get(f"/services/{quoted(service)}")
    if pid is not None:
        number = render_status.pid_of(item, pid)
        if number is None:
            known = ", ".join(f"{instance['id']} ({instance['status']})" for instance in item.get("instances") or ())
            raise FleetError(f"{service} has no running instance {pid}", hint=f"instances: {known or 'none'}")
        call.screen.raw(str(number))
    elif call.as_json:
        call.show_json(item)
    else:
        render_status.show_one(call.screen, item)


@connected
def explain(call: Call, service: ServiceArgument) -> None:
    """Explain why a service was or was not acted on: rule, budgets and evidence."""
    from fleetwarden.cli.render.explain import show_explanation

    body = call.plane().get(f"/services/{quoted(service)}/explain")
    if call.as_json:
        call.show_json(body)
    else:
        show_explanation(call.screen, body, call.words, call.versions(service).get("version_names", {}))
