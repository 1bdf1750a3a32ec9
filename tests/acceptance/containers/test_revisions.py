"""The shipped program tells the images behind one tag apart."""

import json

import pytest

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_compose_healing import actions, await_passes, web
from tests.docker_rig import IMAGE, NEXT_IMAGE

pytestmark = pytest.mark.needs("docker")
TAG = "localhost/app:release"
POLICY = "version: 1\ndefaults: {tier: auto}\n"


def manage(world, project, **fields):
    entry = {
        "name": "web",
        "docker": {"compose": {"project": project, "service": "web"}, "trust_clone": True},
        **fields,
    }
    entry["watch"] = {"window_s": 600, "poll_s": 1, "grace_s": 1}
    world.write("fleet.yml", json.dumps({"version": 1, "services": [entry]}))
    world.write("policy.yml", POLICY)
    world.up()


def propose(world, kind, *options):
    eventually(lambda: web(world)["open_action"] is None)
    ran = world.run("action", "propose", kind, "web", *options, "--reason", "test")
    return " ".join((ran.out + ran.err).split())


def finished(world, kind):
    return [state for each, _, state in actions(world) if each == kind and state in ("succeeded", "failed")]


@pytest.mark.deep
def test_a_rebuilt_image_under_a_quarantined_tag_is_deployed(world, rig):
    project, [name] = rig.compose(replicas=1, probe=False)
    manage(world, project, version=rig.build(TAG, "CMD exit 3"))
    eventually(lambda: web(world)["reason_code"] == "version_quarantined")
    assert "quarantine" in propose(world, "deploy", "--version", TAG)
    assert finished(world, "deploy_service") == ["failed"]
    rig.build(TAG, "ENV VERSION=fixed")
    eventually(lambda: "succeeded" in finished(world, "deploy_service"))
    eventually(lambda: web(world)["reason_code"] == "as_declared")
    assert (rig.version(name), web(world)["notes"]) == ("fixed", [])


@pytest.mark.deep
def test_a_failed_release_under_the_running_tag_is_rolled_back_to_the_image_that_ran(world, rig):
    rig.docker("tag", IMAGE, TAG)
    project, [name] = rig.compose(replicas=1, image=TAG)
    manage(world, project)
    eventually(lambda: web(world)["status"] == "up")
    rig.docker("tag", NEXT_IMAGE, TAG)
    propose(world, "deploy", "--version", TAG)
    eventually(lambda: finished(world, "deploy_service") == ["succeeded"])
    rig.docker("exec", name, "touch", "/tmp/broken")
    eventually(lambda: finished(world, "rollback_service") == ["succeeded"])
    assert rig.version(name) == "1"
    assert "quarantine" in propose(world, "deploy", "--version", TAG)
    propose(world, "scale", "--replicas", "2")
    eventually(lambda: finished(world, "scale_service") == ["succeeded"])
    assert [rig.version(each) for each in rig.names()] == ["1", "1"]


@pytest.mark.deep
def test_a_manual_rollback_undoes_another_tools_release_under_the_same_tag(world, rig):
    rig.docker("tag", IMAGE, TAG)
    project, [name] = rig.compose(replicas=1, probe=False, image=TAG)
    manage(world, project)
    await_passes(world)
    rig.docker("tag", NEXT_IMAGE, TAG)
    rig.compose(project, replicas=1, probe=False, image=TAG)
    await_passes(world)
    propose(world, "rollback")
    eventually(lambda: finished(world, "rollback_service") == ["succeeded"])
    assert rig.version(name) == "1"
    assert "not rolled back" in propose(world, "rollback")


@pytest.mark.deep
def test_a_swarm_service_whose_template_is_in_quarantine_is_not_scaled_up(world, rig):
    rig.swarm("api", "--update-monitor=1ms", replicas=1)
    entry = {"name": "web", "version": rig.broken_image(), "docker": {"swarm": "api"}}
    entry["watch"] = {"window_s": 8, "poll_s": 1, "grace_s": 1}
    world.write("fleet.yml", json.dumps({"version": 1, "services": [entry]}))
    world.write("policy.yml", POLICY + "rules: [{kind: rollback_service, target: web, tier: forbidden}]\n")
    world.up()
    eventually(lambda: world.ask("/quarantines")["items"])
    assert "which is in quarantine; roll back" in propose(world, "scale", "--replicas", "3")
    assert rig.inspect(".Spec.Mode.Replicated.Replicas", "api") == ["1"]


@pytest.mark.deep
@pytest.mark.parametrize("replicas", [1, 2])
def test_a_start_first_release_that_crashes_on_swarm_fails_while_the_old_tasks_count_as_ready(world, rig, replicas):
    health = ("--health-cmd=cat /tmp/index.html", "--health-interval=1s")
    rig.swarm("api", "--update-order=start-first", *health, replicas=replicas)
    entry = {"name": "web", "docker": {"swarm": "api"}, "watch": {"window_s": 600, "poll_s": 1, "grace_s": 1}}
    world.write("fleet.yml", json.dumps({"version": 1, "services": [entry]}))
    world.write("policy.yml", POLICY)
    world.up()
    eventually(lambda: web(world)["status"] == "up")
    await_passes(world)
    rig.docker("service", "update", "--detach", "--no-resolve-image", f"--image={rig.broken_image()}", "api")
    eventually(lambda: world.ask("/approvals")["items"])
    [approval] = world.ask("/approvals")["items"]
    assert (approval["kind"], "exited with code 3" in json.dumps(approval)) == ("rollback_service", True), approval
    assert web(world)["ready"] == replicas
    assert world.run("approvals", "grant", approval["id"]).code == 0
    eventually(lambda: [each["status"] for each in web(world)["instances"]] == ["up"] * replicas)
