"""A replaced container keeps its IP address, without a fixed one."""

import json
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions import addresses
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.releases.versions import SIDE_EFFECT
from tests.acceptance.cli.world import eventually
from tests.docker_rig import IMAGE, NEXT_IMAGE, PROBE, not_on_podman

pytestmark = pytest.mark.needs("docker")
WEB, MOVED = "shop-web-1", "shop-proxy-1 may have cached the old one"


def shop(bench, rig, *, networks=("default",), rollout=None, **web):
    """A service behind a proxy. A one-shot service has left the lowest address free. Also returns `compose`."""
    common = {"image": IMAGE, "stop_grace_period": "1s", "networks": list(networks)}
    services = {
        "setup": common,
        "web": common | {"depends_on": ["setup"]} | web,
        "proxy": common | {"depends_on": ["web"]},
    }
    file = bench.folder / "compose.yml"
    file.write_text(json.dumps({"services": services, "networks": {name: {} for name in networks}}))

    def compose(*words):
        return rig.docker("compose", "-p", "shop", "-f", str(file), *words)

    compose("up", "--detach", *["--wait"] * ("healthcheck" in web))
    rig.docker("rm", "--force", "shop-setup-1")
    service = bench.service("shop", rollout=rollout or {})
    bench.see(service)
    return service, compose


def attachments(rig, name=WEB):
    networks = json.loads(rig.docker("inspect", name))[0]["NetworkSettings"]["Networks"]
    return {name: (each["IPAddress"], each["IPAMConfig"] or None) for name, each in networks.items()}


@not_on_podman("assigns addresses in turn")
def test_a_deploy_keeps_the_address(bench, rig):
    service, _ = shop(bench, rig)
    before = attachments(rig)
    outcome = bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE)
    assert (outcome.ok, MOVED in outcome.detail, attachments(rig)) == (True, False, before)
    assert rig.names() == ["shop-proxy-1", WEB]


@pytest.mark.deep
@not_on_podman("assigns addresses in turn")
def test_a_revert_and_a_rollback_keep_the_addresses_and_the_revision_and_fix_none(bench, rig):
    service, compose = shop(bench, rig, networks=("front", "back"))
    before, [stable] = attachments(rig), bench.see(service).instances
    assert bench.act(Kind.DEPLOY, service, version=rig.broken_image()).code == "not_up"
    assert attachments(rig) == before
    assert bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE).ok
    assert bench.act(Kind.ROLLBACK, service, version=IMAGE, definition=stable.definition).ok
    assert (attachments(rig), bench.see(service).instances[0].definition) == (before, stable.definition)
    restored = rig.inspect(".Id", WEB)
    compose("up", "--detach")
    assert rig.inspect(".Id", WEB) == restored
    assert bench.act(Kind.SCALE, service, replicas=2).ok
    compose("stop")
    rig.docker("start", "shop-setup-1", "shop-proxy-1", WEB)  # as after a reboot, another takes its address first
    assert attachments(rig) != before


@pytest.mark.deep
@not_on_podman("assigns addresses in turn")
def test_replicas_keep_their_addresses_when_they_get_their_aliases(bench, rig):
    service, _ = shop(bench, rig, scale=2, healthcheck={"test": PROBE, "interval": "500ms"})
    before = [attachments(rig, name) for name in (WEB, "shop-web-2")]
    assert bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE).ok
    assert [attachments(rig, name) for name in (WEB, "shop-web-2")] == before


@pytest.mark.deep
@not_on_podman("assigns addresses in turn")
def test_an_image_without_sleep_keeps_its_address_with_that_of_a_neighbour(bench, rig):
    service, _ = shop(bench, rig)
    before, image = attachments(rig), rig.build("localhost/minimal:1", "RUN rm /bin/sleep")
    assert bench.act(Kind.DEPLOY, service, version=image).ok
    assert attachments(rig) == before
    eventually(lambda: rig.names() == ["shop-proxy-1", WEB])


@pytest.mark.deep
def test_where_it_starts_first_the_impact_and_the_outcome_name_the_dependants(bench, rig):
    service, _ = shop(bench, rig, rollout={"order": "start-first"})
    assert all(MOVED in str(bench.see(service).side_effects[kind]) for kind in (Kind.DEPLOY, Kind.ROLLBACK))
    outcome = bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE)
    assert (outcome.ok, MOVED in outcome.detail) == (True, True)


