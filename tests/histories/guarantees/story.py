"""The generator: a seed becomes a small fleet, its policy, and timed events. It knows no world and no outcome."""

import math
from dataclasses import dataclass, fields, replace
from functools import partial
from random import Random

PROCESS, COMPOSE, SWARM, KUBERNETES = "process", "compose", "swarm", "kubernetes"
FOREVER = math.inf
MIGRATION_S = 100
WINDOW_S = 3 * 3600
BUILT_IN_INTERVAL_S = 120
BYSTANDER = "bystander"  # no event touches it
BUILDS = {
    "good": "serves",
    "crash": "exits with 1 at once",
    "late": "serves, and exits with 1 after 40 s",
    "quits": "serves, and exits with 0 after 20 s",
    "mute": "runs and never serves",
    "migrates": "raises the schema at once, and serves after 100 s; older builds exit with 1 on that schema",
}
RARE_BUILDS = {
    "breaks": "crashes, and its job raises the schema",
    "moves": "serves, and its image has another volume",
    "errors": "passes its health check, and answers every request with 500",
}
DATABASES = {  # variables, and whether they name a server
    "DATABASE_URL=/data/app.db": False,
    "DATABASE_URL=postgres://elsewhere/app": True,
    "DATABASE_URL_FILE=/run/secrets/database": True,
    "DB_HOST=/run/postgresql": True,
}


def _brief(record):
    given = (field.name for field in fields(record) if getattr(record, field.name) != field.default)
    return f"{type(record).__name__}({', '.join(f'{name}={getattr(record, name)!r}' for name in given)})"


@dataclass(frozen=True, repr=False)
class Shape:
    """A service. The platform's health check runs every 10 s and fails at the third time."""

    name: str
    replicas: int = 1
    volume: bool = False
    needs: str = ""  # it serves only while that service does
    exits_alone: bool = False  # without that service it exits with 1, and a start does so after 15 s
    declares_need: bool = True  # else only its variables name that service
    database: str = ""  # one of `DATABASES`
    probed_by: str = "platform"  # or "plane", or "" without a health check
    listens: bool = False  # on a port that the plane's port probe finds
    start_period_s: int = 30
    restart_policy: bool | str = True  # or "always"
    released_by: str = "file"  # or "hand" (by command or by the platform's tool), or "follow"
    pause_s: int = 0  # of a release, after its first replica
    autoscaled: bool = False  # one replica for ten jobs, up to six
    job: bool = False  # declared so; it exits with 0 after 20 s
    auto_remove: bool = False  # the engine removes it when it ends
    selected: bool = False  # a plain container that a selector finds; it has no entry in fleet.yml
    reached_by: str = ""  # with a second network, what only its first has: its "port" or its "alias"
    bind: bool | str = False  # its volume is a folder of the host; "ro", or a "mount" that the engine does not create
    content: str = "database"  # of that folder; or "uploads", "state", "settings", a "site", or "jobs" that come and go
    visible: bool = True  # the plane has that folder at the same path
    stable_inodes: bool = True  # unlike on FUSE
    guarded: bool = True  # by `guard_folders`
    mounts: tuple[str, ...] = ()  # further ones, as SOURCE:TARGET
    distroless: bool = False  # its image has no tools
    saves_s: int = 0  # it needs so long to save its data when it is stopped, and declares no stop timeout
    sidecar: bool = False  # it shares the network namespace of the service that it needs
    rollout: tuple[tuple[str, object], ...] = ()  # further keys of its block
    declares_paths: bool = False  # of its snapshot, even where the default would take the same one
    image_of: str = ""  # it runs the image of that service, on its data; as a job it migrates, and that one awaits it
    own_image: bool = False  # such a job has another image, which is released in one set with that service's
    own_tag: str = ""  # that image has this tag, in the service's repository
    is_companion: bool = False  # a server with one database, which is stopped and copied with the services that need it

    __repr__ = _brief


@dataclass(frozen=True, repr=False)
class Event:
    """One of `KINDS`. It is undone after `lasts_s`, unless that is 0 or FOREVER."""

    at: int
    kind: str
    service: str = ""
    lasts_s: float = 0
    value: int | str | tuple[int, int] = 0

    __repr__ = _brief

    @property
    def kinds(self):
        """Its own, and the one of which that is a special case."""
        return {self.kind, KINDS[self.kind].like or self.kind}


@dataclass(frozen=True, repr=False)
class Story:
    platform: str
    shapes: tuple[Shape, ...]
    events: tuple[Event, ...]
    restarts_per_hour: int = 20
    needs_approval: tuple[str, ...] = ()  # of restart, deploy and rollback
    observation_s: int = 10  # the reconciler's interval
    clock_errors: tuple[tuple[int, int], ...] = ()  # from this second on, the host's clock is ahead by so many
    window_at: int | None = None  # the daily window for deploys opens so many seconds after the world's beginning
    monitoring: str = ""  # "alerts" fire while requests get errors; with "playbook", one rolls the release back
    loses_state_at: tuple[int, ...] = ()  # at these edges of writes, the plane is killed and loses its Docker state

    __repr__ = _brief

    def shape(self, name):
        return next(shape for shape in self.shapes if shape.name == name)

    def dependencies(self, name):
        """Also the indirect ones."""
        needs = self.shape(name).needs
        return [needs, *self.dependencies(needs)] if needs else []

    @property
    def companions(self):
        return [each.name for each in self.shapes if each.is_companion]

    def may_hold_data(self, shape):
        return any(self.shape(name).volume for name in (shape.name, *self.dependencies(shape.name)))

    def has_data_elsewhere(self, name):
        """Beside the volume of its application."""
        needed = set(self.dependencies(name)) - {*self.application(name), *self.companions}
        return DATABASES.get(self.shape(name).database, False) or any(self.shape(each).volume for each in needed)

    def application(self, name):
        """The services that share its image, itself among them."""
        owner = self.shape(name).image_of or name
        return [each.name for each in self.shapes if owner in (each.name, each.image_of) and not each.job]

    def events_of(self, name):
        """Those of its application, of its dependencies and of the whole fleet."""
        names = (name, *self.application(name), *self.dependencies(name), "")
        return [event for event in self.events if event.service in names]


