"""`down --services` for a chain of dependencies whose stops need approval."""

import pytest

from tests.acceptance.cli.world import AUTO, eventually

CHAIN = """\
version: 1
services:
  - {name: db, process: {command: [sleep, "1000"]}}
  - {name: app, depends_on: [db], process: {command: [sleep, "1000"]}}
  - {name: proxy, depends_on: [app], process: {command: [sleep, "1000"]}}
"""
NAMES = ("proxy", "app", "db")


def start(world, **tiers):
    rules = "".join(f"  - {{kind: stop_service, target: {name}, tier: {tier}}}\n" for name, tier in tiers.items())
    world.write("fleet.yml", CHAIN)
    world.write("policy.yml", AUTO + rules + "options: {allow_self_approval: true}\n")
    plane = world.up()
    world.wait_until_up(*NAMES)
    return plane


def actions(world):
    return [(item["kind"], item["target"]) for item in reversed(world.json("actions", "list")["items"])][3:]


@pytest.mark.parametrize("app", ["approval_required", pytest.param("auto", marks=pytest.mark.deep)])
def test_the_offered_command_stops_everything_in_order(world, app):
    plane = start(world, proxy="approval_required", app=app, db="approval_required")
    first = world.run("down", "--services")
    assert (first.code, first.out.count("waits for approval")) == (1, 2 if app == "auto" else 3)
    assert "being stopped" not in first.out
    second = world.shell(first.lines[-1].removeprefix("→ "))
    assert (second.code, second.lines[-1]) == (0, "the plane has ended"), second
    assert plane.process.wait(60) == 0
    assert actions(world) == [("stop_service", name) for name in NAMES]


@pytest.mark.deep
def test_stops_that_are_granted_out_of_order_run_in_order_and_are_not_undone(world):
    start(world, **dict.fromkeys(NAMES, "approval_required"))
    world.run("down", "--services")
    ids = {item["target"]: item["short_id"] for item in world.ask("/approvals?state=pending")["items"]}
    assert world.run("approvals", "grant", ids["db"]).code == 0
    eventually(lambda: "waits until app" in str(world.ask("/work")))
    assert world.run("approvals", "grant", ids["proxy"]).code == 0
    eventually(lambda: not world.pids("proxy"))
    assert world.run("approvals", "grant", ids["app"]).code == 0
    eventually(lambda: not world.pids("db"))
    assert world.run("down", "--services").code == 0
    assert actions(world) == [("stop_service", name) for name in NAMES]


@pytest.mark.deep
def test_a_partial_shutdown_says_what_stopped_and_what_did_not(world):
    start(world, app="forbidden")
    ran = world.run("down", "--services")
    output = ran.out + ran.err
    assert (ran.code, "✓ proxy stopped" in output, "✗ app is not stopped" in output) == (1, True, True)
    assert ran.lines[-2:] == [
        "to be stopped later, in dependency order: db",
        "The shutdown is incomplete: 1 stop could not be executed.",
    ]
    assert len(world.ask("/decisions?kind=stop_service&target=app")["items"]) == 1
