"""Discovered services keep their names, across restarts and between planes."""

from contextlib import ExitStack

import pytest

from fleetwarden.app.assembly.substrates import Substrates
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.config import selection
from fleetwarden.app.config.discover import Discovered
from fleetwarden.app.settings import load_settings
from fleetwarden.app.uninstall import retire_host, stopped_installation
from fleetwarden.controllers.cluster import catalog
from fleetwarden.domain.errors import NotFound, Refused, Retryable
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.substrates import Discovery
from fleetwarden.testing import FakeClock, FakeSubstrate
from tests.acceptance.cli.world import eventually

SELECTOR = "{from: docker, selector: a}"


class Site:
    """Planes whose discovery reads `engines`: by host and selector, proposed names and their containers."""

    def __init__(self, folder, stack):
        self.folder, self.stack, self.clock = folder, stack, FakeClock()
        self.engines, self.environment, self.origins, self.machines = {}, {}, {}, {}
        self.declare(SELECTOR)

    def declare(self, selectors, rest=""):
        (self.folder / "fleet.yml").write_text(f"version: 1\ndiscover: [{selectors}]\n{rest}")

    def discover(self, _source, environment, selector):
        host = environment["DOCKER_HOST"].removeprefix("unix:///absent/")
        if (found := self.engines.get((host, selector))) is None:
            raise Retryable("cannot reach Docker")
        services = tuple({"name": name, "docker": {"container": container}} for name, container in found.items())
        origin, machine = self.origins.get(host, host), self.machines.get(host, host)
        return Discovered("docker", Discovery(services=services, origin=origin, machine=machine), {})

    def start(self, host="h1", **parts):
        (self.folder / host).mkdir(exist_ok=True)
        own = {"FLEET_DATA_DIR": str(self.folder / host), "FLEET_HOST": host, "DOCKER_HOST": f"unix:///absent/{host}"}
        plane = Plane(load_settings(self.folder, own | self.environment), clock=self.clock, **parts)
        self.stack.callback(plane.stop)
        return plane

    def sees(self, plane, wanted, field="container"):
        def holds():
            self.clock.advance(selection.POLL_S)
            plane.configuration.refresh()
            return names(plane, field) == wanted

        eventually(holds, wanted)


def names(plane, field="container"):
    return {name: getattr(item.spec, field) for name, item in plane.configuration.current().fleet.services.items()}


@pytest.fixture
def site(tmp_path, monkeypatch):
    with ExitStack() as stack:
        made = Site(tmp_path, stack)
        monkeypatch.setattr(selection, "discover", made.discover)
        yield made


@pytest.fixture
def shared(site, postgresql):
    site.environment = {"FLEET_STORE_URL": postgresql.url(postgresql.database())}
    return site


def test_a_name_survives_a_namesake_a_restart_an_outage_and_a_lost_label(site, monkeypatch):
    monkeypatch.setattr(catalog, "PART_CHARACTERS", 50)
    site.engines["h1", "a"] = {"ledger": "one"}
    plane = site.start()
    assert names(plane) == {"ledger": "one"}
    both = site.engines["h1", "a"] = {"ledger.one": "one", "ledger.two": "two"}
    site.sees(plane, kept := {"ledger": "one", "ledger.two": "two"})
    plane.stop()
    del site.engines["h1", "a"]
    plane = site.start()
    assert names(plane) == kept
    site.engines["h1", "a"] = {"ledger": "two"}
    site.sees(plane, {"ledger.two": "two"})
    site.engines["h1", "a"] = both
    site.sees(plane, kept)


def test_a_newcomer_gets_a_name_only_once_its_holder_is_gone(site):
    site.engines["h1", "a"] = {"web": "one"}
    site.start().stop()
    site.engines["h1", "a"] = {"web": "two", "web-x": "one"}
    plane = site.start()
    [other] = names(plane).keys() - {"web"}
    assert names(plane) == {"web": "one", other: "two"}
    site.engines["h1", "a"] = {"web": "three", "web-x": "two"}
    site.sees(plane, {"web": "three", other: "two"})


