"""Read a container's secret files, so that their values can be masked in its output."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from pathlib import PurePosixPath

from fleetwarden.adapters.substrates.docker.container import Container
from fleetwarden.adapters.substrates.docker.copied_files import SECRETS
from fleetwarden.adapters.substrates.docker.engine import Engine, EngineError
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.secret_values import file_variables, files_named_in

__all__ = ["secret_files"]

ARCHIVE_BYTES_MAX = 1 << 20


def secret_files(engine: Engine, container: Container) -> Mapping[str, str]:
    """Their contents as variables, read once for each run. A file that the engine does not serve is left out."""
    named = {path: name for path, name in files_named_in(container.env).items() if path.startswith("/")}
    paths = {path: name for path, name in named.items() if not PurePosixPath(path).is_relative_to(SECRETS)}
    variables: dict[str, str] = {}
    for path, name in {SECRETS: "secret", **paths}.items():
        with suppress(EngineError):
            variables |= _read(engine, container.id, container.started_at, path, name)
    return variables


@lru_cache(maxsize=512)
def _read(engine: Engine, container_id: str, _run: Micros, path: str, name: str) -> Mapping[str, str]:
    try:
        content = engine.read_start(f"/containers/{container_id}/archive", ARCHIVE_BYTES_MAX, path=path)
    except EngineError as error:
        if error.status in (403, 404):
            return {}
        raise
    variables: dict[str, str] = {}
    with suppress(tarfile.TarError), tarfile.open(fileobj=io.BytesIO(content), mode="r:") as archive:
        for member in archive:
            if member.isfile() and (file := archive.extractfile(member)):
                found = file_variables(name, file.read())
                variables |= {f"{path}/{member.name}/{key}": value for key, value in found.items()}
    return variables
