"""`snapshots`: the stored copies of a service's data."""

import sys
from threading import Event
from typing import Annotated, Any
from urllib.parse import quote

import typer

from fleetwarden.cli.commands.changes.action import SHORT, submit
from fleetwarden.cli.commands.changes.service import REASON, Reason, Wait
from fleetwarden.cli.commands.inspection.status import ServiceArgument
from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import group
from fleetwarden.domain.errors import FleetError, Misconfigured, NotFound
from fleetwarden.domain.images import with_image_id
from fleetwarden.wording.snapshots import (
    in_units,
    left_out_of,
    next_update_of,
    size_of,
    state_of,
    taken_before,
    time_of,
)
lazy from fleetwarden.app.storage.data_dir import system_clock
lazy from fleetwarden.domain.releases.names import short

snapshots = group("snapshots", "list", "List, take, read, restore or remove the copies of a service's data.")
SnapshotArgument = Annotated[str, typer.Argument(metavar="ID", help="The snapshot, from the list.")]
PathArgument = Annotated[str, typer.Argument(metavar="[PATH]", help="A path as the service sees it. Default: all.")]
PROGRESS_S = 5.0


def _path(service: str) -> str:
    return f"/services/{quote(service, safe='')}/snapshots"


@snapshots.command("list")
@connected
def list_snapshots(call: Call, service: ServiceArgument) -> None:
    """List a service's snapshots, the latest first, and what its next update would copy."""
    body = call.plane().ask("GET", _path(service)).body
    if call.as_json:
        call.show_json(body)
        return
    if body["items"]:
        _show_copies(call, service, body["items"])
    else:
        call.screen.line(f"{service} has no snapshots.")
    if (protection := body["next_update"]) is None:
        return
    call.screen.line("At its next update:")
    for line in next_update_of(protection):
        call.screen.line(line, indent=2)
    if any(each["asks"] for each in protection["places"]):
        call.screen.line(
            f"To update it without those copies from now on: {call.command(f'snapshots accept {service}')}"
        )


def _show_copies(call: Call, service: str, copies: list[dict[str, Any]]) -> None:
    names = call.versions(service).get("version_names", {})
    rows = [
        (
            each["id"],
            time_of(each),
            taken_before(each),
            short(with_image_id(each["version"], each["definition"]), names),
            size_of(each),
            state_of(each),
        )
        for each in copies
    ]
    call.screen.table(("ID", "TAKEN", "WHEN", "VERSION", "SIZE", "STATE"), rows)
    for line in dict.fromkeys(line for each in copies for line in left_out_of(each)):
        call.screen.line(line)
    if any(each.get("unique_writes") for each in copies):
        call.screen.line(f"A copy with such writes is kept until you run: fleetwarden snapshots remove {service} ID")


@snapshots.command("accept")
@connected
def accept(
    call: Call,
    services: Annotated[list[str] | None, typer.Argument(metavar="SERVICE...", help="The services.")] = None,
    *,
    every: Annotated[bool, typer.Option("--all", help="Every service whose next update would ask.")] = False,
    undo: Annotated[bool, typer.Option("--undo", help="Make the updates of these services ask again.")] = False,
) -> None:
    """Let a service's updates always go ahead, although some of its data gets no copy. Only a new place asks again."""
    if bool(services) == every or (every and undo):
        hint = f"{call.command('status')} shows the services whose updates would ask"
        raise Misconfigured("name the services, or else give --all without --undo", hint=hint)
    plane = call.plane()
    asked = {each["service"]: each["places"] for each in plane.get("/unprotected")["items"]} if every else {}
    results = []
    for name in services or asked:
        path = f"/services/{quote(name, safe='')}/unprotected"
        results.append(plane.delete(path) if undo else plane.post(path, {"places": asked[name]} if every else {}))
    if call.as_json:
        call.show_json({"items": results})
        return
    for result in results or [{"message": "No update asks about data without a copy"}]:
        call.screen.line(f"{result['message']}.")


