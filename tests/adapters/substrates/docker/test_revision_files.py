"""The private files and tags that restore a revision are bounded, expire, and survive damage. On a simulated engine."""

import shutil
from contextlib import ExitStack, closing

import pytest
from structlog.testing import capture_logs

from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.state import REVISIONS_MAX
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.releases.restoring import cannot_restore
from fleetwarden.testing import FakeClock
from tests.histories.guarantees.simulated.compose import Compose
from tests.histories.guarantees.simulated.engine import Registry, refusal
from tests.histories.guarantees.simulated.transport import Transport
from tests.histories.guarantees.story import Shape
from tests.histories.guarantees.world import Build

SHAPE, DAY_S = Shape("web", probed_by=""), 86_400
WEB = Service(name="web", spec=DockerSpec(project="shop", service="web"), replicas_unmanaged=True)


class Process:
    alive, lacks_dependency = True, False

    def __init__(self, started_at):
        self.started_at, self.code = started_at, 0

    def exit(self, _code):
        self.alive = False


class Application:
    faults, shape, stray_data, inode = frozenset(), SHAPE, "", 1

    def note_start(self, _process):
        """It has no data to damage."""

    def note_servers(self):
        """It is no server."""


class Host:
    def __init__(self, folder, stack):
        self.folder, self.stack, self.clock = folder, stack, FakeClock()
        self.engine = Compose(self.now, {"web": Application()}, Registry(), lambda: self.clock.advance(1))
        self.engine.launch = lambda *_: Process(self.now())
        for each in Transport(self.engine).patches():
            stack.enter_context(each)
        self.restart()

    def now(self):
        return self.clock.now() / 1e6

    def restart(self):
        observer = DockerFleetObserver({}, state_dir=self.folder, clock=self.clock, keep_images=True)
        self.observer = self.stack.enter_context(closing(observer))

    def see(self, after_s=0):
        self.clock.advance(after_s)
        return self.observer.observe([WEB], self.clock.now())["web"]

    def up(self, word="", number=1):
        """Returns its revision."""
        build = Build(number)
        self.engine.registry.push(SHAPE, build)
        self.engine.environment = lambda _: [f"WORD={word}"]
        self.engine.up(SHAPE, build)
        [replica] = self.see().instances
        return Revision(version=replica.version, definition=replica.definition)

    def files(self, text=""):
        return [file for file in self.folder.glob("revisions/*/*") if text in file.read_text()]

    def obstacle(self, revision):
        return cannot_restore(revision, WEB, self.see())

    def kept(self):
        for change in self.observer.endpoint(WEB.spec).kept_images.removals(WEB):
            change.apply()
        images = (image for tag, image in self.engine.tags.items() if "fleetwarden-rollback" in tag)
        return sorted(self.engine.registry.images[image][1].number for image in images)


@pytest.fixture
def host(tmp_path):
    with ExitStack() as stack:
        yield Host(tmp_path / "docker", stack)


@pytest.mark.parametrize(
    "damage",
    [
        lambda body: b"",
        lambda body: body[: len(body) // 2],
        lambda body: b"\0" * len(body),
        lambda body: b"[]",
        lambda body: body.replace(b"plum", b"plug"),
        lambda body: body.decode().encode("utf-16"),
    ],
    ids=["empty", "truncated", "zeroed", "other JSON", "altered", "other encoding"],
)
def test_a_damaged_file_is_reported_and_costs_only_its_revision(host, damage):
    intact, lost, _ = map(host.up, ("pear", "plum", "lime"))
    [file] = host.files("plum")
    file.write_bytes(damage(file.read_bytes()))
    host.restart()
    with capture_logs() as logs:
        assert host.obstacle(intact) == ""
        assert host.obstacle(lost).endswith("Env; undo the edit and run docker compose up -d")
    assert [(each["log_level"], each["path"]) for each in logs] == [("warning", str(file))]
    assert "plum" not in str(logs)
    assert host.up("plum") == lost
    host.up("lime")
    host.restart()
    assert host.obstacle(lost) == ""


def test_a_damaged_state_file_costs_no_configuration(host):
    first, _ = map(host.up, ("pear", "plum"))
    [state] = host.folder.glob("*.json")
    state.write_text("{")
    host.restart()
    host.up("lime")
    assert host.obstacle(first) == ""


def test_a_series_of_brief_revisions_displaces_neither_the_steady_configuration_nor_its_image(host):
    steady = host.up("steady")
    host.see(after_s=300)
    for number in range(2, REVISIONS_MAX + 5):
        host.up(f"brief{number}", number)
    host.restart()
    assert (len(host.files()), len(host.files("steady")), host.files("brief2")) == (REVISIONS_MAX, 1, [])
    assert host.obstacle(steady) == ""
    assert host.kept() == [1, REVISIONS_MAX + 3, REVISIONS_MAX + 4]


def test_files_expire_a_week_after_their_workload_has_gone_and_not_while_its_engine_is_down(host):
    host.up("plum")
    host.engine.reachable = False
    with pytest.raises(Exception, match="cannot reach Docker"):
        host.see(after_s=8 * DAY_S)
    host.engine.reachable = True
    host.engine.begin_remove(SHAPE)
    assert (host.see(after_s=6 * DAY_S).missing, len(host.files())) == (True, 1)
    host.see(after_s=2 * DAY_S)
    assert host.files() == []


def test_files_expire_also_if_no_docker_service_is_left(host):
    host.up("plum")
    host.clock.advance(8 * DAY_S)
    host.observer.close()
    assert host.files() == []


def test_a_folder_that_cannot_be_written_is_reported_once_and_tried_again(host):
    host.folder.mkdir()
    (host.folder / "revisions").touch()
    with capture_logs() as logs:
        first, _ = map(host.up, ("pear", "plum"))
    assert ([each["event"] for each in logs], host.obstacle(first)) == (["cannot store a revision for rollbacks"], "")
    (host.folder / "revisions").unlink()
    host.see()
    assert len(host.files("plum")) == 1
    shutil.rmtree(host.folder / "revisions")
    host.see()
    assert len(host.files("plum")) == 1


@pytest.mark.parametrize(
    ("error", "restorable"),
    [
        (refusal(500, "manifest unknown"), False),
        (refusal(403, "denied: requested access to the resource is denied"), False),
        (refusal(500, "the registry refused the connection"), True),
        (refusal(403, "not allowed by the proxy"), True),
    ],
)
def test_a_pruned_image_is_an_obstacle_only_if_its_registry_denies_having_it(host, error, restorable):
    first = host.up()
    host.up(number=2)
    host.engine.begin_prune(SHAPE)

    def resolve(_reference):
        raise error

    host.engine.registry.resolve = resolve
    assert (host.obstacle(first) == "") is restorable
