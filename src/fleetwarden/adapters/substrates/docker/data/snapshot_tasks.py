"""Run the check, the copy and the restore of one rollout's data, read their results, and clean up after them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client.engine import Json
from fleetwarden.adapters.substrates.docker.data import copier
from fleetwarden.adapters.substrates.docker.data import snapshot_volumes as volumes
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
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.state import CopyFacts
from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.rollout_state import Failed, Rollout, Task
from fleetwarden.domain.rollouts.applications import application_of
from fleetwarden.domain.rollouts.jobs import JobState
from fleetwarden.domain.rollouts.snapshots import REPEATS, Data, Run, Snapshot, snapshot_id
from fleetwarden.domain.sentences import listed
from fleetwarden.domain.specs.rollout import SnapshotBlock

__all__ = ["SnapshotTasks", "is_member"]

LOCATE = "locate"  # the second container of a check
BASIC_TOOLS = "the copier's tools keep no extended attributes, ACLs or holes: to keep them, set rollout.snapshot.image"


def is_member(operation: Operation, container: Container) -> bool:
    """Whether a container belongs to the service, or to another one that stops with it."""
    specs = labels.specs_of(container.name, container.labels)
    return any(each.selector in _selectors(operation) for each in specs)


def _selectors(operation: Operation) -> set[str]:
    application = application_of(operation.call.request)
    members = () if application is None else application.members
    return {operation.spec.selector, *(each.workload for each in members if each.stepped)}


class SnapshotTasks:
    """For one view or step. `own` has the data at `paths`, and `source` is the snapshot that a restore would take.

    `old` are the containers that the rollout has not replaced.
    """

    def __init__(
        self,
        operation: Operation,
        rollout: Rollout,
        own: Container,
        old: Sequence[Container],
        paths: Sequence[str],
        source: str,
    ) -> None:
        self._operation, self._rollout, self._own, self._old = operation, rollout, own, old
        self._paths, self._source = paths, source
        self._endpoint, self._engine, self._key = operation.endpoint, operation.engine, operation.call.key
        self._block = operation.call.service.rollout.snapshot or SnapshotBlock(paths=())
        self._deploys = operation.call.request.kind == Kind.DEPLOY
        self._first = Task.COPY if self._deploys else Task.RESTORE  # the task that the check precedes

    # Results

    def added_to(self, data: Data) -> Data:
        writers = self._neighbours.writers()
        unused = self._unfinished and self._engine.find(f"/volumes/{self._unfinished}")
        restored = self._helpers[Task.RESTORE] is not None
        return replace(
            data,
            runs={Task.CHECK: self._check(), Task.COPY: self._run_of(Task.COPY), Task.RESTORE: self._restore()},
            paths=tuple(self._paths),
            obstacle="" if self._rollout.stopped else self._obstacle(writers),
            writer=next((each.name for each in writers), ""),
            tidy=not (any(self._helpers.values()) or unused or self._facts(Task.RESTORE).locked),
            unique_writes=self._facts(Task.RESTORE).unique_writes,
            caveats=tuple(self._caveats()) if restored else (),
        )

    def _name(self, task: str) -> str:
        return volumes.task_name(task, snapshot_id(self._key, Task.CHECK if task == LOCATE else Task(task)))

    @cached_property
    def _helpers(self) -> dict[str, Container | None]:
        return {task: self._endpoint.inventory.inspect(self._name(task)) for task in (*Task, LOCATE)}

    def _facts(self, task: Task) -> CopyFacts:
        """Those of the copy that a task makes."""
        return self._endpoint.state.copy_facts(self._operation.spec.selector, snapshot_id(self._key, task))

    def _record(self, task: Task, **facts: object) -> None:
        self._endpoint.state.record_copy(self._operation.spec.selector, snapshot_id(self._key, task), **facts)

    def _run_of(self, task: str) -> Run:
        run = copier.run_of(self._engine, helper := self._helpers[task])
        if helper is None or not run.failure:
            return run
        return replace(run, failure=copier.with_service_paths(run.failure, self._mounts_in(helper)))

    def _mounts_in(self, helper: Container) -> list[Mount]:
        """The service's mounts in the order in which a copier has them."""
        own = {each.source: each for each in writable_mounts(self._own)}
        return [own.get(each.source, each) for each in copier.data_mounts(helper)]

    def _check(self) -> Run:
        """The result of the script, and then what only the plane can judge from its report."""
        run, helper = self._run_of(Task.CHECK), self._helpers[Task.CHECK]
        if helper is None or run.state is not JobState.ENDED or run.failure or Task.CHECK in self._rollout.tasks:
            return run
        located = self._run_of(LOCATE)
        if located.state is not JobState.ENDED:
            return located
        if located.failure or not self._places.resolved:
            cause = located.failure or "the engine did not return the output of a container"
            return replace(run, failure=f"other paths to it cannot be ruled out: {cause}")
        report = copier.report_of(self._engine, helper.id)
        return replace(run, failure=report.uncovered_link(self._own, self._mounts_in(helper)))

    def _restore(self) -> Run:
        run, helper = self._run_of(Task.RESTORE), self._helpers[Task.RESTORE]
        if helper is None or run.state is not JobState.ENDED:
            return run
        writers = self._neighbours.writers(stopped_too=True)
        since = (each for each in writers if each.alive or each.finished_at > helper.started_at > 0)
        spoilers = (each for each in since if run.failure or each.started_at < helper.finished_at)
        return replace(run, spoilt_by=next((each.name for each in spoilers), ""))

    def _caveats(self) -> Iterator[str]:
        """Describe each thing that the restore could not bring back."""
        helper, selector = self._helpers[Task.RESTORE], self._operation.spec.selector
        if helper is None or helper.alive:
            return
        if missing := [path for path in self._paths if path not in self._paths_in(self._source_folders)]:
            yield f"the snapshot lacks {listed(missing)}, which was not restored"
        report = copier.report_of(self._engine, helper.id)
        if report.cut_off:
            parts = self._mounted_parts(copier.folders_of(self._own, self._source_folders))
            if names := sorted({name for path, name in parts if path in report.cut_off}):
                yield f"a file or folder that other containers had mounted was replaced: restart {listed(names)}"
        if report.tools == copier.BASIC or self._endpoint.state.copy_facts(selector, self._source).basic_tools:
            yield BASIC_TOOLS

    def _obstacle(self, writers: Sequence[Container]) -> str:
        if not self._paths:
            name = self._operation.call.service.name
            return f"it has no snapshot {self._source}; see fleetwarden snapshots list {name}"
        for path in self._paths:
            if (mount := mount_at(self._own, path)) is None:
                return f"{path} is in no writable volume or bind mount: correct rollout.snapshot"
            if any(location(each, path) != location(self._own, path) for each in self._old):
                return f"each replica has its own {path}, which a snapshot cannot hold: use a named volume"
            inner = (each.destination for each in writable_mounts(self._own) if each != mount)
            if other := next((each for each in inner if within(each, path) and each not in self._paths), ""):
                return f"{other} is another mount within {path}: add it to rollout.snapshot, or mount it read-only"
        outside = (each for each in writers if not is_member(self._operation, each))
        remedy = "stop it" + ", mount the data read-only there, or put it into the same follow.set" * self._deploys
        return next((f"{each.name} can write to its data too: {remedy}" for each in outside), "")

    # Where the data is

    @cached_property
    def _places(self) -> Places:
        """The places that the check has resolved. They are read from the locator until that is removed."""
        locator = self._helpers[LOCATE]
        if locator is None or locator.state != "exited":
            return Places(self._facts(self._first).places)
        found = Places.from_mountinfo(copier.output_of(self._engine, locator.id, stdout=1), mounts_of(locator))
        return found.near(mount.source for path in self._paths if (mount := mount_at(self._own, path)))

    @cached_property
    def _neighbours(self) -> Neighbours:
        return Neighbours(self._endpoint, self._own, self._paths, self._places, [self._name(task) for task in Task])

    @cached_property
    def _source_folders(self) -> list[str]:
        """The folders of the snapshot to restore, or else those that a new one gets."""
        volume = self._engine.find(f"/volumes/{volumes.volume_name(self._source)}")
        if volume is None:
            return folders_to_copy(self._own, self._paths)
        return volumes.folders_in(volume, self._own, self._paths)

    def _paths_in(self, folders: Sequence[str]) -> list[str]:
        """The declared paths that a copy of these folders includes."""
        held = [location(self._own, each) for each in folders]
        return [path for path in self._paths if any(within(location(self._own, path), each) for each in held)]

    # Starting a task

    def run(self, task: Task) -> None:
        helper = self._helpers[task]
        if helper is not None and helper.alive:
            return
        made = self._first if task is Task.CHECK else task
        target = self._create_volume(made)
        if task is Task.RESTORE:
            self._record_restore(target)
            self._lock_writers()
        image = self._block.image or copier.own_image(self._engine) or self._own.image_id
        if task is Task.CHECK:
            self._start(LOCATE, copier.locator_request(image, self._key, self._existing_mounts()))
        names = {"to": target["Name"]}
        if made is Task.RESTORE and self._engine.find(f"/volumes/{volumes.volume_name(self._source)}"):
            names["from"] = volumes.volume_name(self._source)
        folders = copier.folders_of(self._own, self._source_folders)
        self._start(task, copier.copier_request(image, self._key, task, folders, names, self._variables(folders)))

    def _variables(self, folders: Sequence[copier.Folder]) -> dict[str, object]:
        """See copier.sh."""
        mounted = sorted({path for path, _ in self._mounted_parts(folders)})
        return {
            "RESTORES": int(not self._deploys),
            "MAX_KB": self._block.max_mb * 1024 if self._deploys else 0,
            "REPEATS": self._rollout.evidence.get(REPEATS, 0),
            "MOUNTED": "\n".join(mounted),
        }

    def _mounted_parts(self, folders: Sequence[copier.Folder]) -> Iterator[tuple[str, str]]:
        """Each part of the data that a running container has mounted, as a path of the copier, with that one's name."""
        for folder in folders:
            for path, name in self._neighbours.mounted_below(folder.mount):
                yield folder.in_copier(path), name

    def _create_volume(self, task: Task) -> Json:
        """Return the volume for the copy that a task makes, which may exist already."""
        replaced, folders = task is Task.RESTORE, self._source_folders
        revision = self._last_writer() if replaced else self._own.revision
        now, paths = self._endpoint.clock.now(), self._paths_in(folders)
        snapshot = volumes.new_snapshot(snapshot_id(self._key, task), revision, paths, now, replaced=replaced)
        volume = self._operation.write("/volumes/create", volumes.description(snapshot, self._operation.spec, folders))
        self._record(task, complete=self._facts(task).size_kb is not None)
        return volume

    def _last_writer(self) -> Revision:
        """The revision whose data a restore sets aside. A deploy has removed its containers by then."""
        target = self._operation.call.request.revision or self._own.revision
        others = (each.revision for each in self._old if not each.revision.matches(target))
        return target if self._deploys else next(others, self._own.revision)

    def _record_restore(self, target: Json) -> None:
        """Protect both copies from `keep`. Only the undo of a release that never served sets aside nothing of value."""
        rollout, state = self._rollout, self._endpoint.state
        ran = any(state.unproven_run(each) >= rollout.stopped_at for each in _selectors(self._operation))
        disturbed = bool(rollout.evidence.get(REPEATS)) or rollout.keeps_writes
        by_earlier_release = volumes.FOLDERS not in target["Labels"]
        self._record(Task.RESTORE, unique_writes=not self._deploys or ran or disturbed or by_earlier_release)
        state.record_copy(self._operation.spec.selector, self._source, unrestored=True)

    def _lock_writers(self) -> None:
        """Keep the stopped writers of its application and Compose project from starting, also while no plane runs."""
        project = {each.id for found in self._endpoint.project_of(self._own).values() for each in found}
        stopped = (each for each in self._neighbours.writers(stopped_too=True) if not (each.alive or each.locked))
        writers = [each for each in stopped if each.id in project or is_member(self._operation, each)]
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
        elif task != Task.CHECK and (report := copier.report_of(self._engine, helper.id)).size_kb is not None:
            self._record(Task(task), complete=True, size_kb=report.size_kb, basic_tools=report.tools == copier.BASIC)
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
        stored = volumes.snapshots(self._engine, operation.spec)
        empty = [self._unfinished]
        restore = copier.run_of(self._engine, self._helpers[Task.RESTORE])
        if restore.state is JobState.ENDED and not restore.failure:
            self._endpoint.state.record_copy(operation.spec.selector, self._source, unrestored=False)
        if restore.how in (Failed.NO_SOURCE, Failed.UNTOUCHED):
            empty.append(volumes.volume_name(snapshot_id(self._key, Task.RESTORE)))
        for restored in (each for each in stored if each.id == self._source and Task.RESTORE in rollout.tasks):
            JobResets(operation, self._own).reset_since(restored.at)
        for task, helper in self._helpers.items():
            if helper is not None:
                self._remove(task, helper)
        surplus = [each for each in stored if each.volume in empty]
        surplus += self._expired([each for each in stored if each not in surplus])
        for path in (path for each in surplus for path in volumes.removal_paths(self._engine, each)):
            operation.write(path, method="DELETE")
        self._endpoint.state.forget_copies(operation.spec.selector, but={each.id for each in stored})

    def _unlock_writers(self) -> None:
        if locked := self._facts(Task.RESTORE).locked:
            for container in filter(None, map(self._endpoint.inventory.inspect, locked)):
                self._operation.unlock(container)
            self._record(Task.RESTORE, locked=())

    def _expired(self, stored: Sequence[Snapshot]) -> Iterator[Snapshot]:
        """Old copies go only after a new one is complete, and never one that is needed or has unique writes."""
        spec, needed = self._operation.spec, {self._source, *self._rollout.spared}
        counted = [each for each in stored if not volumes.holds_unique_writes(self._endpoint, spec, each)]
        for task in {Task.COPY, Task.RESTORE}.intersection(self._rollout.tasks):
            same = [each for each in counted if each.replaced == (task is Task.RESTORE)]
            yield from (each for each in same[self._block.keep :] if each.id not in needed)
