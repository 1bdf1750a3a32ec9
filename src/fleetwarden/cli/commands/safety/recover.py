"""`recover`: list and manually settle actions with an unknown outcome."""

from typing import Annotated

import typer

from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import group
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.wording.labels import asked_for, status_word
from fleetwarden.wording.times import ago, localised, parsed, shown

OUTCOMES = ("succeeded", "failed")
recover = group("recover", "list", "Settle actions with an unknown outcome.")


@recover.command("list")
@connected
def list_(call: Call) -> None:
    """List actions with an unknown outcome."""
    with call.authority() as authority:
        body = authority.unknown()
        now = authority.now()
    if call.as_json:
        call.show_json(body)
        return
    items = body["items"]
    if not items:
        call.screen.line("no outcome is unknown")
        return
    rows = []
    for action in items:
        horizon = parsed(action.get("horizon_at"))
        waits = horizon is not None and now is not None and horizon > now
        failed = f"as failed from {shown(action['horizon_at'], now)}" if waits else "either way"
        note = localised(str(action.get("note") or action.get("detail") or ""), now)
        rows.append((action["id"], asked_for(action), ago(action["started_at"], now), failed, note))
    call.screen.table(("ID", "CHANGE", "STARTED", "CAN BE SETTLED", "DETAIL"), rows)
    example = f'recover settle {items[0]["id"]} --as succeeded --reason "…"'
    call.screen.line(f"check the service, then record the outcome:  {call.command(example)}", indent=2)


@recover.command("settle")
@connected
def settle(
    call: Call,
    name: Annotated[str, typer.Argument(metavar="ID", help="Action ID, such as X-91.")],
    outcome: Annotated[str, typer.Option("--as", metavar="OUTCOME", help="Actual outcome: succeeded or failed.")],
    reason: Annotated[str, typer.Option("--reason", metavar="TEXT", help="Evidence for the outcome.")],
) -> None:
    """Record an action's outcome without repeating it.

    `failed` is refused while the call could still take effect.
    """
    if outcome not in OUTCOMES:
        raise Misconfigured(f"--as {outcome!r} is neither succeeded nor failed", hint="nothing was settled")
    with call.authority() as authority:
        item = authority.settle(name, outcome=outcome, reason=reason)
    if call.as_json:
        call.show_json(item)
    else:
        by = item.get("settled_by") or "you"
        call.screen.line(f"{item['id']}, {asked_for(item)}: settled as {status_word(item['state'])} by {by}", indent=2)
