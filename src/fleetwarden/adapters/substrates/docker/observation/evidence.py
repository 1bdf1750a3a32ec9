"""Capture the state and last log lines of replicas before an action."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client.engine import EngineError
from fleetwarden.adapters.substrates.docker.client.helper_containers import unframe
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.observation.secrets import container_variables, task_variables
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.container import WITHHELD, Container, environment_of
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.adapters.substrates.docker.workloads.swarm import container_of, read_services
from fleetwarden.adapters.substrates.log_streams import timed_lines
from fleetwarden.domain.fleet import InstanceStatus
from fleetwarden.domain.identifiers import SECOND, Micros, instant
from fleetwarden.domain.secrets.redaction import harmless_words, redacted_tail, unmasked_tail, withheld
from fleetwarden.domain.wall_time import to_wall
from fleetwarden.ports.evidence import READ_BYTES_MAX, InstanceEvidence

NEXT_RUN_LINES_MAX = 2000  # a crash is found behind so many lines of the next run


class _Tail(NamedTuple):
    """See `InstanceEvidence`."""

    lines: tuple[str, ...] = ()
    cut: bool = False
    partly_masked: tuple[str, ...] = ()
    unmasked: tuple[str, ...] = ()


class LogSource(NamedTuple):
    """A replica, the engine's path for its log or "", and what masks that log. `variables` may read the engine."""

    replica: InstanceEvidence
    path: str
    variables: Callable[[], Mapping[str, str] | None]
    env: Mapping[str, str]


def container_source(endpoint: Endpoint, replica: Replica) -> LogSource:
    container = replica.container
    evidence = InstanceEvidence(
        id=replica.name,
        status=replica.status.value,
        version=container.version,
        started_at=container.started_at or None,
        ended=container.exit_description if container.state in ("exited", "restarting") else "",
    )
    variables = partial(container_variables, endpoint.engine, endpoint.compose, container)
    return LogSource(evidence, f"/containers/{container.id}", variables, container.env)


def task_sources(endpoint: Endpoint, spec: DockerSpec) -> Iterator[LogSource]:
    """Yield a log source for each slot of a Swarm service. A slot that is down uses its exited task."""
    for service in read_services(endpoint.engine, [spec.swarm]).values():
        for name, tasks in service.slots.items():
            instance = service.instance(name)
            down = instance.status is InstanceStatus.DOWN
            task = service.exits(name)[0] if down else tasks[0]
            evidence = InstanceEvidence(
                id=name,
                status=instance.status.value,
                version=instance.version,
                started_at=instance.started_at,
                ended=instance.detail if down else "",
            )
            path = f"/tasks/{task['ID']}" if container_of(task) else ""
            env = environment_of(task["Spec"].get("ContainerSpec", {}))
            yield LogSource(evidence, path, partial(task_variables, task["Spec"], service.labels), env)


