"""Routes for the services that follow a registry."""

from __future__ import annotations

from fastapi import APIRouter, Depends
from starlette.responses import Response

from fleetwarden.app.responses import updates
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

__all__ = ["router"]

router = APIRouter(tags=["fleet"], dependencies=[Depends(no_query)])


@router.get("/updates", response_model=updates.Updates)
def list_updates(caller: AnyCaller, plane: Plane) -> Response:
    """Each service that follows a registry, with the new image, if any, and what holds it.

    Role: viewer.
    """
    return answer(plane.remedies.updates.operations.list(caller))


@router.post("/updates/check", response_model=updates.Updates)
def check_updates(caller: AnyCaller, plane: Plane) -> Response:
    """Poll the registries now, as after a push. It answers at once: `checking` turns false when the result is in.

    Role: operator.
    """
    return answer(plane.remedies.updates.operations.check(caller))
