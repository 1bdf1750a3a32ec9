"""Where the plane itself can reach the ports of a container, without a helper."""

import json
import socket
import sys
import time
from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import lru_cache
from ipaddress import IPv4Network, ip_address
from pathlib import Path

from fleetwarden.adapters.substrates.docker.client.engine import Engine, Json
from fleetwarden.adapters.substrates.docker.client.own_container import own_container_id
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.health import probes
from fleetwarden.adapters.substrates.health.port_polls import Routes
from fleetwarden.adapters.substrates.health.port_requests import may_speak_http

PORTS_MAX = 16  # the lowest
NETWORKS_FRESH_S = 10


def routes_to(
    container: Container, http: Collection[int], silent: Collection[int], *, is_neighbour: bool
) -> Routes | None:
    """Return the routes to its exposed ports and those known for `http`, or None if there is none.

    A network that the plane is attached to reaches them all. A plane that `is_neighbour`, as a container on the same
    engine, otherwise reaches the published ones through its gateway. The host's network has other programs' ports too.
    """
    body = json.loads(container.inspection)
    settings = body["NetworkSettings"]
    declared = declared_ports(body)
    ports = [port for port in sorted({*declared, *http}) if may_speak_http(port) and port not in silent][:PORTS_MAX]
    if not ports or container.shares_ports:
        return None
    addresses = filter(None, (each.get("IPAddress") for each in (settings["Networks"] or {}).values()))
    if address := attached_among(addresses):
        return {port: (address, port) for port in ports}
    if not (is_neighbour and (gateway := _default_gateway())):
        return None
    bindings = ((port, each) for port in ports for each in (settings.get("Ports") or {}).get(f"{port}/tcp") or ())
    on_every_address = ("", "0.0.0.0")  # noqa: S104 - nothing is bound
    return {
        port: (gateway, int(each["HostPort"])) for port, each in bindings if each["HostIp"] in on_every_address
    } or None


def declared_ports(inspection: Json) -> set[int]:
    """Return the TCP ports that a container exposes or publishes."""
    exposed = {*(inspection["Config"].get("ExposedPorts") or ()), *(inspection["NetworkSettings"].get("Ports") or ())}
    parts = (each.partition("/") for each in exposed)
    return {int(port) for port, _, protocol in parts if protocol == "tcp" and port.isdecimal()}


def attached_among(addresses: Iterable[str]) -> str:
    """Return the first address in a network that the plane is attached to, or ""."""
    attached = _attached_networks(int(time.monotonic()) // NETWORKS_FRESH_S)
    return next((each for each in addresses if any(ip_address(each) in net for net in attached)), "")


def runs_the_plane(engine: Engine) -> bool:
    """Whether the plane is a container on this engine. Raises EngineError."""
    return bool(own := own_container_id()) and bool(engine.find(f"/containers/{own}/json"))


@lru_cache(maxsize=1)
def _attached_networks(_period: int) -> Collection[IPv4Network]:
    """Return the networks that this host is attached to, cached for each `_period`.

    A host has an interface for each container, so listing them for each container would take quadratic time.
    """
    return [each for each in probes.local_networks() if not each.is_loopback]


def _default_gateway() -> str:
    with suppress(OSError), Path("/proc/net/route").open(encoding="ascii") as rows:
        for _, destination, gateway, *_ in map(str.split, rows):
            if destination == "00000000":
                return socket.inet_ntoa(int(gateway, 16).to_bytes(4, sys.byteorder))
    return ""
