"""One action in progress: its deadline, its writes to the engine, and the steps that it has completed."""

from collections.abc import Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager, nullcontext, suppress

from fleetwarden.adapters.substrates.docker.actions import addresses
from fleetwarden.adapters.substrates.docker.client.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.adapters.substrates.docker.workloads import start_lock
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause
from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.errors import NotCalled, Refused
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.releases.revisions import DEFINITION
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.ports.actuation import ActuationCall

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
        self.notes: list[Reason] = []  # of a rollout's step, after what it has completed
        self.output = ""  # of a failed new container that the step has removed
        named = Revision(version=str(self.params.get("version", "")), definition=str(self.params.get(DEFINITION, "")))
        restores = call.request.kind == Kind.ROLLBACK
        self.revision = call.request.revision or (named if restores else Revision(version=named.version))
        clones = restores and not self.spec.swarm
        self.served = endpoint.served.get(self.spec.selector, self.revision) if clones else None
        self.evidence: dict[str, JsonValue] = {}  # for the outcome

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
        """Send a write request to the engine, within the action's deadline.

        Raises NotCalled, NoResponse, or Refused if the engine rejects the write.
        """
        self.check_deadline()
        self.wrote = True
        try:
            with self.engine_errors(method):
                reply = self.engine.write(method, path, body, query, self.left_s + LAST_WRITE_S, headers)
        finally:
            self.endpoint.inventory.invalidate(path.split("/")[2])
        if path == "/containers/create":  # its event may come after the next list
            self.endpoint.inventory.invalidate(reply["Id"])
        return reply

    @contextmanager
    def engine_errors(self, method: str) -> Iterator[None]:
        """Raise the error of a write as NoResponse or Refused."""
        try:
            yield
        except EngineError as error:
            # 502 to 504 come from a proxy, and a Swarm manager that times out may still commit the write.
            # So may an earlier removal that got no reply.
            pending = "DeadlineExceeded" in str(error) or (method == "DELETE" and "already in progress" in str(error))
            if error.status is None or error.status > 500 or pending:
                raise NoResponse(str(error)) from error
            code = "denied" if error.status in (401, 403) else "engine_error"
            raise Refused(str(error), code="target_changed" if "out of sequence" in str(error) else code) from error

    def depart(self, container: Container, cause: ExitCause) -> Future[None]:
        """Begin the stop of a scale-down, which may outlast the action. See `Departures.begin`."""
        self.check_deadline()
        self.wrote = True
        return self.endpoint.departures.begin(container, cause, self.call.key)

    def end_run(self, container: Container, cause: ExitCause, verb: str = "stop") -> None:
        """Stop or restart."""
        with addresses.released(self.endpoint, container, self.left_s / 2):
            self._end_run(container, cause, verb)

    def _end_run(self, container: Container, cause: ExitCause, verb: str) -> None:
        """Stop or restart a container, recording the cause first so that the exit is not seen as manual."""
        self.check_deadline()
        self.unlock(container)
        state, now = self.endpoint.state, self.endpoint.clock.now()
        state.update(container.id, own_run=container.started_at, own_cause=cause, own_key=self.call.key, own_at=now)
        repairs = verb == "restart" and container.health == "unhealthy"
        timeout_s = container.repair_timeout_s if repairs else container.stop_timeout_s
        if self.call.request.kind in ROLLOUTS and container.serving:
            timeout_s = container.release_timeout_s
        try:
            looping = self.engine.is_podman and verb == "stop" and container.restarts and container.restart_count
            with self._without_restarts(container) if looping else nullcontext():
                self.write(f"/containers/{container.id}/{verb}", t=timeout_s)
        except Refused as error:
            if error.code == "denied":
                state.update(container.id, own_run=-1)
            raise

    @contextmanager
    def _without_restarts(self, container: Container) -> Iterator[None]:
        """Suspend the container's restart policy for the duration of the block.

        Podman ignores a stop between two runs, and restarts without backoff.
        """
        path, state = f"/containers/{container.id}", self.endpoint.state
        try:
            self.write(f"{path}/update", {"RestartPolicy": {"Name": "no"}})
            yield
            with suppress(Refused):  # by a proxy
                self.write(f"/libpod{path}/wait", condition="exited")  # its cleanup would apply the policy
            state.update(container.id, own_run=(self.endpoint.inventory.inspect(container.id) or container).started_at)
        finally:
            policy = {"Name": container.restart_policy, "MaximumRetryCount": container.retries_max}
            self.write(f"{path}/update", {"RestartPolicy": policy})

    def lock(self, container: Container) -> None:
        """Keep a stopped container from starting, unless a proxy would deny its unlocking. See `start_lock`."""
        if container.locked or self.engine.is_podman or "network" in container.namespaces:
            return
        try:
            self._set_lock(container, "disconnect")
        except NotCalled:
            raise
        except Refused as error:  # the engine says that it is not connected
            if error.code == "denied":
                return
        with suppress(Refused):
            self._set_lock(container, "connect")

    def unlock(self, container: Container) -> None:
        if container.locked:
            self._set_lock(container, "disconnect")

    def _set_lock(self, container: Container, verb: str) -> None:
        try:
            self.write(f"/networks/{start_lock.NETWORK}/{verb}", {"Container": container.id, "Force": True})
        finally:
            self.endpoint.inventory.invalidate(container.id)

    def note(self, text: str) -> None:
        """Add to the outcome's detail, unless it is empty."""
        self.completed += filter(None, [text])
