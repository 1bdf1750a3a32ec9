"""Run the commands of the README and the tutorial (lines with a `$` prompt) against their examples."""

from __future__ import annotations

import re

import pytest

from tests.acceptance.cli.test_examples import ROOT, bring
from tests.acceptance.cli.world import World, eventually


def is_settled(world: World, service: str) -> bool:
    """Whether the service is up and has no open action."""
    actions = world.ask(f"/actions?target={service}")["items"]
    finished = all(action["state"] not in ("prepared", "running") for action in actions)
    return finished and world.ask(f"/services/{service}")["status"] == "up"


def run_step(world: World, command: str, service: str) -> None:
    """Wait for the state that a reader would see before typing the command, then run it."""
    if approval := re.search(r"\bA-\d+", command):
        eventually(lambda: approval[0] in [item["short_id"] for item in world.ask("/approvals")["items"]], command)
    if command.startswith(("kill", "fleetwarden action", "fleetwarden freeze on")):
        eventually(lambda: is_settled(world, service), command)
    result = world.shell(command)
    assert result.code == 0, (command, result)


@pytest.mark.parametrize(
    ("page", "example", "service"),
    [
        ("README.md", "01-quickstart", "web"),
        pytest.param("docs/tutorial/01-restarts-and-autoscaling.md", "01-quickstart", "web", marks=pytest.mark.deep),
        ("docs/tutorial/02-approvals.md", "02-approvals", "hello"),
    ],
)
def test_the_documented_commands_succeed(world: World, page: str, example: str, service: str) -> None:
    commands = re.findall(r"^    \$ (.*)$", (ROOT / page).read_text(encoding="utf-8"), re.MULTILINE)
    assert commands
    bring(world, example)
    world.up(until="Try:")
    for command in commands:
        run_step(world, command, service)
