"""Run the awaited jobs and `pre_start` hooks of a release, each in a container from the new image.

A job's container is replaced like a replica: the new one takes the old one's place once it has succeeded, so that a
later `docker compose start` runs the job of the revision that serves.
"""

import json
from collections.abc import Callable

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions import images, recreate
from fleetwarden.adapters.substrates.docker.actions.background import Background
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.compose.compose_files import Hook
from fleetwarden.adapters.substrates.docker.data.awaited_jobs import awaited_jobs
from fleetwarden.adapters.substrates.docker.data.job_resets import JobResets, move_tag
from fleetwarden.adapters.substrates.docker.observation.evidence import Capture
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause
from fleetwarden.adapters.substrates.docker.workloads.state import Image
from fleetwarden.domain.errors import NotCalled, Refused
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.releases.versions import JOB_FAILED, JOB_IMAGES, JOB_UNAVAILABLE
from fleetwarden.domain.rollout_state import JobProgress, Rollout, Verb
from fleetwarden.domain.rollouts.jobs import Job, JobState
from fleetwarden.domain.rollouts.report import BYTES_READ, LINES_READ, excerpt

CREATE_S = 600.0  # it may pull the image of a hook
SHUTDOWN: Micros = 15 * SECOND  # in which an engine stops its containers
RESTARTS_MAX = 3  # under a restart policy without a limit


