"""`restart`, `start`, `stop`, `scale`, `deploy` and `rollback`: short forms of `action propose`."""

import math
import re
from typing import Annotated

import typer

from fleetwarden.cli.commands.changes.action import SHORT, submit
from fleetwarden.cli.commands.inspection.status import ServiceArgument
from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import Duration
from fleetwarden.domain.errors import Misconfigured
lazy from fleetwarden.domain.releases.names import version_named

REASON = "requested from the command line"
Reason = Annotated[str, typer.Option("--reason", "-m", metavar="TEXT", help="Reason, for the audit log.")]
Wait = Annotated[bool, typer.Option("--wait", help="Wait for approval and outcome; exit 1 unless it succeeds.")]
BreakGlass = Annotated[
    bool, typer.Option("--break-glass", help="Pass freezes, windows and rate limits (admin only; notifies).")
]


def _propose(call: Call, verb: str, service: str, reason: str, wait: bool, break_glass: bool, **params: object) -> None:
    given = {name: value for name, value in params.items() if value is not None}
    name = str(given.get("version"))
    names_build = name.endswith(")")  # as in "latest (as of 2026-03-01)"
    if names_build or re.fullmatch(r"v?\d+\.[^:/]*", name) or (verb == "rollback" and ":" in name and "/" not in name):
        found = call.versions(service)
        restorable = [each["version"] for each in found.get("known", ()) if verb == "rollback"]
        given["version"] = version_named(name, found.get("version_names", {}), restorable)
    body = {"kind": SHORT[verb], "target": service, "params": given, "reason": reason}
    submit(call, {**body, "break_glass": True} if break_glass else body, wait=wait)


@connected
def restart(
    call: Call, service: ServiceArgument, reason: Reason = REASON, wait: Wait = False, break_glass: BreakGlass = False
) -> None:
    """Restart a service, one replica at a time."""
    _propose(call, "restart", service, reason, wait, break_glass)


@connected
def start(
    call: Call,
    service: ServiceArgument,
    reason: Reason = REASON,
    wait: Wait = False,
    break_glass: BreakGlass = False,
    as_before: Annotated[
        bool, typer.Option("--as-before", help="Start it as it last ran, without an edited definition or count.")
    ] = False,
) -> None:
    """Start a stopped service."""
    _propose(call, "start", service, reason, wait, break_glass, as_before=as_before or None)


@connected
def stop(
    call: Call, service: ServiceArgument, reason: Reason = REASON, wait: Wait = False, break_glass: BreakGlass = False
) -> None:
    """Stop a service. It stays stopped until it is started."""
    _propose(call, "stop", service, reason, wait, break_glass)


@connected
def scale(
    call: Call,
    service: ServiceArgument,
    replicas: Annotated[int, typer.Argument(metavar="REPLICAS", min=0, help="Replica count.")],
    for_s: Annotated[
        float | None,
        typer.Option("--for", metavar="SPAN", parser=Duration, help="Undo the scale after this time, such as 1h."),
    ] = None,
    reason: Reason = REASON,
    wait: Wait = False,
    break_glass: BreakGlass = False,
) -> None:
    """Set a service's replica count. It applies until `override clear`, or for the time of `--for`."""
    _propose(call, "scale", service, reason, wait, break_glass, replicas=replicas, for_s=for_s and math.ceil(for_s))


@connected
def deploy(
    call: Call,
    service: ServiceArgument,
    version: Annotated[str, typer.Argument(metavar="VERSION", help="Version or image.")],
    reason: Reason = REASON,
    wait: Wait = False,
    break_glass: BreakGlass = False,
) -> None:
    """Deploy a version of a service.

    If fleet.yml declares a version, change it there: no other one can be deployed.
    """
    _propose(call, "deploy", service, reason, wait, break_glass, version=version)


@connected
def rollback(
    call: Call,
    service: ServiceArgument,
    version: Annotated[str | None, typer.Argument(metavar="[VERSION]", help="Default: the stable one.")] = None,
    with_data: Annotated[
        bool | None,
        typer.Option(
            "--with-data/--keep-data",
            help="Restore the snapshot from before the update, or keep the data. "
            "Default: restore if the release is failing and has not passed its watch.",
            show_default=False,
        ),
    ] = None,
    no_copy: Annotated[bool, typer.Option("--no-copy", help="Keep the data, and do not copy it first.")] = False,
    reason: Reason = REASON,
    wait: Wait = False,
    break_glass: BreakGlass = False,
) -> None:
    """Roll a service back to an earlier version."""
    if no_copy and with_data:
        raise Misconfigured("--no-copy keeps the data, so it contradicts --with-data", hint="leave one of them out")
    data = "restore" if with_data else "keep" if no_copy or with_data is not None else None
    copy = False if no_copy else None
    _propose(call, "rollback", service, reason, wait, break_glass, version=version, data=data, copy=copy)
