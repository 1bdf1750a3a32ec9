"""Requests to each service, and an Alertmanager whose alert fires while they are answered with errors."""

from collections import defaultdict
from datetime import UTC, datetime

from tests.histories.guarantees.configuration import ALERT, ALERT_FOR_S

RUNBOOK = "https://wiki.example/errors"


def payload(service, status, began, *, name=ALERT, **annotations):
    alert = {
        "status": status,
        "labels": {"alertname": name, "service": service, "severity": "critical"},
        "annotations": {"summary": "requests fail", "runbook_url": RUNBOOK, **annotations},
        "startsAt": datetime.fromtimestamp(began, UTC).isoformat(),
    }
    return {"version": "4", "alerts": [alert]}


class Monitoring:
    def __init__(self, world):
        self._world = world
        self.requests = defaultdict(list)  # by service: the time and status of each; 0 without an answer
        self._firing_since, self._unsent = {}, []

    def tick(self):
        world, now = self._world, self._world.now()
        for shape in (each for each in world.story.shapes if each.listens or world.story.monitoring):
            statuses = [500 if run.build.behaviour == "errors" else 200 for run in world.runs(shape.name) if run.ready]
            self.requests[shape.name].append((now, max(statuses, default=0)))
            if world.story.monitoring:
                self._evaluate(shape.name, now)
        while self._unsent and world.plane is not None:  # Alertmanager retries
            world.send_alert(self._unsent.pop(0))

    def _evaluate(self, name, now):
        recent = {status for at, status in self.requests[name][-ALERT_FOR_S:] if at >= now - ALERT_FOR_S}
        if recent == {500} and name not in self._firing_since:
            self._firing_since[name] = now
            self._unsent.append(payload(name, "firing", now))
        elif 500 not in recent and name in self._firing_since:
            self._unsent.append(payload(name, "resolved", self._firing_since.pop(name)))
