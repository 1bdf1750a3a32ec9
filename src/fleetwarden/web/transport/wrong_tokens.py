"""Logs wrong tokens, and delays their refusal with an exponential backoff for each client address.

Only the refusal waits. A right token is served at once from any address, so nobody can be locked out. The delay lies
outside the bulkheads, where it takes no thread and no place from other requests.
"""

import asyncio
import ipaddress
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

import structlog
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from fleetwarden.web.transport.proxy import client_address

log = structlog.get_logger(__name__)
UNDELAYED: Final = 3  # failures, which allow for typing errors
DELAY_FIRST_S: Final = 0.25
DELAY_MAX_S: Final = 5.0
FORGET_AFTER_S: Final = 900.0
ADDRESSES_MAX: Final = 10_000
WAITING_MAX: Final = 256  # delayed refusals, each of which keeps a connection open
LOGGED_IN_FULL: Final = 100  # failures of one address; from then on every hundredth is logged


class _Failures(NamedTuple):
    number: int
    last_at_s: float


class WrongTokens:
    """ASGI middleware for one event loop."""

    def __init__(
        self,
        app: ASGIApp,
        monotonic: Callable[[], float],
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._app = app
        self._monotonic = monotonic
        self._sleep = sleep
        self._failures: dict[str, _Failures] = {}  # by network, the longest ago first
        self._waiting = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_refusal_late(message: Message) -> None:
            if message.get("status") == 401 and _has_credentials(scope):
                await self._delay(scope)
            await send(message)

        await self._app(scope, receive, send_refusal_late if scope["type"] == "http" else send)

    async def _delay(self, scope: Scope) -> None:
        address = client_address(scope)
        failures = self._count(_network_of(address))
        delay_s = _delay_s(failures) if self._waiting < WAITING_MAX else 0.0
        if failures <= LOGGED_IN_FULL or failures % LOGGED_IN_FULL == 0:
            way = "console" if _is_sign_in(scope) else "api"
            log.warning("wrong token", address=address, way=way, failures=failures, delay_s=delay_s)
        if delay_s:
            self._waiting += 1
            try:
                await self._sleep(delay_s)
            finally:
                self._waiting -= 1

    def _count(self, network: str) -> int:
        """Add a failure, and return how many the network has had without a long pause."""
        now_s, before = self._monotonic(), self._failures.pop(network, None)
        number = 1 if before is None or now_s - before.last_at_s > FORGET_AFTER_S else before.number + 1
        self._failures[network] = _Failures(number, now_s)
        if len(self._failures) > ADDRESSES_MAX:
            del self._failures[next(iter(self._failures))]
        return number


def _delay_s(failures: int) -> float:
    if failures <= UNDELAYED:
        return 0.0
    doublings = min(failures - UNDELAYED - 1, 16)
    return min(DELAY_FIRST_S * 2.0**doublings, DELAY_MAX_S)


def _is_sign_in(scope: Scope) -> bool:
    return bool(scope["method"] == "POST" and scope["path"].endswith("/login"))


def _has_credentials(scope: Scope) -> bool:
    """Whether the request may carry credentials: an Authorization header, or any POST.

    Reading a page without a session is not a sign-in attempt. A POST may have its token or signature anywhere.
    """
    return scope["method"] == "POST" or any(name == b"authorization" for name, _ in scope["headers"])


def _network_of(address: str) -> str:
    """Return the address to count failures by. For IPv6 this is the /64, all of which a client can use."""
    return str(ipaddress.ip_network(f"{address}/64", strict=False)) if ":" in address else address
