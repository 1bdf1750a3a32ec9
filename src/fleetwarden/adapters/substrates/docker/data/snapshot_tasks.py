"""Run the check, the copy and the restore of one rollout's data, read their results, and clean up after them."""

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
from fleetwarden.adapters.substrates.docker.data.databases import service_in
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
from fleetwarden.adapters.substrates.docker.programs.selection import IN_USE, SHARED
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.state import CopyFacts
from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.images import image_in
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.rollout_state import Failed, Rollout, Task
from fleetwarden.domain.rollouts.jobs import JobState
from fleetwarden.domain.rollouts.snapshots import REPEATS, Data, Occasion, Run, Snapshot, snapshot_id
from fleetwarden.domain.sentences import listed
from fleetwarden.domain.specs.rollout import SnapshotBlock

LOCATE = "locate"  # the first container of a check
_OF_NEIGHBOURS = frozenset({"foreign", SHARED, IN_USE})  # reasons for which a path is left out
WAYS_ON = "to update it without a copy, set rollout.snapshot: off"


def is_member(operation: Operation, container: Container) -> bool:
    """Whether a container belongs to the service, or to another one that stops with it."""
    application = application_of(operation.call.request)
    members = () if application is None else application.members
    selectors = {operation.spec.selector, *(each.workload for each in members if each.stepped)}
    return any(each.selector in selectors for each in labels.specs_of(container.name, container.labels))