class Jobs:
    """The jobs of one rollout, for one view or step. `own` is a container of the service."""

    def __init__(self, operation: Operation, background: Background, rollout: Rollout, own: Container) -> None:
        self._operation, self._background, self._rollout, self._own = operation, background, rollout, own
        self._endpoint, self._key = operation.endpoint, operation.call.key
        self._declared = self._endpoint.compose.declared(own)
        self._project, service = (own.labels.get(labels.COMPOSE + each, "") for each in ("project", "service"))
        self._hooks = {f"{service} pre_start {at}": each for at, each in enumerate(self._declared.pre_start, 1)}
        brought = operation.call.request.evidence.facts.get(JOB_IMAGES, {})
        self._images = {selector.rpartition("/")[2]: str(image) for selector, image in brought.items()}

    def view(self, image_id: str) -> tuple[Job, ...]:
        """A job that has been started stays in view, whatever has happened to its container or its files."""
        started = (name for name, state in self._rollout.jobs.items() if state is JobProgress.STARTED)
        due = (name for name in self._awaited() if not self._has_run_for(name, image_id))
        return tuple(map(self._job, dict.fromkeys((*started, *due, *self._hooks))))

    def _has_run_for(self, name: str, image_id: str) -> bool:
        """Whether it has succeeded in the deploy of another service, which still runs this image."""
        project = self._endpoint.project_of(self._own)
        everyone = (each for found in project.values() for each in found)
        ahead = {each.labels.get(labels.ACTION) for each in everyone if each.alive and each.image_id == image_id}
        ended = (each for each in project.get(name, ()) if each.state == "exited" and not each.exit_code)
        done = (each.labels.get(labels.AWAITED_BY, "") for each in ended if each.name == labels.replica_name(each.name))
        return any(key and key != self._key and key in ahead for key in done)

    def _awaited(self) -> tuple[str, ...]:
        return awaited_jobs(self._own, self._declared, self._endpoint, self._images).runnable

    def images(self, own: str) -> dict[str, str]:
        """The image of each job, given that of the service."""
        return {name: self._images.get(name, own) for name in self._awaited()}

    def _job(self, name: str) -> Job:
        new, others = self._containers(name)
        if (creating := self._background.running(self._key, name)) or any(each.alive for each in others):
            return Job(name=name, state=JobState.BUSY, tidy=new is None and not creating)
        if new is None:
            failure = self._background.failure(self._key, name)
            return Job(
                name=name, state=JobState.UNAVAILABLE if failure else JobState.ABSENT, failure=failure, tidy=True
            )
        if new.state == "created" and not new.start_error:
            return Job(name=name, state=JobState.CREATED)
        looping = new.state == "restarting" and not new.retries_max
        if new.alive and not (looping and (new.restart_count >= RESTARTS_MAX or not new.exit_code)):
            return Job(name=name, state=JobState.RUNNING)
        now = self._endpoint.clock.now()
        unseen = self._endpoint.state.exit_cause(new, now) is ExitCause.UNKNOWN
        if unseen and not (new.exit_code or new.start_error) and abs(now - new.finished_at) < SHUTDOWN:
            return Job(name=name, state=JobState.RUNNING)  # the event of a signal may be on its way
        tidy = new.name == labels.replica_name(new.name) and all(
            each.id != new.labels[labels.REPLACES] for each in others
        )
        return Job(name=name, state=JobState.ENDED, failure=self._failure(new), output=self._output(new), tidy=tidy)

    def _failure(self, job: Container) -> str:
        if job.start_error:
            return f"could not start; {job.masked_start_error}"
        if not job.exit_code:
            return "was stopped, so its result is unknown" * self._was_stopped(job)
        return job.exit_description

    def _output(self, job: Container) -> str:
        if job.start_error or not job.exit_code:
            return ""
        return excerpt(Capture(self._endpoint, None, LINES_READ, BYTES_READ).tail(job).lines)

    def _was_stopped(self, job: Container) -> bool:
        """A job may exit with 0 on SIGTERM. Without the engine's events, a shutdown shows in the other containers."""
        if (cause := self._endpoint.state.exit_cause(job, self._endpoint.clock.now())) is not ExitCause.UNKNOWN:
            return cause is not ExitCause.EXITED
        others = (each for found in self._endpoint.project_of(self._own).values() for each in found)
        ends = (each.finished_at for each in others if each.id != job.id and each.finished_at > job.started_at)
        return any(abs(at - job.finished_at) < SHUTDOWN for at in ends)

    def _spec(self, name: str) -> DockerSpec:
        return DockerSpec(project=self._project, service=name)

    def _hook_name(self, name: str) -> str:
        return f"{self._project}-{name.replace(' ', '-')}{labels.NEW}"

    def _containers(self, name: str) -> tuple[Container | None, list[Container]]:
        """The one of this rollout, freshly inspected, and the job's others."""
        inventory = self._endpoint.inventory
        if name in self._hooks:
            found = list(filter(None, [inventory.inspect(self._hook_name(name))]))
        else:
            found = self._endpoint.containers_of(self._spec(name))
        own = (inventory.inspect(each.id) for each in found if each.labels.get(labels.ACTION) == self._key)
        return next(own, None), [each for each in found if each.labels.get(labels.ACTION) != self._key]

    def step(self, image_id: Callable[[], str]) -> None:
        step = self._rollout.step
        assert step is not None
        new, others = self._containers(step.job)
        if step.verb is Verb.END_JOB and new is not None:
            self._end(step.job, new, others)
        try:
            if step.verb is Verb.CREATE_JOB and new is None:
                deadline = self._endpoint.clock.monotonic() + CREATE_S
                call, wanted = replace(self._operation.call, deadline=deadline), image_id()
                if image := self._images.get(step.job):
                    call = replace(call, request=replace(call.request, params={"version": image}, revision=None))
                operation = Operation(self._endpoint, call)
                self._operation.wrote = True
                self._background.begin(self._key, step.job, lambda: self._create(operation, step.job, others, wanted))
            elif step.verb is Verb.START_JOB and new is not None and new.state == "created":
                recreate.start(self._operation, new.id)
        except NotCalled:
            raise
        except Refused as error:
            code = JOB_FAILED if step.verb is Verb.START_JOB else JOB_UNAVAILABLE
            raise Refused(f"its job {step.job} could not run; {error}", code=code) from error

    def _create(self, operation: Operation, name: str, others: list[Container], image_id: str) -> str:
        """Returns why that failed, or ""."""
        left = [each for each in others if each.name != labels.replica_name(each.name)]
        left = left[left == others and name not in self._hooks :]
        for container in left:  # by a rollout that was cut short
            operation.write(f"/containers/{container.id}", method="DELETE")
        if name in self._hooks:
            self._create_hook(operation, name, self._hooks[name], image_id)
            return ""
        release_id = image_id
        if name in self._images:
            failure = images.pull(operation, like=self._own)
            if not (image_id := images.container_image(operation)):
                return f"its image cannot be pulled: {failure}"
        if not (others := [each for each in others if each not in left]):
            image = "" if images.local_id(operation.engine, self._declared.jobs.get(name, "")) else image_id
            if failure := self._endpoint.compose.create(self._own, name, operation.engine.connection, image):
                return failure
            self._endpoint.replicas([])
            others = self._containers(name)[1]
        for old in others[:1]:
            recreate.rename(operation, old, "")
            new, marks = Image(operation.version, image_id), {labels.AWAITED_BY: self._key}
            if not labels.dependencies(old.labels):  # Compose records none for a service that it creates alone
                marks[f"{labels.COMPOSE}depends_on"] = self._declared.job_dependencies.get(name, "")
            JobResets(operation, self._own).record(name, old, release_id, new)
            recreate.create_replacement(operation, old, *new, hold_aliases=False, marks=marks)
        return "" if others else "docker compose has created no container for it"

    def _create_hook(self, operation: Operation, name: str, hook: Hook, image_id: str) -> None:
        """As Compose does it: with the service's volumes, networks and declared variables."""
        own, inspection = self._own, json.loads(self._own.inspection)
        if hook.image and not images.local_id(operation.engine, hook.image):
            list(operation.engine.pull(hook.image))
        variables = [f"{key}={value}" for key, value in own.env.items() if key in self._declared.environment]
        mode = inspection["HostConfig"]["NetworkMode"]
        attached = inspection["NetworkSettings"]["Networks"] or {}
        further = [key for key, network in attached.items() if mode not in (key, network["NetworkID"], "default")]
        body = {
            "Image": hook.image or image_id,
            "Cmd": hook.command or None,
            "User": hook.user,
            "WorkingDir": hook.working_dir,
            "Env": [*variables, *hook.environment],
            "Labels": {
                labels.ACTION: self._key,
                labels.PROTECTED: "true",
                labels.NETWORKS: json.dumps({key: {} for key in further}),
            },
            "HostConfig": {"VolumesFrom": [own.id], "NetworkMode": mode, "Privileged": hook.privileged},
        }
        operation.write("/containers/create", body, name=self._hook_name(name))

    def _end(self, name: str, new: Container, others: list[Container]) -> None:
        operation = self._operation
        kept = self._rollout.halt is None or self._rollout.stopped or operation.call.service.rollout.reversible is True
        if kept and name not in self._hooks and self._rollout.jobs.get(name) is JobProgress.DONE and not new.alive:
            move_tag(operation, Image(self._images.get(name, ""), new.image_id))
            recreate.complete(
                operation, new, next((each for each in others if each.id == new.labels[labels.REPLACES]), None)
            )
            return
        unused = (each for each in others if each.state == "created" and not each.is_reset_job)
        for container in (*unused, new):
            operation.write(f"/containers/{container.id}", method="DELETE", force=1)