@dataclass(frozen=True)
class Kind:
    meaning: str
    weight: float
    lasts_s: tuple[float, ...] = (0,)
    values: tuple[int | str, ...] = (0,)
    platforms: tuple[str, ...] = (PROCESS, COMPOSE, SWARM, KUBERNETES)
    fleet_wide: bool = False
    like: str = ""  # the kind of which it is a special case


RUNNER = Shape("runner", probed_by="", restart_policy=False, released_by="hand", auto_remove=True)
_ENGINES = (COMPOSE, SWARM, KUBERNETES)
_RELEASES = ("good", "migrates", *BUILDS)
COMMON = {
    "crash": Kind("one replica exits with this code", 2, values=(0, 1, 137)),
    "crash_all": Kind("every replica exits with this code", 3, values=(0, 1, 137)),
    "hang": Kind("one replica stops responding until it is restarted", 2),
    "failing_starts": Kind(
        "every replica crashes, and each start exits with 1, also late", 4, (5, 60, 60, 400, FOREVER)
    ),
    "recovery": Kind("every replica crashes, and needs so many seconds in one run to serve", 3, values=(45, 120, 400)),
    "replay": Kind("a recovery within the same run, which its log shows", 0, platforms=(COMPOSE,)),
    "no_capacity": Kind("its replicas are evicted, and none can be placed", 3, (150, FOREVER), platforms=_ENGINES[1:]),
    "lost_route": Kind("the plane's probes do not reach it", 6, (40, 200, FOREVER), platforms=(COMPOSE,)),
    "pause": Kind("a person pauses it", 2, (8, 200, FOREVER), platforms=(COMPOSE,)),
    "stop": Kind("a person stops it with the platform's tool", 1, (30, 200, FOREVER), platforms=_ENGINES),
    "remove": Kind("a person deletes it", 0.5, (FOREVER,), platforms=_ENGINES),
    "load": Kind("its queue has so many jobs", 8, values=(40, 60)),
    "release": Kind("a new build is declared, deployed by command, or pushed to its tag", 8, values=_RELEASES),
    "outside_release": Kind(
        "the platform's tool releases a new build, or the last `again`", 6, values=_RELEASES, platforms=_ENGINES
    ),
    "edit": Kind("the platform's tool sets a variable that crashes it", 2, (100, FOREVER), platforms=_ENGINES),
    "revert": Kind("the build before the last release is declared again; with `again`, the last one", 1),
    "rollout": Kind("a person gives this rollout command", 2, values=("pause", "pause", "promote", "abort")),
    "vote": Kind("a person answers its pending approvals", 1.5, values=("grant", "grant", "reject")),
    "freeze": Kind("a person freezes the fleet", 0.7, (60, 400, FOREVER), fleet_wide=True),
    "prune": Kind("unused images are removed", 0.5, platforms=(COMPOSE,), fleet_wide=True),
    "plane_outage": Kind("the plane is stopped", 1, (5, 100), fleet_wide=True),
    "store_outage": Kind("the store accepts no write", 0.7, (10, 120), fleet_wide=True),
    "engine_outage": Kind(
        "the platform's API is unreachable; with `restart`, its containers end too",
        0.7,
        (20, 150),
        platforms=_ENGINES,
        fleet_wide=True,
    ),
    "registry_outage": Kind("no image can be pulled", 0.7, (200, FOREVER), platforms=_ENGINES, fleet_wide=True),
}
_compose = partial(Kind, platforms=(COMPOSE,))
# These have random draws of their own, so another one leaves the common events of every seed as they are.
RARE = {
    "invalid_entry": Kind("its entry in fleet.yml has a mistyped key", 1, (40, 200, FOREVER)),
    "damaged_store": Kind("a table of the store cannot be read", 0.5, (10, 150), fleet_wide=True, like="store_outage"),
    "power_cut": _compose(
        "the host reboots after the plane's next stop, or after 70 s; the plane returns late",
        4,
        (200,),
        fleet_wide=True,
        like="plane_outage",
    ),
    "failed_start": _compose("a person restarts it, and the engine cannot start it", 2, (60, 400, FOREVER)),
    "slow_stop": _compose("a person stops it, and it takes 80 s to exit", 2, (200, FOREVER), like="stop"),
    "stop_one": _compose("a person stops its last replica", 4, (200, FOREVER)),
    "lost_address": _compose("its containers have no IP address", 3, (200, FOREVER), like="lost_route"),
    "recycling": _compose("it exits with 0 every 25 s by design", 4, (400, FOREVER)),
    "crash_removed": _compose("the container that runs with --rm crashes", 1, (FOREVER,)),
}
OF_RELEASES = {
    "clear": Kind("a person clears its quarantine", 0),
    "rollback": Kind("a person rolls it back, and names no version", 0),
    "restore": Kind("a person grants the pending rollbacks of its application, and nothing else", 0, like="vote"),
    "dangling_prune": _compose("unused images without a tag are removed", 0, like="prune"),
    "job_prune": _compose("the exited container of its job is removed", 0, like="prune"),
    "job_recreate": _compose("Compose replaces the container of its job, without starting it", 0, like="prune"),
    "recreate": _compose("Compose removes its containers, and then creates equal ones", 0),
    "job_create": _compose("Compose pulls and creates its job, without starting it", 0, like="prune"),
    "volume_prune": _compose("a person removes the unused volumes, and with them its snapshots", 0, like="prune"),
    "rejected_write": _compose(
        "the value is (n, seconds): the engine rejects the plane's nth write, and its repeats for so long",
        0,
        fleet_wide=True,
        like="prune",
    ),
}
OF_HOSTS = {
    "disconnect": _compose("its containers lose their first network, and their own checks still pass", 0),
    "drop_alias": _compose("its containers are reconnected without their aliases", 0, like="disconnect"),
    "extra_network": _compose("a person connects its containers to another network, under its name", 0),
    "rename_network": _compose("its containers move to another network, with their aliases", 0),
    "stray_data": _compose(
        "it writes this file outside its volume; with `moved`, a person moves its folder on the host",
        0,
        values=("moved", "/srv/dump.rdb", "/srv/appendonlydir/appendonly.aof.1.incr.aof", "/srv/app.db"),
    ),
    "copy_out": _compose("a person copies a file out of it, for which the engine creates a missing folder", 0),
    "refill": _compose("a one-off container creates its missing folder, and files of the same names in it", 0),
    "replace_folder": _compose(
        "a person puts a folder in its place",
        0,
        values=("published", "seeded", "copied", "deleted", "migrated", "as before", "in a stop", "of a file"),
    ),
    "drain": _compose("it deletes the last file in its folder, as in a spool", 0),
    "namesake": _compose("a person runs another container under its name, without its label", 0, like="remove"),
}
KINDS = COMMON | RARE | OF_RELEASES | OF_HOSTS
UPDATES = (  # what the service has, the build, and whether a person takes it back
    ("snapshot queue", "crash"),
    ("snapshot job queue", "crash"),
    ("snapshot job queue", "good"),
    ("snapshot job", "breaks"),
    ("snapshot job queue", "late"),
    ("snapshot replicas", "late"),
    ("job queue", "migrates"),
    ("job", "crash"),
    ("job", "good", "rollback"),
    ("", "good"),
    ("", "crash"),
    ("replicas", "late"),
    ("start-first", "good"),
    ("start-first replicas", "crash"),
    ("snapshot always", "late"),  # the engine restarts during its rollback
)
REJECTED_FOR_S = (0, 20, 300)
RARE_SHARE = 0.12  # of the common events, which a rare one follows


