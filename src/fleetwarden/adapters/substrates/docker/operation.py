"""One action in progress: its deadline, its writes to the engine, and the steps that it has completed."""

from __future__ import annotations

from collections.abc import Mapping
from threading import Event

from fleetwarden.adapters.substrates.docker.container import Container, ExitCause
from fleetwarden.adapters.substrates.docker.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.errors import NotCalled, Refused
from fleetwarden.domain.fleet import InstanceStatus
from fleetwarden.domain.rollouts.versions import NOT_UP
from fleetwarden.ports.actuation import ActuationCall

__all__ = ["NoResponse", "Operation"]

POLL_S = 0.2
LAST_WRITE_S = 5.0  # the time that a write may take beyond the deadline


class NoResponse(Exception):
    """A write was sent, and its outcome is unknown."""


class Operation:
    def __init__(self, endpoint: Endpoint, call: ActuationCall) -> None:
        self.endpoint = endpoint
        self.engine = endpoint.engine
        self.call = call
        self.params = call.request.params
        self.spec = spec_of(call.service)
        self.wrote = False
        self.completed: list[str] = []
        self.revision = call.request.revision or Revision(version=str(self.params.get("version", "")))
        self.created: Container | None = None  # the latest replacement
        self.caveat = ""  # ends the outcome's detail

    @property
    def left_s(self) -> float:
        return self.call.deadline - self.endpoint.clock.monotonic()

    @property
    def version(self) -> str:
        """The image reference of a deploy or rollback."""
        return str(self.params["version"])

    @property
    def count(self) -> int:
        """The replica count of a start or scale."""
        return int(self.params.get("replicas", self.call.service.replicas))

    def check_deadline(self) -> None:
        if self.left_s <= 0:
            raise NotCalled("the action's deadline has passed")

    def write(
        self,
        path: str,
        /,
        body: Json | bytes | None = None,
        *,
        method: str = "POST",
        headers: Mapping[str, bytes] | None = None,
        **query: object,
    ) -> Json:
        """Raises NotCalled, NoResponse, or Refused if the engine rejects the write."""
        self.check_deadline()
        self.wrote = True
        try:
            return self.engine.write(method, path, body, query, self.left_s + LAST_WRITE_S, headers)
        except EngineError as error:
            # 502 to 504 come from a proxy, and a Swarm manager that times out may still commit the write.
            if error.status is None or error.status > 500 or "DeadlineExceeded" in str(error):
                raise NoResponse(str(error)) from error
            code = "denied" if error.status in (401, 403) else "engine_error"
            raise Refused(str(error), code="target_changed" if "out of sequence" in str(error) else code) from error
        finally:
            self.endpoint.inventory.invalidate(path.split("/")[2])

    def end_run(self, container: Container, cause: ExitCause, verb: str = "stop") -> None:
        """Stop or restart.  The cause is stored first, so that the exit is never taken for a manual stop."""
        self.check_deadline()
        state, now = self.endpoint.state, self.endpoint.clock.now()
        state.update(container.id, own_run=container.started_at, own_cause=cause, own_key=self.call.key, own_at=now)
        try:
            self.write(f"/containers/{container.id}/{verb}", t=container.stop_timeout_s)
        except Refused as error:
            if error.code == "denied":
                state.update(container.id, own_run=-1)
            raise

    def await_ready(self, container_id: str, name: str, *, stable_s: float = 0, reserve_s: float = 0) -> None:
        """Wait for the health check or, without one, for `stable_s`.  Gives up `reserve_s` before the deadline."""
        stable = self.left_s - stable_s
        while True:
            container = self.endpoint.inventory.inspect(container_id)
            if container is None:
                raise Refused(f"{name} was removed", code="target_changed")
            if self.endpoint.probe([[container]], self.endpoint.clock.now()):
                container = self.endpoint.checks.applied_to(container)
            replica = self.endpoint.replica(container)
            if replica.stopped_by_other:
                raise Refused(f"{name} was stopped or paused outside fleetwarden", code="target_changed")
            if container.state != "running" or container.restart_count or replica.status is InstanceStatus.DOWN:
                reason = replica.detail if container.state == "running" else container.exit_description
                raise Refused(f"{name} did not become healthy: {reason or 'it crashed'}", code=NOT_UP)
            if container.serving and (container.health or self.left_s <= stable):
                return
            if self.left_s <= reserve_s:
                raise Refused(f"{name} did not become healthy before the deadline", code="timed_out")
            self.endpoint.clock.wait(Event(), POLL_S)
