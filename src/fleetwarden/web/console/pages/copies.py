"""A stored copy of a service's data: its facts, its files and its download."""

import posixpath
from collections.abc import Mapping
from typing import Any

from fastapi.responses import StreamingResponse

from fleetwarden.app.auth.identity import Role
from fleetwarden.app.responses import core
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import NotFound
from fleetwarden.web.console.components import Button, preview_button
from fleetwarden.web.console.frame import attachment
from fleetwarden.web.console.pages.heading import heading, may_act
from fleetwarden.web.console.visit import Values, Visit

Item = Mapping[str, Any]


def page_of(name: str, snapshot: Item) -> str:
    return f"/services/{name}/snapshots/{snapshot['id']}"


def download_button(visit: Visit, name: str, snapshot: Item) -> list[Button]:
    """Return the button that downloads a complete copy, or an empty list.

    Only an administrator may read a copy, since it contains the service's secrets too.
    """
    if not (snapshot["complete"] and visit.caller.may(Role.ADMIN)):
        return []
    return [Button(label="Download", page=f"{page_of(name, snapshot)}/download", opens="download", icon="download")]


def restore_button(visit: Visit, service: core.Service, snapshot: Item) -> list[Button]:
    if not (snapshot["complete"] and snapshot["occasion"] != "files" and may_act(visit, service)):
        return []
    params = {"version": snapshot["version"], "definition": snapshot["definition"], "snapshot": snapshot["id"]}
    return [preview_button("Restore", Kind.ROLLBACK, service["name"], params, icon="undo-2")]


def copy(visit: Visit) -> Values:
    """Return the values for the page of one stored copy.

    The files are listed only if the query has a `path`, since the journal records each listing.
    """
    values, name, snapshots = heading(visit), visit.query["name"], visit.plane.components.snapshots
    found = next(
        (each for each in snapshots.list(visit.caller, name)["items"] if each["id"] == visit.query["id"]), None
    )
    if found is None:
        raise NotFound(f"{name} has no such copy: it may have been removed")
    visit.learn_names([name])
    buttons = [*download_button(visit, name, found), *restore_button(visit, values["service"], found)]
    if may_act(visit, values["service"]):
        loss = " It may hold writes that exist nowhere else." if found["unique_writes"] else ""
        fields = {"target": name, "remove": found["id"], "back": f"/services/{name}"}
        confirm = f"This deletes the copy for good.{loss}"
        buttons.append(Button(label="Remove", form="/page/snapshot", fields=fields, style="danger", confirm=confirm))
    path = visit.query.get("path", "")
    return values | {
        "copy": found,
        "buttons": buttons,
        "may_read": bool(download_button(visit, name, found)),
        "path": path,
        "parent": "" if path in (*found["paths"], "/") else posixpath.dirname(path),
        "files": snapshots.files(visit.caller, name, found["id"], path) if path else None,
    }


def download(visit: Visit) -> StreamingResponse:
    name, snapshot = visit.query["name"], visit.query["id"]
    archive = visit.plane.components.snapshots.export(visit.caller, name, snapshot, visit.query.get("path") or "/")
    return StreamingResponse(archive, media_type="application/x-tar", headers=attachment(f"{name}-{snapshot}.tar"))
