"""The connection to a Docker engine.  The SDK, imported on first use, provides transports and registry credentials.

Requests are sent as they are given: the SDK's helpers add defaults, which makes Swarm replace every task on a scale.
"""

import base64
import json
import os
import re
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from copy import copy
from importlib.util import find_spec
from itertools import chain
from pathlib import Path
from typing import Any, BinaryIO

import msgspec
lazy from docker import APIClient, auth
lazy from docker.errors import APIError, DockerException, create_api_error_from_http_exception
lazy from docker.types import CancellableStream
lazy from docker.utils import parse_repository_tag, version_lt
lazy from requests import HTTPError as StatusError
lazy from requests import Response
lazy from urllib3.exceptions import HTTPError

from fleetwarden.adapters.docker_config import config_file, read_login
from fleetwarden.adapters.substrates.docker.client import podman
from fleetwarden.adapters.substrates.docker.client.connection import resolve
from fleetwarden.adapters.substrates.docker.client.own_container import own_container_id
from fleetwarden.adapters.substrates.docker.spec import LOCAL
from fleetwarden.domain.errors import Misconfigured, Retryable
from fleetwarden.domain.secrets.redaction import redact
lazy from fleetwarden.adapters.substrates.docker.client.direct import DirectClient
lazy from fleetwarden.adapters.substrates.docker.client.ssh import SshClient

Json = dict[str, Any]
READ_TIMEOUT_S = 8  # below the observer port's bound of 10 s
RACE_REPEATS = 9
API_MAX = "1.51"  # later versions cannot tell a declared MAC address from a generated one
OUTPUT_MAX = 131_072  # bytes
STREAM_IDLE_S = 300  # a silent stream may be a dead connection
STREAM_CHUNK = 512  # bytes; a read of a stream without chunked encoding waits until it has that many
_TYPE_BITS = 0x8F280000  # of a file mode as the engine reports it; a regular file has none of them
_NETWORK_AND_IMAGE_EVENTS = ("connect", "disconnect", "pull", "push", "load", "tag", "untag", "delete")


class EngineError(Retryable):
    """A failed call.  `status` is the HTTP status, or None if there was no response."""

    status: int | None = None


def require_sdk() -> None:
    """Raise Misconfigured if the Docker SDK is not installed."""
    found = find_spec("docker")
    if found is None or found.origin is None:  # a folder named docker is a namespace package
        raise Misconfigured("the Docker SDK is not installed: install fleetwarden with its docker extra")


