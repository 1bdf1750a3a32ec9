"""The shipped program follows Debian's registry, which requires a login."""

import json
import shutil
import threading
from contextlib import ExitStack, closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
import yaml

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_revisions import finished
from tests.docker_rig import CONFIGURATION, IMAGE, not_on_podman
from tests.live.recovery.arms import proxied
from tests.live.recovery.load import Load
from tests.live.recovery.network import Network
from tests.live.recovery.shapes import COMPOSE, Service, Shape
from tests.live.recovery.sites import docker_site
from tests.live.recovery.waiting import wait_for
from tests.registries import SERVES, login_file, real_registry

pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry"), pytest.mark.deep]
LIMITS = {"rate_limit": {"max": 50, "window_s": 3600}, "blast_radius": {"max_targets": 50, "window_s": 3600}}
WATCH = {"window_s": 6, "poll_s": 1, "grace_s": 1}
WATCHTOWER = "com.centurylinklabs.watchtower"
CRASHES = "echo bad image; exit 3"


@pytest.fixture
def registry(world, rig, tmp_path):
    with real_registry(tmp_path / "registry", rig.folder) as running:
        login_file(Path(rig.client["DOCKER_CONFIG"]), running.host)
        world.env |= rig.client
        running.shop = f"{running.host}/shop"
        yield running


def manage(world, tier="auto", source="docker", state="current", services=(), **selector):
    discover = [{"from": source, "selector": "fleetwarden.follow", "watch": WATCH, **selector}]
    world.write("fleet.yml", json.dumps({"version": 1, "discover": discover, "services": services}))
    rules = [{"kind": "deploy_service", "target": "*", "tier": tier}]
    world.write("policy.yml", json.dumps({"version": 1, "defaults": {"tier": "auto", **LIMITS}, "rules": rules}))
    world.up()
    await_states(world, state)


def await_states(world, *wanted):
    def states():
        return {each["state"] for each in world.ask("/updates")["items"]}

    wait_for(lambda: states() == set(wanted), lambda: world.run("updates").out + world.run("status").out)


def check(world):
    ran = world.run("updates", "check")
    assert ran.code == 0, ran
    return ran.out


def compose(rig, folder, image, names=("web",), follow="digest", project="shop"):
    service = {
        "image": image,
        "network_mode": "none",
        "stop_grace_period": "1s",
        "labels": {"fleetwarden.follow": follow},
    }
    (folder / "compose.yml").write_text(json.dumps({"services": dict.fromkeys(names, service)}))
    rig.docker("compose", "-p", project, "-f", str(folder / "compose.yml"), "up", "-d")


def update(world, registry, version, tag="latest", command=SERVES):
    count = len(finished(world, "deploy_service"))
    registry.push("shop", tag, version, command)
    check(world)
    wait_for(lambda: len(finished(world, "deploy_service")) > count, lambda: world.run("updates").out)


def versions_on_engine(rig, registry):
    ids = set(rig.docker("images", "--quiet", "--all").split())
    images = json.loads(rig.docker("inspect", *ids))
    own = (each for each in images if registry.host in str(each["RepoDigests"]))
    return sorted(each["Config"]["Labels"]["org.opencontainers.image.version"] for each in own)


@pytest.mark.needs("traefik")
def test_one_label_a_push_and_an_approval_lose_no_request(world, rig, registry, tmp_path, monkeypatch):
    project = yaml.safe_load(proxied.recipe("pre_stop"))
    web = project["services"]["web"]
    web["labels"] |= {"fleetwarden.follow": "digest"}
    monkeypatch.setattr(proxied, "recipe", lambda _: yaml.safe_dump(project))
    monkeypatch.setattr(proxied, "image", lambda _: f"{registry.shop}:latest")
    registry.push("shop", "latest", "1")
    shape = Shape(COMPOSE, "traefik", (Service("shop", replicas=2),))
    with docker_site(rig) as site, closing(proxied.TraefikArm(shape, site, tmp_path / "arm")) as arm:
        arm.create()
        manage(world, "approval_required")
        arm.wait_until_serving()
        with Load(arm) as load:
            registry.push("shop", "latest", "2")
            assert "New      2\n" in check(world)
            [approval] = wait_for(lambda: world.ask("/approvals")["items"], lambda: world.run("updates").out)
            registry.push("shop", "other", "3")
            assert world.run("approvals", "grant", approval["id"]).code == 0
            wait_for(lambda: {version for version, _ in load.replicas()} == {"2"}, lambda: world.run("status").out)
            await_states(world, "current")
        assert load.failed() == []


