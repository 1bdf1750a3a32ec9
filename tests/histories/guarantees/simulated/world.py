"""The simulated world: every pass of a real plane, on the injected clock, over simulated processes or engines."""

import html
import io
import json
import os
import re
import shutil
import sqlite3
import tempfile
import traceback
from contextlib import ExitStack, closing, redirect_stderr, redirect_stdout
from functools import cache
from pathlib import Path
from threading import Event
from unittest.mock import patch

from starlette.testclient import TestClient
from structlog.processors import format_exc_info
from structlog.testing import capture_logs
from typer.main import get_command

from fleetwarden.adapters.notifications.webhook import Webhook
from fleetwarden.adapters.substrates.docker.workloads import inventory, last_list
from fleetwarden.app import bootstrap
from fleetwarden.app.assembly import substrates
from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.events.operations import Delivery
from fleetwarden.app.plugins import discovery
from fleetwarden.app.settings import load_settings
from fleetwarden.app.updates import setup as updates
from fleetwarden.cli.application import application as cli
from fleetwarden.cli.client import PlaneClient
from fleetwarden.cli.entry import exit_code
from fleetwarden.domain.errors import FleetError, StoreUnavailable
from fleetwarden.store.factory import open_store
from fleetwarden.testing import FakeClock, FakeIds, FakeSignals
from fleetwarden.web.api.context import Serving
from fleetwarden.web.application import create_app
from tests.histories.guarantees import configuration, phone
from tests.histories.guarantees.history import History
from tests.histories.guarantees.oracle import Finding
from tests.histories.guarantees.simulated import engine
from tests.histories.guarantees.simulated.application import applications
from tests.histories.guarantees.simulated.compose import Compose
from tests.histories.guarantees.simulated.engine import Registry, reference_of
from tests.histories.guarantees.simulated.host_clock import HostClock
from tests.histories.guarantees.simulated.monitoring import Monitoring
from tests.histories.guarantees.simulated.processes import Processes
from tests.histories.guarantees.simulated.snapshots import writes_in
from tests.histories.guarantees.simulated.swarm import Swarm
from tests.histories.guarantees.simulated.transport import Rejection, Transport
from tests.histories.guarantees.story import COMPOSE, PROCESS
from tests.histories.guarantees.world import Build
from tests.histories.protocol.stepped_site import CoarseClock

URL = "http://127.0.0.1:8800"
BUSY_STEP_S, IDLE_STEP_S = 5, 10  # a pass with a shorter interval runs at this one, and whenever it is woken
ORDER = (
    "supervision", "fleet_autoscaler", "fleet_reconciler", "push", "deploy_watch", "updates",
    "worker", "action_executor", "service_faults", "incidents", "notifier", "messages", "store_probe", "store_alert",
)  # fmt: skip
HOUSEKEEPING_S = 30  # the least interval of the other passes
_MEMORY = "/dev/shm" if Path("/dev/shm").is_dir() else None
_clients = []  # building the routes takes as long as a history, so all planes share them


@cache
def _commands():
    return get_command(cli())


@cache
def _empty_store():
    with tempfile.TemporaryDirectory() as folder:
        open_store(f"sqlite:///{folder}/fleet.db", FakeClock(), synchronous_off=True).close()
        return Path(folder, "fleet.db").read_bytes()


class Killed(BaseException):
    pass


