"""Compare the folder that a container has mounted with the one that its next start would get.

Docker's archive API mounts a source again by its path, so it shows the latter. An exec shows the former.
"""

from __future__ import annotations

import io
import json
import re
import tarfile
from contextlib import suppress
from enum import Enum, auto
from pathlib import PurePosixPath

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.workloads.container import Container, micros
from fleetwarden.domain.identifiers import SECOND

__all__ = ["Folder", "compare"]

_EXEC_S = 5
_SETUP_S = 30  # a program may test or prepare its folders when it starts
_SAMPLE_BYTES = 16_384


class Folder(Enum):
    REPLACED = auto()  # by a new one, and the container's own is not empty
    EMPTIED = auto()  # or replaced: without an exec, a new folder looks like a drained spool


def compare(engine: Engine, container: Container, mount: Json) -> Folder | None:
    """None if nothing suggests that its data is missing."""
    propagates = mount.get("Propagation", "").endswith(("shared", "slave"))  # as for FUSE, which may be what hangs
    if engine.is_podman or propagates or not container.started_at:
        return None
    path, started_s = mount["Destination"], container.started_at // SECOND
    try:
        archive = engine.read_start(f"/containers/{container.id}/archive", _SAMPLE_BYTES, path=path)
    except EngineError:
        return None
    root, *entries = _entries(archive, container, PurePosixPath(path)) or [tarfile.TarInfo()]
    content = [each for each in entries if not each.isdir() or len(archive) == _SAMPLE_BYTES]
    if not root.isdir() or any(each.mtime < started_s for each in content):
        return None  # older files are its data, also those of a restored copy or a disk that was mounted late
    with suppress(EngineError):
        if container.state == "running" and (same := _is_same(engine, container, path)) is not None:
            return Folder.REPLACED if not same and _output(engine, container, "ls", "-A", path) else None
    return Folder.EMPTIED if not content and root.mtime > started_s + _SETUP_S else None


def _entries(archive: bytes, container: Container, path: PurePosixPath) -> list[tarfile.TarInfo]:
    """The headers in the beginning of a folder's archive, without those of nested mounts."""
    targets = (PurePosixPath(each["Destination"]) for each in json.loads(container.inspection)["Mounts"])
    nested, found = [each for each in targets if path in each.parents], list[tarfile.TarInfo]()
    with suppress(tarfile.TarError), tarfile.open(fileobj=io.BytesIO(archive), mode="r:") as members:
        found.extend(members)
    return [each for each in found if not any(map((path.parent / each.name).is_relative_to, nested))]


def _is_same(engine: Engine, container: Container, path: str) -> bool | None:
    """By modification time, which may advance meanwhile. None if its image has no `stat`."""
    before = micros(engine.modified_at(container.id, path))
    own = re.match(rb"(\d+) \S+ [\d:]+\.(\d{6})", _output(engine, container, "stat", "-Lc", "%Y %y", path))
    if own is None:
        return None
    first, last = sorted((before, micros(engine.modified_at(container.id, path))))
    resolution = 1 if int(own[2]) else SECOND  # an old BusyBox shows no fraction
    return first - resolution <= int(own[1] + own[2]) <= last + 1


def _output(engine: Engine, container: Container, *command: str) -> bytes:
    body = {"Cmd": command, "AttachStdout": True}
    run = engine.write("POST", f"/containers/{container.id}/exec", body, {}, _EXEC_S)["Id"]
    return engine.attach(f"/exec/{run}/start", _EXEC_S)
