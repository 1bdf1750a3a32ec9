"""The steps of a rollout of containers.

A deploy, a rollback and a start-first restart create a new container beside the old one. Any other restart uses the
engine's own, so that the container comes back even if the plane does not.
"""

import math
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from threading import Event

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels, siblings
from fleetwarden.adapters.substrates.docker.actions import addresses, guards, hooks, images, order, own_stops, recreate
from fleetwarden.adapters.substrates.docker.actions.background import Background
from fleetwarden.adapters.substrates.docker.actions.operation import NoResponse, Operation
from fleetwarden.adapters.substrates.docker.actions.override_file import record_images
from fleetwarden.adapters.substrates.docker.actions.self_target import check_not_self
from fleetwarden.adapters.substrates.docker.client import podman
from fleetwarden.adapters.substrates.docker.client.engine import EngineError
from fleetwarden.adapters.substrates.docker.compose.compose_files import UNANSWERED
from fleetwarden.adapters.substrates.docker.data import saved_files
from fleetwarden.adapters.substrates.docker.data.backup import Backups
from fleetwarden.adapters.substrates.docker.data.data_paths import moved_data
from fleetwarden.adapters.substrates.docker.data.job_resets import JobResets
from fleetwarden.adapters.substrates.docker.data.jobs import Jobs
from fleetwarden.adapters.substrates.docker.data.snapshot_plan import SnapshotPlan
from fleetwarden.adapters.substrates.docker.data.snapshots import Snapshots
from fleetwarden.adapters.substrates.docker.file_tags import check_file_unchanged, update_file
from fleetwarden.adapters.substrates.docker.observation.bind_sources import check_files, check_sources, source_risk
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.observation.evidence import Capture
from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.adapters.substrates.docker.prechecks import Prechecks
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.adapters.substrates.docker.workloads.configuration import differences
from fleetwarden.adapters.substrates.docker.workloads.container import STOP_TIMEOUT_S, Container, ExitCause
from fleetwarden.adapters.substrates.docker.workloads.image_defaults import config_of
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica as Found
from fleetwarden.adapters.substrates.docker.workloads.state import Image
from fleetwarden.domain.actions import Kind, Outcome
from fleetwarden.domain.availability.allowance import CRASHES_TOLERATED
from fleetwarden.domain.availability.crash_loops import outlasts
from fleetwarden.domain.errors import NotCalled, Refused, Retryable
from fleetwarden.domain.failures import Halted, Note
from fleetwarden.domain.identifiers import seconds
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.revisions import DEFINITION
from fleetwarden.domain.releases.versions import (
    IMAGE_MISSING,
    NOT_UP,
    ROLLOUTS,
    SIDE_EFFECT,
    SNAPSHOT,
    SUPERSEDED,
    TAG_UNWRITABLE,
    UNRESTORED,
    UNSAVED,
)
from fleetwarden.domain.rollout_state import SNAPSHOT_VERBS, Halt, Rollout, Step, Verb
from fleetwarden.domain.rollouts import preparation
from fleetwarden.domain.rollouts.report import BYTES_READ, LINES_READ, excerpt
from fleetwarden.domain.rollouts.views import Copy, Life, Precheck, Replica, View
from fleetwarden.domain.specs.follow import Track
from fleetwarden.ports.actuation import ActuationCall

STABLE_S = 2.0  # how long a new container without a health check must run
SLACK_S = 5.0  # the engine's own limits come first
EVENTS_S, POLL_S = 5.0, 0.1  # how long after an exit its events are awaited
BACKGROUND_S = 86_400.0
PULL, HOOK, SAVE = "pull", " hook", " save"
_WAS_KILLED = (
    "the old container did not stop in time and was killed, so unsaved data may be lost: "
    "set stop_grace_period to the time that it needs, or init: true if its server ignores the stop signal"
)


