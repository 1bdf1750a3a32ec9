"""Server-sent events that make an open page reload its content, and the scripts and styles of the console."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from importlib.resources import files

import anyio
from fastapi import APIRouter, Request, Response
from fastapi.responses import StreamingResponse
from starlette.concurrency import run_in_threadpool

from fleetwarden.app.auth.identity import Unauthenticated
from fleetwarden.domain.errors import FleetError, NotFound
from fleetwarden.ports.stores import Page
from fleetwarden.web.api.context import plane_of
from fleetwarden.web.console.browser import caller_of, session_of

__all__ = ["router"]

POLL_S = 0.5
POLLS = 6  # a stream is short, so that it never delays a shutdown; the browser reconnects
_STATIC = files("fleetwarden.web") / "static"
_BUNDLES = {
    "page.css": ("vendor/uPlot.min.css", "page.css"),
    "page.js": ("vendor/htmx.min.js", "vendor/idiomorph-ext.min.js", "page.js"),
    "chart.js": ("vendor/uPlot.iife.min.js", "chart.js"),
}
router = APIRouter(include_in_schema=False)


@router.get("/page/events")
async def changes(request: Request) -> Response:
    """Send an event for each new journal entry, and one at the end, because observations are not journaled."""

    def newest() -> object:
        if (session := session_of(request)) is None:
            raise Unauthenticated("no session")
        return plane_of(request).lists.page(caller_of(request, session), "journal", Page(limit=1))["next"]

    async def events(known: object) -> AsyncIterator[str]:
        yield "retry: 100\n\n"
        with contextlib.suppress(FleetError):  # the reload shows the error
            for _ in range(POLLS):
                await anyio.sleep(POLL_S)
                if known != (known := await run_in_threadpool(newest)):
                    yield "data: changed\n\n"
        yield "data: refresh\n\n"

    stream = events(await run_in_threadpool(newest))
    return StreamingResponse(stream, media_type="text/event-stream", headers={"X-Accel-Buffering": "no"})


@router.get("/static/{name}")
def static(name: str) -> Response:
    if name not in _BUNDLES:
        raise NotFound("no such file")
    content = b"\n".join(_STATIC.joinpath(part).read_bytes() for part in _BUNDLES[name])
    return Response(content, media_type="text/css" if name.endswith(".css") else "text/javascript")
