"""The ASGI app factory: routers, error handlers and middleware for one plane."""

from collections.abc import Callable
from typing import Any

from fastapi import Depends, FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from fastapi.routing import APIRoute
from starlette.exceptions import HTTPException

import fleetwarden
from fleetwarden.domain.errors import FleetError
from fleetwarden.web.api.auth import caller_of
from fleetwarden.web.api.context import BODY_LIMIT_BYTES, BODY_TIMEOUT_S, PREFIX, ServedPlane, Serving, root_of
from fleetwarden.web.api.errors import answer_to_error
from fleetwarden.web.api.event_batcher import EventBatcher
from fleetwarden.web.api.router_errors import answer_to_http_exception, answer_to_invalid_parameter
from fleetwarden.web.console import assets, live, pages, routes, sso
from fleetwarden.web.openapi import document
from fleetwarden.web.routes import (
    actions,
    alerts,
    approvals,
    epochs,
    events,
    external,
    freezes,
    incidents,
    intents,
    metrics,
    notifications,
    overrides,
    plane,
    playbooks,
    policy,
    probes,
    quarantines,
    records,
    rollouts,
    services,
    shadow,
    signals,
    snapshots,
    storms,
    tokens,
    updates,
    versions,
)
from fleetwarden.web.routes import ledger as routes_ledger
from fleetwarden.web.transport.headers import Guard
from fleetwarden.web.transport.subpath import SubPath

OPENAPI_URL = "/api/openapi.json"
API = (
    services.router,
    incidents.router,
    updates.router,
    approvals.router,
    routes_ledger.router,
    records.router,
    notifications.router,
    freezes.router,
    storms.router,
    playbooks.router,
    quarantines.router,
    alerts.router,
    rollouts.router,
    snapshots.router,
    policy.router,
    tokens.router,
    versions.router,
    plane.router,
    overrides.router,
    epochs.router,
    actions.router,
    external.router,
    signals.router,
    shadow.router,
    intents.router,
)


def _named(route: APIRoute) -> str:
    return route.name


def _respond_to_unrouted(request: Request, error: Exception) -> Response:
    """Respond to an unrouted request: with a page for a browser, and a problem document for other clients."""
    is_browser = request.method == "GET" and "text/html" in request.headers.get("accept", "")
    if is_browser and not request.scope["path"].startswith("/api/"):
        return pages.answer_to_unknown_address(request)
    return answer_to_http_exception(request, error)


def create_app(
    served: ServedPlane,
    *,
    on_shutdown: Callable[[], None],
    body_limit_bytes: int = BODY_LIMIT_BYTES,
    body_timeout_s: float = BODY_TIMEOUT_S,
) -> FastAPI:
    """The ASGI application of one plane.  `on_shutdown` is called when an administrator asks the process to end."""
    app = FastAPI(
        title="fleetwarden",
        version=fleetwarden.__version__,
        description="Every change to a running fleet is a governed action.",
        openapi_url=OPENAPI_URL,
        docs_url=None,  # the docs pages load third-party scripts
        redoc_url=None,
        redirect_slashes=False,
        generate_unique_id_function=_named,
        telemetry={"tracing": False, "metrics": False, "logs": False},
    )
    app.state.serving = Serving(
        plane=served, on_shutdown=on_shutdown, body_limit_bytes=body_limit_bytes, body_timeout_s=body_timeout_s
    )
    app.state.streams = live.Streams()
    app.state.event_batcher = EventBatcher(served)
    app.include_router(events.router, prefix=PREFIX)  # authenticates itself, by token or signature
    for router in API:
        app.include_router(router, prefix=PREFIX, dependencies=[Depends(caller_of)])
    app.include_router(external.gates, prefix=PREFIX)  # a body may carry the token
    app.include_router(probes.router)
    app.include_router(metrics.router)
    for console in (routes, pages, live, assets, sso):
        app.include_router(console.router)
    app.add_exception_handler(FleetError, answer_to_error)
    app.add_exception_handler(HTTPException, _respond_to_unrouted)
    app.add_exception_handler(RequestValidationError, answer_to_invalid_parameter)
    app.add_middleware(events.EventsFirst, at=f"{PREFIX}/events")
    if root := root_of(served):
        app.add_middleware(SubPath, root=root)
    app.add_middleware(Guard)  # the last one is the outermost

    def openapi() -> dict[str, Any]:
        if app.openapi_schema is None:
            app.openapi_schema = document(app)
        return app.openapi_schema

    app.openapi = openapi  # type: ignore[method-assign]  # the framework's documented way
    return app
