"""An update of the shipped program backs up first, and asks before an image looks for its data elsewhere."""

import json
import signal

import pytest

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_revisions import finished
from tests.acceptance.containers.test_updates import (
    WATCHTOWER,
    await_states,
    check,
    manage,
    registry,  # noqa: F401 (a fixture)
    update,
)
from tests.docker_rig import CONFIGURATION, IMAGE
from tests.live.recovery.waiting import wait_for

pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry")]
SERVICE = {"network_mode": "none", "stop_grace_period": "1s", "volumes": ["data:/data"]}


@pytest.fixture
def shop(rig, registry, tmp_path):  # noqa: F811
    def up(pre_stop=None, **labels):
        registry.push("shop", "latest", "1")
        web = SERVICE | {"image": registry.shop, "labels": {"fleetwarden.follow": "digest", **labels}}
        web |= {"pre_stop": [{"command": ["sh", "-c", pre_stop]}]} if pre_stop else {}
        services = {"web": web | {"environment": {"DB_PASSWORD": "hunter2-hunter2"}}, "db": SERVICE | {"image": IMAGE}}
        (tmp_path / "compose.yml").write_text(json.dumps({"services": services, "volumes": {"data": {}}}))
        rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d")
        return registry

    return up


def before(script, **more):
    return {"fleetwarden.rollout": json.dumps({"before": {"command": ["sh", "-c", script], **more}})}


def in_db(rig, script):
    return rig.docker("exec", "shop-db-1", "sh", "-c", script).split()


@pytest.mark.deep
def test_a_failed_backup_holds_the_update_with_its_output_until_a_check_finds_it_working(world, rig, shop):
    failure = "true --password Zq7xK9Vd2; echo no space for $$DB_PASSWORD or Zq7xK9Vd2; exit 3"
    script = f"test -e /data/space || {{ {failure}; }}; cat /tmp/index.html >/data/backup"
    images = shop(**before(script))
    manage(world, hooks=True)
    started = rig.started("shop-web-1")
    update(world, images, "2")
    await_states(world, "held")
    [action] = world.ask("/actions")["items"]
    assert "exited with code 3, so nothing was replaced; last output: no space for *** or ***" in action["detail"]
    assert (rig.started("shop-web-1"), world.ask("/quarantines")["items"]) == (started, [])
    in_db(rig, "touch /data/space")
    check(world)
    await_states(world, "current")
    assert (rig.version("shop-web-1"), in_db(rig, "cat /data/backup")) == ("2", ["1"])


@pytest.mark.deep
@pytest.mark.parametrize("delay_s", [0, 2])
def test_a_failed_pre_stop_hook_holds_the_update_before_the_stop(world, rig, shop, delay_s):
    images = shop(pre_stop=f"sleep {delay_s}; test -e /data/space")
    manage(world)
    started = rig.started("shop-web-1")
    update(world, images, "2")
    await_states(world, "held")
    assert "pre_stop hook of shop-web-1 exited with code 1, so nothing was replaced" in str(world.ask("/updates"))
    assert (rig.started("shop-web-1"), world.ask("/quarantines")["items"]) == (started, [])
    assert sorted(rig.names()) == ["shop-db-1", "shop-web-1"]
    in_db(rig, "touch /data/space")
    check(world)
    await_states(world, "current")
    assert rig.version("shop-web-1") == "2"


@pytest.mark.deep
@pytest.mark.parametrize(("last", "result", "version"), [("true", "succeeded", "2"), ("seq 9999", "failed", "1")])
def test_a_backup_in_another_service_runs_once_although_the_plane_is_killed(world, rig, shop, last, result, version):
    images = shop()
    script = f"hostname >>/data/runs; until test -e /data/go; do sleep 0.2; done; {last}"
    rollout = {"before": {"service": "db", "command": ["sh", "-c", script]}}
    web = {"name": "web", "docker": {"compose": {"project": "shop", "service": "web"}}, "follow": "digest"}
    world.write("fleet.yml", json.dumps({"version": 1, "services": [web | {"rollout": rollout}]}))
    world.write("policy.yml", json.dumps({"version": 1, "defaults": {"tier": "auto"}}))
    plane = world.up()
    await_states(world, "current")
    images.push("shop", "latest", "2")
    check(world)
    eventually(lambda: in_db(rig, "cat /data/runs; true"))
    plane.ends(signal.SIGKILL)
    world.up()
    wait_for(lambda: "waiting for its backup" in world.run("rollout", "status", "web").out, lambda: "it does not wait")
    assert rig.version("shop-web-1") == "1"
    in_db(rig, "touch /data/go")
    eventually(lambda: finished(world, "deploy_service"))
    if CONFIGURATION.engine != "system" and finished(world, "deploy_service") == ["succeeded"]:
        result, version = "succeeded", "2"  # a recent engine keeps the result of a command whose output nobody read
    assert finished(world, "deploy_service") == [result]
    assert ("whose result is unknown" in str(world.ask("/actions"))) == (result == "failed")
    assert (rig.version("shop-web-1"), in_db(rig, "cat /data/runs")) == (version, in_db(rig, "hostname"))


