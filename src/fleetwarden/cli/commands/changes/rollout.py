"""`rollout`: follow and steer a service's deploy, rollback or rolling restart."""

import json
from collections.abc import Mapping
from functools import partial
from typing import Annotated, Any

import typer

from fleetwarden.cli.client import quoted
from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import Duration
from fleetwarden.wording.times import shown
lazy from fleetwarden.app.storage.data_dir import system_clock
lazy from fleetwarden.domain.releases.names import short
lazy from fleetwarden.wording.help_entries import help_commands

rollout = typer.Typer(
    name="rollout", help="Follow, pause, promote or abort a rollout.", no_args_is_help=True, rich_markup_mode=None
)

POLL_S = 1.0
Service = Annotated[str, typer.Argument(metavar="SERVICE", help="Service name.")]
Reason = Annotated[str, typer.Option("--reason", "-m", metavar="TEXT", help="Reason, for the audit log.")]


@rollout.command("status")
@connected
def status(
    call: Call,
    service: Service,
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Follow it to its end. Exits 1 if it fails.")] = False,
    timeout: Annotated[
        float | None, typer.Option("--timeout", parser=Duration, help="With --watch, exit 1 after this long.")
    ] = None,
) -> None:
    """Show the latest rollout and the replicas of each revision."""
    if timeout is not None and not watch:
        raise typer.BadParameter("it needs --watch", param_hint="--timeout")
    path, clock = f"/services/{quoted(service)}/rollout", system_clock()
    began, last = clock.monotonic(), ""
    if not watch:
        body = call.plane().get(path)
        return call.show_json(body) if call.as_json else _show(call, body)

    def poll() -> None:
        nonlocal last
        if timeout is not None and last and clock.monotonic() - began > timeout:
            call.progress(f"the rollout of {service} has not ended after {timeout:g} s", tone="warn")
            raise typer.Exit(1)
        body = call.plane().get(path)
        if last != (last := json.dumps(body) if call.as_json else call.words(_line(body))):
            (call.screen.raw if call.as_json else partial(call.screen.line, indent=2))(last)
        if body["done"]:
            raise typer.Exit(1 if body["state"] == "failed" else 0)

    return call.repeat(poll, POLL_S)


def _line(body: Mapping[str, Any]) -> str:
    version = f" {body['version']}" if body["version"] else ""
    progress = f", {body['updated']} of {body['total']} updated" if body["total"] else ""
    until = f" (until {shown(body['until'], None)})" if body["until"] else ""
    return f"{body['service']}{version}: {body['state']}{progress}: {body['message']}{until}"


def _show(call: Call, body: Mapping[str, Any]) -> None:
    version = body["exact_version"] or body["version"] or ""
    pinned = "@" in version  # a tag may have moved since it got its name
    names = call.versions(body["service"]).get("version_names", {}) if pinned else {}
    line = _line({**body, "version": version})
    call.screen.line(call.words(short(line, names)), indent=2, tone="bad" if body["state"] == "failed" else "")
    rows = [
        (each["version"] or "-", (each["definition"] or "-")[-8:], f"{each['ready']}/{each['replicas']}")
        for each in body["revisions"]
    ]
    if rows:
        call.screen.table(("VERSION", "DEFINITION", "READY"), rows)
    for command in body["commands"]:
        call.screen.line(call.command(f"rollout {command} {body['service']}"))
    if commands := help_commands(body["message"]):
        call.screen.line(f"Help: {commands}", indent=2)


def _send(call: Call, service: str, command: str, **body: object) -> None:
    answer = call.plane().post(f"/services/{quoted(service)}/rollout/{command}", body)
    call.answer(answer, f"{answer['message']}.")


@rollout.command("pause")
@connected
def pause(call: Call, service: Service, reason: Reason = "") -> None:
    """Replace no further replica until the rollout is resumed."""
    _send(call, service, "pause", reason=reason)


@rollout.command("resume")
@connected
def resume(call: Call, service: Service, reason: Reason = "") -> None:
    """Continue a rollout that an operator paused."""
    _send(call, service, "resume", reason=reason)


@rollout.command("promote")
@connected
def promote(
    call: Call,
    service: Service,
    full: Annotated[bool, typer.Option("--full", help="Skip all later pauses too.")] = False,
    reason: Reason = "",
) -> None:
    """End the pause after a step."""
    _send(call, service, "promote", reason=reason, full=full)


@rollout.command("abort")
@connected
def abort(call: Call, service: Service, reason: Reason = "") -> None:
    """Halt the rollout. A release counts as failed, so its rollback is proposed."""
    _send(call, service, "abort", reason=reason)


@rollout.command("accept")
@connected
def accept(call: Call, service: Service, reason: Reason = "") -> None:
    """Accept the data as it is: end a stalled restore or abort, or close the incident of a partial rollback."""
    _send(call, service, "accept", reason=reason)