@pytest.mark.deep
@not_on_podman("assigns addresses in turn")
def test_a_rollback_gets_its_address_back_from_a_neighbour_in_a_crash_loop(bench, rig, monkeypatch):
    service, _ = shop(bench, rig)
    before, clock = attachments(rig), bench.substrate.observer.endpoint(service.spec).clock
    assert bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE).ok
    run = ("run", "--detach", "--network=shop_default", "--label=com.docker.compose.project=shop")
    rig.docker(*run, "--name=lowest", IMAGE)
    rig.crash(WEB)
    eventually(lambda: rig.inspect(".State.Status", WEB) == ["exited"])
    second_run_lasts = "mkdir /crashed || until test -e /crash; do sleep 0.1; done; exit 1"
    rig.docker(*run, "--name=worker", "--restart=on-failure:1", IMAGE, "sh", "-c", second_run_lasts)
    eventually(lambda: rig.inspect(".RestartCount}} {{.State.Status", "worker") == ["1", "running"])
    assert attachments(rig, "worker") == before

    def crash_once_awaited(event, seconds, wait=clock.wait):
        if seconds == addresses.POLL_S and rig.inspect(".State.Status", "worker") == ["running"]:
            rig.docker("exec", "--detach", "worker", "touch", "/crash")
            rig.docker("wait", "worker")
        return wait(event, seconds)

    monkeypatch.setattr(addresses, "SETTLE_S", 120)
    monkeypatch.setattr(clock, "wait", crash_once_awaited)
    outcome = bench.act(Kind.ROLLBACK, service, version=IMAGE)
    assert (outcome.ok, MOVED in outcome.detail, attachments(rig)) == (True, False, before)


@pytest.mark.deep
@not_on_podman("assigns addresses in turn")
def test_a_rollback_whose_address_is_taken_reports_that_and_leaves_the_neighbour_its_own(bench, rig):
    service, _ = shop(bench, rig)
    before = attachments(rig)
    assert bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE).ok
    run = ("run", "--detach", "--network=shop_default", "--label=com.docker.compose.project=shop")
    rig.docker(*run, "--name=lowest", IMAGE)
    lost = attachments(rig, "lowest")
    rig.crash(WEB)
    eventually(lambda: rig.inspect(".State.Status", WEB) == ["exited"])
    inherited = json.dumps({network: address for network, (address, _) in lost.items()})
    rig.docker(*run, "--name=worker", f"--label={labels.ADDRESSES}={inherited}", IMAGE)
    rig.docker("rm", "--force", "lowest")
    assert attachments(rig, "worker") == before
    outcome = bench.act(Kind.ROLLBACK, service, version=IMAGE)
    assert (outcome.ok, MOVED in outcome.evidence[SIDE_EFFECT]) == (True, True)
    assert attachments(rig) != lost


@pytest.mark.deep
@not_on_podman("assigns addresses in turn")
@pytest.mark.parametrize("detached", [False, True])
def test_a_replacement_does_not_take_the_address_of_a_stopping_neighbour(bench, rig, monkeypatch, detached):
    web, _ = shop(bench, rig)
    rig.docker("run", "--detach", "--network=shop_default", "--name=client", IMAGE)  # may know the proxy's address
    proxy = bench.service("proxy", docker={"compose": {"project": "shop", "service": "proxy"}})
    before, endpoint = attachments(rig, "shop-proxy-1"), bench.substrate.observer.endpoint(web.spec)
    [web_id], sent, due, stopped = rig.inspect(".Id", WEB), Event(), Event(), Event()

    def stop_just_before_the_start(method, path, *rest, write=endpoint.engine.write):
        if stops := path == f"/containers/{web_id}/stop":
            sent.set()
            assert due.wait(120)
        elif path.endswith("/start") and rig.inspect(".Name", path.split("/")[2]) == ["/shop-proxy-1"]:
            due.set()
            assert stopped.wait(120)
        response = write(method, path, *rest)
        if stops:
            stopped.set()
        return response

    def or_once_awaited(event, seconds, wait=endpoint.clock.wait):
        if seconds == addresses.POLL_S:
            due.set()
        return wait(event, seconds)

    def as_at_the_end_of_its_stop(path, *rest, get=endpoint.engine.get, **query):
        found = get(path, *rest, **query)
        if detached and path == "/networks/shop_default" and (entry := found["Containers"].pop(web_id, None)):
            found["Containers"][f"ep-{entry['EndpointID']}"] = entry
        return found

    monkeypatch.setattr(addresses, "SETTLE_S", 120)
    monkeypatch.setattr(endpoint.engine, "get", as_at_the_end_of_its_stop)
    monkeypatch.setattr(endpoint.engine, "write", stop_just_before_the_start)
    monkeypatch.setattr(endpoint.clock, "wait", or_once_awaited)
    with ThreadPoolExecutor() as pool:
        stop = pool.submit(bench.act, Kind.STOP, web, left_s=300)
        assert sent.wait(120)
        assert bench.act(Kind.DEPLOY, proxy, version=NEXT_IMAGE, left_s=300).ok
    assert (stop.result().ok, attachments(rig, "shop-proxy-1")) == (True, before)
