"""Probe containers from outside, by the `health` block of their service.

The result takes the place of the engine's own health status, so the rest of the substrate treats both alike. A check
proves nothing until it has passed once, and neither does a probe that has no route to the container.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from functools import partial

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState
from fleetwarden.adapters.substrates.health import probes
from fleetwarden.adapters.substrates.health.history import ProbeResult, judge
from fleetwarden.adapters.substrates.health.monitor import Probe, ProbeMonitor
from fleetwarden.adapters.substrates.placeholders import expand, placeholders
from fleetwarden.domain.fleet import HealthCheck, HealthKind, InstanceStatus, Service
from fleetwarden.domain.identifiers import SECOND, Micros, digest
from fleetwarden.ports.system import Clock

_HEALTH = {InstanceStatus.UP: "healthy", InstanceStatus.DOWN: "unhealthy"}
_INHERITED = ("PATH", "HOME", "LANG", "DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_CONFIG")


class ExternalChecks:
    """The declared checks of one endpoint. `environment` is the plane's own."""

    def __init__(self, state: EndpointState, clock: Clock, environment: Mapping[str, str]) -> None:
        self._state = state
        self._clock = clock
        self._environment = {name: environment[name] for name in _INHERITED if name in environment}
        self._monitor = ProbeMonitor()
        self._services: dict[str, Service] = {}  # by selector

    def declare(self, services: Iterable[Service]) -> None:
        """Register the services that declare a health check, and forget those that no longer do."""
        for service in services:
            spec = spec_of(service)
            if spec.health.kind is HealthKind.ALIVE:
                self._services.pop(spec.selector, None)
            else:
                self._services[spec.selector] = service

    def close(self) -> None:
        self._monitor.close()

    def probe(self, by_service: Iterable[Sequence[Container]], addresses: Mapping[str, str], at: Micros) -> None:
        """Probe the running containers that have a declared check.

        `addresses` gives, by container id, the address of each container that shares another's network.
        """
        planned = [
            [probe for container in containers if (probe := self._probe_of(container, addresses)) is not None]
            for containers in by_service
        ]
        self._monitor.probe(planned, at)

    def applied_to(self, container: Container) -> Container:
        """The container with the health that its declared check shows."""
        if (service := self._service_of(container)) is None:
            return container
        spec = spec_of(service)
        check, history = spec.health, self._monitor.history(_key(container, spec.health))
        target = digest(check.target)
        if history.was_healthy:
            self._state.record_check(spec.selector, target)
        status, detail = judge(check, history, (self._clock.now() - container.started_at) / SECOND)
        cannot_run = status is InstanceStatus.UNKNOWN and history.at is None and bool(history.detail)
        counts = history.at is not None and (history.passed is not None or status is InstanceStatus.DOWN)
        health = "unhealthy" if cannot_run else _HEALTH.get(status, "starting")
        return replace(
            container,
            health="unreachable" if history.unreachable else health,
            was_healthy=history.was_healthy,
            start_period_s=check.start_grace_s,
            probe_output=detail,
            probed=(history.since, history.at or 0) if counts else (0, 0),
            startup_s=check.start_grace_s + check.timeout_s,
            failing=history.failures > 0,
            probed_by_plane=True,
            check_unproven=cannot_run or self._state.check(spec.selector) != target,
        )

    def _probe_of(self, container: Container, addresses: Mapping[str, str]) -> Probe | None:
        if container.state != "running" or (service := self._service_of(container)) is None:
            return None
        check = spec_of(service).health
        return Probe(_key(container, check), check, partial(self._probe_container, service, container, addresses))

    def _service_of(self, container: Container) -> Service | None:
        specs = labels.specs_of(container.name, container.labels) if self._services else ()
        return next(filter(None, (self._services.get(spec.selector) for spec in specs)), None)

    def _probe_container(self, service: Service, container: Container, addresses: Mapping[str, str]) -> ProbeResult:
        check, address = spec_of(service).health, container.address or addresses.get(container.id, "")
        if not address and _uses_address(check):
            return ProbeResult(None, "the container has no IP address")
        result = self._run_check(service, container, address)
        if not result.ok and (problem := missing_route(check, container, address)):
            return ProbeResult(None, problem, unreachable=True)
        return result

    def _run_check(self, service: Service, container: Container, address: str) -> ProbeResult:
        spec = spec_of(service)
        check = spec.health
        values = {"address": address, "container": container.name, "name": service.name}
        if check.kind is HealthKind.HTTP:
            return probes.http_probe(expand(check.http, values), check.timeout_s)
        if check.kind is HealthKind.TCP:
            return probes.tcp_probe(int(check.tcp), check.timeout_s, address)
        command = [expand(word, values) for word in check.command]
        return probes.command_probe(command, spec.folder, self._environment, check.timeout_s)


def _uses_address(check: HealthCheck) -> bool:
    return bool(check.tcp) or "address" in placeholders(" ".join((check.http, *check.command)))


def missing_route(check: HealthCheck, container: Container, address: str) -> str:
    """Why the check cannot reach the container at this address, or ""."""
    if not (address and _uses_address(check)) or probes.has_route(address, check.timeout_s):
        return ""
    networks = json.loads(container.inspection)["NetworkSettings"]["Networks"] or {}
    named = (f"the network {name}" for name, each in networks.items() if each.get("IPAddress") == address)
    return f"its health check has no route to {address}: connect the plane to {next(named, 'its network')}"


def _key(container: Container, check: HealthCheck) -> object:
    """Return the key of a probe history, which depends on the container's run and the check's target.

    An edited check starts a new history, since the old check's passes say nothing about it.
    """
    return container.identity, check.target
