"""`storm`: show and close the running plane's circuit breakers."""

from collections.abc import Mapping
from typing import Annotated, Any

import typer

from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import group
from fleetwarden.wording.times import shown

storm = group("storm", "status", "Show or close the circuit breaker for mass failures.")

ReasonOption = Annotated[str, typer.Option("--reason", "-m", metavar="TEXT", help="Reason, for the audit log.")]


@storm.command("status")
@connected
def status(call: Call) -> None:
    """Show open circuit breakers and their thresholds."""
    body = call.plane().get("/storm")
    if call.as_json:
        call.show_json(body)
        return
    _show(call, body)


@storm.command("clear")
@connected
def clear(call: Call, reason: ReasonOption = "") -> None:
    """Close all circuit breakers and resume automatic repairs."""
    body = call.plane().post("/storm/clear", {"reason": reason})
    if call.as_json:
        call.show_json(body)
        return
    call.screen.line("The breaker is closed: actions resume on the next pass.")


def _show(call: Call, body: Mapping[str, Any]) -> None:
    opened = body.get("open") or ()
    if not opened:
        call.screen.line("no storm")
    for breaker in opened:
        names = ", ".join(breaker["names"])
        call.screen.line(
            f"storm in {breaker['scope'].replace(':', ' ')} since {shown(breaker['since'], None)}: "
            f"{breaker['sick']} of "
            f"{breaker['total']} services are unhealthy ({names}), and the threshold is {breaker['threshold']}",
            indent=2,
            tone="warn",
        )
        if breaker.get("calm_since"):
            call.screen.line(
                f"  fewer since {shown(breaker['calm_since'], None)}: it ends after 5 stable minutes", indent=4
            )
    if opened:
        call.screen.line(f"close it:  {call.command('storm clear --reason …')}")
