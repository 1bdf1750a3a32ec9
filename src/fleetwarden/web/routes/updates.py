"""Routes for the services that follow a registry."""

from typing import Annotated

from fastapi import APIRouter, Depends
from starlette.responses import Response

from fleetwarden.app.responses import updates
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.fields import Name, Reason
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["fleet"], dependencies=[Depends(no_query)])


class UpdateChoice(ClosedBody):
    reason: Reason = None


class UpdateSkip(UpdateChoice):
    image: Reason = None


@router.get("/updates", response_model=updates.Updates)
def list_updates(caller: AnyCaller, plane: Plane) -> Response:
    """Each service that follows a registry, with the new image, if any, and what holds it; and the `recent` updates.

    Role: viewer.
    """
    return answer(plane.components.updates.operations.list(caller))


@router.post("/updates/check", response_model=updates.Updates)
def check_updates(caller: AnyCaller, plane: Plane) -> Response:
    """Poll the registries now, as after a push. It answers at once: `checking` turns false when the result is in.

    Role: operator.
    """
    return answer(plane.components.updates.operations.check(caller))


@router.post("/services/{name}/updates/skip", response_model=updates.Chosen, openapi_extra=documented(UpdateSkip))
def skip_update(
    caller: AnyCaller, plane: Plane, name: Name, body: Annotated[UpdateSkip, json_body(UpdateSkip)]
) -> Response:
    """Skip the available version and its rebuilds; 404 if there is none.

    Body: `{reason?, image?}`. With `image`, another available image is refused. Role: operator.
    """
    return answer(plane.components.updates.choices.skip(caller, name, image=body.image or "", reason=body.reason or ""))


@router.post("/services/{name}/updates/pause", response_model=updates.Chosen, openapi_extra=documented(UpdateChoice))
def pause_updates(
    caller: AnyCaller, plane: Plane, name: Name, body: Annotated[UpdateChoice, json_body(UpdateChoice)]
) -> Response:
    """Begin no update of the service until it is resumed.

    Body: `{reason?}`. Role: operator.
    """
    return answer(plane.components.updates.choices.pause(caller, name, reason=body.reason or ""))


@router.post("/services/{name}/updates/resume", response_model=updates.Chosen, openapi_extra=documented(UpdateChoice))
def resume_updates(
    caller: AnyCaller, plane: Plane, name: Name, body: Annotated[UpdateChoice, json_body(UpdateChoice)]
) -> Response:
    """End the pause of the service's updates; 404 if there is none.

    Body: `{reason?}`. Role: operator.
    """
    return answer(plane.components.updates.choices.resume(caller, name, reason=body.reason or ""))


@router.post("/services/{name}/updates/unhold", response_model=updates.Chosen, openapi_extra=documented(UpdateChoice))
def unhold_updates(
    caller: AnyCaller, plane: Plane, name: Name, body: Annotated[UpdateChoice, json_body(UpdateChoice)]
) -> Response:
    """Lift every hold on the service's updates, and clear its quarantines; 404 if it has neither.

    Body: `{reason?}`. Role: operator.
    """
    return answer(plane.components.updates.choices.unhold(caller, name, reason=body.reason or ""))
