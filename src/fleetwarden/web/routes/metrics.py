"""Prometheus metrics. They require the viewer role unless configured as public."""

from fastapi import APIRouter, Request
from fastapi.security.utils import get_authorization_scheme_param
from starlette.responses import Response

from fleetwarden.app.auth.identity import Role, require
from fleetwarden.app.diagnostics.metrics import CONTENT_TYPE
from fleetwarden.web.api.auth import SECRET_LENGTH_MAX, Plane

router = APIRouter(tags=["probes"])


@router.get(
    "/metrics",
    response_class=Response,
    responses={200: {"content": {"text/plain": {"schema": {"type": "string"}}}}},
)
def show_metrics(request: Request, plane: Plane) -> Response:
    """Counters and gauges of this plane, in Prometheus' text format."""
    if not plane.metrics.open_to_all:
        _, secret = get_authorization_scheme_param(request.headers.get("authorization"))
        require(plane.authenticate(secret[: SECRET_LENGTH_MAX + 1].strip()), Role.VIEWER)
    return Response(plane.metrics.text(), media_type=CONTENT_TYPE)
