"""`discover`, `init --from`, label selectors, and the examples as their pages describe them."""

import json
import shutil

import pytest
import yaml

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_compose_healing import actions, await_passes
from tests.docker_rig import IMAGE, ROOT, SCRIPT, code_blocks

pytestmark = pytest.mark.needs("docker")
QUICK = {"FLEET_DATA_DIR": "fleet/data", "FLEET_HTTP_PORT": "0", "FLEET_RECONCILER_INTERVAL": "0.3"}


def services(world):
    return {service["name"]: service["status"] for service in world.ask("/status")["services"]}


def example(world, name):
    shutil.copytree(ROOT / "examples" / name, world.config, dirs_exist_ok=True, ignore=lambda *_: [".fleetwarden"])
    return code_blocks(world.config / "README.md")


@pytest.mark.deep
def test_a_discovered_registry_loads_and_causes_no_action(world, rig):
    rig.compose("shop", replicas=2, probe=False)
    rig.swarm("api", replicas=1)
    for name in ("123", "1e3", "x" * 70 + "_"):
        rig.docker("run", "--detach", "--network=none", f"--name={name}", IMAGE)
    rig.docker("create", "--name=unused", IMAGE)
    found = world.run("discover", "docker").out
    assert "# Skipped container unused: it is not running" in found
    world.write("fleet.yml", found + world.run("discover", "swarm").out.partition("services:")[2])
    world.up()
    await_passes(world)
    assert list(services(world).values()) == ["up"] * 5
    assert {"shop-web", "api", "123", "1e3"} < set(services(world))
    assert actions(world) == []


@pytest.mark.deep
def test_init_from_docker_only_simulates(world, rig):
    _, [name] = rig.compose("shop", replicas=1)
    policy = (world.config / "policy.yml").read_text()
    shutil.rmtree(world.config)
    assert "cannot reach Docker" in world.run("init", "--from", "docker", "--endpoint", f"unix://{rig.folder}/x").err
    assert "needs --from" in world.run("init", "--selector", "a").err
    assert "invalid selector" in world.run("init", "--from", "docker", "--selector", "a,=b").err
    assert not world.config.exists()
    assert "Services found: 1" in world.run("init", "--from", "docker").out
    assert f"\nDOCKER_HOST={world.env.pop('DOCKER_HOST')}\n" in (world.config / ".env").read_text()
    world.write("policy.yml", policy)
    world.up(**QUICK)
    rig.make_unhealthy(name)
    eventually(lambda: "would restart" in str(world.ask("/executions")))
    assert not rig.answers(name)


@pytest.mark.deep
def test_the_compose_example_follows_labelled_containers_and_heals_them(world, rig):
    (compose_up, _), (break_one, explain) = example(world, "04-compose-healing")
    rig.compose("unlabelled", replicas=1, probe=False)
    world.up(**QUICK)
    rig.shell([compose_up], world.config, IMAGE=IMAGE)
    eventually(lambda: services(world) == {"shop-web": "up"})
    before = rig.started("shop-web-1", "shop-web-2")
    rig.shell([break_one], world.config)
    eventually(lambda: rig.started("shop-web-2") != before[1:])
    assert rig.started("shop-web-1") == before[:1]
    assert "health check" in " ".join(world.shell(f"cd fleet; FLEET_DATA_DIR=data {explain}").out.split())
    rig.script("stop-engine")
    try:
        eventually(lambda: "discover: cannot reach" in str(world.ask("/status")))
        assert list(services(world)) == ["shop-web"]
    finally:
        rig.script("start-engine")
    rig.shell(["docker compose down"], world.config)
    eventually(lambda: services(world) == {})
    assert len(actions(world)) == 1


@pytest.mark.needs("prometheus")
@pytest.mark.deep
def test_the_swarm_example_scales_on_load_and_reports_a_stack_deploy_as_drift(world, rig):
    (deploy, prometheus, up), (load, explain) = example(world, "05-swarm-autoscaling")

    def ask(command):
        return rig.shell([f"fleetwarden --config . {command} --json"], world.config)

    rig.shell([deploy], world.config, IMAGE=IMAGE)
    eventually(lambda: rig.tasks("jobs_worker") and rig.tasks("jobs_queue"))
    first = rig.tasks("jobs_worker")
    command = [SCRIPT, "run", rig.folder, "sh", "-c", f"cd fleet; {prometheus} exec {up}"]
    world.start(command, until="Console ", TMPDIR=str(world.folder))
    rig.shell([load], world.config)
    eventually(lambda: len(rig.tasks("jobs_worker")) == 3)
    eventually(lambda: '"verified"' in ask("intents list"))
    assert first < rig.tasks("jobs_worker")
    assert "jobs_waiting" in rig.shell([explain], world.config)
    rig.shell([deploy], world.config, IMAGE=IMAGE)
    eventually(lambda: json.loads(ask("status"))["services"][0]["foreign"])
    eventually(lambda: rig.inspect(".Spec.Mode.Replicated.Replicas", "jobs_worker") == ["3"])


@pytest.mark.deep
def test_a_selected_container_keeps_its_name_when_a_compose_service_proposes_the_same(world, rig):
    rig.docker("run", "--detach", "--network=none", "--name=shop-web", "--label=fw=true", IMAGE)
    world.write("fleet.yml", "version: 1\ndiscover: [{from: docker, selector: fw=true}]\n")
    world.up(**QUICK)
    eventually(lambda: services(world) == {"shop-web": "up"})
    rig.compose("shop", replicas=2, probe=False, labels={"fw": "true"})
    eventually(lambda: list(services(world).values()) == ["up", "up"])
    assert [replica["id"] for replica in world.ask("/services/shop-web")["instances"]] == ["shop-web"]


@pytest.mark.deep
def test_compose_dependencies_are_imported_except_those_on_jobs(world, rig):
    plain = {"image": IMAGE, "network_mode": "none"}
    needs = {name: {"condition": "service_started"} for name in ("db", "cache")}
    needs["migrate"] = {"condition": "service_completed_successfully"}
    file = {"db": plain, "cache": plain, "migrate": {**plain, "command": "true"}, "web": {**plain, "depends_on": needs}}
    rig.docker("compose", "-p", "shop", "-f", "-", "up", "--detach", stdin=json.dumps({"services": file}))
    found = yaml.safe_load(world.run("discover", "docker").out)["services"]
    assert [entry["name"] for entry in found] == ["shop-cache", "shop-db", "shop-migrate", "shop-web"]
    assert [entry.get("depends_on") for entry in found] == [None, None, None, ["shop-cache", "shop-db"]]
    assert "add one to: shop-cache, shop-db, shop-web." in world.run("discover", "docker").out
    declared = {"name": "database", "docker": {"compose": {"project": "shop", "service": "db"}}}
    selector = {"from": "docker", "selector": "com.docker.compose.project", "prefix": "h1-"}
    world.write("fleet.yml", json.dumps({"version": 1, "services": [declared], "discover": [selector]}))
    world.up(**QUICK)
    eventually(lambda: "h1-shop-web" in services(world))
    assert world.ask("/services/h1-shop-web")["depends_on"] == ["h1-shop-cache", "database"]
