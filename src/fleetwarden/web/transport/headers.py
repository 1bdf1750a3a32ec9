"""Outermost middleware: security headers, HEAD support and last-resort error handling.

The headers forbid caching, MIME sniffing, framing, and inline or foreign scripts. Tracebacks never reach the client.
"""

from collections.abc import MutableMapping
from typing import Any

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from fleetwarden.web.api.errors import answer_to_unexpected

HEADERS = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": "default-src 'none'; style-src 'self'; img-src data:; form-action 'self'; "
    "script-src 'self'; connect-src 'self'; base-uri 'none'; frame-ancestors 'none'",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Fleetwarden-Plane": "1",  # by which the CLI tells a plane from another server
    "Referrer-Policy": "same-origin",  # not no-referrer: a form would then name its origin as "null"
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}
_HEADERS = [(name.lower().encode(), value.encode()) for name, value in HEADERS.items()]


class Guard:
    """The outermost ASGI middleware."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        responder = _Answering(send, bare=scope["method"] == "HEAD")
        inner: MutableMapping[str, Any] = {**scope, "method": "GET"} if responder.bare else scope
        try:
            await self._app(inner, receive, responder)
        except Exception as error:
            if responder.begun:
                raise
            await answer_to_unexpected(scope["method"], scope["path"], error)(scope, receive, responder)


class _Answering:
    """Wraps `send` to add the standard headers and drop the body for HEAD."""

    def __init__(self, send: Send, *, bare: bool) -> None:
        self._send = send
        self.bare = bare
        self.begun = False

    async def __call__(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self.begun = True
            there = {name for name, _ in message["headers"]}
            message["headers"] = [*message["headers"], *(header for header in _HEADERS if header[0] not in there)]
        elif self.bare and message["type"] == "http.response.body":
            message = {**message, "body": b""}
        await self._send(message)
