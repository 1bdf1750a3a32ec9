"""uvicorn's httptools protocol, with size limits, Host validation and write coalescing.

httptools buffers unparsed input without limit and accepts missing or duplicate Host headers. This protocol limits the
request head, chunk extensions and trailers, and requires exactly one Host in HTTP/1.1. A violation gets a 400 and the
connection is closed.

uvicorn writes a response's head and body separately, and each system call yields to other threads, so writes in the
same loop iteration are combined.
"""

import asyncio
import resource
from typing import Any, Final

from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

HEAD_BYTES_MAX: Final = 64 * 1024
HEAD_TIMEOUT_S: Final = 10.0  # a connection without a request in progress is closed after this long
CONNECTIONS_MAX: Final = 2048
DESCRIPTORS: Final = 65_536
AROUND_A_HEADER: Final = 4  # bytes: a colon, a blank and the end of the line
HOST: Final = b"host"


def reserve_descriptors() -> None:
    """Raise the soft limit on open files.  At the usual 1,024, connections alone could use them up."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, DESCRIPTORS)), hard))


class _Unbounded(ValueError):
    """The request head is too large, or has a missing or duplicate Host header."""


class Joined:
    """A transport that buffers a write until the next write or loop iteration."""

    def __init__(self, transport: asyncio.Transport, loop: asyncio.AbstractEventLoop) -> None:
        self._transport = transport
        self._loop = loop
        self._kept: bytes | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)

    def write(self, data: bytes) -> None:
        """Buffer `data`, or send it together with the buffered write."""
        if self._kept is None:
            self._kept = data
            self._loop.call_soon(self.flush)
            return
        kept, self._kept = self._kept, None
        self._transport.write(kept + data)

    def flush(self) -> None:
        """Send the buffered write."""
        if self._kept is not None:
            kept, self._kept = self._kept, None
            self._transport.write(kept)

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """Flush, then switch protocols."""
        self.flush()
        self._transport.set_protocol(protocol)

    def close(self) -> None:
        """Flush, then close."""
        self.flush()
        self._transport.close()


class Wire(HttpToolsProtocol):
    """The HTTP protocol for one connection."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._head_bytes = 0
        self._kept_bytes = 0  # received since the last parser callback
        self._head_timer: asyncio.TimerHandle | None = None
        self.waiting_since = 0.0

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]  # as uvicorn has it
        super().connection_made(Joined(transport, self.loop))  # type: ignore[arg-type]  # it answers for all the rest
        self._restart_head_timer()
        self._make_room()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._head_timer is not None:
            self._head_timer.cancel()
        super().connection_lost(exc)

    def on_response_complete(self) -> None:
        self._restart_head_timer()
        super().on_response_complete()

    def _restart_head_timer(self) -> None:
        """Restart the timer that closes the connection if no request head arrives in time.

        uvicorn's keep-alive timer starts only after a response and ends at any byte, so it would never close a silent
        or trickling client.
        """
        if self._head_timer is not None:
            self._head_timer.cancel()
        self.waiting_since = self.loop.time()
        self._head_timer = self.loop.call_later(HEAD_TIMEOUT_S, self._close_if_idle)

    @property
    def waits_for_client(self) -> bool:
        """Whether it has no request in progress, an incomplete body, or a response that the client does not read."""
        return getattr(self.cycle, "response_complete", True) or self.cycle.more_body or self.flow.write_paused

    def _make_room(self) -> None:
        """Protect the plane's file descriptors: close the connections that have waited longest for their client."""
        most = min(CONNECTIONS_MAX, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 2)
        if len(self.connections) > most:
            waiting = [
                other for other in self.connections - {self} if isinstance(other, Wire) and other.waits_for_client
            ]
            for other in sorted(waiting, key=lambda other: other.waiting_since)[: most // 8]:
                self.connections.discard(other)
                other.transport.abort()

    def _close_if_idle(self) -> None:
        if getattr(self.cycle, "response_complete", True):  # there is no cycle before the first request
            self.transport.close()

    def data_received(self, data: bytes | memoryview) -> None:
        self._kept_bytes += len(data)
        super().data_received(data)
        if self._kept_bytes > HEAD_BYTES_MAX and not self.transport.is_closing():
            self.send_400_response("Invalid HTTP request received.")

    def on_message_begin(self) -> None:
        self._head_bytes = self._kept_bytes = 0
        super().on_message_begin()

    def on_header(self, name: bytes, value: bytes) -> None:
        """Count a header or trailer against the limit. Raising here makes the parser reject the request."""
        self._kept_bytes = 0
        self._head_bytes += len(name) + len(value) + AROUND_A_HEADER
        if self._head_bytes > HEAD_BYTES_MAX:
            raise _Unbounded
        super().on_header(name, value)

    def on_headers_complete(self) -> None:
        """Require exactly one Host header in HTTP/1.1."""
        self._kept_bytes = 0
        if self.parser.get_http_version() == "1.1" and sum(name == HOST for name, _ in self.headers) != 1:
            raise _Unbounded
        super().on_headers_complete()

    def on_body(self, body: bytes) -> None:
        self._kept_bytes = 0
        super().on_body(body)

    def on_message_complete(self) -> None:
        self._kept_bytes = 0
        super().on_message_complete()
