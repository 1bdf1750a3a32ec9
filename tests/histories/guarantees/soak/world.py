"""The real world: `fleetwarden up` over one fleet, beside its twin, in real time."""

import signal
import sqlite3
import time
from contextlib import ExitStack, closing
from threading import Event

import httpx2

from tests.histories.guarantees import configuration
from tests.histories.guarantees.oracle import Finding
from tests.histories.guarantees.soak.fleets.docker import Compose, Swarm
from tests.histories.guarantees.soak.fleets.kubernetes import Kubernetes
from tests.histories.guarantees.soak.fleets.processes import Processes
from tests.histories.guarantees.soak.link import Link, serving
from tests.histories.guarantees.soak.orders import Orders
from tests.histories.guarantees.soak.sites import REGISTRY
from tests.histories.guarantees.story import BYSTANDER, COMPOSE, KUBERNETES, PROCESS, SWARM
from tests.histories.guarantees.world import Build
from tests.kubernetes_rig.plane import Plane
from tests.live.recovery.plane import within_cpu_share
from tests.live.recovery.waiting import check_interrupted, wait_for
from tests.webhook import Webhook

FLEETS = {PROCESS: Processes, COMPOSE: Compose, SWARM: Swarm, KUBERNETES: Kubernetes}
POLL_S, PUSH_S, PATIENCE_S = 2, 10, 600


