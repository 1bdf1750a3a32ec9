"""Routes for the stored copies of a service's data."""

from typing import Annotated, Any

from fastapi import APIRouter, Depends, Query, Request
from fastapi.responses import StreamingResponse
from pydantic import Field
from starlette.responses import Response

from fleetwarden.app.responses import snapshots, updates
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.fields import TEXT_PATTERN, Name
from fleetwarden.web.api.queries import known_query, no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["fleet"])
TAR = "application/x-tar"
_NOT_SERVED: dict[int | str, dict[str, Any]] = {409: {"description": "This plane keeps no snapshots of the service."}}
_Path = Annotated[str, Query(max_length=4096, pattern=TEXT_PATTERN, description="A path as the service sees it.")]


@router.get(
    "/services/{name}/snapshots",
    response_model=snapshots.Snapshots,
    responses=_NOT_SERVED,
    dependencies=[Depends(no_query)],
)
def list_snapshots(caller: AnyCaller, plane: Plane, name: Name) -> Response:
    """The copies of a service's data, newest first, and what its next update would copy.

    To restore a copy, propose a rollback with the parameter `snapshot`. 409: `not_served`. Role: viewer.
    """
    return answer(plane.components.snapshots.list(caller, name))


@router.delete("/services/{name}/snapshots/{id}", response_model=snapshots.Snapshots, dependencies=[Depends(no_query)])
def remove_snapshot(caller: AnyCaller, plane: Plane, name: Name, id: Name) -> Response:  # noqa: A002 - path parameter
    """Delete a copy, and list the others. 409: `not_served`, `target_busy`.

    Role: operator.
    """
    return answer(plane.components.snapshots.remove(caller, name, id))


@router.post("/services/{name}/snapshots", response_model=snapshots.TakenSnapshot, dependencies=[Depends(no_query)])
def take_snapshot(caller: AnyCaller, plane: Plane, name: Name) -> Response:
    """Begin a copy, without stopping the service. The list shows when it is `complete`, or its `failure`.

    409: `not_served`, `target_busy`. Role: operator.
    """
    return answer(plane.components.snapshots.take(caller, name))


@router.get("/services/{name}/snapshots/{id}/files", response_model=snapshots.SnapshotFiles, responses=_NOT_SERVED)
def list_snapshot_files(
    request: Request,
    caller: AnyCaller,
    plane: Plane,
    name: Name,
    id: Name,  # noqa: A002 - path parameter
    path: _Path = "/",
) -> Response:
    """List a folder of a copy. The journal records this. 409: `not_served`.

    Role: admin.
    """
    known_query(request, ("path",))
    return answer(plane.components.snapshots.files(caller, name, id, path))


@router.get(
    "/services/{name}/snapshots/{id}/archive",
    response_class=Response,
    responses={200: {"content": {TAR: {}}}, **_NOT_SERVED},
)
def export_snapshot(
    request: Request,
    caller: AnyCaller,
    plane: Plane,
    name: Name,
    id: Name,  # noqa: A002 - path parameter
    path: _Path = "/",
) -> Response:
    """A file or folder of a copy, or all of it, as a tar stream. The journal records this. 409: `not_served`.

    Role: admin.
    """
    known_query(request, ("path",))
    return StreamingResponse(plane.components.snapshots.export(caller, name, id, path), media_type=TAR)


class Acceptance(ClosedBody):
    places: (
        Annotated[list[Annotated[str, Field(max_length=4096, pattern=TEXT_PATTERN)]], Field(max_length=100)] | None
    ) = None


@router.get("/unprotected", response_model=snapshots.Questions, dependencies=[Depends(no_query)])
def list_unprotected(caller: AnyCaller, plane: Plane) -> Response:
    """The services whose next update would require approval, since some of their data gets no copy. Role: viewer."""
    return answer(plane.components.protection.questions(caller))


@router.post(
    "/services/{name}/unprotected",
    response_model=updates.Chosen,
    openapi_extra=documented(Acceptance),
    dependencies=[Depends(no_query)],
)
def accept_unprotected(
    caller: AnyCaller, plane: Plane, name: Name, body: Annotated[Acceptance, json_body(Acceptance)]
) -> Response:
    """Let its updates always go ahead without a copy of these places.

    Body: `{places?}`, by default all that would ask now. Role: approver.
    """
    return answer(plane.components.protection.accept(caller, name, body.places))


@router.delete("/services/{name}/unprotected", response_model=updates.Chosen, dependencies=[Depends(no_query)])
def withdraw_unprotected(caller: AnyCaller, plane: Plane, name: Name) -> Response:
    """Make its updates ask again about every place without a copy.

    Role: approver.
    """
    return answer(plane.components.protection.withdraw(caller, name))
