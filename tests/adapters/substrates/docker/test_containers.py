"""Scaling and recreating containers, checked with the docker CLI and Compose."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from docker import APIClient

from fleetwarden.adapters.substrates.docker.client.engine import Engine
from fleetwarden.adapters.substrates.docker.compose.copied_files import read_files
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import Presence
from fleetwarden.domain.reconciliation.planner import converge
from fleetwarden.domain.releases.versions import not_up
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import container
from tests.docker_rig import IMAGE, NEXT_IMAGE, PODMAN, not_on_podman

pytestmark = pytest.mark.needs("docker")
HEALTHY = {"test": "true", "interval": "300ms"}
FIRST_REPLICA = [
    f"--label=com.docker.compose.{label}"
    for label in ("project=web", "service=web", "oneoff=False", "container-number=1")
]
LINGERS = "rm -f /tmp/exit; until test -e /tmp/exit; do sleep 0.1; done"


def compose(rig, *words, **fields):
    web = {"image": IMAGE, "volumes": ["/own", "shared:/shared"], "healthcheck": HEALTHY, "restart": "always"}
    web |= {"networks": {"front": {"aliases": ["shop"]}, "back": {"aliases": ["api"]}}, **fields}
    networks = {"front": {}, "back": {"ipam": {"config": [{"subnet": "10.99.0.0/24"}]}}}
    file = {"services": {"web": web}, "networks": networks, "volumes": {"shared": {}}}
    return rig.docker("compose", "-p", "web", "-f", "-", *words, stdin=json.dumps(file))


def succeeds(outcome):
    assert outcome.ok, outcome.detail


def test_a_recreate_keeps_volumes_networks_and_settings_but_not_the_defaults_of_the_old_image(bench, rig):
    networks = {"front": {"aliases": ["shop"]}, "back": {"ipv4_address": "10.99.0.77"}}
    compose(rig, "up", "-d", networks=networks, environment={"A": "b"}, labels={"team": "x"}, ports=["8099:8080"])
    rig.docker("exec", "web-web-1", "sh", "-c", "echo 1 >/own/f; echo 2 >/shared/f")
    volumes, hostname = rig.volumes(), rig.inspect(".Config.Hostname", "web-web-1")
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE))
    assert (rig.names(), rig.volumes()) == (["web-web-1"], volumes)
    address = "localhost" if PODMAN else "10.99.0.77"  # only readable files show a fixed one there
    script = f"cat /own/f /shared/f; echo $A; for h in shop web web-web-1 {address}; do wget -qO- $h:8080; done"
    assert rig.docker("exec", "web-web-1", "sh", "-c", script).split() == ["1", "2", "b", "2", "2", "2", "2"]
    assert rig.script("run", "busybox", "wget", "-Y", "off", "-qO-", "127.0.0.1:8099") == "2"
    assert rig.inspect(".Config.Labels.team}} {{.HostConfig.RestartPolicy.Name", "web-web-1") == ["x", "always"]
    assert rig.inspect(".Config.Hostname", "web-web-1") != hostname


@pytest.mark.parametrize("mac", ["02:00:00:00:00:07", ""])
@pytest.mark.deep
@not_on_podman("ignores the --mac-address of this CLI")
def test_a_recreate_keeps_a_declared_mac_address_and_does_not_pin_a_generated_one(bench, rig, mac):
    service = container(bench, "--network=bridge", "--volume=/data", f"--mac-address={mac}")
    volumes = rig.volumes()
    succeeds(bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE))
    assert rig.volumes() == volumes
    assert mac in rig.docker("exec", "app", "cat", "/sys/class/net/eth0/address")
    rig.docker("stop", "app")
    container(bench, "--network=bridge", name="other")  # takes the freed IP address
    rig.docker("start", "app")
    assert len(set(rig.inspect(".NetworkSettings.Networks.bridge.MacAddress", "app", "other"))) == 2


@pytest.mark.deep
def test_compose_accepts_our_replicas_and_each_has_its_own_anonymous_volume(bench, rig):
    compose(rig, "up", "--detach", "--wait")
    service, names = bench.service(), [f"web-web-{number}" for number in (1, 2, 3)]
    rig.docker("exec", names[0], "touch", "/own/a", "/shared/b")
    succeeds(bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE))
    succeeds(bench.act(Kind.ROLLBACK, service, version=IMAGE))
    succeeds(bench.act(Kind.SCALE, service, replicas=3))
    assert compose(rig, "ps", "--format={{.Name}}").split() == names
    assert rig.docker("exec", names[2], "find", "/own", "/shared", "-type", "f") == "/shared/b"
    started = rig.started(*names)
    compose(rig, "up", "--detach", "--scale=web=3")
    assert rig.started(*names) == started
    rig.docker("stop", *names[:2])
    assert rig.docker("exec", names[2], "wget", "-qO-", "shop:8080", "api:8080").split() == ["1", "1"]
    compose(rig, "up", "--detach")
    assert bench.see(service).total == 1
    succeeds(bench.act(Kind.SCALE, service, replicas=2))
    compose(rig, "down")
    assert rig.names() == []


def test_a_replica_does_not_share_an_anonymous_volume_that_compose_1_passed_as_a_bind(bench, rig):
    volume = rig.docker("volume", "create")
    container(bench, f"--volume={volume}:/own:rw", *FIRST_REPLICA, name="web_web_1")
    succeeds(bench.act(Kind.SCALE, bench.service(), replicas=2))
    assert len(set(rig.inspect("(index .Mounts 0).Name", "web_web_1", "web_web_2"))) == 2


def test_new_containers_get_the_secrets_that_compose_copied_and_those_that_it_mounted(bench, rig, tmp_path):
    (tmp_path / "mounted").write_text("from-file\n")
    secrets = {"copied": {"environment": "TOKEN"}, "mounted": {"file": str(tmp_path / "mounted")}}
    web = {"image": IMAGE, "network_mode": "none", "secrets": [{"source": "copied", "uid": "7"}, "mounted"]}
    file = json.dumps({"services": {"web": web}, "secrets": secrets})
    rig.script(
        "run", "env", "TOKEN=from-environment", "docker", "compose", "-p", "web", "-f", "-", "up", "-d", stdin=file
    )
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE))
    succeeds(bench.act(Kind.SCALE, bench.service(), replicas=2))
    for name in ("web-web-1", "web-web-2"):
        found = rig.docker("exec", name, "sh", "-c", "cd /run/secrets; stat -c %u:%a copied; cat mounted copied")
        assert found.split() == [f"{0 if PODMAN else 7}:444", "from-file", "from-environment"]


@pytest.mark.deep
def test_copied_secrets_are_accepted_over_a_slow_connection(bench, rig):
    container(bench)
    rig.docker("create", "--name=clone", "--network=none", IMAGE)
    write = "mkdir -p /run/secrets; cd /run/secrets; echo secret >token; head -c 1500 /dev/zero >zeros"
    rig.docker("exec", "app", "sh", "-c", write)
    with closing(Engine({"DOCKER_HOST": rig.address})) as engine:
        archive = read_files(engine, "app", engine.get("/containers/clone/json"), ())

    def blocks():
        for offset in range(0, len(archive), 512):
            time.sleep(0.2)
            yield archive[offset : offset + 512]

    with closing(APIClient(rig.address)) as client:
        client.put_archive("clone", "/", blocks())
    rig.docker("start", "clone")
    found = rig.docker("exec", "clone", "sh", "-c", "cd /run/secrets; cat token; wc -c <zeros")
    assert found.split() == ["secret", "1500"]


@pytest.mark.deep
def test_volumes_from_follows_an_owner_that_was_recreated(bench, rig):
    owner = container(bench, "--volume=/data")
    rig.docker("exec", "app", "touch", "/data/kept")
    container(bench, f"--volumes-from={rig.inspect('.Id', 'app')[0]}:ro", *FIRST_REPLICA, name="web-web-1")
    for version in (NEXT_IMAGE, IMAGE):
        succeeds(bench.act(Kind.DEPLOY, owner, version=version))
    scaled = bench.act(Kind.SCALE, bench.service(), replicas=2)
    assert scaled.code == "not_scalable" if PODMAN else scaled.ok
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE))
    for name in ("web-web-1",) if PODMAN else ("web-web-1", "web-web-2"):
        assert (rig.docker("exec", name, "ls", "/data"), rig.inspect("(index .Mounts 0).RW", name)) == (
            "kept",
            ["false"],
        )


@pytest.mark.parametrize("network", ["container:vpn", pytest.param("host", marks=pytest.mark.deep)])
def test_a_container_with_data_in_a_shared_network_is_deployed(bench, rig, network):
    container(bench, name="vpn", script="sleep 600")
    service = container(bench, f"--network={network}", "--volume=data:/data")
    succeeds(bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE))
    assert (rig.names(), rig.version("app")) == (["app", "vpn"], "2")


@pytest.mark.deep
@not_on_podman("has no links")
def test_a_legacy_link_outlasts_deploys(bench, rig):
    db = container(bench, "--network=bridge", name="db")
    rig.docker("run", "--detach", "--name=app", "--link=db:store", IMAGE)
    succeeds(bench.act(Kind.DEPLOY, bench.service(docker={"container": "app"}), version=NEXT_IMAGE))
    outcome = bench.act(Kind.DEPLOY, db, version=NEXT_IMAGE)
    assert (outcome.code, "app has a legacy link to db" in outcome.detail) == ("unsupported", True)
    assert rig.docker("exec", "app", "wget", "-qO-", "store:8080") == "1"


@pytest.mark.deep
def test_the_stop_timeout_of_autoheal_shortens_only_a_repair(bench, rig):
    script = "rm -f /tmp/hung; trap 'sleep 2; echo flushed >>/data/log; exit' TERM; sleep 600 & wait"
    probe = ["--health-cmd=test ! -e /tmp/hung", "--health-interval=500ms", "--health-retries=2"]
    timeouts = ["--stop-timeout=60", "--label=autoheal.stop.timeout=0"]
    service = container(bench, "--volume=data:/data", *probe, *timeouts, script=script)
    eventually(lambda: bench.see(service).ready)
    succeeds(bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE, left_s=600))
    rig.docker("exec", "app", "touch", "/tmp/hung")
    eventually(lambda: bench.see(service).status == "down")
    succeeds(bench.act(Kind.RESTART, service, replica="app"))
    assert rig.docker("exec", "app", "cat", "/data/log") == "flushed"


@pytest.mark.deep
def test_a_cleared_entrypoint_stays_cleared(bench, rig):
    old, new = (rig.build(f"localhost/entry:{tag}", f'ENV VERSION={tag}\nENTRYPOINT ["false"]') for tag in "12")
    fields = {"image": old, "entrypoint": [""], "command": ["sleep", "600"], "stop_grace_period": "1s"}
    rig.compose("web", replicas=1, probe=False, **fields)
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=new))
    succeeds(bench.act(Kind.SCALE, bench.service(), replicas=2))
    assert rig.inspect(".Path", "web-web-1", "web-web-2") == ["sleep", "sleep"]


@not_on_podman("runs no command in a container that is stopping")
def test_two_services_that_select_one_container_do_not_both_restart_it(bench, rig):
    _, (name,) = rig.compose("web", replicas=1, probe=False, command=["sh", "-c", LINGERS], stop_grace_period="300s")
    by_service, by_name = bench.service(), bench.service("alias", docker={"container": name})
    calls = [bench.call(Kind.RESTART, service, left_s=400) for service in (by_service, by_name)]
    history = bench.substrate.observer.endpoint(by_name.spec).state.history
    (container_id,) = rig.inspect(".Id", name)
    with ThreadPoolExecutor(1) as pool:
        first = pool.submit(bench.actuator.actuate, calls[0])
        try:
            eventually(lambda: history(container_id).signalled_at > 0)  # it ignores the signal
            second = bench.actuator.actuate(calls[1])
        finally:
            rig.docker("exec", "--detach", name, "touch", "/tmp/exit")
    succeeds(first.result())
    assert (second.code, "only one service" in second.detail) == ("target_changed", True)


def test_scaling_down_removes_unhealthy_replicas_first_keeps_volumes_and_can_reach_zero(bench, rig):
    _, names = rig.compose("web", volumes=["/own"])
    service, volumes = bench.service(), rig.volumes()
    rig.make_unhealthy(names[0])
    eventually(lambda: bench.see(service).ready == 2)
    succeeds(bench.act(Kind.SCALE, service, replicas=2))
    assert (rig.names(), rig.volumes()) == (names[1:], volumes)
    succeeds(bench.act(Kind.SCALE, service, replicas=0))
    assert (rig.docker("ps", "-q"), bench.see(service).total, bench.see(service).presence) == ("", 0, Presence.STARTED)
    succeeds(bench.act(Kind.SCALE, service, replicas=2))
    eventually(lambda: all(map(rig.answers, names[:2])))


def test_a_start_without_a_declared_count_brings_back_every_replica(bench, rig):
    bench.stopped(replicas=3)
    service = bench.service()
    succeeds(bench.act(Kind.START, service, **converge(service, bench.see(service)).params))
    assert rig.inspect(".State.Status", *rig.names()) == ["running"] * 3


def test_a_rollback_uses_the_image_id_after_the_tag_has_moved(bench, rig):
    rig.docker("tag", IMAGE, "localhost/app:stable")
    service = container(bench, image="localhost/app:stable")
    assert bench.act(Kind.ROLLBACK, service, version=NEXT_IMAGE).code == "unknown_version"
    succeeds(bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE))
    rig.docker("tag", NEXT_IMAGE, "localhost/app:stable")
    succeeds(bench.act(Kind.ROLLBACK, service, version="localhost/app:stable"))
    assert (rig.version("app"), bench.see(service).version) == ("1", "localhost/app:stable")


@pytest.mark.parametrize(
    ("instruction", "evidence"),
    [
        ("CMD echo bad release; exit 3", "bad release"),
        pytest.param("RUN touch /tmp/broken", "health", marks=pytest.mark.deep),
        pytest.param('CMD ["/nope"]', "/nope", marks=pytest.mark.deep),
    ],
)
def test_a_broken_image_leaves_the_old_containers_running(bench, rig, instruction, evidence):
    _, names = rig.compose("web", replicas=2, restart="always", volumes=["/own"])
    before = rig.inspect(".Id}} {{.HostConfig.RestartPolicy.Name", *names), rig.started(names[1]), rig.volumes()
    outcome = bench.act(Kind.DEPLOY, bench.service(), version=rig.build("localhost/bad:1", instruction))
    assert not_up(outcome), outcome
    assert evidence in f"{outcome.detail} {outcome.output}"
    assert rig.names() == names
    assert (
        rig.inspect(".Id}} {{.HostConfig.RestartPolicy.Name", *names),
        rig.started(names[1]),
        rig.volumes(),
    ) == before
    eventually(lambda: all(map(rig.answers, names)))


def test_a_stop_ends_a_crash_loop_and_keeps_its_restart_policy(bench, rig):
    service = container(bench, "--restart=always", script="exit 3")
    eventually(lambda: bench.see(service).status == "down")
    succeeds(bench.act(Kind.STOP, service))
    assert rig.inspect(".State.Status}} {{.HostConfig.RestartPolicy.Name", "app") == ["exited", "always"]
    assert bench.see(service).presence is Presence.STOPPED_BY_US


def test_a_missing_image_changes_nothing(bench, rig):
    service, before = container(bench), rig.started("app")
    outcome = bench.act(Kind.DEPLOY, service, version="localhost/absent:1")
    assert (outcome.code, rig.names(), rig.started("app")) == ("image_missing", ["app"], before)
    assert "localhost/absent:1 is not on the engine and cannot be pulled" in outcome.detail


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"ports": ["8099:8080"]}, "fixed host port 8099"),
        pytest.param({"container_name": "shop"}, "container_name", marks=pytest.mark.deep),
        pytest.param(
            {"networks": {"back": {"ipv4_address": "10.99.0.77"}}},
            "fixed IP address",
            marks=not_on_podman("shows none"),
        ),
    ],
)
def test_a_service_that_cannot_have_a_second_replica_is_not_scaled(bench, rig, proxy, fields, message):
    compose(rig, "up", "--detach", **fields)
    service = bench.service(replicas=2, watch={"port": False})  # the probe of a published port creates a container
    call = bench.call(Kind.SCALE, service, replicas=2)
    assert message in bench.actuator.refusal(call.request, service)
    assert message in bench.provider.diagnose([service], bench.environment)[0]
    assert (bench.actuator.actuate(call).code, proxy.writes) == ("not_scalable", [])


def test_a_container_run_with_rm_is_never_stopped(bench, proxy):
    service = container(bench, "--rm")
    assert {bench.act(kind, service, **bench.params(kind)).code for kind in (Kind.STOP, Kind.DEPLOY)} == {"unsupported"}
    assert proxy.writes == []


def test_a_container_that_shares_a_network_is_restarted_after_its_owner(bench, rig):
    owner = container(bench)
    client = container(bench, "--network=container:app", name="client", script="sleep 600")
    refusal = bench.act(Kind.DEPLOY, owner, version=NEXT_IMAGE).detail
    assert f"client shares a namespace of app; recreate them together, with {NEXT_IMAGE} pulled again" in refusal
    succeeds(bench.act(Kind.RESTART, owner))
    assert "lost its network when app restarted" in converge(client, bench.see(client)).reason
    succeeds(bench.act(Kind.RESTART, client))
    assert (rig.answers("client"), bench.see(client).ready) == (True, 1)
    succeeds(bench.act(Kind.DEPLOY, client, version=NEXT_IMAGE))
    assert rig.answers("client")


def test_a_container_that_is_replaced_between_two_inspections_counts_once(bench, rig, monkeypatch):
    service = bench.running()
    reader = bench.substrate.observer.endpoint(service.spec).inventory
    listed = reader.list()
    inspected = {entry.id: reader.details(entry) for entry in listed}
    rig.compose("web", replicas=2, probe=False, image=NEXT_IMAGE)
    listed += [entry for entry in reader.list() if entry.id not in inspected]
    monkeypatch.setattr(reader, "list", lambda: listed)
    monkeypatch.setattr(reader, "details", lambda entry: inspected.get(entry.id) or reader.inspect(entry.id))
    observed = bench.see(service)
    assert (observed.total, observed.version) == (2, NEXT_IMAGE)


def test_a_recreate_by_compose_is_not_a_change_of_the_count(bench, rig):
    service, totals = bench.running(), set()
    with ThreadPoolExecutor(1) as pool:
        recreated = pool.submit(rig.compose, "web", replicas=2, probe=False, image=NEXT_IMAGE)
        while not recreated.done():
            totals.add(bench.see(service).total)
    assert (totals, bench.see(service).version) == ({2}, NEXT_IMAGE)
