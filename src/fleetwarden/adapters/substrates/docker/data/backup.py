"""The backup before a deploy: a command in a running container.

One step creates its exec, and the next starts it. The engine starts an exec only once, so a plane that is killed in
between runs no second backup beside it.
"""

from collections.abc import Sequence

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions.background import Background
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.observation.evidence import Capture
from fleetwarden.adapters.substrates.docker.spec import DockerSpec, spec_of
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.errors import NotCalled, Refused
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.releases.versions import BACKUP_FAILED
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts.backup import EXECS, WITHOUT_BACKUP, Backup, BackupState
from fleetwarden.domain.secrets.redaction import redact_error
from fleetwarden.domain.specs.rollout import BEFORE_S_MAX, Before

WATCHTOWER_MINUTES = 1  # the default of its timeout label, where 0 means no limit
DETACHED = 126  # the engine also gives it to a command that writes output after its client has gone
LINES_MAX, BYTES_MAX = 3, 400


def before_of(service: Service, container: Container) -> Before | None:
    """The declared backup, or else Watchtower's hook if labels may run commands."""
    command = container.labels.get(labels.PRE_UPDATE, "")
    if service.rollout.before is not None or not (command and spec_of(service).hooks):
        return service.rollout.before
    given = container.labels.get(f"{labels.PRE_UPDATE}-timeout", "")
    minutes = int(given) if given.isdecimal() and len(given) < 9 else WATCHTOWER_MINUTES
    return Before(command=("sh", "-c", command), timeout_s=min(60.0 * minutes or BEFORE_S_MAX, BEFORE_S_MAX))


def skipped_backup(service: Service, container: Container) -> str:
    """Why a deploy would go without the backup that a label asks for, or ""."""
    if not container.labels.get(labels.PRE_UPDATE) or before_of(service, container) is not None:
        return ""
    return "its Watchtower pre-update hook would not run (to run it, set hooks: true in its selector or docker block)"


class Backups:
    """The backup of one rollout, for one view or step. `own` is a container of the service."""

    def __init__(self, operation: Operation, background: Background, rollout: Rollout, own: Container) -> None:
        self._operation, self._background, self._own = operation, background, own
        self._before = before_of(operation.call.service, own)
        self._exec: str = next(reversed(rollout.evidence.get(EXECS, ())), "")
        self._key = operation.call.key

    def risk(self, replicas: Sequence[Replica]) -> str:
        """A service that is down cannot back itself up, and the deploy may be its fix."""
        if self._before is None or self._before.service or self._exec:
            return ""
        steady = (each.container for each in replicas if each.container.serving or not each.container.restart_count)
        return "" if any(each.state == "running" for each in steady) else WITHOUT_BACKUP

    def view(self) -> Backup | None:
        """None if the service has no backup."""
        if self._before is None:
            return None
        timeout_s, attached = self._before.timeout_s, self._background.running(self._key, self._exec)
        if (found := self._inspect()) is None:
            return Backup(state=BackupState.RUNNING if attached else BackupState.ABSENT, timeout_s=timeout_s)
        if attached or found["Running"]:
            return Backup(state=BackupState.RUNNING, timeout_s=timeout_s)
        if found["ExitCode"] == DETACHED and not self._background.begun(self._key, self._exec):
            return Backup(state=BackupState.LOST, timeout_s=timeout_s)
        error = self._background.failure(self._key, self._exec)
        if found["ExitCode"] is None and not error:
            return Backup(state=BackupState.CREATED, timeout_s=timeout_s)
        output = self._background.output(self._key, self._exec)
        return Backup(
            state=BackupState.ENDED, timeout_s=timeout_s, exit_code=found["ExitCode"], error=error, output=output
        )

    def step(self) -> None:
        """Start the exec that the last step has created, or else create one."""
        assert self._before is not None
        found = self._inspect()
        try:
            if found is None or found["ExitCode"] is not None:
                body = {"Cmd": self._before.command, "AttachStdout": True, "AttachStderr": True}
                created = self._operation.write(f"/containers/{self._container().id}/exec", body)
                self._operation.evidence[EXECS] = [created["Id"]]
            elif not found["Running"]:
                self._operation.wrote = True
                self._background.begin(self._key, self._exec, lambda: self._run(found["ContainerID"]))
        except NotCalled:
            raise
        except Refused as error:
            cause = redact_error(str(error), self._before.command, self._own.env)
            raise Refused(f"its backup could not run: {cause}", code=BACKUP_FAILED) from error

    def _inspect(self) -> Json | None:
        found = self._operation.engine.find(f"/exec/{self._exec}/json") if self._exec else None
        if found is not None and self._operation.engine.is_podman and not (found["Running"] or found["CanRemove"]):
            found["ExitCode"] = None  # it reports 0 before the start
        return found

    def _container(self) -> Container:
        assert self._before is not None
        spec, name = self._operation.spec, self._before.service
        if name:
            spec = DockerSpec(project=self._own.labels.get(f"{labels.COMPOSE}project", ""), service=name)
        found = [each.container for each in self._operation.endpoint.replicas([spec.selector])[spec.selector]]
        if not (running := [each for each in found if each.state == "running"]):
            raise Refused(f"no container of {spec.selector} is running; start one, or change rollout.before")
        return max(running, key=lambda each: each.serving)

    def _run(self, container_id: str) -> str:
        """Keep its last output. Return why that is unknown, or ""."""
        assert self._before is not None
        endpoint, command = self._operation.endpoint, self._before.command
        capture = Capture(endpoint, None, LINES_MAX, BYTES_MAX)
        try:
            output = endpoint.engine.attach(f"/exec/{self._exec}/start", self._before.timeout_s)
            container = endpoint.inventory.inspect(container_id)
            lines = capture.of_command(container, command, output) if container else ()
        except EngineError as error:
            return redact_error(str(error), command, self._own.env)
        self._background.keep_output(self._key, self._exec, " | ".join(lines))
        return ""
