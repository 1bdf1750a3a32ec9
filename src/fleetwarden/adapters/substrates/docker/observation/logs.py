"""Read the logs of containers and Swarm tasks for a person, one replica at a time."""

from collections.abc import Iterable, Iterator

from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.observation.evidence import LogSource, container_source, task_sources
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.log_streams import timed_lines
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.wall_time import to_wall
from fleetwarden.ports.evidence import LogQuery, RawLog

_HEADER = 8  # bytes: the stream's number, three zeros and the length


def read_logs(endpoint: Endpoint, spec: DockerSpec, query: LogQuery) -> Iterator[RawLog]:
    """See `LogReader`."""
    if spec.swarm:
        sources = list(task_sources(endpoint, spec))
    else:
        sources = [container_source(endpoint, each) for each in endpoint.replicas_of(spec, observed=False)]
    return (_read(endpoint, each, query) for each in sources if query.replica in ("", each.replica.id))


def _read(endpoint: Endpoint, source: LogSource, query: LogQuery) -> RawLog:
    params = {"stdout": 1, "stderr": 1, "timestamps": 1, "tail": query.lines_max + 1}
    if query.since is not None:
        params["since"] = to_wall(query.since) // SECOND
    try:
        found = timed_lines(_unframed(endpoint.engine.chunks(f"{source.path}/logs", **params)) if source.path else ())
    except Retryable as error:  # some logging drivers cannot be read
        return RawLog(replica=source.replica, problem=str(error))
    return RawLog(replica=source.replica, secrets=lambda _: source.variables(), env=source.env, **found._asdict())


def _unframed(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Remove the headers that the engine adds to the output of a container without a TTY."""
    rest = b""
    for chunk in chunks:
        rest += chunk
        if len(rest) >= _HEADER and rest[1:4] != b"\0\0\0":
            yield rest
            rest = b""
        frames, offset = [], 0
        while len(rest) >= (start := offset + _HEADER):
            if (end := start + int.from_bytes(rest[start - 4 : start])) > len(rest):
                break
            frames.append(rest[start:end])
            offset = end
        rest = rest[offset:]
        yield b"".join(frames)
    if rest[1:4] != b"\0\0\0":
        yield rest
