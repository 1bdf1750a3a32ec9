"""Stop a workload's replicas, and copy or restore its data in a container that outlives the plane.

That container has the service's own image unless another is declared, no network, and only the data and the copies
mounted. A copy counts once its file `complete` exists, which makes each script safe to run again.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property
from pathlib import PurePosixPath

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions import addresses, hooks, recreate
from fleetwarden.adapters.substrates.docker.actions.background import Background
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client.engine import Json
from fleetwarden.adapters.substrates.docker.data.awaited_jobs import is_one_shot
from fleetwarden.adapters.substrates.docker.data.job_resets import JobResets
from fleetwarden.adapters.substrates.docker.data.snapshot_volumes import (
    description,
    removal_paths,
    snapshots,
    task_name,
    volume_name,
)
from fleetwarden.adapters.substrates.docker.observation.evidence import Capture
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.availability.allowance import names_database
from fleetwarden.domain.errors import NotCalled, Refused
from fleetwarden.domain.rollout_state import Rollout, Task, Verb
from fleetwarden.domain.rollouts.applications import application_of
from fleetwarden.domain.rollouts.jobs import JobState
from fleetwarden.domain.rollouts.snapshots import REPEATS, Data, Run, snapshot_id
from fleetwarden.domain.rollouts.versions import SNAPSHOT, SNAPSHOT_FAILED
from fleetwarden.domain.specs.rollout import SnapshotBlock

__all__ = ["Snapshots"]

STOP = " stop all"
RUNS = "stopped_runs"  # in a rollout's evidence: when the run of each container that it has stopped had begun
GONE = 44  # the exit code of a script that finds no complete copy to restore
_FILE = re.compile(r"\.?/|file:|(jdbc:)?sqlite")  # a setting that names no server,
_INDIRECT = re.compile(r"(?i)(_file|host(name)?)$")  # unless the file has its address, or is its socket
_KILLED = (137, 143, 255)  # the last one after a power cut
_START = """set -e; cd /fleetwarden
flush() { sync -f "$@" 2>/dev/null || sync; }
empty() { set -- "$1"/* "$1"/.[!.]* "$1"/..?*; rm -rf "$@" 2>/dev/null || for each; do rm -rf "$each"; done; }
copy() { p=$1; shift; test -e ${p}complete || { rm -rf $p*; trap "rm -rf $p*" EXIT; n=0
  for d; do cp -a "$d/." "$p$((n += 1))"; done; flush to; : >${p}complete; flush to; trap - EXIT; }; }
"""
_SOURCE = f'test -e from/complete || {{ echo "the snapshot was removed, or is incomplete"; exit {GONE}; }}\n'
_CHECK = """for tool in cp df du rm sync; do command -v $tool >/dev/null || exit 127; done
: >to/a; cp -a to/a to/b; rm -rf to/a to/b
for d; do test -d "$d" || { echo "a path is not a folder"; exit 1; }; done
set -- $(du -skc "$@"); shift $(($# - 2)); kb=$1
test "$MAX_KB" = 0 -o "$kb" -le "$MAX_KB" || { echo "it has $((kb / 1024)) MB, which is over max_mb"; exit 1; }
set -- $(df -Pk to); shift $(($# - 3))
free=$(($1 / 1024)) needed=$((kb * COPIES / 1024 + 16))
test $free -ge $needed || { echo "it needs $needed MB for the copy and its restore, and $free are free"; exit 1; }
"""
_SCRIPTS = {
    Task.COPY: 'copy to/ "$@"',
    Task.RESTORE: f"""{_SOURCE}copy to/ "$@"; test $REPEATS = 0 || copy to/repeat-$REPEATS. "$@"; n=0
for d; do empty "$d"; cp -a "from/$((n += 1))/." "$d"; flush "$d"; done""",
}
_NO_TOOLS = "its image has no shell with cp, df, du, rm and sync: name one that has in rollout.snapshot.image"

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
        self._own, self._application = replicas[0].settled, application_of(request)
        self._block = operation.call.service.rollout.snapshot or SnapshotBlock(paths=())
        self._deploys = request.kind == Kind.DEPLOY
        self._source = snapshot_id(self._key, Task.COPY) if self._deploys else str(request.params.get(SNAPSHOT, ""))
        own = bool(self._block.paths) if self._deploys else bool(self._source)
        self._has_data = bool(rollout.paths) if rollout.stopped_at else own
        self.applies = (
            own or bool(rollout.stopped_at) or (self._application is not None and bool(self._application.stops_for_s))
        )

    @cached_property
    def _paths(self) -> Sequence[str]:
        """They are fixed once it has stopped, whatever is declared later."""
        if self._rollout.stopped_at or not self._has_data:
            return self._rollout.paths
        if self._deploys:
            return self._block.paths
        stored = snapshots(self._operation.engine, self._operation.spec)
        return next((each.paths for each in stored if each.id == self._source), ())

    def view(self) -> Data:
        runs = self._rollout.evidence.get(RUNS, {})
        others = (each for each in self._old if runs and each.labels.get(labels.ACTION) != self._key)
        data = Data(
            key=self._key,
            started=next((each.name for each in others if each.started_at > runs.get(each.id, 0)), ""),
            active=any(each.alive or each.restarts for each in self._old),
            uncovered=self._job_works_elsewhere() if self._rollout.stopped_at else self._keeps_data_outside(),
            stopping=self._background.running(self._key, STOP),
            refusal=str(self._background.refusal(self._key, STOP) or ""),
            timeout_s=max(
                self._block.timeout_s * self._has_data, self._application.stops_for_s if self._application else 0
            ),
        )
        if not self._has_data:
            return data
        helpers = {task: self._helper(task) for task in Task}
        writers = list(self._writers())
        unused = self._unfinished and self._operation.engine.find(f"/volumes/{self._unfinished}")
        tasks = {task: self._run_of(helper) for task, helper in helpers.items()}
        if (restore := helpers[Task.RESTORE]) is not None and tasks[Task.RESTORE].state is JobState.ENDED:
            spoilers = (each.name for each in self._writers(ended_too=True) if _ran_during(each, restore))
            tasks[Task.RESTORE] = replace(tasks[Task.RESTORE], spoilt_by=next(spoilers, ""))
        return replace(
            data,
            runs=tasks,
            paths=tuple(self._paths),
            obstacle="" if self._rollout.stopped else self._obstacle(writers),
            writer=next((each.name for each in writers), ""),
            tidy=not (any(helpers.values()) or unused),
        )

    def _keeps_data_outside(self) -> bool:
        """Whether it names a database server, or depends on a service with a volume that takes no part."""
        needed = (each for each in self._endpoint.dependencies_of(self._own) if not self._is_member(each))
        outside = any(each.has_volume and not is_one_shot(each, self._endpoint) for each in needed)
        return outside or _names_server(self._own)

    def _job_works_elsewhere(self) -> bool:
        """Whether one of its jobs names a database server, or cannot write to the data that it has or shares."""
        found = (each for containers in self._endpoint.project_of(self._own).values() for each in containers)
        jobs = (each for each in found if each.labels.get(labels.AWAITED_BY) == self._key)
        paths = self._paths or [each["Destination"] for each in _writable(self._own)]
        places = list(filter(None, (_location(self._own, path) for path in paths)))
        return any(
            _names_server(job) or not _overlaps([each["Source"] for each in _writable(job)], places) for job in jobs
        )

    def _is_member(self, container: Container) -> bool:
        members = () if self._application is None else self._application.members
        own = {self._operation.spec.selector, *(each.workload for each in members if each.stepped)}
        return not own.isdisjoint(spec.selector for spec in labels.specs_of(container.name, container.labels))

    def _name(self, task: Task) -> str:
        return task_name(task, snapshot_id(self._key, task))

    def _helper(self, task: Task) -> Container | None:
        return self._endpoint.inventory.inspect(self._name(task))

    def _run_of(self, helper: Container | None) -> Run:
        if helper is None or (helper.state == "created" and not helper.start_error):
            return Run()
        if helper.alive or not (helper.exit_code or helper.start_error):
            return Run(state=JobState.RUNNING if helper.alive else JobState.ENDED)
        output = " | ".join(Capture(self._endpoint, None, 2, 300).tail(helper).lines)
        failure = _NO_TOOLS if helper.exit_code in (126, 127) else helper.start_error or output
        final, killed = helper.exit_code == GONE, helper.exit_code in _KILLED and not helper.oom_killed
        return Run(state=JobState.ENDED, failure=failure or helper.exit_description, final=final, interrupted=killed)

    def _obstacle(self, writers: Sequence[Container]) -> str:
        if not self._paths:
            return (
                f"it has no snapshot {self._source}; see fleetwarden snapshots list {self._operation.call.service.name}"
            )
        for path in self._paths:
            if (mount := _mount_of(self._own, path)) is None:
                return f"{path} is in no writable volume or bind mount: correct rollout.snapshot"
            if any(_location(each, path) != _location(self._own, path) for each in self._old):
                return f"each replica has its own {path}, which a snapshot cannot hold: use a named volume"
            inner = (each["Destination"] for each in _writable(self._own) if each != mount)
            if other := next((each for each in inner if _within(each, path) and each not in self._paths), ""):
                return f"{other} is another mount within {path}: add it to rollout.snapshot"
        outside = (each for each in writers if not self._is_member(each))
        remedy = "stop it" + ", mount the data read-only there, or put it into the same follow.set" * self._deploys
        return next((f"{each.name} can write to its data too: {remedy}" for each in outside), "")

    def _writers(self, *, ended_too: bool = False) -> Iterator[Container]:
        """One that mounts a folder far above the data, such as the host's root, does not count."""
        places = list(filter(None, (_location(self._own, path) for path in self._paths)))
        mounted = {mount["Source"] for path in self._paths if (mount := _mount_of(self._own, path))}
        for entry in self._endpoint.listed:
            other = (ended_too or entry.state != "exited") and entry.name not in map(self._name, Task)
            if other and (container := self._endpoint.inventory.details(entry)) and (ended_too or container.alive):
                sources = [each["Source"] for each in _writable(container)]
                near = (each for each in sources if each in mounted or len(PurePosixPath(each).parts) > 2)
                if _overlaps(near, places):
                    yield container

    def step(self, in_background: InBackground) -> None:
        step = self._rollout.step
        assert step is not None
        try:
            if step.verb is Verb.STOP_ALL:
                self._operation.evidence[addresses.STOPPED] = self._addresses()
                self._operation.evidence[RUNS] = {each.id: each.started_at for each in self._old}
                in_background(STOP, self._stop)
            elif step.verb is Verb.START_ALL:
                self._start()
            elif step.verb is Verb.RUN_TASK:
                self._run(Task(step.job))
            elif self._has_data:
                self._tidy()
        except NotCalled:
            raise
        except Refused as error:
            what = "the start of its old replicas" if step.verb is Verb.START_ALL else "a step of its snapshot"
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
        for container in self._old:
            if container.alive:
                hooks.pre_stop(operation, container)
                operation.end_run(container, ExitCause.INTERRUPTED)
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
            recreate.start(self._operation, container.id, addresses.before_stop(self._rollout, container.id))
            self._operation.note(hooks.post_start(self._operation, container))
        for replica in unreverted:
            recreate.revert(self._operation, replica.settled.id, replica.newest.id, restart=True)

    @property
    def _unfinished(self) -> str:
        """The volume that a halted rollout has not filled, or ""."""
        first = Task.COPY if self._deploys else Task.RESTORE
        needed = self._rollout.halt is None or first in self._rollout.tasks or self._rollout.restoring
        return "" if needed else volume_name(snapshot_id(self._key, first))

    def _run(self, task: Task) -> None:
        operation, helper = self._operation, self._helper(task)
        if helper is not None and helper.alive:
            return
        made = task if task is not Task.CHECK else Task.COPY if self._deploys else Task.RESTORE
        target = snapshot_id(self._key, made)
        now, replaced = self._endpoint.clock.now(), made is Task.RESTORE
        own = self._own
        revision = self._last_writer() if replaced else own.revision
        operation.write(
            "/volumes/create", description(target, operation.spec, revision, self._paths, now, replaced=replaced)
        )
        if helper is not None:
            operation.write(f"/containers/{helper.id}", method="DELETE", v=1)
        paths = _outermost(own, self._paths)
        mounts = [_mounted(own, path, f"data/{at}", task is Task.RESTORE) for at, path in enumerate(paths)]
        mounts.append({"Type": "volume", "Source": volume_name(target), "Target": "/fleetwarden/to"})
        if replaced and operation.engine.find(f"/volumes/{volume_name(self._source)}"):
            source = {"Type": "volume", "Source": volume_name(self._source), "Target": "/fleetwarden/from"}
            mounts.append(source | {"ReadOnly": True})
        variables = {"COPIES": 1 + self._deploys, "MAX_KB": self._block.max_mb * 1024 * self._deploys}
        variables["REPEATS"] = self._rollout.evidence.get(REPEATS, 0)
        folders = [f"data/{at}/{_below_mount(own, path)}" for at, path in enumerate(paths)]
        body = {
            "Image": self._block.image or own.image_id,
            "Entrypoint": ["sh", "-c", _START + _SCRIPTS.get(task, _SOURCE * replaced + _CHECK), "sh", *folders],
            "User": "0:0",
            "Env": [f"{name}={value}" for name, value in variables.items()],
            "Healthcheck": {"Test": ["NONE"]},
            "Labels": {labels.ACTION: self._key, labels.PROTECTED: "true"},
            "HostConfig": {"NetworkMode": "none", "Mounts": mounts},
        }
        created = operation.write("/containers/create", body, name=self._name(task))["Id"]
        try:
            operation.write(f"/containers/{created}/start")
        except Refused:
            if self._run_of(self._helper(task)).state is JobState.ABSENT:  # else the container shows why
                raise

    def _last_writer(self) -> Revision:
        """The revision whose data a restore sets aside. A deploy has removed its containers by then."""
        target = self._operation.call.request.revision or self._own.revision
        others = (each.revision for each in self._old if not each.revision.matches(target))
        return target if self._deploys else next(others, self._own.revision)

    def _tidy(self) -> None:
        """Old copies go only after a new one is complete, and never one that was just restored or is still needed."""
        operation = self._operation
        stored = snapshots(operation.engine, operation.spec)
        for restored in (each for each in stored if each.id == self._source and Task.RESTORE in self._rollout.tasks):
            JobResets(operation, self._own).reset_since(restored.at)
        for helper in filter(None, map(self._helper, Task)):
            operation.write(f"/containers/{helper.id}", method="DELETE", v=1, force=1)
        surplus = [each for each in stored if each.volume == self._unfinished]
        needed = {self._source, *self._rollout.spared}
        for task in {Task.COPY, Task.RESTORE}.intersection(self._rollout.tasks):
            same = [each for each in stored if each.replaced == (task is Task.RESTORE)]
            surplus += [each for each in same[self._block.keep :] if each.id not in needed]
        for path in (path for each in surplus for path in removal_paths(operation.engine, each)):
            operation.write(path, method="DELETE")


def _ran_during(writer: Container, task: Container) -> bool:
    return writer.started_at < task.finished_at and (writer.alive or writer.finished_at > task.started_at)


def _names_server(container: Container) -> bool:
    variables = container.env.items()
    return names_database(
        {name: value for name, value in variables if _INDIRECT.search(name) or not _FILE.match(value)}
    )


def _overlaps(folders: Iterable[str], places: Sequence[str]) -> bool:
    return any(_within(each, place) or _within(place, each) for each in folders for place in places)


def _writable(container: Container) -> list[Json]:
    mounts = json.loads(container.inspection)["Mounts"] or ()
    return [each for each in mounts if each["RW"] and each["Type"] in ("volume", "bind")]


def _within(path: str, folder: str) -> bool:
    return PurePosixPath(path).is_relative_to(folder)


def _mount_of(container: Container, path: str) -> Json | None:
    around = (each for each in _writable(container) if _within(path, each["Destination"]))
    return max(around, key=lambda each: len(each["Destination"]), default=None)


def _below_mount(container: Container, path: str) -> PurePosixPath:
    return PurePosixPath(path).relative_to((_mount_of(container, path) or {}).get("Destination", path))


def _location(container: Container, path: str) -> str:
    """On the engine's host."""
    return "" if (mount := _mount_of(container, path)) is None else str(mount["Source"] / _below_mount(container, path))


def _outermost(container: Container, paths: Sequence[str]) -> list[str]:
    """Without those that lie within another on the host, whose restore would remove them."""
    places = {_location(container, path) or path: path for path in paths}
    return [path for place, path in places.items() if not any(_within(place, each) for each in places.keys() - {place})]


def _mounted(container: Container, path: str, target: str, writable: bool) -> Json:
    if (mount := _mount_of(container, path)) is None:
        raise Refused(f"{path} is no longer mounted")
    declared = (
        each
        for each in json.loads(container.inspection)["HostConfig"].get("Mounts") or ()
        if each["Target"] == mount["Destination"]
    )
    subpath = next(((each.get("VolumeOptions") or {}).get("Subpath") for each in declared), None)
    options = {"VolumeOptions": {"NoCopy": True, "Subpath": subpath}} if mount["Type"] == "volume" else {}
    source = mount["Name"] if mount["Type"] == "volume" else mount["Source"]
    return {
        "Type": mount["Type"],
        "Source": source,
        "Target": f"/fleetwarden/{target}",
        "ReadOnly": not writable,
        **options,
    }
