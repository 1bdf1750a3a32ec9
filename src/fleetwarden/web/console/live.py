"""Server-sent events that make an open page reload its content."""

import contextlib
from collections.abc import AsyncIterator, Callable

import anyio.to_thread
from fastapi import APIRouter, Request, Response
from fastapi.responses import StreamingResponse
from starlette.concurrency import run_in_threadpool

from fleetwarden.app.auth.identity import Unauthenticated
from fleetwarden.domain.errors import FleetError
from fleetwarden.ports.stores import Page
from fleetwarden.web.api.context import plane_of
from fleetwarden.web.console.browser import caller_of, session_of

POLL_S = 0.5
POLLS = 6  # a stream is short, so that it never delays a shutdown; the browser reconnects
STREAMS_MAX = 64
router = APIRouter(include_in_schema=False)


class Streams:
    """The open event streams.  They poll the store on a thread of their own, so that they delay no request."""

    def __init__(self) -> None:
        self._open = 0
        self._thread = anyio.CapacityLimiter(1)

    async def events(self, newest: Callable[[], object], known: object) -> AsyncIterator[str]:
        """Yield an event whenever `newest()` changes.  Beyond the limit the browser polls instead."""
        if self._open >= STREAMS_MAX:
            yield f"retry: {POLLS * POLL_S * 1000:.0f}\n\ndata: refresh\n\n"
            return
        self._open += 1
        try:
            yield "retry: 100\n\n"
            with contextlib.suppress(FleetError):  # the reload shows the error
                for _ in range(POLLS):
                    await anyio.sleep(POLL_S)
                    if known != (known := await anyio.to_thread.run_sync(newest, limiter=self._thread)):
                        yield "data: changed\n\n"
            yield "data: refresh\n\n"
        finally:
            self._open -= 1


@router.get("/page/events")
async def changes(request: Request) -> Response:
    """Send an event for each new journal entry, and one at the end, because observations are not journaled."""

    def newest() -> object:
        if (session := session_of(request)) is None:
            raise Unauthenticated("no session")
        return plane_of(request).lists.page(caller_of(request, session), "journal", Page(limit=1))["next"]

    stream = request.app.state.streams.events(newest, await run_in_threadpool(newest))
    return StreamingResponse(stream, media_type="text/event-stream", headers={"X-Accel-Buffering": "no"})
