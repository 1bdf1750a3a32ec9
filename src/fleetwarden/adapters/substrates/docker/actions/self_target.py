"""Recognise the workloads that the plane depends on: its own container, its store and its socket proxy."""

import socket
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from urllib.parse import parse_qs, urlsplit

import psutil

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client.own_container import own_container_id
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.swarm import SwarmService, container_of
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.records import Record
from fleetwarden.domain.registry.labels import is_protected

POSTGRESQL_PORT, DOCKER_PORT = 5432, 2375


class _Footprint(Record):
    """How a workload is reached."""

    containers: Collection[str]
    labels: Mapping[str, str]
    addresses: Collection[str]
    host_ports: Collection[int]


def check_not_self(endpoint: Endpoint, spec: DockerSpec, swarm: SwarmService | None, store_url: str) -> None:
    """Raise Refused if the workload, as last read, is part of the plane."""
    engine_hosts, engine_port = _resolve_host_and_port(endpoint.engine.address, DOCKER_PORT)
    if endpoint.engine.address.startswith("unix:") or "127.0.0.1" in engine_hosts:
        engine_hosts |= {address.address for addresses in psutil.net_if_addrs().values() for address in addresses}
    servers = {"the plane's store": _resolve_host_and_port(store_url, POSTGRESQL_PORT)}
    if endpoint.engine.address.startswith("tcp:"):
        servers["the plane's socket proxy"] = (engine_hosts, engine_port)
    own = own_container_id()
    for footprint in _container_footprints(endpoint, spec) if swarm is None else [_swarm_footprint(swarm)]:
        roles = ["this plane"] if own and own in footprint.containers else []
        for role, (hosts, port) in servers.items():
            if not hosts.isdisjoint(footprint.addresses) or (hosts & engine_hosts and port in footprint.host_ports):
                roles.append(role)
        if is_protected(footprint.labels):
            roles.append(f"labelled {labels.PROTECTED}")
        if roles:
            raise Refused(f"{spec.selector} is {roles[0]}; change it with docker", code="self_target")


def _resolve_host_and_port(url: str, default_port: int) -> tuple[set[str], int]:
    with suppress(OSError, ValueError):
        parts = urlsplit(url)
        query = {key: values[0] for key, values in parse_qs(parts.query).items()}
        host, port = query.get("host", parts.hostname), int(query.get("port", parts.port or default_port))
        if host and not host.startswith("/"):
            return {str(info[4][0]) for info in socket.getaddrinfo(host, port)}, port
    return set(), 0


def _container_footprints(endpoint: Endpoint, spec: DockerSpec) -> Iterator[_Footprint]:
    ids = {replica.container.id for replica in endpoint.last[spec.selector]}
    for entry in endpoint.listed:
        if entry.id in ids:
            ports = [port.get("PublicPort", 0) for port in entry.ports or ()]
            yield _Footprint(containers=ids, labels=entry.labels or {}, addresses=entry.addresses, host_ports=ports)


def _swarm_footprint(service: SwarmService) -> _Footprint:
    published = service.body.get("Endpoint", {})
    addresses = [virtual.get("Addr", "") for virtual in published.get("VirtualIPs", ())]
    for task in service.running:
        addresses += [
            address for network in task.get("NetworksAttachments", ()) for address in network.get("Addresses", ())
        ]
    return _Footprint(
        containers=[container_of(task) for slot in service.slots.values() for task in slot],
        labels=service.labels,
        addresses=[address.partition("/")[0] for address in addresses],
        host_ports=[port.get("PublishedPort", 0) for port in published.get("Ports", ())],
    )
