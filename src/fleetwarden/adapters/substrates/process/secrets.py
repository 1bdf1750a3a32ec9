"""The variables and secret files of a process service, so that their values can be masked in its output."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from fleetwarden.adapters.substrates.process.inventory import Inventory
from fleetwarden.adapters.substrates.process.revisions import stored_in
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.secret_values import FILE_BYTES_MAX, file_variables, files_named_in

__all__ = ["known_variables"]


def known_variables(service: Service, inventory: Inventory) -> dict[str, str]:
    """Those of every stored revision too, since a log outlives an edit of the environment."""
    launches = [(each.launched.cwd, each.launched.env) for each in stored_in(inventory).values()]
    launches += [(service.process.cwd, service.process.env)] if service.process else []
    sources = [env for _, env in launches]
    for file, name in {
        Path(cwd, path): name for cwd, env in launches for path, name in files_named_in(env).items()
    }.items():
        with suppress(OSError, ValueError):
            if file.is_file():  # reading a pipe would block
                with file.open("rb") as opened:
                    sources.append(file_variables(name, opened.read(FILE_BYTES_MAX + 1)))
    return {f"{number}/{name}": value for number, source in enumerate(sources) for name, value in source.items()}
