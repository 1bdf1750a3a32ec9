"""Find where a container's paths lie on the engine's host, and which of them are the same place. No I/O.

The engine reports a mount's source as it was typed. Symlinks, `device=` volumes and the host's own mounts give one
place several such paths, so the kernel's table of mounts decides.
"""

import json
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import lru_cache
from pathlib import PurePosixPath

from fleetwarden.adapters.substrates.docker.client.engine import Json
from fleetwarden.adapters.substrates.docker.workloads.container import Container, is_data_mount
from fleetwarden.domain.records import Record

_TOP_LEVEL_PARTS = 2  # of a path such as /srv
CONTAINERS_CACHED = 512
_ESCAPED = re.compile(r"\\([0-7]{3})")


class Mount(Record):
    """A volume or bind mount. `root` is the host's path of the whole volume, or the source of the bind mount."""

    destination: str
    root: str
    writable: bool
    volume: str = ""
    driver: str = ""
    subpath: str = ""

    @property
    def source(self) -> str:
        return str(PurePosixPath(self.root, self.subpath)) if self.subpath else self.root.rstrip("/") or "/"

    @property
    def holds_data(self) -> bool:
        return is_data_mount({"Source": self.root, "Destination": self.destination})

    @property
    def is_top_level(self) -> bool:
        """Whether it is a folder such as the host's root, which monitoring and backup tools mount."""
        return len(PurePosixPath(self.source).parts) <= _TOP_LEVEL_PARTS

    def as_inspected(self) -> Json:
        return {"Type": "volume" if self.volume else "bind", "Source": self.root, "Destination": f"/{self.root}"}

    def request(self, target: str, *, writable: bool) -> Json:
        """The same mount for another container."""
        common = {"Target": target, "ReadOnly": not writable}
        if not self.volume:
            return {"Type": "bind", "Source": self.root, **common}
        options = {"NoCopy": True, "Subpath": self.subpath or None}
        return {"Type": "volume", "Source": self.volume, "VolumeOptions": options, **common}


def mounts_of(container: Container) -> Sequence[Mount]:
    return _mounts_in(container.inspection)


@lru_cache(maxsize=CONTAINERS_CACHED)
def _mounts_in(inspection: bytes) -> Sequence[Mount]:
    body = json.loads(inspection)
    declared = body["HostConfig"].get("Mounts") or ()
    subpaths = {
        str(PurePosixPath(each["Target"])): (each.get("VolumeOptions") or {}).get("Subpath") for each in declared
    }
    return [
        Mount(
            destination=each["Destination"],
            root=each["Source"],
            writable=each["RW"],
            volume=each["Name"] if each["Type"] == "volume" else "",
            driver=each.get("Driver") or "",
            subpath=subpaths.get(str(PurePosixPath(each["Destination"]))) or "",
        )
        for each in body["Mounts"] or ()
        if each["Type"] in ("volume", "bind")
    ]


def writable_mounts(container: Container) -> list[Mount]:
    return [each for each in mounts_of(container) if each.writable]


def within(path: str, folder: str) -> bool:
    return PurePosixPath(path).is_relative_to(folder)


def mount_at(container: Container, path: str) -> Mount | None:
    """The mount that has this path of the container, if that is writable."""
    around = (each for each in mounts_of(container) if within(path, each.destination))
    innermost = max(around, key=lambda each: len(each.destination), default=None)
    return innermost if innermost is not None and innermost.writable else None


def location(container: Container, path: str) -> str:
    """The host's path for a path of the container, or "" if no writable mount has it."""
    mount = mount_at(container, path)
    return "" if mount is None else _moved(path, mount.destination, mount.source)


def folders_to_copy(container: Container, paths: Sequence[str]) -> list[str]:
    """The declared paths, less those that another one includes."""

    def includes(outer: str, path: str) -> bool:
        return outer != path and within(path, outer) and mount_at(container, outer) == mount_at(container, path)

    outermost = (path for path in paths if not any(includes(outer, path) for outer in paths))
    return list({location(container, path) or path: path for path in outermost}.values())


def _moved(path: str, old_parent: str, new_parent: str) -> str:
    return str(new_parent / PurePosixPath(path).relative_to(old_parent))


class Places:
    """Compares paths of the host. `resolved` gives, for some of them, the device and the path within that device."""

    def __init__(self, resolved: Mapping[str, str]) -> None:
        self.resolved = resolved

    @classmethod
    def from_mountinfo(cls, mountinfo: str, mounts: Collection[Mount]) -> Places:
        """Read the kernel's table of a container that has these mounts."""
        sources = {each.destination: each.source for each in mounts}
        resolved = {}
        for fields in (line.split(" ") for line in mountinfo.split("\n") if line):
            device, root, point = (_ESCAPED.sub(lambda code: chr(int(code[1], 8)), each) for each in fields[2:5])
            destination = next((str(each) for each in _lineage(point) if str(each) in sources), None)
            if destination is not None:
                resolved[_moved(point, destination, sources[destination])] = str(PurePosixPath(f"/{device}{root}"))
        return cls(resolved)

    def near(self, folders: Iterable[str]) -> Places:
        """Keep only what is known about these folders, and about the paths that overlap them."""
        folders = list(folders)
        return Places({path: place for path, place in self.resolved.items() if self.overlaps(path, folders)})

    def overlaps(self, path: str, folders: Iterable[str]) -> bool:
        """Whether writing below a path can change one of the folders."""
        own = self._extent(path)
        return any(within(a, b) or within(b, a) for folder in folders for a in self._extent(folder) for b in own)

    def relative(self, path: str, folder: str) -> str:
        """The way from a folder to a path that lies below it, or ""."""
        for start in (folder, *self._mounted_below(folder)):
            for parent in self._names(start):
                for name in (each for each in self._names(path) if each != parent and within(each, parent)):
                    return str(PurePosixPath(_moved(name, parent, start)).relative_to(folder))
        return ""

    def _names(self, path: str) -> list[str]:
        """The kernel's names of a path, and last the path itself."""
        known = (str(each) for each in _lineage(path) if str(each) in self.resolved)
        return [*(_moved(path, each, self.resolved[each]) for each in known), path]

    def _mounted_below(self, folder: str) -> list[str]:
        return [each for each in self.resolved if each.startswith(f"{folder}/")]

    def _extent(self, folder: str) -> list[str]:
        """The names of a folder, and of what is mounted below it."""
        return [*self._names(folder), *(self.resolved[each] for each in self._mounted_below(folder))]


def _lineage(path: str) -> list[PurePosixPath]:
    return [PurePosixPath(path), *PurePosixPath(path).parents]
