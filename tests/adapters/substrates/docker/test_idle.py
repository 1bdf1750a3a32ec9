"""A pass over an idle engine reads little, and still sees every change."""

from contextlib import closing

import pytest
from structlog.testing import capture_logs

from fleetwarden.adapters.substrates.docker.client import engine
from fleetwarden.adapters.substrates.docker.observation import events
from fleetwarden.adapters.substrates.docker.observer import IMAGES_S, DockerFleetObserver
from fleetwarden.adapters.substrates.docker.revisions.kept_images import CHECK_S, REPOSITORY
from fleetwarden.domain.fleet import ServiceStatus
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.testing import FakeClock
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import container
from tests.docker_rig import IMAGE

pytestmark = pytest.mark.needs("docker")
WHOLE_LIST = "/containers/json?all=1"


class Passes:
    """An observer of two containers. The health check of `app` fails once it has the file /fail."""

    def __init__(self, bench, proxy):
        checked = ("--network=bridge", "--health-cmd=test ! -e /fail", "--health-interval=1s", "--health-retries=1")
        container(bench, *checked)
        container(bench, name="other")
        self.services = [bench.service(name, docker={"container": name}) for name in ("app", "other")]
        self.clock, self.proxy, self.woken = FakeClock(bench.clock.now() + 10**8), proxy, []
        self.observer = DockerFleetObserver(
            bench.environment, clock=self.clock, keep_images=True, on_change=self.woken.append
        )
        self.endpoint = self.observer.endpoint(self.services[0].spec)

    def app(self):
        return self.observer.observe(self.services, self.clock.now())["app"]

    def requests(self, after_s=events.QUIET_S + 1):
        self.clock.advance(after_s)
        self.proxy.requests.clear()
        self.app()
        return [path for _, path in self.proxy.requests]

    def settle(self):
        eventually(lambda: self.app().status is ServiceStatus.UP)
        if self.endpoint.engine.is_podman:
            pytest.skip("Podman's events are incomplete, so every pass lists all containers")
        eventually(lambda: WHOLE_LIST not in self.requests())


@pytest.fixture
def passes(bench, proxy):
    made = Passes(bench, proxy)
    with closing(made.observer):
        yield made


def test_a_failure_is_seen_without_its_event(passes, rig, monkeypatch):
    passes.settle()
    monkeypatch.setattr(events.EventWatcher, "_handle", lambda *_: None)
    rig.docker("exec", "app", "touch", "/fail")
    eventually(lambda: rig.inspect(".State.Health.Status", "app") == ["unhealthy"])
    assert passes.app().status is ServiceStatus.DOWN
    for command, state in (("pause", "paused"), ("unpause", "running"), ("kill", "exited")):
        rig.docker(command, "other")
        eventually(lambda state=state: passes.app() and passes.endpoint.listed[0].state == state)


def test_a_turn_of_a_rollout_reads_only_its_workload_and_what_has_changed(passes, bench, rig):
    passes.settle()
    endpoint, spec = passes.endpoint, passes.services[0].spec

    def states():
        endpoint.replicas_of(spec)
        return {each.name: each.state for each in endpoint.listed}

    states()
    woken = []
    endpoint.rollouts.track("key", spec, Rollout(), lambda: woken.append(True))
    passes.proxy.requests.clear()
    rig.docker("rm", "--force", "other")
    container(bench, name="newcomer")
    eventually(lambda: states() == {"app": "running", "newcomer": "running"})
    assert (WHOLE_LIST in [path for _, path in passes.proxy.requests], woken) == (False, [])
    rig.docker("kill", "app")
    eventually(lambda: woken)


def test_a_lost_network_and_a_removal_are_seen(passes, rig):
    passes.settle()
    rig.docker("network", "disconnect", "bridge", "app")
    eventually(lambda: passes.app().status is ServiceStatus.DOWN)
    rig.docker("network", "connect", "bridge", "app")
    passes.settle()
    rig.docker("rm", "--force", "app")
    eventually(lambda: passes.app().missing)


def test_a_service_that_is_observed_alone_gets_a_new_list(passes, rig, monkeypatch):
    passes.settle()
    monkeypatch.setattr(events.EventWatcher, "_handle", lambda *_: None)
    rig.docker("rm", "--force", "app")
    assert passes.observer.observe(passes.services[:1], passes.clock.now())["app"].missing
    assert passes.app().missing