def generate(seed, platform=None, *, span_s=600, kinds=KINDS):
    """Events begin within `span_s`. A world that cannot stage all `kinds` names those that it can."""
    story = _without_snapshots(seed, platform, span_s, kinds)
    if story.platform != COMPOSE or kinds is not KINDS:
        return story
    random = Random(f"snapshots {seed}")
    return replace(story, shapes=tuple(_perhaps_with_snapshot(each, random) for each in story.shapes))


def _perhaps_with_snapshot(shape, random):
    stops_first = not (shape.pause_s or "order" in dict(shape.rollout) or shape.auto_remove or shape.selected)
    if shape.volume and shape.bind != "ro" and stops_first and random.random() < 0.8:
        return replace(shape, rollout=(*shape.rollout, ("snapshot", ("/data",))))
    return shape


def _without_snapshots(seed, platform, span_s=600, kinds=KINDS):
    random = Random(seed)
    platform = platform or random.choice((PROCESS, COMPOSE, COMPOSE, SWARM))
    story = Story(
        platform,
        _with_order(_shapes(random, platform), platform, Random(f"order {seed}")),
        events=(),
        restarts_per_hour=random.choice((3, 20)),
        needs_approval=tuple(kind for kind in ("restart", "deploy", "rollback") if random.random() < 0.15),
    )
    targets = [shape for shape in story.shapes if shape.name != BYSTANDER and not shape.job]
    at, shape = 0, random.choice(targets)
    if RARE.keys() <= set(kinds) and Random(f"pooler {seed}").random() < 0.15:
        story = _with_pooler(story)
    for _ in range(random.randint(1, max(1, span_s // 100))):
        if (at := at + random.choice((3, 17, 34, 71, 143, 347))) > span_s:
            break
        shape = shape if random.random() < 0.65 else random.choice(targets)  # faults that overlap matter most
        possible = [kind for kind in kinds if kind in COMMON and _is_possible(story, shape, kind, at)]
        [name] = random.choices(possible, [KINDS[kind].weight for kind in possible])
        kind = KINDS[name]
        value = random.choice([each for each in kind.values if _is_possible(story, shape, each, at)])
        if name == "failing_starts" and Random(f"timeout {seed} {at}").random() < 0.25:
            value = "times_out"  # after 15 s, which resets Docker's backoff
        if name == "recovery" and platform == COMPOSE and "replay" in kinds and Random(f"{seed} {at}").random() < 0.4:
            name = "replay"
        event = Event(at, name, "" if kind.fleet_wide else shape.name, random.choice(kind.lasts_s), value)
        story = replace(story, events=(*story.events, event))
        if (rare := Random(f"rare {seed} {at}")).random() < RARE_SHARE:
            story = _with_rare_event(story, shape, at, [kind for kind in kinds if kind in RARE], rare)
    return story


def generate_rare_passes(seed):
    """The story of `generate` under the reconciler's built-in interval, which `init` shortens."""
    return replace(generate(seed), observation_s=BUILT_IN_INTERVAL_S)


def generate_clock_steps(seed):
    """A story of `generate` or `generate_releases` in which the host's clock steps, and may be corrected.

    Half of them have a window for deploys, which is open only by the clock's last setting.
    """
    random = Random(f"clock {seed}")
    story = (generate_releases if seed % 3 == 0 else generate)(seed)
    at = 60 + max(0, random.choice(story.events).at + random.choice((-20, 2, 9, 25, 80)))
    errors = [(at, 3600 * random.choice((-8766, -29, -5, 5, 29, 8766)))]
    if random.random() < 0.5:
        errors.append((at + random.choice((130, 300)), random.choice((0, 0, 12 * 3600))))
    window_at = errors[-1][1] - 600 if random.random() < 0.5 else None
    return replace(story, clock_errors=tuple(errors), window_at=window_at)


def generate_releases(seed):
    """Several releases of one service, some far enough apart for a verdict, and what happens in their watches."""
    random = Random(f"releases {seed}")
    platform = random.choice((PROCESS, COMPOSE, COMPOSE, SWARM))
    shape = next(each for each in _shapes(random, platform) if each.name == "web")
    approvals = ("rollback",) * (random.random() < 0.5)
    story = Story(platform, (replace(shape, needs=""),), events=(), needs_approval=approvals)
    at, events = 3, []
    for builds in [("good", "good", "good", "late")] * random.randint(1, 2) + [("crash", "late", "good")]:
        outside = shape.released_by == "hand" and random.random() < 0.6
        events.append(Event(at, "outside_release" if outside else "release", "web", 0, random.choice(builds)))
        for after_s, share, *what in (
            (90, 0.5, "crash", 0, 1),
            (130, 0.4, "vote", 0, random.choice(("reject", "reject", "grant"))),
            (140, 0.3, "clear"),
            (150, 0.15, "plane_outage", 100),
            (280, 0.15, "pause", 200),
            (490, 0.15, "rollback"),
        ):
            if random.random() < share and platform in KINDS[what[0]].platforms:
                events.append(Event(at + after_s, what[0], "" if KINDS[what[0]].fleet_wide else "web", *what[1:]))
        at += random.choice((71, 200, 1100, 1100))
        events = [each for each in events if each.at + each.lasts_s < at]
    return replace(story, events=tuple(events))


def generate_symptoms(seed):
    """Releases that run without serving, which only an alert or the port probe shows, and a tool that repeats them."""
    random = Random(f"symptoms {seed}")
    is_probed = random.random() < 0.3
    platform = COMPOSE if is_probed else random.choice((PROCESS, COMPOSE, COMPOSE, SWARM))
    released_by = "file" if platform == PROCESS else random.choice(("file", "hand", "hand", "follow"))
    shape = Shape("web", replicas=random.choice((1, 1, 2)), released_by=released_by)
    if is_probed:
        shape = replace(shape, probed_by="", listens=True)
    if released_by == "hand" and random.random() < 0.7:
        shape = replace(shape, rollout=(("roll_back_external", True),))
    kind = "outside_release" if released_by == "hand" and not is_probed and random.random() < 0.8 else "release"
    at, events = 3, []
    builds = [*["good"] * random.randint(0, 1), random.choice(("errors", "errors", "mute" if is_probed else "errors"))]
    for build in builds + random.choices(("errors", "crash", "crash", "good"), k=random.randint(0, 2)):
        events.append(Event(at, kind, "web", 0, build))
        gap_s = random.choice((20, 200, 500, 900))
        if build == "errors" and kind == "outside_release" and random.random() < 0.6:
            events += [Event(at + after_s, kind, "web", 0, "again") for after_s in (120, 150) if after_s < gap_s]
        if gap_s > 400 and random.random() < 0.4:
            events.append(Event(at + 400, "vote", "web", 0, "grant"))
        if gap_s > 400 and random.random() < 0.15:
            events.append(Event(at + 250, "plane_outage", "", 100))
        at += gap_s
    return Story(
        platform,
        (shape,),
        tuple(sorted(events, key=lambda event: event.at)),
        needs_approval=("rollback",) * (random.random() < 0.2),
        monitoring=random.choice(("", "", "playbook") if is_probed else ("alerts", "playbook", "playbook")),
    )


def generate_application(seed):
    """The story of an application. A third lose the plane's Docker state, and a quarter have their own database."""
    random = Random(f"companions {seed}")
    story = _with_own_database(random) if random.random() < 0.25 else _application(seed)
    if seed % 3:
        return story
    return replace(story, loses_state_at=tuple(sorted(random.sample(range(1, 120), 2))))


def _with_own_database(random):
    """The database has an update of its own beside that of its application, which may not declare that it needs it."""
    story = _application(random.randrange(10**9))
    while not _may_own_database(story):
        story = _application(random.randrange(10**9))
    has_faults = any(each.service == "db" for each in story.events)  # which nothing could trace to an undeclared need
    is_declared = random.random() < 0.3 or has_faults
    shapes = (replace(each, declares_need=is_declared) if each.needs == "db" else each for each in story.shapes)
    story = replace(story, shapes=tuple(replace(each, is_companion=each.name == "db") for each in shapes))
    released_at = next((each.at for each in story.events if (each.kind, each.service) == ("release", "web")), 3)
    update = Event(released_at + random.choice((0, 0, 30, 60)), "release", "db", 0, "good")
    is_present = all(each.kinds.isdisjoint({"pause", "stop", "remove"}) for each in story.events_of("db"))
    events = (*story.events, update) if is_present else story.events
    return replace(story, events=tuple(sorted(events, key=lambda event: event.at)))


def _may_own_database(story):
    web = story.shape("web")
    return story.platform == COMPOSE and (web.needs, web.replicas) == ("db", 1) and "snapshot" in dict(web.rollout)


def _application(seed):
    """A web service and its queue that follow one image, perhaps with a migration job, in the events of `generate`."""
    random = Random(f"application {seed}")
    story = _without_snapshots(seed, random.choice((COMPOSE, COMPOSE, COMPOSE, SWARM)))
    job = story.platform == COMPOSE and random.random() < 0.4
    rollout = (("jobs", "run"),) * (job and random.random() < 0.8)
    web = replace(story.shape("web"), released_by="follow", rollout=story.shape("web").rollout + rollout)
    if story.platform == COMPOSE and Random(f"snapshot {seed}").random() < 0.4:
        web = replace(web, volume=True, pause_s=0, rollout=(*rollout, ("snapshot", ("/data",))))
    queue = Shape(
        "queue",
        volume=web.volume,
        needs=random.choice((web.needs, web.needs, "web")),
        released_by="follow",
        image_of="web",
    )
    queue = replace(queue, probed_by=random.choice(("", "platform")), rollout=rollout)
    migrate = replace(queue, name="migrate", needs=web.needs, probed_by="", restart_policy=False, job=True, rollout=())
    migrate = replace(migrate, volume=web.volume and Random(f"job's data {seed}").random() < 0.8)
    shapes = [
        each for shape in story.shapes for each in ((web, queue, *[migrate] * job) if shape.name == "web" else (shape,))
    ]
    story = replace(story, shapes=tuple(shapes))
    builds = [each for each in ("good", *_RELEASES) if _is_possible(story, web, each, 0)]
    events = [Event(random.choice((3, 90, 400)), "release", "web", 0, random.choice(builds)) for _ in range(2)]
    events = events[: 1 + (events[0].at != events[1].at and random.random() < 0.6)]
    for event in story.events:
        moved = event.kind in ("crash", "crash_all", "failing_starts") and random.random() < 0.4
        if event.service != "web" or event.kind not in ("release", "outside_release", "edit", "revert"):
            events.append(replace(event, service="queue") if moved and event.service == "web" else event)
    if (outage := Random(f"outage {seed}")).random() < 0.5 * web.volume and not any(
        each.kinds & {"plane_outage", "store_outage"} for each in events
    ):
        kind = outage.choice(("plane_outage", "power_cut"))
        events.append(Event(events[0].at + outage.randrange(10, 100), kind, "", KINDS[kind].lasts_s[-1]))
    absent = [each for each in events if each.service == "web" and each.kinds & {"pause", "stop", "remove"}]
    present = (
        each
        for each in events
        if not any(0 <= each.at - gap.at <= gap.lasts_s for gap in absent) or each.kind != "release"
    )
    return replace(story, events=tuple(sorted(present, key=lambda event: event.at)))


def generate_fixes(seed):
    """An application with a snapshot, whose bad release is followed by fixes that may fail too."""
    random, story = Random(f"fixes {seed}"), None
    while story is None or "snapshot" not in dict(story.shape("web").rollout):
        story = _application(random.randrange(10**9))
    bad = ("late", "late", "crash", *["mute"] * bool(story.shape("web").probed_by))
    builds = [random.choice(bad), *random.choices(("late", "crash", "crash", "good"), k=random.randint(1, 3))]
    events = [Event(3 + 500 * number, "release", "web", 0, build) for number, build in enumerate(builds)]
    kind, value = random.choice((("vote", "grant"), ("rollout", "abort"), ("rollback", ""), ("", ""), ("", "")))
    at, member = 400 + 500 * random.randrange(len(builds)), Random(f"member {seed}").choice(("web", "queue"))
    events += [Event(at, kind, member if kind == "rollback" else "web", 0, value)] * bool(kind)
    events += [Event(at + 40, "vote", name, 0, "grant") for name in ("queue", "web") if kind == "rollback"]
    if (prune := Random(f"prune {seed}")).random() < 0.3:
        events.append(Event(prune.choice((60, 350)) + 500 * prune.randrange(len(builds)), "volume_prune", "web"))
    shapes = tuple(each for each in story.shapes if each.name != "worker")
    return Story(COMPOSE, shapes, tuple(sorted(events, key=lambda event: event.at)))


def generate_decisions(seed):
    """A bad release of an application with a job or a snapshot, a fix that may need a person, and what they decide."""
    random, story = Random(f"decisions {seed}"), None
    while story is None or not dict(story.shape("web").rollout).keys() & {"jobs", "snapshot"}:
        story = _application(random.randrange(10**9))
    shapes = [each for each in story.shapes if each.name != "worker"]
    if random.random() < 0.5:
        database = random.choice(list(DATABASES))
        own = (each for each in shapes if "web" in (each.name, each.image_of))
        shapes = [replace(each, database=database, needs="web" * (each.needs == "web")) for each in own]
    has_job = any(each.job and each.image_of for each in shapes)
    events = [Event(3, "release", "web", 0, random.choice(("late", "late", "crash", *["breaks"] * 2 * has_job)))]
    if (one := Random(f"one member {seed}")).random() < 0.3:  # the other has no fault of its own
        fails = Event(150, "failing_starts", one.choice(("web", "web", "queue")), one.choice((400, 480)))
        events = [replace(events[0], value="good"), fails]
    if random.random() < 0.4:
        events.append(Event(300, "crash_all", random.choice(("web", "queue")), 0, 1))
    fix = random.choice(("", "good", *["moves"] * 3 * story.shape("web").volume))
    if events[0].value == "breaks" and one.random() < 0.5:  # the old code fails only at its next start
        fix, events[1:] = "good", [Event(300, "crash_all", "web", 0, 1)]
    if fix:
        events.append(Event(400, "release", "web", 0, fix))
    member, at = random.choice(("web", "queue")), random.choice((420, 600, 600))
    choices = ((), ("restore",), ("restore",), ("rollback", "restore"), ("rollback", "restore"), ("vote",))
    for number, kind in enumerate(random.choice(choices)):
        events.append(Event(at + 40 * number, kind, member, 0, random.choice(("grant", "reject")) * (kind == "vote")))
    if fix == "moves" and (command := random.choice(("", "", "promote", "promote", "abort"))):
        members = random.sample(("web", "queue"), 2 if command == "promote" else 1)
        events += [Event(700 + 20 * number, "rollout", name, 0, command) for number, name in enumerate(members)]
    lone = events[0].value == "breaks" and one.random() < 0.4 and not story.shape("web").volume
    if lone:  # no member or replica reveals the failure
        first = {"replicas": 2, "rollout": (("jobs", "run"), ("order", "start-first"))}
        shapes = [replace(each, **first) if each.name == "web" else each for each in shapes if each.name != "queue"]
        events = [replace(each, at=each.at * 2 // 3) for each in events if each.service != "queue"]
    return Story(COMPOSE, tuple(shapes), tuple(events))


def generate_interruptions(seed):
    """One release of an application with a job or a snapshot, which something interrupts on its way."""
    random, story = Random(f"interruptions {seed}"), None
    while story is None or not dict(story.shape("web").rollout).keys() & {"jobs", "snapshot"}:
        story = _application(random.randrange(10**9))
    builds = [
        each
        for each in ("good", "migrates", "migrates", "crash", "late")
        if _is_possible(story, story.shape("web"), each, 0)
    ]
    shapes = tuple(each for each in story.shapes if each.name != "worker")
    story = Story(COMPOSE, shapes, (Event(3, "release", "web", 0, random.choice(builds)),))
    kinds = ("rollout", "rollout", "rollback", "stop", "crash_all", "freeze", "prune", "engine_outage", "store_outage")
    for at in sorted(random.sample(range(16, 130), random.choice((1, 1, 2)))):
        shape, name = story.shape(random.choice(("web", "queue"))), random.choice(kinds)
        if _is_possible(story, shape, name, at):
            kind = KINDS[name]
            event = Event(at, name, "" if kind.fleet_wide else shape.name, kind.lasts_s[0], random.choice(kind.values))
            story = replace(story, events=(*story.events, event))
    return story


def generate_outages(seed):
    """A release of a service that exits without its database, which has outages before the verdict."""
    random = Random(f"outages {seed}")
    web = Shape(
        "web",
        replicas=random.choice((1, 1, 2)),
        needs="db",
        exits_alone=True,
        probed_by=random.choice(("", "platform")),
        start_period_s=150,
        released_by=random.choice(("file", "hand", "follow")),
    )
    database = Shape("db", volume=True, probed_by=random.choice(("", "platform", "platform")))
    release = Event(3, "release", "web", 0, random.choice(("good", "good", "migrates", "migrates", "late")))
    interval_s = random.choice((10, BUILT_IN_INTERVAL_S))
    story = Story(COMPOSE, (database, web, Shape(BYSTANDER)), (release,), observation_s=interval_s)
    at, hidden = random.choice((0, 60, 130)), Random(f"hidden {seed}")
    if hidden.random() < 0.3:
        story = replace(story, shapes=(database, replace(web, declares_need=False), Shape(BYSTANDER)))
    for _ in range(random.randint(1, 3)):
        at += random.choice((17, 34, 71, 143))
        name = random.choice(("crash_all", "recovery", "stop", "failing_starts", "power_cut", "plane_outage"))
        name = "replay" if name == "recovery" and hidden.random() < 0.4 else name
        kind = KINDS[name]
        lasts_s = random.choice([each for each in kind.lasts_s if each < FOREVER])
        if _is_possible(story, database, name, at):
            event = Event(at, name, "" if kind.fleet_wide else "db", lasts_s, random.choice(kind.values))
            story = replace(story, events=(*story.events, event))
    return story


def generate_host_faults(seed):
    """A network is lost, data is at risk, or the engine restarts and does not bring all containers back."""
    random = Random(f"host faults {seed}")
    shapes = _shapes(random, COMPOSE)
    if random.random() < 0.35:
        return _with_lost_network(shapes, random)
    if seed % 9 == 2:
        places = KINDS["stray_data"].values
        place = places[seed // 9 % len(places)]
        hangs = place == "moved" and seed % 8 == 2  # a restart keeps the container's own files
        events = (3, "stray_data", FOREVER, place), (17, "hang") if hangs else (17, "release", 0, "good")
        events = sorted(events + ((300 if seed < 72 else 10, "copy_out"),) * (place == "moved"))
        if hangs and seed > 144:  # in the watch of a release, so that a rollback follows
            events = (3, "release", 0, "good"), (120, "stray_data", FOREVER, place), (130, "hang")
        secret = "DATABASE_URL_FILE=/run/secrets/database" * hangs
        return single(COMPOSE, Shape("web", volume=True, bind=True, released_by="follow", database=secret), *events)
    if seed % 9 == 4:
        shape = Shape("web", volume=True, released_by="follow", saves_s=(25, 200)[seed % 2])
        return single(COMPOSE, shape, (17, "release", 0, "good"))
    if seed % 4 == 0:  # none returns by itself
        shapes = (Shape("web", restart_policy=False),)
    if random.random() < 0.7:
        shapes += (replace(RUNNER, probed_by=random.choice(("", "platform")), selected=seed % 3 != 1),)
    outage = Event(17, "engine_outage", "", random.choice((20, 90, 400)), "restart")
    hosted = [Event(16, "plane_outage", "", outage.lasts_s + 5)] * (seed % 3 == 0)  # the engine runs the plane too
    events = (*hosted, outage)
    if shapes[-1].selected and random.random() < 0.4:
        events = (*events * random.randint(0, 1), Event(700, "namesake", RUNNER.name, FOREVER))
    return Story(COMPOSE, shapes, events)


def generate_withdrawals(seed):
    """A release is held while its job runs, and ended before its first replica."""
    random = Random(f"withdrawals {seed}")
    web = Shape("web", volume=True, released_by="follow", rollout=(("jobs", "run"),))
    job = replace(web, name="migrate", probed_by="", restart_policy=False, job=True, image_of="web", rollout=())
    held_at, ended_at = random.randrange(60, 80), random.randrange(200, 300)
    hold = (Event(held_at, "rollout", "web", 0, "pause"), Event(held_at, "freeze", "", 400))[seed % 2]
    end = (Event(ended_at, "rollout", "web", 0, "abort"), Event(ended_at, "rollback", "web"))[seed // 2 % 2]
    release, vote = Event(3, "release", "web", 0, "migrates"), Event(ended_at + 40, "vote", "web", 0, "grant")
    return Story(COMPOSE, (web, job), (release, hold, end, vote))


def generate_rejections(seed):
    """The engine rejects a write of an update or its rollback. A seed is 1000 * case + 100 * duration + write."""
    case, duration, number = seed // 1000, seed // 100 % 10, seed % 100
    rejection = "rejected_write", "", 0, (number, REJECTED_FOR_S[duration % len(REJECTED_FOR_S)])
    keys, build, *back = UPDATES[case % len(UPDATES)]
    rollout = (("jobs", "run"),) * ("job" in keys)
    web = Shape("web", 1 + ("replicas" in keys), "snapshot" in keys, "db", released_by="follow")
    web = replace(web, restart_policy="always" if "always" in keys else True)
    own = (("snapshot", ("/data",)),) * web.volume + (("order", "start-first"),) * ("start-first" in keys)
    queue = replace(web, name="queue", replicas=1, probed_by="", image_of="web", rollout=rollout)
    job = replace(queue, name="migrate", job=True, restart_policy=False, rollout=())
    shapes = Shape("db", volume=True), replace(web, rollout=rollout + own), *[job] * bool(rollout)
    events = [Event(3, "release", "web", 0, build), *(Event(700, kind, "web") for kind in back)]
    events += [Event(at, "restore", "web") for at in (740, 1100) if back or build == "late"]
    events[2:2] = [Event(800, "engine_outage", "", 20, "restart")] * ("always" in keys)
    events.insert(bool(back), Event(699 * bool(back), *rejection))
    return Story(COMPOSE, (*shapes, *[queue] * ("queue" in keys)), tuple(events))


def generate_halts(seed):
    """An abort or a crash ends an update with a snapshot, or its rollback, perhaps while the engine rejects a write."""
    random = Random(f"halts {seed}")
    story = generate_rejections(1000 * random.choice((2, 4, 4, 5)) + 200)
    web = replace(story.shape("web"), replicas=random.choice((1, 2, 3)))
    shapes = tuple(web if each.name == "web" else each for each in story.shapes)
    name = random.choice([each.name for each in shapes if each.name in ("web", "queue")])
    build, at = ("late", 402 + random.randrange(45)) if seed % 2 else ("good", random.randrange(45, 100))
    events = [Event(3, "release", "web", 0, build), Event(400, "restore", "web"), Event(1000, "restore", "web")]
    if random.random() < 0.4:
        events.append(Event(399 * (seed % 2), "rejected_write", "", 0, (random.randrange(12, 44), REJECTED_FOR_S[2])))
        at += 100
    crashes = build == "good" and random.random() < 0.3
    events.append(Event(at, "crash_all", "web", 0, 1) if crashes else Event(at, "rollout", name, 0, "abort"))
    if len(events) > 4 and random.random() < 0.5:
        events.append(Event(at + 40, "rollout", name, 0, "accept"))
    return Story(COMPOSE, shapes, tuple(sorted(events, key=lambda each: each.at)))


def _with_lost_network(shapes, random):
    shape = random.choice([each for each in shapes if each.name in ("web", "worker")])
    name, loss = shape.name, Event(17, "disconnect", shape.name, random.choice((8, 200, FOREVER)))
    shape = replace(shape, reached_by=random.choice(("", "port", "alias")))
    if shape.reached_by == "alias" and loss.lasts_s == FOREVER and random.random() < 0.5:
        loss = replace(loss, kind="drop_alias")
    story = Story(COMPOSE, tuple(shape if each.name == name else each for each in shapes), (loss,))
    if loss.lasts_s == FOREVER and shape.released_by == "follow":
        return replace(story, events=(replace(loss, lasts_s=700), Event(100, "release", name, 0, "good")))
    if loss.lasts_s == 200:  # in the watch of a release
        build = "migrates" if story.may_hold_data(shape) else "good"
        return replace(story, events=(Event(3, "release", name, 0, build), replace(loss, at=240)))
    if loss.lasts_s == 8 and shape.reached_by == "alias":
        return replace(story, events=(Event(17, "extra_network", name, 100), Event(400, "rename_network", name)))
    return replace(story, shapes=(*story.shapes, Shape("sidecar", needs=name, sidecar=True)))


def _with_pooler(story):
    shapes = [replace(each, needs="pooler") if each.needs else each for each in story.shapes]
    if shapes == list(story.shapes):
        return story
    return replace(story, shapes=(shapes[0], Shape("pooler", needs="db"), *shapes[1:]))


def _with_rare_event(story, shape, at, kinds, random):
    if not (possible := [kind for kind in kinds if _is_possible(story, shape, kind, at)]):
        return story
    [name] = random.choices(possible, [RARE[kind].weight for kind in possible])
    if name == "crash_removed":
        shape = RUNNER
        story = replace(story, shapes=(*story.shapes, shape))
    event = Event(at, name, "" if RARE[name].fleet_wide else shape.name, random.choice(RARE[name].lasts_s))
    return replace(story, events=(*story.events, event))


def single(platform, shape, *events, **policy):
    """The story of one service, and of the database that it needs. An event is (at, kind, lasts_s, value)."""
    shapes = (Shape(shape.needs, volume=True), shape) if shape.needs else (shape,)
    own = (Event(at, kind, "" if KINDS[kind].fleet_wide else shape.name, *more) for at, kind, *more in events)
    return Story(platform, shapes, tuple(own), **policy)


def _shapes(random, platform):
    def drawn(name, **given):
        shape = Shape(name, start_period_s=random.choice((30, 30, 30, 150)), **given)
        if platform != PROCESS:
            shape = replace(shape, released_by=random.choice(("file", "hand", "follow")))
        if platform == COMPOSE:
            probed_by = shape.probed_by and random.choice(("platform", "platform", "plane"))
            shape = replace(shape, probed_by=probed_by, restart_policy=random.random() < 0.6)
        if platform in (PROCESS, COMPOSE) and shape.replicas > 1:
            shape = replace(shape, pause_s=random.choice((0, 120, 600)), autoscaled=random.random() < 0.3)
        return shape

    database = [drawn("db", volume=platform != PROCESS)] if random.random() < 0.6 else []
    shapes = [*database, drawn("web", replicas=random.choice((1, 1, 2, 3)), needs="db" if database else "")]
    if random.random() < 0.3:
        shapes.append(drawn("worker", probed_by=""))
    if platform == COMPOSE and random.random() < 0.15:
        shapes.append(Shape("setup", probed_by="", restart_policy=False, released_by="hand", job=True))
    return (*shapes, Shape(BYSTANDER))


def _with_order(shapes, platform, random):
    def drawn(shape):
        first = platform == COMPOSE and shape.name == "web" and random.random() < 0.3
        return replace(shape, rollout=(("order", "start-first"),)) if first else shape

    return tuple(map(drawn, shapes))


def _is_possible(story, shape, what, at):
    """Whether a kind of event, or a build, makes sense for this service now."""
    own = [event for event in story.events if event.service in (shape.name, "")]
    active = {kind for event in own if event.at + event.lasts_s >= at for kind in event.kinds}
    if what in KINDS:
        absent = active & {"pause", "stop", "remove"} and not KINDS[what].fleet_wide
        if story.platform not in KINDS[what].platforms or active & {what, KINDS[what].like} or absent:
            return what == "vote"
    released = any(event.kind == "release" for event in own)
    return {
        "hang": shape.probed_by,
        "mute": shape.probed_by,
        "recovery": shape.volume,
        "migrates": story.may_hold_data(shape),
        "lost_route": shape.probed_by == "plane",
        "lost_address": shape.probed_by == "plane",
        "load": shape.autoscaled,
        "stop": not shape.autoscaled,
        "slow_stop": not shape.autoscaled,
        "stop_one": shape.replicas > 1 and not shape.autoscaled,
        "recycling": shape.restart_policy and not shape.probed_by,
        "crash_removed": not any(each.auto_remove for each in story.shapes),
        "damaged_store": "plane_outage" not in active,  # no plane starts on it
        "plane_outage": "damaged_store" not in active,
        "power_cut": "damaged_store" not in active,
        "outside_release": shape.released_by == "hand",
        "edit": shape.released_by == "hand",
        "revert": released and shape.released_by == "file",
        "rollout": released,
    }.get(what, True)


def shrink(story, fails):
    """A simpler story for which `fails` still holds."""
    while simpler := next(filter(fails, _simpler(story)), None):
        story = simpler
    return story


def _simpler(story):
    for event in story.events:
        yield replace(story, events=tuple(each for each in story.events if each is not event))
    used = {event.service for event in story.events} | {
        name for each in story.shapes for name in (each.needs, each.image_of)
    }
    for shape in (shape for shape in story.shapes if shape.name not in used and story.shapes[1:]):
        yield replace(story, shapes=tuple(each for each in story.shapes if each is not shape))
    if story.needs_approval:
        yield replace(story, needs_approval=())
