"""`validate` checks the files. `doctor` also checks the store, the substrates and the running plane."""

import os
from pathlib import Path
from typing import Annotated, Any

import typer

from fleetwarden.cli.context import Call, connected, unconnected
from fleetwarden.domain.errors import FleetError
from fleetwarden.wording.labels import counted
lazy from fleetwarden.app.diagnostics.checks import plain
lazy from fleetwarden.app.diagnostics.doctor import examine_files, examine_here

SIGNS = {"ok": "✓", "warning": "!", "error": "✗"}
TONES = {"ok": "good", "warning": "warn", "error": "bad"}


@connected
def doctor(call: Call) -> None:
    """Diagnose the settings, configuration, store and plane. Exits 1 on errors."""
    _report(call, _findings(call), exit_code=1)


@unconnected
def validate(
    call: Call,
    folder: Annotated[Path | None, typer.Argument(metavar="[DIR]", help="Default: the current one.")] = None,
) -> None:
    """Check every file of a configuration folder, offline. Exits 2 on any error."""
    _report(call, plain(examine_files(folder or call.config, os.environ).findings)["findings"], exit_code=2)


def _report(call: Call, findings: list[dict[str, Any]], *, exit_code: int) -> None:
    errors, warnings = (sum(1 for finding in findings if finding["level"] == level) for level in ("error", "warning"))
    if call.as_json:
        call.show_json({"findings": findings, "errors": errors, "warnings": warnings})
    else:
        _show(call, findings, errors, warnings)
    if errors:
        raise typer.Exit(exit_code)


def _findings(call: Call) -> list[dict[str, Any]]:
    of_plane = _of_plane(call)
    failed = {each["service"] for each in of_plane if "service" in each}
    examined = examine_here(call.config, os.environ, failed)
    here = list(plain(examined.findings)["findings"])
    if examined.settings is None:
        return here
    known_here = {each["told"] for each in here if each["check"] == "managed"}  # from the plane's own variables
    return of_plane if call.names_a_plane else [*here, *(each for each in of_plane if each["told"] not in known_here)]


def _of_plane(call: Call) -> list[dict[str, Any]]:
    try:
        client = call.remote_if_ready()
        return [] if client is None else list(client.get("/doctor")["findings"])
    except FleetError as error:
        message = f"the plane cannot be reached: {error.message}"
        return [{"check": "plane", "level": "error", "told": message, "hint": error.hint or None}]


def _show(call: Call, findings: list[dict[str, Any]], errors: int, warnings: int) -> None:
    for finding in sorted(findings, key=lambda finding: ("error", "warning", "ok").index(finding["level"])):
        level = finding["level"]
        call.screen.line(f"{SIGNS[level]} {finding['check']}: {call.words(finding['told'])}", tone=TONES[level])
        if finding["hint"] and level != "ok":
            call.screen.line(f"→ {call.words(finding['hint'])}", indent=4)
    message = (
        f"{counted(errors, 'error')}, {counted(warnings, 'warning')}" if errors or warnings else "nothing is wrong"
    )
    call.screen.line(message)
