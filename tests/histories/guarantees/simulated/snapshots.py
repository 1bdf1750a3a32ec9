"""The volumes of snapshots, and the containers that fill and restore them."""

import json
import math

from fleetwarden.adapters.substrates.docker.programs.facts import DIFFERS, NO_SOURCE
from tests.histories.guarantees.simulated.application import DAMAGED
from tests.histories.guarantees.simulated.engine import refusal, sha, timestamp
from tests.histories.guarantees.story import DATABASES

TASK_S = 20
STORE = "fleetwarden-snapshots"


class Task:
    """A container of the plane. It tells its job by its name, and a reboot ends it halfway."""

    def __init__(self, engine, name, body):
        self.engine, self.name, self.id, self.body = engine, name, sha(next(engine.serial)), body
        self.kind, self.state, self.code = name.split("-")[1], "created", 0
        self.started_at = self.finished_at = 0
        self.mounts = body["HostConfig"]["Mounts"]

    def start(self):
        self.state, self.started_at = "running", self.engine.now()

    def tick(self, now):
        if self.state == "running":
            self.state, self.finished_at = "exited", now

    def reboot(self):
        if self.state == "running":
            self.state, self.code, self.finished_at = "exited", 255, self.engine.now()

    def output(self):
        """The table of its mounts, each of which is a place of its own."""
        return "".join(f"1 1 8:1 /{each['Source']} {each['Target']} ro\n" for each in self.mounts)

    def inspected(self):
        times = {"StartedAt": timestamp(self.started_at), "FinishedAt": timestamp(self.finished_at)}
        return {
            "Id": self.id,
            "Name": f"/{self.name}",
            "Image": self.body["Image"],
            "RestartCount": 0,
            "State": {"Status": self.state, "ExitCode": self.code, "OOMKilled": False, **times},
            "Config": {"Image": self.body["Image"], "Labels": self.body["Labels"]},
            "HostConfig": {"AutoRemove": False},
            "Mounts": list(map(_inspected_mount, self.mounts)),
            "NetworkSettings": {"Networks": {}},
        }


def _inspected_mount(mount):
    source = mount["Source"] if mount["Type"] == "bind" else f"/volumes/{mount['Source']}"
    names = {"Type": mount["Type"], "Name": mount["Source"], "Source": source, "Destination": mount["Target"]}
    return names | {"RW": not mount.get("ReadOnly")}


class Copier(Task):
    """Does to a schema and its numbered writes what the copier does to files."""

    def __init__(self, engine, name, body):
        super().__init__(engine, name, body)
        sources = {each["Target"].removeprefix("/fleetwarden/"): each["Source"] for each in self.mounts}
        job = json.loads(dict(each.split("=", 1) for each in body["Env"])["JOB"])
        target, source = (f"fleetwarden-snapshot-{job[role].removeprefix('store/')}" for role in ("target", "source"))
        owners = [engine.applications.get(name.split("/")[-1]) for point, name in sources.items() if "data/" in point]
        owners = list(filter(None, owners))
        self.data = next((each for each in owners if not each.shape.is_companion), owners[0])
        self._companions = [each for each in owners if each.shape.is_companion and each is not self.data]
        self.target = engine.volumes[target]
        self.target["service"] = self.data.shape.name
        self.source = engine.volumes.get(source, {})
        self._repeats = str(job["repeats"])
        self.stands_by = self._has_stood_by = job.get("standby", False)
        self._holds_schema = not DATABASES.get(self.data.shape.database)

    def start(self):
        super().start()
        if self.kind == "restore" and "writes" not in self.source:
            self.state, self.code, self.finished_at = "exited", NO_SOURCE, self.started_at
        elif self.kind == "restore":
            self.engine.snapshots.restored_at = self.started_at
            self._copy("0")
            self._copy(self._repeats)
            self.data.writes = set()
            if self._holds_schema:
                self.target.setdefault("schema", self.data.schema)
                self.data.schema, self.data.spoilt = DAMAGED, False

    def wake(self):
        if self.stands_by:
            self.started_at, self.stands_by = self.engine.now(), False

    def _copy(self, repeat):
        self.target.setdefault("writes", {}).setdefault(repeat, set(self.data.writes))

    def take(self):
        """Copy the data as it is now, and return the copier's facts."""
        self.target.setdefault("schema", self.data.schema)
        self.target.setdefault("newest", self.data.newest)
        self._copy("0")
        return json.loads(self.output())

    def tick(self, now):
        for companion in self._companions if self.state == "running" and self.kind == "restore" else ():
            companion.note_restore()
        if now < self.started_at + (1 if self.kind == "check" else TASK_S) or self.state != "running" or self.stands_by:
            return
        super().tick(now)
        if self.kind == "copy":
            self.take()
            self.data.undone = set()  # an update with a copy of its own may try an undone build again
        elif self.kind == "restore":
            self.code = DIFFERS if self.data.writes else 0
            self.data.writes |= self.source["writes"]["0"]
            self.data.restored(self.source.get("newest", 0))
        if self.kind == "restore" and self._holds_schema:
            self.data.schema, self.data.work_s = DAMAGED if self.data.spoilt else self.source["schema"], 0

    def output(self):
        facts = {"woken": True} if self._has_stood_by and not self.stands_by else {}
        return json.dumps(facts | ({"copied": 40} if "writes" in self.target else {}))


def writes_in(volume):
    return set().union(*volume.get("writes", {}).values())


class Snapshots:
    """The part of the engine's API for them."""

    def __init__(self, engine):
        self.engine, self.tasks, self.restored_at = engine, [], math.inf

    def handles(self, path, query):
        name = query.get("name", "") if path == "/containers/create" else "".join(path.split("/")[2:3])
        own = name.startswith("fleetwarden-") or any(each.id == name for each in self.tasks)
        return own or path in ("/volumes", "/volumes/create")

    def request(self, method, path, body, query):
        volumes, (_, collection, name, verb, *_) = self.engine.volumes, [*path.split("/"), "", ""]
        if name == STORE:
            return {"Name": STORE, "Mountpoint": f"/volumes/{STORE}"}
        if name == "create":
            if collection == "volumes":
                return volumes.setdefault(body["Name"], body)
            kind = Task if query["name"].startswith("fleetwarden-locate") else Copier
            self.tasks.append(kind(self.engine, query["name"], body))
            return {"Id": self.tasks[-1].id}
        if collection == "volumes" and name in ("", *volumes):
            return volumes.pop(name) if method == "DELETE" else volumes.get(name, {"Volumes": list(volumes.values())})
        if (task := next((each for each in self.tasks if name in (each.id, each.name)), None)) is None:
            raise refusal(404, f"No such object: {name}")
        if method == "DELETE":
            return self.tasks.remove(task)
        if verb == "logs":
            return task.output().encode() if query.get("stdout") else b""
        if verb == "kill" and task.state != "running":
            raise refusal(409, "it is not running")
        if verb == "kill":
            return task.wake()
        return task.start() if verb == "start" else task.inspected()
