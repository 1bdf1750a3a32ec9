"""Lingering close: drain an unread request body before closing the connection.

Closing while the client is still sending resets the connection, so it would never see an early error response. The
response is sent first, and then a bounded amount of the remaining body is discarded.
"""

import asyncio
import contextlib
from typing import Final

from starlette.datastructures import Headers
from starlette.types import ASGIApp, Message, Receive, Scope, Send

REST_MAX: Final = 256 * 1024 * 1024
REST_S: Final = 10.0


class TakesTheRest:
    """ASGI middleware that discards up to `most` bytes of unread body, for at most `wait_s` seconds."""

    def __init__(self, app: ASGIApp, *, most: int = REST_MAX, wait_s: float = REST_S) -> None:
        self._app = app
        self._most = most
        self._wait_s = wait_s

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or not _ends_with_its_answer(scope):
            await self._app(scope, receive, send)
            return
        there = False

        async def receiving() -> Message:
            nonlocal there
            message = await receive()
            there = there or message["type"] != "http.request" or not message.get("more_body", False)
            return message

        async def sending(message: Message) -> None:
            last = message["type"] == "http.response.body" and not message.get("more_body", False)
            if not last or there:
                await send(message)
                return
            await send({**message, "more_body": True})
            await self._discard_body(receive)
            await send({"type": "http.response.body", "body": b"", "more_body": False})

        await self._app(scope, receiving, sending)

    async def _discard_body(self, receive: Receive) -> None:
        taken = 0
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._wait_s):
                while taken < self._most:
                    message = await receive()
                    taken += len(message.get("body", b""))
                    if message["type"] != "http.request" or not message.get("more_body", False):
                        return


def _ends_with_its_answer(scope: Scope) -> bool:
    """Whether the connection closes after this response and the client sent no `Expect` header."""
    headers = Headers(scope=scope)
    closes = scope.get("http_version") == "1.0" or "close" in headers.get("connection", "").lower()
    return closes and "expect" not in headers
