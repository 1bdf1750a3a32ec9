"""`playbooks`: list the running plane's playbooks, or validate a file."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from fleetwarden.cli.context import Call, connected, unconnected
from fleetwarden.cli.options import group
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.presentation.labels import counted

__all__ = ["playbooks"]

playbooks = group("playbooks", "list", "List and validate alert playbooks.")


@playbooks.command("list")
@connected
def list_them(call: Call) -> None:
    """List active playbooks in matching order."""
    body = call.plane().get("/playbooks")
    if call.as_json:
        call.show_json(body)
        return
    rows = [
        [
            playbook["name"],
            ", ".join(playbook["on"]) or "by the event's class",
            playbook["class"] or "–",
            ", ".join(playbook["services"]) or "–",
            " → ".join(str(step["kind"]) for step in playbook["steps"]) or "–",
            playbook["where"],
        ]
        for playbook in body["items"]
    ]
    call.screen.table(("PLAYBOOK", "TRIGGER", "CLASS", "SERVICES", "STEPS", "SOURCE"), rows)
    for problem in body["problems"]:
        call.screen.line(f"! playbooks.yml is rejected, the last good one stays in force: {problem}", tone="warn")


@playbooks.command("check")
@unconnected
def check(
    call: Call,
    path: Annotated[
        Path | None,
        typer.Argument(
            metavar="[FILE]", help="Default: playbooks.yml in the configuration folder.", show_default=False
        ),
    ] = None,
) -> None:
    """Validate a playbook file."""
    from fleetwarden.app.config.check import check_playbooks

    file = path or call.settings.config_file("playbooks.yml")
    found = check_playbooks(file)
    if found.problems:
        raise Misconfigured(f"{file.name} cannot be used", found.problems)
    call.answer({"file": str(file), "playbooks": found.number}, f"{file} is valid: {counted(found.number, 'playbook')}")