def test_an_update_survives_compose_up(world, rig, registry, tmp_path):
    registry.push("shop", "latest", "1")
    compose(rig, tmp_path, registry.shop)
    manage(world)
    update(world, registry, "2")
    [image] = rig.inspect(".Image", "shop-web-1")
    eventually(lambda: rig.inspect(".Id", registry.shop) == [image])
    before = rig.inspect(".Id", "shop-web-1")
    compose(rig, tmp_path, registry.shop)
    assert (rig.inspect(".Id", "shop-web-1"), rig.version("shop-web-1")) == (before, "2")


def test_old_updates_are_removed_except_the_rollback_target(world, rig, registry, tmp_path):
    registry.push("shop", "1.0.0", "1.0.0")
    compose(rig, tmp_path, f"{registry.shop}:1.0.0", follow="minor")
    manage(world)
    for version in ("1.1.0", "1.2.0", "1.3.0"):
        update(world, registry, version, version)
        await_states(world, "current")
    wait_for(lambda: versions_on_engine(rig, registry) == ["1.0.0", "1.2.0", "1.3.0"], lambda: rig.docker("images"))

    def recorded():
        return [each for each in world.ask("/journal?kind=image")["items"] if each["detail"]["state"] == "done"]

    eventually(lambda: f"remove the image {registry.shop}:1.1.0" in str(recorded()))
    assert f"move the tag {registry.shop}:1.3.0" in str(recorded())
    decisions = {each["detail"]["decision"] for each in recorded()} - {"no rollback needs it"}  # a kept tag's expiry
    assert {world.ask(f"/decisions/{each}")["kind"] for each in decisions} == {"deploy_service"}
    assert world.run("rollback", "shop-web", "--reason", "test").code == 0
    await_states(world, "held")
    assert rig.version("shop-web-1") == "1.2.0"


def test_a_broken_image_reaches_one_of_twenty_applications(world, rig, registry, tmp_path):
    registry.push("shop", "latest", "1")
    for number in range(20):
        compose(rig, tmp_path, registry.shop, project=f"shop{number}")
    manage(world)
    before = dict(zip(rig.names(), rig.started(*rig.names()), strict=True))
    update(world, registry, "2", command=f"sleep 4; {CRASHES}")
    await_states(world, "failed")
    assert finished(world, "deploy_service") == ["failed"]  # it never listens, so its own rollout undoes it
    eventually(lambda: world.ask("/incidents")["items"])
    check(world)
    assert len([name for name, started in before.items() if rig.started(name) != [started]]) == 1
    assert (len(finished(world, "deploy_service")), len(world.ask("/incidents")["items"])) == (1, 1)
    update(world, registry, "3")
    await_states(world, "current")
    assert {rig.version(name) for name in before} == {"3"}
    assert len(world.ask("/incidents")["items"]) == 1


def test_a_swarm_service_is_updated_and_rolled_back(world, rig, registry):
    registry.push("shop", "latest", "1")
    flags = ["--label=fleetwarden.follow=digest", "--with-registry-auth", "--no-resolve-image=false"]
    rig.swarm("web", *flags, replicas=1, image=f"{registry.shop}:latest")
    manage(world, source="swarm", watch=WATCH | {"window_s": 20})
    update(world, registry, "2")
    await_states(world, "current")
    update(world, registry, "3", command=CRASHES)
    eventually(lambda: finished(world, "rollback_service") == ["succeeded"])
    await_states(world, "failed")
    eventually(lambda: world.ask("/services/web")["status"] == "up")
    assert [rig.version(task) for task in rig.tasks("web")] == ["2"]


