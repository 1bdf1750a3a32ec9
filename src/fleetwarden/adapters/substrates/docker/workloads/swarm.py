"""Swarm services and their tasks, and the observation that follows from them."""

import json
import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from itertools import dropwhile, takewhile

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client.engine import Engine, Json
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.container import (
    JOB_RUN_MAX,
    deployed_as,
    environment_of,
    is_data_mount,
    micros,
    start_period_s,
)
from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState, SwarmNames
from fleetwarden.adapters.substrates.status import roll_up
from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.availability.allowance import names_database
from fleetwarden.domain.availability.crash_loops import EndedRun, is_crash_loop, typical_s
from fleetwarden.domain.fleet import (
    Inactive,
    InstanceStatus,
    ObservedInstance,
    ObservedService,
    Presence,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.identifiers import Micros, digest
from fleetwarden.domain.images import abbreviated
from fleetwarden.domain.secrets.redaction import redact

FAILED = ("failed", "rejected")
PERIOD_MIN_S = 60
PREVIOUS = ".previous"  # ends the name of a task that serves beside its successor, as a replica of its own
_ENDED = (*FAILED, "complete", "shutdown", "orphaned")
_ATTEMPTED = (*FAILED, "starting", "running", "complete")  # a task in these states has or lacks its image
_NOT_PULLED = re.compile("no such image|failed to (resolve reference|lookup digest)|pull access denied", re.IGNORECASE)
_REPLACING = (Kind.RESTART, Kind.DEPLOY, Kind.ROLLBACK)
_EFFECTS: Mapping[str, tuple[str, ...]] = dict.fromkeys((*_REPLACING, Kind.STOP), ("files outside volumes are lost",))
_JOB_EFFECTS: Mapping[str, tuple[str, ...]] = dict.fromkeys(_REPLACING, ("tasks that have ended run again",))


def container_of(task: Json) -> str:
    return str(task["Status"].get("ContainerStatus", {}).get("ContainerID", ""))


def image_of(template: Json) -> str:
    return str(template.get("ContainerSpec", {}).get("Image", ""))


def _template_digest(template: Json) -> str:
    """Return a digest of a task template that a restart does not change.

    A task's copy of the template, which omits the runtime, has the same digest.
    """
    return digest({name: value for name, value in template.items() if name not in ("ForceUpdate", "Runtime")})[:23]


def _task_digest(template: Json) -> str:
    """Return a task template's digest without the image's platforms.

    `stack deploy` adds or drops those without replacing a task.
    """
    placement = {name: value for name, value in (template.get("Placement") or {}).items() if name != "Platforms"}
    return _template_digest(template | {"Placement": placement})


class SwarmService:
    """A Swarm service with its tasks.

    `slots` contains each replica's tasks, newest first, by the name that `docker service ps` shows.
    """

    def __init__(self, body: Json, tasks: Sequence[Json], names: SwarmNames | None = None) -> None:
        self.body, self._names = body, names or SwarmNames()
        self.spec: Json = body["Spec"]
        self.labels: dict[str, str] = self.spec.get("Labels") or {}
        self.image = image_of(self.spec["TaskTemplate"])
        self.template = self.definition(self.spec["TaskTemplate"])
        self.replicas: int | None = self.spec["Mode"].get("Replicated", {}).get("Replicas")  # None: global, or a job
        self.update_state: str = (body.get("UpdateStatus") or {}).get("State", "")
        self.slots = self._group_into_slots(tasks)
        self.running = [task for slot in self.slots.values() for task in slot if _is_serving(task)]

    @property
    def revision(self) -> Revision:
        return Revision(version=self.version(self.image), definition=self.template)

    @property
    def names(self) -> SwarmNames:
        """The version and definition names of the current revision, which the plane has to remember."""
        version = deployed_as(self.labels, self.image)
        definitions = {_task_digest(self.spec["TaskTemplate"]): self.template}
        return SwarmNames({self.image: version} if version else {}, definitions)

    def definition(self, template: Json) -> str:
        """The digest of a task template, or of the first one that ran the same tasks."""
        return self._names.definitions.get(_task_digest(template)) or _template_digest(template)

    @property
    def precondition(self) -> str:
        """The specification's digest.  Swarm's version also moves as an update progresses."""
        return digest([self.body["ID"], self.spec])

    @property
    def runs_once(self) -> bool:
        """Whether it is a job, or is written like one."""
        return self.is_job or self._restarts_on == "none"

    @property
    def _restarts_on(self) -> str:
        return str((self.spec["TaskTemplate"].get("RestartPolicy") or {}).get("Condition", "any"))

    @property
    def is_job(self) -> bool:
        return labels.declared_job(self.labels) or not self.spec["Mode"].keys() & {"Replicated", "Global"}

    @property
    def on_request_only(self) -> str:
        """The reason why only a person may restart the service, or "".

        A forced update would rerun its tasks and reset their attempts.
        """
        policy = self.spec["TaskTemplate"].get("RestartPolicy") or {}
        if self.is_job:
            return "it is a job"
        if policy.get("Condition") == "none":
            return "its restart condition is none"
        return f"Swarm restarts it at most {policy['MaxAttempts']} times" if policy.get("MaxAttempts") else ""

    @property
    def stopped_from(self) -> int:
        count = self.labels.get(labels.STOPPED, "")
        return int(count) if count.isdecimal() and self.replicas == 0 else 0

    def version(self, image: str) -> str:
        """Return an image reference as its user wrote it, without the digest that the CLI appends to a tag."""
        tagged = image.partition("@")[0]
        deployed = deployed_as(self.labels, image) or self._names.versions.get(image)  # `stack deploy` drops the label
        return deployed or (tagged if ":" in tagged.rpartition("/")[2] else image)

    @property
    def _health_check(self) -> Json:
        """The health check that the service declares. The image's own check is not known here."""
        check = self.spec["TaskTemplate"].get("ContainerSpec", {}).get("Healthcheck") or {}
        return {} if check.get("Test") == ["NONE"] else dict(check)

    @property
    def _is_server(self) -> bool:
        return bool(self._health_check) or labels.declared_job(self.labels) is False

    @property
    def _is_periodic(self) -> bool:
        """Whether a long restart delay makes it run at intervals."""
        delay_s = int((self.spec["TaskTemplate"].get("RestartPolicy") or {}).get("Delay") or 0) / 1e9
        return delay_s >= PERIOD_MIN_S and not self._is_server

    def _ended_like_a_job(self, task: Json, *, halted: bool) -> bool:
        brief = self._restarts_on == "on-failure" and not halted and _run(task).length < JOB_RUN_MAX
        return not self._is_server and bool(self.on_request_only or self._is_periodic or brief)

    def is_current(self, task: Json) -> bool:
        return _task_digest(task["Spec"]) == _task_digest(self.spec["TaskTemplate"])

    def exits(self, name: str) -> list[Json]:
        """Return the replica's tasks of its current template that ended unexpectedly, newest first.

        A job is meant to complete, so its completed tasks do not count.
        """
        tasks, states = self.slots[name], FAILED if self.runs_once or self._is_periodic else (*FAILED, "complete")
        ended = (past for past in tasks if past["Status"]["State"] in states and not _was_evicted(past))
        return [past for past in ended if past["Spec"] == tasks[0]["Spec"]]

    @property
    def reverted(self) -> bool:
        return self.update_state.startswith("rollback")

    @property
    def _pull_error(self) -> str:
        """The image pull error of the latest update, or "" if a task of that update failed for another reason."""
        if self.reverted:
            error = self.earlier_pull_error
        else:
            attempts = (
                [each for each in slot if self.is_current(each) and each["Status"]["State"] in _ATTEMPTED]
                for slot in self.slots.values()
            )
            crashed = any(each["Status"]["State"] == "failed" for name in self.slots for each in self.exits(name))
            error = "" if crashed else next(filter(None, (_not_pulled(each[0]) for each in attempts if each)), "")
        return error and f"check the registry, and set docker.registry_auth: true if the nodes' login expires ({error})"

    @property
    def earlier_pull_error(self) -> str:
        """Why a node could not pull the image that was tried before the current one, or ""."""
        for slot in self.slots.values():
            newest_first = sorted(slot, key=lambda task: micros(task["CreatedAt"]), reverse=True)
            earlier = dropwhile(lambda task: image_of(task["Spec"]) == self.image, newest_first)
            attempt = next((task for task in earlier if _not_pulled(task) or container_of(task)), None)
            if attempt is not None and (error := _not_pulled(attempt)):
                return error
        return ""

    @property
    def written_by_other(self) -> bool:
        """Whether another client has made the last write, which may have renewed its registry login."""
        before = ((self.body.get("PreviousSpec") or {}).get("Labels") or {}).get(labels.ACTION)
        return self.labels.get(labels.ACTION) in (None, before) and not self.reverted

    @property
    def stops_first(self) -> bool:
        return (self.spec.get("UpdateConfig") or {}).get("Order") != "start-first"

    def instance(self, name: str) -> ObservedInstance:
        tasks = self.slots[name]
        task = tasks[0]
        state, image = task["Status"]["State"], image_of(task["Spec"])
        # Swarm creates a successor at once, so a crash loop shows only in the task before.
        halted = self.update_state == "paused" and self.is_current(task)
        exits = self.exits(name)
        # One exit with 0 may be a restart by hand. A task that Swarm stops as unhealthy may also exit with 0.
        failing = halted or (bool(exits[1:]) and _run(exits[0]).is_short)
        ended = [past for past in tasks[:2] if past in exits and (failing or past["Status"]["State"] in FAILED)]
        waits = task["DesiredState"] == "ready" and (self.is_job or self._is_periodic)  # for its next run
        inactive, last = None, tasks[:2][-1] if waits else task
        if _is_serving(task):
            status, detail = InstanceStatus.UP, ""
        elif last["Status"]["State"] == "complete" and self.is_job:
            status, detail, inactive = InstanceStatus.UNKNOWN, "job completed", Inactive.COMPLETED
        elif last["Status"]["State"] == "complete" and self._ended_like_a_job(last, halted=halted):
            status, inactive = InstanceStatus.UNKNOWN, Inactive.PRESUMED_JOB
            detail = f"exited with code 0, and may be a job; if so, label it {labels.JOB}=true"
        elif ended and not (state == "pending" and task["Status"].get("Err")):  # no restart can give it a node
            cause = self.body["UpdateStatus"].get("Message") if halted else "exited with code 0"
            status, detail = InstanceStatus.DOWN, _task_error(ended[0]) or cause or "failed"
        elif state == "complete":
            status, detail, inactive = InstanceStatus.UNKNOWN, "exited with code 0", Inactive.UNEXPLAINED_EXIT
        elif state in _ENDED:
            status, detail = InstanceStatus.UNKNOWN, state
        else:
            status, detail = InstanceStatus.STARTING, task["Status"].get("Err", "")
        being_replaced = self.update_state in ("updating", "paused") or name.endswith(PREVIOUS)
        return ObservedInstance(
            id=name,
            status=status,
            detail=redact(detail),
            version=self.version(image),
            started_at=micros(task["CreatedAt"]),
            identity=task["ID"],
            restarts=len(exits),
            crashes=sum(each["Status"]["State"] in FAILED for each in exits),
            crashed_after_s=typical_s(list(map(_run, exits))),
            inactive=inactive,
            starting_since=micros(task["Status"]["Timestamp"]) if state == "starting" else None,
            start_period_s=start_period_s(self._health_check) if self._health_check else 0,
            unchecked=not self._health_check,
            outdated=being_replaced and not self.is_current(task),
            incurable=status is InstanceStatus.DOWN and state == "starting",  # its successor is in its start period
        )

    def _with_crash_loop(self, replica: ObservedInstance, at: Micros) -> ObservedInstance:
        """Mark a running replica as down if its earlier tasks show a crash loop.

        Without a health check, a task that is likely to end like the last ones only looks ready.
        """
        task, *earlier = self.slots[replica.id]
        if replica.status is not InstanceStatus.UP or self._health_check:
            return replica
        unasked = (each for each in earlier if each["Status"]["State"] != "shutdown")
        crashed = list(takewhile(lambda each: _has_crashed(each) and _is_like(each, task), unasked))
        if not is_crash_loop(list(map(_run, crashed)), at - (replica.started_at or 0)):
            return replica
        detail = redact(f"crash loop: {crashed[0]['Status']['Err']}")
        return replace(replica, status=InstanceStatus.DOWN, incurable=True, detail=detail)

    def observe(self, service: Service, at: Micros, failing_since: Micros) -> ObservedService:
        ranks = self._removal_ranks()
        found = (replace(self.instance(name), removal_rank=ranks[name]) for name in self.slots)
        instances = tuple(self._with_crash_loop(each, at) for each in found)
        total = sum(not name.endswith(PREVIOUS) for name in self.slots) if self.replicas is None else self.replicas
        ready = sum(instance.status is InstanceStatus.UP for instance in instances)
        if ready:  # Swarm keeps replacing a failed task, and a forced update would only stop the ready ones too
            failed = (InstanceStatus.DOWN,)
            instances = tuple(replace(each, incurable=True) if each.status in failed else each for each in instances)
        presence, reverted = Presence.STARTED, self.reverted
        if self.replicas == 0 and self.labels.get(labels.STOPPED) != "0":
            presence = Presence.STOPPED_BY_US if labels.STOPPED in self.labels else Presence.STOPPED_BY_OTHER
        status, detail = roll_up(instances, total=total, wanted=service.wanted, presence=presence)
        if presence is Presence.STOPPED_BY_OTHER:
            status, detail = ServiceStatus.UP, "scaled to zero outside fleetwarden"
        elif self.replicas is None and not (instances or self.is_job):
            status, detail = ServiceStatus.DEGRADED, "no node is available for this global service"
        elif len(instances) < total:
            status, detail = ServiceStatus.DEGRADED, detail or "waiting for Swarm to create tasks"
        container = self.spec["TaskTemplate"].get("ContainerSpec", {})
        return ObservedService(
            name=service.name,
            observed_at=at,
            source=DockerSpec.substrate,
            status=status,
            presence=presence,
            ready=ready,
            existing=sum(slot[0]["Status"]["State"] not in _ENDED for slot in self.slots.values()),
            total=total,
            version=self.version(self.image),
            instances=instances,
            stop_key=self.labels.get(labels.ACTION, "") if presence is Presence.STOPPED_BY_US else "",
            detail=detail,
            stopped_from=self.stopped_from or None,
            rolling_out=self.update_state == "updating",
            action_key=self.labels.get(labels.ACTION, ""),
            since=failing_since if any(instance.status is InstanceStatus.DOWN for instance in instances) else None,
            writer="Swarm's rollback" if reverted else "",
            reverted="Swarm rolled the update back" if reverted else "",
            pull_error=self._pull_error,
            uid=self.body["ID"],
            precondition=self.precondition,
            template=self.template,
            ready_in_rollout=self._ready_in_update(ready),
            side_effects=_JOB_EFFECTS if self.on_request_only else _EFFECTS,
            has_volume=any(is_data_mount(each) and not each.get("ReadOnly") for each in container.get("Mounts") or ()),
            needs_volume=names_database(environment_of(container)),
        )

    def _removal_ranks(self) -> dict[str, int]:
        """Rank the replicas in the order in which Swarm would remove them, the lowest rank first.

        Swarm first removes tasks without a node, and then the last task of whichever node has the most. Within a node,
        tasks that do not run come last, and otherwise those of the higher slots.
        """
        ranks, on_node = {}, Counter[str]()
        for name, (task, *_) in sorted(self.slots.items(), key=lambda slot: not _is_serving(slot[1][0])):
            on_node[node := task.get("NodeID", "")] += 1
            ranks[name] = -on_node[node] if node else -len(self.slots) - 1
        return ranks

    def _ready_in_update(self, ready: int) -> int:
        update = self.spec.get("UpdateConfig") or {}
        if not self.stops_first:
            return ready
        return max(0, ready - (update.get("Parallelism", 1) or ready))  # 0 updates all tasks at once

    def _group_into_slots(self, tasks: Sequence[Json]) -> dict[str, list[Json]]:
        """Group the tasks by replica slot.

        Swarm keeps the history of abandoned slots and drained nodes, which are left out because they are not replicas.
        """
        slots: dict[str, list[Json]] = {}
        for task in sorted(tasks, key=lambda task: (_wanted(task), micros(task["CreatedAt"])), reverse=True):
            slots.setdefault(f"{self.spec['Name']}.{task.get('Slot') or task.get('NodeID')}", []).append(task)
        current = [
            name
            for name, (task, *_) in slots.items()
            if _wanted(task) or (task["DesiredState"] != "remove" and task["Status"]["State"] in (*FAILED, "complete"))
        ]
        found: dict[str, list[Json]] = {}
        for name in sorted(current[: self.replicas], key=lambda name: (len(name), name)):
            predecessor = self._predecessor(slots[name])
            found[name] = [task for task in slots[name] if task is not predecessor]
            if predecessor is not None:
                found[name + PREVIOUS] = [predecessor]
        return found

    def _predecessor(self, tasks: Sequence[Json]) -> Json | None:
        """Return the task that a start-first update keeps serving in a slot while its successor starts or fails."""
        newest = max(tasks, key=lambda task: micros(task["CreatedAt"]))
        serving = next(filter(_is_serving, tasks), None)
        if serving is None or _is_serving(newest):
            return None
        update_has_failed_here = self.is_current(newest) and not self.is_current(serving)
        return serving if _wanted(newest) or update_has_failed_here else None


def _run(ended: Json) -> EndedRun:
    return EndedRun(length=micros(ended["Status"]["Timestamp"]) - micros(ended["CreatedAt"]))


def _task_error(task: Json) -> str:
    """Return a task's error message, with an exit worded like a container's."""
    return re.sub(r"^task: non-zero exit \((\d+)\)", r"exited with code \1", task["Status"].get("Err", ""))


def _has_crashed(task: Json) -> bool:
    """Whether a task exited with an error by itself.

    A task that was stopped as unhealthy does not count: it has a health check from its image.
    """
    error = task["Status"].get("Err", "")
    return "non-zero exit" in error and "unhealthy" not in error


def _was_evicted(task: Json) -> bool:
    """Whether Swarm has removed the task because its node has changed. That is no failure of the task."""
    return "no longer meets constraints" in task["Status"].get("Err", "")


def _not_pulled(task: Json) -> str:
    """The error of a task that a node has rejected for lack of its image, or ""."""
    error = task["Status"].get("Err", "")
    return abbreviated(redact(error)) if task["Status"]["State"] == "rejected" and _NOT_PULLED.search(error) else ""


def _is_like(task: Json, other: Json) -> bool:
    return _task_digest(task["Spec"]) == _task_digest(other["Spec"])


def _wanted(task: Json) -> bool:
    return task["DesiredState"] in ("ready", "running", "complete")  # the last for the tasks of a job


def _is_serving(task: Json) -> bool:
    """Whether a task runs and is meant to. A task with a health check is `running` only once healthy."""
    return bool(task["Status"]["State"] == "running" and task["DesiredState"] in ("running", "complete"))


def read_services(
    engine: Engine, names: Collection[str], state: EndpointState | None = None
) -> Mapping[str, SwarmService]:
    """Read the named services that exist, with their tasks, in two calls.

    Their revisions get the names that `state` remembers.
    """
    bodies = {body["ID"]: body for body in engine.get("/services") if body["Spec"]["Name"] in names}
    tasks: dict[str, list[Json]] = {}
    query = {"filters": json.dumps({"service": list(bodies)})} if len(bodies) == 1 else {}
    for task in engine.get("/tasks", **query) if bodies else ():
        tasks.setdefault(task["ServiceID"], []).append(task)
    found = {}
    for key, body in bodies.items():
        known = None if state is None else state.swarm_names(DockerSpec(swarm=body["Spec"]["Name"]).selector)
        found[body["Spec"]["Name"]] = SwarmService(body, tasks.get(key, ()), known)
    return found
