"""The connection to a Docker engine.  Only this module uses the SDK, which it imports on first use."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from importlib.util import find_spec
from threading import Lock
from typing import TYPE_CHECKING, Any

from fleetwarden.adapters.substrates.docker.container import Container
from fleetwarden.adapters.substrates.docker.spec import selectors_of
from fleetwarden.domain.errors import Misconfigured, Retryable
from fleetwarden.domain.redaction import redact

if TYPE_CHECKING:
    from docker import APIClient
    from docker.types import CancellableStream

__all__ = ["Engine", "EngineError", "require_sdk"]

DEFAULT_ADDRESS = "unix:///var/run/docker.sock"
READ_TIMEOUT_S = 8  # below the observer port's bound of 10 s
RESTART_TIMEOUT_S = 50  # the SDK adds the container's stop timeout


class EngineError(Retryable):
    """A failed call.  `status` is the HTTP status, or None if there was no response."""

    status: int | None = None


def require_sdk() -> None:
    """Raise Misconfigured if the Docker SDK is not installed."""
    found = find_spec("docker")
    if found is None or found.origin is None:  # a folder named docker is a namespace package
        raise Misconfigured("the Docker SDK is not installed: install fleetwarden with its docker extra")


class Engine:
    """The engine that DOCKER_HOST names, or the default socket.  Every call may raise EngineError; none is retried."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = {**environment, "DOCKER_HOST": environment.get("DOCKER_HOST") or DEFAULT_ADDRESS}
        self._address = redact(self._environment["DOCKER_HOST"])
        self._lock = Lock()
        self._clients: dict[int, APIClient] = {}  # by timeout, which the SDK sets per client

    def containers(self, selectors: Iterable[str]) -> Mapping[str, Sequence[Container]]:
        """The containers of each selector, sorted by name: one list call, and one inspection per match."""
        found: dict[str, list[Container]] = {selector: [] for selector in selectors}
        with self._client() as client:
            listed = client.containers(all=True)
        for entry in listed:
            labels = entry.get("Labels") or {}
            matches = found.keys() & {match for name in entry["Names"] or () for match in selectors_of(name, labels)}
            if matches and (container := self.inspect(entry["Id"])) is not None:
                for selector in matches:
                    found[selector].append(container)
        return {selector: sorted(group, key=lambda container: container.name) for selector, group in found.items()}

    def not_found(self, selector: str) -> str:
        """The message for a selector without containers."""
        return f"{selector} not found at {self._address}; check the name with docker ps --all"

    def inspect(self, container_id: str) -> Container | None:
        """The container, or None if it has been removed."""
        try:
            with self._client() as client:
                body = client.inspect_container(container_id)
        except EngineError as error:
            if error.status == 404:
                return None
            raise
        return Container.from_inspection(body)

    def restart(self, container: Container) -> None:
        with self._client(RESTART_TIMEOUT_S) as client:
            client.restart(container.id, timeout=container.stop_timeout_s)

    def logs(self, container: Container, lines: int) -> bytes:
        with self._client() as client:
            return client.logs(container.id, tail=lines)

    def events(self, actions: Sequence[str]) -> CancellableStream[dict[str, Any]]:
        """Stream container events, beginning with those that the engine still has (at most 256 of any type)."""
        with self._client() as client:
            return client.events(since=1, filters={"type": "container", "event": list(actions)}, decode=True)

    def close(self) -> None:
        """Drop the connections.  The next call reconnects and negotiates the API version again."""
        with self._lock:
            clients, self._clients = self._clients, {}
        for client in clients.values():
            client.close()

    @contextmanager
    def _client(self, timeout_s: int = READ_TIMEOUT_S) -> Iterator[APIClient]:
        require_sdk()
        from docker import APIClient
        from docker.errors import APIError, DockerException
        from docker.utils import kwargs_from_env

        try:
            with self._lock:
                if timeout_s not in self._clients:
                    options = kwargs_from_env(self._environment)
                    self._clients[timeout_s] = APIClient(version="auto", timeout=timeout_s, **options)
                client = self._clients[timeout_s]
            yield client
        except APIError as error:
            if error.status_code == 400:  # an upgraded engine may have dropped our API version
                self.close()
            explanation = redact(str(error.explanation))[:300]
            failure = EngineError(f"Docker at {self._address} returned HTTP {error.status_code}: {explanation}")
            failure.status = error.status_code
            raise failure from error
        except (DockerException, OSError) as error:
            raise EngineError(f"cannot reach Docker at {self._address}: {_root_cause(error)}") from error


def _root_cause(error: BaseException) -> str:
    """Unwrap the exceptions of the SDK, requests and urllib3, and add the remedy."""
    while (inner := error.__cause__ or error.__context__) is not None:
        error = inner
    if isinstance(error, PermissionError):
        return "permission denied; give the plane's user access to the socket"
    cause = error.strerror if isinstance(error, OSError) and error.strerror else redact(str(error))
    return f"{cause}; check that the engine runs and DOCKER_HOST is right"