@pytest.mark.parametrize("unresolved", ["false", "true"], ids=["with a digest", "by its tag"])
def test_a_swarm_rollback_does_not_return_to_the_tag_that_broke(world, rig, registry, unresolved):
    registry.push("shop", "latest", "1")
    flags = ["--label=fleetwarden.follow=digest", "--with-registry-auth", f"--no-resolve-image={unresolved}"]
    rig.swarm("web", *flags, replicas=1, image=f"{registry.shop}:latest")
    manage(world, source="swarm", watch=WATCH | {"window_s": 20})
    update(world, registry, "2", command=CRASHES)

    def incident():
        return " ".join(world.run("incidents", "show", "INC-1").out.split())

    wait_for(lambda: "web 2 failed and 1 runs again" in incident(), incident)
    assert "rollback to 1 " in incident()
    assert "rollback to 1 " in world.run("history", "web").out
    assert [rig.version(task) for task in rig.tasks("web")] == ["1"]
    update(world, registry, "3")
    await_states(world, "current")
    assert [rig.version(task) for task in rig.tasks("web")] == ["3"]


def test_an_expired_login_on_swarm_quarantines_nothing_and_holds_the_next_update(world, rig, registry):
    registry.push("shop", "latest", "1")
    rig.docker("pull", registry.shop)  # the service stores no login, which fails like an expired one
    rig.swarm("web", "--label=fleetwarden.follow=digest", "--no-resolve-image=false", replicas=1, image=registry.shop)
    manage(world, source="swarm", watch=WATCH | {"window_s": 20})
    update(world, registry, "2")
    wait_for(lambda: finished(world, "rollback_service") == ["succeeded"], lambda: world.run("history", "web").out)
    notices = str([each["summary"] for each in world.ask("/journal?kind=notice")["items"]])
    assert ("registry_auth: true" in notices, "quarantine" in notices) == (True, False), notices
    eventually(lambda: world.ask("/services/web")["status"] == "up")
    registry.push("shop", "latest", "3")
    wait_for(
        lambda: check(world) and "could not pull the last image" in str(world.ask("/updates")), lambda: check(world)
    )
    assert len(finished(world, "deploy_service")) == 1
    rig.docker("service", "update", "--detach", "--with-registry-auth", "web")
    wait_for(lambda: len(finished(world, "deploy_service")) == 2, lambda: check(world))
    await_states(world, "current")
    assert [rig.version(task) for task in rig.tasks("web")] == ["3"]


def test_a_database_update_that_breaks_its_dependant_waits_for_the_approval_of_its_rollback(
    world, rig, registry, tmp_path
):
    registry.push("shop", "latest", "1")
    check_db = {"test": "timeout 5 wget -qO- http://db:8080/ | grep -qx 1", "interval": "1s", "retries": 2}
    common = {"stop_grace_period": "1s", "labels": {"fleetwarden.follow": "digest"}}
    app = {"image": IMAGE, "depends_on": ["db"], "healthcheck": check_db}
    services = {"db": common | {"image": registry.shop}, "app": app | {"stop_grace_period": "1s"}}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": services}))
    rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "--wait")
    with (world.config / ".env").open("a") as settings:
        settings.write("DEPLOY_WATCH_POLL=1\n")
    manage(world, selector="other!=false")
    check(world)
    update(world, registry, "2")

    def approvals():
        return [each for each in world.ask("/approvals")["items"] if "its dependant shop-app" in str(each)]

    [approval] = wait_for(approvals, lambda: world.run("history", "shop-db").out)
    assert rig.version("shop-db-1") == "2"
    assert world.run("approvals", "grant", approval["id"]).code == 0
    eventually(lambda: world.ask("/services/shop-app")["status"] == "up")


