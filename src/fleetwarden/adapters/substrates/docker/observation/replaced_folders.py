"""Before a start: compare the folder that a container has mounted with the one that it would get."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from enum import Enum, auto
from tarfile import TarInfo

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.programs.facts import DATABASE_FILE
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.folder_listing import is_same
from fleetwarden.adapters.substrates.docker.workloads.folder_reader import FolderReader, binds, propagates
from fleetwarden.adapters.substrates.docker.workloads.state import KnownFolder
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.wall_time import to_wall

_NAMES_MAX = 10


class Folder(Enum):
    REPLACED = auto()  # by one that lacks its data
    EMPTIED = auto()  # or replaced: without an exec or an inode, a new folder looks like a spool whose backlog is done


def compare(engine: Engine, container: Container, mount: Json, known: KnownFolder) -> Folder | None:
    """Return whether a mount's source folder was replaced or emptied, or None if no data seems missing."""
    if engine.is_podman or propagates(mount) or not container.started_at:
        return None
    folder, content, had_files = FolderReader(engine, container, mount), None, bool(known.lasting)
    with suppress(EngineError):
        if (content := folder.sample()) is None:
            return None
        had_files = had_files or (known.is_unreadable and folder.modified_at() > container.started_at)
        if container.state == "running" and (same := folder.is_mounted()) is not None:
            names = [] if same else folder.mounted_names()
        else:
            same = is_same(folder.host_identity(), known.identity) if known.run == container.started_at else None
            names = [each if DATABASE_FILE.search(f"/{each}") else each.partition("/")[0] for each in known.files]
        if same is not None:
            return None if same or _is_successor(folder, names, content, container, known) else Folder.REPLACED
    return Folder.EMPTIED if content == {} and had_files else None


def unmountable_source(engine: Engine, container: Container) -> str:
    """Return the source of a mounted file that a folder has replaced on the host, or "".

    The engine could not start such a container again.
    """
    mounts = binds(container, strict=False)
    try:
        if mounts and not (engine.is_podman or any(map(propagates, mounts))):
            engine.read_start(f"/containers/{container.id}/archive", 1, path="/etc/hostname")
    except EngineError as error:
        if error.status == 500 and re.search("file exists|not a directory", message := str(error)):
            named = (each for each in mounts if re.search(re.escape(each["Destination"][1:]) + "[:,]", message))
            return next((each["Source"] for each in named), "")
    return ""


def _is_successor(
    folder: FolderReader, names: Sequence[str], content: Mapping[str, TarInfo], container: Container, known: KnownFolder
) -> bool:
    """Whether the host's new folder is a valid successor, such as a restored copy or a site's new build.

    A successor has files under the mounted names, and no newly seeded data.
    """
    databases = [name for name in names if DATABASE_FILE.search(f"/{name}")]
    has_database = databases or any(DATABASE_FILE.search(f"/{name}") for name in content)
    is_new = all(each.mtime >= to_wall(container.started_at) // SECOND for each in content.values())
    has_shrunk = all(each.isfile() and each.size * 2 < known.lasting.get(name, 1) for name, each in content.items())
    sample = (databases or sorted(names, key=len))[:_NAMES_MAX]  # long ones may have the hash of a build
    return (
        bool(content) and not (is_new and (has_database or has_shrunk)) and (not sample or any(map(folder.has, sample)))
    )
