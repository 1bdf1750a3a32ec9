"""Routes for listing store epochs and releasing the freeze after a restore."""

from typing import Annotated, Any

from fastapi import APIRouter
from pydantic import BaseModel, Field
from starlette.responses import Response

from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.fields import TEXT_PATTERN
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["epochs"])


class Epoch(BaseModel):
    """A restore or copy of the store. `holds` is true while its freeze is active."""

    id: str
    at: str
    kind: str
    origin: dict[str, Any]
    holds: bool
    released_at: str | None
    released_by: str | None
    reason: str


class Epochs(BaseModel):
    items: list[Epoch]
    next: str | None


class Release(ClosedBody):
    """A request to release an epoch. `reason` records what was checked."""

    reason: Annotated[str, Field(min_length=1, max_length=2000, json_schema_extra={"pattern": TEXT_PATTERN})]


@router.get("/epochs", response_model=Epochs)
def list_epochs(caller: AnyCaller, plane: Plane) -> Response:
    """Past restores and copies. `holds` marks one that still freezes the plane.

    Role: viewer.
    """
    return answer(plane.epochs.epochs(caller))


@router.post("/epochs/release", response_model=Epochs, openapi_extra=documented(Release))
def release_epoch(caller: AnyCaller, plane: Plane, body: Annotated[Release, json_body(Release)]) -> Response:
    """Lift the freeze after a restore.

    Body: `{reason}`. Role: admin.
    """
    return answer(plane.epochs.release(caller, reason=body.reason))
