"""After a start, by whomever: notice a data folder that is neither the last run's nor a copy of it."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.programs.facts import DATABASE_FILE
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.folder_listing import Listing, is_same
from fleetwarden.adapters.substrates.docker.workloads.folder_reader import (
    FolderReader,
    data_folders,
    mounts_volume,
    propagates,
)
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.adapters.substrates.docker.workloads.state import KnownFolder
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.identifiers import SECOND, Micros

_FIRST_INTERVAL: Micros = 30 * SECOND  # it doubles, so that a disk can sleep
_START_LAG: Micros = SECOND // 10  # an older engine may note a start after the program has begun to write
_FILES_MAX = 10


class _Start(NamedTuple):
    folder: Listing
    container: Container
    ended_at: Micros  # the run before it, at the latest

    @property
    def at(self) -> Micros:
        return max(self.container.started_at - _START_LAG, min(self.container.finished_at, self.container.started_at))

    def older(self, than: Micros) -> set[str]:
        """Return the files last modified before `than`, except empty ones such as `.gitkeep`."""
        return {name for name, each in self.folder.files.items() if each.size and each.modified_at < than}

    def shrunk(self, before: KnownFolder) -> set[str]:
        """Return the files that have less than half of their earlier size, except log, pid and lock files."""
        found = (name for name, each in self.folder.files.items() if each.size * 2 < before.lasting.get(name, 0))
        return {name for name in found if not name.endswith((".log", ".pid", ".lock"))}


class FolderWatch:
    """Reads the folders of one engine's workloads at each start, and then ever more rarely, since files grow."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self._schedule: dict[str, tuple[Micros, Micros, Micros]] = {}  # its run, first read and next read
        self._ended_at: dict[str, Micros] = {}  # when the run that was last read was first seen to be over

    def due(self, selector: str, replicas: Sequence[Replica]) -> Container | None:
        """Return the workload's newest running container if its data folders are due for a read, or None."""
        running = {each.container.started_at: each.container for each in replicas if each.container.state == "running"}
        run, _, due_at = self._schedule.get(selector, (-1, 0, 0))
        if run in running:
            self._ended_at.pop(selector, None)
        else:
            self._ended_at.setdefault(selector, self._endpoint.clock.now())
        if not running or not (latest := running[max(running)]).has_volume:
            return None
        is_due = run != latest.started_at or due_at <= self._endpoint.clock.now()
        return latest if is_due else None

    def read(self, due: Mapping[str, Container]) -> str:
        """Read and record the data folders of the due containers, given by selector. This may be slow.

        A read that fails is repeated later, so the returned failure message is always "".
        """
        for selector, container in due.items():
            now, mounts = self._endpoint.clock.now(), [each for each in data_folders(container) if not propagates(each)]
            run, first_at, _ = self._schedule.get(selector, (-1, 0, 0))
            ended_at = self._ended_at.get(selector, now)
            first_at = first_at if run == container.started_at else now
            self._schedule[selector] = container.started_at, first_at, now + max(_FIRST_INTERVAL, now - first_at)
            with suppress(EngineError):
                known = self._endpoint.state.folders(selector)
                found = {each["Destination"]: self._read_folder(container, each, known, ended_at) for each in mounts}
                folders = {path: each for path, each in found.items() if each is not None}
                if folders:
                    self._require_same_run(container)
                self._endpoint.state.record_folders(selector, folders)
        return ""

    def applied(self, selector: str, observed: ObservedService) -> ObservedService:
        """Add a warning to the observation if a data folder is new, empty or unreadable."""
        folders = self._endpoint.state.folders(selector).values()
        if not (new := [each for each in folders if each.is_new]):
            unread = " and ".join(each.source for each in folders if each.is_unreadable)
            advice = f"a start without its data may go unnoticed: let the plane read {unread} at the same path"
            return replace(observed, warning=advice) if unread and not observed.warning else observed
        sources = " and ".join(each.source for each in new)
        warning = (
            f"it may run without its data, since it started on a new or empty {sources}."
            " Unless that was meant, stop it, set the new folder aside, mount or mv -T the old one back, and start it"
        )
        return replace(observed, warning=warning, lost_data_at=new[0].run)

    def _require_same_run(self, container: Container) -> None:
        """Raise EngineError if the container's run has ended, so that no listing is attributed to it."""
        now = Container.from_inspection(self._endpoint.engine.get(f"/containers/{container.id}/json"))
        if (now.state, now.started_at) != ("running", container.started_at):
            raise EngineError(f"{container.name} has stopped")

    def _read_folder(
        self, container: Container, mount: Json, known: Mapping[str, KnownFolder], ended_at: Micros
    ) -> KnownFolder | None:
        before, run = known.get(mount["Destination"], KnownFolder()), container.started_at
        reader, wanted = FolderReader(self._endpoint.engine, container, mount), {*before.files, *before.lasting}
        if (folder := reader.mounted_listing(sorted(wanted)) or reader.host_listing(sorted(wanted))) is None:
            return replace(_without_listing(before, run), source=mount["Source"], is_unreadable=True)
        if not folder.file_system:
            return None
        start = _Start(folder, container, ended_at)
        if run > before.run:
            before = _record_after_start(before, start)
        elif is_same(folder.identity, before.identity) is False:  # the host has another folder by now
            return before
        older, databases = start.older(start.at), [name for name in folder.files if DATABASE_FILE.search(f"/{name}")]
        names = list(dict.fromkeys((*databases, *folder.files)))[:_FILES_MAX]
        sizes = {name: max(folder.files[name].size, before.lasting.get(name, 0)) for name in names}
        lasting = {name: size for name, size in sizes.items() if name in older or name in before.files}
        return replace(
            before,
            source=mount["Source"],
            run=max(run, before.run),
            identity=folder.identity,
            files=tuple(sizes) or before.files,
            lasting=lasting or before.lasting,
            has_database=before.has_database or bool(databases),
            is_unreadable=False,
        )