@snapshots.command("take")
@connected
def take(call: Call, service: ServiceArgument) -> None:
    """Copy a service's data now, without stopping it. The copy is kept until you remove it."""
    clock = system_clock()
    plane, began = call.plane(), clock.monotonic()
    snapshot, reported_s = plane.ask("POST", _path(service)).body["id"], 0.0
    while True:
        found = next((each for each in plane.get(_path(service))["items"] if each["id"] == snapshot), None)
        if found is None:
            raise NotFound(f"the snapshot {snapshot} was removed before it was complete")
        if found["complete"]:
            break
        if found["failure"]:
            plane.delete(f"{_path(service)}/{snapshot}")
            raise FleetError(f"no snapshot was taken: {found['failure']}")
        if (elapsed_s := clock.monotonic() - began) >= reported_s + PROGRESS_S:
            call.progress(f"still copying after {elapsed_s:.0f} s")
            reported_s = elapsed_s
        clock.wait(Event(), 0.5)
    if call.as_json:
        call.show_json(found)
        return
    call.screen.line(f"The snapshot {snapshot} of {service} is complete, and takes {size_of(found)}.")
    for line in left_out_of(found):
        call.screen.line(line)


@snapshots.command("files")
@connected
def files(call: Call, service: ServiceArgument, snapshot: SnapshotArgument, path: PathArgument = "/") -> None:
    """List a folder of a snapshot (admin only)."""
    body = call.plane().get(f"{_path(service)}/{quote(snapshot, safe='')}/files", {"path": path})
    if call.as_json:
        call.show_json(body)
        return
    rows = [
        (
            each["path"] + "/" * (each["kind"] == "folder"),
            in_units(each["size_bytes"]) if each["kind"] == "file" else each["kind"],
            f"{each['modified_at'][:19]}Z",
        )
        for each in body["items"]
    ]
    call.screen.table(("PATH", "SIZE", "MODIFIED"), rows)
    if body["total"] > len(rows):
        call.screen.line(f"These are the first {len(rows):,} of {body['total']:,} entries.")


@snapshots.command("export")
@connected
def export(call: Call, service: ServiceArgument, snapshot: SnapshotArgument, path: PathArgument = "/") -> None:
    """Write a snapshot, or a file or folder of it, to standard output as a tar archive (admin only)."""
    if sys.stdout.isatty() or call.as_json:
        hint = "add > copy.tar or | tar x, and with docker compose exec, the option -T"
        raise Misconfigured("the output is a tar archive, which is neither JSON nor fit for a terminal", hint=hint)
    clock = system_clock()
    size, reported_at = 0, clock.monotonic()
    for chunk in call.plane().download(f"{_path(service)}/{quote(snapshot, safe='')}/archive", {"path": path}):
        size += sys.stdout.buffer.write(chunk)
        if clock.monotonic() >= reported_at + PROGRESS_S:
            print(f"exported {in_units(size)}", file=sys.stderr)
            reported_at = clock.monotonic()


@snapshots.command("restore")
@connected
def restore(
    call: Call, service: ServiceArgument, snapshot: SnapshotArgument, reason: Reason = REASON, wait: Wait = False
) -> None:
    """Roll a service back to a snapshot and its version. The present data is kept as another snapshot."""
    stored = call.plane().ask("GET", _path(service)).body["items"]
    if (found := next((each for each in stored if each["id"] == snapshot), None)) is None:
        raise NotFound(f"{service} has no snapshot {snapshot!r}", hint=f"fleetwarden snapshots list {service}")
    params = {key: found[key] for key in ("version", "definition") if found[key]} | {"snapshot": snapshot}
    reason = f"{reason}; the writes since {found['at']} are set aside"
    submit(call, {"kind": SHORT["rollback"], "target": service, "params": params, "reason": reason}, wait=wait)


@snapshots.command("remove")
@connected
def remove(call: Call, service: ServiceArgument, snapshot: SnapshotArgument) -> None:
    """Delete a snapshot for good."""
    body = call.plane().ask("DELETE", f"{_path(service)}/{quote(snapshot, safe='')}").body
    if call.as_json:
        call.show_json(body)
    else:
        call.screen.line(f"The snapshot {snapshot} of {service} is removed.")
