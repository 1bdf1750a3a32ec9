"""Find out whether a container without a health check listens on a TCP port that it publishes.

The connection goes to the container's own address, since the engine's proxy accepts on the host's port in any case.
A run that has answered is not probed again, since some servers block a client that keeps connecting without a login.
The result never changes a replica's status: only watches read it.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv4Network, ip_network

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client.engine import Engine
from fleetwarden.adapters.substrates.docker.client.own_container import own_container_id
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.inventory import Listed
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState
from fleetwarden.adapters.substrates.health import probes
from fleetwarden.domain.fleet import Mode, ObservedInstance, ObservedService, Service
from fleetwarden.domain.records import Record

__all__ = ["PublishedPorts"]

PORTS_MAX = 16  # of one container, the lowest first
TIMEOUT_S = 0.25  # for all probes of one observation; they never leave the host


class _Result(Record):
    """The last probe of one run of a container. It is empty if the probe has proved nothing."""

    run: str
    open_port: int | None = None
    closed_ports: tuple[int, ...] = ()


class PublishedPorts:
    """Probes the published ports of the containers on one engine."""

    def __init__(self, engine: Engine, state: EndpointState) -> None:
        self._engine, self._state = engine, state
        self._results: dict[str, _Result] = {}  # by container id

    def probe(
        self, services: Sequence[Service], found: Mapping[str, Sequence[Replica]], listed: Sequence[Listed]
    ) -> None:
        """Probe the containers that have not answered in their present run. `found` is by selector."""
        existing = {each.id for each in listed}
        self._results = {name: each for name, each in list(self._results.items()) if name in existing}
        replicas = (each for service in filter(_is_checked, services) for each in found[spec_of(service).selector])
        due = [each.container for each in replicas if self._is_due(each.container)]
        if not due or not self._is_on_this_host(existing):
            return
        networks = probes.local_networks()
        addresses = {each.id: _address_within(each, networks) for each in due}
        reachable = [each for each in due if addresses[each.id]]
        targets = [(addresses[each.id], port) for each in reachable for port in each.published[:PORTS_MAX]]
        accepts = probes.accepting(targets, TIMEOUT_S)
        for container in due:
            answers = {port: accepts.get((addresses[container.id], port)) for port in container.published[:PORTS_MAX]}
            self._results[container.id] = _result_of(container, answers)

    def applied(self, service: Service, observed: ObservedService, replicas: Sequence[Replica]) -> ObservedService:
        """Return the observation with the results of the probes, and remember which revisions have listened."""
        if not _is_checked(service) or not any(each.container.published for each in replicas):
            return observed
        selector, containers = spec_of(service).selector, {each.name: each.container for each in replicas}

        def with_result(instance: ObservedInstance) -> ObservedInstance:
            container = containers[instance.id]
            result = self._last(container)
            if result.open_port:
                self._state.record_listening(selector, container.revision)
            return replace(instance, open_port=result.open_port, closed_ports=result.closed_ports)

        instances = tuple(map(with_result, observed.instances))
        return replace(observed, instances=instances, listened=self._state.listened(selector))

    def _last(self, container: Container) -> _Result:
        result = self._results.get(container.id)
        return result if result is not None and result.run == container.identity else _Result(run=container.identity)

    def _is_due(self, container: Container) -> bool:
        if container.state != "running" or container.health or not container.published:
            return False
        return self._last(container).open_port is None

    def _is_on_this_host(self, container_ids: Collection[str]) -> bool:
        """Whether the engine runs where the plane does. On another host, the same addresses mean other containers."""
        return self._engine.address.startswith("unix://") or own_container_id() in container_ids


def _is_checked(service: Service) -> bool:
    return service.mode is not Mode.OBSERVE and (service.watch is None or service.watch.port)


def _address_within(container: Container, networks: Collection[IPv4Network]) -> str:
    """Return the container's address in one of the plane's own networks, or "" if the two share no network."""
    for attachment in (json.loads(container.inspection)["NetworkSettings"]["Networks"] or {}).values():
        address = attachment.get("IPAddress", "")
        with suppress(ValueError):  # it has no IPv4 address there
            if ip_network(f"{address}/{attachment.get('IPPrefixLen')}", strict=False) in networks:
                return str(address)
    return ""


def _result_of(container: Container, answers: Mapping[int, bool | None]) -> _Result:
    """Return the result of a probe. One open port is enough, and the ports count as closed only if all refuse."""
    for port, accepted in answers.items():
        if accepted:
            return _Result(run=container.identity, open_port=port)
    all_refused = all(accepted is False for accepted in answers.values())
    return _Result(run=container.identity, closed_ports=tuple(answers) if all_refused else ())
