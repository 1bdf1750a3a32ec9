"""`approvals`: list, grant and reject approvals.

Voting needs a running plane, which observes the service again before executing.
"""

from typing import Annotated, Any, cast

import typer

from fleetwarden.cli.client import PlaneClient
from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import group
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.domain.identifiers import parse_id, show_id
lazy from fleetwarden.app.responses import core
lazy from fleetwarden.cli.render.approvals import show_approval, show_approvals
lazy from fleetwarden.domain.lifecycles import ApprovalState

EVERY = "any"
approvals = group("approvals", "list", "List, grant and reject approvals.")

IdArgument = Annotated[str, typer.Argument(metavar="ID", help="Approval ID, such as A-17.")]
IdsArgument = Annotated[list[str] | None, typer.Argument(metavar="ID...", help="Approval ids, such as A-17.")]
AllOption = Annotated[bool, typer.Option("--all", help="Every pending approval.")]
ReasonOption = Annotated[str, typer.Option("--reason", "-m", metavar="TEXT", help="Reason, for the audit log.")]


@approvals.command("list")
@connected
def list_(
    call: Call,
    state: Annotated[
        str,
        typer.Option(
            "--state", metavar="STATE", help="pending, granted, rejected, expired, superseded, closed, voided, or any."
        ),
    ] = "pending",
    target: Annotated[str | None, typer.Option("--target", metavar="SERVICE", help="Filter by service.")] = None,
    limit: Annotated[int, typer.Option("--limit", min=1, max=500, help="Page size.")] = 50,
    cursor: Annotated[int | None, typer.Option("--cursor", metavar="N", help="Cursor from the previous page.")] = None,
) -> None:
    """List approvals, by default the pending ones."""
    _known_state(state)
    wanted = None if state == EVERY else state
    with call.authority() as authority:
        body = authority.page("approvals", {"state": wanted, "target": target, "limit": limit, "cursor": cursor})
        now = authority.now()
    if call.as_json:
        call.show_json(body)
        return
    show_approvals(call.screen, body["items"], now, every_state=wanted != "pending", names=_names(call, body["items"]))
    if body.get("next") is not None:
        more = f"approvals list --state {state} --cursor {body['next']}" + (f" --target {target}" if target else "")
        call.screen.line(f"older ones:  {call.command(more)}")


def _names(call: Call, items: list[core.Approval]) -> dict[str, dict[str, str]]:
    services = {each["target"] for each in items if "version" in each["params"]}
    return {name: call.versions(name).get("version_names", {}) for name in services}


def _known_state(state: str) -> None:
    known = [*map(str, ApprovalState), EVERY]
    if state not in known:
        raise Misconfigured(f"--state {state!r} is not an approval state", hint=f"one of {', '.join(known)}")


@approvals.command("show")
@connected
def show(call: Call, name: IdArgument) -> None:
    """Show an approval's request and votes."""
    with call.authority() as authority:
        item = cast("core.Approval", authority.show("approvals", name))
        now = authority.now()
    if call.as_json:
        call.show_json(item)
        return
    short = item["short_id"]
    grant, reject = call.command(f"approvals grant {short}"), call.command(f"approvals reject {short}")
    show_approval(call.screen, item, now, grant=grant, reject=reject, names=_names(call, [item]))


@approvals.command("approve", help="Same as grant.")
@approvals.command("grant")
@connected
def grant(
    call: Call,
    names: IdsArgument = None,
    reason: ReasonOption = "",
    *,
    every: AllOption = False,
    always: Annotated[
        bool, typer.Option("--always", help="Also let later updates go ahead without a copy of the data that it names.")
    ] = False,
) -> None:
    """Approve a request. Policy and need are rechecked before it runs."""
    _answer(call, _chosen(call, names, every=every), "approved", reason, several=every, always=always)


@approvals.command("deny", help="Same as reject.")
@approvals.command("reject")
@connected
def reject(call: Call, names: IdsArgument = None, reason: ReasonOption = "", *, every: AllOption = False) -> None:
    """Reject a request, or cancel an approved one that has not begun."""
    _answer(call, _chosen(call, names, every=every), "denied", reason, several=every)


def _chosen(call: Call, names: list[str] | None, *, every: bool) -> list[int]:
    if bool(names) == every:
        raise Misconfigured("give either approval ids or --all", hint=f"{call.command('approvals list')} shows the ids")
    names, cursor = list(names or ()), None
    while every:
        with call.authority() as authority:
            page = authority.page("approvals", {"state": "pending", "limit": 500, "cursor": cursor})
        names[:0] = [item["short_id"] for item in reversed(page["items"])]
        every = (cursor := page.get("next")) is not None
    return list(dict.fromkeys(parse_id("A", name) for name in names))


def _answer(call: Call, numbers: list[int], decision: str, reason: str, *, several: bool, always: bool = False) -> None:
    """Vote on each approval.  A failure does not stop the others, but the exit code is 1."""
    client: PlaneClient = call.plane()
    several, results = several or len(numbers) > 1, list[dict[str, Any]]()
    for number in numbers:
        job = f"action_approval:{number}"
        vote = {"job_id": job, "decision": decision, "reason": reason} | ({"always": True} if always else {})
        try:
            results.append(client.post("/approvals/grant", vote))
        except FleetError as error:
            if not several:
                raise
            results.append({"job_id": job, "error": error.code, "message": f"{show_id('A', number)}: {error}"})
    if call.as_json:
        call.show_json({"items": results} if several else results[0])
    else:
        for result in results or [{"message": "no approval is pending"}]:
            call.screen.line(str(result.get("message") or f"{result.get('job_id')}: {decision}"), indent=2)
        if decision == "approved" and not several:
            call.screen.line(f"details:  {call.command(f'approvals show A-{numbers[0]}')}")
    if any("error" in result for result in results):
        raise typer.Exit(1)