@not_on_podman("assigns addresses in turn")
def test_a_proxy_that_has_cached_the_address_passes_a_good_update_and_fails_a_broken_one(
    world, rig, registry, tmp_path
):
    class Proxy(BaseHTTPRequestHandler):
        def do_GET(self):
            # After a failure in the first deploy's stop, the URL would count as unreliable for a minute.
            works = not deployed.is_set() or network.get(address, 8080, "/")
            self.send_response(200 if works else 502)
            self.end_headers()

    deployed = threading.Event()
    registry.push("shop", "latest", "1")
    web = {"image": registry.shop, "depends_on": ["setup"], "labels": {"fleetwarden.follow": "digest"}}
    services = {"setup": {"image": IMAGE}, "web": web, "other": {"image": IMAGE, "depends_on": ["web"]}}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": services}))
    rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d")
    rig.docker("rm", "--force", "shop-setup-1")  # its lower address is now free
    [address] = rig.inspect(".NetworkSettings.Networks.shop_default.IPAddress", "shop-web-1")
    with closing(Network(rig.folder)) as network, HTTPServer(("127.0.0.1", 0), Proxy) as proxy, ExitStack() as stack:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        stack.callback(proxy.shutdown)
        manage(world, watch=WATCH | {"http": f"http://127.0.0.1:{proxy.server_port}/"})
        update(world, registry, "2")
        assert wait_for(lambda: network.get(address, 8080, "/"), rig.names).strip() == "2"
        deployed.set()
        await_states(world, "current")
        update(world, registry, "3", command=SERVES.replace("8080", "8081"))
        eventually(lambda: finished(world, "rollback_service") == ["succeeded"])
        assert "watch.http failed 3 times" in str(world.ask("/journal?kind=notice"))
        assert wait_for(lambda: network.get(address, 8080, "/"), rig.names).strip() == "2"


def test_a_manual_deploy_of_a_moving_tag_asks_the_registry_and_spares_a_local_build(world, rig, registry, tmp_path):
    def deploy():
        count = len(finished(world, "deploy_service"))
        assert world.run("deploy", "web", f"{registry.shop}:latest", "--reason", "test").code == 0
        eventually(lambda: len(finished(world, "deploy_service")) > count)
        return rig.version("shop-web-1"), world.ask("/executions")["items"][0]["detail"]

    registry.push("shop", "latest", "1")
    compose(rig, tmp_path, f"{registry.shop}:latest")
    entry = {"name": "web", "docker": {"compose": {"project": "shop", "service": "web"}}}
    world.write("fleet.yml", json.dumps({"version": 1, "services": [entry]}))
    world.up()
    world.wait_until_up("web")
    registry.push("shop", "latest", "2")
    assert deploy()[0] == "2"
    Path(rig.client["DOCKER_CONFIG"], "config.json").write_text("{}")
    assert "the registry was not checked" in deploy()[1]
    login_file(Path(rig.client["DOCKER_CONFIG"]), registry.host)
    rig.build(f"{registry.shop}:latest", "ENV VERSION=local")
    assert [deploy()[0], deploy()[0]] == ["local", "local"]


def test_labels_of_the_image_itself_are_not_settings(world, rig):
    image = rig.build("localhost/labelled:1", "LABEL fleetwarden.follow=major")
    rig.compose("shop", replicas=1, probe=False, image=image)
    world.write("fleet.yml", json.dumps({"version": 1, "discover": [{"from": "docker", "selector": "other!=false"}]}))
    world.up()
    world.wait_until_up("shop-web")
    assert world.json("updates", "check")["items"] == []


def test_selectors_on_watchtowers_labels_honour_them_and_a_migration(world, rig, registry, tmp_path):
    selectors = [
        {"from": "docker", "selector": f"{WATCHTOWER}.monitor-only=true", "follow": "digest", "mode": "observe"},
        {"from": "docker", "selector": f"{WATCHTOWER}.enable=true", "follow": {"track": "digest", "interval_s": "1d"}},
    ]
    radius = {"max_targets": 20, "window_s": "1h"}
    rule = {"kind": "deploy_service", "target": "*", "source": "follow", "tier": "auto_notify", "blast_radius": radius}
    world.write("fleet.yml", json.dumps({"version": 1, "discover": selectors}))
    world.write("policy.yml", json.dumps({"version": 1, "rules": [rule]}))
    images = {"told": "a", "left": "a", "taken": "b", "migrate": "c", "web": "c", "worker": "c"}
    labels = {"told": {"enable": "true", "monitor-only": "True"}, "left": {"enable": "False"}, "migrate": {}}
    services = {
        name: {
            "image": f"{registry.host}/{image}",
            "network_mode": "none",
            "labels": {f"{WATCHTOWER}.{key}": value for key, value in labels.get(name, {"enable": "1"}).items()},
        }
        for name, image in images.items()
    }
    services["migrate"]["command"] = "true"
    services["web"]["depends_on"] = {"migrate": {"condition": "service_completed_successfully"}}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": services}))
    for image in "abc":
        registry.push(image, "latest", f"{image}1")
    rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d")
    world.up()
    await_states(world, "current")
    for image in "abc":
        registry.push(image, "latest", f"{image}2")
    check(world)
    [approval] = wait_for(lambda: world.ask("/approvals")["items"], lambda: world.run("updates").out)
    eventually(lambda: finished(world, "deploy_service"))
    running = {name: rig.version(f"shop-{name}-1") for name in images.keys() - {"migrate"}}
    assert running == {"told": "a1", "left": "a1", "taken": "b2", "web": "c1", "worker": "c1"}
    assert "it runs its job migrate" in str(approval)


