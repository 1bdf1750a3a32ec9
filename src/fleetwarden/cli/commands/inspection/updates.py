"""`updates`: the new images of the services that follow a registry."""

from __future__ import annotations

from threading import Event

from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import group

__all__ = ["updates"]

CHECK_S = 60.0
updates = group("updates", "list", "List new images of the services that follow a registry, or check for them.")


@updates.command("list")
@connected
def list_updates(call: Call) -> None:
    """List what is available, waiting, held and failed."""
    from fleetwarden.cli.render.updates import show_updates

    with call.authority() as authority:
        body, now = authority.page("updates", {}), authority.now()
    if call.as_json:
        call.show_json(body)
    else:
        show_updates(call.screen, body, now, call.words)


@updates.command("check")
@connected
def check(call: Call) -> None:
    """Poll the registries now, wait up to a minute for the result, and list it."""
    from fleetwarden.app.storage.data_dir import system_clock
    from fleetwarden.cli.render.updates import show_updates

    plane, clock = call.plane(), system_clock()
    end = clock.monotonic() + CHECK_S
    response = plane.ask("POST", "/updates/check")
    while response.body["checking"] and clock.monotonic() < end:
        clock.wait(Event(), 0.25)
        response = plane.ask("GET", "/updates")
    if call.as_json:
        call.show_json(response.body)
    else:
        show_updates(call.screen, response.body, response.at, call.words)
