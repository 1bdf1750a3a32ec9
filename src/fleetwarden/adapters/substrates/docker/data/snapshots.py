"""The steps of a rollout that stop a workload's replicas, copy or restore its data, and start them again."""

from collections.abc import Callable, Sequence
from functools import cached_property

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions import addresses, hooks, recreate
from fleetwarden.adapters.substrates.docker.actions.background import Background
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client.engine import Json
from fleetwarden.adapters.substrates.docker.data import databases
from fleetwarden.adapters.substrates.docker.data.companions import Companions
from fleetwarden.adapters.substrates.docker.data.coverage import job_works_elsewhere, keeps_data_outside
from fleetwarden.adapters.substrates.docker.data.default_paths import copies_unasked, snapshot_paths
from fleetwarden.adapters.substrates.docker.data.places import location, within
from fleetwarden.adapters.substrates.docker.data.saving import stop_once_saved
from fleetwarden.adapters.substrates.docker.data.snapshot_tasks import SnapshotTasks, is_member
from fleetwarden.adapters.substrates.docker.data.snapshot_volumes import snapshots
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import NotCalled, Refused
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.versions import SNAPSHOT, SNAPSHOT_FAILED
from fleetwarden.domain.rollout_state import Rollout, Task, Verb
from fleetwarden.domain.rollouts.snapshots import DATABASES, SOURCE, Data, DatabaseState, Occasion, snapshot_id
from fleetwarden.domain.specs.rollout import SnapshotBlock

STOP, START, EXAMINE = " stop all", " start databases", " examine databases"
_STEPS = {Verb.START_ALL: "the start of its old replicas", Verb.START_DATABASES: "the start of its database"}
RUNS = "stopped_runs"  # in a rollout's evidence: when the run of each container that it has stopped had begun

InBackground = Callable[[str, Callable[[Operation], str | None]], None]


