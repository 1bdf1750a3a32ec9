"""A plane that reconciles nothing still does what people have said yes to, and nothing else."""

from tests.acceptance.cli.world import ASKS, SETTINGS, Workspace, eventually


def test_only_approved_actions_are_executed(world: Workspace) -> None:
    world.write(".env", SETTINGS.replace("FLEET_RECONCILER=true", "FLEET_RECONCILER=false"))
    world.write("policy.yml", ASKS)
    world.up()
    bob = ("--token", world.run("token", "create", "bob", "--role", "operator").lines[1].strip())
    asked = world.json("action", "propose", "start", "web", "--reason", "the day begins", *bob)
    assert asked["decision"] == "queue_approval"
    assert (world.pids("web"), world.pids("worker")) == ([], [])
    granted = world.run("approvals", "grant", asked["approval_id"], "--reason", "looked")
    assert granted.code == 0, granted
    eventually(lambda: len(world.pids("web")) == 2)
    [done] = world.ask("/actions?limit=50")["items"]
    assert (done["approval_id"], world.pids("worker")) == (asked["approval_id"], [])
