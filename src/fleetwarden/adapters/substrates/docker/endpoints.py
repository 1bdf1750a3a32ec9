"""Reach the metrics pages of containers and Swarm tasks, where the plane has a route to them."""

import json
from collections.abc import Mapping, Sequence
from functools import partial

from fleetwarden.adapters.substrates.docker.client.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.observation import routes
from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.swarm import SwarmService, read_services
from fleetwarden.adapters.substrates.health.metrics_pages import USUAL_PORTS, get_page
from fleetwarden.adapters.substrates.health.port_requests import may_speak_http
from fleetwarden.domain.errors import FleetError, Retryable
from fleetwarden.domain.fleet import Service
from fleetwarden.ports.substrates import ReplicaEndpoint

type Endpoints = Mapping[str, Sequence[ReplicaEndpoint] | FleetError]


def endpoints(observer: DockerFleetObserver, services: Sequence[Service]) -> Endpoints:
    remote = Retryable("its engine is on another host, whose containers this plane cannot reach: use another source")
    found: dict[str, Sequence[ReplicaEndpoint] | FleetError] = dict.fromkeys((each.name for each in services), remote)
    for batch in observer.batches(services):
        try:
            found |= _of_batch(observer, batch)
        except EngineError as error:
            found |= dict.fromkeys((each.name for each in batch), Retryable(str(error)))
    return found


def _of_batch(observer: DockerFleetObserver, batch: Sequence[Service]) -> Endpoints:
    specs, endpoint = {service.name: spec_of(service) for service in batch}, observer.endpoint(spec_of(batch[0]))
    is_neighbour = routes.runs_the_plane(endpoint.engine)
    if not (is_neighbour or endpoint.engine.address.startswith("unix:")):
        return {}
    if spec_of(batch[0]).swarm:
        swarm = read_services(endpoint.engine, {spec.swarm for spec in specs.values()})
        return {name: _of_tasks(swarm[spec.swarm]) if spec.swarm in swarm else () for name, spec in specs.items()}
    replicas = endpoint.replicas([spec.selector for spec in specs.values()])
    return {
        name: [
            ReplicaEndpoint(
                id=each.name,
                run=each.container.identity,
                ports=partial(_container_ports, each.container),
                get=partial(_container_page, each.container, is_neighbour=is_neighbour),
            )
            for each in replicas[spec.selector]
            if each.container.state == "running" and each.container.health != "starting"
        ]
        for name, spec in specs.items()
    }


def _container_ports(container: Container) -> Sequence[int]:
    return sorted(filter(may_speak_http, routes.declared_ports(json.loads(container.inspection)))) or USUAL_PORTS


def _container_page(container: Container, port: int, path: str, *, is_neighbour: bool) -> bytes:
    if route := (routes.routes_to(container, [port], (), is_neighbour=is_neighbour) or {}).get(port):
        return get_page(*route, path)
    if container.shares_ports:
        raise Retryable("it shares its network, so a port there may be another program's: use another source")
    networks = json.loads(container.inspection)["NetworkSettings"]["Networks"] or {}
    raise Retryable(f"the plane has no route to it: connect the plane to the network {min(networks, default='of it')}")


def _of_tasks(service: SwarmService) -> list[ReplicaEndpoint]:
    published = (service.spec.get("EndpointSpec") or {}).get("Ports") or ()
    ports = [each["TargetPort"] for each in published if each.get("Protocol", "tcp") == "tcp"]
    return [
        ReplicaEndpoint(
            id=task["ID"][:12],
            run=task["ID"],
            ports=lambda: list(filter(may_speak_http, ports)) or USUAL_PORTS,
            get=partial(_task_page, task),
        )
        for task in service.running
    ]


def _task_page(task: Json, port: int, path: str) -> bytes:
    attachments = [each for each in task.get("NetworksAttachments") or () if not each["Network"]["Spec"].get("Ingress")]
    addresses = (address.partition("/")[0] for each in attachments for address in each.get("Addresses") or ())
    if address := routes.attached_among(addresses):
        return get_page(address, port, path)
    raise Retryable("the plane has no route to it: run the plane on an overlay network of the service")
