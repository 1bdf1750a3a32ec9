"""The command line, with one module per command group.

Commands contain no rules: they call a running plane over HTTP, or `app` if none is running, and render the result.
Imports are deferred to keep startup and `--help` fast.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from fleetwarden.cli.entry import main

if TYPE_CHECKING:
    import typer

__all__ = ["app", "main"]

app: typer.Typer  # with every command, loaded on first use


def __getattr__(name: str) -> typer.Typer:
    if name != "app":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from fleetwarden.cli.application import application

    return application()
