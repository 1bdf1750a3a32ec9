"""`events send` posts an alert through the same route as a monitoring system, and `events dismiss` ends alerts."""

import sys
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from fleetwarden.cli.client import quoted
from fleetwarden.cli.context import Call, connected
lazy from fleetwarden.app.storage.data_dir import system_clock
lazy from fleetwarden.domain.identifiers import rfc3339

BYTES_MAX: Final = 64 * 1024 * 1024
SHAPES: Final = ("alertmanager", "uptime-kuma", "grafana", "portainer", "generic")


def add_commands(group: typer.Typer) -> None:
    """Add the commands to the group of events."""
    group.command("send", help="Send an alert from a file, or build one from the options.")(connected(send))
    group.command("dismiss", help="End a service's alerts that their sender will not resolve.")(connected(dismiss))


def dismiss(
    call: Call,
    service: Annotated[str, typer.Argument(metavar="SERVICE", help="Service name.")],
    reason: Annotated[str, typer.Option("--reason", "-m", metavar="TEXT", help="Reason, for the audit log.")] = "",
) -> None:
    """End the open alerts of a service."""
    body = call.plane().post(f"/services/{quoted(service)}/alerts/dismiss", {"reason": reason})
    call.answer(body, f"Dismissed {', '.join(body['alerts'])}. An alert fires again if its sender repeats it.")


def send(
    call: Call,
    file: Annotated[str | None, typer.Argument(metavar="FILE", help="Webhook payload; - for standard input.")] = None,
    source: Annotated[str | None, typer.Option("--source", metavar="NAME", help="Post to /events/NAME.")] = None,
    shape: Annotated[str, typer.Option("--shape", metavar="KIND", help=f"Payload format: {', '.join(SHAPES)}.")] = (
        "alertmanager"
    ),
    service: Annotated[str, typer.Option("--service", metavar="NAME", help="Service name.")] = "",
    name: Annotated[str, typer.Option("--name", metavar="TEXT", help="Alert name.")] = "ServiceDown",
    severity: Annotated[str, typer.Option("--severity", metavar="WORD", help="Alert severity.")] = "critical",
    resolved: Annotated[bool, typer.Option("--resolved", help="Mark the alert resolved.")] = False,
    summary: Annotated[str, typer.Option("--summary", metavar="TEXT", help="Alert summary.")] = "",
    label: Annotated[list[str] | None, typer.Option("--label", metavar="K=V", help="Alert label. Repeatable.")] = None,
) -> None:
    """Post the payload and print the stored events."""
    if file is not None:
        body: dict[str, Any] | bytes = _read(file)
    else:
        if not service:
            raise typer.BadParameter("give a FILE, or --service NAME to build an alert")
        made = {"service": service, "name": name, "severity": severity, "summary": summary or f"{name} of {service}"}
        body = _made(shape, made, _labels(label or []), resolved=resolved)
    answered = call.plane().post(f"/events/{source}" if source else "/events", body)
    call.answer(answered, f"stored: {answered['accepted']} new, {answered['duplicates']} duplicate")
    if call.as_json:
        return
    for event in answered["events"]:
        about = event["service"] or f"{event['subject']} (no service)"
        work = f", step {event['work_id']}" if event["work_id"] else ", duplicate"
        call.screen.line(f"  {event['event_id']}  {event['severity']}  {about}{work}", indent=4)


def _read(file: str) -> bytes:
    try:
        read = sys.stdin.buffer.read(BYTES_MAX + 1) if file == "-" else Path(file).read_bytes()
    except OSError as error:
        raise typer.BadParameter(f"{file} cannot be read: {error.strerror}") from error
    if len(read) > BYTES_MAX:
        raise typer.BadParameter(f"{file} has more than {BYTES_MAX:,} bytes")
    return read


def _labels(given: list[str]) -> dict[str, str]:
    found = {}
    for pair in given:
        key, equals, value = pair.partition("=")
        if not key or not equals:
            raise typer.BadParameter(f"--label {pair!r} is not K=V")
        found[key] = value
    return found


def _made(shape: str, fields: dict[str, str], labels: dict[str, str], *, resolved: bool) -> dict[str, Any]:
    """Build a payload in the given sender's format, timestamped now."""
    if shape not in SHAPES:
        raise typer.BadParameter(f"--shape {shape!r} is not one of {', '.join(SHAPES)}")
    now = rfc3339(system_clock().now()) or ""
    labels = {"alertname": fields["name"], "service": fields["service"], "severity": fields["severity"], **labels}
    if shape == "uptime-kuma":
        beat = {"status": 1 if resolved else 0, "time": now[:23].replace("T", " "), "msg": fields["summary"]}
        return {"heartbeat": beat, "monitor": {"name": fields["service"]}, "msg": fields["summary"]}
    if shape == "generic":
        status = "up" if resolved else "down"
        return {"subject": fields["service"], "status": status, "timestamp": now, "labels": labels, **_some(fields)}
    status = "resolved" if resolved else "firing"
    alert = {
        "status": status,
        "labels": labels,
        "annotations": {"summary": fields["summary"]},
        "startsAt": now,
        "endsAt": now if resolved else "0001-01-01T00:00:00Z",
    }
    group = {"version": "4", "status": status, "receiver": "fleetwarden", "groupKey": "{}:{}", "alerts": [alert]}
    if shape == "grafana":
        return {**group, "version": "1", "orgId": 1, "state": "ok" if resolved else "alerting"}
    return {**group, "receiver": "portainer"} if shape == "portainer" else group


def _some(fields: dict[str, str]) -> dict[str, str]:
    return {key: fields[key] for key in ("severity", "summary")}
