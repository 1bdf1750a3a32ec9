"""Route for dismissing a service's alerts."""

from typing import Annotated

from fastapi import APIRouter, Depends
from pydantic import BaseModel
from starlette.responses import Response

from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.fields import Name, RequiredReason
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["events"], dependencies=[Depends(no_query)])


class AlertDismissal(ClosedBody):
    reason: RequiredReason


class Dismissed(BaseModel):
    """The names of the dismissed alerts."""

    alerts: list[str]


@router.post("/services/{name}/alerts/dismiss", response_model=Dismissed, openapi_extra=documented(AlertDismissal))
def dismiss_alerts(
    caller: AnyCaller, plane: Plane, name: Name, body: Annotated[AlertDismissal, json_body(AlertDismissal)]
) -> Response:
    """End the service's open alerts until their sender repeats them; 404 if none.

    Body: `{reason}`. Role: operator.
    """
    return answer({"alerts": plane.components.events.dismissal.dismiss(caller, name, reason=body.reason)})
