"""A Swarm manager with the default update and restart policies, whose tasks run on another node."""

from tests.histories.guarantees.simulated.engine import (
    Engine,
    Health,
    health_check,
    reference_of,
    refusal,
    sha,
    timestamp,
)
from tests.histories.guarantees.world import Run

RESTART_DELAY_S, TASKS_KEPT = 5, 5


class Task:
    def __init__(self, service, slot, delay_s=0):
        self.service, self.slot, self.spec = service, slot, service.spec["TaskTemplate"]
        self.id, self.created_at = sha(next(service.engine.serial))[:25], service.engine.now()
        self.starts_at, self.changed_at = self.created_at + delay_s, self.created_at
        self.state, self.error, self.wanted, self.process, self.health = "ready", "", True, None, None

    def tick(self, now):
        if self.process is None:
            self._place(now)
        elif not self.process.alive:
            self._exited()
        elif self.health is None:
            self.state = "running"
        elif self.health.probe(now):
            self.state, self.changed_at = "running", now
            if self.health.status == "unhealthy":
                self.process.exit(137)
                self._exited()

    def _place(self, now):
        engine, container = self.service.engine, self.spec["ContainerSpec"]
        if "no_capacity" in self.service.application.faults:
            self.state, self.error = "pending", "no suitable node (1 node not available for new tasks)"
        elif now < self.starts_at:
            return
        elif (pulls := engine.can_pull) or container["Image"].partition("@")[2] in engine.images:
            image = engine.pull(container["Image"]) if pulls else engine.image_id(container["Image"])
            self.state, self.error = "starting", ""
            self.process = engine.launch(self.service.application.shape.name, image, container["Env"])
            self.changed_at = now
            self.health = container["Healthcheck"] and Health(self.process)
        else:
            self.end("rejected", f"No such image: {container['Image']}")

    def _exited(self):
        code = self.process.code
        self.end(*(("failed", f"task: non-zero exit ({code})") if code else ("complete", "")))

    def end(self, state="shutdown", error="", *, by_plane=False):
        self.state, self.error, self.wanted, self.changed_at = state, error, False, self.service.engine.now()
        if self.process:
            self.process.interrupt() if by_plane else self.process.exit(0)

    def listed(self):
        return {
            "ID": self.id,
            "ServiceID": self.service.id,
            "Slot": self.slot,
            "NodeID": "worker",
            "Spec": self.spec,
            "CreatedAt": timestamp(self.created_at),
            "DesiredState": "shutdown" if not self.wanted else "ready" if self.state == "ready" else "running",
            "Status": {"State": self.state, "Timestamp": timestamp(self.changed_at)}
            | ({"Err": self.error} if self.error else {}),
        }


class Service:
    def __init__(self, engine, application, spec):
        self.engine, self.application, self.spec, self.id = engine, application, spec, sha(next(engine.serial))[:25]
        self.previous, self.version, self.update_state, self.by_plane = None, 1, "", False
        self.slots, self.awaited = {}, None

    def update(self, spec, *, by_plane=False):
        self.previous, self.spec, self.version, self.by_plane = self.spec, spec, self.version + 1, by_plane
        self.update_state, self.awaited = "updating" if self._outdated() else "", None

    def scale(self, count):
        self.update(self.spec | {"Mode": {"Replicated": {"Replicas": count}}})

    def _outdated(self):
        return [tasks[0] for tasks in self.slots.values() if tasks[0].spec != self.spec["TaskTemplate"]]

    def _add(self, slot, delay_s=0):
        self.slots[slot] = [Task(self, slot, delay_s), *self.slots.get(slot, ())][:TASKS_KEPT]
        return self.slots[slot][0]

    def tick(self, now):
        count = self.spec["Mode"]["Replicated"]["Replicas"]
        while len(self.slots) > count:
            self.slots.popitem()[1][0].end(by_plane=self.by_plane)
        for slot in range(1, count + 1):
            task = self.slots[slot][0] if slot in self.slots else self._add(slot)
            if task.wanted:
                task.tick(now)
            if not task.wanted:
                self._add(slot, RESTART_DELAY_S)
        if self.update_state != "updating":
            return
        if self.awaited and not self.awaited.wanted:
            self.update_state = "paused"
        elif self.awaited is None or self.awaited.state == "running":
            if outdated := self._outdated():
                outdated[0].end(by_plane=self.by_plane)
                self.awaited = self._add(outdated[0].slot)
            else:
                self.update_state = "completed"

    def inspected(self):
        status = {"State": self.update_state, "Message": f"update {self.update_state}"}
        return {
            "ID": self.id,
            "Version": {"Index": self.version},
            "Spec": self.spec,
            "PreviousSpec": self.previous,
            "UpdateStatus": status if self.update_state else None,
        }


class Swarm(Engine):
    def __init__(self, now, applications, registry):
        super().__init__(now, applications, registry)
        self.services = {}

    def block(self, shape):
        return {"docker": {"swarm": shape.name}}

    def tick(self):
        now = self.now()
        for service in self.services.values():
            service.tick(now)

    def _tasks(self, name):
        return [tasks[0] for tasks in self.services[name].slots.values()] if name in self.services else []

    def runs(self, name):
        alive = (task for task in self._tasks(name) if task.state == "running" or (task.process and task.process.alive))
        return [Run(task.process.build, task.process.started_at, task.state == "running") for task in alive]

    def up(self, shape, build):
        """`docker stack deploy`."""
        if not self.registry.available:
            return
        image, self.declared[shape.name] = reference_of(shape, build), build
        container = {
            "Image": f"{image}@{self.registry.resolve(image)}",
            "Env": self.environment(shape),
            "Healthcheck": health_check(shape),
            "Mounts": [{"Type": "volume", "Source": shape.name, "Target": "/data"}] if shape.volume else [],
        }
        mode = {"Replicated": {"Replicas": shape.replicas}}
        spec = {"Name": shape.name, "Mode": mode, "TaskTemplate": {"ContainerSpec": container, "ForceUpdate": 0}}
        spec["Labels"] = {"com.docker.stack.namespace": "shop"}
        if shape.name in self.services:
            self.services[shape.name].update(spec)
        else:
            self.services[shape.name] = Service(self, self.applications[shape.name], spec)

    def begin_no_capacity(self, shape):
        """In an even second its node is drained, and in an odd one it stops meeting a constraint."""
        ending = ("rejected", "assigned node no longer meets constraints") if int(self.now()) % 2 else ()
        for task in self._tasks(shape.name):
            task.end(*ending)

    def begin_remove(self, shape):
        self.begin_no_capacity(shape)
        del self.services[shape.name]

    def begin_stop(self, shape):
        self.services[shape.name].scale(0)

    def end_stop(self, shape):
        self.services[shape.name].scale(shape.replicas)

    def _with_id(self, wanted):
        return next(each for each in self.services.values() if each.id == wanted)

    def get_services(self, name, *_):
        return self._with_id(name).inspected() if name else [each.inspected() for each in self.services.values()]

    def get_tasks(self, *_):
        return [task.listed() for each in self.services.values() for tasks in each.slots.values() for task in tasks]

    def get_nodes(self, *_):
        return {"Description": {"Platform": {"OS": "linux", "Architecture": "x86_64"}}}

    def get_containers_json(self, name, *_):
        if name:
            raise refusal(404, "No such container")
        return []

    def post_services_update(self, name, body, query):
        if query["version"] != self._with_id(name).version:
            raise refusal(500, "update out of sequence")
        self._with_id(name).update(body, by_plane=True)
