"""Podman's events, in the order that a real one has sent them."""

import pytest

from fleetwarden.adapters.substrates.docker.client import podman


def translated(actions, state):
    stream = ({"Action": action, "Actor": {"ID": "a", "Attributes": {}}} for action in actions.split())
    return [(each["Action"], *each["Actor"]["Attributes"].values()) for each in podman.events(stream, lambda _: state)]


@pytest.mark.parametrize("run", ["start die cleanup", "start cleanup"])
def test_each_exit_is_reported_once_also_if_only_its_cleanup_is_announced(run):
    assert translated(f"{run} start cleanup", {"ExitCode": 137}) == [("start",), ("die", "137")] * 2
    assert translated(run, {"ExitCode": 0, "StoppedByUser": True}) == [("start",), ("stop",), ("die", "0")]
    assert translated(run, None) == [("start",), ("update",)]


def test_the_exit_within_a_restart_is_no_stop():
    found = translated("restart die cleanup start die", {"ExitCode": 0, "StoppedByUser": True})
    assert found == [("die", "0"), ("start",), ("stop",), ("die", "0")]
