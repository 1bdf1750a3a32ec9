"""Routes for shadow reports, which compare autoscaling recommendations with actual replica counts."""

from typing import Any

from fastapi import APIRouter, Request
from pydantic import BaseModel
from starlette.responses import Response

from fleetwarden.app.responses.fields import Time
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.fields import Name
from fleetwarden.web.api.queries import page_from, query_parameters, since_from
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["fleet"])
SINCE: dict[str, Any] = {
    "parameters": [parameter for parameter in query_parameters((), ())["parameters"] if parameter["name"] == "since"]
}


class ShadowSide(BaseModel):
    """One controller's figures over the judged time.

    `under_provisioned_s` is the time with fewer replicas than the raw recommendation. `reversals` counts changes of
    direction.
    """

    replica_hours: float
    actions: int
    reversals: int
    under_provisioned_s: float


class ShadowVerdict(BaseModel):
    """The newest run of equal evaluations. `until` is null while it is open."""

    at: Time
    until: Time | None
    current: int
    desired: int
    raw: int
    code: str


class ShadowReport(BaseModel):
    """One service's shadow report.

    `writer` is observe, external_hpa or external_keda, or null if the service has left shadow mode. `agreement` is the
    share of the judged time in which both controllers wanted the same count, or null if there is none.
    """

    service: str
    writer: str | None
    since: Time | None
    until: Time | None
    judged_s: float
    unjudged_s: float
    agreement: float | None
    ours: ShadowSide
    theirs: ShadowSide
    runs: int
    latest: ShadowVerdict | None


class ShadowReportPage(BaseModel):
    items: list[ShadowReport]
    next: int | None


@router.get("/services/{name}/shadow", response_model=ShadowReport, openapi_extra=SINCE)
def shadow_of_service(request: Request, caller: AnyCaller, plane: Plane, name: Name) -> Response:
    """Shadow report. Query: `since`.

    Role: viewer.
    """
    return answer(plane.shadows.report(caller, name, since_from(request)))


@router.get("/shadow", response_model=ShadowReportPage, openapi_extra=query_parameters((), ()))
def list_shadow(request: Request, caller: AnyCaller, plane: Plane) -> Response:
    """Shadow reports for all services.

    Role: viewer.
    """
    return answer(plane.shadows.reports(caller, page_from(request, (), ())))