class Engine:
    """One engine, whose address is resolved once.  Every call may raise EngineError; see `_send` for retries."""

    def __init__(self, environment: Mapping[str, str], endpoint: str = LOCAL, tls: str = "") -> None:
        self._environment = environment
        self.connection = resolve(environment, endpoint, tls)
        self.address = redact(self.connection.address)
        self._connected: APIClient | None = None
        self.is_podman = False  # known once it is connected
        self.acting = False  # its plane may send more than reads
        self.on_answer: Callable[[], None] = lambda: None  # called after each read or write that has succeeded
        self._last_event_s = 0

    def read(self, path: str, /, **query: object) -> bytes:
        with self._client() as client:
            path = podman.path(path) if self.is_podman else path
            content = self._send(client, "GET", path, params=query, timeout=READ_TIMEOUT_S).content
            self.on_answer()
            return content

    def _send(self, client: APIClient, method: str, path: str, **options: Any) -> Response:
        """Send a request, and retry it if Podman has rejected it only because of an internal race."""
        for _ in range(RACE_REPEATS * self.is_podman):
            try:
                return _request(client, method, path, **options)
            except APIError as error:
                if not podman.has_raced(method, error.status_code, str(error.explanation)):
                    raise
        return _request(client, method, path, **options)

    def chunks(self, path: str, /, **query: object) -> Generator[bytes]:
        """Stream a body of any size."""
        with (
            self._client() as client,
            _request(client, "GET", path, params=query, timeout=READ_TIMEOUT_S, stream=True) as response,
        ):
            yield from response.iter_content(65_536)

    def read_start(self, path: str, bytes_max: int, /, **query: object) -> bytes:
        """Read at most the first `bytes_max` bytes of a response body."""
        body = bytearray()
        with closing(self.chunks(path, **query)) as chunks:
            for chunk in chunks:
                body += chunk
                if len(body) >= bytes_max:
                    break
        return bytes(body[:bytes_max])

    def get(self, path: str, **query: object) -> Any:
        body = msgspec.json.decode(self.read(path, **query))
        if self.is_podman and re.fullmatch("/images/.+/json", path):
            return podman.image(body, self._get_from_libpod(podman.path(path)))
        return podman.inspection(body) if self.is_podman and re.fullmatch("/containers/[^/]+/json", path) else body

    def changes(self, container_id: str, timeout_s: float) -> list[Json]:
        """Return the files in a container that differ from its image.

        The containerd image store compares every file for this.
        """
        with self._client() as client:
            return _request(client, "GET", f"/containers/{container_id}/changes", timeout=timeout_s).json() or []

    def modified_at(self, container_id: str, path: str) -> str:
        """The modification time of a path. For a bind mount, Docker reads it from the current source on the host."""
        return str(self._status_of(container_id, path)["mtime"])

    def _status_of(self, container_id: str, path: str) -> Json:
        with self._client() as client:
            options = {"params": {"path": path}, "timeout": READ_TIMEOUT_S}
            headers = _request(client, "HEAD", f"/containers/{container_id}/archive", **options).headers
            return dict(json.loads(base64.b64decode(headers.get("X-Docker-Container-Path-Stat", ""))))

    def find(self, path: str, **query: object) -> Json | None:
        """GET an object from the engine, or return None if it does not exist."""
        try:
            return dict(self.get(path, **query))
        except EngineError as error:
            if error.status == 404:
                return None
            raise

    def exists(self, path: str) -> bool:
        """Whether the object exists. An object that a proxy hides is assumed to exist."""
        try:
            return self.find(path) is not None
        except EngineError as error:
            if error.status not in (401, 403):
                raise
            return True

    def write(
        self,
        method: str,
        path: str,
        body: Json | bytes | None,
        query: Mapping[str, object],
        timeout_s: float,
        headers: Mapping[str, bytes] | None = None,
    ) -> Json:
        content = {"data" if isinstance(body, bytes) else "json": body}
        with self._client() as client:
            response = self._send(client, method, path, params=query, timeout=timeout_s, headers=headers, **content)
            self.on_answer()
            reply = {} if response.content.strip() in (b"", b"OK") else response.json()  # Podman may send that word
            return reply if isinstance(reply, dict) else {}  # the removal of an image returns a list

    def size_of_file(self, container_id: str, path: str) -> int | None:
        """The size of a regular file, 0 for any other entry, or None if the container has no such path."""
        try:
            status = self._status_of(container_id, path)
        except EngineError as error:
            if error.status == 404:
                return None
            raise
        return int(status["size"]) if not status["mode"] & _TYPE_BITS else 0

    @contextmanager
    def download(self, container_id: str, path: str) -> Iterator[BinaryIO]:
        """Open the tar archive of a container's file or folder."""
        options = {"params": {"path": path}, "timeout": (READ_TIMEOUT_S, STREAM_IDLE_S), "stream": True}
        with (
            self._client() as client,
            _request(client, "GET", f"/containers/{container_id}/archive", **options) as sent,
        ):
            sent.raw.decode_content = True
            yield sent.raw

    def upload(self, container_id: str, folder: str, archive: Iterable[bytes]) -> None:
        """Unpack a tar archive in a folder of a container."""
        options = {"params": {"path": folder}, "timeout": (READ_TIMEOUT_S, STREAM_IDLE_S), "data": archive}
        with self._client() as client:
            _request(client, "PUT", f"/containers/{container_id}/archive", **options)

    def import_image(self, archive: bytes, repository: str, tag: str, changes: Sequence[str], timeout_s: float) -> None:
        """Make an image of a root file system. `changes` are instructions such as `ENV`."""
        query = {"fromSrc": "-", "repo": f"{repository}:{tag}", "changes": changes}
        with self._client() as client:
            headers = {"Content-Type": "application/x-tar"}
            _request(client, "POST", "/images/create", params=query, data=archive, headers=headers, timeout=timeout_s)

    def missing_source(self, mounts: Iterable[Json]) -> str:
        """The first source of a bind mount that the host lacks, or "".

        An engine validates a new container's mounts before it looks for the image, so this request creates nothing.
        """
        bound = (each for each in mounts if each["Type"] == "bind")
        binds = [{"Type": "bind", "Source": each["Source"], "Target": each["Destination"]} for each in bound]
        try:
            if binds and self.is_podman:  # its compatible API would create the sources
                own = [{"type": "bind", "source": each["Source"], "destination": each["Target"]} for each in binds]
                body: Json = {"rootfs": "/dev/null/none", "command": ["none"], "mounts": own}
                self.write("POST", "/libpod/containers/create", body, {}, READ_TIMEOUT_S)
            elif binds:
                body = {"Image": f"sha256:{'0' * 64}", "HostConfig": {"Mounts": binds}}
                self.write("POST", "/containers/create", body, {}, READ_TIMEOUT_S)
        except EngineError as error:
            if error.status is None:
                raise
            if found := re.search("source path does not exist: (.+)|statfs (.+): no such file", str(error)):
                return found[1] or found[2]
        return ""

    def require_sources(self, container_id: str) -> None:
        """Raise EngineError if the source of a container's bind mount is missing from the host.

        Call this before reading the container's files, because Docker would then replace a missing source by an empty
        one.
        """
        creates = self.acting and not self.is_podman
        if creates and (path := self.missing_source(self.get(f"/containers/{container_id}/json")["Mounts"] or ())):
            raise EngineError(f"{path} is no longer on the host")

    def attach(self, path: str, timeout_s: float) -> bytes:
        """Start an exec, and return the end of its output: whole lines, of both streams."""
        options = {"json": {"Detach": False}, "stream": True, "timeout": (READ_TIMEOUT_S, timeout_s + READ_TIMEOUT_S)}
        output = b""
        with self._client() as client, _request(client, "POST", path, **options) as response:
            while header := response.raw.read(8):
                output += response.raw.read(int.from_bytes(header[4:]))
                if len(output) > OUTPUT_MAX:
                    output = output[-OUTPUT_MAX // 2 :].partition(b"\n")[2]
        return output

    def credentials(self, image: str) -> dict[str, bytes]:
        """Return the header with the current `docker login` for an image's registry, if there is a login.

        Do not cache the header, because tokens expire.
        """
        with self._client():
            registry = auth.resolve_repository_name(image)[0]
            login = read_login(config_file(self._environment), self._environment, registry).fields
            return {"X-Registry-Auth": auth.encode_header(login)} if login else {}

    def registry_digest(self, image: str) -> str:
        path, headers = f"/distribution/{image}/json", self.credentials(image)
        with self._client() as client:
            found = _request(client, "GET", path, headers=headers, timeout=READ_TIMEOUT_S).json()
            return str(found["Descriptor"]["digest"])

    def pull(self, image: str, platform: str = "") -> Iterator[Json]:
        """Yield progress messages.  A failure may arrive as a message with the key `error`."""
        with self._client() as client:
            repository, tag = parse_repository_tag(image)
            query = {"fromImage": repository, "tag": tag or "latest", "platform": platform or None}
            options = {"params": query, "headers": self.credentials(image)}
            timeout = (READ_TIMEOUT_S, STREAM_IDLE_S)
            with _request(client, "POST", "/images/create", stream=True, timeout=timeout, **options) as response:
                yield from json_lines(response.iter_content(STREAM_CHUNK))

    @contextmanager
    def events(self, actions: Sequence[str]) -> Iterator[CancellableStream[Json]]:
        """Stream container events, beginning with those that the engine still has (at most 256 of any type).

        Docker's stream also has the changes of networks and images.
        Podman has a whole journal of them, so its stream begins after the last one that was seen, or a day ago.
        """
        with self._client() as client:
            since = (self._last_event_s or "24h") if self.is_podman else 1
            actions = [*actions, *(podman.OWN_EVENTS if self.is_podman else _NETWORK_AND_IMAGE_EVENTS)]
            types = ["container"] if self.is_podman else ["container", "network", "image"]
            query = {"since": since, "filters": json.dumps({"type": types, "event": actions})}
            timeout = (READ_TIMEOUT_S, STREAM_IDLE_S)
            response = _request(client, "GET", "/events", params=query, stream=True, timeout=timeout)
        with response:  # the stream's `close` only ends a read, and leaves the socket open if there is none
            stream = json_lines(response.iter_content(STREAM_CHUNK))
            yield CancellableStream(self._podman_events(stream) if self.is_podman else stream, response)

    def _podman_events(self, stream: Iterator[Json]) -> Iterator[Json]:
        for event in podman.events(stream, self._podman_state):
            yield event
            self._last_event_s = event["timeNano"] // 10**9

    def _podman_state(self, container_id: str) -> Json | None:
        """Return a container's state from Podman's own API, which alone distinguishes a stop from a crash."""
        return self._get_from_libpod(f"/containers/{container_id}/json").get("State")

    def _get_from_libpod(self, path: str) -> Json:
        """GET an object from Podman's own API. Return {} if a proxy hides that API or the object is gone."""
        try:
            return dict(self.get(f"/libpod{path}"))
        except EngineError as error:
            if error.status not in (401, 403, 404):
                raise
        return {}

    def remembers(self, event: Json) -> bool:
        """Whether the engine process that sent this event still accepts connections.  Its successor has no events."""
        if self.is_podman:  # its containers outlive its service
            return True
        second = event["timeNano"] // 10**9
        query = {"since": second, "until": f"{second}.{event['timeNano'] % 10**9:09}"}
        fresh = copy(self)
        fresh._connected = None  # noqa: SLF001 -- a pooled connection outlives the listener
        with closing(fresh), suppress(EngineError):
            return bool(fresh.read("/events", **query))
        return False

    def close(self) -> None:
        """Drop the connections.  The next call reconnects and negotiates the API version again."""
        client, self._connected = self._connected, None
        if client is not None:
            client.close()

    def _connect(self) -> APIClient:
        if self.connection.problem:
            raise EngineError(self.connection.problem)
        client: APIClient
        if self.address.startswith("ssh://"):
            client = SshClient(self.connection.address, self._environment, READ_TIMEOUT_S)
        else:
            client = DirectClient(self.connection, READ_TIMEOUT_S)
        about = client.version(api_version=False)
        self.is_podman = any("Podman" in each["Name"] for each in about.get("Components") or ())
        if version_lt(API_MAX, client.api_version):
            oldest = about.get("MinAPIVersion", API_MAX)
            vars(client)["_version"] = oldest if version_lt(API_MAX, oldest) else API_MAX  # the SDK has no setter
        return client

    @contextmanager
    def _client(self) -> Iterator[APIClient]:
        """Yield the connected SDK client, and convert its exceptions into EngineError."""
        require_sdk()
        try:
            client = self._connected = self._connected or self._connect()
            yield client
        except APIError as error:
            explanation = " ".join(redact(_without_markup(str(error.explanation))).split())
            if len(explanation) > 300:  # a chain of causes, which ends with the root
                explanation = re.sub(r"\b([0-9a-f]{12})[0-9a-f]{52}\b", r"\1", explanation)
                explanation = re.sub(r"^(.{150}).{4,}(.{150})$", r"\1 … \2", explanation)
            if error.status_code == 400 and "version" in explanation:  # the engine was upgraded or downgraded
                self.close()
            failure = EngineError(f"Docker at {self.address} returned HTTP {error.status_code}: {explanation}")
            failure.status = error.status_code
            raise failure from error
        except (DockerException, HTTPError, OSError, ValueError) as error:
            raise EngineError(f"cannot reach Docker at {self.address}: {self._root_cause(error)}") from error

    def _root_cause(self, error: BaseException) -> str:
        """Unwrap the exceptions of the SDK, requests and urllib3, and add the remedy."""
        while (inner := error.__cause__ or error.__context__) is not None:
            error = inner
        socket = Path(self.address.removeprefix("unix://"))
        if isinstance(error, PermissionError):
            return f"permission denied; {_socket_access_hint(socket)}"
        if isinstance(error, FileNotFoundError) and socket.is_absolute() and own_container_id():
            return f"the plane's container lacks the mount /var/run/docker.sock:{socket}"
        cause = error.strerror if isinstance(error, OSError) and error.strerror else redact(str(error))
        if self.address.startswith("ssh://"):
            return f"{cause}; check that `ssh {self.address} docker version` works without a prompt"
        return f"{cause}; check that the engine runs and that the endpoint, DOCKER_HOST or the context is right"


def _socket_access_hint(socket: Path) -> str:
    """How to give the plane access to a socket that it was denied."""
    in_container = bool(own_container_id())
    if in_container and os.geteuid() == 0:  # root needs no group
        return "give the plane's container security_opt label=disable (SELinux) and userns_mode host (userns-remap)"
    try:
        group = socket.stat().st_gid
    except OSError:
        advice = "give the plane's user access to the socket"
    else:
        how = "group_add" if in_container else "usermod --append --groups"
        advice = f"add the plane's user to the socket's group ({how} {group})"
    return f"{advice}; under SELinux, also set security_opt label=disable" if in_container else advice


def json_lines(chunks: Iterable[bytes]) -> Iterator[Json]:
    """Parse a stream of JSON lines in linear time. An event has its container's labels, so a line may be huge."""
    line = bytearray()
    for chunk in chain(chunks, [b"\n"]):
        *ends, rest = chunk.split(b"\n")
        for end in ends:
            line += end
            if line.strip():
                yield json.loads(line)
            line.clear()
        line += rest


def _without_markup(text: str) -> str:
    """Strip the tags from an error that is a web page, as a socket proxy sends."""
    return re.sub(r"<[^<>]*>|\s", " ", text) if text.startswith("<") else text


def _request(client: APIClient, method: str, path: str, **options: Any) -> Response:
    response = client.request(method, f"{client.base_url}/v{client.api_version}{path}", **options)
    if not response.ok:
        create_api_error_from_http_exception(StatusError(response=response))
    return response