class DockerStepper:
    """See `Stepper`."""

    def __init__(self, observer: DockerFleetObserver, *, store_url: str = "") -> None:
        self._observer = observer
        self._store_url = store_url
        self._background = Background(self._wake)

    def view(self, call: ActuationCall, rollout: Rollout) -> View:
        try:
            return self._steps(call, rollout).view(self._store_url)
        except EngineError as error:
            if error.status not in (401, 403):
                raise
            return View(failure=Halt(code="denied", reason=untyped(str(error))))  # trying again cannot help

    def perform(self, call: ActuationCall, rollout: Rollout) -> Outcome:
        steps = self._steps(call, rollout)
        operation = steps.operation
        try:
            steps.perform()
        except (NoResponse, EngineError, Refused) as error:
            if not operation.wrote and isinstance(error, EngineError) and error.status in (401, 403):
                return Outcome(ok=False, code="denied", detail=str(error))
            if not operation.wrote and isinstance(error, NotCalled | EngineError):
                raise NotCalled(str(error)) from error
            if not isinstance(error, Refused) or isinstance(error, NotCalled):
                return Outcome(ok=False, unknown_outcome=True, code="no_response", detail=str(error))
            return Outcome(ok=False, code=error.code, detail=str(error))
        if rollout.start_first:  # its new IP address is foreseen, and part of the action's impact
            operation.evidence.pop(SIDE_EFFECT, None)
        detail, notes = "\n".join(operation.completed), tuple(operation.notes)
        return Outcome(ok=True, detail=detail, notes=notes, output=operation.output, evidence=operation.evidence)

    def keep(self, running: Collection[str]) -> None:
        for endpoint in self._observer.endpoints():
            endpoint.rollouts.keep(running)

    def _wake(self, key: str) -> None:
        for endpoint in self._observer.endpoints():
            endpoint.rollouts.wake(key)

    def _steps(self, call: ActuationCall, rollout: Rollout) -> _Steps:
        return _Steps(self._observer.endpoint(spec_of(call.service)), self._background, call, rollout)