def test_a_slow_compose_delays_an_update_and_asks_nobody(world, rig, registry, tmp_path):
    registry.push("shop", "latest", "1")
    compose(rig, tmp_path, registry.shop)
    (slow := tmp_path / "docker").write_text(f'#!/bin/sh\nsleep 5\nexec {shutil.which("docker")} "$@"\n')
    slow.chmod(0o755)
    world.env["PATH"] = f"{tmp_path}:{world.env['PATH']}"
    manage(world)
    update(world, registry, "2")
    assert (rig.version("shop-web-1"), world.ask("/approvals")["items"]) == ("2", [])


def test_a_release_by_compose_on_staging_verifies_its_digest(world, rig, registry, tmp_path):
    registry.push("shop", "latest", "1")
    compose(rig, tmp_path, registry.shop, ["staging", "web"])
    manage(world)
    rules = [{"kind": "deploy_service", "target": "*", "tier": "auto", "verified_on": {"target": "*-staging"}}]
    world.write("policy.yml", json.dumps({"version": 1, "rules": rules}))
    registry.push("shop", "latest", "2")
    eventually(lambda: "verified_on" in str(world.ask("/policy")))
    assert "has not passed its watch on *-staging" in check(world)
    rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d", "--pull=always", "staging")
    eventually(lambda: finished(world, "deploy_service") == ["succeeded"])
    assert rig.version("shop-web-1") == "2"


@pytest.mark.parametrize("code", [0, 1])
def test_a_late_exit_without_a_restart_policy_is_rolled_back_and_is_no_job(world, rig, registry, tmp_path, code):
    registry.push("shop", "latest", "1")
    web = {"image": registry.shop, "network_mode": "none", "labels": {"fleetwarden.follow": "digest"}}
    other = {"image": registry.shop, "network_mode": "none", "restart": "always"}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": {"web": web, "other": other}}))
    rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d")
    manage(world, watch=WATCH | {"window_s": 60})
    update(world, registry, "2", command=f"httpd -p 8080; sleep 8; exit {code}")
    eventually(lambda: finished(world, "rollback_service") == ["succeeded"])
    assert rig.version("shop-web-1") == "1"


def test_a_local_build_of_a_followed_tag_is_not_replaced(world, rig, registry, tmp_path):
    registry.push("shop", "stable", "published")
    compose(rig, tmp_path, rig.build(f"{registry.shop}:stable", "ENV VERSION=hotfix"))
    manage(world, state="error" if CONFIGURATION.store == "overlay2" else "held")
    registry.push("shop", "stable", "newer")
    assert "built or loaded locally" in " ".join(check(world).split())
    assert (rig.version("shop-web-1"), world.ask("/executions")["items"]) == ("hotfix", [])


def test_a_service_is_updated_after_its_moved_tag_was_pulled_by_hand(world, rig, registry, tmp_path):
    registry.push("shop", "latest", "1")
    compose(rig, tmp_path, registry.shop)
    registry.push("shop", "latest", "2")
    rig.docker("pull", registry.shop)
    manage(world)
    assert (rig.version("shop-web-1"), finished(world, "deploy_service")) == ("2", ["succeeded"])


@pytest.mark.deep
def test_an_update_names_a_service_that_it_leaves_on_the_old_image(world, rig, registry, tmp_path):
    registry.push("shop", "latest", "1")
    worker = {"image": registry.shop, "network_mode": "none"}
    services = {"web": worker | {"labels": {"fleetwarden.follow": "digest"}}, "worker": worker}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": services}))
    rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d")
    manage(world)
    update(world, registry, "2")
    assert "the old image still runs in worker" in str(world.ask("/actions"))
