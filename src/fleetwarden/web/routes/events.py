"""Webhook routes for monitoring events. They respond after the commit.

Bodies are validated on dedicated threads and then queue without holding a thread, so an alert flood cannot starve the
rest of the API.
"""

from typing import Annotated, Any, Final

import anyio.to_thread
from fastapi import APIRouter, Path, Request
from pydantic import BaseModel
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from fleetwarden.app.events.operations import Delivery, taken_view
from fleetwarden.domain.errors import FleetError, Retryable
from fleetwarden.web.api.auth import Plane, basic_as_bearer, caller_by
from fleetwarden.web.api.bodies import body_of
from fleetwarden.web.api.context import ServedPlane, plane_of
from fleetwarden.web.api.errors import BodyTimeout, answer_to_error
from fleetwarden.web.api.event_batcher import TOGETHER_BYTES, EventBatcher
from fleetwarden.web.api.fields import NAME_PATTERN
from fleetwarden.web.api.queries import hint_from, hint_parameter
from fleetwarden.web.api.responses import answer

SMALL_BYTES: Final = 64 * 1024  # larger bodies are read only after authentication
router = APIRouter(tags=["events"])


class TakenEvent(BaseModel):
    """An ingested event. `work_id` is null for a duplicate."""

    event_id: str
    work_id: str | None
    source: str
    severity: str
    subject: str
    service: str | None


class Taken(BaseModel):
    """The numbers of new and duplicate events in the request."""

    accepted: int
    duplicates: int
    events: list[TakenEvent]
    skipped: list[str] = []


ANY_BODY: Final[dict[str, Any]] = {
    "requestBody": {
        "required": True,
        "description": "A webhook payload from Alertmanager, Uptime Kuma, Grafana or Portainer, or any JSON object; "
        "also accepted in the form field `data`.",
        "content": {"application/json": {"schema": {"type": "object"}}},
    },
    "security": [{"token": []}, {}],
}
Named = Annotated[str, Path(json_schema_extra={"pattern": NAME_PATTERN})]


class EventsFirst:
    """ASGI fast path for events, bypassing FastAPI routing, which costs more than the handler.

    It matches `at` and `at/{source}`. The equivalent routes below provide the OpenAPI description.
    """

    def __init__(self, app: ASGIApp, at: str) -> None:
        self._app = app
        self._at = at

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        name = self._named(scope)
        if name is None:
            await self._app(scope, receive, send)
            return
        request = Request(scope, receive)
        try:
            response = await _ingest_events(request, plane_of(request), name)
        except FleetError as error:
            response = answer_to_error(request, error)
        await response(scope, receive, send)

    def _named(self, scope: Scope) -> str | None:
        """Return the source named in the path, or None if this is not an event request."""
        if scope["type"] != "http" or scope["method"] != "POST" or not scope["path"].startswith(self._at):
            return None
        rest: str = scope["path"][len(self._at) :]
        if not rest:
            return ""
        return rest[1:] if rest[0] == "/" and len(rest) > 1 and "/" not in rest[1:] else None


@router.post("/events", status_code=202, response_model=Taken, openapi_extra=ANY_BODY | hint_parameter(used=True))
async def take_events(request: Request, plane: Plane) -> Response:
    """Ingest alerts. The format is detected from the body or given by `?source=`. 202 after the commit.

    Role: ingest, or a signature.
    """
    return await _ingest_events(request, plane, "")


@router.post(
    "/events/{source}", status_code=202, response_model=Taken, openapi_extra=ANY_BODY | hint_parameter(used=False)
)
async def take_events_of(request: Request, plane: Plane, source: Named) -> Response:
    """Ingest alerts from a source named in events.yml. 202 after the commit.

    Role: ingest, or a signature.
    """
    return await _ingest_events(request, plane, source)


async def _ingest_events(request: Request, plane: ServedPlane, name: str) -> Response:
    batcher = request.app.state.event_batcher
    assert isinstance(batcher, EventBatcher)
    given = basic_as_bearer(request)
    signed = plane.events.signs(name)
    if not signed and not given:
        caller_by(plane, "")  # raises before the body is read
    with batcher.sender(f"{name} {'' if signed else given}"):
        announced = request.headers.get("content-length", "")
        small = announced.isdecimal() and len(announced) < 9 and int(announced) <= SMALL_BYTES
        if not signed and not small:
            await anyio.to_thread.run_sync(caller_by, plane, given, limiter=batcher.limiter)
        try:
            body = await body_of(request, plane.events.body_bytes_max)
        except BodyTimeout as error:  # senders retry a 503, but not a 408
            raise Retryable(error.message, code=error.code, hint=error.hint) from error
        delivery = Delivery(
            body=body,
            content_type=request.headers.get("content-type", "application/json"),
            name=name,
            hint=hint_from(request),
            headers=dict(request.headers.items()) if signed else {},
        )
        keep = batcher.kept if len(body) <= TOGETHER_BYTES else batcher.kept_alone
        return answer(taken_view(await keep(given, delivery), delivery.skipped), status=202)
