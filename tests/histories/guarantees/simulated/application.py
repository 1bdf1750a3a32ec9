"""The software that a simulated replica runs, with the data that outlives it."""

import math
from dataclasses import dataclass

from tests.histories.guarantees.story import MIGRATION_S
from tests.histories.guarantees.world import Build, Interruption

BOOT_S, RECYCLED_AFTER_S = 2, 25
EXITS = {"crash": (1, 1), "times_out": (15, 1), "late": (40, 1), "quits": (20, 0)}  # seconds, and exit code
DAMAGED = math.inf  # the schema of data that is half restored
NEVER_SERVE = ("crash", "times_out", "mute")


@dataclass(eq=False)
class Process:
    application: Application
    build: Build
    started_at: float
    ready_at: float
    ends_at: float = math.inf
    code: int = 0
    paused: bool = False
    replays: bool = False
    recycles: bool = False
    lacks_dependency: bool = False  # and exits for that reason

    @property
    def alive(self):
        return self.application.now() < self.ends_at

    @property
    def responds(self):
        up = self.ready_at <= self.application.now() < self.ends_at and not self.paused
        return up and self.application.has_dependency

    def exit(self, code):
        if self.alive:
            self.ends_at, self.code = self.application.now(), code

    def recycle(self):
        if math.isinf(self.ends_at):
            self.ends_at, self.recycles = self.application.now() + RECYCLED_AFTER_S, True

    def hang(self):
        self.application.note_progress()
        self.ready_at, self.replays = math.inf, False

    def interrupt(self):
        """The plane stops it."""
        application, now = self.application, self.application.now()
        if self.alive:
            orphaned = application.needed is not None and "remove" in application.needed.faults
            failed = math.isinf(self.ready_at) or (math.isfinite(self.ends_at) and not self.recycles) or orphaned
            phase = "failed" if failed else "serving" if self.ready_at <= now else "starting"
            crashes = sum(build == self.build and now - 10 < at <= self.started_at for build, at in application.crashes)
            stop = Interruption(now, application.shape.name, phase, self.build, self.started_at, crashes)
            application.log.append(stop)
        self.exit(0)


