"""Route for clearing version quarantines."""

from typing import Annotated

from fastapi import APIRouter, Depends
from pydantic import BaseModel
from starlette.responses import Response

from fleetwarden.app.responses import rollouts
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.fields import Name, RequiredReason
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["ledger"], dependencies=[Depends(no_query)])


class QuarantineClear(ClosedBody):
    reason: RequiredReason


class Cleared(BaseModel):
    items: list[rollouts.Quarantine]


@router.post("/services/{name}/quarantine/clear", response_model=Cleared, openapi_extra=documented(QuarantineClear))
def clear_quarantine(
    caller: AnyCaller, plane: Plane, name: Name, body: Annotated[QuarantineClear, json_body(QuarantineClear)]
) -> Response:
    """Make quarantined versions deployable; 404 if none.

    Body: `{reason}`. Role: operator.
    """
    return answer(plane.components.quarantining.clear(caller, name, reason=body.reason))
