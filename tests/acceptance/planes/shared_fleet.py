"""A simulated substrate that several plane processes share, and `fleetwarden` with it injected.

Its state is an append-only file of events, which every process replays. It takes no lock, so a stalled plane blocks
nobody, and it applies every call that it receives, so a doubled action shows.
"""

import json
import os
import sys
import time
from pathlib import Path
from threading import Lock

from fleetwarden import wiring
from fleetwarden.cli import main
from fleetwarden.domain.actions import Kind, Outcome
from fleetwarden.domain.errors import NotCalled
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, ServiceStatus
from fleetwarden.testing import FakeSignals

TARGET = 10
FIRST = (ObservedInstance(id="0", status=InstanceStatus.UP, identity="first"),)
DEAD = (ObservedInstance(id="0", status=InstanceStatus.DOWN, identity="first"),)


def append(file, *events):
    """Each event is (kind, service, count, key, host)."""
    descriptor = os.open(file, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(descriptor, "".join(json.dumps(event) + "\n" for event in events).encode())
    os.close(descriptor)


def calls(file):
    lines = file.read_text().split("\n")[:-1]
    return [event for event in map(json.loads, lines) if event[0] in (Kind.RESTART, Kind.SCALE)]


class SharedFleet(FakeSignals):
    """Observer, actuator and signal source. Every service begins with one replica at its target load."""

    name = "shared"
    substrate = ""
    substrates = frozenset({""})
    kinds = frozenset({Kind.RESTART, Kind.SCALE})
    simulates = False
    lateness_s = 1.0
    acknowledged_is_final = True

    def __init__(self, file, call_s):
        super().__init__()
        self._file = file
        self._call_s = call_s
        self._replaying = Lock()
        self._offset = 0
        self._replicas = {}
        self._loads = {}

    def _replay(self):
        with self._replaying, self._file.open("rb") as events:
            events.seek(self._offset)
            for line in events:
                if not line.endswith(b"\n"):
                    break
                self._offset += len(line)
                kind, service, count, key, _ = json.loads(line)
                if kind == "load":
                    self._loads[service] = count
                    continue
                kept = self._replicas.get(service, FIRST)[:count] if kind == Kind.SCALE else ()
                new = [
                    ObservedInstance(id=str(index), status=InstanceStatus.UP, identity=f"{key}/{index}", key=key)
                    for index in range(len(kept), count)
                ]
                self._replicas[service] = DEAD if kind == "crash" else (*kept, *new)

    def observe(self, services, at):
        self._replay()
        seen = {}
        for service in services:
            replicas = self._replicas.get(service.name, FIRST)
            ready = 0 if replicas is DEAD else len(replicas)
            seen[service.name] = ObservedService(
                name=service.name,
                observed_at=at,
                source=self.name,
                status=ServiceStatus.UP if ready else ServiceStatus.DOWN,
                ready=ready,
                existing=ready,
                total=len(replicas),
                instances=replicas,
            )
        return seen

    def signal_values(self, pairs, at):
        self._replay()
        for pair in pairs:
            self.set(pair.service, pair.signal, TARGET * self._loads.get(pair.service, 1))
        return super().signal_values(pairs, at)

    def deadline_s(self, request, service):
        return 5.0

    def refusal(self, request, service):
        return None

    def actuate(self, call):
        request = call.request
        time.sleep(self._call_s / 2)  # a fault may come before the effect, or between it and the reply
        if time.monotonic() >= call.deadline:
            raise NotCalled("the deadline has passed")
        count = int(request.params.get("replicas", 1))
        append(self._file, (request.kind, request.target, count, call.key, os.environ["FLEET_HOST"]))
        time.sleep(self._call_s / 2)
        return Outcome(ok=True)


if __name__ == "__main__":
    fleet = SharedFleet(Path(sys.argv.pop(1)), float(sys.argv.pop(1)))
    wiring.set_fleet_observer(fleet)
    wiring.set_fleet_actuator(fleet)
    wiring.set_scaling_signal_provider(fleet)
    main()
