"""Reach the metrics pages of containers and Swarm tasks, where the plane has a route to them."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial

from fleetwarden.adapters.substrates.docker.client.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.observation import routes
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.adapters.substrates.docker.workloads.swarm import SwarmService, container_of, read_services
from fleetwarden.adapters.substrates.health.metrics_pages import JSON, METRICS, USUAL_PORTS, Form, get_page
from fleetwarden.adapters.substrates.health.port_requests import may_speak_http
from fleetwarden.domain.errors import FleetError, Retryable
from fleetwarden.domain.fleet import Service
from fleetwarden.ports.substrates import ReplicaEndpoint

_REMOTE = "its engine is on another host, whose containers this plane cannot reach: use another source"

type Endpoints = Mapping[str, Sequence[ReplicaEndpoint] | FleetError]


def endpoints(observer: DockerFleetObserver, services: Sequence[Service]) -> Endpoints:
    remote = Retryable(_REMOTE)
    found: dict[str, Sequence[ReplicaEndpoint] | FleetError] = dict.fromkeys((each.name for each in services), remote)
    for batch in observer.batches(services):
        try:
            found |= _batch_endpoints(observer, batch)
        except EngineError as error:
            found |= dict.fromkeys((each.name for each in batch), Retryable(str(error)))
    return found


def _batch_endpoints(observer: DockerFleetObserver, batch: Sequence[Service]) -> Endpoints:
    specs, endpoint = {service.name: spec_of(service) for service in batch}, observer.endpoint(spec_of(batch[0]))
    is_neighbour = routes.runs_the_plane(endpoint.engine)
    if spec_of(batch[0]).swarm:
        swarm = read_services(endpoint.engine, {spec.swarm for spec in specs.values()})
        found = {
            name: _task_endpoints(swarm[spec.swarm]) if spec.swarm in swarm else [] for name, spec in specs.items()
        }
    else:
        replicas = endpoint.replicas([spec.selector for spec in specs.values()])
        found = {
            name: _replica_endpoints(endpoint, replicas[spec.selector], is_neighbour=is_neighbour)
            for name, spec in specs.items()
        }
    if is_neighbour or endpoint.engine.address.startswith("unix:"):
        return found
    return {name: [replace(each, get=_no_page, get_json=_no_page) for each in own] for name, own in found.items()}


def _no_page(_port: int, _path: str) -> bytes:
    raise Retryable(_REMOTE)


def _replica_endpoints(endpoint: Endpoint, replicas: Sequence[Replica], *, is_neighbour: bool) -> list[ReplicaEndpoint]:
    """Return an endpoint for each running replica that has finished starting.

    During a replacement, the old container represents its replica for as long as it runs.
    """
    containers = {
        each.name: each.settled if each.settled.state == "running" else each.container
        for each in replicas
        if not each.parked
    }
    return [
        ReplicaEndpoint(
            id=name,
            run=container.identity,
            ports=partial(_container_ports, container),
            get=partial(_fetch_container_page, METRICS, container, is_neighbour=is_neighbour),
            get_json=partial(_fetch_container_page, JSON, container, is_neighbour=is_neighbour),
            run_command=partial(_run_command, endpoint, container),
            has_process=partial(_container_has, container),
        )
        for name, container in containers.items()
        if container.state == "running" and container.health != "starting"
    ]


def _run_command(endpoint: Endpoint, container: Container, command: Sequence[str], timeout_s: float) -> bytes:
    """Run a command in a container, and return its output.

    The engine cannot end a command that hangs, so no further command starts while that one runs.
    """
    engine, now_s = endpoint.engine, endpoint.clock.monotonic()
    if not engine.acting:
        raise Retryable("a plane that does not act on Docker runs no command in a container")
    earlier, began_s = endpoint.unended_commands.get(container.id, ("", now_s))
    if now_s - began_s >= timeout_s:
        if (engine.find(f"/exec/{earlier}/json") or {}).get("Running"):
            raise Retryable("its command has not ended since an earlier reading")
        endpoint.unended_commands.pop(container.id, None)
    body = {"Cmd": list(command), "AttachStdout": True}
    run = engine.write("POST", f"/containers/{container.id}/exec", body, {}, timeout_s)["Id"]
    endpoint.unended_commands.setdefault(container.id, (run, now_s))
    output = engine.attach(f"/exec/{run}/start", timeout_s)
    if endpoint.unended_commands.get(container.id) == (run, now_s):
        endpoint.unended_commands.pop(container.id, None)
    return output


def _container_has(container: Container, host: str, _pid: int) -> bool:
    return bool(json.loads(container.inspection)["Config"].get("Hostname") == host)


def _task_has(task: Json, host: str, _pid: int) -> bool:
    return host == (task["Spec"]["ContainerSpec"].get("Hostname") or container_of(task)[:12])


def _container_ports(container: Container) -> Sequence[int]:
    return sorted(filter(may_speak_http, routes.declared_ports(json.loads(container.inspection)))) or USUAL_PORTS


def _fetch_container_page(form: Form, container: Container, port: int, path: str, *, is_neighbour: bool) -> bytes:
    if route := (routes.routes_to(container, [port], (), is_neighbour=is_neighbour) or {}).get(port):
        return get_page(*route, path, form)
    if container.shares_ports:
        raise Retryable("it shares its network, so a port there may be another program's: use another source")
    networks = json.loads(container.inspection)["NetworkSettings"]["Networks"] or {}
    raise Retryable(f"the plane has no route to it: connect the plane to the network {min(networks, default='of it')}")


def _task_endpoints(service: SwarmService) -> list[ReplicaEndpoint]:
    published = (service.spec.get("EndpointSpec") or {}).get("Ports") or ()
    running = service.running
    ports = [each["TargetPort"] for each in published if each.get("Protocol", "tcp") == "tcp"]
    return [
        ReplicaEndpoint(
            id=name,
            run=task["ID"],
            ports=lambda: list(filter(may_speak_http, ports)) or USUAL_PORTS,
            get=partial(_fetch_task_page, METRICS, task),
            get_json=partial(_fetch_task_page, JSON, task),
            has_process=partial(_task_has, task),
        )
        for name, tasks in service.slots.items()
        for task in tasks
        if task in running
    ]


def _fetch_task_page(form: Form, task: Json, port: int, path: str) -> bytes:
    attachments = [each for each in task.get("NetworksAttachments") or () if not each["Network"]["Spec"].get("Ingress")]
    addresses = (address.partition("/")[0] for each in attachments for address in each.get("Addresses") or ())
    if address := routes.attached_among(addresses):
        return get_page(address, port, path, form)
    raise Retryable("the plane has no route to it: run the plane on an overlay network of the service")
