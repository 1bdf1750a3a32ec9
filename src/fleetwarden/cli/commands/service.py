"""`restart`, `start`, `stop`, `scale`, `deploy` and `rollback`: short forms of `action propose`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated

import typer

from fleetwarden.cli.commands.action import SHORT, submit
from fleetwarden.cli.commands.status import ServiceArgument
from fleetwarden.cli.context import Call, connected

__all__ = ["deploy", "restart", "rollback", "scale", "start", "stop"]

REASON = "requested from the command line"
Reason = Annotated[str, typer.Option("--reason", "-m", metavar="TEXT", help="Reason, for the audit log.")]
Wait = Annotated[bool, typer.Option("--wait", help="Wait for approval and outcome; exit 1 unless it succeeds.")]


def _propose(call: Call, verb: str, service: str, reason: str, wait: bool, **params: object) -> None:
    given = {name: value for name, value in params.items() if value is not None}
    submit(call, {"kind": SHORT[verb], "target": service, "params": given, "reason": reason}, wait=wait)


def _without_parameters(verb: str, summary: str) -> Callable[..., None]:
    def command(call: Call, service: ServiceArgument, reason: Reason = REASON, wait: Wait = False) -> None:
        _propose(call, verb, service, reason, wait)

    command.__doc__ = summary
    return connected(command)


restart = _without_parameters("restart", "Restart a service, one replica at a time.")
start = _without_parameters("start", "Start a stopped service.")
stop = _without_parameters("stop", "Stop a service. It stays stopped until it is started.")


@connected
def scale(
    call: Call,
    service: ServiceArgument,
    replicas: Annotated[int, typer.Argument(metavar="REPLICAS", min=0, help="Replica count.")],
    reason: Reason = REASON,
    wait: Wait = False,
) -> None:
    """Set a service's replica count. It applies until `override clear`."""
    _propose(call, "scale", service, reason, wait, replicas=replicas)


@connected
def deploy(
    call: Call,
    service: ServiceArgument,
    version: Annotated[str, typer.Argument(metavar="VERSION", help="Version or image.")],
    reason: Reason = REASON,
    wait: Wait = False,
) -> None:
    """Deploy a version of a service.

    If fleet.yml declares a version, change it there: no other one can be deployed.
    """
    _propose(call, "deploy", service, reason, wait, version=version)


@connected
def rollback(
    call: Call,
    service: ServiceArgument,
    version: Annotated[str | None, typer.Argument(metavar="[VERSION]", help="Default: the last verified one.")] = None,
    reason: Reason = REASON,
    wait: Wait = False,
) -> None:
    """Roll a service back to an earlier version."""
    _propose(call, "rollback", service, reason, wait, version=version)
