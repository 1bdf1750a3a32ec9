"""`import hpa`: print HorizontalPodAutoscalers and KEDA ScaledObjects as scaling blocks."""

import os
import sys
from pathlib import Path
from typing import Annotated

import typer

from fleetwarden.cli.context import Call, unconnected
from fleetwarden.domain.errors import Misconfigured
lazy from fleetwarden.app.config.hpa_import import imported_hpa, read_source

importing = typer.Typer(name="import", no_args_is_help=True, rich_markup_mode=None)


@importing.callback()
def main() -> None:
    """Convert Kubernetes autoscalers."""


@importing.command("hpa")
@unconnected
def hpa(
    call: Call,
    file: Annotated[
        Path, typer.Argument(metavar="SOURCE", help="A manifest file, - for standard input, or NAMESPACE/NAME.")
    ],
    context: Annotated[str, typer.Option("--context", metavar="NAME", help="Kubeconfig context to read from.")] = "",
) -> None:
    """Print HorizontalPodAutoscalers and KEDA ScaledObjects as scaling blocks and signals."""
    if str(file) == "-" and not context:
        result = imported_hpa("standard input", sys.stdin.buffer.read(), _folder(call))
    else:
        variables = {} if file.is_file() and not context else call.settings.client_variables
        result = imported_hpa(str(file), read_source(str(file), {**os.environ, **variables}, context), _folder(call))
    if call.as_json:
        call.show_json(result.as_json())
        raise typer.Exit(2 if result.problems else 0)
    call.screen.raw(result.text())
    if result.problems:
        raise Misconfigured("some objects were not converted", result.problems)


def _folder(call: Call) -> Path | None:
    """Return the configuration folder, or None if its settings cannot be read. The import works without one."""
    try:
        return call.settings.config_dir
    except Misconfigured:
        return None
