"""Restricts a non-loopback listener without TLS to its trusted reverse proxy.

The proxy terminates TLS and forwards the scheme. Other peers are rejected because their tokens would be unencrypted.
"""

import ipaddress
from collections.abc import Sequence

from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send

type Network = ipaddress.IPv4Network | ipaddress.IPv6Network
_FORWARDED_FOR = "fleetwarden.forwarded_for"  # in the scope of a request that came through the proxy


class BehindProxy:
    """ASGI middleware that accepts only the proxy's `networks` and this machine."""

    def __init__(self, app: ASGIApp, networks: Sequence[Network]) -> None:
        self._app = app
        self._networks = tuple(networks)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request, or refuse a peer that is not the proxy."""
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        if not self._allowed(scope):
            message = "this plane answers through its proxy only\n"
            await PlainTextResponse(message, 403, headers={"Cache-Control": "no-store"})(scope, receive, send)
            return
        forwarded_schemes = [value for name, value in scope["headers"] if name == b"x-forwarded-proto"]
        if forwarded_schemes == [b"https"]:
            scope = {**scope, "scheme": "https"}
        if forwarded := [value for name, value in scope["headers"] if name == b"x-forwarded-for"]:
            # The proxy appends its own peer. A client can write whatever comes before that.
            scope = {**scope, _FORWARDED_FOR: forwarded[-1].decode("latin-1").rpartition(",")[2].strip()}
        await self._app(scope, receive, send)

    def _allowed(self, scope: Scope) -> bool:
        peer = _parse_ip_address(_peer(scope))
        return peer is not None and (peer.is_loopback or any(peer in network for network in self._networks))


def client_address(scope: Scope) -> str:
    """The IP address of a request's client, as the trusted proxy reports it if there is one."""
    return str(_parse_ip_address(scope.get(_FORWARDED_FOR, "")) or _parse_ip_address(_peer(scope)) or "unknown")


def _peer(scope: Scope) -> str:
    return str((scope.get("client") or ("",))[0])


def _parse_ip_address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        address = ipaddress.ip_address(text.partition("%")[0])
    except ValueError:
        return None
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
        return address.ipv4_mapped
    return address