class Application:
    def __init__(self, shape, now, needed, log, owner=None):
        self.shape, self.now, self.needed, self.log = shape, now, needed, log
        self.owner, self.jobs = owner or self, []  # of its schema; the builds that it has run as a job
        self.processes, self.schema, self.failure = [], 0, "crash"
        self.work_s = 0  # a migration or recovery, which begins again in each run until one completes it
        self.crashes = []  # the build and the end of each start that fails
        self.stray_data = ""  # the value of that event, or what has become of its folder since
        self.folder_changed_at, self.inode = 0, 1
        self.spoilt = False  # by a start during the current restore
        self.newest, self.undone = 0, set()  # the builds that have run on its data, and that a restore has taken back
        self.writes, self.acknowledged = set(), []  # the numbers in its live data; for each number, its time and build
        self.discarded = set()  # the numbers in the copies that a person has removed
        self.faults = set()  # the kinds of the events that last

    @property
    def has_dependency(self):
        return self.needed is None or any(each.responds for each in self.needed.processes)

    def tick(self):
        if "snapshot" in dict(self.owner.shape.rollout) and not self.shape.job:
            self._take_write()
        if self.shape.exits_alone and not self.has_dependency:
            for process in (each for each in self.processes if math.isfinite(each.ready_at) and each.alive):
                process.exit(1)
                process.lacks_dependency = True

    def _take_write(self):
        """A replica takes one each second in which it responds, whatever its health check has seen so far."""
        if serving := next((each for each in self.processes if each.responds), None):
            self.owner.writes.add(len(self.owner.acknowledged))
            self.owner.acknowledged.append((self.now(), serving.build))

    def note_progress(self):
        if any(
            each.started_at + self.work_s < each.ready_at <= min(self.now(), each.ends_at) for each in self.processes
        ):
            self.work_s = 0
        self.processes = [each for each in self.processes if each.alive]

    def start(self, build, *, misconfigured=False):
        self.note_progress()
        self.owner.spoilt |= self.owner.schema == DAMAGED
        if self.shape.job and self.owner is not self:
            return self._migrate(build)
        self.owner.newest = max(self.owner.newest, build.number)
        fails = misconfigured or "failing_starts" in self.faults or build.schema < self.owner.schema
        behaviour, now = self.failure if fails else "quits" if self.shape.job else build.behaviour, self.now()
        if alone := self.shape.exits_alone and not self.has_dependency:
            behaviour = "times_out"
        if behaviour not in NEVER_SERVE and self.owner is self and build.schema > self.schema:
            self.schema, self.work_s = build.schema, max(self.work_s, MIGRATION_S)
        ready_at = math.inf if behaviour in NEVER_SERVE else now + BOOT_S + self.work_s
        lives_s, code = EXITS.get(behaviour, (math.inf, 0))
        self.processes.append(Process(self, build, now, ready_at, now + lives_s, code, lacks_dependency=alone))
        self.crashes += [(build, now + lives_s)] * (behaviour == "crash")
        if "recycling" in self.faults:
            self.processes[-1].recycle()
        return self.processes[-1]

    def note_start(self, process):
        """Of a start that the plane has made, or could have prevented."""
        owner, number = self.owner, process.build.number
        unfit = "snapshot" in dict(owner.shape.rollout) and (number < owner.newest or number in owner.undone)
        if phase := "on damaged data" if owner.schema == DAMAGED else "on unfit data" * (unfit and not self.shape.job):
            self.log.append(Interruption(self.now(), self.shape.name, phase, process.build, self.now()))

    def note_servers(self):
        """Of each start, so that an overlap counts however brief it is."""
        shape, alive = self.shape, [each for each in self.processes if each.alive]
        runs_alone = shape.volume and shape.replicas == 1 and not (shape.autoscaled or "order" in dict(shape.rollout))
        if runs_alone and alive[1:]:
            self.log.append(Interruption(self.now(), shape.name, "beside another server", alive[-1].build, self.now()))

    def note_restore(self):
        """A restore writes its files with those of its application."""
        for process in (each for each in self.processes if each.alive):
            self.log.append(Interruption(self.now(), self.shape.name, "on damaged data", process.build, self.now()))

    def restored(self, newest):
        self.undone, self.newest = self.undone | set(range(newest + 1, self.newest + 1)), newest

    def _migrate(self, build):
        """Half of the crashing builds fail here already."""
        early = (build.number + self.owner.shape.replicas) % 2
        fails = (build.behaviour == "crash" and early) or build.schema < self.owner.schema
        ends_at = self.now() + (MIGRATION_S if build.schema > self.owner.schema and not fails else BOOT_S)
        self.owner.schema = self.owner.schema if fails else build.schema
        self.jobs.append(build)
        self.processes.append(Process(self, build, self.now(), self.now(), ends_at, int(fails)))
        return self.processes[-1]

    def begin(self, event):
        self.note_progress()
        if event.lasts_s:
            self.faults |= event.kinds
        for process in self.processes[: 1 if event.kind in ("crash", "hang") else None]:
            if event.kind == "hang":
                process.hang()
            elif event.kind == "replay" and process.responds:
                process.ready_at, process.replays, self.work_s = self.now() + event.value, True, event.value
            elif event.kind in ("crash", "crash_all"):
                process.exit(event.value)
            elif event.kind == "recycling":
                process.recycle()
            elif event.kind in ("failing_starts", "recovery", "crash_removed"):
                process.exit(137)
        if event.kind == "failing_starts":
            self.failure = event.value or "crash"
        if event.kind in ("stray_data", "replace_folder"):
            self.stray_data = event.value
        if event.kind == "recovery":
            self.processes, self.work_s = [], event.value


def applications(story, now, log):
    found = {}
    for shape in story.shapes:
        found[shape.name] = Application(shape, now, found.get(shape.needs), log, found.get(shape.image_of))
    return found
