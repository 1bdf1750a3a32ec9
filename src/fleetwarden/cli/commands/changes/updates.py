"""`updates`: list, deploy, skip and pause the new images of the services that follow a registry."""

from threading import Event

from fleetwarden.cli.client import quoted
from fleetwarden.cli.commands.changes.action import SHORT, submit
from fleetwarden.cli.commands.changes.service import REASON, BreakGlass, Reason, Wait
from fleetwarden.cli.commands.inspection.status import ServiceArgument
from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import group
from fleetwarden.domain.errors import NotFound, Refused
lazy from fleetwarden.app.storage.data_dir import system_clock
lazy from fleetwarden.cli.render.updates import show_updates

CHECK_S = 60.0
updates = group("updates", "list", "List, deploy, skip or pause the updates of services that follow a registry.")


@updates.command("list")
@connected
def list_updates(call: Call) -> None:
    """List what is available, waiting, held and failed, and the recent updates."""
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


@updates.command("deploy")
@connected
def deploy(
    call: Call, service: ServiceArgument, reason: Reason = REASON, wait: Wait = False, break_glass: BreakGlass = False
) -> None:
    """Deploy a service's available update now, with its whole application, also if it is held."""
    items = call.plane().ask("GET", "/updates").body["items"]
    update = next((each for each in items if each["service"] == service and each["available"]), None)
    if update is None:
        raise NotFound(f"{service} has no available update", hint="to ask its registry now: fleetwarden updates check")
    if update["approval"]:
        hint = f"fleetwarden approvals grant {update['approval']}"
        raise Refused(f"the update of {service} is already requested, and waits for approval", hint=hint)
    params = {"version": update["available"], "update": True}
    body = {"kind": SHORT["deploy"], "target": service, "params": params, "reason": reason}
    submit(call, {**body, "break_glass": break_glass}, wait=wait)


@updates.command("skip")
@connected
def skip(call: Call, service: ServiceArgument, reason: Reason = "") -> None:
    """Skip a service's available version, and take a later one."""
    _choose(call, service, "skip", reason)


@updates.command("pause")
@connected
def pause(call: Call, service: ServiceArgument, reason: Reason = "") -> None:
    """Pause a service's updates. Its repairs go on."""
    _choose(call, service, "pause", reason)


@updates.command("resume")
@connected
def resume(call: Call, service: ServiceArgument, reason: Reason = "") -> None:
    """Resume a service's updates."""
    _choose(call, service, "resume", reason)


@updates.command("unhold")
@connected
def unhold(call: Call, service: ServiceArgument, reason: Reason = "") -> None:
    """Lift every hold on a service's updates, such as a skip, a rejection, a rollback or a failure."""
    _choose(call, service, "unhold", reason)


def _choose(call: Call, service: str, choice: str, reason: str) -> None:
    body = call.plane().post(f"/services/{quoted(service)}/updates/{choice}", {"reason": reason})
    call.answer(body, f"{body['message']}.")