@pytest.mark.deep
@pytest.mark.parametrize(
    ("labels", "state", "reason"),
    [
        ({f"{WATCHTOWER}.lifecycle.pre-update": "exit 75"}, "waiting", "exited with code 75"),
        (before("sleep 60", timeout_s=1), "held", "has not ended after 1 s"),
    ],
    ids=["later", "timeout"],
)
def test_a_backup_that_declines_or_hangs_replaces_nothing(world, rig, shop, labels, state, reason):
    images = shop(**labels)
    manage(world, hooks=True)
    update(world, images, "2")
    eventually(lambda: reason in str(world.ask("/updates")["items"]))
    await_states(world, state)
    assert (rig.version("shop-web-1"), world.ask("/incidents")["items"]) == ("1", [])


@pytest.mark.deep
def test_watchtowers_hook_holds_the_update_unless_the_selector_allows_it(world, rig, shop):
    images = shop(**{f"{WATCHTOWER}.lifecycle.pre-update": "touch /data/backup"})
    manage(world)
    images.push("shop", "latest", "2")
    check(world)
    [approval] = wait_for(lambda: world.ask("/approvals")["items"], lambda: world.run("updates").out)
    assert "pre-update hook would not run" in str(approval)
    assert (rig.version("shop-web-1"), in_db(rig, "ls /data")) == ("1", [])


@pytest.mark.deep
def test_an_image_that_moves_its_data_waits_for_a_person_before_anything_stops(world, rig):
    old = rig.build("localhost/db:17", "ENV DATA=/var/db/data\nVOLUME /var/db/data")
    new = rig.build("localhost/db:18", "ENV DATA=/var/db/18/data\nVOLUME /var/db")
    rig.docker("run", "--detach", "--name=db", "--network=none", "--stop-timeout=1", "--volume=db:/var/db/data", old)
    world.write("policy.yml", json.dumps({"version": 1, "defaults": {"tier": "auto"}}))
    entry = {"name": "db", "docker": {"container": "db"}}
    world.write("fleet.yml", json.dumps({"version": 1, "services": [entry | {"version": old}]}))
    world.up()
    eventually(lambda: world.ask("/services/db")["status"] == "up")
    started = rig.started("db")
    world.write("fleet.yml", json.dumps({"version": 1, "services": [entry | {"version": new}]}))
    wait_for(lambda: world.ask("/services/db/rollout")["state"] == "paused", lambda: world.run("status").out)
    message = world.ask("/services/db/rollout")["message"]
    assert "drops the volume /var/db/data, and adds the volume /var/db, and changes DATA from /var/db/data" in message
    assert rig.started("db") == started
    assert world.run("rollout", "promote", "db").code == 0
    wait_for(lambda: finished(world, "deploy_service") == ["succeeded"], lambda: world.run("status").out)
    assert rig.inspect(".Config.Image", "db") == [new]


@pytest.mark.deep
def test_a_service_that_is_down_takes_its_fix_without_a_backup_once_a_person_agrees(world, rig, shop):
    images = shop(**before("true"))
    manage(world, hooks=True)
    world.write("policy.yml", json.dumps({"version": 1, "rules": [{"kind": "deploy_service", "tier": "auto"}]}))
    images.push("shop", "2", "2")
    rig.crash("shop-web-1")
    eventually(lambda: world.ask("/services/shop-web")["status"] == "down")
    assert world.run("deploy", "shop-web", f"{images.shop}:2", "--reason", "a fix").code == 0
    eventually(lambda: "rollout promote shop-web" in str(world.ask("/incidents?state=open")["items"]))
    assert world.run("rollout", "promote", "shop-web").code == 0
    eventually(lambda: finished(world, "deploy_service") == ["succeeded"])
    assert rig.version("shop-web-1") == "2"


@pytest.mark.deep
def test_old_code_on_migrated_data_pages_and_names_the_backup(world, rig, registry, tmp_path):  # noqa: F811
    registry.push("shop", "latest", "1")
    rollout = json.dumps({"jobs": "run", "snapshot": "off", "before": {"command": ["true"]}})
    labels = {"fleetwarden.follow": "digest", "fleetwarden.rollout": rollout}
    awaits = {"migrate": {"condition": "service_completed_successfully"}}
    services = {
        "migrate": SERVICE | {"image": registry.shop, "command": ["true"]},
        "web": SERVICE | {"image": registry.shop, "labels": labels, "depends_on": awaits},
    }
    (tmp_path / "compose.yml").write_text(json.dumps({"services": services, "volumes": {"data": {}}}))
    rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d")
    manage(world, hooks=True)
    update(world, registry, "2", command="exit 3")

    def pages():
        return [each for each in world.ask("/journal?kind=notice")["items"] if each["severity"] == "critical"]

    wait_for(pages, lambda: world.run("incidents").out)
    [deploy] = world.ask("/actions")["items"]
    assert pages()[0]["summary"].endswith(f"restore the backup that its deploy made after {deploy['started_at']}")
    assert pages()[0]["detail"]["command"] == f"fleetwarden executions show {deploy['id']}"
