"""Routes for the plane's health, diagnostics and shutdown."""

from typing import Annotated, Literal

from fastapi import APIRouter, BackgroundTasks, Depends, Request
from pydantic import BaseModel
from starlette.responses import Response

from fleetwarden.app.diagnostics.services import examine_services
from fleetwarden.app.diagnostics.snapshots import examine_protection, examine_snapshots
from fleetwarden.app.responses import core
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.context import serving
from fleetwarden.web.api.fields import Reason
from fleetwarden.web.api.queries import no_query
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["plane"], dependencies=[Depends(no_query)])


class Diagnosed(BaseModel):
    check: str
    level: Literal["ok", "warning", "error"]
    told: str
    hint: str | None
    service: str = ""  # with the check `release`


class Diagnosis(BaseModel):
    findings: list[Diagnosed]
    errors: int
    warnings: int


class ShutdownOrder(ClosedBody):
    """A shutdown request. `services` true stops all managed services and leaves the plane up; false stops the plane."""

    services: bool
    reason: Reason = None


@router.get("/health", response_model=core.Health, responses={503: {"model": core.Health}})
def get_health(_: AnyCaller, plane: Plane) -> Response:
    """Dependency health (`fleet.health.v1`); 503 unless healthy.

    Role: any token.
    """
    envelope, healthy = plane.fleet.health()
    return answer(envelope, 200 if healthy else 503)


@router.get("/doctor", response_model=Diagnosis)
def examine(caller: AnyCaller, plane: Plane) -> Response:
    """Diagnostic findings and hints.

    Role: viewer.
    """
    of_services = [
        *examine_services(plane.fleet, caller),
        *examine_protection(plane.components.protection, caller),
        *examine_snapshots(plane.components.snapshots, caller),
    ]
    return answer(plane.diagnosis.examine(caller, of_services))


@router.post("/shutdown", response_model=core.Stopping, status_code=202, openapi_extra=documented(ShutdownOrder))
def shut_down(
    request: Request,
    tasks: BackgroundTasks,
    caller: AnyCaller,
    plane: Plane,
    body: Annotated[ShutdownOrder, json_body(ShutdownOrder)],
) -> Response:
    """Begin a shutdown; 202.

    `services: false` stops the plane. `true` instead proposes stopping all services; repeat until `running` is empty.
    `refused` names those that cannot be stopped, with the reason. Body: `{services, reason?}`. Role: admin.
    """
    reason = body.reason or ""
    if body.services:
        result = plane.stopping.stop_services(caller, acting=plane.acting, reason=reason)
        return answer({"ending": False, **result}, 202)
    plane.stopping.end_plane(caller, reason=reason)
    response = answer({"ending": True, "running": [], "asked": [], "blocked": []}, 202)
    tasks.add_task(serving(request).on_shutdown)  # runs after the response is sent
    response.background = tasks
    return response