class RealWorld(ExitStack):
    slack_s = 10
    killed_at = 0

    def __init__(self, story, site, folder):
        super().__init__()
        self.story, self.site, self.folder = story, site, folder
        self.on_advance, self.orders = lambda: None, None
        self._declared = {shape.name: Build() for shape in story.shapes}
        self._jobs = {
            each.name: each.replicas * configuration.JOBS_PER_REPLICA for each in story.shapes if each.autoscaled
        }
        self._changed, self._outages, self._running, self._pushed_at = Event(), set(), None, 0

    def start(self):
        self._registry = self.site.folder and self.enter_context(serving(Link(REGISTRY)))
        self._webhook = self.enter_context(serving(Webhook()))
        self.twin, self.managed = self._fleet("twin"), self._fleet("managed")
        self.messages, self.interruptions = self._webhook.received, self.managed.control.interruptions
        self._bring_up((self.twin,) if self.story.platform == PROCESS else (self.twin, self.managed))
        environment = self.managed.connect()
        self.plane = self.enter_context(closing(Plane(self.folder)))
        self.plane.env |= environment
        self.plane.http = self.enter_context(
            httpx2.Client(timeout=60, trust_env=False, headers={"Connection": "close"})
        )
        own = {"FLEET_ACTUATOR": self.managed.actuator, "FLEET_DATA_DIR": "data", "FLEET_HTTP_PORT": "0"}
        settings = configuration.settings(self.story) | own
        self.plane.write(".env", "".join(f"{key}={value}\n" for key, value in settings.items()))
        self._configure()
        self._start_plane()
        if self.story.platform == COMPOSE:
            self.orders = self.enter_context(closing(Orders(self.managed)))
        self.until(self._is_up)
        self.wait(3 * self.story.observation_s)
        return self

    def _fleet(self, role):
        fleet = FLEETS[self.story.platform](self.story, self.site, self.folder / role, self._registry, self._changed)
        self.enter_context(fleet).create()
        return fleet

    def _bring_up(self, fleets):
        services = [(fleet, shape) for shape in self.story.shapes for fleet in fleets]
        # No event touches the bystander, so its twin would only cost health checks.
        services = [(fleet, shape) for fleet, shape in services if (fleet, shape.name) != (self.twin, BYSTANDER)]
        for fleet, shape in services:
            fleet.publish(shape, Build())
            fleet.up(shape, Build())

        def serve():
            for fleet in fleets:
                fleet.observe()
            return all(shape.job or fleet.serves(shape) for fleet, shape in services)

        wait_for(serve, lambda: f"the fleets did not start: {[fleet.runs for fleet in fleets]}")

    def _is_up(self):
        up = {each["name"] for each in self.get("/services")["items"] if each["status"] == "up"}
        takes_orders = self.orders is None or self.orders.acknowledged
        return takes_orders and all(shape.job or shape.name in up for shape in self.story.shapes)

    def _configure(self):
        def entry(shape):
            version = self.managed.version(shape, self._declared[shape.name])
            mistyped = "invalid_entry" in self.managed.control.faults[shape.name]
            return configuration.entry(self.story, shape, version, mistyped=mistyped, **self.managed.block(shape))

        configuration.write(self.plane.config, self.story, list(map(entry, self.story.shapes)), self._webhook.url)

    def _start_plane(self):
        prefix = within_cpu_share(self.site.folder) if self.site.folder else []
        self._running = self.plane.start([*prefix, "fleetwarden", "up"], until="Console ")

    def _stop_plane(self):
        if self._running:
            self._running.ends(signal.SIGTERM)
        self._running = None

    def now(self):
        return time.time()

    def wait(self, seconds):
        until = self.now() + seconds
        while self.now() < until:
            self.advance(until)

    def until(self, condition):
        deadline = self.now() + PATIENCE_S
        while not condition():
            assert self.now() < deadline, self.command("status")[1]
            self.advance(deadline)

    def advance(self, until):
        check_interrupted()
        self.on_advance()
        assert not self._running or self._running.process.poll() is None, f"the plane ended: {self._running.text}"
        if not self._outages and self.now() > self._pushed_at + PUSH_S:
            self._pushed_at = self.now()
            for name, jobs in self._jobs.items():
                try:
                    self.plane.push(jobs, name)
                except httpx2.HTTPStatusError as error:  # also between a correction of the entry and its reload
                    mistyped = any((each.kind, each.service) == ("invalid_entry", name) for each in self.story.events)
                    if not (mistyped and error.response.status_code == 409):
                        raise
        self._changed.wait(min(POLL_S, until - self.now()))
        self._changed.clear()
        self.managed.observe()

    def begin(self, event, build=None):
        if build is not None:
            self._release(self.story.shape(event.service), build, outside=event.kind == "outside_release")
        match event.kind:
            case "load":
                self._jobs[event.service] = event.value
            case "plane_outage":
                self._outages.add(event.kind)
                self._stop_plane()
            case "store_outage":
                self._outages.add(event.kind)
                [file] = self.plane.data.glob("*.db")
                self._write_lock = self.enter_context(closing(sqlite3.connect(file, timeout=60)))
                self._write_lock.execute("begin immediate")
        self._set_link(event, connected=False)
        self.twin.begin(event)
        self.managed.begin(event)
        if event.kind == "invalid_entry":
            self._configure()

    def end(self, event):
        if event.kind == "store_outage":
            self._write_lock.close()
        self._outages.discard(event.kind)
        if not self._outages and not self._running:
            self._start_plane()
        self._set_link(event, connected=True)
        self.twin.end(event)
        self.managed.end(event)
        if event.kind == "invalid_entry":
            self._configure()

    def _set_link(self, event, *, connected):
        if link := {"engine_outage": self.managed.engine, "registry_outage": self._registry}.get(event.kind):
            link.set_connected(connected)

    def _release(self, shape, build, *, outside):
        self.twin.publish(shape, build)
        self.twin.up(shape, build)
        self.managed.publish(shape, build)
        if outside:
            self.managed.up(shape, build)
        elif shape.released_by == "file":
            self._declared[shape.name] = build
            self._configure()
        elif shape.released_by == "hand" and not self._outages:
            self.command("deploy", shape.name, self.managed.version(shape, build), "--reason", "a story")

    def tagged(self, _shape):
        return None  # its twin shares the engine

    def runs(self, service, *, twin=False):
        if twin:
            self.twin.observe()
        return (self.twin if twin else self.managed).runs[service]

    def get(self, path):
        return self.plane.ask(path)

    def command(self, *words):
        ran = self.plane.run(*words)
        with (self.folder / "commands.log").open("a") as log:
            log.write(f"$ fleetwarden {' '.join(words)}\n{ran.out}{ran.err}")
        return ran.code, ran.out + ran.err

    def audit(self):
        """Stop the plane, and return what the oracle cannot see: a traceback in its log, and lost orders."""
        self._stop_plane()
        logs = [(self.plane.data / "plane.log").read_text(), *(each.text for each in self.plane.planes)]
        tracebacks = (log.partition("Traceback")[2] for log in logs)
        findings = [Finding("exception", "", text[:4000]) for text in tracebacks if text][:1]
        if lost := self.orders and self.orders.lost():
            findings.append(Finding("worse_than_twin", "db", f"lost {len(lost)} acknowledged orders"))
        return findings
