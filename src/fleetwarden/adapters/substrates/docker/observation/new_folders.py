"""After a start, by whomever: notice a data folder that is not the last run's, and has nothing older than the start."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from tarfile import TarInfo

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.observation.folder_reader import FolderReader, data_folders, propagates
from fleetwarden.adapters.substrates.docker.workloads.container import DATABASE_FILE, Container
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.adapters.substrates.docker.workloads.state import KnownFolder
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.identifiers import SECOND, Micros

__all__ = ["FolderWatch"]

_FIRST_INTERVAL: Micros = 30 * SECOND  # it doubles, so that a disk can sleep
_START_LAG: Micros = SECOND // 2  # the engine may note a start after the program has begun to write
_FILES_MAX = 10


class FolderWatch:
    """Reads the folders of one engine's workloads in each run, until it could recognise them in the next."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self._schedule: dict[str, tuple[Micros, Micros, Micros | None]] = {}  # its run, first read and next read

    def due(self, selector: str, replicas: Sequence[Replica]) -> Container | None:
        running = (each.container for each in replicas if each.container.state == "running")
        if (latest := max(running, key=lambda each: each.started_at, default=None)) is None or not latest.has_volume:
            return None
        run, _, due_at = self._schedule.get(selector, (-1, 0, 0))
        is_due = run != latest.started_at or (due_at is not None and due_at <= self._endpoint.clock.now())
        return latest if is_due else None

    def read(self, due: Mapping[str, Container]) -> str:
        """By selector. It may be slow. A read that fails is repeated later, so it returns no failure."""
        for selector, container in due.items():
            now, mounts = self._endpoint.clock.now(), [each for each in data_folders(container) if not propagates(each)]
            run, first_at, _ = self._schedule.get(selector, (-1, 0, 0))
            first_at = first_at if run == container.started_at else now
            self._schedule[selector] = container.started_at, first_at, now + max(_FIRST_INTERVAL, now - first_at)
            with suppress(EngineError):
                known = self._endpoint.state.folders(selector)
                found = {each["Destination"]: self._read(container, each, known) for each in mounts}
                folders = {path: each for path, each in found.items() if each is not None}
                if folders and not self._still_runs(container):
                    continue
                self._endpoint.state.record_folders(selector, folders)
                if all(each.identity[0] and each.lasting for each in folders.values()):
                    self._schedule[selector] = container.started_at, first_at, None
        return ""

    def applied(self, selector: str, observed: ObservedService) -> ObservedService:
        if not (new := [each for each in self._endpoint.state.folders(selector).values() if each.is_new]):
            return observed
        sources = " and ".join(each.source for each in new)
        warning = (
            f"it may run without its data, since it started on a new or empty {sources}."
            " Unless that was meant, stop it, set the new folder aside, move or mount the old one back, and start it"
        )
        return replace(observed, warning=warning, lost_data_at=new[0].run)

    def _still_runs(self, container: Container) -> bool:
        now = Container.from_inspection(self._endpoint.engine.get(f"/containers/{container.id}/json"))
        return (now.state, now.started_at) == ("running", container.started_at)

    def _read(self, container: Container, mount: Json, known: Mapping[str, KnownFolder]) -> KnownFolder | None:
        engine, before = self._endpoint.engine, known.get(mount["Destination"], KnownFolder())
        folder, run = FolderReader(engine, container, mount), container.started_at
        identity = folder.mounted_identity()  # first: a proxy that denies it would also hide a missing source
        engine.require_sources(container.id)
        if (content := folder.sample()) is None:
            return None
        starts = (each for each in self._endpoint.state.history(container.id).starts if each > before.run)
        since_s = (min((run, *starts)) - _START_LAG) // SECOND
        older = {name for name, each in content.items() if each.mtime < since_s and (each.size or not each.isfile())}
        if run > before.run:
            same = _is_same(identity, before.identity) or _is_same(identity, before.replaces or before.identity)
            had_others = same is False and bool(before.files) and not older
            suspect = 0 < before.suspect_run < run
            is_new = not same and (had_others or suspect or _has_lost_files(folder, content, before, older))
            before = KnownFolder(is_new=is_new, replaces=before.replaces or (before.identity if is_new else None))
        sizes = {name: max(each.size, before.lasting.get(name, 0)) for name, each in list(content.items())[:_FILES_MAX]}
        lasting = {name: size for name, size in sizes.items() if name in older or name in before.files}
        names = (*content, *(folder.mounted_names() if identity[0] else ()))
        return replace(
            before,
            source=mount["Source"],
            run=max(run, before.run),
            identity=identity,
            files=tuple(sizes) or before.files,
            lasting=lasting or before.lasting,
            has_database=before.has_database or any(DATABASE_FILE.search(f"/{name}") for name in names),
        )


def _is_same(one: tuple[int, int], other: tuple[int, int]) -> bool | None:
    return all(a == b for a, b in zip(one, other, strict=True) if a and b) if one[0] and other[0] else None


def _has_lost_files(folder: FolderReader, content: Mapping[str, TarInfo], before: KnownFolder, older: set[str]) -> bool:
    """Each lasting file is gone, or is a database with less than half of its size. No other is `older` than the run."""
    databases = filter(DATABASE_FILE.search, content)
    shrunk = {name for name in databases if content[name].size * 2 < before.lasting.get(name, 0)}
    return bool(before.lasting) and older <= shrunk and not any(map(folder.has, before.lasting.keys() - shrunk))
