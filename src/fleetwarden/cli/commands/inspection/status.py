"""`status` and `explain`: read-only views of the running plane."""

from typing import Annotated, Any

import typer

from fleetwarden.cli.client import quoted
from fleetwarden.cli.context import Call, connected
from fleetwarden.domain.errors import FleetError, Misconfigured, NotFound
lazy from fleetwarden.cli.render import status as render_status
lazy from fleetwarden.cli.render.explain import show_explanation
lazy from fleetwarden.cli.render.incidents import show_open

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
    host: Annotated[str, typer.Option("--host", metavar="HOST", help="Show only the services of this host.")] = "",
) -> None:
    """Show the state of the plane and its services."""

    def redraw() -> None:
        call.screen.clear()
        _show(call, service, pid, address=address, host=host)

    if watch:
        call.repeat(redraw, 2.0)
    else:
        _show(call, service, pid, address=address, host=host)


def _show(call: Call, service: str | None, pid: int | None, *, address: bool, host: str) -> None:
    if pid is not None and service is None:
        raise Misconfigured("--pid needs a service", hint=f"such as {call.command('status web --pid 0')}")
    if host and service is not None:
        raise Misconfigured("--host excludes a service", hint="leave one of them out")
    plane = call.plane()
    if address:
        call.screen.raw(plane.url)
        return
    if service is None:
        body = plane.get("/status")
        if host:
            body["services"] = _of_host(body["services"], host)
        if call.as_json:
            call.show_json(body)
        else:
            render_status.show_status(call.screen, body)
            if body.get("approvals_waiting") or any(each["status"] != "up" for each in body.get("services", ())):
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


def _of_host(services: list[dict[str, Any]], host: str) -> list[dict[str, Any]]:
    own = [service for service in services if service.get("host") == host]
    if not own:
        known = ", ".join(sorted({service.get("host") or "" for service in services} - {""})) or "none"
        raise NotFound(f"no service is on host {host!r}", hint=f"known hosts: {known}")
    return own


@connected
def explain(call: Call, service: ServiceArgument) -> None:
    """Explain why a service was or was not acted on: rule, budgets and evidence."""
    body = call.plane().get(f"/services/{quoted(service)}/explain")
    if call.as_json:
        call.show_json(body)
    else:
        show_explanation(call.screen, body, call.words, call.versions(service).get("version_names", {}))
