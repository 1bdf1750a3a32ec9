"""Observe containers, and capture their logs as evidence."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from fleetwarden.adapters.substrates.docker.container import STOP_TIMEOUT_S, Container, ExitCause
from fleetwarden.adapters.substrates.docker.engine import Engine, EngineError
from fleetwarden.adapters.substrates.docker.events import EventWatcher
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.status import roll_up
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.identifiers import Micros, digest
from fleetwarden.domain.redaction import redact_output
from fleetwarden.ports.evidence import InstanceEvidence

__all__ = ["DockerFleetObserver"]


class DockerFleetObserver:
    """A `FleetObserver` and `EvidenceSource` for the Docker services of one host.  Replica ids are container names."""

    name = substrate = DockerSpec.substrate
    substrates = frozenset({DockerSpec.substrate})

    def __init__(self, engine: Engine, events: EventWatcher, *, host: str) -> None:
        self._engine = engine
        self._events = events
        self._host = host
        self._stop_timeouts: dict[str, int] = {}

    def observe(self, services: Sequence[Service], at: Micros) -> Mapping[str, ObservedService]:
        local = {
            service.spec.selector: service.name
            for service in services
            if isinstance(service.spec, DockerSpec) and service.host in ("", self._host)
        }
        if not local:
            return {}
        self._events.watch(local)
        found = self._engine.containers(local)
        return {name: self._service(name, selector, found[selector], at) for selector, name in local.items()}

    def stop_timeout_s(self, service: Service) -> int:
        """The longest stop timeout among the service's containers when they were last observed."""
        return self._stop_timeouts.get(service.name, STOP_TIMEOUT_S)

    def replica(self, container: Container) -> ObservedInstance:
        status, detail = container.status(self._events.exit_cause(container))
        return ObservedInstance(
            id=container.name,
            status=status,
            detail=detail,
            version=container.image,
            started_at=container.started_at or None,
            identity=container.identity,
        )

    def _service(self, name: str, selector: str, containers: Sequence[Container], at: Micros) -> ObservedService:
        if not containers:
            detail = self._engine.not_found(selector)
            return ObservedService(
                name=name, observed_at=at, source=self.name, status=ServiceStatus.UNKNOWN, detail=detail
            )
        self._stop_timeouts[name] = max(container.stop_timeout_s for container in containers)
        replicas = tuple(self.replica(container) for container in containers)
        status, detail = roll_up(replicas, total=len(replicas), wanted=len(replicas), presence=Presence.STARTED)
        stopped = all(self._stopped(container) for container in containers)
        images = {container.image for container in containers}
        return ObservedService(
            name=name,
            observed_at=at,
            source=self.name,
            status=ServiceStatus.DOWN if stopped else status,
            presence=Presence.STOPPED_BY_OTHER if stopped else Presence.STARTED,
            ready=sum(replica.status is InstanceStatus.UP for replica in replicas),
            existing=sum(container.state == "running" for container in containers),
            total=len(replicas),
            version=images.pop() if len(images) == 1 else "",
            instances=replicas,
            detail=detail,
            uid=digest([container.id for container in containers]),
        )

    def _stopped(self, container: Container) -> bool:
        if container.state == "exited":
            return self._events.exit_cause(container) is ExitCause.STOPPED
        return container.state == "paused"

    def capture(
        self, service: Service, only: frozenset[str] | None, *, lines_max: int, bytes_max: int
    ) -> Sequence[InstanceEvidence]:
        assert isinstance(service.spec, DockerSpec)
        [containers] = self._engine.containers([service.spec.selector]).values()
        chosen = [container for container in containers if only is None or container.name in only]
        return [self._evidence(container, lines_max, bytes_max) for container in chosen]

    def _evidence(self, container: Container, lines_max: int, bytes_max: int) -> InstanceEvidence:
        try:
            output = self._engine.logs(container, lines_max + 1)
        except EngineError:  # some logging drivers cannot be read
            output = b""
        truncated = len(output) > bytes_max
        # A partial first line is dropped: a secret that is cut in two would not be recognised.
        lines = output[-bytes_max:].decode(errors="replace").splitlines()[1 if truncated else 0 :]
        replica = self.replica(container)
        return InstanceEvidence(
            id=replica.id,
            status=replica.status.value,
            version=replica.version,
            started_at=replica.started_at,
            ended=container.exit_description if container.state in ("exited", "restarting") else "",
            lines=tuple(redact_output(lines[-lines_max:], container.env))[::-1],
            cut=truncated or len(lines) > lines_max,
        )
