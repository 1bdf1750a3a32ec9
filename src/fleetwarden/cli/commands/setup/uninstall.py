"""`uninstall` and `retire`: remove what a plane has left on its engine, and its host from a shared store."""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Any

import typer

from fleetwarden.cli.context import Call, unconnected
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.wording.labels import counted
lazy from fleetwarden.app.uninstall import Leftover, retire_host, stopped_installation


@unconnected
def uninstall(
    call: Call,
    yes: Annotated[bool, typer.Option("--yes", help="Do not ask for confirmation.")] = False,
    snapshots: Annotated[
        list[str] | None,
        typer.Option(
            "--remove-snapshot", metavar="ID", help="Also remove this snapshot, which would stay. Repeatable."
        ),
    ] = None,
    endpoint: Annotated[
        str | None, typer.Option("--endpoint", metavar="URL", help="Engine, as in fleet.yml. Default: the local one.")
    ] = None,
    tls: Annotated[Path | None, typer.Option("--tls", metavar="DIR", help="Certificates for that engine.")] = None,
    image: Annotated[
        str, typer.Option("--image", metavar="IMAGE", help="Image for helpers, as in rollout.snapshot.image.")
    ] = "",
) -> None:
    """Remove what a stopped plane has left on its Docker engine, and retire its host. Services keep running."""
    _require_local(call)
    with stopped_installation(call.settings, endpoint, str(tls.absolute()) if tls else "", image) as installation:
        found, host = installation.leftovers.find(snapshots or ()), installation.shared_host()
        removable = [each for each in found if not each.kept_because]
        body: dict[str, Any] = {"items": [_item(each) for each in found], "host": host or None, "confirmed": False}
        if not call.as_json:
            _show(call, found, host)
        if (removable or host) and not (yes or _is_confirmed(call)):
            call.answer(body, "nothing was removed; to confirm without a question, add --yes")
            raise typer.Exit(1)
        if host:  # first, since the other planes page once this one has been silent for a minute
            call.progress(_retired(host, installation.retire()))
        failures = _remove(call, removable)
    summary = f"removed {counted(len(removable) - len(failures), 'item')}; {len(found) - len(removable)} kept"
    call.answer(body | {"confirmed": True, "failures": failures}, summary)
    if failures:
        raise typer.Exit(1)


def _require_local(call: Call) -> None:
    if call.names_a_plane:
        hint = "run it on the plane's host, without --url and FLEET_URL"
        raise Misconfigured("this command opens the store directly and cannot use a plane's URL", hint=hint)


def _item(leftover: Leftover) -> dict[str, str | None]:
    return {
        "kind": leftover.kind,
        "name": leftover.name,
        "detail": leftover.detail or None,
        "kept_because": leftover.kept_because or None,
    }


def _show(call: Call, found: Sequence[Leftover], host: str) -> None:
    removed = [_words(each) for each in found if not each.kept_because]
    removed += [f"host {host}, from the shared store"] if host else []
    kept = [f"{_words(each)}: {each.kept_because}" for each in found if each.kept_because]
    for title, lines in (("To remove:", removed), ("To keep:", kept)):
        if lines:
            call.screen.line(title)
        for line in lines:
            call.screen.line(line, indent=2)
    if any(each.kept_because and each.kind == "snapshot" for each in found):
        call.screen.line("To remove a kept snapshot too, add --remove-snapshot ID.")
    call.screen.flush()


def _words(leftover: Leftover) -> str:
    return f"{leftover.kind} {leftover.name}" + (f" ({leftover.detail})" if leftover.detail else "")


def _is_confirmed(call: Call) -> bool:
    return not call.as_json and sys.stdin.isatty() and typer.confirm("Remove them?")


def _remove(call: Call, leftovers: Sequence[Leftover]) -> list[str]:
    """Return the failures. One failure does not keep the rest on the engine."""
    failures = []
    for each in leftovers:
        try:
            each.remove()
        except FleetError as error:
            failures.append(f"cannot remove the {each.kind} {each.name}: {error.message}")
            call.progress(failures[-1], tone="bad")
    return failures


def _retired(host: str, services: Sequence[str]) -> str:
    return f"retired the host {host}" + (f"; no longer managed: {', '.join(services)}" if services else "")


@unconnected
def retire(call: Call, host: Annotated[str, typer.Argument(metavar="HOST", help="The host's FLEET_HOST.")]) -> None:
    """Make a shared store forget a host whose plane is gone, and the containers that it discovered."""
    _require_local(call)
    services = retire_host(call.settings, host)
    call.answer({"host": host, "services": services}, _retired(host, services))
