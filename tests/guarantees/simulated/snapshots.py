"""The volumes of snapshots, and the containers that fill and restore them. A service's data is its schema."""

from __future__ import annotations

import math

from tests.guarantees.simulated.application import DAMAGED
from tests.guarantees.simulated.engine import refusal, sha, timestamp
from tests.guarantees.story import DATABASES

TASK_S = 20


class Task:
    """It tells its job by its name. A reboot ends it halfway."""

    def __init__(self, engine, name, body):
        self.engine, self.name, self.id, self.body = engine, name, sha(next(engine.serial)), body
        self.kind, self.state, self.code = name.split("-")[1], "created", 0
        self.started_at = self.finished_at = 0
        sources = {
            each["Target"].removeprefix("/fleetwarden/"): each["Source"] for each in body["HostConfig"]["Mounts"]
        }
        self.data, self.target = engine.applications[sources["data/0"]], engine.volumes[sources["to"]]
        self.source = engine.volumes.get(sources.get("from"), {})
        self._holds_schema = not DATABASES.get(self.data.shape.database)

    def start(self):
        self.state, self.started_at = "running", self.engine.now()
        if self.kind == "restore":
            self.engine.snapshots.restored_at = self.started_at
        if self.kind == "restore" and self._holds_schema:
            self.target.setdefault("schema", self.data.schema)
            self.data.schema, self.data.spoilt = DAMAGED, False

    def tick(self, now):
        if self.state == "running" and now >= self.started_at + (1 if self.kind == "check" else TASK_S):
            self.state, self.finished_at = "exited", now
            if self.kind == "copy":
                self.target.setdefault("schema", self.data.schema)
                self.target.setdefault("newest", self.data.newest)
            elif self.kind == "restore":
                self.data.restored(self.source.get("newest", 0))
            if self.kind == "restore" and self._holds_schema:
                self.data.schema, self.data.work_s = DAMAGED if self.data.spoilt else self.source["schema"], 0

    def reboot(self):
        if self.state == "running":
            self.state, self.code, self.finished_at = "exited", 255, self.engine.now()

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
            "NetworkSettings": {"Networks": {}},
        }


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
        if name == "create":
            if collection == "volumes":
                return volumes.setdefault(body["Name"], body)
            self.tasks.append(Task(self.engine, query["name"], body))
            return {"Id": self.tasks[-1].id}
        if collection == "volumes" and name in ("", *volumes):
            return volumes.pop(name) if method == "DELETE" else volumes.get(name, {"Volumes": list(volumes.values())})
        if (task := next((each for each in self.tasks if name in (each.id, each.name)), None)) is None:
            raise refusal(404, f"No such object: {name}")
        if method == "DELETE":
            return self.tasks.remove(task)
        return task.start() if verb == "start" else task.inspected() if verb == "json" else ""