def _without_listing(before: KnownFolder, run: Micros) -> KnownFolder:
    """Return a folder's record for a run in which the folder could not be listed.

    `run` is the time of that run's start. Known files are kept for a later comparison. If no file is known, the folder
    counts as new only if it was suspected before this start.
    """
    if run <= before.run:
        return before
    return replace(before, is_new=False) if before.files else KnownFolder(run=run, is_new=0 < before.suspect_run < run)


def _record_after_start(before: KnownFolder, start: _Start) -> KnownFolder:
    identity, (lost, substitute) = start.folder.identity, before.swap
    if (same := is_same(identity, before.identity)) or is_same(identity, lost):
        return KnownFolder(swap=before.swap)
    expected = is_same(identity, substitute) or 0 < before.suspect_run < start.container.started_at
    if expected or (_has_lost_all(before, start) if same is None else _is_no_copy(before, start)):
        return KnownFolder(is_new=True, swap=(lost if before.is_new else before.identity, identity))
    return KnownFolder(swap=before.swap)


def _is_no_copy(before: KnownFolder, start: _Start) -> bool:
    """Whether a different folder lacks the old data, and so is not a copy of the earlier folder.

    Names prove nothing: a new database has the file names of the old one, and a job may create it before the start.
    """
    if before.has_database and not before.is_new:
        ends = (each for each in (start.ended_at, start.container.finished_at) if each > before.run)
        return any(map(DATABASE_FILE.search, start.shrunk(before))) or not start.older(min((start.at, *ends)))
    return bool(before.files) and not start.older(start.at)


def _has_lost_all(before: KnownFolder, start: _Start) -> bool:
    """Whether a folder whose inode is unknown has lost all of its earlier data.

    If the container has other data, a folder that was empty before the start is assumed to be a spool.
    """
    container, shrunk = start.container, start.shrunk(before)
    older = start.older(start.at) - {name for name in shrunk if DATABASE_FILE.search(name)}
    if older or not before.lasting or start.folder.files.keys() & (before.lasting.keys() - shrunk):
        return False
    has_other = mounts_volume(container) or len(data_folders(container)) > 1
    return before.has_database or not has_other or start.folder.modified_at >= start.at
