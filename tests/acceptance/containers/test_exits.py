"""The shipped program starts what an engine restart has stopped, and reports what it must not run again."""

import json
import signal

import pytest

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_compose_healing import actions, await_passes
from tests.acceptance.containers.test_revisions import POLICY
from tests.docker_rig import IMAGE, PODMAN, not_on_podman

pytestmark = pytest.mark.needs("docker")


def manage(world, rig, containers, **env):
    for name, options in containers.items():
        rig.docker("run", "--detach", "--network=none", f"--name={name}", *options, IMAGE)
    services = [{"name": name, "docker": {"container": name}} for name in containers]
    world.write("fleet.yml", json.dumps({"version": 1, "services": services}))
    world.write("policy.yml", POLICY)
    world.up(**env)
    world.wait_until_up(*containers)


@pytest.mark.deep
def test_an_engine_restart_is_neither_an_operators_stop_nor_a_storm(world, rig):
    running = {"web": [], "db": [], "reloaded": ["--restart=unless-stopped"]}
    manage(world, rig, {**running, "stopped": []})
    rig.docker("kill", "--signal=HUP", "reloaded")
    rig.docker("stop", "stopped")
    eventually(lambda: world.ask("/services/stopped")["reason_code"] in ("stopped", "foreign_held"))
    rig.script("stop-engine")
    rig.script("start-engine")
    eventually(lambda: set(rig.inspect(".State.Status", *running)) == {"running"})
    await_passes(world)
    assert rig.inspect(".State.Status", "stopped") == ["exited"]
    assert {kind for kind, *_ in actions(world)} == {"start_service"}


@pytest.mark.deep
def test_a_server_that_exits_with_code_0_is_notified_and_not_restarted(world, rig):
    manage(world, rig, {"web": []}, BLOCKED_PAGE_S="1")
    rig.docker("exec", "--detach", "web", "kill", "1")
    eventually(lambda: "web is down, 0 of 1 ready. It is not repaired automatically" in str(world.ask("/journal")))
    assert "exited with code 0" in world.ask("/services/web")["reason"]
    assert actions(world) == []


@pytest.mark.deep
def test_removed_containers_are_no_storm(world, rig):
    manage(world, rig, {name: [] for name in ("web", "one", "two", "three")})
    await_passes(world)
    rig.docker("rm", "--force", "one", "two", "three")
    await_passes(world)
    assert world.ask("/services/one")["status"] == "unknown"
    assert "storm" not in str(world.ask("/journal"))


def causes(world):
    incidents = (world.ask(f"/incidents/{each['id']}") for each in world.ask("/incidents?state=open")["items"])
    return {service["name"]: each["cause"] for each in incidents for service in each["services"]}


@pytest.mark.deep
def test_a_restart_by_hand_whose_start_fails_is_an_incident(world, rig, tmp_path):
    (file := tmp_path / "mounted").touch()
    manage(world, rig, {"web": [f"--mount=type=bind,src={file},dst=/mounted"]})
    file.unlink()
    with pytest.raises(AssertionError):
        rig.docker("restart", "web")
    cause = f"{file} went missing" if PODMAN else "cannot start"  # Podman keeps no error of a start
    eventually(lambda: cause in causes(world).get("web", "") and cause in str(world.ask("/journal?kind=notice")))


@not_on_podman("cannot tell a stop from a crash under --rm")
@pytest.mark.deep
def test_a_selected_container_that_its_crash_removes_has_an_incident_until_it_runs_again(world, rig):
    def run(name):
        rig.docker("run", "--detach", "--rm", "--label=managed", "--network=none", f"--name={name}", IMAGE)

    run("web")
    run("stopped")
    world.write("fleet.yml", "version: 1\ndiscover: [{from: docker, selector: managed, mode: live}]")
    world.write("policy.yml", POLICY)
    plane = world.up()
    world.wait_until_up("web", "stopped")
    rig.crash("web")
    rig.docker("stop", "stopped")
    eventually(lambda: [each["name"] for each in world.ask("/services")["items"]] == ["web"])
    eventually(lambda: "--rm" in causes(world).get("web", ""))
    plane.ends(signal.SIGTERM)
    world.up()
    await_passes(world)
    assert [each["name"] for each in world.ask("/services")["items"]] == ["web"]
    assert (list(causes(world)), actions(world)) == (["web"], [])
    run("web")
    world.wait_until_up("web")


@pytest.mark.deep
@not_on_podman("names no signal in its events")
def test_a_slow_stop_by_hand_is_no_outage(world, rig):
    check = ["--health-cmd=test ! -e /draining", "--health-interval=1s", "--health-retries=2"]
    manage(world, rig, {"web": [*check, "--stop-signal=WINCH", "--stop-timeout=300"]})
    rig.docker("kill", "--signal=WINCH", "web")
    await_passes(world)
    rig.docker("exec", "web", "touch", "/draining")
    eventually(lambda: world.ask("/services/web")["availability"] == "stopped_by_hand")
    assert (causes(world), actions(world)) == ({}, [])


@pytest.mark.deep
def test_a_start_is_noticed_before_the_next_full_pass(world, rig):
    rig.docker("create", "--network=none", "--name=app", IMAGE)
    world.write("fleet.yml", "version: 1\nservices: [{name: app, docker: {container: app}}]")
    world.up(FLEET_RECONCILER_INTERVAL="3600")
    eventually(lambda: "created" in str(world.ask("/status")))
    rig.docker("start", "app")
    eventually(lambda: world.ask("/status")["services"][0]["status"] == "up")
    assert world.ask("/incidents")["items"] == []


@pytest.mark.deep
@pytest.mark.parametrize("with_plane", [False, True])
def test_a_container_that_an_engine_restart_removes_opens_an_incident(world, rig, with_plane):
    rig.docker("run", "--detach", "--rm", "--network=none", "--name=web", "--label=autoheal=true", IMAGE)
    world.write("fleet.yml", json.dumps({"version": 1, "discover": [{"from": "docker", "selector": "autoheal"}]}))
    plane = world.up()
    world.wait_until_up("web")
    rig.docker("run", "--detach", "--network=none", "--name=later", "--label=autoheal=true", IMAGE)
    eventually(lambda: world.ask("/services")["items"][1:])  # the selector has run since that observation
    if with_plane:
        plane.ends(signal.SIGTERM)
    rig.script("stop-engine")
    rig.script("start-engine")
    if with_plane:
        world.up()
    eventually(lambda: "web" in causes(world) and "run with --rm" in str(world.ask("/services/web")))
    rig.docker("run", "--detach", "--rm", "--network=none", "--name=web", IMAGE)  # without the label
    eventually(lambda: [each["name"] for each in world.ask("/services")["items"]] == ["later"])
