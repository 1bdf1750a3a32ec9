"""`override`, `adopt` and `reassert`: change desired state and resolve drift. All need a running plane."""

from typing import Annotated

import typer

from fleetwarden.cli.client import quoted
from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import Duration, group
lazy from fleetwarden.cli.render.plan import override_words, show_overrides

override = group("override", "list", "Override replicas or state.")

ServiceArgument = Annotated[str, typer.Argument(metavar="SERVICE", help="Service name.")]
ReasonOption = Annotated[str, typer.Option("--reason", "-m", metavar="TEXT", help="Reason, for the audit log.")]
UNEXPLAINED = "no reason was given"


@override.command("set")
@connected
def set_(
    call: Call,
    service: ServiceArgument,
    reason: Annotated[
        str, typer.Option("--reason", "-m", metavar="TEXT", help="Reason, for the audit log.")
    ] = UNEXPLAINED,
    replicas: Annotated[int | None, typer.Option("--replicas", metavar="N", help="Replica count.")] = None,
    state: Annotated[str | None, typer.Option("--state", metavar="STATE", help="running or stopped.")] = None,
    for_s: Annotated[
        float | None, typer.Option("--for", metavar="SPAN", parser=Duration, help="Duration, such as 10m or 2h.")
    ] = None,
) -> None:
    """Override a service's replicas or state.

    Replaces any earlier override. The resulting actions are subject to policy.
    """
    body = {"replicas": replicas, "state": state, "for_s": for_s, "reason": reason}
    item = call.plane().ask("PUT", f"/services/{quoted(service)}/override", body=body).body
    if call.as_json:
        call.show_json(item)
        return
    call.screen.line(f"{item['id']}: {override_words(item, None)}", indent=2)
    call.screen.line(f"preview:  {call.command('plan')}")
    call.screen.line(f"undo it:  {call.command(f'override clear {service}')}")


@override.command("clear")
@connected
def clear(call: Call, service: ServiceArgument, reason: ReasonOption = "") -> None:
    """Remove a service's override."""
    path = f"/services/{quoted(service)}/override"
    item = call.plane().ask("DELETE", path, query={"reason": reason or None}).body
    call.answer(item, f"{item['id']} of {service}, set by {item['by']}, is cleared")


@override.command("list")
@connected
def list_(
    call: Call,
    target: Annotated[str | None, typer.Option("--target", metavar="SERVICE", help="Filter by service.")] = None,
    limit: Annotated[int, typer.Option("--limit", min=1, max=500, help="Page size.")] = 50,
    cursor: Annotated[int | None, typer.Option("--cursor", metavar="N", help="Cursor from the previous page.")] = None,
) -> None:
    """List current and past overrides."""
    with call.authority() as authority:
        body = authority.page("service_overrides", {"target": target, "limit": limit, "cursor": cursor})
        now = authority.now()
    if call.as_json:
        call.show_json(body)
        return
    show_overrides(call.screen, body["items"], now)
    if body.get("next") is not None:
        more = f"override list --cursor {body['next']}" + (f" --target {target}" if target else "")
        call.screen.line(f"older ones:  {call.command(more)}")


@connected
def adopt(call: Call, service: ServiceArgument, reason: ReasonOption = "") -> None:
    """Accept a service's drift as its desired state."""
    _answer(call, service, "adopt", reason)


@connected
def reassert(call: Call, service: ServiceArgument, reason: ReasonOption = "") -> None:
    """Revert a service's drift, subject to policy."""
    _answer(call, service, "reassert", reason)


def _answer(call: Call, service: str, verb: str, reason: str) -> None:
    body = call.plane().post(f"/services/{quoted(service)}/{verb}", {"reason": reason or None})
    call.answer(body, str(body["message"]))
