"""`init`: a configuration folder to start from, commented, valid, and conservative.

It writes three files and overwrites nothing: one that exists already stops it before anything is written.
"""

from __future__ import annotations

import os
from importlib.resources import files
from pathlib import Path
from typing import Annotated

import typer

from fleetwarden.cli.commands.discover import ContextOption, EndpointOption, NamespaceOption, SelectorOption
from fleetwarden.cli.context import Call
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.specs.follow import Track

__all__ = ["init"]

USUAL = Path("fleet")
WRITTEN = (  # name, packaged file, permissions, description
    ("fleet.yml", "fleet.yml", 0o644, "the services and their desired state"),
    ("policy.yml", "policy.yml", 0o644, "the action policy: initially every change requires approval"),
    (".env", "env", 0o600, "settings"),
)


def init(
    folder: Annotated[Path, typer.Argument(metavar="[DIR]", help="The folder to write to.")] = USUAL,
    *,
    source: Annotated[
        str | None,
        typer.Option("--from", metavar="SOURCE", help="Register the workloads that discover finds, in dry-run mode."),
    ] = None,
    endpoint: EndpointOption = None,
    context: ContextOption = None,
    namespace: NamespaceOption = None,
    selector: SelectorOption = None,
    follow: Annotated[
        Track | None, typer.Option(help="Follow their registries on this track, up to the version that latest names.")
    ] = None,
) -> None:
    """Write a starter configuration: registry, policy and settings, commented."""
    existing = [name for name, *_ in WRITTEN if os.path.lexists(folder / name)]
    if existing:
        raise Misconfigured(
            f"{folder} has {', '.join(existing)} already: nothing was written", hint="name another folder"
        )
    shipped = files("fleetwarden") / "data" / "starter"
    texts = {name: (shipped / template).read_text(encoding="utf-8") for name, template, *_ in WRITTEN}
    flags = {"endpoint": endpoint, "context": context, "namespace": namespace, "selector": selector}
    summary = []
    if source is not None:
        from fleetwarden.app.config.discover import discover

        result = discover(source, os.environ, **flags)
        texts |= {"fleet.yml": result.registry(dry_run=True, follow=follow), ".env": result.settings(texts[".env"])}
        count = len(result.found.services)
        summary = [*result.found.notes, f"Services found: {count}. Dry-run mode: set mode: live in fleet.yml to act."]
    elif given := [flag for flag, value in {**flags, "follow": follow}.items() if value is not None]:
        raise Misconfigured(f"--{given[0]} needs --from", hint="add --from docker, swarm or kubernetes")
    try:
        folder.mkdir(parents=True, exist_ok=True)
        for name, _, mode, _ in WRITTEN:
            _write(folder / name, texts[name].encode(), mode)
    except OSError as error:
        raise Misconfigured(f"{error.filename or folder} cannot be written: {error.strerror}") from error
    call = Call(config=None if folder == USUAL else folder)
    call.screen.table(("", ""), [(str(folder / name), about) for name, _, _, about in WRITTEN])
    for line in summary:
        call.screen.line(line)
    call.screen.line(f"Next:  {call.command('up')}")


def _write(path: Path, content: bytes, mode: int) -> None:
    """Create a file that must not exist yet."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
    with os.fdopen(descriptor, "wb") as file:
        file.write(content)
