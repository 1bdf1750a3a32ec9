"""The shipped program heals a Compose service on a real engine."""

import pytest

from tests.acceptance.cli.world import SETTINGS, eventually, world_in

pytestmark = [pytest.mark.needs("docker"), pytest.mark.req("OBS-2", "ACT-3")]


@pytest.fixture
def world(tmp_path, rig):
    with world_in(tmp_path) as made:
        made.env = {name: value for name, value in made.env.items() if not name.startswith("DOCKER_")}
        made.write(".env", SETTINGS.replace("=process", "=docker") + f"DOCKER_HOST={rig.address}\n")
        yield made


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


@pytest.mark.smoke
@pytest.mark.req("REC-10", "REC-7")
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
    for expected in (f"web#{names[1]} is down", "health check failed", "404", "policy.yml"):
        assert expected in explained
    assert len(actions(world)) == 1
    assert "web keeps running" in world.run("down", "--services").out
    assert all(rig.answers(name) for name in names)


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


@pytest.mark.req("ACT-2")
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


def test_doctor_names_a_wrong_container_and_an_unreachable_engine(world):
    world.write("fleet.yml", "version: 1\nservices: [{name: web, docker: {container: wbe}}]\n")
    assert "container wbe not found" in world.run("doctor").out
    assert "cannot reach Docker" in world.run("doctor", DOCKER_HOST=f"unix://{world.folder}/none").out