def fail(passes, rig):
    """Make `app` unhealthy, and wait for its event."""
    passes.settle()
    passes.woken.clear()  # of the events of its start
    rig.docker("exec", "app", "touch", "/fail")
    eventually(lambda: rig.inspect(".State.Health.Status", "app") == ["unhealthy"] and "app" in passes.woken)
    passes.proxy.requests.clear()


def test_a_failed_container_is_observed_without_the_whole_list_but_an_action_gets_it(passes, rig, proxy):
    fail(passes, rig)
    assert passes.observer.observe(passes.services[:1], passes.clock.now())["app"].status is ServiceStatus.DOWN
    assert ("GET", WHOLE_LIST) not in proxy.requests
    assert [each.name for each in passes.endpoint.listed] == ["other", "app"]
    passes.endpoint.replicas_of(passes.services[0].spec)
    assert ("GET", WHOLE_LIST) in proxy.requests


@pytest.mark.parametrize(
    ("command", "states"),
    [
        (("pause", "app"), {"app": "paused", "other": "running"}),
        (("kill", "other"), {"app": "running", "other": "exited"}),
        (("rm", "--force", "app"), {"other": "running"}),
        (("rename", "app", "moved"), {"moved": "running", "other": "running"}),
        (("run", "--detach", "--name=new", IMAGE), {"app": "running", "other": "running", "new": "running"}),
    ],
)
def test_the_observation_for_a_repair_sees_a_change_without_its_event(passes, rig, monkeypatch, command, states):
    fail(passes, rig)
    monkeypatch.setattr(events.EventWatcher, "_handle", lambda *_: None)
    rig.docker(*command)
    passes.observer.observe(passes.services[:1], passes.clock.now())
    assert {each.name: each.state for each in passes.endpoint.listed} == states


@pytest.mark.deep
def test_rollback_tags_are_checked_hourly_and_after_a_removal(passes, rig):
    def tags():
        return set(rig.docker("images", "--format={{.Tag}}", REPOSITORY).split())

    passes.settle()
    passes.requests(CHECK_S)
    hour = [path for _ in range(12) for path in passes.requests(CHECK_S) if path.startswith("/images")]
    assert len(hour) == len(passes.services)
    [own], epoch = [each for each in tags() if each.startswith("app-")], passes.endpoint.events.tag_epoch("")
    rig.docker("rmi", f"{REPOSITORY}:{own}")
    eventually(lambda: passes.endpoint.events.tag_epoch("") != epoch)
    passes.requests(CHECK_S)
    assert own in tags()


@pytest.mark.deep
def test_slow_image_lookups_are_spread_over_several_passes(passes, rig, proxy):
    def slow(_method, path):
        passes.clock.advance(IMAGES_S * path.startswith("/images"))

    def tagged():
        return [bool(passes.endpoint.state.kept_tags(each.spec.selector)) for each in passes.services]

    eventually(lambda: rig.inspect(".State.Health.Status", "app") == ["healthy"])
    proxy.fault = slow
    seen = passes.observer.observe(passes.services, passes.clock.now())
    assert ([each.status for each in seen.values()], tagged()) == ([ServiceStatus.UP] * 2, [True, False])
    passes.app()
    assert tagged() == [True, True]


def test_an_image_is_read_again_after_it_has_changed(passes, rig):
    passes.settle()
    epochs = {passes.clock.advance(60) or passes.endpoint.events.image_epoch(IMAGE) for _ in range(30)}
    assert len(epochs) <= 2
    passes.clock.advance(60)
    rig.docker("tag", IMAGE, "localhost/idle:1")
    eventually(lambda: passes.endpoint.events.image_epoch(IMAGE) not in epochs)
    rig.docker("rmi", "localhost/idle:1")


@pytest.mark.deep
def test_an_idle_stream_is_renewed_without_waking_any_service(passes, rig, proxy, monkeypatch):
    for module in (engine, events):
        monkeypatch.setattr(module, "STREAM_IDLE_S", 6)  # which also limits the wait for a busy engine's response
    passes.settle()
    proxy.requests.clear()
    passes.woken.clear()
    with capture_logs() as logs:
        eventually(lambda: sum(path.startswith("/events") and "until=" not in path for _, path in proxy.requests) > 2)
    assert (passes.woken, passes.endpoint.events.quiet) == ([], True), logs
    rig.docker("exec", "app", "touch", "/fail")
    eventually(lambda: "app" in passes.woken)
