"""The transcripts of the README and the tutorial, run against their examples."""

import re

import pytest

from tests.acceptance.cli.test_examples import bring
from tests.acceptance.cli.world import eventually
from tests.acceptance.manual.transcripts import transcript


def is_settled(world, service):
    """Whether the service is up and has no open action."""
    actions = world.ask(f"/actions?target={service}")["items"]
    finished = all(action["state"] not in ("prepared", "running") for action in actions)
    return finished and world.ask(f"/services/{service}")["status"] == "up"


def wait_as_a_reader(world, command, service):
    """Wait for the state that a reader would see before typing the command."""
    if approval := re.search(r"\bA-\d+", command):
        eventually(lambda: approval[0] in [item["short_id"] for item in world.ask("/approvals")["items"]], command)
    if command.startswith(("kill", "fleetwarden action", "fleetwarden freeze on")):
        eventually(lambda: is_settled(world, service), command)


@pytest.mark.parametrize(
    ("path", "example", "service"),
    [
        ("README.md#watch-a-repair", "01-quickstart", "web"),
        pytest.param("docs/tutorial.md#restarts-and-autoscaling", "01-quickstart", "web", marks=pytest.mark.deep),
        pytest.param("docs/tutorial.md#approvals", "02-approvals", "hello", marks=pytest.mark.deep),
    ],
)
def test_the_documented_commands_print_what_the_page_shows(world, path, example, service):
    bring(world, example)
    world.up(until="Try:")
    with transcript(path, world.shell) as page:
        for step in page.steps:
            wait_as_a_reader(world, step.command, service)
            page.run(step.command)
