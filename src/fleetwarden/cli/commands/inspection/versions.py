"""`versions` and `logs`: a service's version history and recent output."""

import json
from typing import Annotated

import typer

from fleetwarden.cli.client import quoted
from fleetwarden.cli.context import Call, connected
from fleetwarden.domain.errors import NotFound
lazy from fleetwarden.cli.render.captures import show_output, show_versions


@connected
def versions(call: Call, service: Annotated[str, typer.Argument(metavar="SERVICE", help="Service name.")]) -> None:
    """Show a service's declared and running versions, and what each release has changed."""
    answered = call.plane().ask("GET", f"/services/{quoted(service)}/versions")
    releases = call.plane().get(f"/services/{quoted(service)}/releases")
    body = {**answered.body, "synced_by": releases["synced_by"], "releases": releases["items"]}
    if call.as_json:
        call.show_json(body)
    else:
        show_versions(call.screen, body, answered.at)


@connected
def logs(
    call: Call,
    service: Annotated[str, typer.Argument(metavar="SERVICE", help="Service name.")],
    replica: Annotated[
        str | None, typer.Option("--replica", metavar="ID", help="Only this replica, such as 0.")
    ] = None,
    lines: Annotated[
        int, typer.Option("--lines", "--tail", "-n", metavar="N", min=1, max=100, help="Maximum lines per replica.")
    ] = 100,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Print new lines until Ctrl-C.")] = False,
) -> None:
    """Show each replica's recent output, with secrets redacted.

    The service must run on the host of the queried plane.
    """
    answered = call.plane().ask("GET", f"/services/{quoted(service)}/logs")
    body = dict(answered.body)
    there = [str(instance["id"]) for instance in body["instances"]]
    if replica is not None and replica.removeprefix("#") not in there:
        raise NotFound(
            f"{service} has no replica {replica}",
            hint=f"replicas: {', '.join(there)}" if there else "it has no replicas",
        )
    if follow:
        _follow(call, service, replica and replica.removeprefix("#"), lines)
    wanted = there if replica is None else [replica.removeprefix("#")]
    body["instances"] = [
        {**instance, "lines": instance["lines"][-lines:], "cut": instance["cut"] or len(instance["lines"]) > lines}
        for instance in body["instances"]
        if str(instance["id"]) in wanted
    ]
    if call.as_json:
        call.show_json(body)
    else:
        show_output(call.screen, body, answered.at)


def _follow(call: Call, service: str, replica: str | None, first: int) -> None:
    """Poll the log tails and print what is new. A burst that is longer than a tail is marked as a gap."""
    tails: dict[str, list[str]] = {}

    def poll() -> None:
        for instance in call.plane().get(f"/services/{quoted(service)}/logs")["instances"]:
            name, tail = str(instance["id"]), instance["lines"]
            if not tail or replica not in (None, name):
                continue
            new = _new_lines(tails[name], tail, cut=instance["cut"]) if name in tails else tail[-first:]
            tails[name] = tail
            for line in new:
                if call.as_json:
                    call.screen.raw(json.dumps({"replica": name, "line": line}, ensure_ascii=False))
                else:
                    call.screen.line(f"#{name}  {line}")

    call.repeat(poll, 0.5)


def _new_lines(old: list[str], tail: list[str], *, cut: bool) -> list[str]:
    """The lines after the longest overlap. The last old line may have been incomplete."""
    for size in range(min(len(old), len(tail)), 0, -1):
        if old[-size:-1] == tail[: size - 1] and tail[size - 1].startswith(old[-1]):
            return tail[size if tail[size - 1] == old[-1] else size - 1 :]
    return ["… (lines were skipped)", *tail] if cut else tail
