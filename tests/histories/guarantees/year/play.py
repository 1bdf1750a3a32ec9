"""Plays releases on a managed stack and on its twin, and judges them by responses, rows, containers and pages."""

import json
import shlex
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, field
from math import inf

from tests.acceptance.cli.world import Workspace
from tests.histories.guarantees.soak.link import serving
from tests.histories.guarantees.soak.sites import site_for
from tests.histories.guarantees.story import COMPOSE
from tests.histories.guarantees.year.releases import GOOD, Release
from tests.histories.guarantees.year.stack import MEMBERS, RATE, Client, Stack, add_layers
from tests.live.recovery.plane import within_cpu_share
from tests.live.recovery.waiting import INTERRUPTED, check_interrupted
from tests.webhook import Webhook

SCALE = 10  # no wait that delays a recovery is shortened by more
ANSWER_S = 30 * 60 / SCALE
PLAYED_S, SAMPLE_S = 15, 5  # the part of ANSWER_S that is played, and its end, which stands for the rest
PATIENCE_S, SNAPSHOT_S = 90, 2
PAGES = ("critical", "error")
SETTINGS = {
    "FLEET_RECONCILER": "true",
    "FLEET_RECONCILER_INTERVAL": 10 / SCALE,
    "DEPLOY_WATCH_POLL": 15 / SCALE,
    "DEPLOY_WATCH_WINDOW": 8,  # it only has to outlast the delay of a crash
    "FLEET_ACTUATOR": "docker",
    "FLEET_DATA_DIR": "data",
    "FLEET_HTTP_PORT": 0,
}
BACKUP = {"service": "db", "command": ["sh", "-c", "pg_dump >/data/backup-$(date +%s).sql"]}
START_FIRST = {"jobs": "run", "order": "start-first"}  # it takes no snapshot, so web gets BACKUP


@dataclass
class Period:
    """A release or an event, until both stacks serve again."""

    kind: str
    release: str
    start: float
    end: float = inf
    answered: dict = field(default_factory=dict)  # when a person acted, by stack


