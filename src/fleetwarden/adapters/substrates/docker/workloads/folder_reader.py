"""Read a container's bind mounts through the engine.

Docker's archive API mounts a source again by its path, so it shows the folder that the next start would get.
It creates a missing source as that start would, so use it only just before one.
An exec shows the one that is mounted, and so does Podman's archive API.
"""

import io
import json
import re
import tarfile
from collections.abc import Iterable
from contextlib import suppress
from pathlib import PurePosixPath

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.workloads.container import Container, is_data_mount, micros
from fleetwarden.adapters.substrates.docker.workloads.folder_listing import (
    Listing,
    exist_here,
    list_command,
    list_here,
    parse_listing,
)
from fleetwarden.domain.identifiers import SECOND, Micros

_EXEC_S = 5
_SAMPLE_BYTES = 16_384
DISPOSABLE = re.compile(r"/\.?(logs?|cache|te?mp)$|^/var/(log|cache)/")
_VOLATILE = re.compile(r"(/var)?/(run|dev)(/(?!media/|desktop/)|$)|/tmp(/[^/]+)?$")


def binds(container: Container, *, strict: bool) -> list[Json]:
    """Return the container's bind mounts that may contain data: either the strict ones or the others.

    A `--mount` is `strict`: the engine itself refuses to start a container without its source.
    """
    body = json.loads(container.inspection)
    declared = body["HostConfig"].get("Mounts") or ()
    required = {each["Target"] for each in declared if not (each.get("BindOptions") or {}).get("CreateMountpoint")}
    mounts = (each for each in body["Mounts"] or () if each["Type"] == "bind" and is_data_mount(each))
    needed = (each for each in mounts if strict or not DISPOSABLE.search(each["Destination"]))
    return [each for each in needed if (each["Destination"] in required) == strict]


def data_folders(container: Container) -> list[Json]:
    """Return the container's writable bind mounts whose content should outlast a reboot."""
    mounts = (each for strict in (False, True) for each in binds(container, strict=strict) if each["RW"])
    kept = (each for each in mounts if not DISPOSABLE.search(each["Destination"]))
    return [each for each in kept if not (_VOLATILE.match(each["Source"]) or _VOLATILE.match(each["Destination"]))]


def creatable_folders(engine: Engine, container: Container) -> list[str]:
    """The data folders that any request to the archive API would create if they were missing."""
    if engine.is_podman or not container.inspection:
        return []
    folders = data_folders(container)
    return [each["Source"] for each in binds(container, strict=False) if each in folders]


def may_copy_out(engine: Engine, container: Container) -> bool:
    """Whether files can be read through the archive API without creating a missing data folder.

    An observing plane cannot send the request of `Engine.require_sources`, so it has to see the folders itself.
    """
    return engine.acting or exist_here(creatable_folders(engine, container))


def mounts_volume(container: Container) -> bool:
    return any(each["Type"] == "volume" for each in json.loads(container.inspection)["Mounts"] or ())


def propagates(mount: Json) -> bool:
    """Whether a mount has shared or slave propagation, as for a FUSE file system, which may hang."""
    return bool(mount.get("Propagation", "").endswith(("shared", "slave")))


class FolderReader:
    """One mount. Its methods raise EngineError."""

    def __init__(self, engine: Engine, container: Container, mount: Json) -> None:
        self._engine, self._container, self._path = engine, container, str(mount["Destination"])
        targets = (PurePosixPath(each["Destination"]) for each in json.loads(container.inspection)["Mounts"])
        self._source, path = str(mount["Source"]), PurePosixPath(self._path)
        self._nested = [str(each.relative_to(path)) for each in targets if path in each.parents]

    def mounted_listing(self, wanted: Iterable[str]) -> Listing | None:
        """List the folder from inside the container, or return None without the tools or permission to exec."""
        try:
            return parse_listing(self._output(*list_command(self._path, wanted, self._nested)))
        except EngineError as error:
            if error.status is None:
                raise
            return None

    def host_listing(self, wanted: Iterable[str] = ()) -> Listing | None:
        return list_here(self._source, wanted, self._nested)

    def sample(self) -> dict[str, tarfile.TarInfo] | None:
        """Return the folder's first files by relative path, or None if the mount is not a folder.

        Files of nested mounts are left out.
        """
        archive = self._engine.read_start(f"/containers/{self._container.id}/archive", _SAMPLE_BYTES, path=self._path)
        path, found = PurePosixPath(self._path), list[tarfile.TarInfo]()
        with suppress(tarfile.TarError), tarfile.open(fileobj=io.BytesIO(archive), mode="r:") as members:
            found.extend(members)
        if not (found and found[0].isdir()):
            return None
        nested = [path / each for each in self._nested]
        own = [each for each in found[1:] if not any(map((path.parent / each.name).is_relative_to, nested))]
        files = [each for each in own if not each.isdir()]
        if len(archive) == _SAMPLE_BYTES and not files:  # they may lie beyond the sample
            files = own or found[1:]
        return {each.name.partition("/")[2].encode(errors="replace").decode(): each for each in files}

    def modified_at(self) -> Micros:
        return micros(self._engine.modified_at(self._container.id, self._path))

    def has(self, name: str) -> bool:
        try:
            return bool(self._engine.modified_at(self._container.id, f"{self._path}/{name}"))
        except EngineError as error:
            return error.status != 404

    def mounted_names(self) -> list[str]:
        return self._output("ls", "-A", self._path).decode(errors="replace").splitlines()

    def host_identity(self) -> tuple[int, int]:
        """Return the source folder's identity, or (0, 0) unless the plane has that folder at the same path.

        An equal modification time shows that the plane sees the same folder as the engine.
        """
        found = self.host_listing()
        return found.identity if found and abs(found.modified_at - self.modified_at()) <= 1 else (0, 0)

    def is_mounted(self) -> bool | None:
        """Whether the host's folder is the mounted one, by a time that may advance meanwhile. None without `stat`."""
        before = self.modified_at()
        output = self._output("stat", "-Lc", "%Y %y %h", self._path)
        if (own := re.match(rb"(\d+) \S+ [\d:]+\.(\d{6})", output)) is None:
            return None
        if output.endswith(b" 0\n") and not self.mounted_names():
            return False  # it is deleted, and its successor may have the same time
        first, last = sorted((before, self.modified_at()))
        resolution = 1 if int(own[2]) else SECOND  # an old BusyBox shows no fraction
        return first - resolution <= int(own[1] + own[2]) <= last + 1

    def _output(self, *command: str) -> bytes:
        body = {"Cmd": command, "AttachStdout": True}
        run = self._engine.write("POST", f"/containers/{self._container.id}/exec", body, {}, _EXEC_S)["Id"]
        return self._engine.attach(f"/exec/{run}/start", _EXEC_S)
