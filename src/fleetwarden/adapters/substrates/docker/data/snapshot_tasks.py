"""Run the check, the copy and the restore of one rollout's data, read their results, and clean up after them."""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from threading import Thread

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.data import copier, snapshot_store
from fleetwarden.adapters.substrates.docker.data import snapshot_volumes as volumes
from fleetwarden.adapters.substrates.docker.data.companions import Companions, server_in, service_of
from fleetwarden.adapters.substrates.docker.data.job_resets import JobResets
from fleetwarden.adapters.substrates.docker.data.neighbours import Neighbours
from fleetwarden.adapters.substrates.docker.data.places import (
    Mount,
    Places,
    folders_to_copy,
    location,
    mount_at,
    mounts_of,
    within,
    writable_mounts,
)
from fleetwarden.adapters.substrates.docker.data.snapshot_plan import SnapshotPlan
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.state import CopyFacts
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.images import image_in
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.protection.record import Protection
from fleetwarden.domain.rollout_state import Failed, Rollout, Task
from fleetwarden.domain.rollouts.jobs import JobState
from fleetwarden.domain.rollouts.snapshots import PUT_BACK, REPEATS, Data, Occasion, Run, snapshot_id
from fleetwarden.domain.sentences import listed
from fleetwarden.domain.specs.rollout import SnapshotBlock

LOCATE = "locate"  # the first container of a check
AWAITED_S = 5.0
ROOM_HELD: Micros = 1_800 * SECOND  # after the copy, so that it also covers the watch


