"""The steps of a rollout that stop a workload's replicas, copy or restore its data, and start them again."""

from collections.abc import Callable, Mapping, Sequence
from functools import cached_property

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions import addresses, hooks, recreate
from fleetwarden.adapters.substrates.docker.actions.background import Background
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.data import examination
from fleetwarden.adapters.substrates.docker.data.companions import Companions, server_in
from fleetwarden.adapters.substrates.docker.data.saving import stop_for_snapshot
from fleetwarden.adapters.substrates.docker.data.snapshot_plan import SnapshotPlan
from fleetwarden.adapters.substrates.docker.data.snapshot_tasks import SnapshotTasks
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import NotCalled, Refused
from fleetwarden.domain.protection.record import Protection
from fleetwarden.domain.releases.versions import SNAPSHOT_FAILED
from fleetwarden.domain.rollout_state import Rollout, Stage, StoppedContainer, Task, Verb
from fleetwarden.domain.rollouts.snapshots import SOURCE, Data
from fleetwarden.domain.specs.rollout import SnapshotBlock

STOP, START, COPY = " stop all", " start databases", " copy"
_STEPS = {Verb.START_ALL: "the start of its old replicas", Verb.START_DATABASES: "the start of its database"}

InBackground = Callable[[str, Callable[[Operation], str | None]], None]


