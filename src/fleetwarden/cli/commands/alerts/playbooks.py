"""`playbooks`: list the running plane's playbooks, or validate a file."""

from pathlib import Path
from typing import Annotated, Any

import typer

from fleetwarden.cli.context import Call, connected, unconnected
from fleetwarden.cli.options import group
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.wording.labels import counted
lazy from fleetwarden.app.config.check import check_playbooks

playbooks = group("playbooks", "list", "List and validate alert playbooks.")


@playbooks.command("list")
@connected
def list_them(call: Call) -> None:
    """List active playbooks in matching order, with how often each ran and its alert then resolved."""
    body = call.plane().get("/playbooks")
    if call.as_json:
        call.show_json(body)
        return
    rows = [
        [
            playbook["name"],
            _trigger(playbook),
            playbook["class"] or "–",
            ", ".join(playbook["services"]) or "–",
            " → ".join(str(step["kind"]) for step in playbook["steps"]) or "–",
            str(playbook.get("runs", "–")),
            str(playbook.get("resolved", "–")),
            playbook["where"],
        ]
        for playbook in body["items"]
    ]
    call.screen.table(("PLAYBOOK", "TRIGGER", "CLASS", "SERVICES", "STEPS", "RUNS", "RESOLVED", "SOURCE"), rows)
    for problem in body["problems"]:
        call.screen.line(f"! playbooks.yml is rejected, the last good one stays in force: {problem}", tone="warn")


def _trigger(playbook: dict[str, Any]) -> str:
    """Return the sources, alert names and labels that select a playbook."""
    labels = (f"{name}={glob}" for name, glob in playbook.get("labels", {}).items())
    return ", ".join([*playbook["on"], *playbook.get("alerts", ()), *labels]) or "by the event's class"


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
    file = path or call.settings.config_file("playbooks.yml")
    found = check_playbooks(file)
    if found.problems:
        raise Misconfigured(f"{file.name} cannot be used", found.problems)
    call.answer({"file": str(file), "playbooks": found.number}, f"{file} is valid: {counted(found.number, 'playbook')}")