class SnapshotTasks:
    """For one view or step. `own` is a container of the service, and `old` are those that have not been replaced."""

    def __init__(
        self,
        operation: Operation,
        rollout: Rollout,
        plan: SnapshotPlan,
        own: Container,
        old: Sequence[Container],
        companions: Companions,
    ) -> None:
        self._operation, self._rollout, self._plan, self._companions = operation, rollout, plan, companions
        self._own, self._old = companions.with_their_mounts(own), old
        self._paths, self._source, self._deploys = plan.paths, plan.source, plan.deploys
        self._endpoint, self._engine, self._key = operation.endpoint, operation.engine, operation.call.key
        self._block = operation.call.service.rollout.snapshot or SnapshotBlock()
        self._first = plan.task or Task.COPY  # the task that the check precedes
        self._copies, self._puts_back = self._first is Task.COPY, PUT_BACK in rollout.evidence
        self._reports: dict[Task, copier.Report] = {}
        self._ways_on = "to update it without a copy, set rollout.snapshot: off"
        if not self._deploys:
            self._ways_on = "to roll back without a copy, add --no-copy"

    @property
    def _expendable(self) -> tuple[str, ...]:
        return () if self._rollout.step is None else self._rollout.step.expendable

    def _is_member(self, container: Container) -> bool:
        return any(each.id == container.id for each in self._companions.containers) or self._plan.is_member(container)

    def _id(self, task: Task) -> str:
        """Return the id of the copy that a task makes. A restore that is put back sets the data aside once more."""
        return snapshot_id(f"{self._key} back" if self._puts_back else self._key, task)

    # Results

    @cached_property
    def protection(self) -> Protection:
        """The plan's record, with what the locator and the copier have found."""
        record = self._plan.record_with(self._neighbours.aliases() if self._helpers[LOCATE] else {})
        for task in (each for each in Task if self._run_of(each).state is JobState.ENDED):
            record = record.with_findings(self._report(task).left_out)
        return record

    def added_to(self, data: Data) -> Data:
        writers = self._writers()
        unused = self._unfinished and self._engine.find(f"/volumes/{self._unfinished}")
        runs = {Task.CHECK: self._check(), Task.COPY: self._run_of(Task.COPY), Task.RESTORE: self._restore()}
        if runs[Task.COPY].state is JobState.ENDED and self._facts(Task.COPY).size_kb is None:
            self._keep_report(Task.COPY)
        may_restore = bool(self._rollout.stopped) and (Task.COPY in self._rollout.tasks or not self._copies)
        data = replace(
            data,
            runs=runs,
            paths=tuple(self._paths),
            obstacle="" if self._rollout.stopped else self._obstacle(writers),
            writer=next((each.name for each in writers), ""),
            to_lock=self._to_lock() if may_restore else (),
            stored=volumes.with_completion(self._endpoint) if self._may_remove_copies(runs) else {},
            tidy=not (any(self._helpers.values()) or unused),
            rejected_by="" if self._copies else self._rejecting_server(),
        )
        if runs[Task.RESTORE].state is not JobState.ENDED:
            return data
        report = self._report(Task.RESTORE)
        set_aside = None if self._rollout.evidence.get(REPEATS) else report.differing
        caveats = tuple(self._caveats(report))
        return replace(data, set_aside=set_aside, changed=report.changed, spared=report.spared, caveats=caveats)

    def _may_remove_copies(self, runs: Mapping[Task, Run]) -> bool:
        """Whether the next step may be the check before a copy, or the cleanup after a deploy's copy."""
        if Task.CHECK not in self._rollout.tasks:
            is_located = self._run_of(LOCATE).state is JobState.ENDED
            return self._copies and is_located and runs[Task.CHECK].state is JobState.ABSENT
        is_over = bool(self._rollout.replaced) or self._rollout.halt is not None
        return self._deploys and is_over and runs[Task.COPY].state is JobState.ENDED

    def _rejecting_server(self) -> str:
        """Return a server that has had another image since the snapshot, and has exited on the restored files."""
        failed = () if self._puts_back else self._companions.failed_starts()
        images = volumes.images_in(self._source_volume or {}) if failed else {}
        changed = (each for each in failed if images.get(service_of(each), each.image_id) != each.image_id)
        return next(map(service_of, changed), "")

    def _name(self, task: str) -> str:
        return volumes.task_name(task, self._id(Task.CHECK if task == LOCATE else Task(task)))

    @cached_property
    def _helpers(self) -> dict[str, Container | None]:
        return {task: self._endpoint.inventory.inspect(self._name(task)) for task in (*Task, LOCATE)}

    def _report(self, task: Task) -> copier.Report:
        if task not in self._reports:
            helper = self._helpers[task]
            self._reports[task] = copier.Report() if helper is None else copier.report_of(self._engine, helper.id)
        return self._reports[task]

    def _facts(self, task: Task) -> CopyFacts:
        """Those of the copy that a task makes."""
        return self._endpoint.state.copy_facts(self._operation.spec.selector, self._id(task))

    def _record(self, task: Task, **facts: object) -> None:
        self._endpoint.state.record_copy(self._operation.spec.selector, self._id(task), **facts)

    def _run_of(self, task: str) -> Run:
        helper = self._helpers[task]
        if task == Task.COPY and helper is not None:
            if copier.is_standing_by(helper, self._report(Task.COPY)):
                return Run()
            if self._report(Task.COPY).done:
                return Run(state=JobState.ENDED)
        run = copier.run_of(self._engine, helper)
        holds_update = (
            run.failure and task != Task.RESTORE and self._copies and not (self._deploys and self._block.paths)
        )
        return replace(run, failure=f"{run.failure} ({self._ways_on})") if holds_update else run

    def _check(self) -> Run:
        """The locator runs first. The check is absent after it, so that the rollout starts the task once more."""
        located, run = self._run_of(LOCATE), self._run_of(Task.CHECK)
        if Task.CHECK in self._rollout.tasks:
            return run
        if run.state is JobState.ABSENT:
            if located.state is JobState.ENDED and not (located.failure or self._places.resolved):
                return replace(located, failure="the engine did not return the output of a container")
            return located if located.state is JobState.RUNNING or located.failure else run
        if run.state is JobState.ENDED and not run.failure:
            return replace(run, failure=self._report(Task.CHECK).uncovered_link(self._own))
        return run

    def _restore(self) -> Run:
        run, helper = self._run_of(Task.RESTORE), self._helpers[Task.RESTORE]
        if helper is None or run.state is not JobState.ENDED:
            return run
        writers = self._writers(stopped_too=True)
        since = (each for each in writers if each.alive or each.finished_at > helper.started_at > 0)
        spoilers = (each for each in since if run.failure or each.started_at < helper.finished_at)
        return replace(run, spoilt_by=next((each.name for each in spoilers), ""))

    def _caveats(self, report: copier.Report) -> Iterator[str]:
        """Describe each thing that the restore could not bring back."""
        if missing := [path for path in self._paths if path not in self._paths_in(self._source_folders)]:
            yield f"the snapshot lacks {listed(missing)}, which was not restored"
        if report.cut:
            parts = self._mounted_parts(copier.folders_of(self._own, self._source_folders))
            if names := sorted({name for path, name in parts if path in report.cut}):
                yield f"a file or folder that other containers had mounted was replaced: restart {listed(names)}"

    def _obstacle(self, writers: Sequence[Container]) -> str:
        if not self._paths:
            name = self._operation.call.service.name
            return f"it has no snapshot {self._source} that can be restored; see fleetwarden snapshots list {name}"
        for path in self._paths:
            if (mount := mount_at(self._own, path)) is None:
                return f"{path} is in no writable volume or bind mount: correct rollout.snapshot"
            replicas = () if server_in(path) else self._old
            if any(location(each, path) != location(self._own, path) for each in replicas):
                return f"each replica has its own {path}, which a snapshot cannot hold: use a named volume"
            inner = (
                each.destination for each in writable_mounts(self._own) if each != mount and self._sharing.declared
            )
            if other := next((each for each in inner if within(each, path) and each not in self._paths), ""):
                return f"{other} is another mount within {path}: add it to rollout.snapshot, or mount it read-only"
        outside = (each for each in writers if not self._is_member(each))
        remedy = "stop it" + ", mount the data read-only there, or put it into the same follow.set" * self._deploys
        return next((f"{each.name} can write to its data too: {remedy}" for each in outside), "")

    # Where the data is

    @cached_property
    def _places(self) -> Places:
        """The places that the check has resolved. They are read from the locator until that is removed."""
        locator = self._helpers[LOCATE]
        if locator is None or locator.state != "exited":
            return Places(self._facts(self._first).places)
        found = Places.from_mountinfo(
            helper_containers.output_of(self._engine, locator.id, stdout=1), mounts_of(locator)
        )
        return found.near(mount.source for path in self._paths if (mount := mount_at(self._own, path)))

    @cached_property
    def _neighbours(self) -> Neighbours:
        return Neighbours(self._endpoint, self._own, self._paths, self._places, [self._name(task) for task in Task])

    def _writers(self, *, stopped_too: bool = False) -> list[Container]:
        return self._neighbours.writers(self._sharing, self._is_member, stopped_too=stopped_too)

    @property
    def _source_volume(self) -> Json | None:
        return self._plan.source_volume

    @cached_property
    def _sharing(self) -> copier.Sharing:
        """It is fixed when the snapshot begins. A restore also spares the parts that outsiders have mounted since."""
        present = copier.Sharing.of(self.protection, declared=bool(self._block.paths))
        if self._source_volume is None:
            return present
        stored = volumes.sharing_in(self._source_volume)
        if self._copies or stored.declared:
            return stored
        return replace(stored, excluded=(*stored.excluded, *present.excluded))

    @cached_property
    def _source_folders(self) -> list[str]:
        """The folders of the snapshot to restore, or else those that a new one gets."""
        if self._source_volume is None:
            return folders_to_copy(self._own, self._paths)
        return volumes.folders_in(self._source_volume, self._own, self._paths)

    def _paths_in(self, folders: Sequence[str]) -> list[str]:
        """The declared paths that a copy of these folders includes."""
        held = [location(self._own, each) for each in folders]
        return [path for path in self._paths if any(within(location(self._own, path), each) for each in held)]

    # Starting a task

    def run(self, task: Task) -> None:
        """Start the task's container, or wake the one that stands by. If that does not begin, start another."""
        helper = self._helpers[task]
        if helper is not None and helper.alive:
            self._operation.wrote = True
            if not copier.is_standing_by(helper, self._report(task)) or helper_containers.wake(self._engine, helper.id):
                return
        self.start(task)

    def await_copy(self, _operation: Operation) -> None:
        """Return as soon as the copier has ended, which the engine's events show only later."""
        with suppress(EngineError):
            helper_containers.await_fact(self._engine, self._name(Task.COPY), "done", AWAITED_S)

    def start(self, task: Task, *, standby: bool = False) -> None:
        try:
            image = self._block.image or helper_containers.helper_image(self._engine)
            store = snapshot_store.ensure_store(self._engine)
        except EngineError as error:
            if error.status is None:
                raise
            raise Refused(f"{error} ({self._ways_on})" if self._copies else str(error)) from error
        if task is Task.CHECK and self._run_of(LOCATE).state is not JobState.ENDED:
            self._start(LOCATE, copier.locator_request(image, self._existing_mounts()))
            return
        made = self._first if task is Task.CHECK else task
        folders, sharing = copier.folders_of(self._own, self._source_folders), self._sharing
        target, own_volume = snapshot_store.place_of(self._create_volume(made, store), "to")
        source, source_volume = snapshot_store.place_of(self._source_volume if made is Task.RESTORE else None, "from")
        if task is Task.RESTORE:
            for container in self._locked():
                self._operation.lock(container)
        job = replace(self._job(made, folders), target=target, source=source, standby=standby)
        name = {Task.COPY: "stage", Task.RESTORE: "check_restore"}[made] if task is Task.CHECK else task.value
        mounted = {"store": snapshot_store.STORE} | own_volume | source_volume
        self._start(task, copier.copier_request(image, name, job, mounted, folders, sharing))

    def _job(self, made: Task, folders: Sequence[copier.Folder]) -> copier.Job:
        job = copier.Job(
            max_kb=self._block.max_mb * 1024,
            verified=not self._copies,
            repeats=int(self._rollout.evidence.get(REPEATS, 0)),
            mounted=tuple(sorted({path for path, _ in self._mounted_parts(folders)})),
        )
        if made is Task.RESTORE:
            return job
        stored = volumes.all_snapshots(self._engine)
        others = (each for each in stored.get(self._operation.spec.selector, ()) if each.id != self._source)
        return replace(
            job,
            earlier=volumes.latest_folder(others),
            holds_room=self._deploys,
            known=tuple(each.id for own in stored.values() for each in own),
            expendable=self._expendable,
        )

    def _mounted_parts(self, folders: Sequence[copier.Folder]) -> Iterator[tuple[str, str]]:
        """Each part of the data that a running container has mounted, as a path of the copier, with that one's name."""
        for folder in folders:
            for path, name in self._neighbours.mounted_below(folder.mount):
                yield folder.in_copier(path), name

    def _create_volume(self, task: Task, store: Json) -> Json:
        """Return the volume for the copy that a task makes, which may exist already."""
        replaced, folders = task is Task.RESTORE, self._source_folders
        revision = self._last_writer() if replaced else self._own.revision
        now, paths = self._endpoint.clock.now(), self._paths_in(folders)
        occasion = Occasion.RESTORE if replaced else Occasion.DEPLOY if self._deploys else Occasion.ROLLBACK
        snapshot = volumes.new_snapshot(self._id(task), revision, paths, now, occasion)
        image = "" if occasion is Occasion.DEPLOY else image_in(revision.definition)
        self._record(task, complete=self._facts(task).size_kb is not None, image=image)
        if (existing := self._engine.find(f"/volumes/{snapshot.volume}")) is not None:
            return existing
        description = volumes.description(snapshot, self._operation.spec, folders, self._sharing, store)
        images = {service_of(each): each.image_id for each in self._companions.servers}
        description["Labels"][volumes.IMAGES] = json.dumps(images)
        try:
            return self._operation.write("/volumes/create", description)
        except Refused:
            if not self._endpoint.state.copy_facts(self._operation.spec.selector, self._source).room_until:
                raise
        snapshot_store.free_room(self._engine, [self._source], self._block.image)  # the release has filled the disk
        return self._operation.write("/volumes/create", description)

    def _last_writer(self) -> Revision:
        """The revision whose data a restore sets aside. A deploy has removed its containers by then."""
        target = self._operation.call.request.revision or self._own.revision
        others = (each.revision for each in self._old if not each.revision.matches(target))
        return target if self._deploys else next(others, self._own.revision)

    def _to_lock(self) -> tuple[str, ...]:
        """Return the stopped containers of the application or project that can write to the data, and lack a lock."""
        project = {each.id for found in self._endpoint.project_of(self._own).values() for each in found}
        stopped = (each for each in self._writers(stopped_too=True) if not (each.alive or each.locked))
        return tuple(each.id for each in stopped if each.id in project or self._is_member(each))

    def _locked(self) -> list[Container]:
        return list(filter(None, map(self._endpoint.inventory.inspect, self._rollout.locked)))

    def _existing_mounts(self) -> list[Mount]:
        """A running container may have a folder that the host has lost, which no new container can mount."""
        mounts = self._neighbours.mounts_to_locate()
        while missing := self._engine.missing_source(each.as_inspected() for each in mounts):
            if all(each.root != missing for each in mounts):
                break
            mounts = [each for each in mounts if each.root != missing]
        return mounts

    def _start(self, task: str, request: Json) -> None:
        if (earlier := self._helpers[task]) is not None:
            self._remove(task, earlier)
        request["Labels"][labels.ACTION] = self._key
        created = self._operation.write("/containers/create", request, name=self._name(task))["Id"]
        try:
            self._operation.write(f"/containers/{created}/start")
        except Refused:
            helper = self._endpoint.inventory.inspect(created)
            if copier.run_of(self._engine, helper).state is JobState.ABSENT:  # else the container shows why
                raise

    # Cleaning up

    def _remove(self, task: str, helper: Container) -> None:
        """Remove a task's container, and keep what it has reported."""
        if task == LOCATE:
            self._record(self._first, places=self._places.resolved)
        elif task != Task.CHECK:
            self._keep_report(Task(task))
        self._operation.write(f"/containers/{helper.id}", method="DELETE", v=1, force=1)

    def _keep_report(self, task: Task) -> None:
        """Note that the task's copy is complete, if it is. A prune may remove the container that shows this."""
        report, run = self._report(task), self._run_of(task)
        if report.copied is not None or (run.state is JobState.ENDED and not run.failure):
            room_until = self._endpoint.clock.now() + ROOM_HELD if report.holds_room else 0
            facts = {"size_kb": report.copied, "left_out": self.protection.without_copy, "room_until": room_until}
            self._record(task, complete=True, **facts)

    @property
    def _unfinished(self) -> str:
        """The volume that a halted rollout has not filled, or ""."""
        rollout = self._rollout
        needed = rollout.halt is None or self._first in rollout.tasks or rollout.data is DataState.RESTORING
        return "" if needed else volumes.volume_name(self._id(self._first))

    def tidy(self) -> None:
        operation, rollout = self._operation, self._rollout
        for container in self._locked():
            operation.unlock(container)
        stored = volumes.all_snapshots(self._engine)
        own = stored.get(operation.spec.selector, [])
        worthless = {self._unfinished, *map(volumes.volume_name, self._report(Task.CHECK).evicted)}
        restore = copier.run_of(self._engine, self._helpers[Task.RESTORE])
        has_restored = restore.state is JobState.ENDED and not restore.failure
        nothing_differed = has_restored and self._report(Task.RESTORE).differing == 0
        has_no_new_writes = (nothing_differed or (has_restored and self._puts_back)) and REPEATS not in rollout.evidence
        if restore.how in (Failed.NO_SOURCE, Failed.UNTOUCHED) or has_no_new_writes:
            worthless.add(volumes.volume_name(self._id(Task.RESTORE)))
        for restored in (
            each for each in own if each.id == self._source and Task.RESTORE in rollout.tasks and not self._puts_back
        ):
            JobResets(operation, self._own).reset_since(restored.at)
        for task, helper in self._helpers.items():
            if helper is not None:
                self._remove(task, helper)
        worthless.update(map(volumes.volume_name, self._expendable))
        surplus = [each for found in stored.values() for each in found if each.volume in worthless]
        for path in (path for each in surplus for path in volumes.removal_paths(self._engine, each)):
            operation.write(path, method="DELETE")
        if removed := [each.id for each in surplus]:
            self._endpoint.state.forget_copies(operation.spec.selector, removed)
            Thread(target=self._remove_files, args=(removed,), name="docker-copy", daemon=True).start()

    def _remove_files(self, snapshots: Sequence[str]) -> None:
        """The service may be down meanwhile, so nothing waits for this. A later check removes whatever it leaves."""
        with suppress(EngineError):
            snapshot_store.remove_files(self._engine, snapshots, self._block.image)
