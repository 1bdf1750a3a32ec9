"""`snapshots`: the stored copies of a service's data."""

from __future__ import annotations

from typing import Annotated
from urllib.parse import quote

import typer

from fleetwarden.cli.commands.changes.action import SHORT, submit
from fleetwarden.cli.commands.changes.service import REASON, Reason, Wait
from fleetwarden.cli.commands.inspection.status import ServiceArgument
from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import group
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.images import with_image_id
from fleetwarden.presentation.snapshots import size_of, state_of, taken_before, time_of

__all__ = ["snapshots"]

snapshots = group("snapshots", "list", "List, restore or remove the copies of a service's data.")
SnapshotArgument = Annotated[str, typer.Argument(metavar="ID", help="The snapshot, from the list.")]


def _path(service: str) -> str:
    return f"/services/{quote(service, safe='')}/snapshots"


@snapshots.command("list")
@connected
def list_snapshots(call: Call, service: ServiceArgument) -> None:
    """List a service's snapshots, the latest first."""
    body = call.plane().ask("GET", _path(service)).body
    if call.as_json:
        call.show_json(body)
    elif not body["items"]:
        call.screen.line(f"{service} has no snapshots. Each deploy makes one if rollout.snapshot is set.")
    else:
        from fleetwarden.domain.rollouts.names import short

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
            for each in body["items"]
        ]
        call.screen.table(("ID", "TAKEN", "WHEN", "VERSION", "SIZE", "STATE"), rows)
        if any(each.get("unique_writes") for each in body["items"]):
            call.screen.line(
                f"A copy with such writes is kept until you run: fleetwarden snapshots remove {service} ID"
            )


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
