"""Loads the API and console at the first request that is not a probe. They take a fifth of a plane's memory."""

import asyncio
from collections.abc import Callable

import anyio.to_thread
from starlette.types import ASGIApp, Receive, Scope, Send

from fleetwarden.web.api.context import ServedPlane
from fleetwarden.web.api.probes import liveness, readiness
from fleetwarden.web.transport.headers import Guard


class OnDemand:
    """An ASGI application for one event loop."""

    def __init__(self, plane: ServedPlane, load: Callable[[], ASGIApp]) -> None:
        self._plane = plane
        self._load = load
        self._loading = asyncio.Lock()
        self._app: ASGIApp | None = None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await (self._app or Guard(self._before_loading))(scope, receive, send)

    async def _before_loading(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = scope["method"], scope["path"]
        app: ASGIApp
        if request == ("GET", "/livez"):
            app = liveness()
        elif request == ("GET", "/readyz"):
            app = await anyio.to_thread.run_sync(readiness, self._plane)
        else:
            async with self._loading:
                if self._app is None:
                    self._app = await anyio.to_thread.run_sync(self._load)
                app = self._app
        await app(scope, receive, send)