class Snapshots:
    """The data of one rollout, for one view or step. `replicas` is not empty."""

    def __init__(
        self, operation: Operation, background: Background, rollout: Rollout, replicas: Sequence[Replica]
    ) -> None:
        self._operation, self._background, self._rollout = operation, background, rollout
        self._endpoint, self._key, request = operation.endpoint, operation.call.key, operation.call.request
        self._unreplaced = [each for each in replicas if each.name not in rollout.replaced]
        self._old = [each.container for each in self._unreplaced]
        self._own, self._deploys = replicas[0].settled, request.kind == Kind.DEPLOY
        self._block = operation.call.service.rollout.snapshot or SnapshotBlock()
        self.plan = SnapshotPlan(operation, background, rollout, replicas)
        self._application = self.plan.application

    @property
    def applies(self) -> bool:
        """Whether the rollout stops every replica for a copy or a restore."""
        stops_with_others = self._application is not None and bool(self._application.stops_for_s)
        return self.plan.has_data or bool(self._rollout.stopped_at) or stops_with_others

    @cached_property
    def _companions(self) -> Companions:
        servers = set(map(server_in, self.plan.paths)) - {""}
        others = self.plan.record.companions if self.plan.has_data else ()
        users = {each.service for each in others if not each.is_server}
        return Companions(self._operation, self._rollout, self._own, servers, users)

    @cached_property
    def _tasks(self) -> SnapshotTasks:
        return SnapshotTasks(self._operation, self._rollout, self.plan, self._own, self._old, self._companions)

    @property
    def protection(self) -> Protection | None:
        """The rollout's record, with what its copier and its jobs have shown so far. None if it takes no copy."""
        if self.plan.task is None:
            return None
        record = self._tasks.protection if self.plan.has_data else self.plan.record
        return self.plan.with_jobs(record) if self._rollout.stopped_at and self._rollout.jobs else record

    def view(self) -> Data:
        old = (each.settled for each in self._unreplaced if each.settled.labels.get(labels.ACTION) != self._key)
        replicas = {each.id: recreate.as_found(self._operation, each) for each in old}
        data = Data(
            key=self._key,
            task=self.plan.task or Task.COPY,
            owner=self._operation.spec.selector,
            started=self._started_again(replicas),
            active=any(each.may_run for each in self._old),
            stopping=self._background.running(self._key, STOP),
            containers=replicas | self._companions.as_found(self.plan.examined or {}),
            companion_active=any(each.may_run for each in self._companions.containers),
            companion_start=self._background.state(self._key, START),
            refusal=str(self._background.refusal(self._key, STOP) or ""),
            timeout_s=max(
                self._block.timeout_s * self.plan.has_data, self._application.stops_for_s if self._application else 0
            ),
        )
        if not self.plan.has_data:
            return data
        data = self._tasks.added_to(data)
        obstacle = "" if self._rollout.stopped else self.plan.obstacle
        return replace(data, obstacle=obstacle or data.obstacle)

    def _started_again(self, replicas: Mapping[str, StoppedContainer]) -> str:
        """Return the name of an old replica that has run since the stop, or ""."""
        stored = self._rollout.containers if self._rollout.stage > Stage.STOP else {}
        runs = {container_id: each.run for container_id, each in stored.items()}
        return next((each.name for key, each in replicas.items() if runs and each.run > runs.get(key, 0)), "")

    def step(self, in_background: InBackground) -> None:
        step = self._rollout.step
        assert step is not None
        if self.plan.has_data:
            self._operation.evidence[SOURCE] = self.plan.source
        try:
            if step.verb is Verb.STAND_BY:
                self._tasks.start(Task.COPY, standby=True)
                self.plan.stand_by()
            elif step.verb is Verb.STOP_ALL:
                in_background(STOP, self._stop)
            elif step.verb is Verb.STOP_DATABASES:
                self._background.forget(self._key, START)
                in_background(STOP, self._stop_companions)
            elif step.verb is Verb.START_DATABASES:
                self._companions.start_servers()
                in_background(START, self._companions.finish_start)
            elif step.verb is Verb.START_ALL:
                self._start()
            elif step.verb is Verb.RUN_TASK:
                self._tasks.run(Task(step.job))
                if step.job == Task.COPY:
                    in_background(COPY, self._tasks.await_copy)
            else:
                self._tidy()
        except NotCalled:
            raise
        except Refused as error:
            what = _STEPS.get(step.verb, "a step of its snapshot")
            raise Refused(f"{what} has failed: {error}", code=SNAPSHOT_FAILED) from error

    def _tidy(self) -> None:
        """A rollout that has halted before its stop has also left what it had got ready."""
        if self._rollout.halt is not None and not self._rollout.stopped_at:
            for replica in self._unreverted(self._unreplaced):
                self._operation.write(f"/containers/{replica.newest.id}", method="DELETE", v=1)
        if self._rollout.halt is not None and Verb.STAND_BY in self._rollout.begun_at:
            for server in self._companions.servers:
                helper_containers.remove(self._operation.engine, examination.probe_name(server.id, self._key))
        if self.plan.has_data:
            self._tasks.tidy()

    def _unreverted(self, replicas: Sequence[Replica]) -> list[Replica]:
        """Return those that have a new container of this rollout beside their old one."""
        return [each for each in replicas if each.leftover and each.newest.labels.get(labels.ACTION) == self._key]

    def _stop_companions(self, operation: Operation) -> None:
        self.plan.examine_servers_again()
        self._companions.stop(operation)

    def _stop(self, operation: Operation) -> None:
        request = operation.call.request
        leads = self._application is None or self._application.names[0] == request.target
        can_be_held = request.kind == Kind.DEPLOY and leads and self._rollout.halt is None
        for container in self._old:
            if container.alive:
                is_first = container is self._old[0]
                hooks.pre_stop(operation, container, may_refuse=can_be_held and is_first and container.serving)
            stop_for_snapshot(operation, container)

    def _start(self) -> None:
        """A new container that was created beforehand, or that a revert has left, must not run on this data."""
        replicas = [each for each in self._unreplaced if each.name in self._rollout.stopped]
        unreverted = self._unreverted(replicas)
        stopped = [each.container for each in replicas if each not in unreverted]
        for container in stopped:
            recreate.reinstate(self._operation, container)
        for container in (each for each in stopped if not each.alive):
            self._endpoint.ports.expect(self._operation.call.service, container, container)
            recreate.start(self._operation, container.id, addresses.before_stop(self._rollout, container.id))
            self._operation.note(hooks.post_start(self._operation, container))
        for replica in unreverted:
            if not replica.settled.alive:
                self._endpoint.ports.expect(self._operation.call.service, replica.settled, replica.settled)
            recreate.revert(self._operation, replica.settled.id, replica.newest.id, restart=True)
