"""The command of every next step is one that the CLI accepts."""

import shlex

import pytest
import typer

from fleetwarden.cli.application import application
from fleetwarden.domain.next_steps import Verb, command_of


@pytest.mark.parametrize("verb", sorted(set(Verb) - {Verb.LIFT_FREEZE, Verb.REMOVE_FREEZE_FILE}))
def test_the_cli_accepts_the_command(verb):
    typed = command_of(
        verb, "web", kind="restart_service", ref="2" if verb in (Verb.PIN_COUNT, Verb.SCALE) else "X-1", replica="web-1"
    )
    program, *words = shlex.split(typed.replace("--as …", "--as failed"))
    command = typer.main.get_command(application())
    while words and hasattr(command, "commands") and words[0] in command.commands:
        command = command.commands[words.pop(0)]
    context = command.make_context(program, words)  # it raises for an unknown option or a missing argument
    assert (program, context.args, command.name == program) == ("fleetwarden", [], False)
