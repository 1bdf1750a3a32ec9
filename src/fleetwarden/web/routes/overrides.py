"""Routes for service overrides, drift handling, the plan and service history."""

from typing import Annotated, Literal

from fastapi import APIRouter, Depends, Request
from pydantic import BeforeValidator, Field
from starlette.responses import Response

from fleetwarden.app.responses import overrides as schemas
from fleetwarden.web.api.auth import AnyCaller, Plane
from fleetwarden.web.api.bodies import ClosedBody, documented, json_body
from fleetwarden.web.api.fields import KeptName, Name, Reason, RequiredReason
from fleetwarden.web.api.queries import history_from, history_parameters, no_query, reason_from, reason_parameter
from fleetwarden.web.api.responses import answer

router = APIRouter(tags=["overrides"])
REPLICAS_MAX = 100_000


def _whole(value: object) -> object:
    """Accept a whole-valued float such as 3.0, since JSON has only one number type."""
    return int(value) if isinstance(value, float) and value.is_integer() else value


class ServiceOverrideOrder(ClosedBody):
    """Overrides the replica count, the state or both, for `for_s` seconds or until cleared."""

    replicas: Annotated[Annotated[int, Field(ge=0, le=REPLICAS_MAX)] | None, BeforeValidator(_whole)] = None
    state: Literal["running", "stopped"] | None = None
    for_s: Annotated[float | None, Field(ge=1, le=366 * 86_400)] = None
    reason: RequiredReason


class HandoverRequest(ClosedBody):
    """The controller that is to write the replica count."""

    to: Literal["native", "external_hpa", "external_keda", "hpa", "keda"]
    reason: Reason = None


class ForeignOrder(ClosedBody):
    """The reason for adopting or reverting drift."""

    reason: Reason = None


@router.put(
    "/services/{name}/override",
    response_model=schemas.ServiceOverride,
    dependencies=[Depends(no_query)],
    openapi_extra=documented(ServiceOverrideOrder),
)
def put_service_override(
    caller: AnyCaller, plane: Plane, name: Name, body: Annotated[ServiceOverrideOrder, json_body(ServiceOverrideOrder)]
) -> Response:
    """Set or replace the override. `state` is running or stopped; `for_s` is 1 s to 366 days.

    Body: `{replicas?, state?, for_s?, reason}`. Role: operator.
    """
    return answer(
        plane.overrides.put_override(
            caller, name, replicas=body.replicas, state=body.state, for_s=body.for_s, reason=body.reason
        )
    )


@router.delete("/services/{name}/override", response_model=schemas.ServiceOverride, openapi_extra=reason_parameter())
def clear_service_override(request: Request, caller: AnyCaller, plane: Plane, name: Name) -> Response:
    """Clear the override; 404 if none. Query: `reason`.

    Role: operator.
    """
    return answer(plane.overrides.clear_override(caller, name, reason=reason_from(request)))


@router.post(
    "/services/{name}/adopt",
    response_model=schemas.ForeignAnswer,
    dependencies=[Depends(no_query)],
    openapi_extra=documented(ForeignOrder),
)
def adopt_changes(
    caller: AnyCaller, plane: Plane, name: Name, body: Annotated[ForeignOrder, json_body(ForeignOrder)]
) -> Response:
    """Accept drift; 404 if none.

    Body: `{reason?}`. Role: operator.
    """
    return answer(plane.overrides.adopt(caller, name, reason=body.reason or ""))


@router.post(
    "/services/{name}/reassert",
    response_model=schemas.ForeignAnswer,
    dependencies=[Depends(no_query)],
    openapi_extra=documented(ForeignOrder),
)
def reassert_desired(
    caller: AnyCaller, plane: Plane, name: Name, body: Annotated[ForeignOrder, json_body(ForeignOrder)]
) -> Response:
    """Let the reconciler revert drift.

    Body: `{reason?}`. Role: operator.
    """
    return answer(plane.overrides.reassert(caller, name, reason=body.reason or ""))


@router.post(
    "/services/{name}/handover",
    response_model=schemas.Handover,
    dependencies=[Depends(no_query)],
    openapi_extra=documented(HandoverRequest),
)
def hand_over(
    caller: AnyCaller, plane: Plane, name: Name, body: Annotated[HandoverRequest, json_body(HandoverRequest)]
) -> Response:
    """Change the replica writer.

    Body: `{to, reason?}`. Role: operator.
    """
    return answer(plane.handovers.hand_over(caller, name, to=body.to, reason=body.reason or ""))


@router.get("/services/{name}/history", response_model=schemas.History, openapi_extra=history_parameters())
def show_history(request: Request, caller: AnyCaller, plane: Plane, name: KeptName) -> Response:
    """Paged timeline of decisions, executions, approvals, overrides, drift and notifications.

    Role: viewer.
    """
    since, limit, cursor = history_from(request)
    history = plane.history.of(caller, name, since=since, limit=limit, cursor=cursor)
    if names := plane.versions.names(caller, [name]):
        history["version_names"] = names
    return answer(history)


@router.get("/plan", response_model=schemas.Plan, dependencies=[Depends(no_query)])
def show_plan(caller: AnyCaller, plane: Plane) -> Response:
    """Preview the next pass. A step's `would` is act, ask, wait, deny, later or hold.

    Role: viewer.
    """
    return answer(plane.planning.plan(caller))
