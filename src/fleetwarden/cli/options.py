"""Option parsers shared by commands, and command groups that default to `list`."""

from collections.abc import Iterator, Sequence
from itertools import pairwise, takewhile
from typing import Annotated

import typer
from typer.core import TyperGroup
lazy from typer._click import Command, Context

from fleetwarden.cli.durations import span_s

SinceOption = Annotated[
    str | None, typer.Option("--since", metavar="TIME", help="Start time: 2h (ago) or 2027-01-31T12:00:00Z.")
]
LimitOption = Annotated[int, typer.Option("--limit", min=1, max=500, help="Page size.")]
CursorOption = Annotated[int | None, typer.Option("--cursor", metavar="N", help="Cursor from the previous page.")]
# These options choose what a command works on. Any other may be given again, and its last value counts.
_SELECTING = ("from", "endpoint", "context", "selector", "service", "services", "target", "group", "replica", "teams")


def repeated_selection(command: Command, args: Sequence[str]) -> str | None:
    """Find an option that selects one thing and was given several, of which the parser would keep only the last."""
    words = list(takewhile(lambda word: word != "--", args))
    repeatable = set(_repeatable_options(command))
    for option in (f"--{name}" for name in _SELECTING):
        values = {value for word, value in pairwise(words) if word == option}
        values |= {word.partition("=")[2] for word in words if word.startswith(f"{option}=")}
        if len(values) > 1 and option not in repeatable:
            return option
    return None


def _repeatable_options(command: Command) -> Iterator[str]:
    for parameter in command.params:
        if parameter.multiple:
            yield from parameter.opts
    if isinstance(command, TyperGroup):
        for subcommand in command.commands.values():
            yield from _repeatable_options(subcommand)


def group(name: str, default: str, about: str) -> typer.Typer:
    """Create a group that runs `default` if no subcommand is given."""

    class Defaulting(TyperGroup):
        """Puts the default command in front of arguments that name none."""

        def parse_args(self, ctx: Context, args: list[str]) -> list[str]:
            named = any(arg in self.commands for arg in args)
            if not named and not {"--help", "-h"} & set(args) and (not args or args[0].startswith("-")):
                args = [default, *args]
            return super().parse_args(ctx, args)

    return typer.Typer(name=name, help=about, cls=Defaulting, rich_markup_mode=None)


def Duration(text: str) -> float:  # noqa: N802  its name is what the help shows
    """Seconds of `90s`, `10m`, `2h` or `7d`.  Raises typer.BadParameter."""
    try:
        return span_s(text)
    except ValueError as error:
        raise typer.BadParameter(str(error)) from error
