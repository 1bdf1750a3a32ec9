"""Bulkheads: each class of requests has its own queue and threads, so that overload in one cannot block another.

A request occupies its bulkhead only while the plane works on it: not while its body is arriving, and not once its
response has begun.  Slow clients and streams therefore take no room.  The liveness probe needs no thread and passes.
"""

import asyncio
from typing import Final

import anyio.to_thread
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from fleetwarden.web.api.errors import problem
from fleetwarden.web.transport.headers import HEADERS
from fleetwarden.web.transport.subpath import route_path

REQUESTS_MAX: Final = 512  # per bulkhead, running or queued
THREADS: Final = {"freeze": 4, "readiness": 2, "API": 40, "console": 8}  # alerts have the event batcher's
SPARE_THREADS: Final = 4  # for work outside a bulkhead: errors in reading a body, and background tasks
_FIXED: Final = {"/readyz": "readiness", "/metrics": "API", "/freezes": "freeze", "/page/freeze": "freeze"}


def reserve_threads() -> None:
    """Size the running loop's thread pool so that a request which may run never waits for a thread."""
    anyio.to_thread.current_default_thread_limiter().total_tokens = sum(THREADS.values()) + SPARE_THREADS


class _Bulkhead:
    def __init__(self, running_max: int) -> None:
        self.requests = 0
        self.running = asyncio.Semaphore(running_max)


class _Slot:
    """One request's place in a bulkhead.  It wraps `receive` and `send` to give the place up while they wait."""

    def __init__(self, bulkhead: _Bulkhead, receive: Receive, send: Send) -> None:
        self._bulkhead = bulkhead
        self._receive = receive
        self._send = send
        self._held = self._responding = False

    async def acquire(self) -> None:
        self._bulkhead.requests += 1
        try:
            self._held = await self._bulkhead.running.acquire()
        except BaseException:
            self._bulkhead.requests -= 1
            raise

    def release(self) -> None:
        if self._held:
            self._held = False
            self._bulkhead.requests -= 1
            self._bulkhead.running.release()

    async def receive(self) -> Message:
        self.release()
        message = await self._receive()
        if not self._responding and not message.get("more_body"):
            await self.acquire()
        return message

    async def send(self, message: Message) -> None:
        self._responding = True
        self.release()
        await self._send(message)


class Bulkheads:
    """ASGI middleware for one event loop.  `prefix` is the API's, and `root` the path of the public URL."""

    def __init__(self, app: ASGIApp, prefix: str, root: str = "") -> None:
        self._root = root
        self._app = app
        self._prefix = prefix
        self._bulkheads = {name: _Bulkhead(count) for name, count in {**THREADS, "alert": REQUESTS_MAX}.items()}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or (scope["path"] == "/livez" and scope["method"] in ("GET", "HEAD")):
            await self._app(scope, receive, send)
            return
        name = self._class_of(scope["method"], route_path(scope["path"], self._root))
        bulkhead = self._bulkheads[name]
        if bulkhead.requests >= REQUESTS_MAX:
            detail = f"{REQUESTS_MAX} {name} requests are in progress"
            await problem(503, "busy", detail, hint="send it again", headers=HEADERS)(scope, receive, send)
            return
        slot = _Slot(bulkhead, receive, send)
        await slot.acquire()
        try:
            await self._app(scope, slot.receive, slot.send)
        finally:
            slot.release()

    def _class_of(self, method: str, path: str) -> str:
        if not path.startswith(self._prefix):
            return _FIXED.get(path, "console")
        route = path.removeprefix(self._prefix).split("/")[1:]
        if method == "POST" and route[:1] == ["events"] and len(route) <= 2 and all(route):
            return "alert"
        return "freeze" if route == ["freeze"] else "API"