class Snapshots:
    """The data of one rollout, for one view or step. `replicas` is not empty."""

    def __init__(
        self, operation: Operation, background: Background, rollout: Rollout, replicas: Sequence[Replica]
    ) -> None:
        self._operation, self._background, self._rollout = operation, background, rollout
        self._endpoint, self._key, request = operation.endpoint, operation.call.key, operation.call.request
        self._was_examining = background.running(self._key, EXAMINE)  # asked first, since its result is read below
        self._unreplaced = [each for each in replicas if each.name not in rollout.replaced]
        self._old = [each.container for each in self._unreplaced]
        self._own, self._application = replicas[0].settled, application_of(request)
        self._block = operation.call.service.rollout.snapshot or SnapshotBlock()
        self._deploys = request.kind == Kind.DEPLOY
        self._source = snapshot_id(self._key, Task.COPY) if self._deploys else str(request.params.get(SNAPSHOT, ""))
        self._replicas, self.companions = replicas, Companions(operation, rollout, self._own)
        is_before_copy = self._deploys and not rollout.stopped_at
        self._wanted = (*self._wanted_paths(replicas), *self._database_paths()) if is_before_copy else ()
        own = bool(self._wanted) if self._deploys else bool(self._source)
        self._has_data = bool(rollout.paths) if rollout.stopped_at else own
        self.applies = (
            own or bool(rollout.stopped_at) or (self._application is not None and bool(self._application.stops_for_s))
        )

    @property
    def _copies_databases(self) -> bool:
        """Whether its deploy is the one that copies the application's own databases."""
        service, application = self._operation.call.service, self._application
        if self._rollout.replacing or self._rollout.ran_job:
            return False
        if application is not None:
            first = next((each.name for each in application.members if each.stepped), "")
            declares = any(each.declares_copies for each in application.members)
            if first != service.name or declares or not application.stops_for_s:
                return False
        return copies_unasked(service, self._replicas, self._endpoint.compose.declared(self._own))

    def _database_paths(self) -> list[str]:
        if not (self.companions.chosen and self._copies_databases):
            return []
        return [path for each in self.companions.chosen for path in databases.paths_of(each)]

    def examines_databases(self) -> bool:
        """Find out, once for this rollout, which databases are its own. Return whether that is still under way."""
        if not self._background.begun(self._key, EXAMINE):
            in_use = self.companions.in_use() if self._deploys and self._copies_databases else []
            candidates = in_use if self._deploys else self._databases
            if not candidates:
                return False
            self._background.begin(self._key, EXAMINE, lambda: self._examine(candidates), quick_s=0)
            return True
        return self._was_examining

    def _examine(self, candidates: Sequence[Container]) -> str:
        self.companions.examine(candidates)
        return ""

    def _wanted_paths(self, replicas: Sequence[Replica]) -> Sequence[str]:
        """Return the paths that a deploy copies. Members that share a mount leave it to one of them."""
        service, application = self._operation.call.service, self._application
        if service.rollout.snapshot is None or self._block.paths:
            return self._block.paths
        if self._rollout.replacing or self._rollout.ran_job:  # it has begun without a copy
            return ()
        if application is None:
            return snapshot_paths(service, replicas, self._endpoint.compose.declared(self._own))
        own = application.member(service.name)
        if own is None or not application.stops_for_s:
            return ()
        earlier = application.members[: application.members.index(own)]
        taken = [
            place
            for member in application.members
            if member in earlier or member.declares_copies
            for replica in self._endpoint.last.get(member.workload, ())[:1]
            for path in member.copies
            if (place := location(replica.settled, path))
        ]
        return [path for path in own.copies if not any(within(location(self._own, path), each) for each in taken)]

    @cached_property
    def _paths(self) -> Sequence[str]:
        """They are fixed once it has stopped, whatever is declared later."""
        if self._rollout.stopped_at or not self._has_data:
            return self._rollout.paths
        if self._deploys:
            return self._wanted
        stored = snapshots(self._operation.engine, self._operation.spec)
        restorable = (each for each in stored if each.occasion is not Occasion.FILES)
        return next((each.paths for each in restorable if each.id == self._source), ())

    @cached_property
    def _databases(self) -> Sequence[Container]:
        """Those that this rollout copies or restores."""
        return self.companions.in_paths(self._paths)

    @cached_property
    def _tasks(self) -> SnapshotTasks:
        own, left_out = databases.with_mounts_of(self._own, self._databases), self.companions.left_out
        return SnapshotTasks(
            self._operation, self._rollout, own, self._old, self._paths, self._source, self._databases, left_out
        )

    @property
    def caveat(self) -> str:
        """Names the databases without a copy, once a deploy has failed."""
        left_out = self.companions.left_out if self._deploys and self._rollout.halt is not None else {}
        return "; ".join(f"{name} had no copy, since {doubt}" for name, doubt in left_out.items())

    def view(self) -> Data:
        runs = self._rollout.evidence.get(RUNS, {})
        is_starting = self._background.running(self._key, START)
        others = (each for each in self._old if runs and each.labels.get(labels.ACTION) != self._key)
        data = Data(
            key=self._key,
            started=next((each.name for each in others if each.started_at > runs.get(each.id, 0)), ""),
            active=any(each.alive or each.restarts for each in self._old),
            uncovered=self._is_uncovered(),
            stopping=self._background.running(self._key, STOP),
            databases=DatabaseState.STARTING if is_starting else self.companions.state_of(self._databases),
            refusal=str(self._background.refusal(self._key, STOP) or ""),
            timeout_s=max(
                self._block.timeout_s * self._has_data, self._application.stops_for_s if self._application else 0
            ),
        )
        if not self._has_data:
            return data
        data = self._tasks.added_to(data)
        obstacle = "" if self._rollout.stopped else self.companions.obstacle(self._paths)
        return replace(data, obstacle=obstacle or data.obstacle)

    def _is_uncovered(self) -> bool:
        copied = self._databases or self.companions.chosen  # another member may copy them
        if self._rollout.stopped_at:
            return job_works_elsewhere(self._endpoint, self._own, self._key, self._paths, copied)
        return keeps_data_outside(self._endpoint, self._own, lambda each: is_member(self._operation, each), copied)

    def step(self, in_background: InBackground) -> None:
        step = self._rollout.step
        assert step is not None
        if self._has_data:
            self._operation.evidence[SOURCE] = self._source
        try:
            if step.verb is Verb.STOP_ALL:
                self._operation.evidence[addresses.STOPPED] = self._addresses()
                self._operation.evidence[RUNS] = {each.id: each.started_at for each in self._old}
                if self._databases:
                    self._operation.evidence[DATABASES] = [each.name for each in self._databases]
                in_background(STOP, self._stop)
            elif step.verb is Verb.STOP_DATABASES:
                in_background(STOP, lambda operation: self.companions.stop(operation, self._databases))
            elif step.verb is Verb.START_DATABASES:
                self.companions.start(self._databases)
                in_background(START, lambda operation: self.companions.await_start(operation, self._databases))
            elif step.verb is Verb.START_ALL:
                self._start()
            elif step.verb is Verb.RUN_TASK:
                self._tasks.run(Task(step.job))
            elif self._has_data:
                self._tasks.tidy()
        except NotCalled:
            raise
        except Refused as error:
            what = _STEPS.get(step.verb, "a step of its snapshot")
            raise Refused(f"{what} has failed: {error}", code=SNAPSHOT_FAILED) from error

    def _addresses(self) -> Json:
        """The engine forgets them with the stop."""
        found = filter(None, (self._operation.engine.find(f"/containers/{each.id}/json") for each in self._old))
        return {
            each["Id"]: addresses.to_keep(each, rollback=not self._deploys)
            for each in found
            if each["State"]["Running"]
        }

    def _stop(self, operation: Operation) -> None:
        """A reboot would start a container under the policy `always`, also on half of a restore."""
        request = operation.call.request
        leads = self._application is None or self._application.names[0] == request.target
        can_be_held = request.kind == Kind.DEPLOY and leads and self._rollout.halt is None
        for container in self._old:
            if container.alive:
                is_first = container is self._old[0]
                hooks.pre_stop(operation, container, may_refuse=can_be_held and is_first and container.serving)
                stop_once_saved(operation, container)
            if container.restarts:
                recreate.set_restart_policy(operation, container, "no")

    def _start(self) -> None:
        """A failed revert has left a new container, which must not run on the restored data."""
        replicas = [each for each in self._unreplaced if each.name in self._rollout.stopped]
        unreverted = [each for each in replicas if each.leftover and each.newest.labels.get(labels.ACTION) == self._key]
        stopped = [each.container for each in replicas if each not in unreverted]
        for container in stopped:
            recreate.reinstate(self._operation, container)
        for container in (each for each in stopped if not each.alive):
            self._endpoint.ports.expect(self._operation.call.service, container, container)
            recreate.start(self._operation, container.id, addresses.before_stop(self._rollout, container.id))
            self._operation.note(hooks.post_start(self._operation, container))
        for replica in unreverted:
            recreate.revert(self._operation, replica.settled.id, replica.newest.id, restart=True)