class SimulatedWorld(ExitStack):
    """From the first event on, each write to the engine has two edges. At those in `kills_at`, the plane is killed."""

    slack_s = 2 * BUSY_STEP_S
    killed_at = 0

    def __init__(self, story):
        super().__init__()
        self.story, self.clock, self.ids, self.signals = story, CoarseClock(), FakeIds(), FakeSignals()
        self.host_clock = HostClock(self.clock, story)
        self.phone_options = {"quiet": True}
        self.phone = []  # the messages to a quiet target, with their times
        self.messages, self.interruptions, self.registry, self.plane = [], [], Registry(), None
        self.managed, self.twin = self._platform(self.interruptions), self._platform([])
        self._transport, self._writable, self._busy_until = Transport(self.managed), True, 0
        self.kills_at, self.edges, self._is_in_pass = story.loses_state_at, 0, False
        self._monitoring = Monitoring(self)
        self.requests = self._monitoring.requests
        self._power_cut_at = None  # unless the plane stops a container before
        self._declared, self._due = {shape.name: Build() for shape in story.shapes}, {}
        self.folder = Path(tempfile.mkdtemp(dir=_MEMORY))
        self.callback(shutil.rmtree, self.folder)
        self.logs = self.enter_context(capture_logs([format_exc_info]))
        for each in self._patches():
            self.enter_context(each)
        self.callback(self._stop_plane)

    def start(self, *, answers=True):
        """If the user `answers` the first message, no update asks about data without a copy."""
        for shape in self.story.shapes:
            self.registry.push(shape, Build())
            self.signals.set(shape.name, "jobs", shape.replicas * configuration.JOBS_PER_REPLICA)
            for platform in (self.twin,) if self.story.platform == PROCESS else (self.managed, self.twin):
                platform.up(shape, Build())
        (self.folder / "fleet.db").write_bytes(_empty_store())
        self._configure()
        self._start_plane()
        made = self.plane.administration.create_token(local_admin(), name="a", roles=("admin",), person="a", for_s=None)
        self.enter_context(patch.dict(os.environ, FLEET_URL=URL, FLEET_TOKEN=made["secret"]))
        self.wait(60)
        if answers:
            self.command("snapshots", "accept", "--all")
        return self

    def _platform(self, log):
        found = applications(self.story, self.now, log)
        if self.story.platform == PROCESS:
            return Processes(self.clock, found)
        if self.story.platform == COMPOSE:
            return Compose(self.now, found, self.registry, lambda: self.clock.advance(0.01))
        return Swarm(self.now, found, self.registry)

    def _patches(self):
        yield patch.object(engine, "by_host_clock", self.host_clock.shown)
        yield patch.object(discovery, "found", lambda _: [])
        yield patch.object(bootstrap, "trim_heap", lambda: None)
        yield patch.object(updates, "RegistryClient", lambda *_, **__: self.registry)
        yield patch.object(Webhook, "send", lambda _, message: self._receive(message))
        yield patch.object(PlaneClient, "_exchange", self._exchange)
        if self.story.platform == PROCESS:
            yield patch.object(substrates, "providers", lambda _: {PROCESS: self.managed})
        else:
            yield from self._transport.patches()
            for caching in (inventory, last_list):  # what they keep must expire with the story's time
                yield patch.object(caching, "monotonic", self.clock.monotonic)
        if any(shape.selected for shape in self.story.shapes):
            yield from self._transport.discovery_patches()

    def _receive(self, message):
        if message.priority:
            self.phone.append((self.now(), message))
            return
        self.messages.append((self.now(), {**message.fields, "text": message.body}))

    def _configure(self):
        def entry(shape):
            build = self._declared[shape.name]
            version = build.tag if self.story.platform == PROCESS else reference_of(shape, build)
            mistyped = "invalid_entry" in self.managed.applications[shape.name].faults
            return configuration.entry(self.story, shape, version, mistyped=mistyped, **self.managed.block(shape))

        entries = [entry(shape) for shape in self.story.shapes if not shape.selected]
        configuration.write(self.folder, self.story, entries, "http://127.0.0.1:9/", phone=self.phone_options)
        self._due["configuration"] = 0

    def _start_plane(self):
        actuator = PROCESS if self.story.platform == PROCESS else "docker"
        given = configuration.settings(self.story) | {"FLEET_DATA_DIR": str(self.folder), "FLEET_ACTUATOR": actuator}
        given["FLEET_LEASE_TTL_S"] = "600"  # there is one plane, and renewals would take a tenth of the time
        store = open_store(f"sqlite:///{self.folder}/fleet.db", self.host_clock, synchronous_off=True)
        parts = {"store": store, "clock": self.host_clock, "ids": self.ids, "signals": self.signals}
        self.plane, transact = bootstrap.Plane(load_settings(self.folder, given), **parts), store.transact
        store.transact = lambda *arguments, **more: transact(*arguments, **more) if self._writable else self._refuse()
        if self.kills_at:
            self.plane._take_over()
        self._turns = []
        self.plane._rollouts._runner, self.plane._rollouts._patient = self._turns.append, False
        fleet = self.plane.configuration.current().fleet
        declared = [shape for shape in self.story.shapes if not shape.selected]
        assert len(fleet.services) + len(fleet.rejected) >= len(declared), fleet.problems
        passes = self.plane.loop._subscriptions
        self._intervals = {name: passes[name].interval_s for name in ORDER if name in passes}
        self._intervals |= {
            name: max(each.interval_s, HOUSEKEEPING_S) for name, each in passes.items() if name not in ORDER
        }
        self._intervals.pop("disk_alert", None)  # it reads this machine's disk
        self._due = dict.fromkeys(self._intervals, 0)
        self._woken = {name: self.plane.wakes.event(name) for name in self._intervals}
        if not _clients:
            _clients.append(TestClient(create_app(self.plane, on_shutdown=lambda: None), base_url=URL))
        _clients[0].app.state.serving = Serving(plane=self.plane, on_shutdown=lambda: None)

    def _refuse(self):
        raise StoreUnavailable("database or disk is full")

    def _stop_plane(self):
        if self.plane is not None:
            self.plane.stop()
        self.plane = None

    def now(self):
        return self.clock.now() / 1e6

    def wait(self, seconds):
        until = self.now() + seconds
        while self.now() < until - 0.001:
            self.advance(until)

    def advance(self, until):
        step_s = BUSY_STEP_S if self.now() < self._busy_until else IDLE_STEP_S
        end = min(until, (self.now() // step_s + 1) * step_s)
        while (left_s := end - self.now()) > 0.0001:
            self.clock.advance(min(1, left_s))
            for platform in (self.twin, self.managed):
                for application in platform.applications.values():
                    application.tick()
                platform.tick()
            self._transport.deliver()
            if self.plane is not None:
                self._run_passes(periodic=self.now() >= end - 0.0001)
            if self._power_cut_at is not None and (self.now() >= self._power_cut_at or not self.managed.powered):
                self._cut_power()
        self._monitoring.tick()

    def send_alert(self, body):
        self.plane.events.take(local_admin(), Delivery(body=json.dumps(body).encode()))

    def _cut_power(self):
        """The plane shuts down without its engine, so it completes nothing."""
        self._power_cut_at, self.managed.powered = None, False
        self._stop_plane()
        self.managed.reboot()
        self.twin.reboot()

    def _at_write(self, path):
        if not path.endswith("/tag") and self._is_in_pass:  # any observation may renew a tag
            self.edges += 1
            if self.edges in self.kills_at:
                self._writable = self.managed.powered = False
                raise Killed

    def _run_passes(self, *, periodic):
        was_writable, self._is_in_pass = self._writable, True
        try:
            self._run_due_passes(periodic=periodic)
        except Killed:
            self._is_in_pass = False
            self._replace_killed_plane()
            self._writable = was_writable
        self._is_in_pass = False

    def _replace_killed_plane(self):
        lock, self.plane._liveness = self.plane._liveness, None
        os.close(lock._descriptor)  # as the kernel does
        self._stop_plane()
        for file in self.folder.glob("docker/*.json") if self.story.loses_state_at else ():
            file.unlink()
        self._writable = self.managed.powered = True
        self.killed_at = self.now()
        self._start_plane()

    def _run_due_passes(self, *, periodic):
        now = self.now()
        due = {name for name, at in self._due.items() if at <= now} if periodic else set()
        self._due |= {name: now + self._intervals[name] - 2 for name in due}
        for _ in range(3):
            if not (due or any(map(Event.is_set, self._woken.values()))):
                break
            for name, woken in self._woken.items():
                if name in due or woken.is_set():
                    woken.clear()
                    self.clock.advance(0.001)
                    if self.plane.tick(name) and name == "push" and not periodic:
                        self._woken["service_faults"].set()  # it really runs every second
                    while self._turns:
                        self._turns.pop(0)()
            due = ()

    def begin(self, event, build=None):
        if self.kills_at:
            self._transport.at_write = self._at_write
        shape = self.story.shape(event.service) if event.service else None
        if build is not None:
            self._release(shape, build, outside=event.kind == "outside_release")
        elif event.kind == "load":
            self.signals.set(shape.name, "jobs", event.value)
        elif event.kind == "rejected_write":
            self._transport.rejection = self.rejection = Rejection(*event.value)
        for platform in (self.managed, self.twin) if shape else ():
            platform.applications[shape.name].begin(event)
        self._stage("begin", event, shape)

    def end(self, event):
        shape = self.story.shape(event.service) if event.service else None
        for platform in (self.managed, self.twin) if shape else ():
            platform.applications[shape.name].faults -= event.kinds
        self._stage("end", event, shape)

    def _stage(self, edge, event, shape):
        self._busy_until, over = self.now() + 120, edge == "end"
        match event.kind:
            case "plane_outage":
                self._start_plane() if over else self._stop_plane()
            case "power_cut" if over:
                self._start_plane()
            case "power_cut":
                self._power_cut_at, self.managed.loses_power_at_stop = self.now() + 70, True
            case "invalid_entry":
                self._configure()
            case "damaged_store":
                old, new = ("damaged", "service_faults") if over else ("service_faults", "damaged")
                with closing(sqlite3.connect(self.folder / "fleet.db")) as store:
                    store.execute(f"alter table {old} rename to {new}")
            case "store_outage":
                self._writable = over
            case "engine_outage":
                if event.value == "restart" and not over and self.story.platform == COMPOSE:
                    self.managed.shut_down(self._transport.deliver)
                self.managed.reachable = over
                for platform in (self.managed, self.twin) if event.value == "restart" and not over else ():
                    platform.reboot()
            case "registry_outage":
                self.registry.available = over
        for platform in (self.managed, self.twin):
            getattr(platform, f"{edge}_{event.kind}", lambda _: None)(shape)
        self._transport.deliver()

    def _release(self, shape, build, *, outside):
        for each in (shape, *(job for job in self.story.shapes if job.own_image and job.image_of == shape.name)):
            self.registry.push(each, build)
        if shape.released_by == "hand" and not outside:
            if self.plane is None:  # no plane takes the command
                return
            self.managed.declared[shape.name] = build
            code, output = self.command("deploy", shape.name, reference_of(shape, build), "--reason", "a story")
            invalid = "invalid_entry" in self.managed.applications[shape.name].faults
            if code and ("try again later" in output or invalid):  # the person is told that nothing was released
                return
        for name in self.story.application(shape.name):
            if name == shape.name or not self.twin.applications[name].faults & {"stop", "pause", "remove"}:
                self.twin.up(self.story.shape(name), build)
        if outside:
            self.managed.up(shape, build)
        elif shape.released_by == "file":
            self._declared[shape.name] = build
            self._configure()

    def tagged(self, shape):
        if self.story.platform != COMPOSE:
            return None
        image = self.managed.tags.get(reference_of(shape, Build()))  # a prune removes the tag of a job
        return None if shape.job and image not in self.managed.images else self.registry.images[image][1]

    def runs(self, service, *, twin=False):
        return (self.twin if twin else self.managed).runs(service)

    def jobs(self):
        return [build for each in self.managed.applications.values() for build in each.jobs]

    def installed(self, service):
        return [self.registry.images[each.image][1] for each in self.managed.containers if f"-{service}-" in each.name]

    def copies(self, service):
        stored = (
            (each, self.managed.volumes[each["volume"]]) for each in self.get(f"/services/{service}/snapshots")["items"]
        )
        return [(self._build_of(each), volume["schema"]) for each, volume in stored if "schema" in volume]

    def lost_writes(self, service):
        data = self.managed.applications[service]
        listed = (self.managed.volumes[each["volume"]] for each in self.get(f"/services/{service}/snapshots")["items"])
        kept = data.writes.union(data.discarded, *map(writes_in, listed))
        return [write for number, write in enumerate(data.acknowledged) if number not in kept]

    def _build_of(self, copy):
        image = copy["definition"].partition("+")[0] or copy["version"].partition("@")[2]
        return next(found[1] for each, found in self.registry.images.items() if each.startswith(image))

    def browser(self):
        browser = TestClient(_clients[0].app, base_url=URL)
        browser.post("/login", data={"token": os.environ["FLEET_TOKEN"]}, follow_redirects=False)
        return browser

    def refused_link(self, incident):
        browser = self.browser()
        page = browser.get(f"/incidents/{incident}", follow_redirects=False)
        assert page.status_code == 200, page.text
        links = re.findall(r'<a class="button primary" href="([^"]*)"', page.text)
        opened = (browser.get(html.unescape(each)) for each in links)
        return next((f"{each.url}: {each.status_code}" for each in opened if each.is_error), "")

    def _exchange(self, method, target, sent, headers):
        response = _clients[0].request(method, target, content=sent, headers=headers)
        return response.status_code, response.content, None

    def get(self, path):
        response = _clients[0].get(
            f"/api/fleet{path}", headers={"Authorization": f"Bearer {os.environ['FLEET_TOKEN']}"}
        )
        errors = [each["exception"] for each in self.logs if "exception" in each] if response.is_error else []
        assert response.status_code == 200, (response.text, errors[-1:])
        return json.loads(self.host_clock.in_true_time(response.text))

    def command(self, *words):
        with redirect_stdout(output := io.StringIO()), redirect_stderr(output):
            try:
                _commands()(list(words))
            except SystemExit as end:
                return end.code or 0, output.getvalue()
            except FleetError as error:
                return exit_code(error), str(error)


def play(story):
    """The findings of a story, and its trace."""
    with SimulatedWorld(story) as world:
        history = History(story, world.start())
        findings = [*history.play(), *phone.findings(world), *world.host_clock.findings(world)]
        findings += [Finding("exception", "", each["exception"][-400:]) for each in world.logs if "exception" in each][
            :1
        ]
        return findings, history.oracle.trace()


def play_to_end(story):
    """Like `play`, for a survey: an error becomes a finding of its history."""
    try:
        return play(story)
    except Exception:  # noqa: BLE001 - it is reported
        return [Finding("exception", "", traceback.format_exc()[-600:])], ""
