"""The shipped program heals a Compose service on a real engine."""

import json

import pytest

from tests.acceptance.cli.world import eventually
from tests.docker_rig import IMAGE, NEXT_IMAGE

pytestmark = pytest.mark.needs("docker")


def manage(world, project, fields="", **env):
    block = f"docker: {{compose: {{project: {project}, service: web}}}}"
    world.write("fleet.yml", f"version: 1\nservices:\n  - {{name: web, {fields}{block}}}\n")
    world.up(**env)
    eventually(lambda: web(world)["status"] == "up")


def web(world):
    return world.ask("/services/web")


def actions(world):
    return [(action["kind"], action["params"], action["state"]) for action in world.ask("/actions")["items"]]


def await_restart(world, name):
    eventually(lambda: actions(world) == [("restart_service", {"replica": name}, "succeeded")])


def await_passes(world):
    def passes():
        return world.ask("/status")["controllers"]["fleet_reconciler"]["passes"]

    before = passes()
    eventually(lambda: passes() >= before + 3)


@pytest.mark.deep
def test_only_the_unhealthy_replica_is_restarted_once_and_explain_says_why(world, rig):
    project, names = rig.compose()
    before = rig.started(*names)
    manage(world, project, FLEET_RECONCILER_INTERVAL="3600")  # only an engine event can trigger the repair
    rig.make_unhealthy(names[1])
    await_restart(world, names[1])
    eventually(lambda: rig.answers(names[1]))
    eventually(lambda: web(world)["ready"] == 3)
    assert [now == then for now, then in zip(rig.started(*names), before, strict=True)] == [True, False, True]
    explained = " ".join(world.run("explain", "web").out.split())
    for expected in (f"{names[1]} is down", "health check failed", "404", "policy.yml"):
        assert expected in explained
    assert len(actions(world)) == 1
    assert world.run("down", "--services").code == 0
    assert rig.inspect(".State.Status", *names) == ["exited"] * 3


@pytest.mark.deep
def test_under_the_built_in_policy_the_restart_waits_for_approval(world, rig):
    project, names = rig.compose()
    before = rig.started(*names)
    (world.config / "policy.yml").unlink()
    manage(world, project)
    rig.make_unhealthy(names[0])
    eventually(lambda: web(world)["approval"])
    await_passes(world)
    assert (rig.started(*names), actions(world)) == (before, [])
    assert world.run("approvals", "grant", web(world)["approval"]["short_id"]).code == 0
    await_restart(world, names[0])
    eventually(lambda: rig.answers(names[0]))
    assert rig.started(*names)[1:] == before[1:]


@pytest.mark.deep
def test_an_engine_outage_leaves_the_service_unobserved_and_healing_resumes_afterwards(world, rig):
    project, names = rig.compose(replicas=2, restart="always")
    manage(world, project)
    rig.script("stop-engine")
    try:
        eventually(lambda: web(world)["observed"] is None)
        await_passes(world)
        assert web(world)["status"] == "unknown"
        assert f"cannot reach Docker at {rig.address}" in " ".join(world.run("status").out.split())
    finally:
        rig.script("start-engine")
    eventually(lambda: web(world)["reason_code"] == "as_declared")
    assert actions(world) == []
    rig.make_unhealthy(names[0])
    await_restart(world, names[0])


@pytest.mark.deep
def test_scaling_redeploying_and_stopping_by_hand_cause_no_action_and_do_not_end_healing(world, rig):
    project, _ = rig.compose(replicas=1)
    manage(world, project)
    rig.compose(project, replicas=2)
    await_passes(world)
    _, names = rig.compose(project, replicas=3, image="localhost/busybox:2")
    rig.docker("kill", names[0])
    rig.docker("pause", names[1])
    await_passes(world)
    assert (actions(world), web(world)["foreign"]) == ([], [])
    rig.crash(names[2])
    await_restart(world, names[2])
    assert rig.inspect(".State.Status", *names) == ["exited", "paused", "running"]


@pytest.mark.deep
def test_doctor_names_a_wrong_container_and_an_unreachable_engine(world):
    world.write("fleet.yml", "version: 1\nservices: [{name: web, docker: {container: wbe}}]\n")
    assert "container wbe not found" in world.run("doctor").out
    assert "cannot reach Docker" in world.run("doctor", DOCKER_HOST=f"unix://{world.folder}/none").out


