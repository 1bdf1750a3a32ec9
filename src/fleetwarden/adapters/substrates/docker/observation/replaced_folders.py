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
from fleetwarden.adapters.substrates.docker.workloads.container import DATABASE_FILE, Container, micros
from fleetwarden.domain.identifiers import SECOND

__all__ = ["Folder", "compare", "unmountable_source"]

_EXEC_S = 5
_SETUP_S = 30  # a program may test or prepare its folders when it starts
_SAMPLE_BYTES = 16_384
_NAMES_MAX = 10


class Folder(Enum):
    REPLACED = auto()  # by one that lacks its data
    EMPTIED = auto()  # or replaced: without an exec, a new folder looks like a drained spool


def compare(engine: Engine, container: Container, mount: Json) -> Folder | None:
    """None if nothing suggests that its data is missing."""
    if engine.is_podman or _propagates(mount) or not container.started_at:
        return None
    path, started_s = mount["Destination"], container.started_at // SECOND
    try:
        archive = engine.read_start(f"/containers/{container.id}/archive", _SAMPLE_BYTES, path=path)
    except EngineError:
        return None
    root, *entries = _entries(archive, container, PurePosixPath(path)) or [tarfile.TarInfo()]
    content = [each for each in entries if not each.isdir() or len(archive) == _SAMPLE_BYTES]
    if not root.isdir():
        return None
    with suppress(EngineError):
        if container.state == "running" and (same := _is_same(engine, container, path)) is not None:
            return Folder.REPLACED if not same and _lacks_data(engine, container, path, content) else None
    return Folder.EMPTIED if not content and root.mtime > started_s + _SETUP_S else None


def unmountable_source(engine: Engine, container: Container, mounts: list[Json]) -> str:
    """The source of a file that a folder has replaced, or "". The engine could not start the container again."""
    try:
        if mounts and not (engine.is_podman or any(map(_propagates, mounts))):
            engine.read_start(f"/containers/{container.id}/archive", 1, path="/etc/hostname")
    except EngineError as error:
        wrong_type = error.status == 500 and re.search("file exists|not a directory", str(error))
        return next(
            (each["Source"] for each in mounts if wrong_type and f"{each['Destination'][1:]}:" in str(error)), ""
        )
    return ""


def _propagates(mount: Json) -> bool:
    """As for FUSE, which may be what hangs."""
    return bool(mount.get("Propagation", "").endswith(("shared", "slave")))


def _lacks_data(engine: Engine, container: Container, path: str, content: list[tarfile.TarInfo]) -> bool:
    """Of another folder with this content. A restored copy or the new build of a site has the same names."""
    if not content:
        return True
    names = _output(engine, container, "ls", "-A", path).decode(errors="replace").splitlines()
    databases = [name for name in names if DATABASE_FILE.search(f"/{name}")]
    is_new = all(each.mtime >= container.started_at // SECOND for each in content)
    if is_new and (databases or any(DATABASE_FILE.search(each.name) for each in content)):
        return True
    sample = (databases or sorted(names, key=len))[:_NAMES_MAX]  # long ones may have the hash of a build
    return bool(sample) and not any(_exists(engine, container, f"{path}/{name}") for name in sample)


def _exists(engine: Engine, container: Container, path: str) -> bool:
    try:
        return bool(engine.modified_at(container.id, path))
    except EngineError as error:
        return error.status != 404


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
    output = _output(engine, container, "stat", "-Lc", "%Y %y %h", path)
    if (own := re.match(rb"(\d+) \S+ [\d:]+\.(\d{6})", output)) is None:
        return None
    if output.endswith(b" 0\n") and not _output(engine, container, "ls", "-A", path):
        return False  # it is deleted, and its successor may have the same time
    first, last = sorted((before, micros(engine.modified_at(container.id, path))))
    resolution = 1 if int(own[2]) else SECOND  # an old BusyBox shows no fraction
    return first - resolution <= int(own[1] + own[2]) <= last + 1


def _output(engine: Engine, container: Container, *command: str) -> bytes:
    body = {"Cmd": command, "AttachStdout": True}
    run = engine.write("POST", f"/containers/{container.id}/exec", body, {}, _EXEC_S)["Id"]
    return engine.attach(f"/exec/{run}/start", _EXEC_S)
