"""HTTP server: binding, serving and graceful shutdown.

The port is bound first, so a port in use gives a clear error and port 0 can be reported. A non-loopback address
requires TLS or a declared TLS-terminating proxy, to keep tokens encrypted. There is no access log; changes are in the
ledger. Signals only request shutdown, and the caller stops the plane.
"""

import asyncio
import contextlib
import errno
import ipaddress
import signal
import socket
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import uvicorn
from starlette.types import ASGIApp

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.web.api.context import PREFIX, ServedPlane, root_of
from fleetwarden.web.transport.bulkheads import Bulkheads, reserve_threads
from fleetwarden.web.transport.drain import TakesTheRest
from fleetwarden.web.transport.on_demand import OnDemand
from fleetwarden.web.transport.protocol import Wire, reserve_descriptors
from fleetwarden.web.transport.proxy import BehindProxy
from fleetwarden.web.transport.wrong_tokens import WrongTokens
lazy from fleetwarden.web.application import create_app

BACKLOG = 256
KEEP_ALIVE_S = 5
DRAIN_S = 10
SIGNALS = (signal.SIGINT, signal.SIGTERM)


class Beyond(NamedTuple):
    """Settings that allow a non-loopback address: a certificate chain and key, or trusted proxy addresses."""

    certificate: Path | None = None
    key: Path | None = None
    proxy: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        return self.certificate is not None or bool(self.proxy)


def bind(host: str, port: int, beyond: Beyond = Beyond()) -> socket.socket:  # noqa: B008 -- it cannot be changed
    """Bind the server socket. Port 0 picks a free port.

    Raises Misconfigured for an unusable address or port, or a non-loopback address without TLS or a proxy.
    """
    address = _address(host, beyond)
    # Without an explicit TCP protocol, asyncio leaves Nagle's algorithm on, delaying each response by 40 ms.
    listening = socket.socket(
        socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP
    )
    try:
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # allow an immediate restart
        listening.bind((address, port))
        listening.listen(BACKLOG)
    except OSError as error:
        listening.close()
        raise _bind_error(address, port, error) from error
    return listening


def _address(host: str, beyond: Beyond) -> str:
    if host.lower() == "localhost":
        return "127.0.0.1"
    try:
        address = ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        address = None
    if address is None or not (address.is_loopback or beyond):
        raise Misconfigured(
            f"the API cannot listen on {host}: beyond this machine it needs an address, and TLS or a declared proxy",
            hint="FLEET_HTTP_TLS_CERT_FILE and FLEET_HTTP_TLS_KEY_FILE, or FLEET_HTTP_PROXY; "
            "or FLEET_HTTP_HOST=127.0.0.1 and a tunnel",
        )
    return str(address)


def _bind_error(address: str, port: int, error: OSError) -> Misconfigured:
    if error.errno == errno.EADDRINUSE:
        return Misconfigured(
            f"port {port} on {address} is in use already",
            hint=f"another process uses it (see ss -ltnp); set FLEET_HTTP_PORT={port + 50} or --port N to use another, "
            "or 0 for any free port",
        )
    if error.errno == errno.EACCES:
        return Misconfigured(f"port {port} on {address} is not allowed for this user", hint="use a port above 1023")
    return Misconfigured(f"the API cannot listen on {address} port {port}: {error.strerror}")


def url_of(listening: socket.socket, *, secure: bool = False) -> str:
    """The address that a browser on this machine opens."""
    host, port = listening.getsockname()[:2]
    if ipaddress.ip_address(host).is_unspecified:
        host = "::1" if ":" in host else "127.0.0.1"
    scheme = "https" if secure else "http"
    return f"{scheme}://[{host}]:{port}" if ":" in host else f"{scheme}://{host}:{port}"


def serve(
    plane: ServedPlane,
    *,
    host: str,
    port: int,
    on_ready: Callable[[str], None],
    on_shutdown: Callable[[], None] = lambda: None,
    ends: threading.Event | None = None,
    beyond: Beyond = Beyond(),  # noqa: B008 -- it cannot be changed
    on_demand: bool = False,
) -> None:
    """Serve `plane` until SIGINT, SIGTERM, `POST /shutdown` or `ends`, then drain requests for up to 10 s.

    `on_ready` receives the URL once it is serving. `on_shutdown` is called once, when shutdown begins. On the main
    thread, signal handlers are installed and later restored without re-raising, so the caller can stop the plane. A
    second SIGINT skips draining. Raises Misconfigured like `bind`, before serving anything.

    `on_demand` loads the routes at their first use, so the installed package must not change meanwhile.
    """
    listening, ends = bind(host, port, beyond), ends or threading.Event()
    with contextlib.closing(listening):
        app = _build_asgi_app(plane, ends, beyond, on_demand=on_demand)
        _Server(app, listening, on_ready, on_shutdown, ends, beyond).run(sockets=[listening])


def _build_asgi_app(plane: ServedPlane, ends: threading.Event, beyond: Beyond, *, on_demand: bool) -> ASGIApp:
    def load() -> ASGIApp:
        return create_app(plane, on_shutdown=ends.set)

    app: ASGIApp = TakesTheRest(Bulkheads(OnDemand(plane, load) if on_demand else load(), PREFIX, root_of(plane)))
    app = WrongTokens(app, plane.clock.monotonic)
    if not beyond.proxy:
        return app
    return BehindProxy(app, [ipaddress.ip_network(network, strict=False) for network in beyond.proxy])


class _Server(uvicorn.Server):
    """A uvicorn server with ready and shutdown callbacks."""

    def __init__(
        self,
        app: ASGIApp,
        listening: socket.socket,
        on_ready: Callable[[str], None],
        on_shutdown: Callable[[], None],
        ends: threading.Event,
        beyond: Beyond,
    ) -> None:
        self._url = url_of(listening, secure=beyond.certificate is not None)
        self._on_ready = on_ready
        self._on_shutdown = on_shutdown
        self._ends = ends
        config = uvicorn.Config(
            app,
            ssl_certfile=beyond.certificate,
            ssl_keyfile=beyond.key,
            loop="asyncio",
            http=Wire,
            ws="none",
            lifespan="off",
            log_config=None,
            access_log=False,
            server_header=False,
            proxy_headers=False,
            backlog=BACKLOG,
            timeout_keep_alive=KEEP_ALIVE_S,
            timeout_graceful_shutdown=DRAIN_S,
        )
        try:
            config.load()  # reads the certificate: before anything is served
        except (OSError, ValueError) as error:
            raise Misconfigured(f"the TLS certificate or its key cannot be used: {error}") from error
        super().__init__(config)

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        reserve_threads()
        reserve_descriptors()
        await super().startup(sockets)
        self._on_ready(self._url)

    async def on_tick(self, counter: int) -> bool:
        """Check for a shutdown request. Waiting here slows uvicorn's ten ticks a second to one."""
        if await asyncio.to_thread(self._ends.wait, 0.9):
            self.should_exit = True
        return await super().on_tick(counter * 10)

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        """Call `on_shutdown`, then drain open requests."""
        self._on_shutdown()
        await super().shutdown(sockets)

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Install signal handlers while serving, and restore them without re-raising the signal."""
        if threading.current_thread() is not threading.main_thread():
            yield
            return
        before = {number: signal.signal(number, self.handle_exit) for number in SIGNALS}
        try:
            yield
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)