def test_an_earlier_selector_takes_no_name_and_renames_nothing(site):
    site.declare("{from: docker, selector: b, prefix: b-}, {from: docker, selector: c}, " + SELECTOR)
    site.engines = {("h1", "a"): {"web": "one"}, ("h1", "b"): {}, ("h1", "c"): {}}
    site.start().stop()
    site.engines |= {("h1", "b"): {"web": "one"}, ("h1", "c"): {"web": "two"}}
    plane = site.start()
    assert names(plane) == {"web": "one"}
    [warning] = plane.configuration.current().fleet.warnings
    assert "set a prefix" in warning.reason


def test_editing_a_selector_keeps_names_and_editing_its_prefix_renames(site):
    site.engines = {("h1", "a"): {"web": "one"}, ("h1", "b"): {"web.one": "one"}}
    site.start().stop()
    site.declare("{from: docker, selector: b}")
    plane = site.start()
    assert names(plane) == {"web": "one"}
    site.declare("{from: docker, selector: a, prefix: x-}")
    site.sees(plane, {"x-web": "one"})


@pytest.mark.needs("postgresql")
def test_planes_on_one_engine_agree_on_names_and_add_no_twins(shared):
    shared.origins = shared.machines = {"h1": "engine", "h2": "engine"}
    shared.engines["h1", "a"] = {"ledger": "one"}
    first = shared.start("h1")
    shared.engines["h1", "a"] = shared.engines["h2", "a"] = {"ledger.one": "one", "ledger.two": "two"}
    assert names(shared.start("h2")) == {"ledger": "one", "ledger.two": "two"}
    shared.sees(first, {"ledger": "one", "ledger.two": "two"})


@pytest.mark.needs("postgresql")
def test_a_namesake_leaves_the_name_with_the_host_that_0_2_0_placed_it_on(shared):
    shared.engines = {("h1", "a"): {"web": "web"}, ("h2", "a"): {"web": "web"}}
    second = shared.start("h2")
    second.store.transact("as released", lambda tx: tx.placements.claim("web", "h1"))
    for plane in (shared.start("h1"), second):
        shared.sees(plane, {"web": "h1", "web.h2": "h2"}, "host")


@pytest.mark.needs("postgresql")
def test_the_containers_of_a_host_that_is_long_gone_leave_the_registry(shared):
    shared.engines = {("h1", "a"): {"one": "one"}, ("h2", "a"): {"two": "two"}}
    shared.start("h2").stop()
    plane = shared.start("h1")
    assert names(plane, "host") == {"one": "h1", "two": "h2"}

    def silence(tx):
        tx.hosts.register("h2", "folder", "holder")
        tx.hosts.publish("h2", "holder", tx.now() - 2 * catalog.HOST_KEPT, {})

    plane.store.transact("silence", silence)
    shared.sees(plane, {"one": "h1"}, "host")


@pytest.mark.needs("postgresql")
def test_a_retired_host_is_forgotten_and_leaves_its_names_free(shared):
    shared.engines = {("h1", "a"): {"one": "one"}, ("h2", "a"): {"two": "two"}}
    (second := shared.start("h2")).stop()
    plane = shared.start("h1")

    def heartbeat(tx):
        folder = tx.hosts.register("h2", "folder", "holder").folder
        tx.hosts.publish("h2", "holder", tx.now(), {})
        tx.placements.claim("two", "h2")
        tx.placements.claim("process", "h2")
        return folder

    folder = plane.store.transact("heartbeat", heartbeat)
    with pytest.raises(Refused, match="has just sent a heartbeat"):
        retire_host(plane.settings, "h2")
    (second.settings.fleet_data_dir / "host.id").write_text(folder)
    with stopped_installation(second.settings, None, "", "") as installation:
        assert (installation.shared_host(), installation.retire()) == ("h2", ["two"])
    shared.sees(plane, {"one": "one"})
    assert plane.store.read(lambda tx: tx.placements.all()) == {"process": "h2"}
    with pytest.raises(NotFound, match="no host 'h2'"):
        retire_host(plane.settings, "h2")