@pytest.mark.deep
def test_a_manual_scale_of_a_declared_count_is_drift_until_it_is_reasserted(world, rig):
    project, _ = rig.compose(replicas=1, probe=False)
    manage(world, project, "replicas: 1, ")
    await_passes(world)
    _, names = rig.compose(project, replicas=2, probe=False)
    eventually(lambda: web(world)["reason_code"] == "foreign_held")
    assert (actions(world), rig.names()) == ([], names)
    assert world.run("reassert", "web").code == 0
    eventually(lambda: rig.names() == names[:1])


@pytest.mark.deep
def test_reassert_starts_a_stopped_service_that_declares_no_count(world, rig):
    project, [name] = rig.compose(replicas=1, probe=False)
    manage(world, project)
    await_passes(world)
    rig.docker("stop", name)
    eventually(lambda: web(world)["foreign"])
    assert "It is being started" in world.run("reassert", "web").out
    eventually(lambda: rig.inspect(".State.Status", name) == ["running"])
    assert web(world)["overrides"] is None


@pytest.mark.deep
def test_down_stops_a_service_whose_version_has_drifted_and_names_one_that_cannot_be_stopped(world, rig):
    project, names = rig.compose(replicas=1, probe=False)
    rig.docker("run", "--detach", "--rm", "--network=none", "--name=job", IMAGE)
    services = [
        {"name": "web", "version": IMAGE, "docker": {"compose": {"project": project, "service": "web"}}},
        {"name": "job", "docker": {"container": "job"}},
    ]
    world.write("fleet.yml", json.dumps({"version": 1, "services": services}))
    world.up()
    await_passes(world)
    rig.compose(project, replicas=1, probe=False, image=NEXT_IMAGE)
    eventually(lambda: "version" in [drift["field"] for drift in web(world)["foreign"]] and web(world)["ready"])
    down = world.run("down", "--services")
    assert (down.code, "job keeps running: unsupported" in down.out + down.err) == (0, True), down
    assert rig.inspect(".State.Status", *names, "job") == ["exited", "running"]


@pytest.mark.deep
def test_a_release_that_swarm_rolls_back_itself_is_quarantined_and_not_deployed_again(world, rig):
    rig.swarm("api", "--update-failure-action=rollback", "--update-monitor=60s", "--rollback-monitor=1ms", replicas=1)
    watch = {"window_s": 600, "poll_s": 1, "grace_s": 1}
    entry = {"name": "web", "version": rig.broken_image(), "watch": watch, "docker": {"swarm": "api"}}
    world.write("fleet.yml", json.dumps({"version": 1, "services": [entry]}))
    world.up()
    eventually(lambda: [found["version"] for found in world.ask("/quarantines")["items"]] == [entry["version"]])
    eventually(lambda: rig.docker("ps", "--format={{.Image}}") == IMAGE and web(world)["status"] == "up")
    await_passes(world)
    assert [kind for kind, *_ in actions(world)].count("deploy_service") == 1


@pytest.mark.deep
def test_a_manual_stop_of_a_declared_service_survives_a_restart_of_the_plane(world, rig):
    project, names = rig.compose(replicas=2, probe=False)
    manage(world, project, "replicas: 2, ")
    await_passes(world)
    rig.docker("kill", *names)
    world.planes[0].ends(9)
    world.up()
    eventually(lambda: web(world)["reason_code"] == "foreign_held")
    await_passes(world)
    assert (actions(world), rig.docker("ps", "--quiet")) == ([], "")


@pytest.mark.deep
def test_docker_autoheal_goes_first_until_it_is_stopped(world, rig):
    project, [name] = rig.compose(replicas=1, labels={"autoheal": "true"})
    rig.docker("tag", "localhost/busybox:1", "localhost/autoheal:1")
    rig.docker("run", "--detach", "--name=healer", "--network=none", "localhost/autoheal:1")
    manage(world, project)
    rig.make_unhealthy(name)
    eventually(lambda: "docker stop healer" in web(world)["reason"])
    await_passes(world)
    assert actions(world) == []
    rig.docker("stop", "healer")
    await_restart(world, name)


@pytest.mark.deep
def test_an_adopted_stop_lasts_until_a_start_by_hand_after_which_the_container_is_healed(world, rig):
    project, [name] = rig.compose(replicas=1, stop_grace_period="1s")
    manage(world, project)
    rig.docker("stop", name)
    eventually(lambda: world.run("adopt", "web").code == 0)
    await_passes(world)
    assert (web(world)["desired"]["state"], rig.inspect(".State.Status", name)) == ("stopped", ["exited"])
    rig.docker("start", name)
    eventually(lambda: (web(world)["desired"]["state"], web(world)["status"]) == ("running", "up"))
    rig.make_unhealthy(name)
    await_restart(world, name)