class Capture:
    def __init__(self, endpoint: Endpoint, only: frozenset[str] | None, lines_max: int, bytes_max: int) -> None:
        self._endpoint = endpoint
        self._only = only
        self._lines_max = lines_max
        self._bytes_max = bytes_max

    def containers(self, spec: DockerSpec) -> Iterator[InstanceEvidence]:
        for replica in self._endpoint.replicas_of(spec, observed=self._only is not None):
            if self._only is None or replica.name in self._only:
                evidence = container_source(self._endpoint, replica).replica
                crash = _Tail() if self._only is None else self._until_crash(replica.container)
                tail = self._log(replica.container, self._start_of_evidence(replica.container))
                yield replace(evidence, crash_lines=crash.lines, **tail._asdict())

    def _start_of_evidence(self, container: Container) -> Micros:
        """Return from when a named replica's log counts. Earlier runs count only if the engine has restarted it."""
        if self._only is None or container.restart_count or container.state != "running":
            return 0
        return to_wall(container.started_at) - SECOND  # the engine notes the start after the first output

    def _until_crash(self, container: Container) -> _Tail:
        """Return the last lines of the run that has crashed, if the engine has started another since."""
        if not container.restart_count or container.state != "running":
            return _Tail()
        query = {"stdout": 1, "stderr": 1, "timestamps": 1, "tail": self._lines_max + NEXT_RUN_LINES_MAX}
        try:
            found = timed_lines([unframe(self._endpoint.engine.read(f"/containers/{container.id}/logs", **query))])
        except EngineError:  # some logging drivers cannot be read
            return _Tail()
        timed = [
            (instant(datetime.fromisoformat(at)), line) for at, line in zip(found.times, found.lines, strict=True) if at
        ]
        crashed_at = _end_of_run([at for at, _ in timed], to_wall(container.finished_at), to_wall(container.started_at))
        output = "\n".join(line for at, line in timed if at <= crashed_at).encode()
        variables = partial(container_variables, self._endpoint.engine, self._endpoint.compose, container)
        return self._redact_output(output, variables, container.env, WITHHELD)

    def tasks(self, spec: DockerSpec) -> Iterator[InstanceEvidence]:
        for source in task_sources(self._endpoint, spec):
            if self._only is None or source.replica.id in self._only:
                tail = (
                    self._read_log_tail(source.path, source.variables, source.env, withheld())
                    if source.path
                    else _Tail()
                )
                yield replace(source.replica, **tail._asdict())

    def tail(self, container: Container) -> _Tail:
        """Return the container's last log lines, or those before its last crash, with secrets masked."""
        crash = self._until_crash(container)
        tail = crash if crash.lines else self._log(container)
        return _Tail(harmless_words(tail.lines, (container.name, container.version)), tail.cut)

    def _log(self, container: Container, since: Micros = 0) -> _Tail:
        variables = partial(container_variables, self._endpoint.engine, self._endpoint.compose, container)
        return self._read_log_tail(f"/containers/{container.id}", variables, container.env, WITHHELD, since)

    def of_command(self, container: Container, command: Sequence[str], output: bytes) -> tuple[str, ...]:
        """Return the last lines of a command's output in this container, masked for storing and sending."""
        variables = partial(container_variables, self._endpoint.engine, self._endpoint.compose, container, also=command)
        return harmless_words(self._redact_output(output, variables, container.env, WITHHELD).lines, (container.name,))

    def _read_log_tail(
        self,
        path: str,
        variables: Callable[[], Mapping[str, str] | None],
        env: Mapping[str, str],
        instead: str,
        since: Micros = 0,
    ) -> _Tail:
        try:
            query = {"stdout": 1, "stderr": 1, "tail": self._lines_max + 1, "since": f"{since / SECOND:.6f}"}
            output = unframe(self._endpoint.engine.read(f"{path}/logs", **query))
        except EngineError:  # some logging drivers cannot be read
            output = b""
        return self._redact_output(output, variables, env, instead)

    def _redact_output(
        self, output: bytes, variables: Callable[[], Mapping[str, str] | None], env: Mapping[str, str], instead: str
    ) -> _Tail:
        truncated = len(output) > READ_BYTES_MAX
        # A partial first line is dropped: a secret that is cut in two would not be recognised.
        lines = output[-READ_BYTES_MAX:].decode(errors="replace").splitlines()[1 if truncated else 0 :]
        known = variables() if lines else {}
        kept, cut = redacted_tail(lines, known or env, self._lines_max, self._bytes_max)
        tail = _Tail(kept, truncated or cut, unmasked=unmasked_tail(lines, len(kept)))
        return tail._replace(lines=(instead,), partly_masked=kept) if known is None else tail


def _end_of_run(written: Sequence[Micros], exited_at: Micros, started_at: Micros) -> Micros:
    """Return the time up to which the output is of the run that has exited.

    The engine may log a run's last lines after its exit, and notes the next start after that run's first lines. So the
    runs are told apart by the longest silence between those two times.
    """
    moments = sorted([exited_at, *(at for at in written if exited_at < at < started_at), started_at])
    return max(pairwise(moments), key=lambda pair: pair[1] - pair[0])[0]
