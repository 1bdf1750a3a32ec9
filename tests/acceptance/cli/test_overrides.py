"""Overrides, plan and history as people meet them at a terminal, on real processes."""

import signal

import pytest

from tests.acceptance.cli.world import Workspace, eventually


@pytest.mark.deep
def test_an_override_is_set_survives_the_plane_and_is_cleared(world: Workspace) -> None:
    plane = world.up(until="Try:")
    eventually(lambda: len(world.pids("web")) == 2)
    assert world.run("override").lines == ["no active overrides"]
    made = world.run("override", "set", "web", "--replicas", "3", "--reason", "sale", "--for", "2h")
    assert made.code == 0, made.err
    assert made.lines[0].startswith("O-1: web: 3 replicas, until ")
    assert made.lines[-1] == "undo it:  fleetwarden override clear web"
    eventually(lambda: len(world.pids("web")) == 3)
    assert "override O-1 of admin" in world.run("status").out
    assert "override O-1 of admin" in world.run("explain", "web").out

    assert plane.ends(signal.SIGTERM) == 0
    listed = world.run("override", "list")  # the store itself, while no plane runs
    assert "O-1" in listed.out
    assert "in force" in listed.out
    world.up(until="Try:")
    eventually(lambda: world.ask("/services/web")["reason_code"] == "as_asked")
    assert len(world.pids("web")) == 3

    told = world.run("override", "clear", "web", "--reason", "over")
    assert (told.code, told.lines) == (0, ["O-1 of web, set by admin, is cleared"])
    eventually(lambda: len(world.pids("web")) == 2)
    history = world.run("history", "web")
    assert "admin overrides web" in history.out
    assert "admin cleared override O-1" in history.out
    assert "scale_service" in history.out
    assert world.json("history", "web", "--limit", "1", "--json")["next"]
    assert " --since 20" in world.run("history", "web", "--limit", "1", "--since", "2h").out

    unexplained = world.run("override", "set", "web", "--replicas", "2", "--for", "1h")
    assert (unexplained.code, unexplained.err) == (0, "")
    assert unexplained.lines[0].endswith("by admin: no reason was given")


@pytest.mark.deep
def test_invalid_input_is_refused_with_the_expected_form(world: Workspace) -> None:
    world.up(until="Try:")
    eventually(lambda: len(world.pids("web")) == 2)
    for words, code, says in (
        (("override", "set", "nobody", "--replicas", "1", "--reason", "x"), 1, "known: web, worker"),
        (("override", "set", "web", "--reason", "x"), 2, "replicas, state, or both"),
        (("override", "set", "web", "--replicas", "-1", "--reason", "x"), 2, "replicas"),
        (("override", "set", "web", "--replicas", "1001", "--reason", "x"), 2, "0 to 1000"),
        (("override", "set", "web", "--state", "off", "--reason", "x"), 2, "state"),
        (("override", "clear", "web"), 1, "web has no override"),
        (("adopt", "web"), 1, "no drift of web is awaiting review"),
        (("reassert", "web"), 1, "no drift of web is awaiting review"),
    ):
        refused = world.run(*words)
        assert (refused.code, refused.out) == (code, ""), (words, refused)
        assert says in refused.err, (words, refused.err)
    plan = world.run("plan")
    assert plan.code == 0
    assert plan.lines[0] == "Nothing would be done now."
    assert world.run("foreign").lines == ["no drift on record"]
    assert len(world.pids("web")) == 2