@pytest.mark.needs("postgresql")
def test_a_container_in_the_shard_of_another_host_is_repaired_on_its_own(shared):
    shared.environment |= {"FLEET_SHARDS": "4", "FLEET_RECONCILER": "1", "FLEET_LEASE_TTL_S": "600"}
    (shared.folder / "policy.yml").write_text('version: 1\nrules: [{kind: "*_service", target: "*", tier: auto}]\n')
    containers = [f"c{number}" for number in range(8)]
    shared.engines = {("h1", "a"): dict(zip(containers, containers, strict=True)), ("h2", "a"): {}}
    fakes = {host: FakeSubstrate(shared.clock, "docker") for host in ("h1", "h2")}
    for name in containers:
        fakes["h1"].boot(name)
    fakes["h2"].observe = lambda *_: {}  # an observer skips the services of other hosts
    planes = [shared.start(host, actuators={"docker": fake}, observers=[fake]) for host, fake in fakes.items()]

    def tick(*passes):
        for name in passes:
            for plane in planes:
                plane.tick(name)
                assert not plane.loop.states[name].error

    for plane in planes:
        plane.neighbours.register(plane.holder)
    tick("shard_membership", "shard_placement", "shard_membership", "host_observer", "fleet_reconciler")
    name = next(filter(covered_by(planes[1].shards.fence()), containers))
    fakes["h1"].crash(name, 0)
    tick("host_observer", "fleet_reconciler", "action_executor")
    assert fakes["h1"].instances(name) == {0: True}
    assert not [entry for entry in fakes["h2"].log if entry.what == "called"]


def test_an_engine_is_listed_after_a_change_when_that_has_settled_and_every_five_minutes(site):
    site.engines["h1", "a"] = {"web": "one"}
    source = site.start().configuration

    def containers_after(seconds, unchanged_s):
        site.clock.advance(seconds)
        source.unchanged_s = lambda *_: unchanged_s
        source._query()
        return {each.spec.container for each in source.current().fleet.services.values()}

    site.engines["h1", "a"] = {"web": "unheard"}
    assert containers_after(295, unchanged_s=600) == {"one"}
    assert containers_after(10, unchanged_s=610) == {"unheard"}
    site.engines["h1", "a"] = {"web": "heard"}
    assert containers_after(5, unchanged_s=3) == {"heard"}
    site.engines["h1", "a"] = {"web": "settled"}
    assert containers_after(60, unchanged_s=63) == {"heard"}
    assert containers_after(10, unchanged_s=73) == {"settled"}


@pytest.mark.needs("postgresql")
def test_a_plane_leaves_the_images_and_snapshots_of_another_hosts_namesake_alone(shared, monkeypatch):
    asked = []

    def note(_substrates, service, *_):
        asked.append(service.host)
        return iter(())

    for method in ("image_changes", "expired_images", "snapshot_keeper"):
        monkeypatch.setattr(Substrates, method, note)
    shared.engines = {(host, "a"): {"web": "twin-web-1"} for host in ("h1", "h2")}
    shared.start("h1")
    plane = shared.start("h2")
    eventually(lambda: plane.configuration.refresh() or len(names(plane)) == 2)
    parts = plane.components.updates._parts
    services = plane.configuration.current().fleet.services.values()
    assert sorted(service.host for service in services) == ["h1", "h2"]
    for service in services:
        list(parts.image_changes(service, ()))
        list(parts.expired_images(service))
        parts.snapshot_keeper(service)
    assert asked == ["h2"] * 3


@pytest.mark.parametrize(
    ("selectors", "rest"),
    [(SELECTOR, "x: ["), (SELECTOR.replace("selector", "selcetor"), ""), (SELECTOR, "services: [{name: a, typo: 1}]")],
)
def test_an_error_in_the_file_and_a_restart_drop_no_discovered_service_and_add_none(site, selectors, rest):
    site.engines["h1", "a"] = {"web": "web-1"}
    plane = site.start()
    plane.tick("configuration_monitor")
    site.declare(selectors, rest)
    site.engines["h1", "a"] |= {"new": "new-1"}
    for _ in range(2):
        plane.stop()
        plane = site.start()
        plane.tick("configuration_monitor")
        assert names(plane) == {"web": "web-1"}
