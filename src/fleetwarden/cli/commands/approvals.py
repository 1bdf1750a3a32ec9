"""`approvals`: list, grant and reject approvals.

Voting needs a running plane, which observes the service again before executing.
"""

from __future__ import annotations

from typing import Annotated, Any

import typer

from fleetwarden.cli.client import PlaneClient
from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import group
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import parse_id, show_id

__all__ = ["approvals"]

EVERY = "any"
approvals = group("approvals", "list", "List, grant and reject approvals.")

IdArgument = Annotated[str, typer.Argument(metavar="ID", help="Approval ID, such as A-17.")]
ReasonOption = Annotated[str, typer.Option("--reason", metavar="TEXT", help="Reason, for the audit log.")]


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
    from fleetwarden.cli.render.approvals import show_approvals

    _known_state(state)
    wanted = None if state == EVERY else state
    with call.authority() as authority:
        body = authority.page("approvals", {"state": wanted, "target": target, "limit": limit, "cursor": cursor})
        now = authority.now()
    if call.as_json:
        call.show_json(body)
        return
    show_approvals(call.screen, body["items"], now, every_state=wanted is None or wanted != "pending")
    if body.get("next") is not None:
        more = f"approvals list --state {state} --cursor {body['next']}" + (f" --target {target}" if target else "")
        call.screen.line(f"older ones:  {call.command(more)}")


def _known_state(state: str) -> None:
    from fleetwarden.domain.lifecycles import ApprovalState

    known = [*map(str, ApprovalState), EVERY]
    if state not in known:
        raise Misconfigured(f"--state {state!r} is no state of an approval", hint=f"one of {', '.join(known)}")


@approvals.command("show")
@connected
def show(call: Call, name: IdArgument) -> None:
    """Show an approval's request and votes."""
    from fleetwarden.cli.render.approvals import show_approval

    with call.authority() as authority:
        item = authority.show("approvals", name)
        now = authority.now()
    if call.as_json:
        call.show_json(item)
        return
    short = item["short_id"]
    grant, reject = call.command(f"approvals grant {short}"), call.command(f"approvals reject {short}")
    show_approval(call.screen, item, now, grant=grant, reject=reject)


@approvals.command("grant")
@connected
def grant(call: Call, name: IdArgument, reason: ReasonOption = "") -> None:
    """Approve a request. Policy and need are rechecked before it runs."""
    _answer(call, name, "approved", reason)


@approvals.command("reject")
@connected
def reject(call: Call, name: IdArgument, reason: ReasonOption = "") -> None:
    """Reject a request, or cancel an approved one that has not begun."""
    _answer(call, name, "denied", reason)


def _answer(call: Call, name: str, decision: str, reason: str) -> None:
    job = f"action_approval:{parse_id('A', name)}"
    client: PlaneClient = call.plane()
    body: dict[str, Any] = client.post("/approvals/grant", {"job_id": job, "decision": decision, "reason": reason})
    if call.as_json:
        call.show_json(body)
        return
    short = show_id("A", parse_id("A", name))
    call.screen.line(str(body.get("message") or f"{short} is answered: {decision}"), indent=2)
    if decision == "approved":
        call.screen.line(f"look:  {call.command(f'approvals show {short}')}")