class Year(ExitStack):
    def __init__(self, site, folder, rollout):
        super().__init__()
        self.site, self.folder, self.rollout = site, folder, rollout
        self.backs_up = rollout.get("order") == "start-first"
        self.periods, self.findings, self.good, self.deploys = [], [], Release(), 0

    def start(self):
        add_layers(self.site.images)
        self.managed = Stack(self.site, self.folder, "managed", 8081)
        self.twin = Stack(self.site, self.folder, "twin", 8082)
        self.stacks, self.pool = (self.managed, self.twin), self.enter_context(ThreadPoolExecutor(2))
        list(self.pool.map(lambda stack: stack.pull_and_up(self.good), self.stacks))
        self.webhook = self.enter_context(serving(Webhook()))
        self.plane = self.enter_context(closing(Workspace(self.folder)))
        self._configure()
        self._start_plane()
        for stack in self.stacks:
            stack.client = self.enter_context(closing(Client(stack.port)))
        assert until(lambda: self._both_serve() and self._updates() == {"current"}), self._state()

    def _configure(self):
        def entry(name, *needs, **fields):
            docker = {"compose": {"project": self.managed.name, "service": name}}
            return {"name": name, "docker": docker, "depends_on": needs, **fields}

        def member(name, **rollout):
            fields = {"follow": {"track": "digest", "interval_s": 1}, "watch": {"grace_s": 15 / SCALE}}
            return entry(name, "db", "cache", rollout=rollout | self.rollout, **fields)

        web = member("web", before=BACKUP) if self.backs_up else member("web")
        services = [entry("db"), entry("cache"), web, member("worker"), entry("nginx", "web")]
        # Releases are a week apart, so none spends the budget of the next.
        limits = {"rate_limit": {"max": 1000, "window_s": 3600}, "blast_radius": {"max_targets": 20, "window_s": 3600}}
        rule = {"kind": "*_service", "target": "*", "tier": "auto_notify", **limits}
        files = {
            "fleet.yml": {"services": services},
            "policy.yml": {"rules": [rule], "options": {"allow_self_approval": True}},
            "notify.yml": {"targets": {"oncall": {"url": self.webhook.url}}, "routes": [{"to": ["oncall"]}]},
        }
        for name, content in files.items():
            self.plane.write(name, json.dumps({"version": 1, **content}))
        self.plane.write(".env", "".join(f"{name}={value}\n" for name, value in SETTINGS.items()))
        self.plane.env |= {"DOCKER_HOST": self.site.rig.address, **self.site.rig.client}

    def _start_plane(self):
        self.plane.start([*within_cpu_share(self.site.folder), "fleetwarden", "up"], until="Console ")

    def _updates(self):
        return {each["state"] for each in self.plane.ask("/updates")["items"] if each["service"] in MEMBERS}

    def _state(self):
        return "".join(self.plane.run(command).out for command in ("status", "updates", "incidents"))

    def _both_serve(self):
        return all(stack.serves(self.good) for stack in self.stacks)

    def _require(self, holds, text):
        if not holds:
            self.findings.append(f"release {self.release.name} ({self.release.kind}): {text}")
            say(f"FINDING {self.findings[-1]}\n{self._state()}")
        return holds

    @contextmanager
    def _period(self, kind):
        self.periods.append(period := Period(kind, self.release.name, time.time()))
        yield period
        period.end = time.time()
        failed = (f"{stack.name} {failures(stack, period.start, period.end)}" for stack in self.stacks)
        say(f"{self.release.name} {kind}: {period.end - period.start:.0f} s; failed requests: {', '.join(failed)}")

    def play(self, release):
        self.release = release
        if release.event in ("prune", "backup", "reboot"):
            self._stage(release.event)
        with self._period(release.kind) as period:
            if release.kind in GOOD:
                self._deliver(release)
            else:
                twin = self.pool.submit(self._recover_twin, release, period)
                recovered = self._recover_managed(release, period)
                twin.result()
                if not recovered or self._is_one_way(release):
                    self._deliver(release.corrected())
        if release.event == "reboot_in_watch":
            self._stage("reboot")
        if self.good in (release, release.corrected()):
            self._require(until(lambda: self._updates() == {"current"}), "it did not become current")
            self._require(until(self._both_serve), "it did not keep serving")

    def _deliver(self, release):
        self.good, self.deploys = release, self.deploys + 1
        twin = self.pool.submit(self.twin.pull_and_up, release)
        self._offer(release)
        twin.result()
        assert until(lambda: self.twin.serves(release)), "the twin does not serve a good release"
        self._require(until(lambda: self.managed.serves(release)), f"{release.name} did not arrive")

    def _offer(self, release):
        """Returns the image's digest. By default an update that runs a job needs an approval, which it gets at once."""

        def approvals():
            pending = self.plane.ask("/approvals?state=pending")["items"]
            return [each["id"] for each in pending if each["kind"] == "deploy_service"]

        digest = self.managed.publish(release)
        if self.rollout.get("jobs") != "run":
            waiting = until(approvals)
            self._require(len(waiting) == 1, f"its update has requested {len(waiting)} approvals")
            for approval in waiting:
                ran = self.plane.run("approvals", "grant", approval)
                self._require(ran.code == 0, f"its approval fails: {ran.out}{ran.err}")
        return digest

    def _recover_twin(self, release, period):
        """Its person is called by the first failed request."""
        with suppress(AssertionError):  # `up` fails with its job
            self.twin.pull_and_up(release)
        assert until(lambda: not any(order.release for order in self.twin.client.orders[-RATE:])), "the twin serves"
        INTERRUPTED.wait(PLAYED_S)
        period.answered[self.twin.name] = time.time()
        if not self._is_one_way(release):
            self.twin.pull_and_up(self.good)
            assert until(lambda: self.twin.serves(self.good)), "the twin does not serve the last good release"

    def _recover_managed(self, release, period):
        """Whether the last good release serves again. After an incompatible migration, that takes a snapshot."""
        digest, self.deploys = self._offer(release), self.deploys + 1

        def recovered():
            judged = digest in str(self.plane.ask("/quarantines")) and "updating" not in self._updates()
            return judged and self.managed.serves(self.good)

        def pages():
            """Those that name this release, or follow its first failed request."""
            failed = [each.sent_at for each in self.managed.client.between(period.start, inf) if not each.release]
            since, short = min(failed, default=inf), digest.removeprefix("sha256:")[:12]
            messages = (each for at, each in self.webhook.received.copy() if at > since or short in each["text"])
            incidents = (each for each in messages if each["kind"] == "incident")  # others may be of the last release
            return {each["key"] for each in incidents if each["severity"] in PAGES and not each["resolved"]}

        if until(lambda: recovered() or pages()) and until(recovered, PLAYED_S):
            return True
        period.answered[self.managed.name], keys = time.time(), pages()
        incidents = self.plane.ask("/incidents?state=open")["items"]
        paged = (each for each in incidents if each["key"] in keys)
        steps = {step["command"] for incident in paged for step in incident["next_steps"][:1]}
        for step in sorted(steps):
            say(f"a person runs `{step}`")
            ran = self.plane.run(*shlex.split(step.replace("…", "paged"))[1:])
            self._require(ran.code == 0, f"`{step}` fails: {ran.out}{ran.err}")
        if not self._require(steps, "it does not serve, and no page offers a step") or self._is_one_way(release):
            return False
        self._require(len(steps) == 1, f"its pages offer different steps: {sorted(steps)}")
        return self._require(until(recovered), f"{sorted(steps)} did not help")

    def _is_one_way(self, release):
        return release.column != self.good.column

    def _stage(self, event):
        rig, databases = self.site.rig, [f"{stack.name}-db-1" for stack in self.stacks]
        with self._period(event):
            if event == "prune":
                rig.docker("system", "prune", "--all", "--force")
            elif event == "backup":  # as for a snapshot of the volume
                rig.docker("pause", *databases)
                time.sleep(SNAPSHOT_S)
                rig.flush_execs()
                rig.docker("unpause", *databases)
            else:
                self.plane.planes[-1].ends(signal.SIGTERM)
                rig.script("stop-engine")
                rig.script("start-engine")
                self._start_plane()
            self._require(until(self._both_serve), f"it does not serve after a {event}")
            # A container that was paused is unhealthy until its next probe, and `compose up` then fails.
            self._require(until(lambda: "unhealthy" not in rig.docker("ps")), f"it is unhealthy after a {event}")

    def audit(self):
        """Stop the clients, and compare their orders with the databases."""
        for stack in self.stacks:
            stack.client.close()
        self.shipped, self.copied = {}, {self.twin.name: set(), self.managed.name: self._orders_set_aside()}
        for stack in self.stacks:
            queue = ("exec", f"{stack.name}-cache-1", "sh", "-c", "printf 'llen orders\\r\\n' | nc 127.0.0.1 6379")
            assert until(lambda queue=queue: self.site.rig.docker(*queue) == ":0"), "jobs are left in the queue"
            self.shipped[stack.name] = stack.shipped()
            lost = self.lost(stack)
            say(f"{stack.name} has {len(self.shipped[stack.name])} orders, and has lost {len(lost)}")
            self._require(not lost, f"{stack.name} has lost {len(lost)} acknowledged orders")
        if self.backs_up:
            backups = self.managed.in_database("sh", "-c", "grep -l 'dump complete' /data/backup-*; true").split()
            self._require(len(backups) >= self.deploys, f"{self.deploys} deploys have left {len(backups)} backups")
        else:
            said = " ".join(each["text"] for _, each in self.webhook.received)
            self._require("outside the snapshot" not in said, "a message says that some of its data has no copy")
        logs = [(self.plane.data / "plane.log").read_text(), *(each.text for each in self.plane.planes)]
        self._require(not any("Traceback" in log for log in logs), "the plane's log has a traceback")

    def _orders_set_aside(self):
        copies = (each for name in MEMBERS for each in self.plane.json("snapshots", "list", name)["items"])
        return {key for each in copies if each["replaced"] for key in self.managed.orders_in(each["volume"])}

    def missing(self, stack):
        """The acknowledged orders that the live database lacks."""
        return {order.key for order in stack.client.orders if order.release} - set(self.shipped[stack.name])

    def lost(self, stack):
        """Only a restore that a person has approved may move an order, and only one that the failed release took."""
        approved = [each for each in self.periods if stack.name in each.answered]
        movable = {
            order.key
            for period in approved
            for order in stack.client.between(period.start, period.end)
            if order.release == period.release
        }
        return self.missing(stack) - (self.copied[stack.name] & movable)

    def save_messages(self):
        lines = (f"{clock(at)} [{each['severity']}] {each['text']}\n" for at, each in self.webhook.received)
        (self.folder / "messages.txt").write_text("".join(lines))


def clock(at):
    return time.strftime("%T", time.localtime(at))


def say(text):
    print(clock(time.time()), text, flush=True)


def until(condition, seconds=PATIENCE_S):
    """Its first true value, or its last one."""
    deadline = time.monotonic() + seconds
    while not (value := condition()) and time.monotonic() < deadline:
        check_interrupted()
        time.sleep(0.5)
    return value


def failures(stack, start, end):
    return sum(not order.release for order in stack.client.between(start, end))


def play(releases, folder, rollout):
    """`rollout` has the settings of web and worker."""
    with site_for(COMPOSE) as site, Year(site, folder, rollout) as year:
        year.start()
        try:
            for release in releases:
                year.play(release)
                year.save_messages()
        except (AssertionError, InterruptedError) as error:
            year.findings.append(f"the year ended at release {year.release.name}: {error}")
        year.audit()
        return year
