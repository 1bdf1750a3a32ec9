"""Every command that contacts a server which is not a plane fails and says so."""

import re

import pytest
import typer.main

from fleetwarden.cli.application import application
from tests.cli.test_client import plane  # noqa: F401 -- a fixture

# These start a server or a simulation of their own, or ask a plane only in addition to their local work.
LOCAL = re.compile(
    r"up|demo|mcp|lab.*|campaign.*|discover|init|import.*|backtest.*|validate|policy (check|test|explain)|notify check"
    r"|db (?!release).*"
)
VALUES = {"to": "native", "file": "input", "outcome": "failed"}
ARGUMENTS = {
    "action propose": "restart web --reason r",
    "events send": "--service web",
    "override set": "web --replicas 1 --reason r",
    "policy replay": "policy.yml",
    "token create": "ci --role viewer",
    **{f"approvals {verb}": "A-1" for verb in ("grant", "reject", "approve", "deny")},
}


def commands(command, words=()):
    if hasattr(command, "commands"):
        for name, child in command.commands.items():
            yield from commands(child, (*words, name))
    elif not LOCAL.fullmatch(" ".join(words)) and any(param.name == "url" for param in command.params):
        arguments = []
        for param in command.params:
            if param.required:
                choices = getattr(getattr(param, "type", None), "choices", None)
                arguments += [param.opts[0]] if param.param_type_name == "option" else []
                arguments.append(choices[0] if choices else VALUES.get(param.name, "1"))
        name = " ".join(words)
        marks = pytest.mark.deep if words[1:] else ()
        yield pytest.param([*words, *(ARGUMENTS.get(name, "").split() or arguments)], id=name, marks=marks)


@pytest.mark.slow
@pytest.mark.parametrize("words", list(commands(typer.main.get_command(application()))))
def test_a_command_reports_a_server_that_is_not_a_plane(shell, plane, words):  # noqa: F811
    (shell.folder / "policy.yml").write_text("version: 1\n")
    plane.handler.is_plane = False
    bodies = [{}, [1], "ok", {"status": "ok", "id": 1, "items": [1], "next": None}]
    for status, body in [*((200, body) for body in bodies), (204, b""), (404, {"detail": "Not Found"})]:
        plane.answers(status, body)
        ran = shell(*words, "--url", plane.url, "--token", "t", *(["--json"] if body == {} else []))
        assert ran.code == 1, ran
        assert "is not a fleetwarden plane" in " ".join((ran.out + ran.err).split()), ran


def test_records_of_another_shape_are_reported(shell, plane):  # noqa: F811
    plane.answers(200, {"items": [{"title": "a book"}], "next": None})
    ran = shell("token", "list", "--url", plane.url, "--token", "t")
    assert (ran.code, "is not a fleetwarden plane" in ran.err) == (1, True)
