"""Restart containers: one replica, or a whole service as a rolling restart.

The engine has no conditional restart, so each container is inspected again right before its call and addressed by id.
A container that was stopped, paused, recreated or restarted since the authorising observation is not touched.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from threading import Event

from fleetwarden.adapters.substrates.docker.container import Container
from fleetwarden.adapters.substrates.docker.engine import Engine, EngineError
from fleetwarden.adapters.substrates.docker.events import EventWatcher
from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.domain.actions import ActionRequest, Kind, Outcome
from fleetwarden.domain.errors import NotCalled, Refused
from fleetwarden.domain.fleet import InstanceStatus, Service
from fleetwarden.ports.actuation import ActuationCall
from fleetwarden.ports.system import Clock

__all__ = ["DockerActuator"]

DEADLINE_MAX_S = 600.0
START_S = 60.0
POLL_S = 0.25
MOUNTS = Path("/proc/self/mountinfo")


class _NoResponse(Exception):
    """A restart call was sent, and its outcome is unknown."""


class DockerActuator:
    """See `FleetActuator`."""

    substrate = DockerSpec.substrate
    kinds: frozenset[str] = frozenset({Kind.RESTART})
    simulates = False
    lateness_s: float | None = None  # a stalled engine may execute a queued call at any later time
    acknowledged_is_final = True

    def __init__(
        self, clock: Clock, engine: Engine, events: EventWatcher, observer: DockerFleetObserver, *, host: str
    ) -> None:
        self._clock = clock
        self._engine = engine
        self._events = events
        self._observer = observer
        self._host = host

    def deadline_s(self, request: ActionRequest, service: Service) -> float:
        if "replica" not in request.params:
            return DEADLINE_MAX_S
        return min(DEADLINE_MAX_S, self._observer.stop_timeout_s(service) + START_S)

    def refusal(self, request: ActionRequest, service: Service) -> str | None:
        if request.kind not in self.kinds or not isinstance(service.spec, DockerSpec):
            return "unsupported_kind: only restarts of containers are supported on Docker"
        if service.host not in ("", self._host):
            return f"wrong_host: {service.name} belongs to host {service.host}, this plane runs on {self._host}"
        return None

    def actuate(self, call: ActuationCall) -> Outcome:
        """Failure codes: no_such_replica, not_running, self_target, target_changed, engine_error, and partial if some
        containers were restarted.  no_response is an unknown outcome.
        """
        if (refusal := self.refusal(call.request, call.service)) is not None:
            code, _, detail = refusal.partition(": ")
            return Outcome(ok=False, code=code, detail=detail)
        restarted: list[Container] = []
        try:
            for container in self._targets(call):
                if self._observer.replica(container).status is not InstanceStatus.DOWN:
                    self._await_ready(restarted, call.deadline)
                self._restart(container, call)
                restarted.append(container)
        except _NoResponse as error:
            return Outcome(ok=False, unknown_outcome=True, code="no_response", detail=str(error))
        except (NotCalled, EngineError, Refused) as error:
            if restarted:
                return Outcome(ok=False, code="partial", detail=f"restarted {_names(restarted)}, then stopped: {error}")
            if isinstance(error, NotCalled | EngineError):
                raise NotCalled(str(error)) from error
            return Outcome(ok=False, code=error.code, detail=str(error))
        return Outcome(ok=True, detail=f"restarted {_names(restarted)}")

    def _targets(self, call: ActuationCall) -> list[Container]:
        """The containers to restart, failed ones first."""
        assert isinstance(call.service.spec, DockerSpec)
        selector, replica = call.service.spec.selector, call.request.params.get("replica")
        containers = self._engine.containers([selector])[selector]
        if not containers:
            raise Refused(self._engine.not_found(selector), code="no_such_replica")
        chosen = [container for container in containers if replica is None or container.name == str(replica)]
        if not chosen:
            raise Refused(f"no replica {replica}; expected one of {_names(containers)}", code="no_such_replica")
        status = {container.id: self._observer.replica(container).status for container in chosen}
        if _own_container_id() in status:
            raise Refused(f"this plane runs in {selector} and does not restart itself", code="self_target")
        targets = [container for container in chosen if status[container.id] is not InstanceStatus.UNKNOWN]
        if not targets:
            raise Refused(f"stopped or paused: {_names(chosen)}; use docker start or unpause", code="not_running")
        return sorted(targets, key=lambda container: status[container.id] is not InstanceStatus.DOWN)

    def _restart(self, container: Container, call: ActuationCall) -> None:
        expected = [container] if call.observed is None else call.observed.instances
        current = self._engine.inspect(container.id)
        if (
            current is None
            or current.identity not in {replica.identity for replica in expected}
            or self._observer.replica(current).status is InstanceStatus.UNKNOWN
        ):
            raise Refused(f"{container.name} has changed since it was observed", code="target_changed")
        if self._clock.monotonic() >= call.deadline:
            raise NotCalled(f"the deadline passed before {container.name} was restarted")
        try:
            self._engine.restart(current)
        except EngineError as error:
            if error.status is None or error.status > 500:  # 502 to 504 come from a proxy, which does not know either
                raise _NoResponse(f"restart of {container.name}: {error}") from error
            if error.status not in (401, 403):  # a denied call has not stopped it
                self._events.restart_failed(current)
            raise Refused(str(error), code="engine_error") from error

    def _await_ready(self, restarted: Sequence[Container], deadline: float) -> None:
        """Wait until every restarted container is up, before a serving one is taken down."""
        for container in restarted:
            while True:
                current = self._engine.inspect(container.id)
                status = InstanceStatus.UNKNOWN if current is None else self._observer.replica(current).status
                if status is InstanceStatus.UP:
                    break
                if status is not InstanceStatus.STARTING or self._clock.monotonic() >= deadline:
                    raise Refused(f"{container.name} did not become healthy")
                self._clock.wait(Event(), POLL_S)


def _names(containers: Sequence[Container]) -> str:
    more = f" and {len(containers) - 5} more" if len(containers) > 5 else ""
    return ", ".join(container.name for container in containers[:5]) + more


def _own_container_id() -> str:
    """The id of the container that this process runs in, from the mount of its /etc/hostname; "" outside one."""
    try:
        found = re.search(r"/([0-9a-f]{64})/hostname /etc/hostname ", MOUNTS.read_text(errors="replace"))
    except OSError:
        return ""
    return "" if found is None else found[1]
