"""Run the transcripts of the README and the tutorial against their examples, and compare what they print."""

from __future__ import annotations

import re
import time

import pytest

from tests.acceptance.cli.test_examples import ROOT, bring
from tests.acceptance.cli.transcripts import Step, steps_of
from tests.acceptance.cli.world import World, eventually

READS = re.compile(r"fleetwarden (status|explain|\w+ (list|show))\b")
PATIENCE_S = 30


def is_settled(world: World, service: str) -> bool:
    """Whether the service is up and has no open action."""
    actions = world.ask(f"/actions?target={service}")["items"]
    finished = all(action["state"] not in ("prepared", "running") for action in actions)
    return finished and world.ask(f"/services/{service}")["status"] == "up"


def run_step(world: World, step: Step, service: str) -> None:
    """Wait for the state that a reader would see before typing the command, then run it."""
    command = step.command
    if approval := re.search(r"\bA-\d+", command):
        eventually(lambda: approval[0] in [item["short_id"] for item in world.ask("/approvals")["items"]], command)
    if command.startswith(("kill", "fleetwarden action", "fleetwarden freeze on")):
        eventually(lambda: is_settled(world, service), command)
    result = world.shell(command)
    assert result.code == 0, (command, result)
    deadline = time.monotonic() + PATIENCE_S
    while missing := step.missing_from(result.out):
        drift = f"{command} does not print {missing}, but:\n{result.out}"
        assert READS.match(command), drift
        assert time.monotonic() < deadline, drift
        result = world.shell(command)  # the plane may not have reacted yet


@pytest.mark.parametrize(
    ("page", "example", "service"),
    [
        ("README.md", "01-quickstart", "web"),
        pytest.param("docs/tutorial/01-restarts-and-autoscaling.md", "01-quickstart", "web", marks=pytest.mark.deep),
        ("docs/tutorial/02-approvals.md", "02-approvals", "hello"),
    ],
)
def test_the_documented_commands_print_what_the_page_shows(world: World, page: str, example: str, service: str) -> None:
    steps = steps_of(ROOT / page)
    assert steps
    bring(world, example)
    world.up(until="Try:")
    for step in steps:
        run_step(world, step, service)
