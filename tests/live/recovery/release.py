"""A release case: one change to a service behind a proxy, under load.  With the plane, no request may fail."""

from collections.abc import Callable
from contextlib import closing, contextmanager
from dataclasses import dataclass

from tests.live.recovery.arms.arm import image
from tests.live.recovery.arms.proxied import NginxArm, TraefikArm
from tests.live.recovery.load import Load
from tests.live.recovery.plane import Plane
from tests.live.recovery.shapes import COMPOSE, PROCESS, Service, Shape
from tests.live.recovery.verdict import Result, first_message, message_harms, release_harms
from tests.live.recovery.waiting import wait_for

ARMS = {PROCESS: NginxArm, COMPOSE: TraefikArm}
NEXT = {PROCESS: "1.1", COMPOSE: "2"}
AFTERWARDS = 100  # responses, in which a rollback would begin


@dataclass(frozen=True)
class Change:
    name: str
    kind: str  # of the plane's action
    sizes: tuple[int, ...]  # replicas before it
    done: Callable  # whether it shows, given the replicas that responded before and that respond now
    bad: bool = False


def versions(replicas):
    return {version for version, _ in replicas}


def all_replaced(before, now):
    return len(now) == len(before) and now.isdisjoint(before)


CHANGES = (
    Change("deploy", "deploy", (1, 4), lambda old, new: all_replaced(old, new) and not versions(old) & versions(new)),
    Change("restart", "restart", (1, 4), all_replaced),
    Change("scale-down", "scale", (2, 4), lambda old, new: new < old and len(new) == len(old) - 1),
    Change("cannot-start", "deploy", (1, 4), lambda old, new: new == old, bad=True),
)


@dataclass(frozen=True)
class ReleaseCase:
    shape: Shape
    change: Change
    engine_wide = quick = False

    @property
    def name(self):
        return f"release/{self.proxy}/{self.change.name}-{self.shape.size}"

    @property
    def engine(self):
        return "docker" if self.shape.platform == COMPOSE else "nginx"

    @property
    def proxy(self):
        return self.shape.name

    @property
    def version(self):
        return "bad" if self.change.bad else NEXT[self.shape.platform]

    def run(self, site, checkout, folder):
        """One arm after the other, since two loads at once can saturate a small machine."""
        loads = [self.run_alone(site, folder / "alone")] if self.shape.platform == COMPOSE else []
        arm = ARMS[self.shape.platform](self.shape, site, folder / "managed")
        with closing(arm), closing(Plane(folder, checkout, arm)) as plane:
            arm.start_under(plane)
            with self.loaded(arm) as managed:
                self.with_plane(managed, plane)
            actions, notices = plane.actions(), plane.notices()
            plane.save_histories()
        (folder / "failed.txt").write_text("".join(f"{load.failed()}\n" for load in (*loads, managed)))
        figures = {
            "Failed alone": loads[0].summary() if loads else "-",
            "Failed with the plane": managed.summary(),
            "Actions": str(actions),
        }
        return Result(figures, release_harms(managed.responses) + message_harms(notices), first_message(notices))

    def run_alone(self, site, folder):
        with closing(TraefikArm(self.shape, site, folder)) as arm:
            arm.create()
            with self.loaded(arm) as load:
                self.with_compose(load)
        return load

    @contextmanager
    def loaded(self, arm):
        arm.wait_until_serving()
        with Load(arm) as load:
            wait_for(lambda: len(load.replicas()) == self.shape.size, lambda: f"not serving: {load.failed()[-5:]}")
            yield load

    def with_compose(self, load):
        arm, before = load.arm, load.replicas()
        match self.change.kind:
            case "deploy":
                arm.up(version=self.version)
            case "restart":
                arm.up("--force-recreate")
            case _:
                arm.up(replicas=self.shape.size - 1)
        if self.change.bad:
            arm.up()  # an operator's immediate undo
        done = all_replaced if self.change.bad else self.change.done
        wait_for(lambda: done(before, load.replicas()), lambda: f"Compose left {load.replicas()}")

    def with_plane(self, load, plane):
        before, [entry] = load.replicas(), plane.registry["services"]
        kind = self.change.kind
        if kind == "deploy" and self.shape.platform == PROCESS:
            entry["version"] = self.version
            plane.save()
        else:
            flags = {"deploy": [f"--version={image(self.version)}"], "scale": [f"--replicas={self.shape.size - 1}"]}
            plane.command("action", "propose", kind, entry["name"], "--reason=trial", *flags.get(kind, ()))

        def ended():
            executions = plane.ask("/executions?limit=200")["items"]
            idle = plane.ask(f"/services/{entry['name']}")["open_action"] is None
            own = [each for each in executions if each["kind"] == f"{kind}_service" and each["finished_at"]]
            return idle and own and own[-1]

        execution = wait_for(ended, lambda: plane.command("status"))
        assert execution["ok"] is not self.change.bad, execution["detail"]
        assert not self.change.bad or any(map(execution["detail"].count, ("did not come up", "during its start"))), (
            execution["detail"]
        )
        sent = len(load.responses)
        wait_for(
            lambda: len(load.responses) > sent + AFTERWARDS and self.change.done(before, load.replicas()) and ended(),
            lambda: f"the plane went from {before} to {load.replicas()}",
        )


CASES = tuple(
    ReleaseCase(Shape(platform, proxy, (Service("shop", replicas=size),)), change)
    for platform, proxy in ((PROCESS, "nginx"), (COMPOSE, "traefik"))
    for change in CHANGES
    for size in change.sizes
)
