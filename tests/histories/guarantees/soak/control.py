"""A fleet's control socket. Each replica stays connected while it runs, so no start or end is missed."""

import json
import socket
import time
from collections import Counter, defaultdict
from contextlib import suppress
from dataclasses import dataclass
from socketserver import ThreadingUnixStreamServer

from tests.histories.guarantees.simulated.application import MIGRATION_S
from tests.histories.guarantees.world import Build, Interruption


@dataclass(eq=False)
class Replica:
    connection: socket.socket
    service: str
    host: str  # the container's short id, or the pod's name
    build: Build
    behaviour: str
    started_at: float
    listening: bool = False
    broken: bool = False  # by a hang or a crash
    dismissed: bool = False  # by the story, with the platform's tool

    def send(self, line):
        with suppress(OSError):
            self.connection.sendall(f"{line}\n".encode())


class Control(ThreadingUnixStreamServer):
    """It also keeps what outlives a run: each service's faults, schema number, and unfinished migration or recovery."""

    daemon_threads, request_queue_size = True, 64

    def __init__(self, path, story, changed, stopped_by_platform):
        super().__init__(str(path), None)
        self.story, self._changed, self._stopped_by_platform = story, changed, stopped_by_platform
        self.faults, self.starts, self.interruptions = defaultdict(set), Counter(), []
        self._live, self._schemas, self._work_s = [], Counter(), Counter()
        self._failures = defaultdict(lambda: "crash")

    def replicas(self, name):
        return [each for each in self._live.copy() if each.service == name]

    def responds(self, replica):
        needs = self.story.shape(replica.service).needs
        up = replica.listening and not replica.broken and "pause" not in self.faults[replica.service]
        return up and (not needs or any(map(self.responds, self.replicas(needs))))

    def begin(self, event):
        if event.lasts_s:
            self.faults[event.service].add(event.kind)
        if event.kind == "failing_starts":
            self._failures[event.service] = event.value or "crash"
        if event.kind == "recovery":
            self._work_s[event.service] = event.value
        lines = {"hang": "hang", "crash": event.value, "crash_all": event.value, "failing_starts": 137, "recovery": 137}
        if event.kind in lines:
            for replica in self.replicas(event.service)[: 1 if event.kind in ("crash", "hang") else None]:
                replica.broken = True
                replica.send(lines[event.kind])

    def dismiss(self, name):
        for replica in self.replicas(name):
            replica.dismissed = True

    def server_close(self):
        super().server_close()
        for shape in self.story.shapes:
            self.dismiss(shape.name)

    def finish_request(self, connection, _):
        with connection.makefile() as reports:
            if not (hello := reports.readline()).startswith("{"):
                return
            replica, report = self._admit(connection, **json.loads(hello)), ""
            self._changed.set()
            with suppress(OSError):
                while (report := reports.readline()) == "ready\n":
                    replica.listening = True
                    if not replica.broken:
                        self._work_s[replica.service] = 0
                    self._changed.set()
        self._live.remove(replica)
        self._changed.set()
        stop = Interruption(time.time(), replica.service, self._phase(replica), replica.build, replica.started_at)
        if report != "exit\n" and not replica.dismissed and not self._stopped_by_platform(replica):
            self.interruptions.append(stop)

    def _admit(self, connection, service, tag, host, misconfigured):
        build = Build.of(tag)
        fails = misconfigured or "failing_starts" in self.faults[service] or build.schema < self._schemas[service]
        behaviour = self._failures[service] if fails else "quits" if self.story.shape(service).job else build.behaviour
        if behaviour not in ("crash", "times_out", "mute") and build.schema > self._schemas[service]:
            self._work_s[service], self._schemas[service] = max(self._work_s[service], MIGRATION_S), build.schema
        replica = Replica(connection, service, host, build, behaviour, time.time())
        replica.send(json.dumps({"behaviour": behaviour, "schema": build.schema, "work_s": self._work_s[service]}))
        self._live.append(replica)
        self.starts[service] += 1
        return replica

    def _phase(self, replica):
        orphaned = "remove" in self.faults[self.story.shape(replica.service).needs]
        if replica.broken or orphaned or replica.behaviour not in ("good", "migrates"):
            return "failed"
        return "serving" if replica.listening else "starting"