class SnapshotTasks:
    """For one view or step. `own` has the data at `paths`, and `source` is the snapshot that a restore would take.

    `old` are the containers that the rollout has not replaced. `databases` stop with the service, and `left_out` says
    why its other databases have no copy.
    """

    def __init__(
        self,
        operation: Operation,
        rollout: Rollout,
        own: Container,
        old: Sequence[Container],
        paths: Sequence[str],
        source: str,
        databases: Sequence[Container] = (),
        left_out: Mapping[str, str] = {},
    ) -> None:
        self._operation, self._rollout, self._own, self._old = operation, rollout, own, old
        self._paths, self._source = paths, source
        self._endpoint, self._engine, self._key = operation.endpoint, operation.engine, operation.call.key
        self._block = operation.call.service.rollout.snapshot or SnapshotBlock()
        self._deploys = operation.call.request.kind == Kind.DEPLOY
        self._first = Task.COPY if self._deploys else Task.RESTORE  # the task that the check precedes
        self._database_ids, self._left_out = {each.id for each in databases}, left_out

    def _is_member(self, container: Container) -> bool:
        return container.id in self._database_ids or is_member(self._operation, container)

    # Results

    def added_to(self, data: Data) -> Data:
        writers = self._writers()
        unused = self._unfinished and self._engine.find(f"/volumes/{self._unfinished}")
        runs = {Task.CHECK: self._check(), Task.COPY: self._run_of(Task.COPY), Task.RESTORE: self._restore()}
        restored = self._report(Task.RESTORE) if runs[Task.RESTORE].state is JobState.ENDED else None
        return replace(
            data,
            runs=runs,
            paths=tuple(self._paths),
            uncovered=data.uncovered or bool(restored and restored.changed) or self._job_had_shared_data(),
            obstacle="" if self._rollout.stopped else self._obstacle(writers),
            writer=next((each.name for each in writers), ""),
            tidy=not (any(self._helpers.values()) or unused or self._facts(Task.RESTORE).locked),
            set_aside=None if restored is None or self._rollout.evidence.get(REPEATS) else restored.differing,
            caveats=() if restored is None else tuple(self._caveats(restored)),
        )

    def _job_had_shared_data(self) -> bool:
        """Whether a job has run beside data that has no copy, and whose changes cannot be told from a neighbour's."""
        return bool(self._rollout.jobs) and not _OF_NEIGHBOURS.isdisjoint(self._facts(Task.COPY).left_out.values())

    def _name(self, task: str) -> str:
        return volumes.task_name(task, snapshot_id(self._key, Task.CHECK if task == LOCATE else Task(task)))

    @cached_property
    def _helpers(self) -> dict[str, Container | None]:
        return {task: self._endpoint.inventory.inspect(self._name(task)) for task in (*Task, LOCATE)}

    def _report(self, task: Task) -> copier.Report:
        helper = self._helpers[task]
        return copier.Report() if helper is None else copier.report_of(self._engine, helper.id)

    def _facts(self, task: Task) -> CopyFacts:
        """Those of the copy that a task makes."""
        return self._endpoint.state.copy_facts(self._operation.spec.selector, snapshot_id(self._key, task))

    def _record(self, task: Task, **facts: object) -> None:
        self._endpoint.state.record_copy(self._operation.spec.selector, snapshot_id(self._key, task), **facts)

    def _run_of(self, task: str) -> Run:
        run = copier.run_of(self._engine, self._helpers[task])
        holds_update = run.failure and task != Task.RESTORE and self._deploys and not self._block.paths
        return replace(run, failure=f"{run.failure} ({WAYS_ON})") if holds_update else run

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
        if report.changed:
            yield f"{listed(list(report.changed))} had no copy, and has changed since the update"
        left_out = self._endpoint.state.copy_facts(self._operation.spec.selector, self._source).left_out
        named = {*report.changed, *(self._left_out if self._deploys else ())}  # a failed deploy names its databases
        if others := [path for path in left_out if path not in named]:
            yield f"{listed(others)} had no copy, and was left as it is"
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
            replicas = () if service_in(path) else self._old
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

    @cached_property
    def _source_volume(self) -> Json | None:
        return self._engine.find(f"/volumes/{volumes.volume_name(self._source)}")

    @cached_property
    def _sharing(self) -> copier.Sharing:
        """It is fixed when the snapshot begins. A restore also spares the parts that outsiders have mounted since."""
        if self._source_volume is None:
            is_automatic = self._deploys and not self._block.paths
            return self._neighbours.sharing(self._is_member) if is_automatic else copier.Sharing()
        stored = volumes.sharing_in(self._source_volume)
        if self._deploys or stored.declared:
            return stored
        return replace(stored, excluded=(*stored.excluded, *self._neighbours.sharing(self._is_member).excluded))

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
        helper = self._helpers[task]
        if helper is not None and helper.alive:
            return
        try:
            image = self._block.image or helper_containers.helper_image(self._engine)
            store = snapshot_store.ensure_store(self._engine)
        except EngineError as error:
            if error.status is None:
                raise
            raise Refused(f"{error} ({WAYS_ON})" if self._deploys else str(error)) from error
        if task is Task.CHECK and self._run_of(LOCATE).state is not JobState.ENDED:
            self._start(LOCATE, copier.locator_request(image, self._existing_mounts()))
            return
        made = self._first if task is Task.CHECK else task
        folders, sharing = copier.folders_of(self._own, self._source_folders), self._sharing
        target, own_volume = snapshot_store.place_of(self._create_volume(made, store), "to")
        source, source_volume = snapshot_store.place_of(self._source_volume if made is Task.RESTORE else None, "from")
        if task is Task.RESTORE:
            self._endpoint.state.record_copy(self._operation.spec.selector, self._source, unrestored=True)
            self._lock_writers()
        job = replace(self._job(made, folders), target=target, source=source)
        name = {Task.COPY: "stage", Task.RESTORE: "check_restore"}[made] if task is Task.CHECK else task.value
        mounted = {"store": snapshot_store.STORE} | own_volume | source_volume
        self._start(task, copier.copier_request(image, name, job, mounted, folders, sharing))

    def _job(self, made: Task, folders: Sequence[copier.Folder]) -> copier.Job:
        job = copier.Job(
            max_kb=self._block.max_mb * 1024,
            verified=not self._deploys,
            repeats=int(self._rollout.evidence.get(REPEATS, 0)),
            mounted=tuple(sorted({path for path, _ in self._mounted_parts(folders)})),
        )
        if made is Task.RESTORE:
            return job
        stored = volumes.all_snapshots(self._engine)
        self._record_spared(stored.get(self._operation.spec.selector, ()))
        others = (each for each in stored.get(self._operation.spec.selector, ()) if each.id != self._source)
        return replace(
            job,
            earlier=volumes.latest_folder(others),
            known=tuple(each.id for own in stored.values() for each in own),
            expendable=tuple(volumes.expendable(self._endpoint, stored, {self._source, *self._rollout.spared})),
        )

    def _record_spared(self, own: Sequence[Snapshot]) -> None:
        """The deploys of other services remove copies too, and do not know this service's releases."""
        state, selector = self._endpoint.state, self._operation.spec.selector
        for snapshot in own:
            is_spared = snapshot.id in self._rollout.spared
            if state.copy_facts(selector, snapshot.id).spared != is_spared:
                state.record_copy(selector, snapshot.id, spared=is_spared)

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
        snapshot = volumes.new_snapshot(
            snapshot_id(self._key, task), revision, paths, now, Occasion.RESTORE if replaced else Occasion.DEPLOY
        )
        image = image_in(revision.definition) if replaced else ""
        self._record(task, complete=self._facts(task).size_kb is not None, image=image)
        if (existing := self._engine.find(f"/volumes/{snapshot.volume}")) is not None:
            return existing
        description = volumes.description(snapshot, self._operation.spec, folders, self._sharing, store)
        return self._operation.write("/volumes/create", description)

    def _last_writer(self) -> Revision:
        """The revision whose data a restore sets aside. A deploy has removed its containers by then."""
        target = self._operation.call.request.revision or self._own.revision
        others = (each.revision for each in self._old if not each.revision.matches(target))
        return target if self._deploys else next(others, self._own.revision)

    def _lock_writers(self) -> None:
        """Keep the stopped writers of its application and Compose project from starting, also while no plane runs."""
        project = {each.id for found in self._endpoint.project_of(self._own).values() for each in found}
        stopped = (each for each in self._writers(stopped_too=True) if not (each.alive or each.locked))
        writers = [each for each in stopped if each.id in project or self._is_member(each)]
        locked = {*self._facts(Task.RESTORE).locked, *(each.id for each in writers)}
        self._record(Task.RESTORE, locked=tuple(sorted(locked)))
        for container in writers:
            self._operation.lock(container)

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
            report = self._report(Task(task))
            if report.copied is not None or (helper.state == "exited" and not helper.exit_code):
                left_out = report.left_out_with(self._sharing) | dict(self._left_out)
                self._record(Task(task), complete=True, size_kb=report.copied, left_out=left_out)
        self._operation.write(f"/containers/{helper.id}", method="DELETE", v=1, force=1)

    @property
    def _unfinished(self) -> str:
        """The volume that a halted rollout has not filled, or ""."""
        rollout = self._rollout
        needed = rollout.halt is None or self._first in rollout.tasks or rollout.data is DataState.RESTORING
        return "" if needed else volumes.volume_name(snapshot_id(self._key, self._first))

    def tidy(self) -> None:
        operation, rollout = self._operation, self._rollout
        self._unlock_writers()
        stored = volumes.all_snapshots(self._engine)
        own = stored.get(operation.spec.selector, [])
        worthless = {self._unfinished, *map(volumes.volume_name, self._report(Task.CHECK).evicted)}
        restore = copier.run_of(self._engine, self._helpers[Task.RESTORE])
        has_restored = restore.state is JobState.ENDED and not restore.failure
        if has_restored:
            self._endpoint.state.record_copy(operation.spec.selector, self._source, unrestored=False)
        nothing_differed = has_restored and self._report(Task.RESTORE).differing == 0
        if restore.how in (Failed.NO_SOURCE, Failed.UNTOUCHED) or (
            nothing_differed and REPEATS not in rollout.evidence
        ):
            worthless.add(volumes.volume_name(snapshot_id(self._key, Task.RESTORE)))
        for restored in (each for each in own if each.id == self._source and Task.RESTORE in rollout.tasks):
            JobResets(operation, self._own).reset_since(restored.at)
        for task, helper in self._helpers.items():
            if helper is not None:
                self._remove(task, helper)
        surplus = [each for found in stored.values() for each in found if each.volume in worthless]
        surplus += self._expired([each for each in own if each not in surplus])
        for path in (path for each in surplus for path in volumes.removal_paths(self._engine, each)):
            operation.write(path, method="DELETE")
        if removed := [each.id for each in surplus]:
            self._endpoint.state.forget_copies(operation.spec.selector, removed)
            Thread(target=self._remove_files, args=(removed,), name="docker-copy", daemon=True).start()

    def _remove_files(self, snapshots: Sequence[str]) -> None:
        """The service may be down meanwhile, so nothing waits for this. A later check removes whatever it leaves."""
        with suppress(EngineError):
            snapshot_store.remove_files(self._engine, snapshots, self._block.image)

    def _unlock_writers(self) -> None:
        if locked := self._facts(Task.RESTORE).locked:
            for container in filter(None, map(self._endpoint.inventory.inspect, locked)):
                self._operation.unlock(container)
            self._record(Task.RESTORE, locked=())

    def _expired(self, stored: Sequence[Snapshot]) -> list[Snapshot]:
        """Old copies go only after a new one is complete, and never one that is needed or has unique writes."""
        if Task.COPY not in self._rollout.tasks:
            return []
        selector, needed = self._operation.spec.selector, {self._source, *self._rollout.spared}
        ordinary = volumes.ordinary(self._endpoint, selector, stored)
        return [each for each in ordinary[self._block.keep :] if each.id not in needed]