class _Steps:
    """One view or step of one rollout."""

    def __init__(self, endpoint: Endpoint, background: Background, call: ActuationCall, rollout: Rollout) -> None:
        self.operation = Operation(endpoint, call)
        self._endpoint, self._background, self._call, self._rollout = endpoint, background, call, rollout
        self._spec, self._key, self._kind = self.operation.spec, call.key, call.request.kind

    def view(self, store_url: str) -> View:
        endpoint, rollout = self._endpoint, self._rollout
        self._track()
        found = self._read_replicas()
        if any(each.newest.health == "unhealthy" or each.newest.exit_code for each in found):
            found = self._with_latest_probes(found)
        if not found:
            stopped = endpoint.last[self._spec.selector]
            reason = f"{self._spec.selector} is stopped; start it first" if stopped else endpoint.not_found(self._spec)
            return View(failure=Halt(code="not_running" if stopped else "no_such_replica", reason=untyped(reason)))
        self._require_files_resolved(found[0].container)
        targets, failure, image_id = [each for each in found if self._is_target(each)], None, ""
        try:
            if not rollout.has_acted:
                self._check_preconditions(found, targets, store_url)
            elif self._kind == Kind.DEPLOY and not targets:
                raise Refused(f"{self._spec.selector} was stopped or paused meanwhile", code="not_running")
            image_id = self._wanted_image_id()
        except Refused as error:
            if error.code == "not_ready":
                raise Retryable(str(error)) from error
            failure = self._halt_for(error)
        first, scope = self._leading_container(found), self._scope(image_id)
        declared = endpoint.compose.declared(first)
        backups = Backups(self.operation, self._background, rollout, first)
        snapshots = Snapshots(self.operation, self._background, rollout, found)
        prechecks = Prechecks(self.operation, self._background, snapshots.plan, first, image_id)
        states = prechecks.states(scope.prechecks)
        if Precheck.FILES in states and (obstacle := prechecks.finding(Precheck.FILES)):
            failure = failure or Halt(code=TAG_UNWRITABLE, reason=untyped(obstacle))
        risks = (
            self._moved_data_warning(first, image_id) if scope.moved_data else "",
            prechecks.finding(Precheck.LAYER) if Precheck.LAYER in states else "",
            backups.risk(found) if scope.backup else "",
        )
        compares = preparation.compares_folders(rollout, states, risks)
        missing = source_risk(self._call, endpoint, first, compares=compares) if scope.lost_folders else ""
        startup_s = max(first.startup_s, *(each.newest.startup_s for each in found))
        return View(
            replicas=tuple(self._replica_view(each, image_id) for each in targets),
            risks=tuple(filter(None, (missing, *risks))),
            backup=backups.view() if scope.backup else None,
            jobs=Jobs(self.operation, self._background, rollout, first).view(image_id) if scope.jobs else (),
            stale_jobs=scope.stale_jobs and bool(JobResets(self.operation, first).stale()),
            data=snapshots.view() if scope.data and snapshots.applies else None,
            protection=snapshots.protection,
            companions=snapshots.plan.to_judge,
            failure=failure or self._find_halt(targets),
            prepared=bool(image_id) or self._kind == Kind.RESTART,
            preparing=f"pulling {self.operation.version}" if self._background.running(self._key, PULL) else "",
            prechecks=states,
            wakes=endpoint.events.announces and not first.probed_by_plane,
            start_first=self._starts_first(first),
            stop_grace_s=math.inf if first.stop_timeout_s < 0 else first.release_timeout_s + SLACK_S,
            ready_within_s=startup_s + hooks.HOOK_S * bool(declared.post_start) + SLACK_S,
            stable_s=STABLE_S * (self._kind in ROLLOUTS or rollout.start_first),
            has_volume=first.has_volume,
            needs_volume=endpoint.needs_volume(first),
            caveat="" if failure else "; ".join(filter(None, (self._caveat_message(targets), declared.skipped_hooks))),
        )

    def _track(self) -> None:
        """Let the observer and the engine's events know of the rollout."""
        endpoint = self._endpoint
        endpoint.in_rollout(self._spec, active=self._rollout.is_changing_replicas)
        if self._key not in endpoint.rollouts:
            own_stops.recall(self.operation, self._rollout)
        endpoint.rollouts.track(self._key, self._spec, self._rollout, self._call.wake)

    def _leading_container(self, found: Sequence[Found]) -> Container:
        """Return the container of the replica that is being replaced, or else of the first replica."""
        return next((each for each in found if each.name == self._rollout.replica), found[0]).container

    def _scope(self, image_id: str) -> preparation.Scope:
        return preparation.scope_of(self._rollout, has_image=bool(image_id), is_manual=self._call.request.is_manual)

    def _halt_for(self, error: Refused) -> Halt:
        pull_error = self._background.failure(self._key, PULL) if error.code == IMAGE_MISSING else ""
        if pull_error:
            reason = Halted.IMAGE_IS_MISSING.of(version=self.operation.version, error=pull_error)
            return Halt(code=error.code, reason=reason)
        return Halt(code=error.code, reason=untyped(str(error)))

    def _require_files_resolved(self, container: Container) -> None:
        """Raise Retryable while the Compose files of a deploy are still being resolved.

        A plane that has just started does not know the deploy's jobs and hooks yet.
        """
        unchecked = not self._rollout.has_acted and self._endpoint.resolving.get(self._spec.selector)
        if self._kind == Kind.DEPLOY and (self._endpoint.compose.declared(container).pending or unchecked):
            raise Retryable(UNANSWERED)

    def _moved_data_warning(self, old: Container, image_id: str) -> str:
        endpoint = self._endpoint
        if not old.has_volume or old.image_id == image_id:
            return ""
        config = config_of(endpoint.engine.find(f"/images/{image_id}/json"))
        defaults, declared = images.defaults(endpoint, old.image_id), endpoint.compose.declared(old)
        return moved_data(old, defaults, declared, config)

    def _with_latest_probes(self, found: Sequence[Found]) -> list[Found]:
        """Read the replicas again, with the latest probe results of the healthy containers.

        Those results distinguish a failure of the release from an outage that is reaching all replicas.
        """
        for container in (each.container for each in found if each.container.health == "healthy"):
            self._endpoint.inventory.invalidate(container.id)
        return self._read_replicas()

    def _read_replicas(self) -> list[Found]:
        """Read the replicas that are not parked, waiting briefly for the events of a recent exit.

        Only events distinguish a crash of a replaced replica from another tool's stop, and a list can be ahead of them.
        """
        clock = self._endpoint.clock
        while True:
            found = [each for each in self._endpoint.replicas_of(self._spec) if not each.parked]
            replaced = (each for each in found if each.name in self._rollout.replaced)
            ended = (each.container for each in replaced if each.cause is ExitCause.UNKNOWN)
            if all(each.alive or abs(seconds(clock.now() - each.finished_at)) >= EVENTS_S for each in ended):
                return found
            clock.wait(Event(), POLL_S)

    def _is_target(self, replica: Found) -> bool:
        if replica.name in (self._rollout.replica, *self._rollout.replaced, *self._rollout.stopped):
            return True
        if self._kind == Kind.RESTART and not self._call.request.is_manual and replica.on_request_only:
            return False
        if replica.inactive is None or replica.untouchable:
            return not replica.untouchable
        return self._kind == Kind.RESTART and self._call.request.is_manual

    def _check_preconditions(self, found: Sequence[Found], targets: Sequence[Found], store_url: str) -> None:
        check_not_self(self._endpoint, self._spec, None, store_url)
        self._endpoint.examine(self._spec, found)
        guards.check_containers(self._call.request, self._call.service, self._endpoint)
        if not targets or (len(targets) < len(found) and self._kind == Kind.DEPLOY):
            names = ", ".join([each.name for each in found if each not in targets][:5])
            raise Refused(f"stopped or paused: {names}; start or remove them first", code="not_running")
        check_sources(self._call.request, self._call.service, self._endpoint, targets[0].container)
        check_file_unchanged(self.operation, targets[0].container)
        for each in targets:
            replaces = self._kind in ROLLOUTS or each.leftover is not None
            if not each.container.was_observed(self._call.observed, or_crashed_since=replaces):
                raise Refused(f"{each.name} has changed since it was observed", code="target_changed")

    def _wanted_image_id(self) -> str:
        """The id of the wanted image, or "" until it has been pulled. The first new container pins it."""
        if self._kind == Kind.RESTART or self._background.running(self._key, PULL):
            return ""
        pinned = str(self._rollout.evidence.get(DEFINITION, "")) or self._created_definition()
        if not (pinned or self._background.begun(self._key, PULL)) and images.is_moving(self.operation):
            return ""
        image = images.container_image(self.operation, pinned)
        if not image and (reason := self._background.failure(self._key, PULL)):
            raise images.missing(self.operation.version, reason)
        return image

    def _created_definition(self) -> str:
        """Return the definition of a container that this rollout has created, or "".

        It is read from the container, since the outcome of the creation is lost if the plane was killed meanwhile.
        """
        may_have_created = self._rollout.replacing or Verb.CREATE in self._rollout.begun_at
        found = self._endpoint.last[self._spec.selector] if may_have_created else ()
        copies = (self._old_and_new(each)[1] for each in found)
        return next((each.revision.definition for each in copies if each is not None), "")

    def _find_halt(self, targets: Sequence[Found]) -> Halt | None:
        for replica in (each for each in targets if each.name != self._rollout.replica):
            other = self._kind in ROLLOUTS and replica.container.labels.get(labels.ACTION) != self._key
            if replica.name in self._rollout.replaced and (other or replica.stopped_by_other):
                return Halt(code=SUPERSEDED, reason=Halted.REPLICA_TAKEN_OVER.of(replica=replica.name))
        for replica in (each for each in targets if each.name == self._rollout.replica):
            new = replica.newest
            starts = self._is_own_run(new) and new.alive and not new.serving  # a halt would stop it
            for container in filter(None, (replica.container, replica.leftover)):
                awaited = container.state == "paused" and starts
                if self._endpoint.replica(container).stopped_by_other and not awaited:
                    return Halt(code="target_changed", reason=Halted.REPLICA_STOPPED.of(replica=replica.name))
                if refusal := self._background.refusal(self._key, container.id):
                    return Halt(code=refusal.code, reason=untyped(str(refusal)))
                if reason := self._background.failure(self._key, container.id + HOOK):
                    return Halt(code=NOT_UP, reason=untyped(reason))
        return None

    def _caveat_message(self, targets: Sequence[Found]) -> str:
        if self._kind == Kind.DEPLOY and (reason := self._background.failure(self._key, PULL)):
            return f"the image on the engine was used, and the registry was not checked for a newer one: {reason}"
        revision = self.operation.revision
        other = next((each.container for each in targets if not each.container.revision.matches(revision)), None)
        if self._kind != Kind.ROLLBACK or other is None or self.operation.served is not None:
            return ""
        difference = guards.configuration_difference(self._endpoint, self._spec, revision, other)
        if self._rollout.halt is None:
            return f"only the image was restored: {difference}"
        other_settings = self._endpoint.state.settings(self._spec.selector, revision) not in (None, other.settings)
        return f"only the image could be restored, and {difference}" if other_settings else ""

    def _starts_first(self, container: Container) -> bool:
        wanted = order.starts_first(self._call.service, container, self._endpoint.compose.declared(container))
        # No second copy can be created from an image whose record the engine has dropped.
        return wanted and (
            self._kind != Kind.RESTART or bool(images.local_id(self._endpoint.engine, container.image_id))
        )

    def _old_and_new(self, replica: Found) -> tuple[Container | None, Container | None]:
        """Return the replica's old and new container. Either may be None."""
        pair = [each for each in (replica.container, replica.leftover) if each is not None]
        for container in pair:
            if container.labels.get(labels.ACTION) == self._key and labels.REPLACES in container.labels:
                return next((each for each in pair if each is not container), None), container
        in_place = self._kind == Kind.RESTART and not (
            replica.name == self._rollout.replica and self._rollout.start_first
        )
        if (
            self._restarted(replica.container)
            and in_place
            and not self._background.running(self._key, replica.container.id)
        ):
            return None, replica.container
        return replica.container, None

    def _restarted(self, container: Container) -> bool:
        """Whether this action has started it again."""
        history = self._endpoint.state.history(container.id)
        return history.own_key == self._key and 0 <= history.own_run < container.started_at

    def _is_own_run(self, container: Container) -> bool:
        if self._kind in ROLLOUTS:
            return container.labels.get(labels.ACTION) == self._key
        return self._restarted(container)

    def _replica_view(self, found: Found, image_id: str) -> Replica:
        old, new = self._old_and_new(found)
        newest, awaited = new or found.container, found.name == self._rollout.replica
        beside = self._rollout.start_first if awaited else old is not None and old.serving and self._starts_first(old)
        is_suspended = self._endpoint.state.history(found.container.id).restart_policy is not None
        parked = (is_suspended or found.container.name.endswith(labels.OLD)) and found.name not in self._rollout.stopped
        held = new is not None and labels.ALIASES in new.labels
        configured = (
            new is not None or self.operation.served is None or newest.revision.matches(self.operation.revision)
        )
        return Replica(
            id=found.name,
            old=None if old is None else self._copy_view(old, drains=held and beside),
            new=None if new is None else self._awaited(new) if awaited else self._copy_view(new),
            current=self._kind == Kind.RESTART
            or (configured and (newest.version, newest.image_id) == (self.operation.version, image_id)),
            creates=self._kind in ROLLOUTS or beside,
            leftover=new is None and (found.leftover is not None or parked),
        )

    def _copy_view(self, container: Container, *, drains: bool = False) -> Copy:
        replica = self._endpoint.replica(container)
        if replica.completed and self._is_own_run(container):
            return Copy(life=Life.READY, identity=container.identity, checked=True)  # a job is up once it has completed
        lives = {"healthy": Life.READY, "": Life.READY, "starting": Life.STARTING}
        lives["unreachable"] = Life.STARTING if replica.never_ready else Life.READY
        life = lives.get(container.health, Life.UNHEALTHY) if container.state == "running" else Life.UNHEALTHY
        if not container.alive:
            life = Life.PENDING if container.state == "created" else Life.EXITED
        hook = container.state == "running" and bool(self._endpoint.compose.declared(container).pre_stop)
        awaits_port = self._endpoint.state.history(container.id).port_wait is not None
        detail = replica.detail or (container.probe_output if awaits_port else "")
        return Copy(
            life=life,
            identity=container.identity,
            detail=detail if container.state in ("running", "paused") else container.exit_description,
            output=replica.output,
            awaits_port=awaits_port and container.state == "running",
            checked=bool(container.health),
            failing=container.failing,
            never_ready=replica.never_ready or (container.state == "restarting" and bool(container.health)),
            unreachable=container.state == "paused" or (container.alive and container.health == "unreachable"),
            drains=drains or hook,
            busy=self._background.running(self._key, container.id),
            returned=self._restarted(container),
            denied=container.alive and self._is_denied(container),
        )

    def _is_denied(self, container: Container) -> bool:
        refusal = self._background.refusal(self._key, container.id)
        return refusal is not None and refusal.code == "denied"

    def _awaited(self, container: Container) -> Copy:
        watches_port = self._rollout.stopped or self._endpoint.state.history(container.id).port_wait is not None
        listened = bool(watches_port) and self._endpoint.ports.has_listened(self._call.service, container)
        if container.health != "healthy" and self._endpoint.probe([[container]], self._endpoint.clock.now()):
            container = self._endpoint.checks.applied_to(container)
        copy = self._copy_view(container)
        relapsed = container.state == "running" and copy.life is not Life.READY and not copy.never_ready
        if relapsed and (fresh := self._endpoint.inventory.inspect(container.id)):  # or it has only just become ready
            copy = self._copy_view(container := fresh)
        age = self._endpoint.clock.now() - container.started_at
        earlier_s = self._endpoint.replica(container).crashed_after_s
        copy = replace(copy, ran_s=self._run_length_s(container), listened=listened)
        if container.restart_count and container.alive:
            further = container.state == "running" and outlasts(age, earlier_s)
            copy = replace(copy, crashes=CRASHES_TOLERATED if further else container.restart_count)
        hooked = self._endpoint.state.history(container.id).hooked_key == self._key
        if container.state == "running" and not hooked and self._endpoint.compose.declared(container).post_start:
            return replace(copy, life=Life.PENDING, busy=self._background.running(self._key, container.id + HOOK))
        return copy

    def _run_length_s(self, container: Container) -> float:
        """Return the length of the container's latest run, or of its crash loop's runs if those were longer."""
        if container.state in ("running", "paused"):
            latest = self._endpoint.clock.now() - container.started_at
        else:
            latest = container.run_length if container.started_at else 0
        return max(seconds(latest), self._endpoint.replica(container).crashed_after_s or 0)

    def perform(self) -> None:
        step = self._rollout.step
        assert step is not None
        self._track()
        if step.verb is Verb.PREPARE:
            running = self._endpoint.last[self._spec.selector][0].container
            images.keep(self._endpoint, self._call.service, recheck=True)  # the pull may take its last tag
            self._in_background(PULL, lambda operation: images.pull(operation, like=running))
            return
        if step.verb is Verb.BACK_UP:
            own = self._endpoint.last[self._spec.selector][0].container
            Backups(self.operation, self._background, self._rollout, own).step()
            return
        replicas = self._endpoint.replicas_of(self._spec)
        if step.verb is Verb.EXAMINE:
            self._examine([each for each in replicas if not each.parked])
        elif step.verb in SNAPSHOT_VERBS and replicas:
            Snapshots(self.operation, self._background, self._rollout, replicas).step(self._in_background)
        elif step.verb is Verb.RESET_JOBS and replicas:
            self._reset_jobs(replicas[0].container)
        elif step.job and replicas:
            Jobs(self.operation, self._background, self._rollout, replicas[0].container).step(self._wanted_image_id)
        else:
            self._on_replica(step, replicas)

    def _examine(self, found: Sequence[Found]) -> None:
        if found:  # otherwise the next view says why not
            plan, image_id = (
                SnapshotPlan(self.operation, self._background, self._rollout, found),
                self._wanted_image_id(),
            )
            prechecks = Prechecks(self.operation, self._background, plan, self._leading_container(found), image_id)
            prechecks.begin(self._scope(image_id).prechecks)

    def _on_replica(self, step: Step, replicas: Sequence[Found]) -> None:
        name = step.replica or self._rollout.replica
        if (replica := next((each for each in replicas if each.name == name), None)) is None:
            raise Refused(f"{name} was removed", code="target_changed")
        old, new = self._old_and_new(replica)
        chosen = new if step.new else old
        if step.verb is Verb.RESTORE:
            self._restore(replica, old, new)
        elif step.verb is Verb.CREATE and old is not None and new is None:
            self._create_replacement(
                old, () if step.replica else replicas
            )  # before a snapshot, the others are about to stop
        elif step.verb is Verb.START:
            self._start(old, new)
        elif step.verb is Verb.COMMIT and new is not None:
            self._commit(old, new)
        elif step.verb is Verb.DRAIN and chosen is not None:
            if new is not None and not step.new and new.serving:
                recreate.admit(self.operation, new.id)
            may_refuse = chosen.serving and not step.new and self._can_be_held()
            self._in_background(chosen.id, lambda operation: hooks.pre_stop(operation, chosen, may_refuse=may_refuse))
        elif step.verb in (Verb.STOP, Verb.KILL) and chosen is not None:
            self._stop(chosen, in_place=new is None, at_once=step.verb is Verb.KILL)

    def _can_be_held(self) -> bool:
        """Whether it is a deploy of which nothing has run. After that, stopping halfway is the greater risk."""
        rollout, application = self._rollout, application_of(self._call.request)
        first = application is None or application.names[0] == self._call.request.target
        return self._kind == Kind.DEPLOY and first and not (rollout.jobs or rollout.replaced or rollout.start_first)

    def _in_background(self, name: str, call: Callable[[Operation], str | None]) -> None:
        deadline = self._endpoint.clock.monotonic() + BACKGROUND_S
        operation, self.operation.wrote = Operation(self._endpoint, replace(self._call, deadline=deadline)), True
        self._background.begin(self._key, name, lambda: call(operation) or "")

    def _create_replacement(self, old: Container, replicas: Sequence[Found]) -> None:
        version, image_id = (
            (old.version, old.image_id)
            if self._kind == Kind.RESTART
            else (self.operation.version, self._wanted_image_id())
        )
        others = self._rollout.start_first or any(
            each.container.serving and each.container is not old for each in replicas
        )
        if self._kind == Kind.DEPLOY:
            check_files(self._endpoint, old)
        # Traefik reads a container's address when it starts, and would miss a change by the later reconnect.
        routed = any(label.startswith("traefik.") for label in old.labels)
        hold = others and bool(old.health) and not routed
        had = addresses.before_stop(self._rollout, old.id)
        has_served = old.serving or labels.replica_name(old.name) in self._rollout.ready_before
        created, changed = recreate.create_replacement(
            self.operation, old, version, image_id, hold_aliases=hold, had=had, has_served=has_served
        )
        self.operation.evidence[DEFINITION] = created.revision.definition
        if self._kind == Kind.ROLLBACK:
            self._endpoint.state.record_tagged(self._spec.selector, "")  # a pull may have moved it since
            self._endpoint.state.update(created.id, replaced_image=old.image_id)
        if self._must_run_alone(old):  # its start unlocks it
            self.operation.lock(created)
        if changed and self.operation.served is None:
            self.operation.note(f"these settings followed the new image: {', '.join(changed)}")
        if self._kind == Kind.DEPLOY:  # an injected observer may not have done so
            images.keep(self._endpoint, self._call.service)
            self.operation.note(self._moved_data_warning(old, image_id))
        if self._kind == Kind.ROLLBACK and (shortfall := self._unrestored_settings(created)):
            self.operation.evidence[UNRESTORED] = shortfall

    def _unrestored_settings(self, created: Container) -> str:
        """Describe the settings that a rollback could not restore, or return "".

        A difference in Compose's hash alone is ignored, because that hash changes with the image's name.
        """
        revision = self.operation.revision
        if self.operation.served is not None or created.revision.matches(revision):
            return ""
        recorded = self._endpoint.state.settings(self._spec.selector, revision)
        if recorded is not None and differences(recorded, created.settings) == ["ComposeFile"]:
            return ""
        return guards.configuration_difference(self._endpoint, self._spec, revision, created)

    def _stop(self, container: Container, *, in_place: bool, at_once: bool) -> None:
        self.operation.note(self._background.failure(self._key, container.id))  # of its pre_stop hook
        if not in_place and container.labels.get(labels.ACTION) != self._key:
            if self._rollout.start_first:
                self._suspend_restarts(container)
            elif container.restart_policy == "unless-stopped":  # only `always` outlasts a stop and a reboot
                with suppress(Refused):  # the deploy does not depend on it
                    recreate.set_restart_policy(self.operation, container, "always")
        ending = replace(container, stop_timeout_s=0, repair_timeout_s=0) if at_once else container
        verb = "restart" if in_place else "stop"
        self._in_background(container.id, lambda operation: operation.end_run(ending, ExitCause.INTERRUPTED, verb))

    def _suspend_restarts(self, old: Container) -> None:
        """Turn off the old container's restart policy if an engine restart would start it again.

        Under `always`, it would run beside the new container, on the same volumes. The old container keeps that policy
        until the new one starts, so that a reboot restores the service even without the plane.
        """
        if old.outlasts_stop:
            recreate.set_restart_policy(self.operation, old, "no")

    def _must_run_alone(self, container: Container) -> bool:
        return not self._rollout.start_first and (container.has_volume or self._endpoint.needs_volume(container))

    def _lock_old(self, old: Container) -> None:
        """Lock the old container against starts, and raise NotCalled if it has already been started again.

        A `docker compose restart` that has awaited the same stop can start the container first.
        """
        self.operation.lock(old)
        if (fresh := self._endpoint.inventory.inspect(old.id)) is not None and fresh.alive:
            self.operation.wrote = False
            raise NotCalled(f"{old.name} was started again")

    def _start(self, old: Container | None, new: Container | None) -> None:
        if new is None:
            assert old is not None
            self._stop(old, in_place=True, at_once=False)
            return
        if old is not None and not self._rollout.start_first:
            if self._must_run_alone(old):
                self._lock_old(old)
            self._suspend_restarts(old)
            recreate.rename(self.operation, old, labels.OLD)
            recreate.rename(self.operation, new, "")
        if old is not None and self._kind == Kind.DEPLOY:
            self._endpoint.ports.expect(self._call.service, old, new)
        try:
            recreate.start(self.operation, new.id, beside=self._rollout.start_first)
        except Refused as error:
            after = self._endpoint.inventory.inspect(new.id)
            cannot_execute = (after is not None and after.exit_code in (126, 127)) or podman.cannot_execute(str(error))
            raise Refused(str(error), code=NOT_UP if cannot_execute else error.code) from error

        def hook(operation: Operation) -> str:
            if not (failure := hooks.post_start(operation, new)):
                self._endpoint.state.update(new.id, hooked_key=self._key)
            return failure

        if self._endpoint.compose.declared(new).post_start:
            self._in_background(new.id + HOOK, hook)

    def _was_killed(self, old: Container) -> bool:
        """Whether this deploy killed a container that may have been saving its data.

        A stop timeout below the default shows that a kill is intended, so that does not count.
        """
        own = self._kind == Kind.DEPLOY and self._endpoint.state.history(old.id).own_key == self._key
        return own and old.has_volume and old.exit_code == 137 and old.stop_timeout_s >= STOP_TIMEOUT_S

    def _save_files(self, old: Container, new: Container) -> None:
        """Keep the old container until its files are saved. Raises NotCalled meanwhile, and Refused on a failure."""
        name = old.id + SAVE
        if not self._background.begun(self._key, name):
            self._in_background(name, lambda operation: saved_files.save(operation, old, new))
        try:
            note = self._background.result(self._key, name, max(0.0, self.operation.left_s / 2))
        except TimeoutError:
            self.operation.wrote = False
            raise NotCalled(f"the files of {old.name} are still being saved") from None
        except (EngineError, NoResponse, Refused) as error:
            raise Refused(f"the files outside the volumes of {old.name} cannot be saved: {error}") from error
        self.operation.note(note)

    def _commit(self, old: Container | None, new: Container) -> None:
        if new.labels.get(labels.ACTION) == self._key:
            if old is not None and self._was_killed(old):
                self.operation.note(_WAS_KILLED)
                self.operation.evidence[UNSAVED] = True
            if old is not None and self._kind in ROLLOUTS and saved_files.applies(self._call.service):
                if self._kind == Kind.ROLLBACK:
                    self.operation.note(saved_files.unreturned(self.operation))
                self._save_files(old, new)
            self._endpoint.state.update(new.id, committed=True, port_wait=None)
            recreate.complete(self.operation, new, old)
            if self._rollout.start_first:
                recreate.note_takeover(self.operation, new)
        named = images.local_id(self._endpoint.engine, new.version) if self._kind == Kind.ROLLBACK else ""
        retagged = (follow := self._call.service.follow) is not None and follow.track is Track.DIGEST
        if named not in ("", new.image_id) and self._rollout.halt is None and not retagged:
            command = f"docker tag {new.image_id.removeprefix('sha256:')[:12]} {new.version}"
            self.operation.note(
                f"{new.version} names another image, which a recreate would run; to prevent that: {command}"
            )
        if self._kind in ROLLOUTS and self._rollout.halt is None:
            self.operation.notes += filter(None, [update_file(self.operation, old, new)])
            self.operation.note("" if old is None else siblings.left_behind(self.operation, old))
        if self._spec.override_file and self._kind in ROLLOUTS:
            pinned, deploys = self._pinned(Image.of(new)), self._kind == Kind.DEPLOY
            jobs = Jobs(self.operation, self._background, self._rollout, new if deploys else old or new).images(pinned)
            moved = jobs if (deploys and self._rollout.jobs) or SNAPSHOT in self.operation.params else {}
            self.operation.note(record_images(self._spec.override_file, moved | {self._spec.service: pinned}))

    def _pinned(self, image: Image) -> str:
        return image.version if image.id in ("", images.local_id(self._endpoint.engine, image.version)) else image.id

    def _reset_jobs(self, own: Container) -> None:
        jobs = JobResets(self.operation, own).reset_stale()
        if self._spec.override_file and self._rollout.replaced:
            pins = {name: self._pinned(image) for name, image in jobs.items()}
            self.operation.note(record_images(self._spec.override_file, pins))

    def _restore(self, replica: Found, old: Container | None, new: Container | None) -> None:
        halt = self._rollout.halt
        if new is None and replica.leftover is not None:
            next_one = self._rollout.release and halt is None and self._kind == Kind.DEPLOY
            recreate.resolve(self.operation, replica, replaced_next=next_one and replica.container.has_volume)
        elif old is not None and new is None:
            recreate.reinstate(self.operation, old)
            if old.start_refused and not (old.alive or self._rollout.stopped):  # `compose up` has gone back to it
                recreate.start(self.operation, old.id)
        elif old is not None and new is not None:
            capture = Capture(self._endpoint, None, LINES_READ, BYTES_READ)
            output = excerpt(capture.tail(new).lines) if halt and halt.code == NOT_UP else ""
            if self._was_killed(old):
                self.operation.note(_WAS_KILLED)
            restart = (halt is None or halt.code != "target_changed") and not self._endpoint.replica(old, new).job
            recreate.revert(self.operation, old.id, new.id, restart=restart and not self._rollout.stopped)
            if self._rollout.stopped:  # it starts with the others, once the data is restored
                self._endpoint.state.update(old.id, own_cause=ExitCause.INTERRUPTED)
            self.operation.output = output
            if halt is not None and not self._rollout.stopped:
                has_kept_running = old.alive and not self._rollout.stopped_old  # an interrupted revert starts it too
                note = Note.OLD_CONTAINER_KEPT if has_kept_running else Note.OLD_CONTAINER_RESTORED
                self.operation.notes.append(note.of(replica=replica.name))
