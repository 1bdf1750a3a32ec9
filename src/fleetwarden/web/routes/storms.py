"""Routes for the storm circuit breaker."""

from typing import Annotated

from fastapi import APIRouter, Depends
from pydantic import BaseModel
from starlette.responses import Response

from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.fields import RequiredReason
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["freeze and recovery"], dependencies=[Depends(no_query)])


class OpenBreaker(BaseModel):
    """An open circuit breaker.

    `scope` is `fleet` or `group:NAME`. `calm_since` is when the number of unhealthy services fell below `threshold`.
    """

    scope: str
    since: str
    sick: int
    total: int
    threshold: int
    names: list[str]
    calm_since: str | None


class StormStatus(BaseModel):
    open: list[OpenBreaker]
    cleared_at: str | None


class StormClear(ClosedBody):
    reason: RequiredReason


@router.get("/storm", response_model=StormStatus)
def show_storm(caller: AnyCaller, plane: Plane) -> Response:
    """Open circuit breakers.

    Role: viewer.
    """
    return answer(plane.components.storms.status(caller))


@router.post("/storm/clear", response_model=StormStatus, openapi_extra=documented(StormClear))
def clear_storm(caller: AnyCaller, plane: Plane, body: Annotated[StormClear, json_body(StormClear)]) -> Response:
    """Close all circuit breakers.

    Body: `{reason}`. Role: operator.
    """
    return answer(plane.components.storms.clear(caller, reason=body.reason))
